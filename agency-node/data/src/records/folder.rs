//! Folders as datasets: their pattern, and the local account of their entries and copies. Jobs use none of this.

use std::path::PathBuf;

use tributary_catalogue::PICTURE;

use super::Records;
use crate::DataError;
use crate::mapping::MappedTable;
use crate::source::{
    CopiedPair, Format, Inventory, PERSON, Table, TransactionLog, parquet_parts, table_files,
};
use crate::source::{find_copied_files, find_shared_rows, list_columns};

impl Records {
    /// Accounts for every entry, if the records are a folder. The result must not leave the agency.
    ///
    /// # Errors
    /// If the folder cannot be opened.
    pub fn inventory(&self) -> Result<Inventory, DataError> {
        Inventory::new(&self.path, &self.read_options())
    }

    /// Returns the files from which the records are read.
    pub fn files(&self) -> Vec<PathBuf> {
        let options = self.read_options();
        if options.format == Format::Parquet && options.part.pattern.is_none() && self.path.is_dir()
        {
            return parquet_parts(&self.path);
        }
        table_files(&self.path, &options)
    }

    /// Finds a table with a transaction log that the folder holds, or lies in.
    pub fn transaction_log(&self) -> Option<TransactionLog> {
        TransactionLog::find(&self.path, self.mapping.part().pattern.as_ref())
    }

    /// Finds the files of a folder that hold the same records, among those that the row filter keeps. Texts or pictures
    /// with the same value in the column `identity` are one privacy unit. The result must not leave the agency.
    ///
    /// # Errors
    /// If the folder cannot be read with its mapping.
    pub fn find_copies(&self, identity: Option<&str>) -> Result<Vec<CopiedPair>, DataError> {
        if self.mapping.has_separate_equal_records() || self.files().len() < 2 {
            return Ok(Vec::new());
        }
        // A column that jobs cannot use still tells records apart.
        let mapping = self.mapping.for_source_columns();
        let open = |columns: &[String]| -> Result<Box<dyn Table + '_>, DataError> {
            let mut table = MappedTable::new(self.open()?, &mapping);
            table.select(columns)?;
            Ok(Box::new(table))
        };
        let content = match self.read_options().format {
            Format::Texts => "text",
            Format::Images => PICTURE,
            _ => {
                let columns = list_columns(self.open()?.as_mut())?;
                return find_shared_rows(&|| open(&columns));
            }
        };
        let mut columns = vec![content.to_owned()];
        columns.extend(identity.into_iter().flat_map(|column| self.source_columns(column)));
        find_copied_files(&self.path, open(&columns)?.as_mut())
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
