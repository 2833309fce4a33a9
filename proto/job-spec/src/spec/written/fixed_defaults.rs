//! Defaults that are independent of record counts.
//!
//! They are filled in when a job file is read, so manifests always have explicit values. Defaults that
//! depend on record counts are in `derived_defaults/`.

use toml::de::DeTable;

use crate::spec::{JobSpec, SecureAggregationSpec};

/// The default clip norm in privacy mode `none`. It is large enough to clip few records, and small enough for fine
/// quantisation.
pub(in crate::spec) const CLIP_NORM: f64 = 10.0;

/// The default sampling rate in mode `none`. Without noise, sampling only makes gradients less accurate.
pub(in crate::spec) const SAMPLING_RATE: f64 = 1.0;

/// Placeholder delta for mode `none`, which does not use it.
const DELTA: f64 = 1e-6;

/// The settings that have defaults, and that every release writes into a saved job.
const ALWAYS_SAVED: [(&str, &[&str]); 3] = [
    ("training", &["rounds", "learning_rate", "momentum", "seed"]),
    ("privacy", &["delta", "clip_norm", "sampling_rate", "statistics_noise_multiplier"]),
    (
        "secure_aggregation",
        &[
            "corrupt_fraction",
            "dropout_fraction",
            "min_survivors",
            "max_attempts",
            "spare_attempts",
        ],
    ),
];

/// The keys that a job file sets explicitly.
pub(in crate::spec) struct ExplicitKeys<'a>(DeTable<'a>);

impl<'a> ExplicitKeys<'a> {
    /// Collects the keys; empty if the text is not valid TOML.
    pub(in crate::spec) fn parse(text: &'a str) -> Self {
        Self(DeTable::parse(text).map(|file| file.into_inner()).unwrap_or_default())
    }

    pub(in crate::spec) fn lacks(&self, section: &str, key: &str) -> bool {
        self.0.get(section).is_none_or(|section| section.get_ref().get(key).is_none())
    }

    /// Whether the file has the settings that any saved job has.
    pub(in crate::spec) fn states_usual_settings(&self) -> bool {
        ALWAYS_SAVED.iter().all(|(section, keys)| keys.iter().all(|key| !self.lacks(section, key)))
    }

    /// Whether the file has every setting that it would have if `job` were saved.
    pub(super) fn states_every_setting(&self, job: &JobSpec) -> bool {
        let states_noise = |section| !self.lacks(section, "noise_multiplier");
        self.states_usual_settings()
            && (job.evaluation.is_none() || states_noise("evaluation"))
            && (job.fairness.is_none() || states_noise("fairness"))
    }
}

/// Fills in defaults for the settings that the file omits.
pub(super) fn fill(spec: &mut JobSpec, given: &ExplicitKeys<'_>) {
    let usual = SecureAggregationSpec::for_agencies(spec.agencies.len());
    if given.lacks("secure_aggregation", "min_survivors") {
        spec.secure_aggregation.min_survivors = usual.min_survivors;
    }
    if given.lacks("secure_aggregation", "dropout_fraction") {
        spec.secure_aggregation.dropout_fraction = usual.dropout_fraction;
    }
    let (privacy, lacks) = (&mut spec.privacy, |key: &str| given.lacks("privacy", key));
    if lacks("delta") && !privacy.mode.is_private() {
        privacy.delta = DELTA;
    }
    if spec.query.is_some() && lacks("clip_norm") {
        privacy.clip_norm = CLIP_NORM;
    }
    if spec.query.is_some() && lacks("sampling_rate") {
        privacy.sampling_rate = SAMPLING_RATE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{JOB, manifest};
    use crate::manifest::Manifest;
    use crate::spec::PrivacyMode;

    fn without_thresholds(text: &str) -> String {
        let (before, _) = text.split_once("[secure_aggregation]").unwrap();
        before.to_owned()
    }

    fn job_with_agencies(agencies: usize) -> String {
        let names: Vec<String> = (0..agencies).map(|i| format!("\"a{i}\"")).collect();
        let text = without_thresholds(JOB);
        text.replace(r#"["a", "b", "c", "d", "e"]"#, &format!("[{}]", names.join(",")))
    }

    #[test]
    fn explicit_keys_are_detected_with_a_64_bit_seed() {
        let text = JOB.replace("rounds = 10", &format!("rounds = 10\nseed = {}", u64::MAX));
        let training = JobSpec::from_toml(&text).unwrap().training;
        assert_eq!((training.rounds, training.seed), (10, u64::MAX));
    }

    #[test]
    fn filled_defaults_are_explicit_in_the_manifest() {
        let manifest = manifest(&without_thresholds(JOB));
        let text = manifest.to_canonical().unwrap();
        assert!(text.contains("\"min_survivors\":3"), "{text}");
        assert_eq!(Manifest::from_canonical(&text).unwrap(), manifest);
        let section_start = r#","secure_aggregation":{"#;
        let (before, rest) = text.split_once(section_start).unwrap();
        let without = format!("{before}{}", rest.split_once('}').unwrap().1);
        assert!(
            Manifest::from_canonical(&without).is_err(),
            "a manifest must state every section explicitly"
        );
    }

    #[test]
    fn a_section_gets_the_same_thresholds_as_a_job_without_it() {
        for agencies in [3, 5, 400] {
            let text = job_with_agencies(agencies);
            let with_section = JobSpec::from_toml(&format!("{text}[secure_aggregation]\n"));
            assert_eq!(with_section.unwrap(), JobSpec::from_toml(&text).unwrap());
        }
    }

    #[test]
    fn mode_none_needs_no_privacy_parameters() {
        let numbers = "epsilon = 2.0\ndelta = 1e-6\nclip_norm = 1.0\nsampling_rate = 0.1\n";
        assert!(JOB.contains(numbers));
        let bare = JOB.replace(numbers, "");
        let none = JobSpec::from_toml(&bare.replace("\"record\"", "\"none\"")).unwrap();
        assert_eq!(none.privacy.mode, PrivacyMode::None);
        let p = &none.privacy;
        assert_eq!((p.delta, p.clip_norm, p.sampling_rate), (1e-6, 10.0, 1.0));
        let with_clip_norm = bare.replace("\"record\"", "\"none\"\nclip_norm = 3.0");
        assert_eq!(JobSpec::from_toml(&with_clip_norm).unwrap().privacy.clip_norm, 3.0);
        let nan = bare.replace("\"record\"", "\"none\"\nclip_norm = nan");
        assert!(JobSpec::from_toml(&nan).is_err());
        // A private job must specify its epsilon (or noise multiplier) and its delta.
        let error = JobSpec::from_toml(&bare).unwrap_err().to_string();
        for field in ["privacy.delta", "epsilon"] {
            assert!(error.contains(field), "{field}: {error}");
        }
    }
}
