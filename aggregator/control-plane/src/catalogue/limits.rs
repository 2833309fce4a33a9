//! The policy limits that agencies publish in the catalogue: their visibility to each user, and their text form.
//!
//! A dataset's remaining privacy budget falls with every job, so it would reveal when another project runs jobs and how
//! much it spends. The remaining budget is therefore withheld from a user if a project that this user cannot see may
//! use the same budget.

use std::collections::BTreeMap;

use tributary_catalogue::{Budget, Limits, PublishedPolicy};
use tributary_store::StoreError;

use crate::project_file::Project;
use crate::view::View;

/// The key of the one limit that every agency publishes.
pub(super) const COLLUDERS_KEY: &str = "unreviewed_colluders";

/// The published policy limits that one user may see.
#[derive(Debug, Default)]
pub(super) struct VisibleLimits {
    /// What each agency publishes.
    published: BTreeMap<String, PublishedPolicy>,
    /// The projects that are hidden from the user.
    unseen_projects: Vec<Project>,
}

/// Re-encodes a node's published limits, dropping unknown fields and any dataset whose limits are invalid. Returns
/// `None` if neither a dataset nor pinned keys remain.
pub fn normalise(json: &[u8]) -> Option<String> {
    let published = PublishedPolicy::from_json(json);
    (published != PublishedPolicy::default()).then(|| published.to_json())
}

impl VisibleLimits {
    /// Loads the limits for a view. Only users with a role see limits, even if the catalogue is public.
    pub(super) async fn read(view: &View) -> Result<Self, StoreError> {
        if view.is_anonymous() {
            return Ok(Self::default());
        }
        let parse = |(agency, json): (String, String)| {
            (agency, PublishedPolicy::from_json(json.as_bytes()))
        };
        let published = view.store().limits().await?.into_iter().map(parse).collect();
        // Read the projects after the limits, so that every project that has spent budget is included.
        Ok(Self { published, unseen_projects: view.unseen_projects().await? })
    }

    /// Returns the agencies whose keys `agency` would refuse. `fingerprints` has the key of each candidate.
    pub(super) fn untrusted<'a>(
        &self,
        agency: &str,
        fingerprints: &'a BTreeMap<String, String>,
    ) -> Vec<&'a str> {
        let peers = self.published.get(agency).and_then(|published| published.peers.as_ref());
        let Some(peers) = peers else { return Vec::new() };
        let untrusted = fingerprints
            .iter()
            .filter(|(other, key)| *other != agency && !peers.trusts(other, key));
        untrusted.map(|(other, _)| other.as_str()).collect()
    }

    /// The limits of one dataset as JSON. If the agency publishes none, the object has only `unreviewed_colluders`.
    /// `visible` has the agencies whose offer of the dataset the user may see.
    pub(super) fn json_for_dataset(
        &self,
        agency: &str,
        dataset: &str,
        visible: &BTreeMap<String, String>,
    ) -> Option<Vec<u8>> {
        let published = self.published.get(agency)?;
        let Some(mut limits) = published.limits.get(dataset).cloned() else {
            // Every job tolerates one colluder.
            let count =
                Some(published.peers.as_ref()?.unreviewed_colluders).filter(|count| *count > 1)?;
            return Some(serde_json::json!({ COLLUDERS_KEY: count }).to_string().into_bytes());
        };
        if let Some(automatic) = &mut limits.automatic {
            // A member that no longer offers the dataset stays listed, because the node still requires it.
            let may_hide = |member: &str| {
                self.unseen_projects.iter().any(|project| project.covers(member, dataset))
            };
            automatic.agencies.retain(|member| visible.contains_key(member) || !may_hide(member));
        }
        if let Some(Budget { remaining, .. }) = &mut limits.budget {
            // The limits do not say which datasets share a budget, so assume that a shared budget may be spent through
            // any of the agency's datasets.
            let is_shared = remaining.is_some_and(|remaining| remaining.is_shared);
            let may_use_budget = |project: &Project| {
                let mut datasets = project.datasets.iter();
                datasets.any(|project_dataset| {
                    (is_shared || project_dataset == dataset)
                        && project.covers(agency, project_dataset)
                })
            };
            if self.unseen_projects.iter().any(may_use_budget) {
                *remaining = None;
                limits.periods.clear();
            }
        }
        Some(limits.to_json().into_bytes())
    }
}

/// Formats the limits as pairs of a label and a human-readable line.
pub fn describe_limits(limits: &Limits) -> Vec<(&'static str, String)> {
    let mut lines = vec![("limits", summary(limits))];
    if !limits.allows_dataset {
        return lines;
    }
    let list =
        |words: &[String]| if words.is_empty() { "none".to_owned() } else { words.join(", ") };
    let mut allowed = vec![
        format!("modes {}", list(&limits.modes)),
        format!("models {}", list(&limits.model_families)),
        format!("operations {}", list(&limits.operations)),
    ];
    allowed.extend(limits.exact_analyses.then(|| "analyses without noise".to_owned()));
    allowed.extend(limits.agency_effects.then(|| "regressions with a term per agency".to_owned()));
    allowed
        .extend(limits.project_required.then(|| "only jobs that belong to a project".to_owned()));
    lines.push(("allows", allowed.join("; ")));
    lines.extend(limits.automatic.as_ref().map(|automatic| {
        let agencies = match Vec::from_iter(automatic.agencies.iter().cloned()) {
            names if names.is_empty() => "all agencies".to_owned(),
            names => names.join(", "),
        };
        let (operations, epsilon) = (list(&automatic.operations), automatic.max_epsilon);
        ("automatic", format!("{operations} up to epsilon {epsilon}, with {agencies} in the sum"))
    }));
    let Limits { max_parameters, max_local_epochs, max_cells, .. } = limits;
    let sizes = format!(
        "at most {max_parameters} parameters, {max_local_epochs} local epochs, {max_cells} sums per query"
    );
    lines.push(("sizes", sizes));
    lines.extend(limits.capacity.map(|capacity| {
        let (memory, disk) = (capacity.memory_mib, capacity.prepared_mib.unwrap_or(0));
        ("capacity", format!("{memory} MiB of memory, and {disk} MiB of disk for prepared records"))
    }));
    let (colluders, percent) = (limits.min_colluders, limits.min_corrupt_fraction * 100.0);
    lines.push((
        "colluders",
        format!(
            "a job must tolerate collusion by at least {colluders} of its agencies, and by at least {percent:.0} % of them"
        ),
    ));
    if limits.unreviewed_colluders > colluders {
        let count = limits.unreviewed_colluders;
        let text =
            format!("a job that tolerates fewer than {count} colluders waits for a data steward");
        lines.push(("review", text));
    }
    if let Some(Budget { epsilon, delta, .. }) = limits.budget {
        let epsilon_per_year = limits.max_epsilon_per_year;
        lines.push((
            "budget",
            format!(
                "epsilon {epsilon} at delta {delta:e}, at most epsilon {epsilon_per_year} per year"
            ),
        ));
    }
    lines.extend(
        describe_remaining_budget(limits).map(|remaining_budget| ("remaining", remaining_budget)),
    );
    lines
}

/// Summarises in one line the limits that jobs most often exceed: epsilon, delta, rounds and the minimum number of
/// agencies in a sum.
pub fn summary(limits: &Limits) -> String {
    if !limits.allows_dataset {
        return "the policy allows no job on this dataset".to_owned();
    }
    let Limits { max_epsilon_per_job, max_delta, max_rounds, min_survivors, .. } = limits;
    format!(
        "at most epsilon {max_epsilon_per_job}, delta {max_delta:e} and {max_rounds} rounds per job; sums over at least \
         {min_survivors} agencies"
    )
}

/// Describes the remaining budget, if it is visible to the user.
pub fn describe_remaining_budget(limits: &Limits) -> Option<String> {
    let budget = limits.budget?;
    let remaining_budget = budget.remaining?;
    if !limits.periods.is_empty() {
        let shares = limits
            .periods
            .iter()
            .map(|(period, left)| format!("{:.1} % for {period}", left.share * 100.0));
        return Some(shares.collect::<Vec<_>>().join(", "));
    }
    let mut text = format!("{:.1} % of the budget", remaining_budget.share * 100.0);
    if let Some(epsilon) = budget.epsilon_of_share(remaining_budget.share) {
        text += &format!(", enough for one job of about epsilon {epsilon:.2}");
    }
    if remaining_budget.unreserved_share < remaining_budget.share {
        let reserved = (remaining_budget.share - remaining_budget.unreserved_share) * 100.0;
        text += &format!("; running jobs have reserved {reserved:.1} % of the whole budget");
    }
    Some(text)
}
