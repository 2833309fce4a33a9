//! Connects a user's file with the detection of formats in `tributary-data`: passes it the settings and the notations of a
//! model's training tables, applies its result, and reports what remains ambiguous.

use tributary_data::records::detect_formats;
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::survey::{Ambiguity, Expectation, Findings, Notation, Setting};
use tributary_messages::warning;
use tributary_value::calendar::Pattern;

use super::{NumberColumns, TableFile, TableFormat};
use crate::error::SimulationError;

impl TableFormat {
    /// Lets the notations of training tables settle what another table leaves ambiguous.
    #[must_use]
    pub fn with_notations(self, trained: Vec<Notation>) -> Self {
        Self { trained, ..self }
    }

    /// Returns the notations of a model's training tables; empty if they are unknown.
    pub fn notations(&self) -> &[Notation] {
        &self.trained
    }

    /// Detects the formats of a file's `columns`, or of all its columns.
    pub(crate) fn detect_columns(
        &self,
        file: &TableFile,
        columns: Option<&[String]>,
    ) -> Result<Findings, SimulationError> {
        let expected = Expectation {
            stated: self.stated_format(),
            // A model's notations describe numbers and dates, and only a job says which columns hold those.
            trained: if columns.is_some() { &self.trained } else { &[] },
            isolates_rows: self.isolates_rows,
        };
        detect_formats(&|| file.open(), &file.mapping, columns, &expected)
            .map_err(|error| file.explain_error(&error))
    }

    /// Applies detected formats to a file.
    pub(crate) fn apply_findings(
        &self,
        file: TableFile,
        found: &Findings,
    ) -> Result<TableFile, SimulationError> {
        let mapping = self.mapping(&found.written_toml());
        let mapping = mapping.map_err(|error| file.explain_error(&error.into()))?;
        Ok(file.with_mapping(mapping))
    }

    /// Detects and applies the formats of the columns that a job reads as numbers or dates.
    pub(super) fn apply_detected(
        &self,
        file: TableFile,
        numbers: &NumberColumns,
    ) -> Result<TableFile, SimulationError> {
        let header = file.open().map_err(|error| file.explain_error(&error))?.names();
        let date = self.period_filter.as_ref().and_then(|filter| filter.rule.column());
        let columns = numbers.select(header.as_deref(), date);
        let mut found = self.detect_columns(&file, columns.as_deref())?;
        for warning in file.thousands_warnings(&found) {
            warning!("thousands_separator", "{warning}").emit();
        }
        for problem in file.undeclared_signs(&found) {
            warning!("trailing_minus", "{problem}. Until then, they are read as negative").emit();
        }
        // A job that does not exist yet may not need the dates, and the strings of JSON lines may be meant as texts.
        let is_needed = |found: &&Ambiguity| {
            !numbers.is_every() || (found.setting == Setting::Decimal && header.is_some())
        };
        let mut unresolved = found.ambiguous.iter().filter(|found| found.asks_for_setting);
        if let Some(ambiguity) = unresolved.find(is_needed) {
            return Err(file.ambiguity_error(ambiguity));
        }
        let has_settings =
            Self { picture: None, trained: Vec::new(), ..self.clone() } != Self::default();
        let has_rules = !found.column_formats.is_empty()
            || !file.mapping.card_rules().is_empty()
            || !file.read_options.uncalculated.is_empty();
        let mut file = if has_settings || has_rules || file.path.is_dir() {
            self.apply_findings(file, &found)?
        } else {
            TableFile::plain(&file.path).with_card(file.card().cloned())
        };
        found.ambiguous.retain(Ambiguity::is_about_dates);
        (file.notation, file.unread_dates) = (found.notation, found.ambiguous);
        Ok(file)
    }

    /// Checks the settings, and names an invalid one as the command-line option.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn check_options(&self) -> Result<(), SimulationError> {
        let problem = match (&self.date, self.first_year) {
            (None, Some(_)) => Some("--first-year requires --date".to_owned()),
            (Some(date), None) if Pattern::new(date, Some(1930)).is_ok() => Some(format!(
                "--date {date:?}: YY may be in any century: --first-year 1930 means the years from 1930 to 2029"
            )),
            (Some(date), first_year) => {
                Pattern::new(date, first_year).err().map(|why| format!("--date {date:?}: {why}"))
            }
            (None, None) => None,
        };
        let problem = problem.or_else(|| Some(self.check().err()?.replacen("tables.", "--", 1)));
        problem.map_or(Ok(()), |problem| Err(SimulationError::Settings(problem)))
    }

    /// Returns the decimal mark and the date pattern that the settings state.
    pub(super) fn stated_format(&self) -> ColumnFormat {
        let (decimal, date, first_year) = (self.decimal, self.date.clone(), self.first_year);
        ColumnFormat { decimal, date, first_year, truth: false }
    }
}
