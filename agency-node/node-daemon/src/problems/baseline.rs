//! Notices an export that has lost many of its rows, whether or not a job runs.
//!
//! A dataset's *baseline* is the largest number of rows that a pass has found. No export lowers it, so a loss stays open across
//! restarts and further exports, and small losses add up. Only the agency lowers it: by accepting a loss, or by a setting that
//! selects fewer rows of the same export.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tributary_daemon::data_dir::file_modes::create_private_dir;
use tributary_value::number::format_thousands;

use super::problem::{BROKEN_EXPORT, EXCESS_ROWS, Effect, Fix, Problem};
use super::subject::Subject;
use crate::datasets::usable::{self, MIN_LOSS};
use crate::datasets::version::SourceStamp;

/// The folder in the data directory with a file for each dataset.
const FOLDER: &str = "row-baselines";

/// The share of the baseline whose loss needs attention.
const NOTABLE_LOSS: f64 = 0.25;

/// The share of the baseline whose loss fails the checks.
const SERIOUS_LOSS: f64 = 0.5;

/// The problems whose repair removes rows. Any other must not hide a later loss.
const COPIES: [&str; 4] = ["repeated_keys", "shared_rows", "copied_files", "transaction_log"];

/// The number of rows that one pass has found for jobs, with what that number depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Size {
    pub(super) rows: u64,
    /// A hash of the settings that select rows.
    selection: String,
    source: SourceStamp,
    /// Whether another problem shows that the table may hold copies, so that its repair will remove rows.
    is_inflated: bool,
    /// Whether another problem already says why rows are missing.
    is_explained: bool,
}

/// The contents of a dataset's file.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Baseline {
    rows: u64,
    last: Size,
}

impl Size {
    /// Describes a table with `rows` rows, whose files have the stamp `source`, and which has these other `problems`.
    pub(super) fn new(
        Subject { row, terms, .. }: &Subject<'_>,
        (source, problems): (SourceStamp, &[Problem]),
        rows: u64,
        is_explained: bool,
    ) -> Self {
        let settings = (&row.source.mapping, &row.source.key, &terms.filter);
        let settings = format!("{settings:?}");
        let selection =
            tributary_secagg::hash("tributary/row-selection/v1", &[settings.as_bytes()]);
        let inflates = |problem: &Problem| {
            COPIES.contains(&problem.code.as_str())
                || (problem.code == EXCESS_ROWS && problem.effect.fails_checks())
        };
        Self {
            rows,
            selection: selection.to_string(),
            source,
            is_inflated: problems.iter().any(inflates),
            is_explained,
        }
    }
}

/// Returns the problem of a table that is much smaller than its baseline.
pub(super) fn find(data_dir: &Path, name: &str, size: &Size) -> Option<Problem> {
    let baseline = Baseline::read(data_dir, name).after(size).rows;
    let effect = judge(baseline, size.rows).filter(|_| !size.is_explained)?;
    let (was, is) = (format_thousands(baseline), format_thousands(size.rows));
    let message =
        format!("the export may be broken: the rows that jobs use fell from {was} to {is}");
    let problem = Problem::new(BROKEN_EXPORT, name, effect, message, usable::describe_remedy(name));
    Some(problem.with_fix(Fix::ReplaceExport))
}

/// Updates a dataset's baseline after a pass.
pub(super) fn observe(data_dir: &Path, name: &str, size: &Size) -> io::Result<()> {
    update(data_dir, name, |baseline| baseline.after(size)).map(drop)
}

/// Makes this size the baseline, and returns the earlier one.
pub(super) fn accept(data_dir: &Path, name: &str, size: &Size) -> io::Result<u64> {
    update(data_dir, name, |_| Baseline { rows: size.rows, last: size.clone() })
}

/// Deletes the baseline of a withdrawn dataset.
pub fn delete_baseline(data_dir: &Path, name: &str) {
    // A file that remains is never read.
    _ = std::fs::remove_file(path_of(data_dir, name));
}

impl Baseline {
    fn read(data_dir: &Path, name: &str) -> Self {
        let text = std::fs::read(path_of(data_dir, name)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    /// Returns the baseline that follows from another pass.
    fn after(&self, size: &Size) -> Self {
        let (mut rows, last) = (self.rows, &self.last);
        if size.source == last.source && size.selection != last.selection && size.rows < last.rows {
            // The agency has narrowed its selection. An earlier loss keeps its share.
            rows = (u128::from(rows) * u128::from(size.rows) / u128::from(last.rows)) as u64;
        }
        if !size.is_inflated {
            rows = rows.max(size.rows);
        }
        Self { rows, last: size.clone() }
    }
}

fn judge(baseline: u64, rows: u64) -> Option<Effect> {
    let lost = baseline.saturating_sub(rows);
    let reaches = |share: f64| lost >= MIN_LOSS && lost as f64 >= share * baseline as f64;
    if reaches(SERIOUS_LOSS) {
        Some(Effect::LostRows)
    } else {
        reaches(NOTABLE_LOSS).then_some(Effect::Attention)
    }
}

/// Replaces a baseline, and returns its earlier number of rows. The lock keeps a pass from undoing a command's acceptance.
fn update(
    data_dir: &Path,
    name: &str,
    change: impl FnOnce(&Baseline) -> Baseline,
) -> io::Result<u64> {
    let folder = data_dir.join(FOLDER);
    create_private_dir(&folder).map_err(|error| io::Error::other(format!("{error:#}")))?;
    let lock = tributary_files::open_private(&folder.join("lock"))?;
    lock.lock()?;
    let earlier = Baseline::read(data_dir, name);
    let changed = change(&earlier);
    let written = serde_json::to_vec(&changed).map_err(io::Error::from).and_then(|text| {
        tributary_files::replace(&path_of(data_dir, name), &text, Some(tributary_files::PRIVATE))
    });
    // A trainer program that is being started shares the descriptor for a moment.
    lock.unlock()?;
    written.map(|()| earlier.rows)
}

fn path_of(data_dir: &Path, name: &str) -> PathBuf {
    data_dir.join(FOLDER).join(format!("{name}.json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of the numbered export under the named selection.
    fn size(export: usize, selection: &str, rows: u64) -> Size {
        let mut source = SourceStamp::default();
        source.files = export;
        Size { rows, selection: selection.to_owned(), source, ..Size::default() }
    }

    /// Returns the effect after each pass.
    fn effects<const N: usize>(sizes: [Size; N]) -> [Option<Effect>; N] {
        let folder = tempfile::tempdir().unwrap();
        sizes.map(|size| {
            observe(folder.path(), "d", &size).unwrap();
            find(folder.path(), "d", &size).map(|problem| problem.effect)
        })
    }

    const ATTENTION: Option<Effect> = Some(Effect::Attention);
    const LOST: Option<Effect> = Some(Effect::LostRows);

    #[test]
    fn no_export_lowers_the_baseline() {
        let exports = [(1, 1000), (2, 800), (3, 640), (4, 500), (5, 510), (6, 990)];
        let found = effects(exports.map(|(export, rows)| size(export, "all", rows)));
        assert_eq!(found, [None, None, ATTENTION, LOST, ATTENTION, None]);
        assert_eq!(effects([size(1, "all", 12), size(2, "all", 3)]), [None, None]);
    }

    #[test]
    fn a_narrower_selection_is_no_loss_and_hides_none() {
        let full = || size(1, "all", 1000);
        assert_eq!(effects([full(), size(1, "adults", 300)]), [None, None]);
        assert_eq!(effects([full(), size(2, "adults", 300)]), [None, LOST]);
        let narrowed =
            [full(), size(2, "all", 250), size(2, "adults", 100), size(3, "adults", 400)];
        assert_eq!(effects(narrowed), [None, LOST, LOST, None]);
        let repaired = [full(), size(2, "all", 10), size(2, "recoded", 1000)];
        assert_eq!(effects(repaired), [None, LOST, None]);
    }

    #[test]
    fn copies_do_not_raise_the_baseline() {
        let tripled = Size { is_inflated: true, ..size(2, "all", 3000) };
        assert_eq!(effects([size(1, "all", 1000), tripled, size(3, "all", 1000)]), [None; 3]);
    }
}
