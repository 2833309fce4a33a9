//! The records of registered datasets: which kinds of source there are, and how a stored one is read.
//!
//! `tributary-data` reads files, and this module reads databases.

mod kind;
pub mod postgres;

use std::path::Path;

pub use tributary_data::records::{ColumnContent, Records};

pub use self::kind::Kind;
use crate::state::storage::{DatasetRow, Source};

impl DatasetRow {
    /// The records as they are registered.
    ///
    /// # Errors
    /// If the stored kind or mapping is not one of this version.
    pub fn records(&self) -> Result<Records, String> {
        self.source.records(Path::new(&self.path))
    }
}

impl Source {
    /// The records of a file that is read in this way.
    ///
    /// # Errors
    /// As [`DatasetRow::records`].
    pub fn records(&self, path: &Path) -> Result<Records, String> {
        Records::new(path.to_owned(), Kind::parse(&self.kind)?, self.mapping.as_deref())
    }
}

#[cfg(test)]
mod tests;
