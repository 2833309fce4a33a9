//! The records of registered datasets: which kinds of source there are, and how a stored one is read.
//!
//! How rows are read is `tributary-data`'s; what lies in a database is read here.

mod kind;
pub mod postgres;

use std::path::PathBuf;

pub use tributary_training::records::{ColumnContent, Records};

pub use self::kind::Kind;
use crate::storage::DatasetRow;

impl DatasetRow {
    /// The records as they are registered.
    ///
    /// # Errors
    /// If the stored kind or mapping is not one of this version.
    pub fn records(&self) -> Result<Records, String> {
        let kind = Kind::parse(&self.source.kind)?;
        Records::new(PathBuf::from(&self.path), kind, self.source.mapping.as_deref())
    }
}

#[cfg(test)]
mod tests;
