//! One reader for each file format, and the unpacking of gzip and zip containers.

pub(crate) mod container;
mod conventions;
pub(crate) mod csv;
pub(crate) mod fixed_width;
pub(crate) mod folder;
pub(crate) mod json;
pub(crate) mod numpy;
pub mod parquet;
pub(crate) mod workbook;
