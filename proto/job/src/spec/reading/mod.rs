//! Parses a job file into a specification, reporting all mistakes at once. Each section validates its own bounds.

use serde::de::DeserializeOwned;

use tributary_secagg::MAX_ROSTER;

use super::{
    DataSpec, JobSpec, Mistakes, ModelSpec, PrivacySpec, SecureAggregationSpec, SpecError,
    TrainingSpec, check_agencies, defaults, settle::DefaultSettings,
};

impl JobSpec {
    /// Parses TOML, fills in what may be left out, and validates.
    ///
    /// # Errors
    /// All mistakes of the file.
    pub fn from_toml(text: &str) -> Result<Self, SpecError> {
        tributary_settings::via_json::parse::<Self>(text)
            .map_err(further_mistakes)?
            .with_defaults(&defaults::ExplicitKeys::parse(text))
    }

    fn with_defaults(mut self, given: &defaults::ExplicitKeys<'_>) -> Result<Self, SpecError> {
        defaults::fill(&mut self, given);
        self.validate()?;
        Ok(self)
    }
}

/// Adds the validation errors of the parseable sections to the errors that prevented parsing the whole file.
fn further_mistakes(parse_error: tributary_settings::SettingsError) -> SpecError {
    let tributary_settings::SettingsError { mistakes, repaired: rest } = parse_error;
    let mut found = Mistakes::new(mistakes);
    let text = toml::to_string(&rest).unwrap_or_default();
    let given = defaults::ExplicitKeys::parse(&text);
    if let Ok(spec) = tributary_settings::via_json::from_table::<JobSpec>(&rest) {
        found.check(spec.with_defaults(&given).map(drop));
    } else {
        for result in [
            part(&rest, "agencies")
                .map(|names: Vec<String>| check_agencies(&names, usize::from(MAX_ROSTER))),
            part(&rest, "data").map(|data: DataSpec| {
                let model: Option<ModelSpec> = part(&rest, "model");
                let fits = || model.map_or(Ok(()), |model| data.check_label_for(&model));
                data.validate().and_then(|()| fits())
            }),
            part(&rest, "model")
                // Tree settings cannot be validated alone, because their defaults depend on other sections.
                .filter(|model: &ModelSpec| model.family().forest().is_none())
                .map(|model| model.validate()),
            part(&rest, "training").map(|mut training: TrainingSpec| {
                given
                    .omitted_settings(&ModelSpec::None)
                    .fill_training(&mut training, &DefaultSettings::PLACEHOLDER);
                training.validate()
            }),
            part(&rest, "privacy").filter(|privacy: &PrivacySpec| privacy.mode.is_private()).map(
                |mut privacy| {
                    given
                        .omitted_settings(&ModelSpec::None)
                        .fill_privacy(&mut privacy, &DefaultSettings::PLACEHOLDER);
                    privacy.validate()
                },
            ),
            part(&rest, "secure_aggregation")
                .map(|thresholds: SecureAggregationSpec| thresholds.validate()),
        ] {
            found.check(result.unwrap_or(Ok(())));
        }
    }
    found.into_result().err().unwrap_or_else(|| SpecError::new("the file", "cannot be read"))
}

/// A part of a file, if it can be read by itself.
fn part<T: DeserializeOwned>(file: &toml::Table, name: &str) -> Option<T> {
    #[derive(serde::Deserialize)]
    struct Only<T> {
        part: T,
    }
    let only = toml::Table::from_iter([("part".to_owned(), file.get(name)?.clone())]);
    tributary_settings::via_json::from_table::<Only<T>>(&only).ok().map(|only| only.part)
}

#[cfg(test)]
mod mistake_tests;
#[cfg(test)]
mod tests;
