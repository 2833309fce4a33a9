//! The job features that need manifest version 18. Jobs that use none of them keep the version that release 0.8.0 gives
//! them.

use super::feature::Feature;

/// Every feature that version 18 introduced. A strategy needs `training.exact_mean`, and so has no entry of its own.
pub(super) static ALL: &[Feature] = &[Feature {
    is_used_by: |spec| spec.training.exact_mean,
    field: "training.exact_mean",
    name: "named algorithms, such as FedAvg with exact means",
    outdated_message: "the installed version cannot run a named algorithm (training.algorithm or training.exact_mean)",
}];
