//! Schedules a scenario's crashes and restarts in an unmasked simulation, using only round numbers. In contrast,
//! [`super::super::lifecycle`] also counts the protocol frames that each node sends within a round.

use crate::conditions::Fault;

/// The state of a scenario's scheduled crashes and restarts.
pub struct Faults {
    all: Vec<ScheduledFault>,
    /// Time that the job has spent waiting for crashed agencies, counted in rounds. An agency restarts once
    /// `round + waited_rounds` reaches its fault's `to_round`.
    waited_rounds: u32,
}

struct ScheduledFault {
    agency: usize,
    /// The first round in which the agency can crash. It crashes only when it is in a round's cohort.
    from: u32,
    /// The fault's `to_round`, or `None` if the agency never restarts.
    to: Option<u32>,
    stage: Stage,
}

#[derive(PartialEq, Eq)]
enum Stage {
    Pending,
    Down,
    Recovered,
}

impl Faults {
    /// Schedules validated faults. Faults of unknown agencies are ignored.
    pub fn new(faults: &[Fault], agencies: &[String]) -> Self {
        let scheduled = |fault: &Fault| {
            let agency = agencies.iter().position(|name| *name == fault.agency)?;
            let (from, to) = (fault.from_round, fault.to_round);
            Some(ScheduledFault { agency, from, to, stage: Stage::Pending })
        };
        Self { all: faults.iter().filter_map(scheduled).collect(), waited_rounds: 0 }
    }

    /// Marks the crashed agencies whose restart is due by this round as recovered, and returns them.
    pub fn restarting_agencies(&mut self, round: u32) -> Vec<usize> {
        self.restart_due(round + self.waited_rounds)
    }

    /// Returns the agencies that are down.
    pub fn crashed(&self) -> Vec<usize> {
        let down = self.all.iter().filter(|fault| fault.stage == Stage::Down);
        down.map(|fault| fault.agency).collect()
    }

    /// Marks the cohort members that crash during this round as down, and returns them.
    pub fn crashing_agencies(&mut self, round: u32, cohort: &[usize]) -> Vec<usize> {
        let due = |fault: &&mut ScheduledFault| {
            fault.stage == Stage::Pending && round >= fault.from && cohort.contains(&fault.agency)
        };
        let crashing = self.all.iter_mut().filter(due).map(|fault| {
            fault.stage = Stage::Down;
            fault.agency
        });
        crashing.collect()
    }

    /// Records that the job has waited one more round for crashed agencies.
    ///
    /// # Errors
    /// If no crashed agency will restart.
    pub fn wait(&mut self, round: u32) -> Result<(), String> {
        self.waited_rounds += 1;
        let will_restart =
            |fault: &ScheduledFault| fault.stage == Stage::Down && fault.to.is_some();
        if self.all.iter().any(will_restart) {
            Ok(())
        } else {
            Err(format!(
                "round {round}: too few agencies are available, and no crashed agency will restart"
            ))
        }
    }

    fn restart_due(&mut self, now: u32) -> Vec<usize> {
        let due = |fault: &&mut ScheduledFault| {
            fault.stage == Stage::Down && fault.to.is_some_and(|to| now >= to)
        };
        let restarted = self.all.iter_mut().filter(due).map(|fault| {
            fault.stage = Stage::Recovered;
            fault.agency
        });
        restarted.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agency_crashes_and_restarts_on_schedule() {
        let fault = Fault { agency: "b".into(), from_round: 2, to_round: Some(4) };
        let mut faults = Faults::new(&[fault], &["a".to_owned(), "b".to_owned()]);
        assert!(
            faults.crashing_agencies(1, &[0, 1]).is_empty()
                && faults.crashing_agencies(2, &[0]).is_empty()
        );
        assert_eq!((faults.crashing_agencies(2, &[0, 1]), faults.crashed()), (vec![1], vec![1]));
        assert!(faults.restarting_agencies(3).is_empty());
        assert_eq!((faults.restarting_agencies(4), faults.crashed()), (vec![1], vec![]));
    }

    #[test]
    fn waiting_job_fails_only_if_no_agency_will_restart() {
        let fault = |to_round| Fault { agency: "a".into(), from_round: 0, to_round };
        let mut faults = Faults::new(&[fault(Some(2))], &["a".to_owned()]);
        faults.crashing_agencies(0, &[0]);
        faults.wait(0).unwrap();
        assert!(faults.restarting_agencies(0).is_empty());
        faults.wait(0).unwrap();
        assert_eq!(faults.restarting_agencies(0), [0]);
        let mut permanent_crash = Faults::new(&[fault(None)], &["a".to_owned()]);
        permanent_crash.crashing_agencies(0, &[0]);
        assert!(permanent_crash.wait(0).unwrap_err().contains("no crashed agency will restart"));
    }
}
