//! Holds out test records from tables that are already divided among agencies, such as synthetic ones, and
//! gives each agency a copy of its own test records.

use std::collections::HashMap;

use tributary_data::source::{Row, column_key};
use tributary_job::JobSpec;

use super::DEFAULT_TEST_SHARE;
use super::UsedColumns;
use super::writing::TableWriter;
use crate::draws::{stream, uniform};
use crate::error::SimulationError;
use crate::tables::data::DataDir;
use crate::tables::text_table::{DroppedRows, TextTable};
use crate::tables::user_tables::LocalRecords;

/// Writes `<agency>/train.csv` and a common `test.csv` into `to`, from one table for each of the job's agencies. All
/// rows of a person go to the same split. The split is the same for every seed, so that runs can be compared.
pub(crate) fn hold_out(
    tables: &[LocalRecords],
    job: &JobSpec,
    used: &UsedColumns,
    to: DataDir,
) -> Result<DataDir, SimulationError> {
    let Some(first) = tables.first() else { return Ok(to) };
    let mut names = TextTable::open_for_copy(first, used)?.names().to_vec();
    let lacking = job.data.optional_columns().filter(|column| !has_column(&names, column));
    let lacking = Vec::from_iter(lacking.map(str::to_owned));
    names.extend(lacking);
    let optional = Vec::from_iter(job.data.optional_columns().map(str::to_owned));
    let train_paths = job.agencies.iter().map(|agency| to.train(agency));
    let mut writer = TableWriter::new(train_paths.chain([to.test()]).collect(), &names)?;
    let held_out_paths = job.agencies.iter().map(|agency| to.held_out(agency));
    let mut own_tests = TableWriter::new(held_out_paths.collect(), &names)?;
    let mut dropped_rows = DroppedRows::default();
    let mut rng = stream(0, "hold out", &[]);
    let mut held_out_by_person: HashMap<Vec<u8>, bool> = HashMap::new();
    let (mut scratch, mut widened) = (Vec::new(), Row::default());
    for (agency, table) in tables.iter().enumerate() {
        // The copies have all targets, and empty cells for those that an agency lacks.
        let mut present = Vec::from_iter(0..names.len());
        if !optional.is_empty() {
            let own = TextTable::open(table)?.names().to_vec();
            present
                .retain(|at| has_column(&own, &names[*at]) || !has_column(&optional, &names[*at]));
        }
        let columns = Vec::from_iter(present.iter().map(|at| names[*at].as_str()));
        let mut reader = TextTable::open_columns(table, &columns)?;
        let person =
            job.data.person_column.as_ref().map(|name| reader.column_index(name)).transpose()?;
        let rule = table.mapping().identifier_rule();
        while let Some(row) = reader.next()? {
            let is_drawn_for_test = uniform(&mut rng) < DEFAULT_TEST_SHARE;
            let is_held_out = match person {
                Some(column) => *held_out_by_person
                    .entry(rule.identify(row.cell(column).text(&mut scratch)).into_owned())
                    .or_insert(is_drawn_for_test),
                None => is_drawn_for_test,
            };
            let row = if present.len() == names.len() {
                row
            } else {
                widened.start(row.line(), names.len());
                present.iter().enumerate().for_each(|(from, to)| widened.copy(*to, row, from));
                &widened
            };
            writer.add(if is_held_out { job.agencies.len() } else { agency }, row)?;
            if is_held_out {
                own_tests.add(agency, row)?;
            }
        }
        dropped_rows += reader.dropped_rows();
    }
    writer.flush()?;
    own_tests.flush()?;
    let to = to.with_dropped_rows(dropped_rows, tables.first()).with_held_out_test(true);
    Ok(to.with_person_column(job.data.person_column.clone()))
}

fn has_column(names: &[String], column: &str) -> bool {
    names.iter().any(|name| column_key(name) == column_key(column))
}

/// Copies each row of the common test table to the agency that trains on the row's value in `column`. A separate test
/// table may lack that column, in which case no agency gets test rows.
pub(super) fn split_test_table(
    data: &DataDir,
    agencies: &[String],
    column: &str,
    agency_by_value: &HashMap<&[u8], usize>,
) -> Result<(), SimulationError> {
    let file = LocalRecords::plain(&data.test());
    let mut reader = TextTable::open(&file)?;
    let Ok(column) = reader.column_index(column) else { return Ok(()) };
    let paths = agencies.iter().map(|agency| data.held_out(agency));
    let (mut writer, mut scratch) =
        (TableWriter::new(paths.collect(), reader.names())?, Vec::new());
    while let Some(row) = reader.next()? {
        if let Some(agency) = agency_by_value.get(row.cell(column).text(&mut scratch)) {
            writer.add(*agency, row)?;
        }
    }
    writer.flush()
}
