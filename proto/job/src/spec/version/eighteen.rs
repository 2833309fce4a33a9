//! The job features that need manifest version 18. Jobs that use none of them keep the version that release 0.8.0 gives
//! them.

use super::feature::Feature;
use crate::spec::derived_defaults::eighteen::{accounts_by_default, defaults_to_least_noise};
use crate::spec::{FeatureSpec, Terms, WrittenJob};

/// Every feature that version 18 introduced. A strategy needs `training.exact_mean`, and so has no entry of its own.
pub(super) static ALL: &[Feature] = &[
    Feature {
        is_used_by: |spec| spec.training.exact_mean,
        field: "training.exact_mean",
        name: "named algorithms, such as FedAvg with exact means",
        outdated_message: "the installed version cannot run a named algorithm (training.algorithm or training.exact_mean)",
    },
    Feature {
        is_used_by: |spec| spec.data.words().any(|(_, words)| words.terms != Terms::Stems),
        field: "data.features",
        name: "lists of codes as inputs, and whole words",
        outdated_message: "the installed version cannot read lists of codes or whole words as inputs (`terms` in data.features)",
    },
    Feature {
        is_used_by: |spec| spec.training.account_for_targets.is_some(),
        field: "training.account_for_targets",
        name: "an account of each target",
        outdated_message: "the installed version cannot read training.account_for_targets",
    },
    Feature {
        is_used_by: |spec| spec.data.label.targets().iter().any(|target| target.flags),
        field: "data.label.targets",
        name: "lists of codes that are written as flags",
        outdated_message: "the installed version cannot read a target that is written as flags",
    },
    Feature {
        is_used_by: |spec| spec.privacy.least_noise,
        field: "privacy.least_noise",
        name: "the least noise for a large epsilon",
        outdated_message: "the installed version cannot read privacy.least_noise",
    },
    Feature {
        is_used_by: |spec| spec.data.canonical_split.is_some(),
        field: "data.canonical_split",
        name: "a split by canonical identifiers",
        outdated_message: "the installed version cannot read data.canonical_split",
    },
];

/// Returns what a job loses without the default of `training.account_for_targets`.
pub(super) fn omit_target_account(before: &WrittenJob) -> Vec<String> {
    let loss = "the job does not count the rows without any label, and does not wait for the agencies that offer a target";
    Vec::from_iter(accounts_by_default(&before.outline(), before).then(|| loss.to_owned()))
}

/// Returns what a job loses if older software searches for its noise.
pub(super) fn omit_least_noise(before: &WrittenJob) -> Vec<String> {
    let loss = "the job may get up to twice the noise that it needs, because its epsilon is so large: lower privacy.epsilon";
    Vec::from_iter(defaults_to_least_noise(before).then(|| loss.to_owned()))
}

/// Makes a job read only the stems of its texts' words, as older software does, and returns what it loses.
pub(super) fn cut_words_to_stems(job: &mut WrittenJob) -> Vec<String> {
    let mut is_changed = false;
    for feature in &mut job.data.features {
        if let FeatureSpec::Words { terms: terms @ Terms::Words, .. } = feature {
            (*terms, is_changed) = (Terms::Stems, true);
        }
    }
    let loss = "the model reads only the first six letters of each word, and cannot tell \"physician\" from \"physicist\"";
    Vec::from_iter(is_changed.then(|| loss.to_owned()))
}
