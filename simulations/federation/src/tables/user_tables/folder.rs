//! A user-supplied folder of tables: `<agency>/train.csv` for each agency and `test.csv`, or the same tables in Parquet
//! format, each as one file or a folder of several. A folder without `test.csv` may have `<agency>/<dataset>.csv`
//! instead.
//!
//! Simulations read *plain* CSV, which is uncompressed and needs no format settings. Tables in other formats are first
//! converted to CSV copies.

use std::path::{Path, PathBuf};
use std::slice;

use tributary_data::Assets;
use tributary_data::card_file::is_card_file;
use tributary_data::source::parquet_parts;
use tributary_data::source::survey::Notation;
use tributary_job::JobSpec;
use tributary_job::spec::DataSpec;

use super::{LocalRecords, NumberColumns, TableFormat, tables_named};
use crate::error::{SimulationError, make_folder};
use crate::tables::data::{DataDir, missing_table_error};
use crate::tables::partition::{UsedColumns, hold_out, write_plain};
use crate::tables::text_table::DroppedRows;

/// A user-supplied folder of tables.
#[derive(Debug, Clone, PartialEq)]
pub struct UserTables {
    root: PathBuf,
    format: TableFormat,
    /// The job's dataset, after which the agencies' tables may be named.
    dataset: Option<String>,
}

impl UserTables {
    /// Describes a folder whose tables have the given format, without reading them.
    pub fn new(root: PathBuf, format: TableFormat) -> Self {
        Self { root, format, dataset: None }
    }

    /// Also accepts tables that are named after `dataset`, the layout that the `synthesize` and `query` commands use.
    #[must_use]
    pub fn with_dataset(self, dataset: &str) -> Self {
        Self { dataset: Some(dataset.to_owned()), ..self }
    }

    /// Returns the path of each agency's table if the folder has tables named after the dataset and no test table. Test
    /// records must then be held out from these tables.
    pub fn unsplit_tables(&self, agencies: &[String]) -> Option<Vec<PathBuf>> {
        let dataset =
            self.dataset.as_ref().filter(|_| !is_table(&find_table(&self.root, "test")))?;
        let tables: Vec<PathBuf> =
            agencies.iter().map(|agency| find_table(&self.root.join(agency), dataset)).collect();
        tables.iter().any(|path| is_table(path)).then_some(tables)
    }

    /// Returns the format of the common test table, in which new tables for the trained model are expected too.
    pub fn test_format(&self, agencies: &[String]) -> TableFormat {
        self.format_of(&self.root.join("test.csv"), agencies)
    }

    /// Returns the format of each agency's training table, with the rules of its card.
    pub fn training_formats(&self, agencies: &[String]) -> Vec<TableFormat> {
        let tables = self.paths(agencies).into_iter().take(agencies.len());
        tables.map(|path| self.format_of(&path, agencies).with_card_of(&[path])).collect()
    }

    /// Returns the format of the table at `path`. If that table has no card, it is read with the card of the dataset or
    /// of the training table. The common test table can also use the first agency's card.
    fn format_of(&self, path: &Path, agencies: &[String]) -> TableFormat {
        let names = self.dataset.iter().map(String::as_str).chain(["train"]);
        let mut tables: Vec<PathBuf> =
            names.map(|name| path.with_file_name(format!("{name}.csv"))).collect();
        if let Some(first) = agencies.first().filter(|_| path.parent() == Some(&self.root)) {
            let names = tables.iter().filter_map(|table| table.file_name());
            tables.extend(names.map(|name| self.root.join(first).join(name)).collect::<Vec<_>>());
        }
        self.format.clone().with_card_of(&tables)
    }

    /// Returns the user's folder, as opposed to the folder of converted copies.
    pub fn original_dir(&self) -> DataDir {
        DataDir::new(&self.root)
    }

    /// Returns the path of each agency's table, followed by that of the common test table if the records are already
    /// split into training and test tables.
    pub fn paths(&self, agencies: &[String]) -> Vec<PathBuf> {
        if let Some(tables) = self.unsplit_tables(agencies) {
            return tables;
        }
        let trains = agencies.iter().map(|agency| find_table(&self.root.join(agency), "train"));
        trains.chain([find_table(&self.root, "test")]).collect()
    }

    /// Checks that every table exists, without reading any.
    ///
    /// # Errors
    /// If a table is missing. The message gives its path and the expected folder layout.
    pub fn check(&self, agencies: &[String]) -> Result<(), SimulationError> {
        if self.root.is_file() {
            let path = self.root.display();
            let problem = "is a file, but `data` must be a folder of tables: [partition] splits a single table";
            return Err(SimulationError::Data(format!("{path} {problem}")));
        }
        let absent = self.paths(agencies).into_iter().find(|path| !is_table(path));
        absent.map_or(Ok(()), |path| Err(missing_table_error(&path)))
    }

    /// Returns whether all tables can be read in place, without conversion. Also returns true if tables are missing,
    /// because they may be on another machine.
    pub fn are_plain(&self, job: &JobSpec) -> bool {
        let is_plain = |files: Vec<LocalRecords>| files.iter().all(LocalRecords::is_plain);
        let is_split = self.unsplit_tables(&job.agencies).is_none();
        self.check(&job.agencies).is_err()
            || (is_split && self.detect_files(&job.agencies, &job.data).is_ok_and(is_plain))
    }

    /// Detects the formats of all tables, in the order of [`Self::copy_paths`]. What a test table leaves ambiguous is settled
    /// by its agency's training table, or else by all training tables.
    fn detect_files(
        &self,
        agencies: &[String],
        spec: &DataSpec,
    ) -> Result<Vec<LocalRecords>, SimulationError> {
        let (numbers, mut files) = (NumberColumns::from_spec(spec), Vec::<LocalRecords>::new());
        for (path, _) in self.copy_paths(agencies, &self.original_dir()) {
            let mut format = self.format_of(&path, agencies);
            if let Some(training) = files.get(..agencies.len()) {
                let own = training.iter().find(|file| file.path().parent() == path.parent());
                format = format.with_notations(notations(own.map_or(training, slice::from_ref)));
            }
            files.push(format.detect_file_format(&path, &numbers)?);
        }
        Ok(files)
    }

    /// Returns the tables as plain CSV. They are used in place unless they need conversion or a simulated attack will
    /// poison them, in which case they are copied to `to`.
    ///
    /// # Errors
    /// If a table is missing or cannot be read or written, or a copy would overwrite it.
    pub fn prepare_data(
        &self,
        job: &JobSpec,
        used: &UsedColumns,
        to: DataDir,
        will_be_poisoned: bool,
    ) -> Result<DataDir, SimulationError> {
        self.check(&job.agencies)?;
        let copies = self.copy_paths(&job.agencies, &to);
        let files = self.detect_files(&job.agencies, &job.data)?;
        let training = files.get(..job.agencies.len()).unwrap_or_default();
        let is_split = self.unsplit_tables(&job.agencies).is_none();
        if is_split && !will_be_poisoned && files.iter().all(LocalRecords::is_plain) {
            return Ok(self.original_dir().with_notations(notations(training)));
        }
        make_folder(to.root())?;
        let absolute = |path: &Path| path.canonicalize().map_err(SimulationError::io(path));
        if absolute(&self.root)? == absolute(to.root())? {
            let path = self.root.display();
            let text = format!(
                "{path}: the converted copies would overwrite your input tables: choose another --out"
            );
            return Err(SimulationError::Data(text));
        }
        let to = if is_split {
            let mut dropped_rows = DroppedRows::default();
            // The training tables come first.
            for (index, (file, (_, to))) in files.iter().zip(&copies).enumerate() {
                let dropped = write_plain(file, used, to)?;
                if index < job.agencies.len() {
                    dropped_rows += dropped;
                }
            }
            to.with_dropped_rows(dropped_rows, files.first())
        } else {
            hold_out(training, job, used, to)?
        };
        if let (assets, Some(folder)) = (self.original_dir().assets(), to.assets().folder()) {
            let entries = assets.folder().and_then(|folder| std::fs::read_dir(folder).ok());
            for file in entries.into_iter().flatten().flatten().filter(|file| file.path().is_file())
            {
                copy(&file.path(), &folder.join(file.file_name()))?;
            }
        }
        Ok(to.with_notations(notations(training)))
    }

    /// Reads the user's original tables, and returns the first error that occurs. Use this if their copies fail to
    /// load, so that the message refers to the user's own file and line numbers.
    pub fn find_error(
        &self,
        agencies: &[String],
        spec: &DataSpec,
        assets: &Assets,
    ) -> Option<SimulationError> {
        let check = |files: Vec<LocalRecords>| {
            let mut tables = files.iter().take(self.paths(agencies).len());
            tables.try_for_each(|file| file.check(spec, assets))
        };
        self.detect_files(agencies, spec).and_then(check).err()
    }

    /// Returns the path of every table and the path of its copy. Test tables in the agencies' own folders are included.
    fn copy_paths(&self, agencies: &[String], to: &DataDir) -> Vec<(PathBuf, PathBuf)> {
        let agency_test_copy = |agency: &String| {
            let path = find_table(&self.root.join(agency), "test");
            is_table(&path).then(|| (path, to.train(agency).with_file_name("test.csv")))
        };
        let destinations = agencies.iter().map(|agency| to.train(agency)).chain([to.test()]);
        let all = self.paths(agencies).into_iter().zip(destinations);
        all.chain(agencies.iter().filter_map(agency_test_copy)).collect()
    }
}

fn notations(files: &[LocalRecords]) -> Vec<Notation> {
    files.iter().map(|file| file.notation.clone()).collect()
}

/// Returns the path of the table `name` in `folder`. Prefers CSV, then Parquet, and then a file in another format if
/// only one such file has that name.
fn find_table(folder: &Path, name: &str) -> PathBuf {
    let [csv, parquet] = ["csv", "parquet"].map(|ending| folder.join(format!("{name}.{ending}")));
    let candidates = [csv.clone(), parquet, folder.join(name)];
    let other_format = || {
        let entries = std::fs::read_dir(folder).ok()?.flatten();
        let paths: Vec<PathBuf> =
            entries.map(|entry| entry.path()).filter(|path| is_table(path)).collect();
        <[&PathBuf; 1]>::try_from(tables_named(&paths, name)).ok().map(|[only]| only.clone())
    };
    candidates.into_iter().find(|path| is_table(path)).or_else(other_format).unwrap_or(csv)
}

/// Whether a path is a file, or a folder of Parquet files that are one table.
pub fn is_table(path: &Path) -> bool {
    (path.is_file() && !is_card_file(path)) || !parquet_parts(path).is_empty()
}

/// Copies a file without its permissions, unlike `fs::copy`, because the original may be read-only.
fn copy(from: &Path, to: &Path) -> Result<(), SimulationError> {
    make_folder(to.parent().unwrap_or(Path::new(".")))?;
    let copied =
        std::fs::read(from).and_then(|content| tributary_files::write_private(to, &content));
    copied.map_err(SimulationError::io(from))
}
