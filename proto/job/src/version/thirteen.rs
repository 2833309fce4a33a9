//! The job features that need manifest version 13. Each is an entry of [`ALL`].

use crate::spec::BoundsFrom;

use super::feature::Feature;

/// Every feature that version 13 introduced.
pub(super) static ALL: &[Feature] = &[Feature {
    is_in: |spec| spec.data.bounds_from == BoundsFrom::Table,
    field: "data.bounds_from",
    what: "bounds that were read from a table",
    lacks: "the one there cannot warn of bounds that were read from a table; put in public bounds and values, and delete \
            data.bounds_from, to go on without an update",
}];
