//! The standing set of a dataset: the only agencies with which this node approves a job automatically.
//!
//! The difference between two sums over overlapping sets of agencies describes the agencies that are in only one of them,
//! and those agencies never see the other job. If every node answers without review for a single set, any two such sums
//! have either the same honest agencies or none in common. This module uses no database or clock.

use std::collections::BTreeSet;

use tributary_job::{Job, JobSpec};

use super::Consent;

/// Returns the agencies of a job as a set.
pub fn agencies_of(spec: &JobSpec) -> BTreeSet<String> {
    spec.agencies.iter().cloned().collect()
}

/// Whether no sum of the job can be unmasked unless all of its agencies are in it.
pub fn needs_all_agencies(job: &Job) -> bool {
    let thresholds = job.plan().thresholds;
    thresholds.u_min >= thresholds.n
}

/// Formats a set of agencies for a message.
pub fn list(agencies: &BTreeSet<String>) -> String {
    Vec::from_iter(agencies.iter().map(String::as_str)).join(", ")
}

/// Describes how a job's agencies differ from the standing set, and what that can reveal. Returns `None` if they do not
/// differ, or if the dataset has no standing set.
pub fn describe_difference(consent: &Consent, spec: &JobSpec) -> Option<String> {
    let (standing, asked) = (consent.standing_sets.get(&spec.dataset)?, agencies_of(spec));
    let change = match (standing - &asked, &asked - standing) {
        (omitted, added) if omitted.is_empty() && added.is_empty() => return None,
        (omitted, added) if added.is_empty() => format!("leaves out {}", list(&omitted)),
        (omitted, added) if omitted.is_empty() => format!("adds {}", list(&added)),
        (omitted, added) => format!("leaves out {} and adds {}", list(&omitted), list(&added)),
    };
    Some(format!(
        "compared with the standing set of {}, the job {change}, so the difference of two results can reveal figures \
         of single agencies",
        spec.dataset
    ))
}

/// Returns why a job's agencies rule out its automatic approval, if they do.
pub(super) fn find_objection(
    consent: &Consent,
    spec: &JobSpec,
    needs_all_agencies: bool,
    has_periods: bool,
) -> Option<String> {
    if !needs_all_agencies {
        return Some(format!(
            "the job's sums may lack an agency, and automatic approval needs secure_aggregation.min_survivors = {}",
            spec.agencies.len()
        ));
    }
    // Each agency would read its own open periods, so a second job on the common ones would isolate the rest.
    if has_periods && spec.periods.is_empty() {
        return Some(
            "the job names no periods, so its agencies may read different ones".to_owned(),
        );
    }
    if !consent.standing_sets.contains_key(&spec.dataset) {
        return Some(format!(
            "{} has no standing set of agencies yet, and only a data steward can make those of this job that set",
            spec.dataset
        ));
    }
    describe_difference(consent, spec)
}
