//! A cache of verified job logs, so that reloading a page parses only the new lines.
//!
//! The earlier lines are hashed again each time, because tampering can be detected only by reading them. This module is
//! independent of the pages.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use anyhow::Context;
use tributary_evidence::charges;
use tributary_evidence::record::Reader;
use tributary_job::Job;
use tributary_secagg::{VerifyingKey, hash};
use tributary_store::Store;

/// Maximum number of cached job logs.
const KEPT: usize = 8;

/// The number of lines hashed per batch. It is small in tests, so that they cover several batches.
const LINES: u64 = if cfg!(test) { 2 } else { 256 };

/// Verified logs by job identifier, most recently used first.
#[derive(Debug, Default)]
pub struct Records(Mutex<VecDeque<(String, Verified)>>);

/// The verified prefix of a job log.
#[derive(Debug, Default)]
pub struct Verified {
    /// The reader that holds the parsed log.
    pub reader: Reader,
    /// Epsilon after each of its rounds.
    pub spent: Vec<f64>,
    /// The digest of the verified lines, computed by [`hashed`].
    digest: [u8; 32],
    /// The number of lines that the last access verified.
    new: usize,
}

/// Extends the digest `before` with `lines`.
fn hashed(before: [u8; 32], lines: &[String]) -> [u8; 32] {
    let next = |before: [u8; 32], line: &String| {
        hash("tributary/portal/record/v1", &[&before, line.as_bytes()]).0
    };
    lines.iter().fold(before, next)
}

impl Verified {
    /// Whether the stored log still starts with the verified lines.
    async fn is_unchanged(&self, store: &Store, id: &str) -> anyhow::Result<bool> {
        let (length, mut digest) = (self.reader.record().head.length, [0; 32]);
        for first in (0..length).step_by(LINES as usize) {
            digest =
                hashed(digest, &store.record_part(id, first..length.min(first + LINES)).await?);
        }
        Ok(digest == self.digest)
    }
}

impl Records {
    /// Brings a job's cached log up to date and passes it to `inspect`.
    ///
    /// # Errors
    /// If the log fails verification, or from the store.
    pub async fn with<T>(
        &self,
        store: &Store,
        (id, job): (&str, &Job),
        look: impl FnOnce(&Verified) -> T,
    ) -> anyhow::Result<T> {
        let mut known = self.take(id).unwrap_or_default();
        if !known.is_unchanged(store, id).await? {
            known = Verified::default();
        }
        let length = known.reader.record().head.length;
        let lines = store.record_part(id, length..u64::MAX).await?;
        (known.digest, known.new) = (hashed(known.digest, &lines), lines.len());
        if length == 0 || !lines.is_empty() {
            let key = VerifyingKey::from_hex(&job.manifest().aggregator_key);
            let key = key.context("the manifest's key of the aggregator")?;
            let (what, lines) = ("the job log", lines.join("\n"));
            known.reader = known.reader.read_on(what, lines.as_bytes(), job.text(), &key.0)?;
            known.spent = charges::epsilon_by_round(known.reader.record(), job.plan())?;
        }
        let found = look(&known);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A concurrent request may have cached the same job.
        all.retain(|(other, _)| other != id);
        all.push_front((id.to_owned(), known));
        all.truncate(KEPT);
        Ok(found)
    }

    fn take(&self, id: &str) -> Option<Verified> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = all.iter().position(|(other, _)| other == id)?;
        all.remove(place).map(|(_, known)| known)
    }
}

#[cfg(test)]
mod tests {
    use tributary_store::{Commit, JobState};

    use super::*;
    use crate::content::figures::tests::{begun, queued};

    #[tokio::test]
    async fn a_line_is_verified_once_and_a_later_change_is_still_seen() {
        let dir = tempfile::tempdir().unwrap();
        let whole = Store::open(&dir.path().join("whole.db")).await.unwrap();
        begun(&whole, "runs", JobState::Training).await;
        let manifest = whole.job("runs").await.unwrap().unwrap().manifest.unwrap();
        let job = Job::from_canonical(&manifest).unwrap();
        let lines: Vec<(u64, String)> = (0..).zip(whole.record("runs").await.unwrap()).collect();
        let spent = async |records: &Records, lines: &[(u64, String)]| {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(&dir.path().join("part.db")).await.unwrap();
            queued(&store, "runs").await;
            let commit = Commit { record: lines.to_vec(), ..Commit::default() };
            store.commit("runs", &commit).await.unwrap();
            records.with(&store, ("runs", &job), |known| (known.spent.clone(), known.new)).await
        };
        let (all, _) = spent(&Records::default(), &lines).await.unwrap();
        let records = Records::default();
        let (first, new) = spent(&records, &lines[..3]).await.unwrap();
        assert_eq!((first.len(), all.len(), new), (1, 2, 3));
        assert_eq!(spent(&records, &lines).await.unwrap(), (all.clone(), 1));
        assert_eq!(spent(&records, &lines).await.unwrap(), (all, 0));
        assert_eq!(spent(&records, &lines[..3]).await.unwrap(), (first, 3), "its end is gone");
        // A line that was verified, and a new one.
        for place in [2, 3] {
            spent(&records, &lines[..3]).await.unwrap();
            let mut changed = lines.clone();
            changed[place].1 = lines[place].1.replace("\"millis\":0", "\"millis\":1");
            let error = spent(&records, &changed).await.unwrap_err().to_string();
            assert!(
                error.contains(&format!("line {}: content does not match", place + 1)),
                "{error}"
            );
        }
    }
}
