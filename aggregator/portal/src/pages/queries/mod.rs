//! The pages that run an SQL query and show its answer.

mod analysis;
pub mod answer;
pub mod ask;
pub(crate) mod dataset_picker;
mod preview;
pub(crate) mod question;
pub(crate) mod rendering;
pub mod repeated;
pub(crate) mod study_hint;
