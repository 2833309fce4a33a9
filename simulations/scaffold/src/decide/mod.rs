//! Decisions on how the job reads each feature and the target.

pub(crate) mod categories;
pub(crate) mod choice;
pub(crate) mod classes;
pub(crate) mod follow_up;
pub(crate) mod label;
pub(crate) mod target_bounds;
pub(crate) mod times;
