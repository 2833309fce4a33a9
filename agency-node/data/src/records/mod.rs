//! How a dataset's records are read: from which source, seen through which mapping.
//!
//! Opens tables and knows no budgets or peers, and no database: whoever has one gives it as an [`Origin`]. Whether a table
//! can be opened must not depend on a cell: see [`crate::source`].

mod changes;
mod columns;
mod inspection;
mod pushdown;
mod registration;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, QuerySpec};
use tributary_job::spec::DataSpec;

pub use self::changes::{Extent, FormatChanges};
pub use self::columns::ColumnContent;
pub use self::inspection::Inspection;
pub use self::registration::{Registration, RegistrationError};
use crate::mapping::{Mapped, Mapping};
use crate::query::pushdown::Database;
use crate::query::{QuerySums, check_hidden, count};
use crate::report::Report;
use crate::source::survey::{Findings, bad_files, select_all, survey};
use crate::source::{self, ColumnTypes, CsvForm, Format, Names, Reading, Row, Table};
use crate::{Assets, DataError, Dataset, Skipped, check_counted, check_table};

/// Where records come from.
#[derive(Debug, Clone, Default)]
pub enum Source {
    /// A file; the mapping or its name says the format.
    #[default]
    File,
    /// A file of this format.
    Format(Format),
    /// What a file describes.
    Origin(Arc<dyn Origin>),
}

/// Rows that are in no file, such as those of a database. The path is that of a file that describes them.
pub trait Origin: fmt::Debug + Send + Sync {
    /// What people call it.
    fn name(&self) -> &'static str;

    /// The rows as a table.
    ///
    /// # Errors
    /// If they cannot be reached.
    fn open(&self, path: &Path) -> Result<Box<dyn Table>, DataError>;

    /// All rows as they are now, for whoever reads them more than once; `None` if these are.
    ///
    /// # Errors
    /// If they cannot be read to the end, or there is no room for them.
    fn fetch(&self, path: &Path) -> Result<Option<Arc<dyn Origin>>, DataError>;

    /// The same rows in a database that works on questions, if they are in one.
    ///
    /// # Errors
    /// If it cannot be reached.
    fn database(&self, _path: &Path) -> Result<Option<Box<dyn Database>>, DataError> {
        Ok(None)
    }
}

/// A dataset's records.
#[derive(Debug, Clone)]
pub struct Records {
    path: PathBuf,
    source: Source,
    mapping: Mapping,
}

impl Records {
    /// From a path, a source and the text of a mapping.
    ///
    /// # Errors
    /// Which rule of the mapping is wrong.
    pub fn new(
        path: PathBuf,
        source: impl Into<Source>,
        mapping: Option<&str>,
    ) -> Result<Self, String> {
        let mapping = mapping.map(Mapping::parse).transpose().map_err(|e| e.to_string())?;
        Ok(Self { path, source: source.into(), mapping: mapping.unwrap_or_default() })
    }

    /// The records as they are now, for whoever reads them more than once: a database runs its query once for all of
    /// them. Files are read where they are.
    ///
    /// # Errors
    /// If the database cannot be read to the end, or there is no room for its rows.
    pub fn snapshot(&self) -> Result<Self, DataError> {
        let mut records = self.clone();
        if let Source::Origin(origin) = &self.source
            && let Some(fetched) = origin.fetch(&self.path)?
        {
            records.source = Source::Origin(fetched);
        }
        Ok(records)
    }

    /// The records as a job describes them, whatever their cells hold.
    ///
    /// # Errors
    /// [`DataError`], for local eyes only; none depends on a cell.
    pub fn load(&self, spec: &DataSpec, assets: &Assets) -> Result<(Dataset, Skipped), DataError> {
        let mut table = self.mapped(spec)?;
        Dataset::read_table_tolerant(&mut table, spec, assets).map_err(|e| e.of_file(&self.path))
    }

    /// The records as a job describes them, if nothing is wrong with any.
    ///
    /// # Errors
    /// [`DataError`] with the line of the first thing that is.
    pub fn load_strict(&self, spec: &DataSpec, assets: &Assets) -> Result<Dataset, DataError> {
        let mut table = self.mapped(spec)?;
        Dataset::read_table(&mut table, spec, assets).map_err(|e| e.of_file(&self.path))
    }

    /// As [`Records::load`], of a job whose rows are columns; calls `seen` for each record with the cells of other columns
    /// of its row, for the table's owner.
    ///
    /// # Errors
    /// As [`Records::load`], also about `columns`.
    pub fn load_beside(
        &self,
        spec: &DataSpec,
        columns: &[String],
        seen: impl FnMut(&Row),
    ) -> Result<(Dataset, Skipped), DataError> {
        let mut table = self.mapped(spec)?;
        Dataset::read_table_beside(&mut table, spec, columns, seen)
            .map_err(|e| e.of_file(&self.path))
    }

    /// What the table adds to a question's sums, in steps of a grid, whatever its cells hold. `hidden` are columns that
    /// count as missing.
    ///
    /// # Errors
    /// [`DataError`], for local eyes only; none depends on a cell.
    pub fn count<R: RngCore + CryptoRng>(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        grid: Grid,
        rng: &mut R,
    ) -> Result<QuerySums, DataError> {
        let mut table = self.asked(spec)?;
        check_hidden(spec, hidden)?;
        count(&mut table, spec, grid, rng).map_err(|e| e.of_file(&self.path))
    }

    /// Counts what the table says to a question.
    ///
    /// # Errors
    /// If it cannot be read, lacks a column, or the mapping cannot serve the question.
    pub fn report_question(&self, spec: &QuerySpec) -> Result<Report, DataError> {
        Report::of_question(&mut self.asked(spec)?, spec).map_err(|e| e.of_file(&self.path))
    }

    /// Reads the rows of a statistical analysis, with the counts for the agency's own log.
    ///
    /// # Errors
    /// If the table cannot be read, or the analysis reads a column that is missing or `hidden`.
    pub fn read_analysis(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        rng: &mut dyn CryptoRng,
    ) -> Result<(tributary_job::analyses::Table, QuerySums), DataError> {
        check_hidden(spec, hidden)?;
        crate::query::read_analysis_table(&mut self.asked(spec)?, spec, rng)
            .map_err(|e| e.of_file(&self.path))
    }

    fn asked(&self, spec: &QuerySpec) -> Result<Mapped<'_>, DataError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        person.map_or(Ok(()), |column| self.mapping.check_person(column))?;
        Ok(Mapped::new(self.open()?, &self.mapping).of_persons(person))
    }

    /// Counts what the table says to a job whose rows are columns and not text.
    ///
    /// # Errors
    /// If it cannot be read, lacks a column, or the mapping cannot serve the job.
    pub fn report(&self, spec: &DataSpec) -> Result<Report, DataError> {
        let mut table = self.mapped(spec)?.observed();
        let report = Report::of(&mut table, spec).map_err(|e| e.of_file(&self.path))?;
        let first_problem = report.first_problem.map(|e| e.of_file(&self.path));
        Ok(Report { first_problem, ..report })
    }

    /// Whether it is a table at all and has what the mapping reads; the number of its rows.
    ///
    /// # Errors
    /// [`DataError`] with the line of what is wrong.
    pub fn check(&self) -> Result<u64, DataError> {
        self.check_after(None, 0)
    }

    /// As [`Records::check`], without reading a file once more whose rows [`Records::survey`] has counted, and for a
    /// dataset of so many `declared` records: see [`check_table`].
    ///
    /// # Errors
    /// As [`Records::check`].
    pub fn check_after(&self, counted: Option<u64>, declared: u64) -> Result<u64, DataError> {
        let counted = counted.filter(|_| !self.mapping.filters() && !self.is_elsewhere());
        self.check_known(counted, declared)
    }

    /// The same; `counted` are the rows that the mapping lets through, where none is broken.
    fn check_known(&self, counted: Option<u64>, declared: u64) -> Result<u64, DataError> {
        let check = |mut table: Mapped<'_>| match counted {
            Some(rows) => check_counted(&table, rows, declared),
            None => check_table(&mut table, declared),
        };
        let of_file = |e: DataError| e.of_file(&self.path);
        let columns: Vec<String> = self.mapping.columns().map(str::to_owned).collect();
        if self.is_elsewhere() {
            // One connection, and the query begins once.
            let table = self.open()?;
            let header = Box::new(Header(table.names().unwrap_or_default()));
            Mapped::new(header, &self.mapping).select(&columns)?;
            return check(Mapped::new(table, &self.mapping));
        }
        Mapped::new(self.open()?, &self.mapping).select(&columns).map_err(of_file)?;
        // A file none of whose columns can be read (Parquet with an unusual compression) is refused now.
        let mut table = self.open()?;
        if let Some(names) = table.names() {
            select_all(table.as_mut(), names).map_err(of_file)?;
        }
        check(Mapped::new(self.open()?, &self.mapping)).map_err(of_file)
    }

    fn mapped(&self, spec: &DataSpec) -> Result<Mapped<'_>, DataError> {
        self.mapping.check(spec)?;
        let table = Mapped::new(self.open()?, &self.mapping);
        Ok(table.of_persons(spec.person_column.as_deref()))
    }

    /// What a file looks like, how its columns are written and how many rows it has, or which files of a folder cannot
    /// be used; nothing of other sources.
    ///
    /// # Errors
    /// If it cannot be read, or no file of a folder can be used.
    pub fn survey(&self) -> Result<Findings, DataError> {
        let mut reading = self.reading();
        let of_files = matches!(reading.format, Format::Texts | Format::Images);
        if self.path.is_dir() && of_files && !self.is_elsewhere() {
            let files = bad_files(source::open(&self.path, reading)?.as_mut());
            let files = files.map_err(|e| e.of_file(&self.path))?;
            return Ok(Findings { files, ..Findings::default() });
        }
        if self.is_elsewhere() {
            return Ok(Findings::default());
        }
        if !self.mapping.knows_form() {
            // Looks for the header and for texts over several lines, unless these are declared.
            let CsvForm { delimiter, quoting, .. } = reading.csv;
            reading.csv = CsvForm { delimiter, quoting, ..CsvForm::default() };
        }
        (reading.types, reading.is_registered) = (ColumnTypes::default(), false);
        let mut table = source::open(&self.path, reading)?;
        survey(table.as_mut(), &self.mapping.missing()).map_err(|e| e.of_file(&self.path))
    }

    /// The worksheet or archive member that is read although the mapping names none, as a section to store with it.
    ///
    /// # Errors
    /// If the file cannot be opened, or has several tables.
    pub fn detected_part(&self) -> Result<String, DataError> {
        source::detected_part(&self.path, &self.reading())
    }

    /// The bytes of the file, unpacked if it is compressed.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn unpacked(&self) -> Result<source::Unpacked, DataError> {
        source::unpacked(&self.path, &self.reading().part)
    }

    fn reading(&self) -> Reading {
        let mut reading = Reading { is_registered: true, ..self.mapping.reading(&self.path) };
        if let Source::Format(format) = self.source {
            reading.format = format;
        }
        reading
    }

    /// Whether the file only describes where the records are.
    fn is_elsewhere(&self) -> bool {
        matches!(self.source, Source::Origin(_))
    }

    /// How the records are read, for people.
    pub fn description(&self) -> String {
        let mapped = match self.mapping.columns().count() {
            0 => String::new(),
            1 => ", 1 mapped column".to_owned(),
            n => format!(", {n} mapped columns"),
        };
        let format = match &self.source {
            Source::File => self.mapping.reading(&self.path).format.name(),
            Source::Format(format) => format.name(),
            Source::Origin(origin) => origin.name(),
        };
        format!("{format}{mapped}")
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The table as it is, before the mapping.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn open(&self) -> Result<Box<dyn Table>, DataError> {
        match &self.source {
            Source::Origin(origin) => origin.open(&self.path),
            Source::File | Source::Format(_) => source::open(&self.path, self.reading()),
        }
    }
}

/// Columns without a row: what can be said about a table before its rows are asked for.
struct Header(Vec<String>);

impl Table for Header {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        places(&self.0, columns).map(drop)
    }

    fn next(&mut self, _row: &mut Row) -> Result<bool, DataError> {
        Ok(false)
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.0.clone())
    }
}

/// Where columns stand, by the rules for the header of a file.
///
/// # Errors
/// If one is not there, or there twice.
pub fn places(names: &[String], columns: &[String]) -> Result<Vec<usize>, DataError> {
    let names = Names::of(names.iter().map(String::as_bytes));
    columns.iter().map(|column| names.find(column)).collect()
}
