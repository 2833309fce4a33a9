//! The metadata of a model file: enough to preprocess input rows and to trace the model to its job.
//!
//! Values are plain strings under fixed keys, so any safetensors reader can display them. This module does no file or
//! tensor I/O.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tributary_job::json;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::{Job, ModelState, Normalisation, ParameterLayout, Personal, canonical_json};

/// The version of the metadata format.
pub const FORMAT: &str = "tributary-model/1";

/// Key for the hash of the job whose model this one continues; absent if training started from scratch.
pub const KEY_FROM_JOB: &str = "tributary.from_job";

/// Key of the warning in a model that one agency has [adapted](crate::adapted) without differential privacy.
pub const KEY_ADAPTED: &str = "tributary.adapted";

/// Key that marks an [adapted classifier](crate::adapted_classifier), whose tensors are not those of its family.
pub const KEY_REGRESSION: &str = "tributary.regression";

/// Key of the warning about the targets whose noisy count of labels is near zero; absent if there are none.
pub const KEY_FEW_LABELS: &str = "tributary.few_labels";

/// Key of the warning about targets whose agencies were missing; absent if there are none.
pub const KEY_MISSING_TARGETS: &str = "tributary.missing_targets";

/// Key of the warning in the model of a simulation; absent from the model of a real job.
pub const KEY_SIMULATION: &str = "tributary.simulation";

/// The value of [`KEY_SIMULATION`], which is stored in model files. It warns that a simulation's noise is derived from
/// a public seed, and so gives no privacy guarantee.
pub const SIMULATION_WARNING: &str = "This model comes from a simulation. Any noise in it follows from a public seed and protects \
                                      nobody: treat the model like the records that it was trained on.";

/// The metadata entry that marks the model of a simulated job; `None` for a real job.
#[must_use]
pub fn simulation_mark(job: &Job) -> Option<(String, String)> {
    job.manifest()
        .is_simulated()
        .then(|| (KEY_SIMULATION.to_owned(), SIMULATION_WARNING.to_owned()))
}

const KEY_FORMAT: &str = "tributary.format";
pub(crate) const KEY_JOB: &str = "tributary.job_hash";
/// The keys that the weight files for other libraries keep.
pub(crate) const EXPORTED_KEYS: [&str; 4] = ["format", KEY_JOB, KEY_SIMULATION, KEY_ADAPTED];
const KEY_DATA: &str = "tributary.data";
const KEY_MODEL: &str = "tributary.model";
const KEY_NORMALISATION: &str = "tributary.normalisation";
const KEY_PERSONAL: &str = "tributary.personal";
const KEY_AGENCY: &str = "tributary.agency";

/// The parsed metadata of a model file.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelDescription {
    /// Hash of the job that made the model, hex; `None` for a local baseline.
    pub job: Option<String>,
    /// The mapping from rows to model inputs.
    pub data: DataSpec,
    /// Family and size.
    pub model: ModelSpec,
    /// The means and inverse standard deviations with which features are standardised.
    pub normalisation: Normalisation,
    /// Names of the personalised tensors, which stay at each agency; empty if all tensors are shared.
    pub personal: Vec<String>,
    /// The agency whose personalised tensors are in the file; `None` if it holds only shared tensors.
    pub agency: Option<String>,
}

/// A metadata key is missing or invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("model metadata: {key}: {problem}")]
pub struct DescriptionError {
    /// The key.
    pub key: &'static str,
    /// The problem with the key's value.
    pub problem: String,
}

impl ModelDescription {
    /// Describes the shared model of a job.
    pub fn from_job(job: &Job, normalisation: &Normalisation) -> Self {
        Self {
            job: Some(job.hash().to_string()),
            data: job.spec().data.without_groups(),
            model: job.spec().model.clone(),
            normalisation: normalisation.clone(),
            personal: job.plan().personal_names(),
            agency: None,
        }
    }

    /// Returns [`Self::to_metadata`], with the job that `job` continues, the mark of a simulation and the warning about few labels.
    ///
    /// # Errors
    /// As [`Self::to_metadata`].
    pub fn to_metadata_of(
        &self,
        job: &Job,
        state: &ModelState,
    ) -> Result<BTreeMap<String, String>, DescriptionError> {
        let mut metadata = self.to_metadata()?;
        let start = job.manifest().start.as_ref();
        metadata.extend(start.map(|start| (KEY_FROM_JOB.to_owned(), start.job.clone())));
        metadata.extend(simulation_mark(job));
        let few_labels = job.plan().unlabelled_targets_warning(job.spec(), state);
        metadata.extend(few_labels.map(|warning| (KEY_FEW_LABELS.to_owned(), warning)));
        Ok(metadata)
    }

    /// Returns the layout of the tensors in the file. Personalised tensors are included only in an agency's own file.
    pub fn layout(&self) -> ParameterLayout {
        let (inputs, outputs) = (self.data.feature_width(), self.data.output_width());
        let full_layout = ParameterLayout::from_model(&self.model, inputs, outputs);
        let personal_split =
            Personal::new(&full_layout, &self.personal).filter(|_| self.agency.is_none());
        personal_split.map_or(full_layout, |personal_split| personal_split.shared().clone())
    }

    /// The metadata of a safetensors file: canonical JSON under fixed keys.
    ///
    /// # Errors
    /// [`DescriptionError`] if a value cannot be written as JSON, such as a mean that is NaN.
    pub fn to_metadata(&self) -> Result<BTreeMap<String, String>, DescriptionError> {
        let n = &self.normalisation;
        if n.mean.iter().chain(&n.inverse_sd).any(|v| !v.is_finite()) {
            return Err(DescriptionError::new(KEY_NORMALISATION, "a value is not finite"));
        }
        let normalisation = json!({ "mean": n.mean, "inverse_sd": n.inverse_sd });
        let mut out = BTreeMap::from([(KEY_FORMAT.to_owned(), FORMAT.to_owned())]);
        if self.data.text.is_some() {
            // The transformers library requires this key in a safetensors file.
            out.insert("format".to_owned(), "pt".to_owned());
        }
        out.extend(self.job.iter().map(|job| (KEY_JOB.to_owned(), job.clone())));
        out.extend(self.agency.iter().map(|agency| (KEY_AGENCY.to_owned(), agency.clone())));
        if !self.personal.is_empty() {
            let names = canonical_json(&self.personal);
            let names = names.map_err(|e| DescriptionError::new(KEY_PERSONAL, e))?;
            out.insert(KEY_PERSONAL.to_owned(), names);
        }
        for (key, text) in [
            (KEY_DATA, canonical_json(&self.data)),
            (KEY_MODEL, json::model_to_value(&self.model).and_then(|model| canonical_json(&model))),
            (KEY_NORMALISATION, canonical_json(&normalisation)),
        ] {
            out.insert(key.to_owned(), text.map_err(|e| DescriptionError::new(key, e))?);
        }
        Ok(out)
    }

    /// Reads metadata written by [`ModelDescription::to_metadata`]; other keys are ignored.
    ///
    /// # Errors
    /// [`DescriptionError`] names the key that is missing or wrong.
    pub fn from_metadata(metadata: &BTreeMap<String, String>) -> Result<Self, DescriptionError> {
        let text = |key| metadata.get(key).ok_or_else(|| DescriptionError::new(key, "missing"));
        if text(KEY_FORMAT)? != FORMAT {
            return Err(DescriptionError::new(
                KEY_FORMAT,
                format!("this software reads only {FORMAT}"),
            ));
        }
        let data =
            json::parse_data(text(KEY_DATA)?).map_err(|e| DescriptionError::new(KEY_DATA, e))?;
        data.validate().map_err(|e| DescriptionError::new(KEY_DATA, e))?;
        let model =
            json::parse_model(text(KEY_MODEL)?).map_err(|e| DescriptionError::new(KEY_MODEL, e))?;
        let value: Value = parse(KEY_NORMALISATION, text(KEY_NORMALISATION)?)?;
        let (mean, inverse_sd) =
            (parse_floats(&value, "mean")?, parse_floats(&value, "inverse_sd")?);
        let expected = model.standardised_count(&data);
        if mean.len() != expected || inverse_sd.len() != expected {
            let problem =
                format!("needs {expected} means and scales, one per standardised feature");
            return Err(DescriptionError::new(KEY_NORMALISATION, problem));
        }
        let normalisation = Normalisation { mean, inverse_sd };
        let personal = metadata.get(KEY_PERSONAL).map(|text| parse(KEY_PERSONAL, text));
        Ok(Self {
            job: metadata.get(KEY_JOB).cloned(),
            agency: metadata.get(KEY_AGENCY).cloned(),
            personal: personal.transpose()?.unwrap_or_default(),
            data,
            model,
            normalisation,
        })
    }

    /// Checks the model's dimensions against the limits that apply to every job. Call this before building a layout.
    pub(crate) fn check_model(&self) -> Result<(), DescriptionError> {
        self.model.validate().map_err(|e| DescriptionError::new(KEY_MODEL, e))
    }
}

impl DescriptionError {
    pub(crate) fn new(key: &'static str, problem: impl ToString) -> Self {
        Self { key, problem: problem.to_string() }
    }
}

fn parse<T: serde::de::DeserializeOwned>(
    key: &'static str,
    text: &str,
) -> Result<T, DescriptionError> {
    serde_json::from_str(text).map_err(|e| DescriptionError::new(key, e))
}

fn parse_floats(value: &Value, field: &str) -> Result<Vec<f32>, DescriptionError> {
    let error = || {
        DescriptionError::new(
            KEY_NORMALISATION,
            format!("{field}: must be a list of finite numbers"),
        )
    };
    let list = value.get(field).and_then(Value::as_array).ok_or_else(error)?;
    list.iter()
        .map(|v| v.as_f64().map(|v| v as f32).filter(|v| v.is_finite()).ok_or_else(error))
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use tributary_job::family;
    use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

    /// Describes a model with one numeric feature, one categorical feature with two values, and a hidden layer of two
    /// units.
    pub(crate) fn example() -> ModelDescription {
        let data = DataSpec::new(
            LabelSpec::binary("y", "1", "0"),
            vec![
                // The upper bound survives a round trip only if it is written with all 17 significant digits.
                FeatureSpec::numeric("age", 0.0, 0.1 + 0.2, Transform::Log1p),
                FeatureSpec::Category { column: "c".into(), values: vec!["é".into(), "b".into()] },
            ],
        );
        ModelDescription {
            job: Some("ab12".into()),
            data,
            model: ModelSpec::Mlp(family::Mlp { hidden: vec![2] }),
            normalisation: Normalisation { mean: vec![0.1], inverse_sd: vec![1.0 / 3.0] },
            personal: Vec::new(),
            agency: None,
        }
    }

    #[test]
    fn description_round_trips_through_metadata() {
        let description = example();
        let metadata = description.to_metadata().unwrap();
        assert_eq!(ModelDescription::from_metadata(&metadata).unwrap(), description);
        assert_eq!(metadata["tributary.job_hash"], "ab12");
        let baseline = ModelDescription { job: None, ..example() };
        let metadata = baseline.to_metadata().unwrap();
        assert_eq!(ModelDescription::from_metadata(&metadata).unwrap(), baseline);
        let personal = vec!["layers.1.weight".to_owned(), "layers.1.bias".to_owned()];
        for agency in [None, Some("north".to_owned())] {
            let personalised = ModelDescription { personal: personal.clone(), agency, ..example() };
            let metadata = personalised.to_metadata().unwrap();
            assert_eq!(ModelDescription::from_metadata(&metadata).unwrap(), personalised);
        }
    }

    #[test]
    fn error_names_the_missing_or_invalid_key() {
        let good = example().to_metadata().unwrap();
        for key in [KEY_FORMAT, KEY_DATA, KEY_MODEL, KEY_NORMALISATION] {
            let mut missing = good.clone();
            missing.remove(key);
            assert_eq!(ModelDescription::from_metadata(&missing).unwrap_err().key, key);
            let mut wrong = good.clone();
            wrong.insert(key.into(), "{}".into());
            assert_eq!(ModelDescription::from_metadata(&wrong).unwrap_err().key, key);
        }
        let mut short = good.clone();
        short.insert(KEY_NORMALISATION.into(), r#"{"mean":[],"inverse_sd":[]}"#.into());
        assert_eq!(ModelDescription::from_metadata(&short).unwrap_err().key, KEY_NORMALISATION);
        let mut bad = example();
        bad.normalisation.mean[0] = f32::NAN;
        assert_eq!(bad.to_metadata().unwrap_err().key, KEY_NORMALISATION);
    }
}
