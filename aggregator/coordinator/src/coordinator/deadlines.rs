//! Deadlines and upload scheduling in a running attempt: which nodes are late, what extends a deadline, and when a
//! stalled upload lets an additional node start uploading.
//!
//! This module must stay independent of frame contents and of cohort selection.

use std::collections::BTreeMap;

use tributary_job::plan::{JobTime, TableSize};
use tributary_job::{JobSpec, Plan};
use tributary_secagg::{NodeIndex, NodeSet, ServerPhase, ServerRound};
use tributary_wire::limits::MIN_BYTES_PER_SECOND;

use super::{Attempt, Coordinator, Stage};
use crate::event::{Effect, Now, Timeouts};

/// The margin of [`max_computing_millis`].
const MAX_TIMEOUT_FACTOR: u64 = 20;

/// The sizes of a node's transfers in an attempt, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct TransferSizes {
    /// An upload, or the sum.
    pub(super) vector: u64,
    /// A whole chunk of a vector.
    pub(super) chunk: u64,
    /// The state that a node fetches after it has missed a round.
    pub(super) state: u64,
}

/// Returns the milliseconds that the slowest supported link needs for this many bytes.
fn transfer_millis(bytes: u64) -> u64 {
    bytes.saturating_mul(1000) / MIN_BYTES_PER_SECOND
}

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
    /// Returns the timeout of the current phase. Phases in which a node may be training or transferring get the training timeout.
    fn timeout(&self, timeouts: Timeouts) -> u64 {
        match self.phase {
            ServerPhase::Acknowledging | ServerPhase::Unmasking => timeouts.step,
            _ => timeouts.train,
        }
    }

    /// Returns the time beyond which no progress extends the current phase, so that a node that trickles its bytes cannot block
    /// the jobs of other agencies for long.
    fn ceiling(&self, timeouts: Timeouts) -> u64 {
        let (bytes, batches) = match self.phase {
            // A job may begin with the states of two earlier jobs.
            ServerPhase::Committing => (2 * self.sizes.state, 1),
            // A batch is as many uploads as are planned to run concurrently.
            ServerPhase::Uploading => {
                (self.sizes.vector, self.cohort.len().div_ceil(self.turns.uploads.max(1)))
            }
            ServerPhase::Certifying => (self.sizes.vector, 1),
            _ => (0, 1),
        };
        let batch = self.timeout(timeouts).saturating_add(transfer_millis(bytes));
        self.phase_started.saturating_add(batch.saturating_mul(batches as u64))
    }

    /// Restarts the phase's timeout after a transfer has progressed, up to the ceiling.
    fn extend_deadline(&mut self, now: Now, timeouts: Timeouts) {
        let renewed = now.millis.saturating_add(self.timeout(timeouts));
        self.deadline = self.deadline.max(renewed.min(self.ceiling(timeouts)));
    }

    /// Records progress of a node's upload.
    pub(super) fn on_chunk_received(&mut self, now: Now, node: NodeIndex, timeouts: Timeouts) {
        self.turns.last_progress.insert(node, now.millis);
        self.extend_deadline(now, timeouts);
    }

    /// Gives a node that has reconnected the time to answer.
    pub(super) fn on_resumed(&mut self, now: Now, timeouts: Timeouts) {
        let limit = self.ceiling(timeouts).saturating_add(timeouts.needed_node());
        self.deadline = self.deadline.max(now.millis.saturating_add(timeouts.step).min(limit));
    }

    /// Whether the deadline must wait, because the attempt has been paid for and would fail without the nodes that are late. A
    /// link that drops packets silently looks like a late node, until the connection times out.
    fn outlasts_deadline(&self, now: Now, paused: &NodeSet, timeouts: Timeouts) -> bool {
        let late = self.round.blocking_nodes();
        let limit = if late.intersection(paused).is_empty() {
            self.phase_started.saturating_add(timeouts.needed_node().min(timeouts.train))
        } else {
            self.ceiling(timeouts).saturating_add(timeouts.needed_node())
        };
        now.millis < limit && self.needs(&late)
    }

    /// Restarts the deadline when a protocol phase or an upload turn begins.
    fn renew(&mut self, now: Now, timeouts: Timeouts) {
        let phase = self.round.phase();
        if phase != self.phase {
            self.upload_granted |= phase >= ServerPhase::Uploading && phase != ServerPhase::Aborted;
            self.phase = phase;
            self.phase_started = now.millis;
            self.deadline = now.millis.saturating_add(self.timeout(timeouts));
            self.sent.clear();
        }
        match phase {
            ServerPhase::Uploading => {
                let turns = self.round.blocking_nodes();
                if self.turns.record_started(now.millis, &turns) {
                    self.extend_deadline(now, timeouts);
                }
            }
            // Once a quorum has signed, a remaining node that reports no progress gets as much time again as has passed, and
            // at least the step timeout, instead of the training timeout. A chunk may take longer on a slow link.
            ServerPhase::Certifying => {
                let empty_set = || NodeSet::new(self.cohort.roster_size());
                let survivors = self.round.survivors().cloned().unwrap_or_else(empty_set);
                let unsigned = self.round.waiting_for().union(&self.dropped);
                if survivors.difference(&unsigned).len() >= usize::from(self.quorum) {
                    let elapsed = now.millis.saturating_sub(self.phase_started);
                    let chunk = transfer_millis(self.sizes.chunk.min(self.sizes.vector));
                    let grace_period = elapsed.max(timeouts.step).max(chunk);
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
        if let Stage::Running(attempt) = &mut self.stage {
            attempt.renew(now, self.timeouts);
        }
    }

    /// Handles a report of progress from a node that the round is waiting for. The timeout restarts, but training lasts at
    /// most [`max_computing_millis`], and a download ends at its ceiling, so that a node cannot delay a round indefinitely.
    pub(super) fn on_still_computing(&mut self, now: Now, node: NodeIndex) {
        let train = self.timeouts.train;
        let Stage::Running(attempt) = &mut self.stage else { return };
        let is_awaited =
            attempt.round.waiting_for().contains(node) && !attempt.dropped.contains(node);
        let is_downloading = attempt.phase == ServerPhase::Certifying
            || (attempt.phase == ServerPhase::Committing && attempt.catching_up.contains(node));
        // A node cannot reconnect before it has finished computing, so its time for that begins only then.
        if let Some(member) = self.members.get_mut(usize::from(node.0)).filter(|_| is_awaited) {
            member.paused_since = member.paused_since.map(|_| now.millis);
        }
        if is_awaited && attempt.phase == ServerPhase::Training {
            let allowed = max_computing_millis(
                self.job.spec(),
                self.job.plan(),
                self.state.completed,
                self.timeouts,
            );
            let limit = attempt.phase_started.saturating_add(allowed);
            attempt.deadline = attempt.deadline.max(limit.min(now.millis.saturating_add(train)));
        } else if is_awaited && is_downloading {
            attempt.extend_deadline(now, self.timeouts);
            attempt.renew(now, self.timeouts);
        }
    }

    /// Checks the running attempt for an expired deadline and for stalled uploads.
    pub(super) fn on_round_tick(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.expire_pauses(now, effects);
        let (step, paused) = (self.timeouts.step, self.paused());
        let Stage::Running(attempt) = &mut self.stage else { return };
        if now.millis >= attempt.deadline && !attempt.outlasts_deadline(now, &paused, self.timeouts)
        {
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
        let job = include_str!("../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
        let job = job.replace("[privacy]", "[privacy]\nsampling_rate = 1.0");
        let spec = JobSpec::from_toml(&format!("{job}\n[evaluation]\n")).unwrap();
        let limits = |records: u64, train: u64, max_computing: Option<u64>| {
            let timeouts =
                Timeouts { gather: 1, step: 1, train, resume: 1, rejoin: 1, max_computing };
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
