//! Decides whether this agency has joined a project, and whether the project covers a job or study that names it.
//!
//! An agency joins separately for each dataset, by approving the project's charter (its epsilon limit, end date and
//! agencies), which is stored and approved like a study (a data access request). Joining authorises no job: it is
//! required in addition to the job's own approval. Only the aggregator knows which users are members of the project.

use time::OffsetDateTime;
use tributary_catalogue::Study;

use super::Consent;
use super::error::VersionError;
use super::judge::{JobCase, Verdict};
use super::studies::{StudyCase, StudyStatus, study_status};
use crate::budget_ledger::project_key;
use crate::policy;

/// The agency, dataset and time for which the agency's membership of a project is checked.
struct MembershipContext<'a> {
    agency: &'a str,
    dataset: &'a str,
    now: Option<OffsetDateTime>,
    dataset_version: &'a dyn Fn() -> Result<String, VersionError>,
}

/// Returns a project's charters for a dataset, with their hashes. A node accepts only one charter per project and
/// dataset.
pub fn charters<'a>(
    consent: &'a Consent,
    project: &str,
    dataset: &str,
) -> Vec<(&'a String, &'a Study)> {
    let is_charter = |(_, study): &(&String, &Study)| {
        study.charter_project() == Some(project) && study.dataset == dataset
    };
    consent.studies.iter().filter(is_charter).collect()
}

/// Checks a job against the project that it names.
///
/// # Errors
/// Returns a verdict if the project prevents the job from running now, even if the job itself is approved.
pub(super) fn check_job(
    policy: &policy::Approval,
    consent: &Consent,
    case: &JobCase<'_>,
) -> Result<(), Verdict> {
    let Some(project) = &case.spec.project else { return Ok(()) };
    let JobCase { agency, now, dataset_version, spec, .. } = *case;
    let dataset = spec.dataset.as_str();
    let reject = |reason: String| {
        Err(Verdict::OutsideProject(format!("the job's project {project} {reason}")))
    };
    let context = MembershipContext { agency, dataset, now, dataset_version };
    let Some((charter, status)) = membership(policy, consent, project, &context) else {
        return reject(format!(
            "is unknown to this node for the dataset {dataset}, or ended long ago"
        ));
    };
    let waiting_verdict = match status {
        StudyStatus::Approved { .. } => None,
        StudyStatus::Pending(reason) => {
            Some(Verdict::Pending(format!("project {project}: {reason}")))
        }
        StudyStatus::Unreadable { why: reason, .. } => Some(Verdict::Unreadable(reason)),
        StudyStatus::Refused(reason) | StudyStatus::Excluded(reason) => {
            return reject(format!("has not been joined by this agency: {reason}"));
        }
        StudyStatus::Expired(reason) => return reject(format!("has expired: {reason}")),
    };
    // A charter with an empty list of agencies admits every agency.
    let is_outside_project = |agency: &&String| !charter.agencies.contains(agency);
    if let Some(other) =
        spec.agencies.iter().find(is_outside_project).filter(|_| !charter.agencies.is_empty())
    {
        return reject(format!("does not include {other}, which the job names"));
    }
    if !spec.privacy.mode.is_private() {
        let reason = "has an epsilon limit, which a job without differential privacy cannot meet";
        return reject(reason.to_owned());
    }
    // `committed` is the epsilon that the project's jobs, including this one, have been charged or have reserved in
    // this dataset's budget, or `None` if the job is already in the budget ledger.
    let committed = (case.study_epsilon)(&project_key(project));
    if let Some(committed) = committed.filter(|committed| *committed > charter.epsilon) {
        return reject(format!(
            "may spend epsilon {} of the budget of {dataset}; with this job the total would come to {committed:.3}",
            charter.epsilon
        ));
    }
    waiting_verdict.map_or(Ok(()), Err)
}

/// Returns the status that overrides a study's own status if the agency has not joined the study's project, or if the
/// policy requires a project and the study names none. Returns `None` if the project does not restrict the study.
pub(super) fn study_restriction(
    policy: &policy::Approval,
    consent: &Consent,
    case: &StudyCase<'_>,
) -> Option<StudyStatus> {
    let StudyCase { agency, now, dataset_version, study, .. } = *case;
    let Some(project) = &study.project else {
        let reason =
            "the study names no project, but the policy requires one (`approval.project_required`)";
        return policy.project_required.then(|| StudyStatus::Refused(reason.to_owned()));
    };
    if study.charter {
        return None;
    }
    let context = MembershipContext { agency, dataset: &study.dataset, now, dataset_version };
    let describe = |reason: &str| format!("the study's project {project}: {reason}");
    Some(match membership(policy, consent, project, &context).map(|(_, status)| status) {
        Some(StudyStatus::Approved { .. } | StudyStatus::Unreadable { .. }) => return None,
        // The project's charter may still arrive.
        None => StudyStatus::Pending(describe(
            "the aggregator has not offered this project to the node",
        )),
        Some(StudyStatus::Pending(reason)) => StudyStatus::Pending(describe(&reason)),
        Some(
            StudyStatus::Refused(reason)
            | StudyStatus::Excluded(reason)
            | StudyStatus::Expired(reason),
        ) => StudyStatus::Refused(describe(&reason)),
    })
}

/// Returns a project's charter and its status. If several charters are stored for the project and dataset, although the
/// node accepts only one, the most restrictive status wins, so an approval cannot override a refusal.
fn membership<'a>(
    policy: &policy::Approval,
    consent: &'a Consent,
    project: &str,
    context: &MembershipContext<'_>,
) -> Option<(&'a Study, StudyStatus)> {
    let MembershipContext { agency, dataset, now, dataset_version } = *context;
    let statuses = charters(consent, project, dataset).into_iter().map(|(hash, study)| {
        // The dataset's terms of use do not apply to a charter.
        let terms = &Ok(None);
        let case =
            StudyCase { agency, hash, study, terms, now, dataset_version, with_networks: false };
        (study, study_status(policy, consent, &case))
    });
    statuses.max_by_key(|(_, status)| match status {
        StudyStatus::Approved { .. } => 0,
        StudyStatus::Unreadable { .. } => 1,
        StudyStatus::Pending(_) => 2,
        StudyStatus::Refused(_) | StudyStatus::Excluded(_) | StudyStatus::Expired(_) => 3,
    })
}
