//! Records of the jobs that people look at, verified once: a page that is loaded again reads the lines that came since.
//!
//! What is kept was verified, and a record only grows. Knows no page.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use anyhow::Context;
use tributary_evidence::charges;
use tributary_evidence::record::Reader;
use tributary_job::Job;
use tributary_secagg::VerifyingKey;
use tributary_store::Store;

/// Jobs whose records are kept.
const KEPT: usize = 8;

/// By job, the one that was looked at last in front.
#[derive(Debug, Default)]
pub struct Records(Mutex<VecDeque<(String, Verified)>>);

/// A job's record as far as it was read.
#[derive(Debug, Default)]
pub struct Verified {
    /// Has the record.
    pub reader: Reader,
    /// Epsilon after each of its rounds.
    pub spent: Vec<f64>,
}

impl Records {
    /// Shows `look` the record of the job with this identifier as it is now.
    ///
    /// # Errors
    /// If it does not hold, or from the store.
    pub async fn with<T>(
        &self,
        store: &Store,
        (id, job): (&str, &Job),
        look: impl FnOnce(&Verified) -> T,
    ) -> anyhow::Result<T> {
        let mut known = self.take(id).unwrap_or_default();
        let length = known.reader.record().head.length;
        let lines = store.record_part(id, length..u64::MAX).await?.join("\n");
        if length == 0 || !lines.is_empty() {
            let key = VerifyingKey::from_hex(&job.manifest().aggregator_key);
            let key = key.context("the manifest's key of the aggregator")?;
            let what = "the job's record";
            known.reader = known.reader.read_on(what, lines.as_bytes(), job.text(), &key.0)?;
            known.spent = charges::epsilon_by_round(known.reader.record(), job.plan())?;
        }
        let found = look(&known);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Somebody else may have looked meanwhile.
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
    use crate::portal::figures::tests::{begun, queued};

    /// Each look is at a store that has nothing but the lines which were not seen yet.
    #[tokio::test]
    async fn a_line_is_read_once_and_new_ones_are_checked() {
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
            records.with(&store, ("runs", &job), |known| known.spent.clone()).await
        };
        let (records, all) =
            (Records::default(), spent(&Records::default(), &lines).await.unwrap());
        assert_eq!((spent(&records, &lines[..3]).await.unwrap().len(), all.len()), (1, 2));
        assert_eq!(spent(&records, &lines[3..]).await.unwrap(), all);
        assert_eq!(spent(&records, &[]).await.unwrap(), all);

        let records = Records::default();
        spent(&records, &lines[..3]).await.unwrap();
        let changed = [(3, lines[3].1.replace("\"millis\":0", "\"millis\":1"))];
        let error = spent(&records, &changed).await.unwrap_err().to_string();
        assert!(error.contains("line 4: content does not match"), "{error}");
    }
}
