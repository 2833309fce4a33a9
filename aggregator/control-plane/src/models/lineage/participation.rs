//! The agencies in each certified round of a job, which is all that a lineage needs from the much longer job log. The
//! log is read in batches, and the result is cached for recently used jobs.
//!
//! This module does not verify the log's signatures or hash chain. Other code verifies them in the job's exported
//! evidence.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use tributary_job::Manifest;
use tributary_model_files::card;
use tributary_store::{Store, StoreError};

use super::rounds::parse_round_entry;

/// Maximum number of jobs in the cache.
const MAX_CACHED_JOBS: usize = 32;

/// The number of log lines per batch. It is small in tests, so that they cover several batches.
const BATCH_LINES: u64 = if cfg!(test) { 2 } else { 256 };

/// The cache by job identifier, most recently used first.
static CACHE: Mutex<VecDeque<(String, Arc<RoundParticipation>)>> = Mutex::new(VecDeque::new());

/// The part of a job log to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// Every line.
    Whole,
    /// Only the lines appended since the cached result.
    Incremental,
}

/// The participation in a job's rounds, as far as its log has been read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RoundParticipation {
    /// Numbers of the certified rounds, in order.
    rounds: Vec<u32>,
    /// For each agency, the rounds whose sums include it.
    by_agency: BTreeMap<String, Vec<u32>>,
    /// The number of lines read.
    lines: u64,
    /// The last line read. It contains the hash of the earlier ones, and so identifies the log.
    last_line: String,
}

/// Loads the mean share of a job's weight that took part in its certified rounds, if it has any.
///
/// # Errors
/// From the store, or if a log line is malformed.
pub async fn mean_weight_share(
    store: &Store,
    id: &str,
    manifest: &Manifest,
) -> Result<Option<f64>, StoreError> {
    let participation = RoundParticipation::load(store, id, ReadMode::Incremental).await?;
    let rounds_with = |agency: &str| participation.by_agency.get(agency).map_or(0, Vec::len);
    Ok(card::mean_weight_share(manifest, participation.rounds.len(), rounds_with))
}

/// Adds to a job's card who took part in its certified rounds.
///
/// # Errors
/// From the store, or if a log line is malformed.
pub async fn add_participation(
    store: &Store,
    id: &str,
    job: &tributary_job::Job,
    card: card::ModelCard,
) -> Result<card::ModelCard, StoreError> {
    let participation = RoundParticipation::load(store, id, ReadMode::Incremental).await?;
    let rounds_with = |agency: &str| participation.by_agency.get(agency).map_or(0, Vec::len);
    Ok(card.with_participation(job, participation.rounds.len(), rounds_with))
}

/// Loads the warning about the targets whose agencies were missing from a job's certified rounds, if there are any.
///
/// # Errors
/// From the store, or if a log line is malformed.
pub async fn missing_targets_warning(
    store: &Store,
    id: &str,
    manifest: &Manifest,
) -> Result<Option<String>, StoreError> {
    if !manifest.spec.data.label.has_targets() {
        return Ok(None);
    }
    let participation = RoundParticipation::load(store, id, ReadMode::Incremental).await?;
    let rounds_with_any = |agencies: &[&str]| {
        let rounds = agencies.iter().filter_map(|agency| participation.by_agency.get(*agency));
        BTreeSet::from_iter(rounds.flatten()).len()
    };
    Ok(card::missing_targets_warning(manifest, participation.rounds.len(), rounds_with_any))
}

impl RoundParticipation {
    /// Loads a job's current participation.
    ///
    /// # Errors
    /// From the store, or if a log line is malformed.
    pub async fn load(store: &Store, id: &str, mode: ReadMode) -> Result<Arc<Self>, StoreError> {
        let mut participation = Arc::<Self>::default();
        if let Some(cache_entry) = cached(id).filter(|_| mode == ReadMode::Incremental) {
            let last = store
                .job_log_range(id, cache_entry.lines.saturating_sub(1)..cache_entry.lines)
                .await?;
            if last.first() == Some(&cache_entry.last_line) {
                participation = cache_entry;
            }
        }
        let length = store.job_log_length(id).await?;
        for first in (participation.lines..length).step_by(BATCH_LINES as usize) {
            let end = length.min(first + BATCH_LINES);
            let lines = store.job_log_range(id, first..end).await?;
            Arc::make_mut(&mut participation).append_lines(lines, end)?;
        }
        let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        cache.retain(|(other, _)| other != id);
        cache.push_front((id.to_owned(), participation.clone()));
        cache.truncate(MAX_CACHED_JOBS);
        Ok(participation)
    }

    /// Number of the last certified round.
    pub fn last_round(&self) -> Option<u32> {
        self.rounds.last().copied()
    }

    /// Returns the number of certified rounds before round `end` and, for each agency, which of those rounds it took
    /// part in.
    pub fn rounds_before(&self, end: u32) -> (u32, BTreeMap<&str, &[u32]>) {
        fn until(rounds: &[u32], end: u32) -> &[u32] {
            rounds.split_at(rounds.partition_point(|round| *round < end)).0
        }
        let rounds_by_agency = self
            .by_agency
            .iter()
            .map(|(agency, agency_rounds)| (agency.as_str(), until(agency_rounds, end)));
        (until(&self.rounds, end).len() as u32, rounds_by_agency.collect())
    }

    /// Adds the next batch of lines, which ends before line `end`.
    fn append_lines(&mut self, lines: Vec<String>, end: u64) -> Result<(), StoreError> {
        for line in lines {
            if let Some((rounds, survivors)) = parse_round_entry(&line)? {
                self.rounds.extend(rounds.clone());
                for agency in survivors {
                    self.by_agency.entry(agency).or_default().extend(rounds.clone());
                }
            }
            self.last_line = line;
        }
        self.lines = end;
        Ok(())
    }
}

fn cached(id: &str) -> Option<Arc<RoundParticipation>> {
    let cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    cache.iter().find(|(other, _)| other == id).map(|(_, participation)| participation.clone())
}

#[cfg(test)]
mod tests {
    use tributary_store::Commit;

    use super::*;
    use crate::models::lineage::tests::{add_job_with_rounds, store};

    const ID: &str = "attended";

    /// Loads the participation from a new store with this job log.
    async fn read(lines: &[String], mode: ReadMode) -> Result<Arc<RoundParticipation>, StoreError> {
        let (_dir, store) = store().await;
        store.submit(ID, "toy", "", "local", 1, None).await.unwrap();
        let numbered_lines = (0..).zip(lines.iter().cloned()).collect();
        store
            .commit(ID, &Commit { log_entries: numbered_lines, ..Commit::default() })
            .await
            .unwrap();
        RoundParticipation::load(&store, ID, mode).await
    }

    #[tokio::test]
    async fn incremental_mode_reads_only_new_lines_and_whole_mode_reads_all() {
        let (_dir, source_store) = store().await;
        let (both, north): (&[&str], &[&str]) = (&["north", "east"], &["north"]);
        add_job_with_rounds(&source_store, "one", None, &[both, north, both, north, both]).await;
        add_job_with_rounds(&source_store, "other", None, &[north; 5]).await;
        let (job_log, other) = (
            source_store.job_log("one").await.unwrap(),
            source_store.job_log("other").await.unwrap(),
        );
        let full_participation = read(&job_log, ReadMode::Whole).await.unwrap();
        let expected = [("east", &[0, 2][..]), ("north", &[0, 1, 2, 3][..])];
        assert_eq!(
            (full_participation.last_round(), full_participation.rounds_before(4)),
            (Some(4), (4, expected.into()))
        );

        let mut corrupted = job_log.clone();
        corrupted[1] = "this text does not parse".to_owned();
        assert!(read(&corrupted, ReadMode::Whole).await.is_err());
        // Try several times, because concurrent tests may evict this job from the cache between the two reads.
        let mut used_cache = false;
        for _ in 0..5 {
            assert_eq!(
                read(&job_log[..3], ReadMode::Incremental).await.unwrap().last_round(),
                Some(2)
            );
            used_cache |= read(&corrupted, ReadMode::Incremental)
                .await
                .is_ok_and(|found| found == full_participation);
        }
        assert!(used_cache, "incremental mode must not reread cached lines");
        // Simulate a job log that diverged after a backup was restored.
        assert!(
            !read(&other, ReadMode::Incremental)
                .await
                .unwrap()
                .rounds_before(9)
                .1
                .contains_key("east")
        );
    }
}
