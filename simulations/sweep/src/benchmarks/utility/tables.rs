//! Collects the agencies' training and test rows, and writes them to disk.

use std::collections::BTreeMap;
use std::path::Path;

use tributary_federation::error::{SimulationError, make_folder, write_file};
use tributary_federation::tables::data::DataDir;

/// Rows by agency.
#[derive(Debug)]
pub struct Tables {
    header: String,
    /// Whether to evaluate on every fifth training row and discard the test rows, for tuning hyperparameters.
    validation: bool,
    /// Each agency's name, with its training and evaluation rows.
    silos: Vec<(String, [String; 2])>,
    /// Number of training rows seen so far in each group (an agency or, in handwriting data, the person who wrote the
    /// characters).
    training_counts: BTreeMap<u32, usize>,
}

impl Tables {
    /// Creates empty tables. `columns` is their CSV header.
    pub fn new<S: ToString>(
        agencies: impl IntoIterator<Item = S>,
        columns: &str,
        validation: bool,
    ) -> Self {
        let silos = agencies.into_iter().map(|agency| (agency.to_string(), Default::default()));
        let (header, training_counts) = (format!("{columns}\n"), BTreeMap::new());
        Self { header, validation, silos: silos.collect(), training_counts }
    }

    /// Adds a row to the agency with index `silo`. `held_out` marks a test row. With `validation`, every fifth training
    /// row of each `group` becomes an evaluation row.
    pub fn push(&mut self, silo: usize, group: u32, held_out: bool, row: &str) {
        let training_count = self.training_counts.entry(group).or_default();
        let is_evaluation = if self.validation { *training_count % 5 == 4 } else { held_out };
        *training_count += usize::from(!held_out);
        if !(self.validation && held_out) {
            self.silos[silo].1[usize::from(is_evaluation)] += &format!("{row}\n");
        }
    }

    /// Writes `<agency>/train.csv`, `<agency>/test.csv`, and `test.csv` with all evaluation rows.
    ///
    /// # Errors
    /// From the file system, or if an agency lacks training or evaluation rows.
    pub fn write(&self, root: &Path) -> Result<DataDir, SimulationError> {
        let (dir, mut all) = (DataDir::new(root), self.header.clone());
        for (agency, [train, test]) in &self.silos {
            if train.is_empty() || test.is_empty() {
                let problem = "needs both training rows and held-out rows";
                return Err(SimulationError::Data(format!("{agency} {problem}")));
            }
            make_folder(&root.join(agency))?;
            let path = dir.train(agency);
            write_file(&path, (self.header.clone() + train).as_bytes())?;
            write_file(&path.with_file_name("test.csv"), (self.header.clone() + test).as_bytes())?;
            all += test;
        }
        write_file(&dir.test(), all.as_bytes())?;
        Ok(dir)
    }
}

/// Returns the error for a malformed raw file. `line` counts from 0, and the message counts from 1.
pub fn line_error(path: &Path, line: usize, what: &str) -> SimulationError {
    SimulationError::Data(format!("{}: line {} {what}", path.display(), line + 1))
}
