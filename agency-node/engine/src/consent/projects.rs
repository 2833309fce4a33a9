//! Decides whether this agency has joined a project, and whether the project covers a job or study that names it.
//!
//! An agency joins with one dataset by approving the project's charter, in the same way as a study. Joining authorises
//! no job; it is an additional requirement. Only the aggregator knows which users are members.

use time::OffsetDateTime;
use tributary_job::catalogue::Study;

use super::Consent;
use super::error::VersionError;
use super::judge::{Case, Verdict};
use super::studies::{Standing, StudyCase, standing};
use crate::book::project_key;
use crate::policy;

/// The agency, dataset and time for which membership is checked.
struct Here<'a> {
    agency: &'a str,
    dataset: &'a str,
    now: Option<OffsetDateTime>,
    dataset_version: &'a dyn Fn() -> Result<String, VersionError>,
}

/// Returns a project's charters for a dataset, with their hashes. A node accepts only one.
pub fn charters<'a>(
    consent: &'a Consent,
    project: &str,
    dataset: &str,
) -> Vec<(&'a String, &'a Study)> {
    let is_it = |(_, study): &(&String, &Study)| {
        study.charter_of() == Some(project) && study.dataset == dataset
    };
    consent.studies.iter().filter(is_it).collect()
}

/// Checks a job against the project that it names.
///
/// # Errors
/// Returns the verdict if the job may not run now, regardless of its own approvals.
pub(super) fn admit(
    policy: &policy::Approval,
    consent: &Consent,
    case: &Case<'_>,
) -> Result<(), Verdict> {
    let Some(project) = &case.spec.project else { return Ok(()) };
    let Case { agency, now, dataset_version, spec, .. } = *case;
    let dataset = spec.dataset.as_str();
    let outside = |why: String| Err(Verdict::Outside(format!("the job's project {project} {why}")));
    let here = Here { agency, dataset, now, dataset_version };
    let Some((charter, stands)) = membership(policy, consent, project, &here) else {
        return outside(format!("is not known here with the dataset {dataset}, or ended long ago"));
    };
    let waits = match stands {
        Standing::Approved { .. } => None,
        Standing::Waits(why) => Some(Verdict::Waits(format!("project {project}: {why}"))),
        Standing::Unreadable { why, .. } => Some(Verdict::Unreadable(why)),
        Standing::Refused(why) | Standing::Excluded(why) => {
            return outside(format!("is not joined: {why}"));
        }
        Standing::Over(why) => return outside(format!("is over: {why}")),
    };
    let is_out = |agency: &&String| !charter.agencies.contains(agency);
    if let Some(other) = spec.agencies.iter().find(is_out).filter(|_| !charter.agencies.is_empty())
    {
        return outside(format!("does not include {other}, which the job names"));
    }
    if !spec.privacy.mode.is_private() {
        let why = "has an epsilon limit, which a job without differential privacy cannot meet";
        return outside(why.to_owned());
    }
    let committed = (case.of_study)(&project_key(project));
    if let Some(committed) = committed.filter(|committed| *committed > charter.epsilon) {
        return outside(format!(
            "may spend epsilon {} of the budget of {dataset}; with this job it would come to {committed:.3}",
            charter.epsilon
        ));
    }
    waits.map_or(Ok(()), Err)
}

/// Returns the status that a study's project, or its lack of one, imposes on it, or `None` if there is no restriction.
pub(super) fn against(
    policy: &policy::Approval,
    consent: &Consent,
    case: &StudyCase<'_>,
) -> Option<Standing> {
    let StudyCase { agency, now, dataset_version, study, .. } = *case;
    let Some(project) = &study.project else {
        let why = "it names no project, and the policy requires one (`approval.project_required`)";
        return policy.project_required.then(|| Standing::Refused(why.to_owned()));
    };
    if study.charter {
        return None;
    }
    let here = Here { agency, dataset: &study.dataset, now, dataset_version };
    let said = |why: &str| format!("its project {project}: {why}");
    Some(match membership(policy, consent, project, &here).map(|(_, stands)| stands) {
        Some(Standing::Approved { .. } | Standing::Unreadable { .. }) => return None,
        // The project's charter may still arrive.
        None => Standing::Waits(said("the aggregator has not offered it")),
        Some(Standing::Waits(why)) => Standing::Waits(said(&why)),
        Some(Standing::Refused(why) | Standing::Excluded(why) | Standing::Over(why)) => {
            Standing::Refused(said(&why))
        }
    })
}

/// Returns a project's charter and its status. If there are several, the most restrictive status wins, so an approval
/// cannot override a refusal.
fn membership<'a>(
    policy: &policy::Approval,
    consent: &'a Consent,
    project: &str,
    here: &Here<'_>,
) -> Option<(&'a Study, Standing)> {
    let Here { agency, dataset, now, dataset_version } = *here;
    let all = charters(consent, project, dataset).into_iter().map(|(hash, study)| {
        let terms = &Ok(None);
        let case =
            StudyCase { agency, hash, study, terms, now, dataset_version, with_networks: false };
        (study, standing(policy, consent, &case))
    });
    all.max_by_key(|(_, stands)| match stands {
        Standing::Approved { .. } => 0,
        Standing::Unreadable { .. } => 1,
        Standing::Waits(_) => 2,
        Standing::Refused(_) | Standing::Excluded(_) | Standing::Over(_) => 3,
    })
}
