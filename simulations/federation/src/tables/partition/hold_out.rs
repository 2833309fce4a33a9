//! Holds out test records from tables that are already divided among agencies, such as synthetic ones.

use std::collections::HashMap;

use tributary_job::JobSpec;

use super::DEFAULT_TEST_SHARE;
use super::writing::TableWriter;
use crate::draws::{stream, uniform};
use crate::error::SimulationError;
use crate::tables::data::DataDir;
use crate::tables::text_table::TextTable;
use crate::tables::user_tables::TableFile;

/// Writes `<agency>/train.csv` and a common `test.csv` into `to`, from one table for each of the job's agencies. All
/// rows of a person go to the same split. The split is the same for every seed, so that runs can be compared.
pub(crate) fn hold_out(
    tables: &[TableFile],
    job: &JobSpec,
    to: DataDir,
) -> Result<DataDir, SimulationError> {
    let Some(first) = tables.first() else { return Ok(to) };
    let names = TextTable::open(first)?.names().to_vec();
    let columns: Vec<&str> = names.iter().map(String::as_str).collect();
    let train_paths = job.agencies.iter().map(|agency| to.train(agency));
    let mut writer = TableWriter::new(train_paths.chain([to.test()]).collect(), &names)?;
    let mut rng = stream(0, "hold out", &[]);
    let mut held_out_by_person: HashMap<Vec<u8>, bool> = HashMap::new();
    let mut scratch = Vec::new();
    for (agency, table) in tables.iter().enumerate() {
        let mut reader = TextTable::open_columns(table, &columns)?;
        let person =
            job.data.person_column.as_ref().map(|name| reader.column_index(name)).transpose()?;
        while let Some(row) = reader.next()? {
            let is_drawn_for_test = uniform(&mut rng) < DEFAULT_TEST_SHARE;
            let is_held_out = match person {
                Some(column) => *held_out_by_person
                    .entry(row.cell(column).text(&mut scratch).to_owned())
                    .or_insert(is_drawn_for_test),
                None => is_drawn_for_test,
            };
            writer.add(if is_held_out { job.agencies.len() } else { agency }, row)?;
        }
    }
    writer.flush()?;
    Ok(to.with_person_column(job.data.person_column.clone()))
}
