//! Finds out whether a simulation has trained on the texts of a table. The names of local files do not tell, but a run's
//! folder has its training tables. This module plans no job.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use tributary_analysis_client::evaluation::text_columns;
use tributary_federation::SimulationError;
use tributary_federation::tables::data::DataDir;
use tributary_federation::tables::text_table::{TextTable, cells};
use tributary_federation::tables::user_tables::{LocalRecords, NumberColumns, TableFormat};
use tributary_job::spec::DataSpec;

/// The length from which a record is taken not to occur in two datasets by chance.
const MIN_DISTINCTIVE_BYTES: usize = 32;

/// The cells of a table, in whichever column they are.
pub(super) struct Texts {
    hasher: RandomState,
    cells: HashSet<u64>,
    rows: usize,
}

impl Texts {
    /// Reads the cells of a table.
    pub fn read(file: &LocalRecords) -> Result<Self, SimulationError> {
        let mut texts = Self { hasher: RandomState::new(), cells: HashSet::new(), rows: 0 };
        let mut table = TextTable::open(file)?;
        while let Some(row) = table.next()? {
            let hashes: Vec<u64> = cells(row).iter().map(|cell| texts.hash(cell)).collect();
            texts.cells.extend(hashes);
            texts.rows += 1;
        }
        Ok(texts)
    }

    /// Whether the run in `folder`, whose job read texts as `data` says, has trained on these texts. It has if they include
    /// one of its longer training records, or if most of the smaller table is in the larger one. Returns `None` if the
    /// folder has no readable training tables.
    pub fn trained_run(&self, folder: &Path, data: &DataSpec) -> Option<bool> {
        let (tables, columns) = (DataDir::new(folder.join("data")), text_columns(data));
        let agencies = std::fs::read_dir(tables.root()).ok()?.flatten();
        let paths = agencies.map(|agency| tables.train(&agency.file_name().to_string_lossy()));
        let (mut rows, mut shared) = (0, 0);
        for path in paths.filter(|path| path.is_file()) {
            let format = TableFormat::default();
            let file = format.detect_file_format(&path, &NumberColumns::none()).ok()?;
            let mut table = TextTable::open_columns(&file, &columns).ok()?;
            while let Some(row) = table.next().ok()? {
                let record = cells(row);
                let bytes: usize = record.iter().map(|cell| cell.trim_ascii().len()).sum();
                let is_shared = record.iter().all(|cell| self.cells.contains(&self.hash(cell)));
                if is_shared && bytes >= MIN_DISTINCTIVE_BYTES {
                    return Some(true);
                }
                rows += 1;
                shared += usize::from(is_shared && bytes > 0);
            }
        }
        (rows > 0).then_some(2 * shared > self.rows.min(rows))
    }

    fn hash(&self, cell: &[u8]) -> u64 {
        self.hasher.hash_one(cell.trim_ascii())
    }
}
