//! The records of registered datasets: which kinds of source there are, and how a registered source is read.
//!
//! `tributary-data` reads files, and this module reads databases.

mod kind;
pub mod postgres;

use std::path::Path;

pub use tributary_data::records::{ColumnContent, Records, SelectedRecords, column_positions};
use tributary_data::source::Format;

pub use self::kind::Kind;
use super::location;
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
    /// Returns a reader for a file's records, with this source's format, mapping and card. The reader stays with the file to which
    /// the path's links lead now, so that all passes of one reading see the same table.
    ///
    /// # Errors
    /// As [`DatasetRow::records`].
    pub fn records(&self, path: &Path) -> Result<Records, String> {
        let kind = Kind::parse(&self.kind)?;
        // Each connection reads a database's definition anew, and Kubernetes deletes the earlier target when it updates one.
        let target = if kind == Kind::Postgres { path.to_owned() } else { location::resolve(path) };
        let mut records = Records::new(target.clone(), kind, self.mapping.as_deref())?;
        if kind == Kind::File && target != path {
            let kind = Kind::Format(implied_format(&records, path));
            records = Records::new(target, kind, self.mapping.as_deref())?;
        }
        let records =
            records.with_card_rules(self.card_rules.clone()).with_confirmed_key(self.key.clone());
        Ok(match self.first_months.clone() {
            Some(list) => records.with_first_months(std::sync::Arc::new(list)),
            None => records,
        })
    }
}

/// Returns the format that the mapping or the file's name implies for the records that were opened through `path`.
pub fn implied_format(records: &Records, path: &Path) -> Format {
    match records.mapping().read_options(records.path()).format {
        // CSV is the format of any unknown name, such as a hash. The name of a link then decides.
        Format::Csv => records.mapping().read_options(path).format,
        format => format,
    }
}

#[cfg(test)]
mod tests;
