//! Checkpoints: the aggregator's signatures on the head of a job log, which every agency stores.
//!
//! With a stored checkpoint, the agency can later check that a job log extends the history that the aggregator signed.
//! A checkpoint contradicts an earlier one if it signs a shorter log, or a different entry at the same position: the
//! log was rewritten. The node stores and reports every conflict, unless the aggregator declares that a restore has lost
//! rounds. The job continues either way, because the node's own state and ledger decide what it sends.

use tributary_job::manifest::checkpoint_digest;
use tributary_wire::session::Checkpoint;

use super::ActiveJob;
use crate::budget_ledger::BudgetLedger;
use crate::engine::{Engine, Output, StateChange};

/// A stored checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCheckpoint {
    /// Number of entries in the job log.
    pub length: u64,
    /// Hash of the last job log entry.
    pub head: [u8; 32],
    /// The aggregator's signature over job, length and head.
    pub signature: [u8; 64],
    /// Description of the conflict, if the checkpoint contradicts another.
    pub conflict: Option<String>,
}

/// The checkpoints of one job log.
#[derive(Debug, Default)]
pub(in crate::engine) struct CheckpointHistory {
    /// The log length and the hash of the last entry in the latest checkpoint.
    newest: Option<(u64, [u8; 32])>,
    /// The reason why this node has stopped participating in the job: the budget ledger lacks a charge for a certified
    /// round.
    missing_charge: Option<String>,
}

impl CheckpointHistory {
    fn from_stored(stored: &[StoredCheckpoint]) -> Self {
        // After a conflict, the longest log need not be the current one.
        let is_consistent = stored.iter().all(|checkpoint| checkpoint.conflict.is_none());
        let longest = stored.iter().map(|checkpoint| (checkpoint.length, checkpoint.head)).max();
        Self { newest: longest.filter(|_| is_consistent), missing_charge: None }
    }

    /// Returns the conflict that stops this node from participating in the job, if any.
    pub(in crate::engine) fn blocking_conflict(&self) -> Option<&String> {
        self.missing_charge.as_ref()
    }

    /// Describes the conflict between a new checkpoint and the one before it, if any.
    fn conflict(&self, checkpoint: &Checkpoint) -> Option<String> {
        let (length, head) = self.newest?;
        let is_extension =
            checkpoint.length > length || (checkpoint.length, checkpoint.head) == (length, head);
        (!is_extension && !checkpoint.has_lost_rounds).then(|| {
            format!(
                "the aggregator signed a job log of {length} entries ending in {}, but has now signed one of {} entries \
                 ending in {}: the log was rewritten or restored from a backup. Keep both checkpoints (`tributary node job \
                 checkpoints`) and ask the central team",
                hex::encode(head),
                checkpoint.length,
                hex::encode(checkpoint.head)
            )
        })
    }
}

impl ActiveJob {
    /// Checks that the budget ledger has a charge for the latest certified round if this node is among its survivors.
    /// If the charge is missing, the data directory was rolled back, and the node no longer knows how much privacy
    /// budget it has spent.
    pub(in crate::engine) fn compare_with_ledger(
        &mut self,
        ledger: &BudgetLedger,
        out: &mut Vec<Output>,
    ) {
        if !self
            .certificate
            .as_ref()
            .is_some_and(|certificate| certificate.survivors.contains(self.own_index))
        {
            return;
        }
        let round = last_certified_round(self.state.completed);
        if self.checkpoints.missing_charge.is_some()
            || ledger.is_round_charged(&self.hash_hex(), round)
        {
            return;
        }
        let why = format!(
            "a quorum has certified that this agency's vector is in the sum of round {round}, and this node's budget \
             ledger does not record it: the data directory was restored from an older backup. Nothing more is \
             released in this job. Stop the node and recover the ledger from its newest export (`tributary node budget \
             recover --export FILE`), or write off the budgets (`tributary node budget recover --write-off`)"
        );
        out.push(Output::Note(why.clone()));
        self.checkpoints.missing_charge = Some(why);
    }
}

/// Returns the round that produced the state after `completed` rounds.
fn last_certified_round(completed: u32) -> u32 {
    completed.saturating_sub(1)
}

impl Engine {
    /// Loads the stored checkpoints of a job in progress.
    pub fn load_checkpoints(&mut self, job: &[u8; 32], stored: Vec<StoredCheckpoint>) {
        if let Some(job) = self.jobs.get_mut(job) {
            job.checkpoints = CheckpointHistory::from_stored(&stored);
            let mut notes = Vec::new();
            job.compare_with_ledger(&self.ledger, &mut notes);
            for note in notes {
                if let Output::Note(text) = note {
                    tracing::error!("{text}");
                }
            }
        }
    }

    pub(in crate::engine) fn handle_checkpoint(
        &mut self,
        checkpoint: &Checkpoint,
        out: &mut Vec<Output>,
    ) {
        let mut jobs =
            self.jobs.iter_mut().chain(self.postponed_queries.iter_mut().map(Box::as_mut));
        let Some(job) = jobs.find(|job| job.hash() == checkpoint.job) else { return };
        let digest = checkpoint_digest(&checkpoint.job, checkpoint.length, &checkpoint.head);
        if self.setup.aggregator.verify(&digest.0, &checkpoint.signature).is_err() {
            out.push(Output::Note(
                "ignored a checkpoint that the aggregator's key did not sign".into(),
            ));
            return;
        }
        if job.checkpoints.newest == Some((checkpoint.length, checkpoint.head)) {
            return;
        }
        let conflict = job.checkpoints.conflict(checkpoint);
        job.checkpoints.newest = Some((checkpoint.length, checkpoint.head));
        out.push(Output::Persist(StateChange::Checkpoint {
            job: job.hash_hex(),
            length: checkpoint.length,
            head: checkpoint.head,
            signature: checkpoint.signature,
            conflict,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_does_not_grow_is_a_conflict_unless_a_restore_is_declared() {
        let stored = |length, head| {
            let (head, signature) = ([head; 32], [0; 64]);
            StoredCheckpoint { length, head, signature, conflict: None }
        };
        let history = CheckpointHistory::from_stored(&[stored(3, 1), stored(5, 2)]);
        for (length, head, has_lost_rounds, is_conflict) in [
            (3, 1, false, true),
            (5, 9, false, true),
            (5, 2, false, false),
            (6, 9, false, false),
            (4, 9, true, false),
        ] {
            let (job, head, signature) = ([0; 32], [head; 32], [0; 64]);
            let checkpoint = Checkpoint { job, length, head, signature, has_lost_rounds };
            assert_eq!(history.conflict(&checkpoint).is_some(), is_conflict, "{checkpoint:?}");
        }
    }
}
