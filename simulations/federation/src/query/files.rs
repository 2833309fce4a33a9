//! Finds the agencies' tables in a folder, and checks that they have a query's columns.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tributary_data::source::table_name;
use tributary_settings::nearest::nearest;

use super::table::AgencyTable;
use crate::error::SimulationError;
use crate::parallel;
use crate::tables::user_tables::{TableFormat, has_table_name, tables_named};

/// One table of each agency.
#[derive(Debug)]
pub(super) struct Tables {
    /// The tables, sorted by agency name.
    pub(super) agencies: Vec<AgencyTable>,
    /// Names of the agencies whose folder has no such table.
    without_table: Vec<String>,
}

fn data_error(problem: String) -> SimulationError {
    SimulationError::Data(problem)
}

/// Returns the entries of a folder, sorted by name.
pub(super) fn entries(folder: &Path) -> Result<Vec<PathBuf>, SimulationError> {
    if folder.is_file() {
        return Err(SimulationError::Data(format!(
            "{} is a file; --data must be a folder with a subfolder for each agency, as in DATADIR/AGENCY/TABLE.csv",
            folder.display()
        )));
    }
    let entries = std::fs::read_dir(folder).map_err(SimulationError::io(folder))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    Ok(paths)
}

/// Returns the file name of a path.
fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl Tables {
    /// Finds the table of this name at each agency: a file or a folder of parts, whatever the format.
    ///
    /// # Errors
    /// If no agency has the table, or an agency has two files for it.
    pub(super) fn find(
        folder: &Path,
        table: &str,
        settings: &TableFormat,
    ) -> Result<Self, SimulationError> {
        let (mut agencies, mut without, mut table_names) =
            (Vec::new(), Vec::new(), BTreeSet::new());
        for agency in entries(folder)?.into_iter().filter(|path| path.is_dir()) {
            let files: Vec<PathBuf> =
                entries(&agency)?.into_iter().filter(|p| has_table_name(p)).collect();
            match tables_named(&files, table).as_slice() {
                [path] => agencies.push(AgencyTable::new(name(&agency), path, settings)?),
                [] => without.push(name(&agency)),
                [first, second, ..] => {
                    let (agency, first) = (name(&agency), name(first));
                    let second = name(second);
                    return Err(data_error(format!(
                        "{agency} has {first} and {second}: both match the table {table}. Keep only one in the folder"
                    )));
                }
            }
            table_names.extend(files.iter().map(|path| table_name(path)));
        }
        if agencies.is_empty() {
            let suggestion = nearest(table, table_names.iter().map(String::as_str));
            let suggestion = suggestion
                .map(|suggestion| format!("; did you mean {suggestion}?"))
                .unwrap_or_default();
            return Err(data_error(format!(
                "no agency has a table {table}{suggestion}: {} needs a folder for each agency with {table}.csv in it (or \
                 .parquet, .jsonl, .xlsx, .csv.gz, .zip)",
                folder.display()
            )));
        }
        Ok(Self { agencies, without_table: without })
    }

    /// Returns the path of each agency's table.
    pub(super) fn paths(&self) -> Vec<&Path> {
        self.agencies.iter().map(AgencyTable::path).collect()
    }

    /// Returns a note on the agencies that lack the table.
    pub(super) fn notes(&self) -> Vec<String> {
        if self.without_table.is_empty() {
            Vec::new()
        } else {
            vec![format!(
                "skipped agencies that have no such table: {}",
                self.without_table.join(", ")
            )]
        }
    }

    /// Checks that every agency has these columns, by header or schema alone.
    ///
    /// # Errors
    /// If a column is missing. The message lists each agency that lacks a column.
    pub(super) fn check<'a>(
        &self,
        columns: impl Iterator<Item = &'a String>,
    ) -> Result<(), SimulationError> {
        let columns: Vec<String> = columns.cloned().collect();
        let problem = |table: &AgencyTable| match table.check(&columns) {
            Err(SimulationError::Data(problem) | SimulationError::TableSetting { problem, .. }) => {
                Some(problem)
            }
            checked => checked.err().map(|error| error.to_string()),
        };
        let problems: Vec<String> = self.agencies.iter().filter_map(problem).collect();
        match problems.as_slice() {
            [] => Ok(()),
            [one] => Err(data_error(one.clone())),
            all => Err(data_error(format!(
                "{} agencies have a problem with their table:\n  {}",
                all.len(),
                all.join("\n  ")
            ))),
        }
    }
}

/// Runs `work` for each agency in parallel, and returns the results in order.
pub(super) fn map_agencies<T: Send>(
    agencies: &[AgencyTable],
    work: impl Fn(&AgencyTable) -> Result<T, SimulationError> + Sync,
) -> Result<Vec<T>, SimulationError> {
    parallel::map(parallel::cores(), agencies, work, |_| ()).into_iter().collect()
}
