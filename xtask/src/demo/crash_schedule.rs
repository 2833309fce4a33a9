//! Schedules the demo's node crash and restart. This module does not act on processes.

/// The plan: one node is killed after about 40 % of the rounds and restarted after about 55 %.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrashPlan {
    /// The agency whose node is killed.
    pub victim: String,
    /// Numbers of finished rounds at which the node is killed (`kill_at`) and restarted (`restart_at`). Each holds the
    /// planned value until the action happens, and the actual value afterwards.
    pub kill_at: u32,
    pub restart_at: u32,
    /// The last action taken.
    pub done: Option<Action>,
}

/// An action on the chosen node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// SIGKILL the victim.
    Kill,
    /// Start it again.
    Restart,
}

impl CrashPlan {
    /// Plans a crash for these agencies, ordered by decreasing number of records, in a job of `rounds` rounds. Returns
    /// `None` if a round could not tolerate one dropout, or if there are too few rounds for the node to drop out and
    /// rejoin.
    ///
    /// The victim is the second smallest of at least five agencies, so that most of the data stays available.
    pub fn plan(agencies: &[String], rounds: u32) -> Option<Self> {
        if agencies.len() < 5 || rounds < 8 {
            return None;
        }
        let victim = agencies.iter().rev().nth(1)?.clone();
        let kill_at = rounds * 2 / 5;
        let restart_at = kill_at + (rounds * 3 / 20).max(1);
        Some(Self { victim, kill_at, restart_at, done: None })
    }

    /// Returns the action that is due after `finished` rounds, and advances the plan.
    pub fn due(&mut self, finished: u32) -> Option<Action> {
        let (action, at) = match self.done {
            None => (Action::Kill, &mut self.kill_at),
            Some(Action::Kill) => (Action::Restart, &mut self.restart_at),
            Some(Action::Restart) => return None,
        };
        if finished < *at {
            return None;
        }
        (*at, self.done) = (finished, Some(action));
        self.done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agencies(count: usize) -> Vec<String> {
        (0..count).map(|i| format!("a{i}")).collect()
    }

    #[test]
    fn kills_once_and_restarts_once() {
        let mut crash_plan = CrashPlan::plan(&agencies(10), 200).unwrap();
        assert_eq!(crash_plan.victim, "a8");
        let actions: Vec<_> =
            (0..=200).filter_map(|round| Some((round, crash_plan.due(round)?))).collect();
        assert_eq!(actions, [(80, Action::Kill), (110, Action::Restart)]);
        assert_eq!(crash_plan.done, Some(Action::Restart));
    }

    #[test]
    fn late_polling_still_returns_every_overdue_action() {
        let mut crash_plan = CrashPlan::plan(&agencies(5), 20).unwrap();
        assert_eq!(crash_plan.due(1), None);
        assert_eq!(crash_plan.due(19), Some(Action::Kill));
        assert_eq!((crash_plan.done, crash_plan.kill_at), (Some(Action::Kill), 19));
        assert_eq!(crash_plan.due(19), Some(Action::Restart));
        assert_eq!(crash_plan.due(20), None);
    }

    #[test]
    fn no_crash_is_planned_with_too_few_agencies_or_rounds() {
        assert_eq!(CrashPlan::plan(&agencies(4), 200), None);
        assert_eq!(CrashPlan::plan(&agencies(10), 7), None);
        let plan = CrashPlan::plan(&agencies(10), 8).unwrap();
        assert!(plan.kill_at < plan.restart_at && plan.restart_at < 8);
    }
}
