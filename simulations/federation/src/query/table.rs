//! One agency's table, read as `tributary run` and a node read it. The format is detected from the file, and
//! `FileSettings` supplies what cannot be detected.

use std::collections::BTreeMap;
use std::path::Path;

use rand_core::{CryptoRng, RngCore};
use tributary_data::DataError;
use tributary_data::query::{self, QuerySums};
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::survey::{Ambiguity, Findings, Setting, survey, survey_columns};
use tributary_data::source::{Row, Table, column_key};
use tributary_job::catalogue::{Codebook, ColumnCard};
use tributary_job::query::{Grid, QuerySpec};
use tributary_profile::DistinctLimits;
use tributary_value::calendar::Pattern;

use super::rows::{FirstRows, StrictTable, SurveyingTable};
use super::survey::{TableSurvey, survey_table};
use crate::error::SimulationError;
use crate::tables::user_tables::{TableFile, TableFormat, columns_to_survey, with_options};

/// Number of leading rows that usually suffice to detect the format.
const DETECTION_ROWS: usize = 1000;

/// Format settings that cannot be detected from the files.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct FileSettings {
    /// The format settings that scenarios also have.
    #[command(flatten)]
    pub tables: TableFormat,
    /// Date pattern for columns whose date format is ambiguous or not recognised, such as "M/D/YYYY", "D-MON-YY" or
    /// "YYYYMMDD".
    #[arg(long, value_name = "PATTERN")]
    pub date: Option<String>,
    /// Earliest year that a two-digit year (YY in --date) can mean. With 1930, such years are read as 1930 to 2029.
    #[arg(long, value_name = "YEAR")]
    pub first_year: Option<u16>,
}

impl FileSettings {
    /// Validates the settings.
    pub(super) fn check(&self) -> Result<(), SimulationError> {
        let problem = |text: String| SimulationError::Settings(text);
        self.tables.check().map_err(|text| problem(text.replacen("tables.", "--", 1)))?;
        if self.date.is_none() && self.first_year.is_some() {
            return Err(problem("--first-year requires --date".to_owned()));
        }
        let Some(date) = &self.date else { return Ok(()) };
        let why = match Pattern::new(date, self.first_year) {
            Ok(_) => return Ok(()),
            Err(_) if self.first_year.is_none() && Pattern::new(date, Some(1930)).is_ok() => {
                "YY may be in any century: --first-year 1930 means the years from 1930 to 2029"
            }
            Err(why) => why,
        };
        Err(problem(format!("--date {date:?}: {why}")))
    }

    /// Returns the column format for dates of this pattern.
    fn dates(&self, pattern: &str) -> ColumnFormat {
        let date = Some(pattern.to_owned());
        ColumnFormat { date, first_year: self.first_year, ..ColumnFormat::default() }
    }
}

/// Returns whether resolving an ambiguity requires a date setting.
fn asks_for_date(ambiguity: &Ambiguity) -> bool {
    matches!(ambiguity.setting, Setting::Date | Setting::FirstYear) && ambiguity.asks_for_setting
}

/// Returns the phrase by which `AgencyTable::remarks` name a column. A column's remarks are found by searching for this
/// phrase.
pub(super) fn column_label(name: &str) -> String {
    format!("column {name:?}")
}

/// An agency with its table.
#[derive(Debug, Clone)]
pub(super) struct AgencyTable {
    pub(super) agency: String,
    file: TableFile,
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
        settings: &FileSettings,
    ) -> Result<Self, SimulationError> {
        let file = settings.tables.file_from_settings(path).map_err(with_options)?;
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
    pub(super) fn file(&self) -> &TableFile {
        &self.file
    }

    /// Returns the column descriptions of the card beside the table, which are empty if there is no card.
    pub(super) fn codebook(&self) -> &Codebook {
        static NONE: Codebook = Codebook { person: None, key: None, columns: BTreeMap::new() };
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
        settings: &FileSettings,
    ) -> Result<(Self, TableSurvey), SimulationError> {
        let to_table_error = |error: DataError| self.table_error(&error);
        let initial_findings = self.first_rows(columns).map_err(to_table_error)?;
        let initial_findings = settings.tables.resolve_findings(initial_findings, columns);
        let provisional_table =
            self.with_findings(settings, &without_boolean_formats(initial_findings))?;
        let (surveyed, findings) =
            provisional_table.read(columns, limits).map_err(to_table_error)?;
        if let Some(problem) = self.file.undeclared_signs(&findings, columns).pop() {
            return Err(self.with_agency_name(SimulationError::Data(problem)));
        }
        let (dialect, quote_note) = (findings.dialect, self.stray_quote_note(&findings));
        let short_years = self.two_digit_year_notes(&findings, columns);
        let thousands = settings.tables.thousands_warnings(&findings, columns).into_iter();
        let thousands = thousands
            .map(|warning| format!("{}: {}: {warning}", self.agency, self.path().display()));
        let resolved = self.resolve_formats(findings, columns, settings)?;
        let lacks_date_format =
            |column: &String| resolved.column_formats.get(column).is_none_or(|w| w.date.is_none());
        let short_years = short_years.into_iter().filter(|(column, _)| lacks_date_format(column));
        let remarks = quote_note.into_iter().chain(short_years.map(|(_, remark)| remark));
        let remarks = remarks.chain(thousands).collect();
        let mut resolved_table = self.with_findings(settings, &resolved)?;
        (resolved_table.file, resolved_table.remarks) =
            (resolved_table.file.with_csv_dialect(dialect), remarks);
        if resolved_table.file.mapping().column_formats()
            == provisional_table.file.mapping().column_formats()
        {
            return Ok((resolved_table, surveyed));
        }
        // Later rows changed the detected format, so read the table again.
        let (surveyed, _) = resolved_table.read(columns, limits).map_err(to_table_error)?;
        Ok((resolved_table, surveyed))
    }

    /// Returns a note if lines inside quoted cells look like rows. Either a stray quotation mark has merged real rows
    /// into a cell, or a node would misread those lines as rows.
    fn stray_quote_note(&self, findings: &Findings) -> Option<String> {
        let rule = findings.dialect.and_then(|dialect| dialect.text_rule);
        let place = match findings.misread_multiline_rows {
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

    /// Returns the date columns with two-digit years, each with a note.
    fn two_digit_year_notes(
        &self,
        findings: &Findings,
        columns: &[String],
    ) -> Vec<(String, String)> {
        let requested_column = |name: &str| {
            columns.iter().find(|requested_column| column_key(requested_column) == column_key(name))
        };
        let two_digit_years =
            findings.ambiguous.iter().filter(|ambiguity| ambiguity.setting == Setting::FirstYear);
        let remark = |Ambiguity { column: name, problem_with_options: what, .. }: &Ambiguity| {
            let path = self.path().display();
            let remark = format!(
                "{}: {path}: {} is read as text. If it holds dates, {what}",
                self.agency,
                column_label(name)
            );
            Some((requested_column(name)?.clone(), remark))
        };
        two_digit_years.filter_map(remark).collect()
    }

    /// Detects the format from the first rows.
    fn first_rows(&self, columns: &[String]) -> Result<Findings, DataError> {
        let mut table = FirstRows::new(self.file.open()?, DETECTION_ROWS);
        let missing = self.file.mapping().missing();
        match table.names() {
            Some(_) => {
                let names = columns_to_survey(&table, columns);
                survey_columns(&mut table, names, &missing)
            }
            None => survey(&mut table, &missing),
        }
    }

    /// Surveys the whole table, using the format detected so far.
    fn read(
        &self,
        columns: &[String],
        limits: DistinctLimits,
    ) -> Result<(TableSurvey, Findings), DataError> {
        let (missing, mut surveyed) = (self.file.mapping().missing(), None);
        let surveying = SurveyingTable::new(self.file.open()?, &missing, &mut surveyed);
        let mut table = self.wrap_strict(Box::new(surveying), None);
        let header = table.names().unwrap_or_default();
        let cards: Vec<_> = columns.iter().map(|name| self.typed_card(name, &header)).collect();
        let survey = survey_table(&mut table, columns, &cards, limits)?;
        let notes = table.notes();
        drop(table);
        Ok((survey, surveyed.map(|surveyed| surveyed.finish(notes)).unwrap_or_default()))
    }

    /// Resolves the formats of `columns`, or fails if one remains ambiguous.
    fn resolve_formats(
        &self,
        findings: Findings,
        columns: &[String],
        settings: &FileSettings,
    ) -> Result<Findings, SimulationError> {
        let to_table_error = |error: DataError| self.table_error(&error);
        let mut resolved = settings.tables.resolve_findings(findings, columns);
        self.apply_date_pattern(&mut resolved, columns, settings).map_err(to_table_error)?;
        if !resolved.ambiguous.is_empty() {
            // Survey all columns, as dataset registration does, because those that the query does not use may resolve
            // the ambiguity.
            let table = self.file.open();
            let all =
                table.and_then(|mut table| survey(table.as_mut(), &self.file.mapping().missing()));
            resolved = settings.tables.resolve_findings(all.map_err(to_table_error)?, columns);
            self.apply_date_pattern(&mut resolved, columns, settings).map_err(to_table_error)?;
        }
        match resolved.ambiguous.first() {
            Some(ambiguity) => Err(self.with_agency_name(self.file.ambiguity_error(ambiguity))),
            None => Ok(without_boolean_formats(resolved)),
        }
    }

    /// Applies the `--date` pattern, with either `-` or `/` as its separator, to columns whose date format was not
    /// detected.
    fn apply_date_pattern(
        &self,
        findings: &mut Findings,
        columns: &[String],
        settings: &FileSettings,
    ) -> Result<(), DataError> {
        let Some(pattern) = &settings.date else { return Ok(()) };
        let date_formats = [pattern.clone(), pattern.replace('-', "/"), pattern.replace('/', "-")];
        let (date_formats, mut row) =
            (date_formats.map(|date_format| settings.dates(&date_format)), Row::default());
        for column in columns {
            if findings
                .column_formats
                .get(column)
                .is_some_and(|column_format| column_format.date.is_some())
            {
                continue;
            }
            let mut table = FirstRows::new(self.file.open()?, DETECTION_ROWS);
            table.select(std::slice::from_ref(column))?;
            let mut date_format = None;
            while date_format.is_none() && table.next(&mut row)? {
                date_format = date_formats.iter().find(|date_format| {
                    // A format matches if applying it changes the cell.
                    let mut converted = row.clone();
                    date_format.apply(&mut converted, 0);
                    converted.cell(0) != row.cell(0)
                });
            }
            if let Some(ColumnFormat { date, first_year, .. }) = date_format.cloned() {
                let column_format = findings.column_formats.entry(column.clone()).or_default();
                (column_format.date, column_format.first_year) = (date, first_year);
                findings
                    .ambiguous
                    .retain(|ambiguity| ambiguity.column != *column || !asks_for_date(ambiguity));
            }
        }
        Ok(())
    }

    /// Returns the same table with the detected format applied.
    fn with_findings(
        &self,
        settings: &FileSettings,
        findings: &Findings,
    ) -> Result<Self, SimulationError> {
        let file = settings.tables.apply_findings(self.file.clone(), findings);
        let file = file.map_err(|error| self.with_agency_name(error))?;
        Ok(Self { agency: self.agency.clone(), file, remarks: Vec::new() })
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
        let open = || {
            self.file.open().map(|mut table| {
                if let Some(person) = person {
                    table = tributary_data::source::restore_numbers(
                        table,
                        self.file.mapping().inputs(person),
                    );
                }
                self.wrap_strict(table, person)
            })
        };
        let counted = open().and_then(|mut table| {
            let (result, sums) = read(&mut table)?;
            let blank = table.notes().blank_rows;
            // Only rows without a person identifier may be skipped. `finish` returns an error if a row was skipped
            // because it is unreadable.
            let unidentified =
                table.finish(sums.skipped_rows, open)?.map(|line| (sums.skipped_rows, line));
            Ok((result, AgencyCounts { sums, unidentified, blank }))
        });
        counted.map_err(|error| self.table_error(&error))
    }

    /// Wraps an open table for strict reading with its mapping. If the mapping changes nothing, no cells are copied.
    fn wrap_strict<'a>(
        &'a self,
        table: Box<dyn Table + 'a>,
        person: Option<&str>,
    ) -> StrictTable<'a> {
        let has_rules = self.file.has_mapping_rules();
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
