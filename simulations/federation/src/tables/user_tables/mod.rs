//! User-supplied tables for a simulation. Each file's format is detected as at dataset registration, and the scenario's
//! `[tables]` section supplies the settings that cannot be detected.
//!
//! This module uses only the files and a job's columns. It is independent of how rows are partitioned.

mod detection;
mod encoding;
mod errors;
mod examination;
mod file;
mod folder;
mod lookup;
mod model_rules;
mod pictures;
mod timedeltas;

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml::Value;
use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::card_file::{CardFile, find_card, is_card_file};
use tributary_data::mapping::identities::{KeyRule, UnitSource};
use tributary_data::mapping::{CardRules, Mapping, MappingError, MissingOption};
use tributary_data::periods::{DateRule, DateSource, PeriodFilter};
use tributary_data::source::non_records::SkipRows;
use tributary_data::source::survey::Notation;
use tributary_data::source::{
    CsvDialect, Description, Format, Layout, Part, Pattern, Positions, Shape, Timedeltas,
    open_unpacked, table_files, unpacked_name,
};
use tributary_job::spec::{JobSpec, PrivacyMode};

use self::encoding::is_utf8;
pub use self::errors::with_options;
pub use self::file::{NumberColumns, TableFile};
pub use self::folder::UserTables;
pub use self::folder::is_table;
pub(crate) use self::lookup::{has_table_name, tables_named};
pub use self::model_rules::read_in_any_format;
pub use self::pictures::PictureReader;
use crate::error::SimulationError;
use crate::tables::spellings::respelled_warning;

/// Format settings that cannot be detected from the files: the `[tables]` section, or a command's options.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct TableFormat {
    /// The text encoding. It is needed only for files that are not UTF-8 and have no byte order mark.
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The character between cells. A comma, semicolon, tab or vertical bar is detected automatically.
    #[arg(long, value_name = "CHARACTER")]
    delimiter: Option<char>,
    /// The decimal mark, `.` or `,`. The other of these two characters is accepted as a thousands separator.
    #[arg(long, value_name = "MARK")]
    decimal: Option<char>,
    /// Date pattern for columns whose date format is ambiguous or not recognised, such as "M/D/YYYY", "D-MON-YY" or
    /// "YYYYMMDD".
    #[arg(long, value_name = "PATTERN")]
    #[serde(skip_serializing_if = "Option::is_none")]
    date: Option<String>,
    /// Earliest year that a two-digit year (YY in --date) can mean. With 1930, such years are read as 1930 to 2029.
    #[arg(long, value_name = "YEAR")]
    #[serde(skip_serializing_if = "Option::is_none")]
    first_year: Option<u16>,
    /// Cell contents that are read as missing values: `-999` in every column, or `smoker=7,9` in one. Repeatable.
    #[arg(long, value_name = "[COLUMN=]TEXT,..", value_parser = MissingOption::parse, allow_hyphen_values = true)]
    #[serde(serialize_with = "MissingOption::serialize_all")]
    missing: Vec<MissingOption>,
    /// The time zone to which timestamps with a UTC offset, and Parquet timestamps, are converted, such as
    /// `Europe/Berlin`. The default is UTC.
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    timezone: Option<String>,
    /// The unit of a Parquet file's time spans, such as pandas' `timedelta64`: `days`, or `stored` for the unit that the
    /// file has [default: days in a new job, that of the model in a prediction, and otherwise stored].
    #[arg(long, value_name = "UNIT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    timedeltas: Option<Timedeltas>,
    /// The worksheet to read, if an Excel workbook has several worksheets.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// The file to read, if a zip archive contains several files.
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Read fixed-width text with the field positions in this CSV file. The CSV file has the columns `name`, `start`,
    /// either `end` or `width`, and optionally `decimals` (the number of implied decimal places).
    #[arg(long, value_name = "LAYOUT.csv", value_parser = |path: &str| Layout::from_file(path))]
    layout: Option<Layout>,
    /// Number of lines or worksheet rows to skip before the header, or before the first record of fixed-width text.
    #[arg(long, value_name = "N")]
    lines_above: Option<usize>,
    /// Whether the positions of --layout count `characters` or `bytes`. The two differ after a letter such as `ñ`, and
    /// the command asks for this option if it cannot decide.
    #[arg(long, value_name = "UNIT")]
    positions: Option<Positions>,
    /// The rows to skip because they are not records, such as `ward=Total`. Without this option, the command stops if
    /// it finds rows that look like totals, notes or repeated headers, and suggests a rule that skips them. `none`
    /// reads every row as a record.
    #[arg(long, value_name = "RULE,..")]
    skip_rows: Option<SkipRows>,
    /// For a folder, the files that hold its records, such as `{person}/*.pdf`, `*/{label}/*.png` or `*.jsonl`. Add
    /// ` !NAME` for entries that are not records [default: proposed from the files' names].
    #[arg(long, value_name = "PATTERN")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<Pattern>,
    /// For a folder of pictures, the size to which each is converted, such as `28x28` for greyscale or `224x224x3` for
    /// colour [default: the input size of the model in --base or --network, or else the pictures' median size, limited
    /// to 256 pixels a side for your own network and to 96 for a regression on the pixels].
    #[arg(long, value_name = "SIZE", value_parser = pictures::parse_shape)]
    #[serde(skip_serializing_if = "Option::is_none")]
    picture: Option<Shape>,
    /// The model that decides the default of `picture`.
    #[arg(skip)]
    #[serde(skip)]
    pub picture_reader: PictureReader,
    /// A row filter expression, as in an agency's mapping.
    #[arg(skip)]
    rows: Option<String>,
    /// The column, or the level of the folder, that has each row's date of first entry.
    #[arg(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    first_entry: Option<DateSource>,
    /// What rows with the same key are, as in an agency's mapping. Results and models do not store it, because a prediction
    /// is made for every row.
    #[arg(skip)]
    #[serde(skip_serializing)]
    key: Option<Box<KeyRule>>,
    /// The periods that the job names.
    #[arg(skip)]
    #[serde(skip)]
    period_filter: Option<Box<PeriodFilter>>,
    /// Derived columns, defined by rules as in an agency's mapping.
    #[arg(skip)]
    columns: toml::Table,
    /// The descriptions of the columns that no card beside a table describes.
    #[arg(skip)]
    card: Option<Codebook>,
    /// The notations of a model's training tables.
    #[arg(skip)]
    #[serde(skip)]
    trained: Vec<Notation>,
    /// Whether each row is treated on its own, as in a prediction. A total or a note is then only warned about, and other
    /// rows cannot overrule `trained`.
    #[arg(skip)]
    #[serde(skip)]
    isolates_rows: bool,
}

impl TableFormat {
    /// Checks the settings.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the setting and its valid values.
    pub fn check(&self) -> Result<(), String> {
        if self.decimal.is_some_and(|mark| !matches!(mark, '.' | ',')) {
            return Err("tables.decimal: must be \".\" or \",\"".into());
        }
        self.stated_format().check().map_err(|problem| format!("tables: {problem}"))?;
        if let Some(Err(problem)) = self.picture.map(Shape::check) {
            return Err(format!("tables.picture: {problem}"));
        }
        if let Some(Err(error)) = self.card.as_ref().map(Codebook::check) {
            return Err(format!("tables.{error}"));
        }
        let describe_error = |MappingError { rule, problem }| match rule.as_str() {
            // The error is about an unknown key. Omit its location, which refers to the mapping text generated from
            // these settings and not to the user's file.
            MappingError::WHOLE_FILE => {
                format!("tables.columns: {}", problem.lines().last().unwrap_or_default())
            }
            rule => format!("tables.{}: {problem}", rule.trim_start_matches("file.")),
        };
        self.mapping("").map(drop).map_err(describe_error)
    }

    /// Replaces the row filter with `conditions`, joined by `and`.
    pub fn with_row_filter(self, conditions: &[String]) -> Self {
        Self { rows: (!conditions.is_empty()).then(|| conditions.join(" and ")), ..self }
    }

    /// Confines the tables to the periods that a job names, as a node would. The date defaults to that on the cards of
    /// `tables`.
    ///
    /// # Errors
    /// If the job names periods, and neither the settings nor the cards name one date.
    pub fn in_periods_of(mut self, job: &JobSpec, tables: &[PathBuf]) -> Result<Self, String> {
        // The date is no rule for reading new tables, so results and models do not store it.
        let inline = self.card.as_mut().and_then(|card| {
            card.calendar = None;
            card.first_entry.take()
        });
        let stated = self.first_entry.take();
        if !job.periods.is_empty() {
            // An invalid card is reported when its table is read.
            let cards = tables.iter().filter_map(|table| find_card(table).ok().flatten());
            let mut dates = cards.filter_map(|card| card.codebook.first_entry).chain(inline);
            let common = || dates.next().filter(|first| dates.all(|other| other.matches(first)));
            let date = stated.or_else(common).ok_or(
                "tables.first_entry: the job names periods, so give the column with each row's date of first entry, here \
                 or alike on the tables' cards",
            )?;
            let person =
                job.data.person_column.clone().filter(|_| job.privacy.mode != PrivacyMode::Record);
            let filter = PeriodFilter {
                rule: DateRule { date, person },
                periods: job.periods.clone(),
                budget: Default::default(),
            };
            self.period_filter = Some(Box::new(filter));
        }
        Ok(self)
    }

    /// Adds mapping rules for columns.
    pub fn with_rules(mut self, rules: toml::Table) -> Self {
        self.columns.extend(rules);
        self
    }

    /// Reads tables that have no card of their own with the first card found beside one of `tables`, as a test table is
    /// read like the training table.
    #[must_use]
    pub fn with_card_of(self, tables: &[PathBuf]) -> Self {
        // An invalid card is reported when its own table is read.
        let found = tables.iter().find_map(|table| find_card(table).ok().flatten());
        let Some(found) = found else { return self };
        let own = rules_of(&found);
        let mut columns = found.codebook.columns;
        let spares_rows =
            |column: &ColumnCard| self.skip_rows.is_some() && column.category.is_some();
        let limits_codes = |column: &ColumnCard| {
            column.codes.as_ref().is_some_and(|codes| codes.names_valid_codes())
        };
        columns.retain(|_, column| {
            CardRules::changes_cells(column) || spares_rows(column) || limits_codes(column)
        });
        let fallback = self.card.into_iter().flat_map(|card| card.columns);
        columns.extend(fallback.filter(|(name, _)| !own.describes(name)));
        let card = (!columns.is_empty()).then(|| Codebook { columns, ..Codebook::default() });
        Self { card, ..self }
    }

    /// Drops every setting except the card.
    #[must_use]
    pub fn only_card(self) -> Self {
        Self { card: self.card, ..Self::default() }
    }

    /// Returns the settings as a scenario's `[tables]` section, or `None` if all are defaults.
    pub fn section(&self) -> Option<String> {
        let mut section = toml::Table::try_from(self).unwrap_or_default();
        let is_empty = |value: &Value| match value {
            Value::Array(values) => values.is_empty(),
            Value::Table(values) => values.is_empty(),
            _ => false,
        };
        section.retain(|_, value| !is_empty(value));
        // Nest the settings under `tables`, so that each column's rule is serialised with a `[tables.columns.NAME]`
        // header.
        let nested =
            |section| toml::Table::from_iter([("tables".to_owned(), Value::Table(section))]);
        (!section.is_empty()).then(|| toml::to_string(&nested(section)).unwrap_or_default())
    }

    /// Returns the formats to try, in order, for a new table that is used with a run's model. Derived columns come from
    /// `run_format`, like the notations. So do missing-value codes, the time zone, the unit of time spans and the card, unless the table has its
    /// own. The other file settings of `run_format` apply only in the second candidate, and only where `self` leaves them
    /// unset.
    pub fn candidates_from_run(&self, run_format: &Self) -> [Self; 3] {
        let missing = if self.missing.is_empty() { &run_format.missing } else { &self.missing };
        let timezone = self.timezone.as_ref().or(run_format.timezone.as_ref());
        let without_derived = Self {
            missing: missing.clone(),
            timezone: timezone.cloned(),
            timedeltas: self.timedeltas.or(run_format.timedeltas),
            picture: self.picture.or(run_format.picture),
            card: run_format.card.clone(),
            trained: run_format.trained.clone(),
            ..self.clone()
        };
        let with_derived = Self { columns: run_format.columns.clone(), ..without_derived.clone() };
        let with_run_settings = Self {
            encoding: self.encoding.as_ref().or(run_format.encoding.as_ref()).cloned(),
            delimiter: self.delimiter.or(run_format.delimiter),
            // The notations say to which columns the run has applied its decimal mark.
            decimal: self.decimal.or(run_format.decimal.filter(|_| run_format.trained.is_empty())),
            sheet: self.sheet.as_ref().or(run_format.sheet.as_ref()).cloned(),
            member: self.member.as_ref().or(run_format.member.as_ref()).cloned(),
            layout: self.layout.as_ref().or(run_format.layout.as_ref()).cloned(),
            lines_above: self.lines_above.or(run_format.lines_above),
            positions: self.positions.or(run_format.positions),
            skip_rows: self.skip_rows.as_ref().or(run_format.skip_rows.as_ref()).cloned(),
            pattern: self.pattern.as_ref().or(run_format.pattern.as_ref()).cloned(),
            ..with_derived.clone()
        };
        // The last candidate is for a table that already has the derived columns.
        [with_derived, with_run_settings, without_derived]
    }

    /// Converts the settings to an agency's mapping, and appends `found`, the detected settings as TOML text.
    fn mapping(&self, found: &str) -> Result<Mapping, MappingError> {
        let (missing, columns) = (
            Value::from(MissingOption::entries(&self.missing)),
            Value::Table(self.columns.clone()),
        );
        let mut text = format!("missing = {missing}\ncolumns = {columns}\n");
        if let Some(key) = self.key.as_ref().and_then(|key| Value::try_from(key).ok()) {
            text += &format!("key = {key}\n");
        }
        let rows = self.rows.as_deref().map(|rows| format!("rows = {}\n", Value::from(rows)));
        text += &(rows.unwrap_or_default() + "[file]\n");
        for (name, setting) in [
            ("encoding", self.encoding.clone()),
            ("delimiter", self.delimiter.map(String::from)),
            ("timezone", self.timezone.clone()),
            ("timedeltas", self.timedeltas_setting()),
        ] {
            text += &setting
                .map_or(String::new(), |setting| format!("{name} = {}\n", Value::from(setting)));
        }
        Mapping::parse(&(text + found))
    }

    /// Returns the format of a file or folder, with the folder's stated or proposed pattern.
    ///
    /// # Errors
    /// If a folder needs a pattern, or another one.
    pub fn describe(&self, path: &Path) -> Result<Description, SimulationError> {
        Description::new(path, self.pattern.as_ref())
            .map_err(|error| TableFile::plain(path).explain_error(&error))
    }

    /// Describes a file by these settings and its card alone, before its format is detected.
    ///
    /// # Errors
    /// If the file cannot be read, or its card is invalid.
    pub(crate) fn file_from_settings(&self, path: &Path) -> Result<TableFile, SimulationError> {
        let mapping =
            self.mapping("").map_err(|e| TableFile::plain(path).explain_error(&e.into()))?;
        let mut read_options = mapping.read_options(path);
        let Description { format, pattern, .. } = self.describe(path)?;
        read_options.format = format;
        // Leave the header position and multiline cells to be detected from the file.
        read_options.csv =
            CsvDialect { delimiter: read_options.csv.delimiter, ..CsvDialect::default() };
        let Self { sheet, member, layout, lines_above, positions, skip_rows, .. } = self.clone();
        // All agencies share these settings, so apply the fixed-width layout only if the file's name does not indicate
        // another format.
        let extension = unpacked_name(path).extension().unwrap_or_default();
        let is_delimited = ["csv", "tsv"].iter().any(|name| extension.eq_ignore_ascii_case(name));
        if layout.is_some() && read_options.format == Format::Csv && !is_delimited {
            read_options.format = Format::Fixed;
        }
        read_options.part =
            Part { sheet, member, layout, lines_above, positions, skip_rows, pattern };
        // All agencies share these settings, so ignore the encoding for a file that is valid UTF-8.
        let has_encoding_setting = read_options.encoding.is_some() && path.is_file();
        if has_encoding_setting {
            let file = open_unpacked(path, &read_options.part);
            let file = file.map_err(|error| TableFile::plain(path).explain_error(&error))?;
            if is_utf8(file.bytes).map_err(SimulationError::io(path))? {
                read_options.encoding = None;
            }
        } else if read_options.encoding.is_some() && path.is_dir() && !format.has_file_per_record()
        {
            for part in table_files(path, &read_options) {
                // A part that cannot be read is reported with the table's rows.
                let file = open_unpacked(&part, &read_options.part);
                if file.is_ok_and(|file| is_utf8(file.bytes).unwrap_or(false)) {
                    read_options.utf8_parts.insert(part);
                }
            }
        }
        let card = find_card(path).map_err(|error| SimulationError::Data(error.to_string()))?;
        let codebook = card.as_ref().map(|card| &card.codebook).or(self.card.as_ref());
        let own = card.as_ref().map(rules_of).unwrap_or_default();
        let mapping = mapping.with_card_rules(self.card.iter().fold(own, CardRules::with_fallback));
        read_options.listed = mapping.read_options(path).listed;
        if read_options.format == Format::Images {
            read_options.shape = Some(self.picture_shape(path, &read_options, codebook)?);
            read_options.appearance = tributary_data::source::Appearance::Shown;
        }
        self.examine(path, &mut read_options, &mapping)?;
        Ok(TableFile::new(path, read_options, mapping).with_card(card))
    }

    /// Detects a file's format for a job with these numeric columns, by inspecting all of their cells.
    ///
    /// # Errors
    /// If the file cannot be read, or its numbers are ambiguous.
    pub fn detect_file_format(
        &self,
        path: &Path,
        numbers: &NumberColumns,
    ) -> Result<TableFile, SimulationError> {
        let file = self.detect_formats(path, numbers)?;
        if self.period_filter.is_none() && !file.mapping.has_versions() {
            return Ok(file);
        }
        let (filter, open) = (self.period_filter.as_deref(), || file.open());
        let source = UnitSource::from_file(&open);
        let mapping = match file.mapping.key_rule().filter(|_| file.mapping.has_versions()) {
            Some(key) => file.mapping.count_units(filter, source).map(|(mapping, counts)| {
                if let Some(text) = respelled_warning(&key.column, "record", counts.respelled) {
                    tributary_messages::warning!("identifier_column", "{}: {text}", path.display())
                        .emit();
                }
                mapping
            }),
            None => file.mapping.select_units(filter, source),
        };
        let mapping = mapping.map_err(|e| file.explain_error(&e))?;
        Ok(file.with_mapping(mapping))
    }

    fn detect_formats(
        &self,
        path: &Path,
        numbers: &NumberColumns,
    ) -> Result<TableFile, SimulationError> {
        let mut file = self.clone().or_picture(numbers.picture).file_from_settings(path)?;
        if let Some(shape) = file.read_options.shape {
            file.has_pixel_columns = numbers.has_pixels();
            // Pixels have no number format to detect.
            return file.check_pixel_count(shape, numbers).map(|()| file);
        }
        self.apply_detected(file, numbers)
    }
}

/// Returns the rules of a table's card. A program wrote an embedded card, so that counts as a proposal.
pub fn rules_of(card: &CardFile) -> CardRules {
    if card.is_from_records || !is_card_file(&card.path) {
        CardRules::from_proposal(&card.codebook)
    } else {
        CardRules::new(&card.codebook)
    }
}

#[cfg(test)]
mod tests;
