//! The readers of the file formats, their settings, and the examinations of a whole table.
//!
//! These modules use each other, because a folder's reader opens and compares tables of the other formats. The rows and cells
//! that they produce are defined outside this module, and do not depend on it.

pub(crate) mod decode;
pub(crate) mod format;
pub mod non_records;
pub(crate) mod part;
pub(crate) mod restored;
pub mod signature;
pub mod survey;
pub(crate) mod table;
pub(crate) mod text_file;
