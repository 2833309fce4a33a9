//! The job features that need manifest version 13. Each is an entry of [`ALL`].

use super::feature::Feature;

/// Every feature that version 13 introduced.
pub(super) static ALL: &[Feature] = &[];
