//! Finds the largest group of agencies that have pinned each other's keys.
//!
//! This is a maximum independent set in the graph of distrust, found by branch and bound. An agency whose node does not
//! publish its pins is assumed to trust all others.

use std::collections::BTreeMap;

use super::{OmissionCause, OmittedAgency};
use crate::catalogue::Entry;
use crate::jobs::omitted_settings::short_list;

/// The number of pairs of agencies after which the search returns the best group so far. The first group that it finds
/// is the greedy one. Newcomers need a few branches each, so only arbitrary patterns of pins reach this limit.
const MAX_PAIRS_EXAMINED: usize = 20_000_000;

/// Selects the largest group that trusts each other among the candidates that `is_available` accepts, and returns every
/// candidate that cannot join it. Of equally large groups, the one with the most declared records is selected.
pub fn outside_largest_group(
    candidates: &[&Entry],
    is_available: impl Fn(&Entry) -> bool,
) -> Vec<OmittedAgency> {
    let available: Vec<&Entry> =
        candidates.iter().copied().filter(|entry| is_available(entry)).collect();
    let group: Vec<&Entry> = largest_group(&available).into_iter().map(|i| available[i]).collect();
    candidates.iter().filter_map(|entry| omission(entry, &group)).collect()
}

/// Explains why an agency cannot join a group, or returns `None` if it can.
fn omission(entry: &Entry, group: &[&Entry]) -> Option<OmittedAgency> {
    let members_where = |keep: &dyn Fn(&Entry) -> bool| -> Vec<&str> {
        group.iter().filter(|member| keep(member)).map(|member| member.agency()).collect()
    };
    let doubting = members_where(&|member| member.distrusts(entry.agency()));
    let doubted = members_where(&|member| entry.distrusts(member.agency()));
    if doubting.is_empty() && doubted.is_empty() {
        return None;
    }
    let mut problems = Vec::from_iter(entry.absence().map(str::to_owned));
    if !doubting.is_empty() {
        problems.push(format!("its key is not pinned at {}", short_list(&doubting)));
    }
    if !doubted.is_empty() {
        let keys = if doubted.len() == 1 { "key" } else { "keys" };
        problems.push(format!("it has not pinned the {keys} of {}", short_list(&doubted)));
    }
    Some(OmittedAgency {
        cause: OmissionCause::Untrusted,
        ..OmittedAgency::new(entry.agency(), problems.join(", and "))
    })
}

/// Returns the indices of the group's members.
fn largest_group(entries: &[&Entry]) -> Vec<usize> {
    let index: BTreeMap<&str, usize> =
        entries.iter().enumerate().map(|(i, entry)| (entry.agency(), i)).collect();
    let mut conflicts = vec![vec![false; entries.len()]; entries.len()];
    for (i, entry) in entries.iter().enumerate() {
        let others = entry.report.untrusted.iter().filter_map(|name| index.get(name.as_str()));
        for &j in others.filter(|j| **j != i) {
            (conflicts[i][j], conflicts[j][i]) = (true, true);
        }
    }
    let merit = |group: &[usize]| {
        let records = group.iter().map(|i| entries[*i].report.declared_records);
        (group.len(), records.fold(0, u64::saturating_add))
    };
    let (mut best, mut pairs_examined) = (Vec::new(), 0);
    let mut branches = vec![(0..entries.len()).collect::<Vec<usize>>()];
    while let Some(mut group) = branches.pop() {
        if pairs_examined > MAX_PAIRS_EXAMINED && !best.is_empty() {
            break;
        }
        if merit(&group) <= merit(&best) {
            continue;
        }
        pairs_examined += group.len() * group.len();
        let degree = |i: &usize| (group.iter().filter(|j| conflicts[*i][**j]).count(), *i);
        let Some((1.., disputed)) = group.iter().map(degree).max() else {
            best = group;
            continue;
        };
        // Either the agency with the most conflicts stays and its opponents leave, or it leaves. The latter is tried
        // first.
        branches.push(group.iter().copied().filter(|j| !conflicts[disputed][*j]).collect());
        group.retain(|i| *i != disputed);
        branches.push(group);
    }
    best
}
