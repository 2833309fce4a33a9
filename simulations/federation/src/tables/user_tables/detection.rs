//! Connects a user's file with the detection of formats in `tributary-data`: passes it the settings and the notations of a
//! model's training tables, applies its result, and reports what remains ambiguous.

use tributary_data::records::detect_formats;
use tributary_data::source::survey::{Ambiguity, Expectation, Findings, Notation, Setting};
use tributary_messages::warning;

use super::{LocalRecords, NumberColumns, TableFormat};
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
        file: &LocalRecords,
        columns: Option<&[String]>,
    ) -> Result<Findings, SimulationError> {
        let expected = Expectation {
            stated: file.mapping().stated_format().clone(),
            // A model's notations describe numbers and dates, and only a job says which columns hold those.
            trained: if columns.is_some() { &self.trained } else { &[] },
            isolates_rows: self.isolates_rows,
        };
        detect_formats(&|| file.open(), file.mapping(), columns, &expected)
            .map_err(|error| file.explain_error(&error))
    }

    /// Applies detected formats to a file.
    pub(crate) fn apply_findings(
        &self,
        file: LocalRecords,
        found: &Findings,
    ) -> Result<LocalRecords, SimulationError> {
        let mapping = self.mapping(&found.column_formats);
        let mapping = mapping.map_err(|error| file.explain_error(&error.into()))?;
        Ok(file.map(|records| records.with_rules_of(mapping)))
    }

    /// Detects and applies the formats of the columns that a job reads as numbers or dates.
    pub(super) fn apply_detected(
        &self,
        file: LocalRecords,
        numbers: &NumberColumns,
    ) -> Result<LocalRecords, SimulationError> {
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
        let mut settings = self.clone().with_notations(Vec::new());
        settings.options.file.picture = None;
        let has_settings = settings != Self::default();
        let has_rules = !found.column_formats.is_empty()
            || !file.mapping().card_rules().is_empty()
            || !file.read_options().uncalculated.is_empty();
        let mut file = if has_settings || has_rules || file.path().is_dir() {
            self.apply_findings(file, &found)?
        } else {
            let mut plain = LocalRecords::plain(file.path());
            plain.card = file.card;
            plain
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
        self.options.check().map_err(SimulationError::Settings)
    }
}
