//! The records of registered datasets: which kinds of source there are, and how a registered source is read.
//!
//! `tributary-data` reads files, and this module reads databases.

mod kind;
pub mod postgres;

use std::path::Path;

pub use tributary_data::records::{ColumnContent, Records, SelectedRecords, column_positions};

pub use self::kind::Kind;
use crate::state::storage::{DatasetRow, Source};

impl DatasetRow {
    /// Returns a reader for the dataset's records, with the registered format and mapping and the published card.
    ///
    /// # Errors
    /// Fails if this software version does not support the stored kind or mapping.
    pub fn records(&self) -> Result<Records, String> {
        self.source.records(Path::new(&self.path))
    }
}

impl Source {
    /// Returns a reader for a file's records, with this source's format, mapping and card.
    ///
    /// # Errors
    /// As [`DatasetRow::records`].
    pub fn records(&self, path: &Path) -> Result<Records, String> {
        let records =
            Records::new(path.to_owned(), Kind::parse(&self.kind)?, self.mapping.as_deref())?;
        let records =
            records.with_card_rules(self.card_rules.clone()).with_confirmed_key(self.key.clone());
        Ok(match self.first_months.clone() {
            Some(list) => records.with_first_months(std::sync::Arc::new(list)),
            None => records,
        })
    }
}

#[cfg(test)]
mod tests;
