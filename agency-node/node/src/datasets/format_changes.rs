//! Warns the operator, in the daemon's log and in the output of `agency-node` commands, when a dataset's file
//! (typically a regular export from another system) no longer matches the format that was stored at registration.
//!
//! Nothing that leaves the node may depend on this comparison, including response times. The daemon therefore compares
//! in the background, triggered only by the file's modification time.

use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use tributary_data::records::{Extent, FormatChanges};

use crate::datasets::records::Records;

/// Returns a warning that lists the differences from the stored format (`changed`) and the command that accepts them,
/// or `None` if there are none.
pub fn warning(dataset: &str, changed: &[String]) -> Option<String> {
    (!changed.is_empty()).then(|| {
        format!(
            "the export no longer matches its stored format, so cells may be misread or missing ({}). Correct the export, \
             or accept the change: `agency-node dataset map {dataset} --redetect`",
            changed.join("; ")
        )
    })
}

/// Compares the rows that `extent` selects with the table's stored format. Returns warnings about format changes and
/// about individual rows or cells that do not match the format.
pub fn warnings(dataset: &str, records: &Records, extent: Extent) -> Vec<String> {
    let FormatChanges { changed, outliers } = records.format_changes(extent);
    warning(dataset, &changed).into_iter().chain(outliers).collect()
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
        // If the thread cannot start, only the log warning is lost, because `agency-node status` makes its own
        // comparison.
        _ = std::thread::Builder::new().name("format-check".into()).spawn(compare);
    }
}
