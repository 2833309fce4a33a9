//! Access to a dataset's records: a source combined with a mapping, which translates the agency's column names, codes
//! and units.
//!
//! This module opens tables and is independent of privacy budgets, peers and database drivers; callers supply a
//! database as an [`Origin`]. Whether a table can be opened must not depend on the value of any data cell: see
//! [`crate::source`].

mod changes;
mod columns;
mod folder;
#[cfg(test)]
mod format_tests;
mod inspection;
mod loading;
mod non_records;
mod pictures;
mod pushdown;
mod reading;
mod registration;
mod selected;
mod units;
mod unregistered;
mod utf8;

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tributary_catalogue::Codebook;

pub use self::changes::{Extent, FormatChanges};
pub use self::columns::ColumnContent;
pub use self::inspection::Inspection;
pub use self::pictures::{to_folder_shape, to_image_shape};
pub use self::registration::{Registration, RegistrationError, detect_formats};
pub use self::selected::SelectedRecords;
pub use self::unregistered::Adjustments;
use crate::mapping::identities::FirstMonths;
use crate::mapping::{CardRules, MappedTable, Mapping, SqlSettings};
use crate::query::pushdown::Database;
use crate::source::survey::{Expectation, Findings, select_all, survey_expecting};
use crate::source::{
    self, ColumnTypes, CsvDialect, Format, Inventory, Names, ReadOptions, Row, Table,
};
use crate::{DataError, check_counted, check_table};

/// The source of a dataset's records.
#[derive(Debug, Clone, Default)]
pub enum Source {
    /// A file whose format follows from the mapping or the file name.
    #[default]
    File,
    /// A file of this format.
    Format(Format),
    /// An external source, such as a database, that is described by the file at the dataset's path.
    External(Arc<dyn Origin>),
}

/// A source of rows outside the file system, such as a database. Its methods take the path of a file that describes it.
pub trait Origin: fmt::Debug + Send + Sync {
    /// Returns the source's display name.
    fn name(&self) -> &'static str;

    /// Opens the rows as a table.
    ///
    /// # Errors
    /// If the source is unreachable.
    fn open(&self, path: &Path) -> Result<Box<dyn Table>, DataError>;

    /// Takes a snapshot of all rows for repeated reading. Returns `None` if this source is already a snapshot.
    ///
    /// # Errors
    /// If the rows cannot all be read or stored.
    fn fetch(&self, path: &Path) -> Result<Option<Arc<dyn Origin>>, DataError>;

    /// Returns the source that evaluates its statement under these settings, if it has a statement.
    fn with_settings(&self, _settings: SqlSettings) -> Option<Arc<dyn Origin>> {
        None
    }

    /// Opens the source for query pushdown, if it supports that.
    ///
    /// # Errors
    /// If it cannot be reached.
    fn database(&self, _path: &Path) -> Result<Option<Box<dyn Database>>, DataError> {
        Ok(None)
    }
}

/// A dataset's table with its mapping. Its rows include earlier versions and deleted records, so only
/// [`SelectedRecords`] can be loaded, summed or reported on.
#[derive(Debug, Clone)]
pub struct Records {
    path: PathBuf,
    source: Source,
    mapping: Mapping,
    /// See [`ReadOptions::omitted_files`]. It is empty for jobs.
    omitted_files: BTreeSet<u64>,
    /// What a node remembers of the dataset's persons or records.
    first_months: Option<Arc<dyn FirstMonths>>,
    /// How a table is read that no node has registered.
    unregistered: Option<Box<ReadOptions>>,
}

impl Records {
    /// Creates a handle from a path, a source and the text of a mapping.
    ///
    /// # Errors
    /// A message that names the invalid rule of the mapping.
    pub fn new(
        path: PathBuf,
        source: impl Into<Source>,
        mapping: Option<&str>,
    ) -> Result<Self, String> {
        let mapping = mapping.map(Mapping::parse).transpose().map_err(|e| e.to_string())?;
        let (mapping, mut source) = (mapping.unwrap_or_default(), source.into());
        if let Source::External(origin) = &mut source
            && let Some(configured) = origin.with_settings(mapping.sql_settings())
        {
            *origin = configured;
        }
        Ok(Self {
            path,
            source,
            mapping,
            omitted_files: BTreeSet::new(),
            first_months: None,
            unregistered: None,
        })
    }

    /// Applies a dataset card to every read, in place of any earlier card.
    #[must_use]
    pub fn with_codebook(self, codebook: &Codebook) -> Self {
        self.with_card_rules(CardRules::new(codebook))
    }

    /// Like [`Records::with_codebook`], for rules that have been extracted already.
    #[must_use]
    pub fn with_card_rules(self, rules: CardRules) -> Self {
        Self { mapping: self.mapping.with_card_rules(rules), ..self }
    }

    /// Checks that jobs find these columns, with the mapping applied. It reads no row.
    ///
    /// # Errors
    /// If the table cannot be opened, or a column is missing or cannot be read.
    pub fn check_columns(&self, columns: &[String]) -> Result<(), DataError> {
        MappedTable::new(self.open()?, &self.mapping).select(columns)
    }

    /// Returns a snapshot for repeated reading, so that a database runs its query only once. Files are not copied.
    ///
    /// # Errors
    /// If the database cannot be read to the end, or there is no space for a local copy of its rows.
    pub fn snapshot(&self) -> Result<Self, DataError> {
        let mut records = self.clone();
        if let Source::External(origin) = &self.source
            && let Some(fetched) = origin.fetch(&self.path)?
        {
            records.source = Source::External(fetched);
        }
        Ok(records)
    }

    /// Checks that the table is well formed and has every column that the mapping reads. Returns the number of rows.
    ///
    /// # Errors
    /// [`DataError`] with the line of the problem.
    pub fn check(&self) -> Result<u64, DataError> {
        self.check_with_row_count(None, 0)
    }

    /// Like [`Records::check`], but reuses a row count from [`Records::survey`] instead of reading the file again.
    /// `declared` is the dataset's declared record count; see [`check_table`].
    ///
    /// # Errors
    /// As [`Records::check`].
    pub fn check_with_row_count(
        &self,
        counted: Option<u64>,
        declared: u64,
    ) -> Result<u64, DataError> {
        let counted = counted.filter(|_| !self.mapping.has_row_filter() && !self.is_external());
        self.check_with_filtered_count(counted, declared)
    }

    /// Validates the table. `counted` is the number of rows that pass the mapping's filter, if that number is known and
    /// no row is defective.
    fn check_with_filtered_count(
        &self,
        counted: Option<u64>,
        declared: u64,
    ) -> Result<u64, DataError> {
        let check = |mut table: MappedTable<'_>| match counted {
            Some(rows) => check_counted(&table, rows, declared),
            None => check_table(&mut table, declared),
        };
        let with_file = |e: DataError| e.with_file(&self.path);
        let columns: Vec<String> = self.mapping.columns().map(str::to_owned).collect();
        if self.is_external() {
            // Use one connection, and start the database query only once.
            let table = self.open()?;
            let header = Box::new(Header(table.names().unwrap_or_default()));
            MappedTable::new(header, &self.mapping).select(&columns)?;
            return check(MappedTable::new(table, &self.mapping));
        }
        MappedTable::new(self.open()?, &self.mapping).select(&columns).map_err(with_file)?;
        // Reject a file at this point if none of its columns can be read, as in a Parquet file with an unsupported
        // compression codec.
        let mut table = self.open()?;
        if let Some(names) = table.names() {
            select_all(table.as_mut(), names).map_err(with_file)?;
        }
        check(MappedTable::new(self.open()?, &self.mapping)).map_err(with_file)
    }

    /// Detects a file's structure, column formats and row count. For a folder of texts or images, finds the unusable
    /// files. External sources give empty findings.
    ///
    /// # Errors
    /// If the file or folder cannot be read, or no file of a folder can be used.
    pub fn survey(&self) -> Result<Findings, DataError> {
        self.survey_with(self.survey_options(), &Expectation::default(), &|_| false)
    }

    fn survey_with(
        &self,
        options: ReadOptions,
        expected: &Expectation<'_>,
        is_settled: &dyn Fn(&str) -> bool,
    ) -> Result<Findings, DataError> {
        if self.is_external() {
            return Ok(Findings::default());
        }
        let files = Inventory::new(&self.path, &options)?.require_usable()?;
        if self.path.is_dir() && options.format.has_file_per_record() {
            return Ok(Findings { files, ..Findings::default() });
        }
        let mut table = source::open(&self.path, options)?;
        let missing = self.mapping.missing();
        let findings = survey_expecting(table.as_mut(), None, &missing, expected, is_settled)
            .map_err(|e| e.with_file(&self.path))?;
        Ok(Findings { files, ..findings })
    }

    /// Returns the options with which the file is read while its format is detected.
    fn survey_options(&self) -> ReadOptions {
        let mut options = self.read_options();
        if !self.mapping.has_detected_format() {
            // The mapping stores no detected format, so keep only the delimiter and quoting that it declares, and
            // detect the header and multi-line cells from the file.
            let CsvDialect { delimiter, quoting, .. } = options.csv;
            options.csv = CsvDialect { delimiter, quoting, ..CsvDialect::default() };
        }
        ReadOptions { types: ColumnTypes::default(), is_registered: false, ..options }
    }

    /// Returns the mapping section that stores the automatically selected worksheet or archive member, for a mapping
    /// that names neither.
    ///
    /// # Errors
    /// If the file cannot be opened, or has several tables.
    pub fn detected_part(&self) -> Result<String, DataError> {
        source::detected_part(&self.path, &self.read_options())
    }

    /// Returns the options with which the file is opened.
    pub fn read_options(&self) -> ReadOptions {
        if let Some(options) = &self.unregistered {
            return (**options).clone();
        }
        let mut options = ReadOptions {
            is_registered: true,
            trusts_table_range: false,
            omitted_files: self.omitted_files.clone(),
            ..self.mapping.read_options(&self.path)
        };
        if let Source::Format(format) = self.source {
            options.format = format;
        }
        options
    }

    /// Returns whether the records are in an external source that the file only describes.
    fn is_external(&self) -> bool {
        matches!(self.source, Source::External(_))
    }

    /// Returns a human-readable summary of the format and mapping.
    pub fn description(&self) -> String {
        let mapped = match self.mapping.columns().count() {
            0 => String::new(),
            1 => ", 1 mapped column".to_owned(),
            n => format!(", {n} mapped columns"),
        };
        let format = match &self.source {
            Source::File => self.mapping.read_options(&self.path).format.name(),
            Source::Format(format) => format.name(),
            Source::External(origin) => origin.name(),
        };
        format!("{format}{mapped}")
    }

    /// Returns the path of the data file or folder, or of the file that describes an external source.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the mapping with which jobs read the table.
    pub fn mapping(&self) -> &Mapping {
        &self.mapping
    }

    /// Wraps an open table so that the mapping is applied to each row.
    pub fn apply_mapping<'a>(&'a self, table: Box<dyn Table + 'a>) -> MappedTable<'a> {
        MappedTable::new(table, &self.mapping)
    }

    /// Opens the raw table, without the mapping.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn open(&self) -> Result<Box<dyn Table>, DataError> {
        match &self.source {
            Source::External(origin) => origin.open(&self.path),
            Source::File | Source::Format(_) => source::open(&self.path, self.read_options()),
        }
    }
}

/// A table with column names and no rows, for checking that the requested columns exist before any rows are fetched.
struct Header(Vec<String>);

impl Table for Header {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        column_positions(&self.0, columns).map(drop)
    }

    fn next(&mut self, _row: &mut Row) -> Result<bool, DataError> {
        Ok(false)
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.0.clone())
    }
}

/// Returns the positions of `columns` in `names`, matched as in a file's header.
///
/// # Errors
/// If a column is missing or ambiguous.
pub fn column_positions(names: &[String], columns: &[String]) -> Result<Vec<usize>, DataError> {
    let names = Names::new(names.iter().map(String::as_bytes));
    columns.iter().map(|column| names.find(column)).collect()
}
