//! A cache of verified job logs, so that reloading a page parses only the new lines.
//!
//! The earlier lines are hashed again each time, because tampering can be detected only by reading them. This module
//! does not depend on the code that renders the pages.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use anyhow::Context;
use tributary_evidence::charges;
use tributary_evidence::record::JobLogReader;
use tributary_job::Job;
use tributary_secagg::{VerifyingKey, hash};
use tributary_store::Store;

/// Maximum number of cached job logs.
const MAX_CACHED_JOBS: usize = 8;

/// The number of lines hashed per batch. It is small in tests, so that they cover several batches.
const BATCH_LINES: u64 = if cfg!(test) { 2 } else { 256 };

/// Verified logs by job identifier, most recently used first.
#[derive(Debug, Default)]
pub struct JobLogCache(Mutex<VecDeque<(String, VerifiedLog)>>);

/// The verified prefix of a job log.
#[derive(Debug, Default)]
pub struct VerifiedLog {
    /// The reader that holds the parsed log.
    pub reader: JobLogReader,
    /// The cumulative epsilon after each logged round.
    pub spent: Vec<f64>,
    /// The digest of the verified lines, computed by [`extend_digest`].
    digest: [u8; 32],
    /// The number of lines that the latest call of [`JobLogCache::with_log`] parsed and verified, excluding those that
    /// it only hashed again.
    new_lines: usize,
}

/// Extends the digest `previous` with `lines`.
fn extend_digest(previous: [u8; 32], lines: &[String]) -> [u8; 32] {
    let next = |previous: [u8; 32], line: &String| {
        hash("tributary/portal/record/v1", &[&previous, line.as_bytes()]).0
    };
    lines.iter().fold(previous, next)
}

impl VerifiedLog {
    /// Whether the job log in `store` still starts with the verified lines.
    async fn is_unchanged(&self, store: &Store, id: &str) -> anyhow::Result<bool> {
        let (length, mut digest) = (self.reader.log().head.length, [0; 32]);
        for first in (0..length).step_by(BATCH_LINES as usize) {
            digest = extend_digest(
                digest,
                &store.job_log_range(id, first..length.min(first + BATCH_LINES)).await?,
            );
        }
        Ok(digest == self.digest)
    }
}

impl JobLogCache {
    /// Brings a job's cached log up to date and passes it to `inspect`.
    ///
    /// # Errors
    /// If the log fails verification, or the store fails.
    pub async fn with_log<T>(
        &self,
        store: &Store,
        (id, job): (&str, &Job),
        inspect: impl FnOnce(&VerifiedLog) -> T,
    ) -> anyhow::Result<T> {
        let mut cached = self.take(id).unwrap_or_default();
        if !cached.is_unchanged(store, id).await? {
            cached = VerifiedLog::default();
        }
        let length = cached.reader.log().head.length;
        let lines = store.job_log_range(id, length..u64::MAX).await?;
        (cached.digest, cached.new_lines) = (extend_digest(cached.digest, &lines), lines.len());
        if length == 0 || !lines.is_empty() {
            let key = VerifyingKey::from_hex(&job.manifest().aggregator_key);
            let key = key.context("the manifest has an invalid key for the aggregator")?;
            let (what, lines) = ("the job log", lines.join("\n"));
            cached.reader = cached.reader.read_more(what, lines.as_bytes(), job.text(), &key.0)?;
            cached.spent = charges::epsilon_by_round(cached.reader.log(), job.plan())?;
        }
        let result = inspect(&cached);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A concurrent request may have cached the same job.
        all.retain(|(other, _)| other != id);
        all.push_front((id.to_owned(), cached));
        all.truncate(MAX_CACHED_JOBS);
        Ok(result)
    }

    fn take(&self, id: &str) -> Option<VerifiedLog> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = all.iter().position(|(other, _)| other == id)?;
        all.remove(index).map(|(_, cached)| cached)
    }
}

#[cfg(test)]
mod tests {
    use tributary_store::{Commit, JobState};

    use super::*;
    use crate::content::job_metrics::tests::{add_queued_job, add_started_job};

    #[tokio::test]
    async fn a_line_is_verified_once_and_later_tampering_is_still_detected() {
        let dir = tempfile::tempdir().unwrap();
        let full_store = Store::open(&dir.path().join("whole.db")).await.unwrap();
        add_started_job(&full_store, "runs", JobState::Training).await;
        let manifest = full_store.job("runs").await.unwrap().unwrap().manifest.unwrap();
        let job = Job::from_canonical(&manifest).unwrap();
        let lines: Vec<(u64, String)> =
            (0..).zip(full_store.job_log("runs").await.unwrap()).collect();
        // Returns the cumulative epsilons and the number of newly verified lines for a log with these lines.
        let spent = async |cache: &JobLogCache, lines: &[(u64, String)]| {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(&dir.path().join("part.db")).await.unwrap();
            add_queued_job(&store, "runs").await;
            let commit = Commit { log_entries: lines.to_vec(), ..Commit::default() };
            store.commit("runs", &commit).await.unwrap();
            cache
                .with_log(&store, ("runs", &job), |cached| (cached.spent.clone(), cached.new_lines))
                .await
        };
        // The log has four lines: the manifest, a key epoch and two rounds.
        let (all, _) = spent(&JobLogCache::default(), &lines).await.unwrap();
        let cache = JobLogCache::default();
        let (first, new) = spent(&cache, &lines[..3]).await.unwrap();
        assert_eq!((first.len(), all.len(), new), (1, 2, 3));
        assert_eq!(spent(&cache, &lines).await.unwrap(), (all.clone(), 1));
        assert_eq!(spent(&cache, &lines).await.unwrap(), (all, 0));
        assert_eq!(
            spent(&cache, &lines[..3]).await.unwrap(),
            (first, 3),
            "a truncated log must be verified from the start"
        );
        // Tamper with a line that was verified already, and then with a new one.
        for index in [2, 3] {
            spent(&cache, &lines[..3]).await.unwrap();
            let mut changed = lines.clone();
            changed[index].1 = lines[index].1.replace("\"millis\":0", "\"millis\":1");
            let error = spent(&cache, &changed).await.unwrap_err().to_string();
            assert!(
                error.contains(&format!("line {}: content does not match", index + 1)),
                "{error}"
            );
        }
    }
}
