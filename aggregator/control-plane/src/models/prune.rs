//! Removes the sums of a finished job's training rounds, which only a replay of the job reads.
//!
//! The certified model, the job log and the small sums behind the model card stay. Exports, releases, lineages and later
//! stages thus work as before.

use std::path::Path;

use anyhow::ensure;
use tributary_store::{LargeValue, Store};

use crate::audit::{Actor, AuditEvent};
use crate::jobs::StoredJob;
use crate::models::{archive, lineage};

/// The sums of a job that can be pruned.
#[derive(Debug, Default)]
pub struct PrunableSums {
    rounds: Vec<u32>,
    /// Their total size.
    pub bytes: u64,
}

impl PrunableSums {
    /// Finds the sums. A query and a job that never began have none.
    ///
    /// # Errors
    /// If the job is unfinished or archived, or from the store.
    pub async fn find(store: &Store, job: &StoredJob) -> anyhow::Result<Self> {
        archive::check_archivable(job)?;
        let mut found = Self::default();
        if job.manifest.is_none() {
            return Ok(found);
        }
        let planned = lineage::planned_job(job)?;
        for round in store.summed_rounds(&job.id).await? {
            let operation = planned.plan().operation(round);
            // The row account is read from the first round's sum.
            if round > 0 && operation.is_some_and(|plan| plan.operation.is_training()) {
                found.bytes += store.size(&job.id, LargeValue::Sum(round)).await?.unwrap_or(0);
                found.rounds.push(round);
            }
        }
        Ok(found)
    }

    /// Removes the sums, after saving the job's verified evidence below `out` if that is given.
    ///
    /// # Errors
    /// If the model is unreadable or the evidence cannot be saved, in which case nothing is removed, or from the store.
    pub async fn remove(
        &self,
        store: &Store,
        job: &StoredJob,
        out: Option<&Path>,
        actor: &Actor,
    ) -> anyhow::Result<()> {
        // Only the sums could rebuild a lost model.
        ensure!(store.state(&job.id).await?.is_some(), "the job has no stored model");
        let folder = match out {
            Some(out) => Some(archive::save_evidence(store, job, out).await?.display().to_string()),
            None => None,
        };
        // The event comes first, so that an interrupted removal is recorded too.
        actor.log_event(store, AuditEvent::JobPruned { job: job.id.clone(), folder }).await?;
        for round in &self.rounds {
            store.prune_sum(&job.id, *round).await?;
        }
        Ok(())
    }
}
