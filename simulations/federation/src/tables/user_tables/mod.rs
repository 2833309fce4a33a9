//! User-supplied tables for a simulation. They are read through a node's [`Records`], with a mapping that comes from the
//! scenario's `[tables]` section or from a command's options. Each file's format is detected as at dataset registration.
//!
//! This module uses only the files and a job's columns. It is independent of how rows are partitioned.

mod detection;
mod errors;
mod examination;
mod folder;
mod local_records;
mod lookup;
mod model_rules;
mod number_columns;
mod pictures;
mod section;
mod timedeltas;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use toml::Value;
use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::card_file::{CardFile, find_card, is_card_file};
use tributary_data::mapping::identities::UnitSource;
use tributary_data::mapping::{CardRules, FileSettings, FormatOptions, Mapping, MappingError};
use tributary_data::periods::{DateRule, DateSource, PeriodFilter};
use tributary_data::records::Records;
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::survey::Notation;
use tributary_data::source::{Description, Format};
use tributary_job::spec::{JobSpec, PrivacyMode};

pub use self::errors::with_options;
pub use self::folder::UserTables;
pub use self::folder::is_table;
pub use self::local_records::LocalRecords;
pub(crate) use self::lookup::{has_table_name, tables_named};
pub use self::model_rules::read_in_any_format;
pub use self::number_columns::NumberColumns;
pub use self::pictures::PictureReader;
use crate::error::SimulationError;
use crate::tables::spellings::respelled_warning;

/// The mapping with which a local command reads its tables: a scenario's `[tables]` section, or a command's options.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
#[command(about = None, long_about = None)]
pub struct TableFormat {
    /// The mapping's `[file]` and `missing`.
    #[command(flatten)]
    pub options: FormatOptions,
    /// The model that decides the default of `picture`.
    #[arg(skip)]
    pub picture_reader: PictureReader,
    /// A row filter expression, as in an agency's mapping.
    #[arg(skip)]
    rows: Option<String>,
    /// The column, or the level of the folder, that has each row's date of first entry.
    #[arg(skip)]
    first_entry: Option<DateSource>,
    /// The mapping's remaining keys, such as `key` and `written`.
    #[arg(skip)]
    other_rules: toml::Table,
    /// The periods that the job names.
    #[arg(skip)]
    period_filter: Option<Box<PeriodFilter>>,
    /// Derived columns, defined by rules as in an agency's mapping.
    #[arg(skip)]
    columns: toml::Table,
    /// The descriptions of the columns that no card beside a table describes.
    #[arg(skip)]
    card: Option<Codebook>,
    /// The notations of a model's training tables.
    #[arg(skip)]
    trained: Vec<Notation>,
    /// Whether each row is treated on its own, as in a prediction. A total or a note is then only warned about, and other
    /// rows cannot overrule `trained`.
    #[arg(skip)]
    isolates_rows: bool,
}

impl TableFormat {
    /// Checks the settings.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the setting and its valid values.
    pub fn check(&self) -> Result<(), String> {
        if let Some(Err(error)) = self.card.as_ref().map(Codebook::check) {
            return Err(format!("tables.{error}"));
        }
        let describe_error = |MappingError { rule, problem }| match rule.as_str() {
            // Omit the location of an unknown key, which refers to generated text and not to the user's file.
            MappingError::WHOLE_FILE => {
                let section = if self.other_rules.is_empty() { "tables.columns" } else { "tables" };
                format!("{section}: {}", problem.lines().last().unwrap_or_default())
            }
            "file" => format!("tables: {problem}"),
            rule => format!("tables.{}: {problem}", rule.trim_start_matches("file.")),
        };
        self.mapping(&BTreeMap::new()).map(drop).map_err(describe_error)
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
        let spares_rows = |column: &ColumnCard| {
            self.options.file.skip_rows.is_some() && column.category.is_some()
        };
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

    /// Returns the formats to try, in order, for a new table that is used with a run's model. Derived columns and declared
    /// column formats come from `run_format`, like the notations. So do missing-value codes, the time zone, the unit of time spans and the card, unless the table has its
    /// own. The other file settings of `run_format` apply only in the second candidate, and only where `self` leaves them
    /// unset.
    pub fn candidates_from_run(&self, run_format: &Self) -> [Self; 3] {
        let run = &run_format.options.file;
        let FileSettings { timezone, timedeltas, picture, exact_identifiers, .. } = run.clone();
        let about_cells = FileSettings {
            timezone,
            timedeltas,
            picture,
            exact_identifiers,
            ..FileSettings::default()
        };
        let mut without_derived = Self {
            card: run_format.card.clone(),
            trained: run_format.trained.clone(),
            ..self.clone()
        };
        without_derived.options.file = self.options.file.or(&about_cells);
        if self.options.missing.is_empty() {
            without_derived.options.missing.clone_from(&run_format.options.missing);
        }
        let mut with_derived =
            Self { columns: run_format.columns.clone(), ..without_derived.clone() };
        // The user's options say how this table is written.
        let has_own_format = self.options.file.stated_format() != ColumnFormat::default();
        if let Some(formats) = run_format.other_rules.get("written").filter(|_| !has_own_format) {
            with_derived.other_rules.insert("written".to_owned(), formats.clone());
        }
        // The notations say to which columns the run has applied its decimal mark and its date pattern.
        let decimal = run.decimal.filter(|_| run_format.trained.is_empty());
        let about_file = FileSettings { decimal, date: None, first_year: None, ..run.clone() };
        let mut with_run_settings = with_derived.clone();
        with_run_settings.options.file = self.options.file.or(&about_file);
        // The last candidate is for a table that already has the derived columns.
        [with_derived, with_run_settings, without_derived]
    }

    /// Returns the mapping, in which the `found` formats apply to the columns for which it declares none.
    fn mapping(&self, found: &BTreeMap<String, ColumnFormat>) -> Result<Mapping, MappingError> {
        let mut keys = self.other_rules.clone();
        keys.insert("columns".to_owned(), self.columns.clone().into());
        keys.extend(self.rows.clone().map(|rows| ("rows".to_owned(), rows.into())));
        self.options.add_to(&mut keys);
        if let Value::Table(written) = keys.entry("written").or_insert(toml::Table::new().into()) {
            for (name, format) in found {
                let format = Value::try_from(format)
                    .map_err(|error| MappingError::new("written", error.to_string()))?;
                written.entry(name).or_insert(format);
            }
        }
        Mapping::parse(&keys.to_string())
    }

    /// Returns the format of a file or folder, with the folder's stated or proposed pattern.
    ///
    /// # Errors
    /// If a folder needs a pattern, or another one.
    pub fn describe(&self, path: &Path) -> Result<Description, SimulationError> {
        Description::new(path, self.options.file.pattern.as_ref())
            .map_err(|error| LocalRecords::plain(path).explain_error(&error))
    }

    /// Describes a file by these settings and its card alone, before its format is detected.
    ///
    /// # Errors
    /// If the file cannot be read, or its card is invalid.
    pub(crate) fn file_from_settings(&self, path: &Path) -> Result<LocalRecords, SimulationError> {
        let explain = |error| LocalRecords::plain(path).explain_error(&error);
        let mapping = self.mapping(&BTreeMap::new()).map_err(|error| explain(error.into()))?;
        let card = find_card(path).map_err(|error| SimulationError::Data(error.to_string()))?;
        let own = card.as_ref().map(rules_of).unwrap_or_default();
        let mapping = mapping.with_card_rules(self.card.iter().fold(own, CardRules::with_fallback));
        let mut records = Records::unregistered(path, mapping).map_err(explain)?;
        let options = records.read_options();
        if options.format == Format::Images {
            let codebook = card.as_ref().map(|card| &card.codebook).or(self.card.as_ref());
            records = records.with_picture_shape(self.picture_shape(path, &options, codebook)?);
        }
        let mut file = LocalRecords::new(self.examine(records)?);
        file.card = card;
        Ok(file)
    }

    /// Detects a file's format for a job with these numeric columns, by inspecting all of their cells.
    ///
    /// # Errors
    /// If the file cannot be read, or its numbers are ambiguous.
    pub fn detect_file_format(
        &self,
        path: &Path,
        numbers: &NumberColumns,
    ) -> Result<LocalRecords, SimulationError> {
        let file = self.detect_formats(path, numbers)?;
        if self.period_filter.is_none() && !file.mapping().has_versions() {
            return Ok(file);
        }
        let (filter, open) = (self.period_filter.as_deref(), || file.open());
        let source = UnitSource::from_file(&open);
        let mapping = match file.mapping().key_rule().filter(|_| file.mapping().has_versions()) {
            Some(key) => file.mapping().count_units(filter, source).map(|(mapping, counts)| {
                if let Some(text) = respelled_warning(&key.column, "record", counts.respelled) {
                    tributary_messages::warning!("identifier_column", "{}: {text}", path.display())
                        .emit();
                }
                mapping
            }),
            None => file.mapping().select_units(filter, source),
        };
        let mapping = mapping.map_err(|e| file.explain_error(&e))?;
        Ok(file.map(|records| records.with_rules_of(mapping)))
    }

    fn detect_formats(
        &self,
        path: &Path,
        numbers: &NumberColumns,
    ) -> Result<LocalRecords, SimulationError> {
        let mut file = self.clone().or_picture(numbers.picture).file_from_settings(path)?;
        if let Some(shape) = file.picture_shape() {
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
