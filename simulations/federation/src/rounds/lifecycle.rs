//! Schedules the crashes and restarts of a scenario's faults.
//!
//! This module uses only round numbers and frame counts, never the frames' contents.

use crate::conditions::Fault;

/// Tracks the scheduled faults and each node's progress in the current round.
#[derive(Debug)]
pub struct Lifecycle {
    faults: Vec<ScheduledFault>,
    /// The number of protocol frames that each node sent in the running round.
    sent: Vec<usize>,
    round: Option<u32>,
}

#[derive(Debug)]
struct ScheduledFault {
    node: usize,
    from: u32,
    to: Option<u32>,
    stage: Stage,
    /// Time that the job has spent waiting since this crash, counted in rounds. It counts towards the scheduled restart,
    /// because the round number does not advance while the job waits.
    rounds_waited: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Pending,
    Down,
    Recovered,
}

impl Lifecycle {
    /// Schedules validated faults. Faults of unknown agencies are ignored.
    pub fn new(faults: &[Fault], agencies: &[String]) -> Self {
        let scheduled = |fault: &Fault| {
            let node = agencies.iter().position(|a| *a == fault.agency)?;
            Some(ScheduledFault {
                node,
                from: fault.from_round,
                to: fault.to_round,
                stage: Stage::Pending,
                rounds_waited: 0,
            })
        };
        Self {
            faults: faults.iter().filter_map(scheduled).collect(),
            sent: vec![0; agencies.len()],
            round: None,
        }
    }

    /// Records that a node sent `frames` protocol frames in `round`. `running` is whether that round is in progress.
    /// Frames between rounds are not counted.
    pub fn sent(&mut self, node: usize, round: u32, running: bool, frames: usize) {
        self.enter(round, running);
        if let (true, Some(count)) = (running, self.sent.get_mut(node)) {
            *count += frames;
        }
    }

    /// Returns the nodes that crash now: those whose fault has reached its `from_round`, and that have sent at least
    /// one frame in the running round and have incoming frames waiting.
    pub fn crashing_nodes(
        &mut self,
        round: u32,
        running: bool,
        has_frames: impl Fn(usize) -> bool,
    ) -> Vec<usize> {
        self.enter(round, running);
        let mut nodes = Vec::new();
        for fault in &mut self.faults {
            let has_sent_frame = self.sent.get(fault.node).is_some_and(|count| *count > 0);
            let due = fault.stage == Stage::Pending && running && round >= fault.from;
            if due && has_sent_frame && has_frames(fault.node) {
                fault.stage = Stage::Down;
                nodes.push(fault.node);
            }
        }
        nodes
    }

    /// Records that the job has waited for crashed agencies, which brings each scheduled restart one round closer.
    pub fn wait(&mut self) {
        for fault in self.faults.iter_mut().filter(|fault| fault.stage == Stage::Down) {
            fault.rounds_waited += 1;
        }
    }

    /// Returns the nodes that restart now, early enough to be invited to their fault's `to_round`.
    pub fn restarting_nodes(&mut self, round: u32) -> Vec<usize> {
        let mut nodes = Vec::new();
        for fault in &mut self.faults {
            let due = fault.to.is_some_and(|to| round + fault.rounds_waited + 1 >= to);
            if fault.stage == Stage::Down && due {
                fault.stage = Stage::Recovered;
                nodes.push(fault.node);
            }
        }
        nodes
    }

    /// Resets the frame counts when a round starts or ends.
    fn enter(&mut self, round: u32, running: bool) {
        let running_round = running.then_some(round);
        if self.round != running_round {
            self.round = running_round;
            self.sent.fill(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_during_one_outage_does_not_shorten_the_next() {
        let fault = |from_round, to_round| Fault {
            agency: "a".into(),
            from_round,
            to_round: Some(to_round),
        };
        let mut lifecycle = Lifecycle::new(&[fault(1, 3), fault(5, 8)], &["a".to_owned()]);
        lifecycle.sent(0, 1, true, 1);
        assert_eq!(lifecycle.crashing_nodes(1, true, |_| true), [0]);
        lifecycle.wait();
        assert_eq!(lifecycle.restarting_nodes(1), [0]);

        lifecycle.sent(0, 5, true, 1);
        assert_eq!(lifecycle.crashing_nodes(5, true, |_| true), [0]);
        assert!(lifecycle.restarting_nodes(6).is_empty());
        assert_eq!(lifecycle.restarting_nodes(7), [0]);
    }

    #[test]
    fn node_crashes_after_its_first_frame_and_restarts_on_schedule() {
        let fault = Fault { agency: "b".into(), from_round: 2, to_round: Some(4) };
        let mut lifecycle = Lifecycle::new(&[fault], &["a".to_owned(), "b".to_owned()]);
        let always_has_frames = |_| true;
        lifecycle.sent(1, 1, true, 3);
        assert!(
            lifecycle.crashing_nodes(1, true, always_has_frames).is_empty(),
            "the fault's round has not begun"
        );
        assert!(
            lifecycle.crashing_nodes(2, true, always_has_frames).is_empty(),
            "the node has not sent a frame in this round yet"
        );
        lifecycle.sent(1, 2, true, 1);
        assert!(
            lifecycle.crashing_nodes(2, true, |_| false).is_empty(),
            "no frames are waiting for the node"
        );
        assert_eq!(lifecycle.crashing_nodes(2, true, always_has_frames), [1]);
        assert!(
            lifecycle.crashing_nodes(2, true, always_has_frames).is_empty(),
            "a node crashes only once per fault"
        );
        assert!(lifecycle.restarting_nodes(2).is_empty());
        assert_eq!(lifecycle.restarting_nodes(3), [1]);
        assert!(lifecycle.restarting_nodes(4).is_empty());
    }

    #[test]
    fn node_restarts_while_the_job_waits_for_it() {
        let fault = Fault { agency: "a".into(), from_round: 2, to_round: Some(5) };
        let mut lifecycle = Lifecycle::new(&[fault], &["a".to_owned()]);
        lifecycle.sent(0, 2, true, 1);
        assert_eq!(lifecycle.crashing_nodes(2, true, |_| true), [0]);
        lifecycle.wait();
        assert!(lifecycle.restarting_nodes(2).is_empty());
        lifecycle.wait();
        assert_eq!(lifecycle.restarting_nodes(2), [0]);
    }

    #[test]
    fn node_without_to_round_never_restarts() {
        let fault = Fault { agency: "a".into(), from_round: 0, to_round: None };
        let mut lifecycle = Lifecycle::new(&[fault], &["a".to_owned()]);
        lifecycle.sent(0, 0, true, 1);
        assert_eq!(lifecycle.crashing_nodes(0, true, |_| true), [0]);
        assert!(lifecycle.restarting_nodes(99).is_empty());
    }
}
