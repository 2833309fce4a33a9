//! Folders as datasets: their pattern, and the local account of their entries. Jobs use none of this.

use super::Records;
use crate::DataError;
use crate::source::{Inventory, PERSON, table_files};

impl Records {
    /// Accounts for every entry, if the records are a folder. The result must not leave the agency.
    ///
    /// # Errors
    /// If the folder cannot be opened.
    pub fn inventory(&self) -> Result<Inventory, DataError> {
        Inventory::new(&self.path, &self.read_options())
    }

    /// Leaves out the texts or pictures that an inventory has found unusable, so that a check can go on to the others.
    #[must_use]
    pub fn without_unusable(self, files: &Inventory) -> Self {
        Self { omitted_files: files.unusable.keys().copied().collect(), ..self }
    }

    /// Returns the column of persons that the folder's pattern fills, if it has one.
    pub fn person_of_pattern(&self) -> Option<&'static str> {
        (self.has_file_per_record() && self.mapping.part().pattern.as_ref()?.has(PERSON))
            .then_some(PERSON)
    }

    /// For new records that are read with a dataset's mapping: accepts any layout if no file has that of the dataset,
    /// because files that await a prediction are not sorted by label.
    #[must_use]
    pub fn in_any_layout(mut self) -> Self {
        if table_files(&self.path, &self.read_options()).is_empty() {
            self.mapping.ignore_folder_layout();
        }
        self
    }
}
