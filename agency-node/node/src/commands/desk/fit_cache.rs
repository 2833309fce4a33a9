//! Compares tables with their cards in the background, so that a large table does not delay a page.
//!
//! A result is reused only while the table's version and the card are unchanged. The results are exact facts about the
//! records: they stay in memory, and the pages decide who may see them.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tributary_job::catalogue::Codebook;
use tributary_profile::conformance::{self, Conformance};

use crate::datasets::records::Kind;
use crate::datasets::version::VersionTracker;
use crate::state::storage::DatasetRow;

/// How long the result for a database is reused. Its version does not show changes to its rows.
const DATABASE_LIFETIME: Duration = Duration::from_secs(60);

/// Maximum number of requests that wait for one dataset's comparison.
const MAX_WAITING: usize = 4;

/// The result of a comparison, or the reason why the table cannot be read.
pub(super) type Fit = Result<Arc<Conformance>, String>;

/// The latest comparison of each dataset.
#[derive(Debug, Default)]
pub(super) struct FitCache(Mutex<BTreeMap<String, Arc<Mutex<Option<Entry>>>>>);

#[derive(Debug)]
struct Entry {
    version: String,
    codebook: Codebook,
    finished: Instant,
    conformance: Arc<Conformance>,
}

impl FitCache {
    /// Requests the comparison of a dataset's current table. The channel stays empty if too many requests are waiting.
    pub(super) fn request(
        &self,
        row: &DatasetRow,
        codebook: &Codebook,
        salt: &[u8],
    ) -> Receiver<Fit> {
        let (sender, receiver) = channel();
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = slots.entry(row.name.clone()).or_default();
        if Arc::strong_count(slot) <= MAX_WAITING {
            let (slot, row, codebook) = (slot.clone(), row.clone(), codebook.clone());
            let tracker = VersionTracker::for_dataset(&row, salt);
            let compare = move || {
                let mut entry = slot.lock().unwrap_or_else(PoisonError::into_inner);
                // The page may have stopped waiting, and then finds the entry when it is loaded again.
                _ = sender.send(refresh(&mut entry, &row, codebook, &tracker));
            };
            // If the thread cannot start, the page says that the comparison is not ready.
            _ = std::thread::Builder::new().name("card-check".into()).spawn(compare);
        }
        receiver
    }
}

/// Returns the stored comparison if it is current, and otherwise makes and stores a new one.
fn refresh(
    entry: &mut Option<Entry>,
    row: &DatasetRow,
    codebook: Codebook,
    tracker: &VersionTracker,
) -> Fit {
    let version = tracker.current()?;
    let is_database = Kind::parse(&row.source.kind)? == Kind::Postgres;
    let is_current = |entry: &&Entry| {
        (&entry.version, &entry.codebook) == (&version, &codebook)
            && (!is_database || entry.finished.elapsed() < DATABASE_LIFETIME)
    };
    if let Some(entry) = entry.as_ref().filter(is_current) {
        return Ok(entry.conformance.clone());
    }
    let conformance = conformance::compare(&row.records()?, &codebook);
    let conformance = Arc::new(conformance.map_err(|error| error.to_string())?);
    if tracker.current()? != version {
        return Err("the file changed while it was read; load this page again".to_owned());
    }
    *entry = Some(Entry {
        version,
        codebook,
        finished: Instant::now(),
        conformance: conformance.clone(),
    });
    Ok(conformance)
}
