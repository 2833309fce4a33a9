//! Finds the agencies' tables in a folder, checks that they have a query's columns, and surveys those columns (scans
//! them for their types, bounds and values).

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use tributary_data::query::survey::{self, DistinctLimits, Profile};
use tributary_data::source::table_name;
use tributary_job::query::TimeUnit;
use tributary_settings::nearest::nearest;
use tributary_sql::{Kind, TimeDomain};
use tributary_value::matching::fold;

use super::table::{AgencyTable, FileSettings};
use crate::error::SimulationError;
use crate::parallel;
use crate::tables::user_tables::{has_table_name, tables_named};

/// One table of each agency.
#[derive(Debug)]
pub(super) struct Tables {
    /// The tables, sorted by agency name.
    pub(super) agencies: Vec<AgencyTable>,
    /// Names of the agencies whose folder has no such table.
    without_table: Vec<String>,
}

/// The combined survey of all agencies' tables.
#[derive(Debug, Default)]
pub struct TableSurvey {
    /// Each agency's row count.
    pub rows: Vec<u64>,
    /// The columns, by the names that they have in the first agency's table.
    pub columns: Vec<(String, Kind)>,
    /// Notes on values that may be misinterpreted.
    pub remarks: Vec<String>,
}

impl TableSurvey {
    /// Returns the columns that are empty at every agency. For files without a header, this may indicate a mistyped
    /// name.
    pub fn empty_columns(&self) -> impl Iterator<Item = &str> {
        let empty_kind = Kind::texts(Some(Vec::new()));
        let empty = self.columns.iter().filter(move |(_, kind)| *kind == empty_kind);
        empty.map(|(name, _)| name.as_str())
    }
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
    /// Finds the table of this name at each agency: a file in its folder, whatever the format.
    ///
    /// # Errors
    /// If no agency has the table, or an agency has two files for it.
    pub(super) fn find(
        folder: &Path,
        table: &str,
        settings: &FileSettings,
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
            Err(SimulationError::Data(problem)) => Some(problem),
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

    /// Detects each table's format, keeps it in `self` for later reads, and surveys the contents of `columns`.
    ///
    /// # Errors
    /// If a table cannot be read, or its format is ambiguous.
    pub(super) fn survey(
        &mut self,
        columns: &[String],
        limits: DistinctLimits,
        settings: &FileSettings,
    ) -> Result<TableSurvey, SimulationError> {
        let surveys =
            map_agencies(&self.agencies, |table| table.survey(columns, limits, settings))?;
        let (tables, surveys): (Vec<_>, Vec<_>) = surveys.into_iter().unzip();
        self.agencies = tables;
        let rows = surveys.iter().map(|surveyed| surveyed.rows).collect();
        let mut profiles = vec![Profile::new(limits); columns.len()];
        for surveyed in surveys {
            profiles
                .iter_mut()
                .zip(surveyed.columns)
                .for_each(|(all, agency_profile)| all.merge(agency_profile));
        }
        let names: Vec<String> = columns.iter().map(|column| self.canonical_name(column)).collect();
        let remarks =
            names.iter().zip(&profiles).filter_map(|(name, profile)| remark(name, profile));
        let remarks = remarks.collect();
        Ok(TableSurvey {
            rows,
            columns: names.into_iter().zip(profiles.iter().map(kind)).collect(),
            remarks,
        })
    }

    /// Returns a column's name as spelled in the first agency's table.
    fn canonical_name(&self, column: &str) -> String {
        let names = self.agencies.first().map(AgencyTable::names).unwrap_or_default();
        let case_insensitive_match =
            || names.iter().find(|name| name.to_lowercase() == column.to_lowercase());
        let header_name = names.iter().find(|name| *name == column).or_else(case_insensitive_match);
        header_name.cloned().unwrap_or_else(|| column.to_owned())
    }
}

/// Returns a note if a column's values may be misinterpreted.
fn remark(name: &str, profile: &Profile) -> Option<String> {
    if let Some(currencies) = profile.currencies() {
        return Some(format!(
            "{name} has amounts in {currencies}, so its sum and range cannot be computed"
        ));
    }
    if let survey::Kind::Texts { values: Some(values), .. } = profile.kind()
        && let Some((one, other)) = case_variants(&values)
    {
        return Some(format!(
            "{one} and {other} are distinct values of {name}, because values are case-sensitive"
        ));
    }
    let marker = String::from_utf8_lossy(profile.missing_markers()?).into_owned();
    Some(format!(
        "{marker} counts as a value of {name}. If it marks a missing value, use --missing {marker}"
    ))
}

/// Finds two values that differ only in case.
fn case_variants(values: &[String]) -> Option<(&String, &String)> {
    let mut by_folded_case = HashMap::new();
    values.iter().find_map(|value| Some((by_folded_case.insert(fold(value), value)?, value)))
}

/// Converts a column's profile to its query schema type. If the minimum equals the maximum, the maximum is raised so
/// that the range has a positive width.
fn kind(profile: &Profile) -> Kind {
    match profile.kind() {
        survey::Kind::Numbers { min, max, values } => {
            let max = if max > min { max } else { min + (min.abs() * 1e-6).max(1.0) };
            Kind::Number { min, max, values }
        }
        survey::Kind::Boolean => Kind::Boolean,
        survey::Kind::Dates(span) => Kind::Time(days(span)),
        survey::Kind::Texts { values, numbers, days: span } => {
            Kind::Text { values, numbers, days: span.map(days) }
        }
        survey::Kind::Empty => Kind::texts(Some(Vec::new())),
    }
}

fn days(span: survey::Span) -> TimeDomain {
    let unit = if span.times { TimeUnit::Second } else { TimeUnit::Day };
    TimeDomain { first: span.first, last: span.last, unit, values: span.values }
}

/// Runs `work` for each agency in parallel, and returns the results in order.
pub(super) fn map_agencies<T: Send>(
    agencies: &[AgencyTable],
    work: impl Fn(&AgencyTable) -> Result<T, SimulationError> + Sync,
) -> Result<Vec<T>, SimulationError> {
    parallel::map(parallel::cores(), agencies, work, |_| ()).into_iter().collect()
}
