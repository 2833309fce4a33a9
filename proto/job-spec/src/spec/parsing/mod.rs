//! Parses a job file into a specification, reporting all mistakes at once. The allowed range of each setting is checked
//! by the `validate` method of its section's type.

use serde::de::DeserializeOwned;

use tributary_secagg::MAX_ROSTER;

use super::written::ExplicitKeys;
use super::{
    DataSpec, ErrorCollector, JobSpec, ModelSpec, Preset, PrivacySpec, SecureAggregationSpec,
    SpecError, TrainingSpec, WrittenJob, check_agencies,
};

impl WrittenJob {
    /// Parses and validates a job file.
    ///
    /// # Errors
    /// Reports every error in the file.
    pub fn from_toml(text: &str) -> Result<Self, SpecError> {
        let written = Self::from_toml_unvalidated(text)?;
        written.validate()?;
        Ok(written)
    }

    /// Parses a job file without checking the ranges and combinations of its settings. The caller must validate the result.
    ///
    /// # Errors
    /// Reports every error in a file that has an unknown key, a missing one, or a value of the wrong type.
    pub fn from_toml_unvalidated(text: &str) -> Result<Self, SpecError> {
        let text = &Preset::expand(text)?;
        let parsed = tributary_settings::via_json::parse(text).map_err(add_validation_errors)?;
        Ok(Self::from_file(parsed, &ExplicitKeys::parse(text)))
    }
}

impl JobSpec {
    /// Parses and validates a job that [`Self::to_full_toml`] has written. No default applies to it, so it means the same in
    /// every release.
    ///
    /// # Errors
    /// Reports every error in the file.
    pub fn from_full_toml(text: &str) -> Result<Self, SpecError> {
        let spec: Self =
            tributary_settings::via_json::parse(text).map_err(add_validation_errors)?;
        spec.validate()?;
        Ok(spec)
    }

    /// Parses and validates a job file, and returns its [outline](WrittenJob::outline). To run such a job, use
    /// [`WrittenJob::resolve`].
    ///
    /// # Errors
    /// Reports every error in the file.
    pub fn from_toml(text: &str) -> Result<Self, SpecError> {
        Ok(WrittenJob::from_toml(text)?.outline())
    }
}

/// Adds the validation errors of the parseable sections to the errors that prevented parsing the whole file.
fn add_validation_errors(parse_error: tributary_settings::SettingsError) -> SpecError {
    // The repaired file is the readable part of the job file, with typos corrected.
    let tributary_settings::SettingsError { mistakes, repaired: repaired_file } = parse_error;
    let mut errors = ErrorCollector::new(mistakes);
    let text = toml::to_string(&repaired_file).unwrap_or_default();
    let given = ExplicitKeys::parse(&text);
    if let Ok(spec) = tributary_settings::via_json::from_table::<JobSpec>(&repaired_file) {
        errors.check(WrittenJob::from_file(spec, &given).validate());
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
                // An omitted setting is no mistake, so any valid value stands in for it.
                if given.lacks("training", "rounds") {
                    training.rounds = 1;
                }
                if given.lacks("training", "learning_rate") {
                    training.learning_rate = 1.0;
                }
                training.validate()
            }),
            parse_section(&repaired_file, "privacy")
                .filter(|privacy: &PrivacySpec| privacy.mode.is_private())
                .map(|mut privacy| {
                    if given.lacks("privacy", "clip_norm") {
                        privacy.clip_norm = 1.0;
                    }
                    if given.lacks("privacy", "sampling_rate") {
                        privacy.sampling_rate = 1.0;
                    }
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
