//! Checkpoints: the aggregator's signatures on the head of a job log, which every agency stores.
//!
//! A stored checkpoint shows later whether a presented log contains it. A checkpoint that is shorter, or has a
//! different entry at the same position, contradicts an earlier one: the log was rewritten or restored from a backup.
//! This node then stops participating and reports why. It stops permanently if an entry was replaced, and otherwise
//! until the log regains its length. Every conflict is stored.

use std::collections::BTreeMap;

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
    newest: Option<(u64, [u8; 32])>,
    /// The heads of all consistent checkpoints, by log length.
    signed: BTreeMap<u64, [u8; 32]>,
    /// The reason why the log is permanently distrusted.
    permanent_conflict: Option<String>,
    /// The reason why the log is distrusted until it regains its length.
    length_conflict: Option<String>,
}

impl CheckpointHistory {
    fn from_stored(stored: &[StoredCheckpoint]) -> Self {
        let consistent = stored.iter().filter(|checkpoint| checkpoint.conflict.is_none());
        let newest = consistent
            .clone()
            .map(|checkpoint| (checkpoint.length, checkpoint.head))
            .max_by_key(|(length, _)| *length);
        let signed: BTreeMap<_, _> =
            consistent.map(|checkpoint| (checkpoint.length, checkpoint.head)).collect();
        let is_replaced = |checkpoint: &&StoredCheckpoint| {
            signed.get(&checkpoint.length).is_some_and(|head| *head != checkpoint.head)
        };
        let found = |wants_replaced: bool| {
            let mut conflicts = stored.iter().filter(|checkpoint| {
                checkpoint.conflict.is_some() && is_replaced(checkpoint) == wants_replaced
            });
            conflicts.next_back().and_then(|checkpoint| checkpoint.conflict.clone())
        };
        let (permanent_conflict, length_conflict) = (found(true), found(false));
        Self { newest, signed, permanent_conflict, length_conflict }
    }

    /// Returns the reason why this node does not participate, if any.
    pub(in crate::engine) fn objection(&self) -> Option<&String> {
        self.permanent_conflict.as_ref().or(self.length_conflict.as_ref())
    }

    /// Whether `new` signs a different entry at the same position of the job log.
    fn replaces_entry(&self, new: &Checkpoint) -> bool {
        self.signed.get(&new.length).is_some_and(|head| *head != new.head)
    }

    /// Describes the conflict between a new checkpoint and earlier ones, if any.
    fn conflict(&self, new: &Checkpoint) -> Option<String> {
        let (length, head) = self.newest?;
        if new.length > length || (new.length == length && new.head == head) {
            return None;
        }
        let at = if self.replaces_entry(new) { "another entry at" } else { "only" };
        Some(format!(
            "the aggregator signed a job log of {length} entries ending in {}, and now {at} {}, ending in {}: its \
             history was rewritten or restored from a backup. Keep both (`agency-node job checkpoints`) and ask the \
             central team",
            hex::encode(head),
            new.length,
            hex::encode(new.head)
        ))
    }
}

impl ActiveJob {
    /// Checks that the budget ledger has a charge for the latest certified round if this node is among its survivors.
    /// If not, the data directory was rolled back and past releases are unknown.
    pub(in crate::engine) fn compare_with_ledger(
        &mut self,
        ledger: &BudgetLedger,
        out: &mut Vec<Output>,
    ) {
        if !self.certificate.as_ref().is_some_and(|qc| qc.survivors.contains(self.own_index)) {
            return;
        }
        let round = last_certified_round(self.state.completed);
        if self.history.permanent_conflict.is_some() || ledger.is_round_charged(&self.hex(), round)
        {
            return;
        }
        let why = format!(
            "a quorum has certified that this agency's vector is in the sum of round {round}, and this node's budget \
             ledger does not record it: the data directory was restored from an older backup. Nothing more is \
             released in this job. Stop the node and recover the ledger from its newest export (`agency-node budget \
             recover --export FILE`), or write off the budgets (`agency-node budget recover --write-off`)"
        );
        out.push(Output::Note(why.clone()));
        self.history.permanent_conflict = Some(why);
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
            job.history = CheckpointHistory::from_stored(&stored);
            let mut notes = Vec::new();
            job.compare_with_ledger(&self.ledger, &mut notes);
            for note in notes {
                if let Output::Note(text) = note {
                    tracing::error!("{text}");
                }
            }
        }
    }

    pub(in crate::engine) fn handle_checkpoint(&mut self, new: &Checkpoint, out: &mut Vec<Output>) {
        let mut jobs = self.jobs.iter_mut().chain(self.postponed.iter_mut().map(Box::as_mut));
        let Some(job) = jobs.find(|job| job.hash() == new.job) else { return };
        let signed = checkpoint_digest(&new.job, new.length, &new.head);
        if self.setup.aggregator.verify(&signed.0, &new.signature).is_err() {
            out.push(Output::Note(
                "a checkpoint that the aggregator's key did not sign; ignored".into(),
            ));
            return;
        }
        if job.history.newest == Some((new.length, new.head)) {
            job.history.length_conflict = None;
            return;
        }
        let conflict = job.history.conflict(new);
        match &conflict {
            Some(why) => {
                let is_replaced = job.history.replaces_entry(new);
                let history = &mut job.history;
                let slot = if is_replaced {
                    &mut history.permanent_conflict
                } else {
                    &mut history.length_conflict
                };
                slot.get_or_insert_with(|| why.clone());
            }
            None => {
                job.history.newest = Some((new.length, new.head));
                job.history.signed.insert(new.length, new.head);
                job.history.length_conflict = None;
            }
        }
        out.push(Output::Persist(StateChange::Checkpoint {
            job: job.hex(),
            length: new.length,
            head: new.head,
            signature: new.signature,
            conflict,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_entry_is_distinguished_from_a_shorter_log() {
        let stored = |length, head| {
            let (head, signature) = ([head; 32], [0; 64]);
            StoredCheckpoint { length, head, signature, conflict: None }
        };
        let history = CheckpointHistory::from_stored(&[stored(3, 1), stored(5, 2)]);
        let judged = |length, head| {
            let new = Checkpoint { job: [0; 32], length, head: [head; 32], signature: [0; 64] };
            (history.replaces_entry(&new), history.conflict(&new).unwrap_or_default())
        };
        for (length, head, is_replaced, expected_message) in [
            (3, 9, true, "another entry at 3"),
            (5, 9, true, "another entry at 5"),
            (3, 1, false, "only 3"),
            (4, 9, false, "only 4"),
            (5, 2, false, ""),
            (6, 9, false, ""),
        ] {
            let (found, text) = judged(length, head);
            assert!(
                found == is_replaced && text.contains(expected_message),
                "{length} {head}: {text}"
            );
        }
    }
}
