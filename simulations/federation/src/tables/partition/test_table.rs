//! Checks that a separate test table can measure what the run's summary says about it.

use std::collections::HashSet;
use std::path::Path;

use tributary_job::JobSpec;

use crate::error::SimulationError;
use crate::tables::data::DataDir;
use crate::tables::text_table::TextTable;
use crate::tables::user_tables::LocalRecords;

/// Returns the warnings about test rows whose person also trains the model, and about those that belong to no agency although
/// other rows do.
pub(crate) fn find_warnings(job: &JobSpec, data: &DataDir) -> Result<Vec<String>, SimulationError> {
    let mut warnings = Vec::new();
    if data.is_test_held_out || !data.test().is_file() {
        return Ok(warnings);
    }
    if let Some(person) = &job.data.person_column {
        let mut trained = HashSet::new();
        for agency in &job.agencies {
            trained.extend(read_column(&data.train(agency), Some(person))?);
        }
        let tested = read_column(&data.test(), Some(person))?;
        let known =
            tested.iter().filter(|cell| !cell.is_empty() && trained.contains(*cell)).count();
        warnings.extend((known > 0).then(|| {
            format!(
                "test table: in {known} of {} rows, {person} is a person who also has training rows, so the scores overstate how \
                 well the model predicts new persons. Remove those persons from one of the tables",
                tested.len()
            )
        }));
    }
    let own_tables = Vec::from_iter(
        job.agencies.iter().map(|agency| data.held_out(agency)).filter(|path| path.is_file()),
    );
    if !own_tables.is_empty() {
        let count = |path: &Path| Ok::<_, SimulationError>(read_column(path, None)?.len());
        let (all, assigned) = (
            count(&data.test())?,
            own_tables.iter().map(|path| count(path)).sum::<Result<usize, _>>()?,
        );
        warnings.extend((assigned < all).then(|| {
            format!(
                "test table: {} of {all} rows name a site that the training table lacks, so the agencies' own scores omit them. \
                 Check the spelling of the sites",
                all - assigned
            )
        }));
    }
    Ok(warnings)
}

/// Returns a cell for each row, which is empty if no column is named or the table lacks it.
fn read_column(path: &Path, column: Option<&str>) -> Result<Vec<Vec<u8>>, SimulationError> {
    let file = LocalRecords::plain(path);
    let mut table = TextTable::open(&file)?;
    let (at, mut cells) = (column.and_then(|name| table.column_index(name).ok()), Vec::new());
    while let Some(row) = table.next()? {
        cells.push(at.map(|at| row.cell(at).text(&mut Vec::new()).to_vec()).unwrap_or_default());
    }
    Ok(cells)
}
