//! The data that pages show and the forms that they accept, apart from their HTML layout.

pub(crate) mod answers;
pub(crate) mod asking;
pub(crate) mod charts;
pub(crate) mod draft;
pub(crate) mod figures;
pub(crate) mod operations;
pub(crate) mod overview;
pub(crate) mod records;
pub(crate) mod training;
