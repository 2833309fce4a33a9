//! The job features that need manifest version 17. Jobs that use none of them keep the version that release 0.7.0 gives
//! them.

use super::feature::Feature;

/// Every feature that version 17 introduced.
pub(super) static ALL: &[Feature] = &[Feature {
    is_used_by: |spec| spec.training.min_weight_share.is_some(),
    field: "training.min_weight_share",
    name: "a minimum share of the agencies' weight",
    outdated_message: "the installed version cannot read training.min_weight_share",
}];
