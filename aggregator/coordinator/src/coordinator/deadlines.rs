//! Deadlines and upload scheduling in a running attempt: which nodes are late, what extends a deadline, and when a
//! stalled upload lets an additional node start uploading.
//!
//! This module must stay independent of frame contents and of cohort selection.

use std::collections::BTreeMap;

use tributary_job::plan::{JobTime, TableSize};
use tributary_job::{JobSpec, Plan};
use tributary_secagg::{NodeIndex, NodeSet, ServerPhase, ServerRound};

use super::{Attempt, Coordinator, Stage};
use crate::event::{Effect, Now, Timeouts};

/// The upload phase may take at most this multiple of the training timeout, times the number of batches. A batch is as
/// many uploads as are planned to run concurrently. The same factor is the margin of [`max_computing_millis`].
const MAX_TIMEOUT_FACTOR: u64 = 20;

/// Maximum number of additional upload turns that stalls may cause, as a multiple of the planned number of concurrent
/// uploads. An attempt therefore keeps at most `1 + EXTRA_TURNS_FACTOR` times [`crate::Capacity::uploads`] unfinished
/// uploads in scratch space, however many nodes stall.
const EXTRA_TURNS_FACTOR: usize = 2;

/// The upload turns of one attempt. A turn is a node's permission to upload; only a limited number of nodes have one at
/// a time.
pub(super) struct UploadTurns {
    /// The number of concurrent uploads if none stalls.
    uploads: usize,
    /// The time at which each node's turn began or its upload last progressed. Entries are never removed.
    last_progress: BTreeMap<NodeIndex, u64>,
    /// Nodes whose upload has stalled at least once in this attempt. Only a node's first stall can give another node an
    /// additional turn.
    stalled: NodeSet,
    /// The number of additional turns granted so far.
    extra: usize,
}

impl UploadTurns {
    pub(super) fn new(roster_size: u16, uploads: usize) -> Self {
        Self {
            uploads,
            last_progress: BTreeMap::new(),
            stalled: NodeSet::new(roster_size),
            extra: 0,
        }
    }

    /// Records the start time of new turns, and returns whether there were any.
    fn record_started(&mut self, now: u64, turns: &NodeSet) -> bool {
        let previous_count = self.last_progress.len();
        for node in turns.iter() {
            self.last_progress.entry(node).or_insert(now);
        }
        self.last_progress.len() > previous_count
    }

    /// Marks the nodes without progress for `stall_timeout` as stalled, and returns the number of additional turns to
    /// grant.
    fn mark_stalled(&mut self, now: u64, turns: &NodeSet, stall_timeout: u64) -> usize {
        let mut extra_turns = 0;
        for node in turns.iter() {
            let last_progress = self.last_progress.get(&node).copied().unwrap_or(now);
            if now >= last_progress.saturating_add(stall_timeout)
                && self.stalled.insert(node)
                && self.extra < EXTRA_TURNS_FACTOR.saturating_mul(self.uploads)
            {
                self.extra += 1;
                extra_turns += 1;
            }
        }
        extra_turns
    }
}

impl Attempt {
    /// Restarts the training timeout after upload progress. The deadline is at most
    /// `MAX_TIMEOUT_FACTOR * batches * timeouts.train` after the start of the phase.
    pub(super) fn extend_upload_deadline(&mut self, now: Now, timeouts: Timeouts) {
        let batches = self.cohort.len().div_ceil(self.turns.uploads.max(1)) as u64;
        let max_millis = timeouts.train.saturating_mul(MAX_TIMEOUT_FACTOR).saturating_mul(batches);
        let hard_limit = self.phase_started.saturating_add(max_millis);
        self.deadline = hard_limit.min(now.millis.saturating_add(timeouts.train));
    }

    /// Records progress of a node's upload.
    pub(super) fn on_chunk_received(&mut self, now: Now, node: NodeIndex, timeouts: Timeouts) {
        self.turns.last_progress.insert(node, now.millis);
        self.extend_upload_deadline(now, timeouts);
    }

    /// Restarts the deadline when a protocol phase or an upload turn begins.
    fn renew(&mut self, now: Now, timeouts: Timeouts, quorum: u16) {
        let phase = self.round.phase();
        if phase != self.phase {
            // Phases in which a node may be training or fetching the sum get the training timeout.
            let timeout = match phase {
                ServerPhase::Acknowledging | ServerPhase::Unmasking => timeouts.step,
                _ => timeouts.train,
            };
            self.upload_granted |= phase >= ServerPhase::Uploading && phase != ServerPhase::Aborted;
            self.phase = phase;
            self.phase_started = now.millis;
            self.deadline = now.millis.saturating_add(timeout);
        }
        match phase {
            ServerPhase::Uploading => {
                let turns = self.round.blocking_nodes();
                if self.turns.record_started(now.millis, &turns) {
                    self.extend_upload_deadline(now, timeouts);
                }
            }
            // Once a quorum has signed, the remaining nodes get as much time again as the quorum took, and at least
            // the step timeout, instead of the training timeout. With a large model they may still be fetching the
            // sum.
            ServerPhase::Certifying => {
                let empty_set = || NodeSet::new(self.cohort.roster_size());
                let survivors = self.round.survivors().cloned().unwrap_or_else(empty_set);
                let unsigned = self.round.waiting_for().union(&self.dropped);
                if survivors.difference(&unsigned).len() >= usize::from(quorum) {
                    let elapsed = now.millis.saturating_sub(self.phase_started);
                    let grace_period = elapsed.max(timeouts.step);
                    self.deadline = self.deadline.min(now.millis.saturating_add(grace_period));
                }
            }
            _ => {}
        }
    }
}

impl Coordinator {
    /// Updates the running attempt's deadline after an event.
    pub(super) fn renew_deadline(&mut self, now: Now) {
        let (timeouts, quorum) = (self.timeouts, self.job.plan().thresholds.quorum);
        if let Stage::Running(attempt) = &mut self.stage {
            attempt.renew(now, timeouts, quorum);
        }
    }

    /// Handles a "still computing" report from a node that the round is waiting for. The training timeout restarts, but
    /// the whole phase lasts at most [`max_computing_millis`], so that a node cannot delay a round indefinitely.
    pub(super) fn on_still_computing(&mut self, now: Now, node: NodeIndex) {
        let train = self.timeouts.train;
        let Stage::Running(attempt) = &mut self.stage else { return };
        let is_awaited =
            attempt.round.waiting_for().contains(node) && !attempt.dropped.contains(node);
        if is_awaited && attempt.phase == ServerPhase::Training {
            let allowed = max_computing_millis(
                self.job.spec(),
                self.job.plan(),
                self.state.completed,
                self.timeouts,
            );
            let limit = attempt.phase_started.saturating_add(allowed);
            attempt.deadline = attempt.deadline.max(limit.min(now.millis.saturating_add(train)));
        }
    }

    /// Checks the running attempt for an expired deadline and for stalled uploads.
    pub(super) fn on_round_tick(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.expire_pauses(now, effects);
        let step = self.timeouts.step;
        let Stage::Running(attempt) = &mut self.stage else { return };
        if now.millis >= attempt.deadline {
            attempt.deadline = now.millis.saturating_add(step);
            // A node that never had an upload turn is not late.
            attempt.late = attempt.late.union(&attempt.round.blocking_nodes());
            self.go_on_without_dropouts(now, ServerRound::deadline, effects);
        } else if attempt.phase == ServerPhase::Uploading {
            let turns = attempt.round.blocking_nodes();
            // An upload counts as stalled after a quarter of the step timeout without progress.
            let extra_turns = attempt.turns.mark_stalled(now.millis, &turns, step / 4);
            let outputs = (0..extra_turns).flat_map(|_| attempt.round.widen_uploads()).collect();
            self.apply_round_outputs(now, outputs, effects);
        }
    }
}

/// Returns how long nodes may compute in a round: a multiple of the plan's bound on its time at the largest agency, or of
/// the training timeout if that is longer, up to the operator's ceiling. It depends only on public numbers.
/// The margin is wide, because the bound
/// assumes a core's speed, and a round that is cut short wastes all its work.
fn max_computing_millis(spec: &JobSpec, plan: &Plan, round: u32, timeouts: Timeouts) -> u64 {
    let seconds =
        JobTime::new(spec, plan).zip(plan.operation(round)).map_or(0.0, |(time, operation)| {
            time.unprepared_round_seconds(operation, &TableSize::upper_bound(operation.max_records))
        });
    let planned = timeouts.train.max((1000.0 * seconds) as u64).saturating_mul(MAX_TIMEOUT_FACTOR);
    planned.min(timeouts.max_computing.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn the_limits_of_training_and_evaluation_grow_with_the_largest_agency() {
        let job = include_str!("../../../../proto/job/src/family/transformers/llama-8b.toml");
        let job = job.replace("[privacy]", "[privacy]\nsampling_rate = 1.0");
        let spec = JobSpec::from_toml(&format!("{job}\n[evaluation]\n")).unwrap();
        let limits = |records: u64, train: u64, max_computing: Option<u64>| {
            let timeouts = Timeouts { gather: 1, step: 1, train, rejoin: 1, max_computing };
            let plan = Plan::expected(&spec, &[100, records, 100], false).unwrap();
            let last = plan.rounds - 1;
            assert!(plan.operation(last).unwrap().operation.is_evaluation());
            [last - 1, last].map(|round| max_computing_millis(&spec, &plan, round, timeouts))
        };
        let (small, large) = (limits(1000, HOUR / 4, None), limits(10_000, HOUR / 4, None));
        assert_ne!(small[0], small[1]);
        for (small, large) in small.into_iter().zip(large) {
            assert!(small > 5 * HOUR && large > 5 * small, "{small} {large}");
        }
        assert_eq!(limits(100, 100_000 * HOUR, None), [2_000_000 * HOUR; 2]);
        assert_eq!(limits(1000, HOUR / 4, Some(HOUR)), [HOUR; 2]);
    }
}
