//! Warns the operator, in the daemon's log and in the output of `agency-node` commands, when a dataset's file
//! (typically a regular export from another system) no longer matches the format that was stored at registration.
//!
//! Nothing that leaves the node may depend on this comparison, including response times. The daemon therefore compares
//! in the background, triggered only by the file's modification time.

use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use tributary_data::records::{Extent, FormatChanges};
use tributary_data::source::non_records::Depth;

use crate::datasets::records::Records;

/// Maximum number of files that a warning names.
const MAX_NAMED_PICTURES: usize = 5;

/// Returns a warning that lists the differences from the stored format (`changed`) and the command that accepts them,
/// or `None` if there are none.
pub fn warning(dataset: &str, changed: &[String]) -> Option<String> {
    (!changed.is_empty()).then(|| {
        format!(
            "the export no longer matches its stored format, so cells may be misread or missing ({}). Correct the export, \
             or accept the change: `tributary node dataset map {dataset} --redetect`",
            changed.join("; ")
        )
    })
}

/// Compares the rows that `extent` selects with the table's stored format. Returns warnings about format changes and
/// about individual rows or cells that do not match the format.
pub fn warnings(dataset: &str, records: &Records, extent: Extent) -> Vec<String> {
    let FormatChanges { changed, outliers } = records.format_changes(extent);
    let depth = if extent == Extent::Full { Depth::AllRows } else { Depth::Bounded };
    let rows = row_warnings(dataset, records, depth);
    let pictures = picture_warning(dataset, records);
    warning(dataset, &changed).into_iter().chain(rows).chain(outliers).chain(pictures).collect()
}

/// Returns a warning that names pictures whose orientation or transparency the dataset's registration ignores.
fn picture_warning(dataset: &str, records: &Records) -> Option<String> {
    let mut files = records.misread_pictures();
    files.truncate(MAX_NAMED_PICTURES);
    (!files.is_empty()).then(|| {
        format!(
            "pictures such as {files:?} are read without their orientation or transparency, as when the dataset was \
             registered. To read them as viewers show them: `tributary node dataset map {dataset} --redetect`"
        )
    })
}

/// Returns a warning if a new mapping reads pictures as viewers show them, and the `earlier` one gave other pixels.
pub fn appearance_change(earlier: &Records, new: &Records) -> Option<String> {
    let mut files = earlier.misread_pictures();
    files.truncate(MAX_NAMED_PICTURES);
    (!files.is_empty() && new.reads_pictures_as_shown()).then(|| {
        format!(
            "pictures such as {files:?} are now read upright and on white, so earlier models were trained on other \
             pixels. To keep those pixels, set pictures_as_shown = false under [found] of the mapping"
        )
    })
}

/// Returns warnings about rows that jobs read as records although they look like totals, notes or headers, and about
/// rows that may be misread.
pub fn row_warnings(dataset: &str, records: &Records, depth: Depth) -> Vec<String> {
    let advice = format!(
        "`tributary node dataset map {dataset} --redetect` corrects this or names the remedy"
    );
    records.suspicious_rows(depth).iter().map(|problem| format!("{problem}. {advice}")).collect()
}

/// Logs the warnings of a dataset once for each new modification time of its file.
#[derive(Debug)]
pub struct FormatWatch {
    dataset: String,
    /// The file's modification time at the last comparison.
    last_compared: Mutex<Option<SystemTime>>,
}

impl FormatWatch {
    /// A watch that has compared nothing yet.
    pub fn new(dataset: &str) -> Self {
        Self { dataset: dataset.to_owned(), last_compared: Mutex::new(None) }
    }

    /// Starts a comparison in the background if the file has been modified since the last comparison.
    pub fn check(&self, records: &Records) {
        let modified = std::fs::metadata(records.path()).and_then(|file| file.modified()).ok();
        let mut compared = self.last_compared.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut *compared, modified) == modified {
            return;
        }
        let (dataset, records) = (self.dataset.clone(), records.clone());
        let compare = move || {
            for warning in warnings(&dataset, &records, Extent::FirstRows) {
                tracing::warn!("dataset {dataset}: {warning}");
            }
        };
        // If the thread cannot start, only the log warning is lost, because `tributary node status` makes its own
        // comparison.
        _ = std::thread::Builder::new().name("format-check".into()).spawn(compare);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datasets::records::Kind;

    #[test]
    fn a_total_in_a_refreshed_table_is_named_by_its_line_only() {
        let dir = tempfile::tempdir().unwrap();
        let (path, table) = (dir.path().join("t.csv"), "ward,cost\na,412\nb,377\nc,958\n");
        let records = Records::new(path.clone(), Kind::File, None).unwrap();
        for extent in [Extent::FirstRows, Extent::Full] {
            std::fs::write(&path, table).unwrap();
            assert_eq!(warnings("d", &records, extent), [""; 0]);
            std::fs::write(&path, format!("{table}All wards,1747\n")).unwrap();
            let warning = warnings("d", &records, extent).concat();
            assert!(
                warning.contains("line 5 looks like a total")
                    && warning.contains("map d --redetect"),
                "{warning}"
            );
            assert!(!warning.contains("wards"), "the daemon's log must hold no cell: {warning}");
        }
    }
}
