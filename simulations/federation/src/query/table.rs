//! One agency's table, read as `tributary run` and a node read it, but with an error for each unreadable row.

use std::collections::BTreeMap;
use std::path::Path;

use rand_core::{CryptoRng, RngCore};
use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::DataError;
use tributary_data::query::{self, QuerySums};
use tributary_data::records::Records;
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::survey::{Ambiguity, Findings, Setting};
use tributary_data::source::{Notes, Table};
use tributary_job::query::{Grid, QuerySpec};
use tributary_profile::DistinctLimits;
use tributary_profile::conformance::PersonCounts;

use super::rows::StrictTable;
use super::survey::{TableSurvey, survey_table};
use crate::error::SimulationError;
use crate::tables::spellings::respelled_warning;
use crate::tables::user_tables::{LocalRecords, TableFormat, with_options};

/// Returns the phrase by which `AgencyTable::remarks` name a column. A column's remarks are found by searching for this
/// phrase.
pub(super) fn column_label(name: &str) -> String {
    format!("column {name:?}")
}

/// An agency with its table.
#[derive(Debug, Clone)]
pub(super) struct AgencyTable {
    pub(super) agency: String,
    file: LocalRecords,
    /// Notes for the table's owner.
    pub(super) remarks: Vec<String>,
}

/// An agency's query sums, and the numbers of rows that were left out of them.
pub(super) struct AgencyCounts {
    pub(super) sums: QuerySums,
    /// Number of rows without a valid person identifier, and the line of the first.
    pub(super) unidentified: Option<(u64, u64)>,
    /// Number of skipped blank rows, and the line of the first.
    pub(super) blank: Option<(u64, u64)>,
}

impl AgencyTable {
    /// Creates a table whose format has not been detected yet.
    pub(super) fn new(
        agency: String,
        path: &Path,
        settings: &TableFormat,
    ) -> Result<Self, SimulationError> {
        let file = settings
            .clone()
            .or_timedeltas_by_card()
            .file_from_settings(path)
            .map_err(with_options)?;
        Ok(Self { agency, file, remarks: Vec::new() })
    }

    /// Returns the column names. The list is empty if each row names its own fields, as in JSON lines.
    pub(super) fn names(&self) -> Vec<String> {
        self.file.open().ok().and_then(|table| table.names()).unwrap_or_default()
    }

    /// Returns the file's path.
    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// Returns the file, and how it is read.
    pub(super) fn file(&self) -> &LocalRecords {
        &self.file
    }

    /// Returns the column descriptions of the card beside the table, which are empty if there is no card.
    pub(super) fn codebook(&self) -> &Codebook {
        static NONE: Codebook = Codebook {
            person: None,
            max_records_per_person: None,
            key: None,
            first_entry: None,
            calendar: None,
            columns: BTreeMap::new(),
        };
        self.file.card().map_or(&NONE, |card| &card.codebook)
    }

    /// Returns the path of the file that holds the table's card.
    pub(super) fn card_path(&self) -> &Path {
        self.file.card().map_or(self.path(), |card| &card.path)
    }

    /// Returns a column's name on the card, and its description. `header` has the table's column names, two of which may
    /// differ only in case.
    pub(super) fn stated_card(
        &self,
        column: &str,
        header: &[String],
    ) -> Option<(&str, &ColumnCard)> {
        let has = |wanted: &str| header.iter().any(|name| name == wanted);
        self.codebook()
            .column(column)
            .filter(|(name, _)| *name == column || !(has(name) && has(column)))
    }

    /// Returns a column's description on the card, if it leaves nothing to propose.
    pub(super) fn typed_card(&self, column: &str, header: &[String]) -> Option<&ColumnCard> {
        self.stated_card(column, header).map(|(_, card)| card).filter(|card| card.has_type())
    }

    /// Reads the cells by these descriptions from now on.
    pub(super) fn reading_by(self, codebook: &Codebook) -> Self {
        Self { file: self.file.with_codebook(codebook), ..self }
    }

    /// Checks from the header or schema that the table has these columns.
    pub(super) fn check(&self, columns: &[String]) -> Result<(), SimulationError> {
        let selected = self.file.open().and_then(|mut table| table.select(columns));
        selected.map_err(|error| self.table_error(&error))
    }

    /// Scans the contents and formats of `columns`. Returns this table with the detected formats applied, and the
    /// survey of the columns' values.
    pub(super) fn survey(
        &self,
        columns: &[String],
        limits: DistinctLimits,
        settings: &TableFormat,
    ) -> Result<(Self, TableSurvey), SimulationError> {
        let with_name = |error| self.with_agency_name(error);
        let found = settings.detect_columns(&self.file, Some(columns)).map_err(with_name)?;
        if let Some(problem) = self.file.undeclared_signs(&found).pop() {
            return Err(with_name(SimulationError::Data(problem)));
        }
        let (short_years, unresolved): (Vec<_>, Vec<_>) =
            found.ambiguous.iter().partition(|found| found.setting == Setting::FirstYear);
        if let Some(ambiguity) = unresolved.first() {
            return Err(with_name(self.file.ambiguity_error(ambiguity)));
        }
        let mut remarks: Vec<String> =
            short_years.into_iter().map(|found| self.two_digit_year_note(found)).collect();
        let thousands = self.file.thousands_warnings(&found).into_iter();
        remarks.extend(thousands.map(|warning| format!("{}: {warning}", self.agency)));
        let file = settings.apply_findings(self.file.clone(), &without_boolean_formats(found));
        let table = Self { agency: self.agency.clone(), file: file.map_err(with_name)?, remarks };
        let (survey, notes) = table.read(columns, limits).map_err(|e| self.table_error(&e))?;
        let remarks = self.stray_quote_note(&notes).into_iter().chain(table.remarks).collect();
        let file = table
            .file
            .map(|records| notes.dialect.into_iter().fold(records, Records::with_csv_dialect));
        Ok((Self { agency: table.agency, file, remarks }, survey))
    }

    /// Returns a note if lines inside quoted cells look like rows. Either a stray quotation mark has merged real rows
    /// into a cell, or a node would misread those lines as rows.
    fn stray_quote_note(&self, notes: &Notes) -> Option<String> {
        let rule = notes.dialect.and_then(|dialect| dialect.text_rule);
        let place = match notes.misread_multiline_rows {
            Some((_, line)) => format!("line {line}"),
            None if rule.is_some_and(|rule| !rule.whole_rows) => "at an unknown line".to_owned(),
            None => return None,
        };
        Some(format!(
            "{}: {}: lines within quoted cells look like rows ({place}). If they are rows, there is a stray \
             quotation mark above them. If not, save the table as JSON lines or Parquet before an agency registers it",
            self.agency,
            self.path().display()
        ))
    }

    /// Returns the note on a column of dates with two-digit years.
    fn two_digit_year_note(&self, found: &Ambiguity) -> String {
        format!(
            "{}: {}: {} is read as text. If it holds dates, {}",
            self.agency,
            self.path().display(),
            column_label(&found.column),
            found.problem_with_options
        )
    }

    /// Surveys the values of `columns` in the whole table.
    fn read(
        &self,
        columns: &[String],
        limits: DistinctLimits,
    ) -> Result<(TableSurvey, Notes), DataError> {
        let mut table = self.open()?;
        let header = table.names().unwrap_or_default();
        let cards: Vec<_> = columns.iter().map(|name| self.typed_card(name, &header)).collect();
        Ok((survey_table(&mut table, columns, &cards, limits)?, table.notes()))
    }

    /// Computes the table's contribution to a query's sums.
    pub(super) fn count<R: RngCore + CryptoRng + ?Sized>(
        &self,
        spec: &QuerySpec,
        grid: Grid,
        rng: &mut R,
    ) -> Result<AgencyCounts, SimulationError> {
        let counted =
            self.scan(spec, |table| Ok(((), query::compute_sums(table, spec, grid, rng)?)));
        counted.map(|((), counted)| counted)
    }

    /// Reads the rows of a statistical analysis.
    pub(super) fn read_analysis(
        &self,
        spec: &QuerySpec,
        rng: &mut dyn CryptoRng,
    ) -> Result<(tributary_job::analyses::Table, AgencyCounts), SimulationError> {
        self.scan(spec, |table| query::read_analysis_table(table, spec, rng))
    }

    /// Reads the whole table with `read`, and finds the line number of the first skipped row of each kind.
    fn scan<T>(
        &self,
        spec: &QuerySpec,
        read: impl FnOnce(&mut dyn Table) -> Result<(T, QuerySums), DataError>,
    ) -> Result<(T, AgencyCounts), SimulationError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        let open = || self.open_with_person(person);
        let counted = open().and_then(|mut table| {
            let (result, sums) = read(&mut table)?;
            let blank = table.notes().blank_rows;
            let respelled = table.spellings.count_respelled();
            if let Some(text) =
                person.and_then(|column| respelled_warning(column, "person", respelled))
            {
                tributary_messages::warning!(
                    "identifier_column",
                    "{}: {text}",
                    self.file.path().display()
                )
                .emit();
            }
            // Only rows without a person identifier may be skipped. `finish` returns an error if a row was skipped
            // because it is unreadable.
            let unidentified =
                table.finish(sums.skipped_rows, open)?.map(|line| (sums.skipped_rows, line));
            Ok((result, AgencyCounts { sums, unidentified, blank }))
        });
        counted.map_err(|error| self.table_error(&error))
    }

    /// Counts the rows of each person.
    pub(super) fn count_persons(&self, person: &str) -> Result<PersonCounts, SimulationError> {
        let counts = self
            .open_with_person(Some(person))
            .and_then(|mut table| PersonCounts::read(&mut table, person));
        counts.map_err(|error| self.table_error(&error))
    }

    fn open_with_person(&self, person: Option<&str>) -> Result<StrictTable<'_>, DataError> {
        let mut table = self.file.open()?;
        if let Some(person) = person {
            table =
                tributary_data::source::restore_numbers(table, self.file.mapping().inputs(person));
        }
        Ok(self.wrap_strict(table, person))
    }

    /// Wraps an open table for strict reading with its mapping. If the mapping changes nothing, no cells are copied.
    fn wrap_strict<'a>(
        &'a self,
        table: Box<dyn Table + 'a>,
        person: Option<&str>,
    ) -> StrictTable<'a> {
        let has_rules = self.file.mapping().has_rules();
        let table = if has_rules {
            Box::new(self.file.apply_mapping(table).with_person_column(person))
        } else {
            table
        };
        StrictTable::new(
            table,
            has_rules.then(|| self.file.mapping().card_rules()),
            person.is_some(),
        )
    }

    /// Opens the table with its mapping applied.
    pub(super) fn open(&self) -> Result<StrictTable<'_>, DataError> {
        Ok(self.wrap_strict(self.file.open()?, None))
    }

    /// Returns an error that names the agency, file, cause and remedy.
    pub(super) fn table_error(&self, error: &DataError) -> SimulationError {
        self.with_agency_name(self.file.explain_error(error))
    }

    fn with_agency_name(&self, error: SimulationError) -> SimulationError {
        match with_options(error) {
            SimulationError::Data(text) | SimulationError::TableSetting { problem: text, .. } => {
                SimulationError::Data(format!("{}: {text}", self.agency))
            }
            other => other,
        }
    }
}

/// Removes the boolean format from columns whose values are `t` and `f`, because queries treat these values as the
/// texts `t` and `f`.
fn without_boolean_formats(mut findings: Findings) -> Findings {
    findings.column_formats.retain(|_, column_format| {
        column_format.truth = false;
        *column_format != ColumnFormat::default()
    });
    findings
}
