//! Compares a table's size with its declared number of records, for the agency's own staff only.
//!
//! All parties choose the integer range of their sums from the declared number, and larger totals are clamped. Other
//! parties must not learn whether a total was clamped, because that reveals something about the row count. Counting
//! requires reading the table, so the daemon saves the table's row count in a small file for the `status` command
//! whenever a query reads all rows.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use crate::state::storage::DatasetRow;

/// The smallest default declared count.
const MIN_DEFAULT_RECORDS: u64 = 100;

/// The two leading digits of the default declared counts: 100, 150, 200, 300 and so on. Each default is at most 1.5
/// times the previous one, because a count far above the table's row count reduces the precision of all sums and slows
/// training.
const LEADING_DIGITS: [u64; 7] = [10, 15, 20, 30, 40, 60, 80];

/// Returns the default declared count for a table: the smallest of 100, 150, 200 and so on (see `LEADING_DIGITS`) that
/// is at least `1.1 * rows`.
///
/// The declared count is public and is not charged to any budget. All tables of up to 90 rows get the count 100. Above
/// that, a single row changes the count only at the boundaries 136, 181, 272, 363, 545, 727, 909 and so on. These
/// boundaries avoid round numbers, because a data extract often has a round number of rows.
pub fn default_for(rows: u64) -> u64 {
    let with_headroom = rows.saturating_add(rows.div_ceil(10));
    let powers = std::iter::successors(Some(MIN_DEFAULT_RECORDS / 10), |power_of_ten| {
        power_of_ten.checked_mul(10)
    });
    let mut numbers = powers
        .flat_map(|power_of_ten| LEADING_DIGITS.map(|step| power_of_ten.saturating_mul(step)));
    numbers.find(|number| *number >= with_headroom).unwrap_or(with_headroom)
}

/// File in the data directory with the daemon's latest row count of each dataset.
const ROW_COUNTS_FILE: &str = "rows.json";

/// Returns a warning if a table has more rows than declared.
pub fn excess_warning(dataset: &str, declared: u64, rows: u64) -> Option<String> {
    (rows > declared).then(|| {
        format!(
            "the table has {rows} rows, and {declared} are declared. Jobs are sized for the declared number: in query \
             answers, counts may be clipped, which also makes sums and means wrong. Training may leave rows out or \
             take steps that are too large. Declare more, with room for growth: `tributary node dataset declare \
             {dataset} --declared-records N`"
        )
    })
}

/// Returns a warning if a table has more, or far fewer, rows than declared.
pub fn size_warning(dataset: &str, declared: u64, rows: u64) -> Option<String> {
    let shortfall_warning = || {
        format!(
            "the table has {rows} rows, less than half of the {declared} that are declared: was the file copied \
             completely?"
        )
    };
    // Do not warn if the declared count is the smallest default, because even the smallest tables get that count.
    let is_far_below = declared != MIN_DEFAULT_RECORDS && rows < declared / 2;
    excess_warning(dataset, declared, rows).or_else(|| is_far_below.then(shortfall_warning))
}

/// Returns the daemon's latest row count of each dataset.
pub fn recorded_counts(data_dir: &Path) -> BTreeMap<String, u64> {
    let text = std::fs::read(data_dir.join(ROW_COUNTS_FILE)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

/// Reports a dataset's row count to the log and to `status`.
#[derive(Debug)]
pub struct RowCountWatch {
    data_dir: PathBuf,
    dataset: String,
    declared: u64,
}

impl RowCountWatch {
    /// Creates the watch for a registered dataset.
    pub fn new(data_dir: &Path, row: &DatasetRow) -> Self {
        let (data_dir, dataset) = (data_dir.to_owned(), row.name.clone());
        Self { data_dir, dataset, declared: row.declared_records }
    }

    /// Records the rows that a query has read. Those of some periods can show an excess, but no shortfall.
    pub fn record_read(&self, rows: u64, is_partial: bool) {
        self.record_count(if is_partial { rows.max(self.declared) } else { rows });
    }

    /// Records the table's current row count.
    pub fn record_count(&self, rows: u64) {
        if let Some(remark) = size_warning(&self.dataset, self.declared, rows) {
            tracing::warn!("dataset {}: {remark}", self.dataset);
        }
        let mut counts = recorded_counts(&self.data_dir);
        counts.insert(self.dataset.clone(), rows);
        let text = serde_json::to_vec(&counts).unwrap_or_default();
        // Always write the file, so that a query's duration does not reveal whether the count changed. On a full disk,
        // only `status` is affected.
        let _ = replace_without_sync(&self.data_dir.join(ROW_COUNTS_FILE), &text);
    }
}

/// Replaces a file that only its owner may read, without making a query wait for the disk. If a power failure empties
/// the file, `status` shows no row count until the next query.
pub(super) fn replace_without_sync(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let pending = tributary_files::with_suffix(path, ".new");
    tributary_files::if_exists(std::fs::remove_file(&pending))?;
    tributary_files::create_new(&pending, 0o600)?.write_all(content)?;
    std::fs::rename(&pending, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_count_mismatch_warning_gives_the_remedy() {
        assert_eq!([500, 999, 1000].map(|rows| size_warning("d", 1000, rows)), [None, None, None]);
        let warning = excess_warning("d", 1000, 1001).unwrap();
        assert!(warning.contains("1001 rows, and 1000 are declared"), "{warning}");
        assert!(warning.contains("dataset declare d "), "{warning}");
        assert_eq!(size_warning("d", 1000, 1001), Some(warning));
        assert!(size_warning("d", 1000, 499).unwrap().contains("copied completely?"));
        assert_eq!(excess_warning("d", 1000, 499), None);
    }

    #[test]
    fn default_count_has_headroom_and_few_step_boundaries() {
        let counts =
            [1, 57, 58, 90, 91, 100, 101, 200, 4000, 4001, 46_849, 52_428_800].map(default_for);
        let numbers = [100, 100, 100, 100, 150, 150, 150, 300, 6000, 6000, 60_000, 60_000_000];
        assert_eq!(counts, numbers);
        let boundaries = (1..100_000).filter(|rows| default_for(*rows) != default_for(rows + 1));
        let boundaries: Vec<u64> = boundaries.collect();
        assert_eq!(boundaries[..9], [90, 136, 181, 272, 363, 545, 727, 909, 1363]);
        // After the boundary at 90, there are seven in each of the three powers of ten from 100 to 100,000.
        assert_eq!(boundaries.len(), 22);
        for rows in 50..100_000 {
            let declared = default_for(rows);
            assert!(
                rows * 11 <= declared * 10 && size_warning("d", declared, rows).is_none(),
                "{rows}"
            );
        }
        // No warning if the difference arises only because the table is small.
        assert_eq!(size_warning("d", default_for(3), 3), None);
    }

    #[test]
    fn latest_row_count_is_recorded_per_dataset() {
        let dir = tempfile::tempdir().unwrap();
        assert!(recorded_counts(dir.path()).is_empty());
        let watch = |dataset: &str| RowCountWatch {
            data_dir: dir.path().to_owned(),
            dataset: dataset.to_owned(),
            declared: 10,
        };
        for (dataset, rows) in [("a", 4), ("b", 5), ("a", 12)] {
            watch(dataset).record_count(rows);
        }
        assert_eq!(
            recorded_counts(dir.path()),
            BTreeMap::from([("a".to_owned(), 12), ("b".to_owned(), 5)])
        );
        std::fs::write(dir.path().join(ROW_COUNTS_FILE), "{").unwrap();
        assert!(recorded_counts(dir.path()).is_empty());
    }
}
