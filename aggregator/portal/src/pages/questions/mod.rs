//! The pages that run an SQL query and show its answer.

mod analysis;
pub mod answer;
pub mod ask;
pub(crate) mod drawn;
pub(crate) mod offer;
pub(crate) mod question;
pub mod repeated;
