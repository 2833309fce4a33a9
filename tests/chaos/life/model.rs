//! The harness's own model of a federation, from which it derives which agencies can answer a query.
//!
//! This module acts on no process, and shares no code with the programs.

use std::collections::BTreeMap;

/// The `min_survivors` of the preset `standard`.
pub(super) const REQUIRED_AGENCIES: usize = 5;

/// The largest number of members at a time.
pub(super) const MAX_AGENCIES: usize = 8;

/// The names of the founders. Later agencies add a number to one of them.
pub(super) const NAMES: [&str; 8] = ["cdc", "doe", "epa", "hhs", "nih", "nsf", "usda", "va"];

/// The state of every enrolled agency, by name.
pub(super) type States = BTreeMap<&'static str, AgencyState>;

/// The state of an agency's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Machine {
    Running,
    Killed,
    DiskLost,
}

/// What `doctor` says about a default query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted,
    WaitsForSteward,
    BudgetSpent,
    TrustsTooFew,
}

/// The decisions that an agency stores in its data directory, and that a restore takes back to those of the backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Decisions {
    /// The serial number of the key that is pinned for each other agency.
    pub(super) pins: BTreeMap<&'static str, u32>,
    /// The number in the name of the data steward.
    pub(super) steward: u32,
}

/// What the harness knows about an agency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AgencyState {
    /// The serial number of the agency's key, counted over all enrolments.
    pub(super) key: u32,
    pub(super) machine: Machine,
    pub(super) rows: u64,
    pub(super) decisions: Decisions,
    /// The latest verdict of `doctor`.
    pub(super) verdict: Verdict,
}

impl AgencyState {
    /// Whether the agency would answer a default query together with enough others.
    pub(super) fn can_answer(&self) -> bool {
        self.machine == Machine::Running && self.verdict != Verdict::BudgetSpent
    }
}

/// Whether `agency` has pinned the current key of `other`.
pub(super) fn trusts(states: &States, agency: &str, other: &str) -> bool {
    let pinned = states.get(agency).and_then(|state| state.decisions.pins.get(other));
    let current = states.get(other).map(|state| &state.key);
    agency == other || (pinned.is_some() && pinned == current)
}

/// Whether these agencies have all pinned each other.
pub(super) fn trust_each_other(states: &States, group: &[&str]) -> bool {
    group.iter().all(|agency| group.iter().all(|other| trusts(states, agency, other)))
}

/// Returns the size of the largest group that can answer, by trying every subset.
pub(super) fn largest_group(states: &States) -> usize {
    let able: Vec<&str> =
        states.iter().filter(|(_, state)| state.can_answer()).map(|(name, _)| *name).collect();
    let subset = |bits: u32| -> Vec<&str> {
        (0..).zip(&able).filter(|(i, _)| (bits >> i) & 1 == 1).map(|(_, name)| *name).collect()
    };
    let groups = (0..1 << able.len()).map(subset).filter(|group| trust_each_other(states, group));
    groups.map(|group| group.len()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_needs_running_nodes_with_budget_and_current_keys() {
        let pins: BTreeMap<_, _> = NAMES.into_iter().map(|name| (name, 1)).collect();
        let state = AgencyState {
            key: 1,
            machine: Machine::Running,
            rows: 0,
            decisions: Decisions { pins, steward: 0 },
            verdict: Verdict::Accepted,
        };
        let mut states: States = NAMES.into_iter().map(|name| (name, state.clone())).collect();
        assert_eq!(largest_group(&states), 8);
        states.get_mut("cdc").unwrap().key = 2;
        states.get_mut("doe").unwrap().machine = Machine::Killed;
        states.get_mut("epa").unwrap().verdict = Verdict::BudgetSpent;
        states.get_mut("hhs").unwrap().verdict = Verdict::WaitsForSteward;
        assert_eq!(largest_group(&states), 5);
        states.get_mut("nih").unwrap().decisions.pins.remove("va");
        assert_eq!(largest_group(&states), 4);
    }
}
