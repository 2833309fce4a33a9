//! Parses a job file into a specification, reporting all mistakes at once. The allowed range of each setting is checked
//! by the `validate` method of its section's type.

use serde::de::DeserializeOwned;

use tributary_secagg::MAX_ROSTER;

use super::{
    DataSpec, ErrorCollector, JobSpec, ModelSpec, PrivacySpec, SecureAggregationSpec, SpecError,
    TrainingSpec, check_agencies, defaults, derived_defaults::DefaultSettings,
};

impl JobSpec {
    /// Parses TOML, fills in defaults, and validates the job.
    ///
    /// # Errors
    /// Reports every error in the file.
    pub fn from_toml(text: &str) -> Result<Self, SpecError> {
        tributary_settings::via_json::parse::<Self>(text)
            .map_err(add_validation_errors)?
            .with_defaults(&defaults::ExplicitKeys::parse(text))
    }

    fn with_defaults(mut self, given: &defaults::ExplicitKeys<'_>) -> Result<Self, SpecError> {
        defaults::fill(&mut self, given);
        self.validate()?;
        Ok(self)
    }
}

/// Adds the validation errors of the parseable sections to the errors that prevented parsing the whole file.
fn add_validation_errors(parse_error: tributary_settings::SettingsError) -> SpecError {
    // The repaired file is the readable part of the job file, with typos corrected.
    let tributary_settings::SettingsError { mistakes, repaired: repaired_file } = parse_error;
    let mut errors = ErrorCollector::new(mistakes);
    let text = toml::to_string(&repaired_file).unwrap_or_default();
    let given = defaults::ExplicitKeys::parse(&text);
    if let Ok(spec) = tributary_settings::via_json::from_table::<JobSpec>(&repaired_file) {
        errors.check(spec.with_defaults(&given).map(drop));
    } else {
        for result in [
            parse_section(&repaired_file, "agencies")
                .map(|names: Vec<String>| check_agencies(&names, usize::from(MAX_ROSTER))),
            parse_section(&repaired_file, "data").map(|data: DataSpec| {
                let model: Option<ModelSpec> = parse_section(&repaired_file, "model");
                let fits = || model.map_or(Ok(()), |model| data.check_label_for(&model));
                data.validate().and_then(|()| fits())
            }),
            parse_section(&repaired_file, "model")
                // Tree settings cannot be validated alone, because their defaults depend on other sections.
                .filter(|model: &ModelSpec| model.family().forest().is_none())
                .map(|model| model.validate()),
            parse_section(&repaired_file, "training").map(|mut training: TrainingSpec| {
                given
                    .omitted_settings(&ModelSpec::None)
                    .fill_training(&mut training, &DefaultSettings::PLACEHOLDER);
                training.validate()
            }),
            parse_section(&repaired_file, "privacy")
                .filter(|privacy: &PrivacySpec| privacy.mode.is_private())
                .map(|mut privacy| {
                    given
                        .omitted_settings(&ModelSpec::None)
                        .fill_privacy(&mut privacy, &DefaultSettings::PLACEHOLDER);
                    privacy.validate()
                }),
            parse_section(&repaired_file, "secure_aggregation")
                .map(|thresholds: SecureAggregationSpec| thresholds.validate()),
        ] {
            errors.check(result.unwrap_or(Ok(())));
        }
    }
    errors.into_result().err().unwrap_or_else(|| SpecError::new("the file", "cannot be read"))
}

/// Parses one top-level entry of the file; `None` if it is absent or cannot be parsed.
fn parse_section<T: DeserializeOwned>(file: &toml::Table, name: &str) -> Option<T> {
    #[derive(serde::Deserialize)]
    struct SectionWrapper<T> {
        part: T,
    }
    let only = toml::Table::from_iter([("part".to_owned(), file.get(name)?.clone())]);
    tributary_settings::via_json::from_table::<SectionWrapper<T>>(&only).ok().map(|only| only.part)
}

#[cfg(test)]
mod mistake_tests;
#[cfg(test)]
mod tests;
