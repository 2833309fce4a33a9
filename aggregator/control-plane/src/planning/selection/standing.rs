//! What the aggregator and its clients know of standing sets, the only agencies with which a node approves jobs on a
//! dataset automatically. Each node keeps and enforces its own set.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::AutomaticLimits;
use tributary_job::spec::SecureAggregationSpec;
use tributary_job::{JobSpec, Plan};
use tributary_messages::{Diagnostic, note};
use tributary_store::Store;

use super::outside_largest_group;
use crate::catalogue::{self, Entry};
use crate::error::OperationError;
use crate::view::View;

/// A set of agencies that have all published that they approve small jobs with each other automatically.
#[derive(Debug, Clone)]
pub struct StandingSet {
    /// The agencies.
    pub agencies: BTreeSet<String>,
    limits: Vec<AutomaticLimits>,
}

impl StandingSet {
    /// Returns a set on which all of its members agree, according to the `entries` of one dataset.
    pub fn find(entries: &[&Entry]) -> Option<Self> {
        let published: BTreeMap<&str, AutomaticLimits> = published_limits(entries).collect();
        let agreed_on = |agencies: &BTreeSet<String>| {
            let accepts =
                |own: &&AutomaticLimits| own.agencies.is_empty() || own.agencies == *agencies;
            let members =
                agencies.iter().map(|name| published.get(name.as_str()).filter(accepts).cloned());
            Some(Self { agencies: agencies.clone(), limits: members.collect::<Option<_>>()? })
        };
        let fixed = published.values().map(|limits| &limits.agencies);
        let fixed = Vec::from_iter(fixed.filter(|agencies| !agencies.is_empty()));
        if fixed.is_empty() {
            agreed_on(&find_holders(entries))
        } else {
            fixed.into_iter().find_map(agreed_on)
        }
    }

    /// Whether all of the set's agencies approve a job of this size automatically.
    pub fn covers(&self, plan: &Plan) -> bool {
        self.limits.iter().all(|limits| limits.covers(plan))
    }
}

/// Makes every sum of a job need all of its agencies if they would then approve it automatically, and returns a note if
/// that changes the job. Thresholds other than the defaults stay as they are.
pub fn require_all_if_automatic(
    spec: &mut JobSpec,
    plan: &Plan,
    entries: &[Entry],
) -> Option<Diagnostic> {
    let (count, thresholds) = (plan.thresholds.n, &spec.secure_aggregation);
    let defaults = SecureAggregationSpec::for_agencies(spec.agencies.len());
    let has_defaults = thresholds.dropout_fraction == defaults.dropout_fraction;
    if spec.study.is_some() || spec.is_query() || plan.thresholds.u_min == count || !has_defaults {
        return None;
    }
    let set = StandingSet::find(&Vec::from_iter(entries))?;
    if set.agencies != spec.agencies.iter().cloned().collect() || !set.covers(plan) {
        return None;
    }
    spec.secure_aggregation.min_survivors = count;
    Some(note!(
        "all_agencies_required",
        "secure_aggregation.min_survivors = {count}, because the agencies approve a job automatically only if all of \
         them are in every sum"
    ))
}

/// Whether a job includes every agency that offers its dataset, connected or not. The submitter of such a job has not
/// chosen among them, so a node may take its agencies as the first standing set.
///
/// # Errors
/// If the store cannot be read.
pub async fn has_all_holders(store: &Store, spec: &JobSpec) -> Result<bool, OperationError> {
    let entries = catalogue::dataset_entries(&View::unrestricted(store), &spec.dataset).await?;
    let (entries, agencies) =
        (Vec::from_iter(&entries), BTreeSet::from_iter(spec.agencies.iter().cloned()));
    // A newcomer must not take a set from a job that the other agencies' stewards may deny.
    let has_other_set = published_limits(&entries)
        .any(|(_, own)| !own.agencies.is_empty() && own.agencies != agencies);
    Ok(!has_other_set && find_holders(&entries) == agencies)
}

fn published_limits<'a>(entries: &[&'a Entry]) -> impl Iterator<Item = (&'a str, AutomaticLimits)> {
    entries.iter().filter_map(|entry| Some((entry.agency(), entry.limits()?.automatic?)))
}

/// Returns the largest group that trusts each other. An agency without a card answers no query, so it counts only if no
/// agency has one.
fn find_holders(entries: &[&Entry]) -> BTreeSet<String> {
    let mut candidates = entries.to_vec();
    if entries.iter().any(|entry| entry.card.is_some()) {
        candidates.retain(|entry| entry.card.is_some());
    }
    let untrusted = outside_largest_group(&candidates, |_| true);
    let names = candidates.iter().map(|entry| entry.agency().to_owned());
    names.filter(|name| untrusted.iter().all(|omitted| omitted.agency != *name)).collect()
}
