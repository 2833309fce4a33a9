//! Lists pending requests, and why each is waiting. A pending request is an undecided study, or a job that the
//! aggregator has offered to this node, that has not ended, and that either has not started or needs approval again.

use std::fmt;

use serde::Serialize;
use time::format_description::well_known::Rfc3339;

use crate::commands::requests::studies::{self, OfferedStudy};
use crate::commands::support::context::CommandContext;
use crate::consent::{RequestRow, StudyStatus, Verdict};
use crate::policy::hours;

/// A job or study that is waiting for a decision or for its start.
#[derive(Debug, Serialize)]
pub(crate) struct PendingRequest {
    /// `job`, `study` or `project`.
    pub(crate) kind: &'static str,
    /// The hash of the job or study, in hex.
    pub(crate) job: String,
    pub(crate) name: String,
    /// The job's identifier or the study's title.
    #[serde(skip)]
    pub(crate) label: String,
    pub(crate) dataset: String,
    /// The time at which the job or study was first offered to this node.
    first_seen: String,
    /// Whether a data steward has yet to decide.
    pub(crate) for_steward: bool,
    /// The reason for waiting, for the operator.
    pub(crate) why: String,
}

impl fmt::Display for PendingRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind_prefix =
            if self.kind == "job" { String::new() } else { format!("{} ", self.kind) };
        write!(f, "{kind_prefix}{} ({})", self.label, self.job.get(..12).unwrap_or(&self.job))
    }
}

/// Returns the pending jobs, oldest first, and then the pending studies. `running_jobs` holds the hashes of the jobs in
/// progress.
pub(super) async fn requests(
    context: &CommandContext,
    running_jobs: &[String],
) -> anyhow::Result<Vec<PendingRequest>> {
    let all = context.storage.requests().await?;
    // Use the daemon's stored list of requests that need a steward, because validating the approvals here could read
    // whole datasets.
    let awaiting_steward = context.storage.waiting_for_steward().await?;
    let is_running = |job: &String| running_jobs.contains(job) && !awaiting_steward.contains(job);
    let pending = all.into_iter().filter(|r| r.outcome.is_none() && !is_running(&r.job));
    let is_undecided = |study: &OfferedStudy| {
        !context.consent.decisions.contains_key(&study.hash)
            || awaiting_steward.contains(&study.hash)
    };
    let studies = studies::load_all(context).await?.into_iter().filter(is_undecided);
    let studies = studies.filter_map(|study| waiting_study(context, study));
    Ok(pending
        .filter_map(|request| waiting_job(context, request, &awaiting_steward))
        .chain(studies)
        .collect())
}

/// Returns a study as a pending request, or `None` if it needs no decision.
fn waiting_study(context: &CommandContext, offered: OfferedStudy) -> Option<PendingRequest> {
    let StudyStatus::Pending(why) = offered.status(context, &context.consent) else { return None };
    let OfferedStudy { hash: job, first_seen, study } = offered;
    let (kind, name, dataset) = (study.noun(), study.title, study.dataset);
    Some(PendingRequest {
        kind,
        job,
        label: name.clone(),
        name,
        dataset,
        first_seen,
        for_steward: true,
        why,
    })
}

/// Returns a job as a pending request, or `None` if it was refused. `awaiting_steward` lists the jobs that need a data
/// steward.
fn waiting_job(
    context: &CommandContext,
    request: RequestRow,
    awaiting_steward: &[String],
) -> Option<PendingRequest> {
    let (parsed, needs_steward) =
        (context.parse_job(&request), awaiting_steward.contains(&request.job));
    let has_lapsed = |job| context.final_refusal(job).is_none();
    if context.consent.refusal(&request.job).is_some() && !parsed.as_ref().is_ok_and(has_lapsed) {
        return None;
    }
    let is_approved = context.consent.approvals_of(&request.job).next().is_some();
    let (for_steward, why) = match (is_approved, &parsed) {
        (_, Err(problem)) => (false, format!("{problem:#}")),
        (true, Ok(_)) if !needs_steward => (false, describe_start(context, "approved")),
        (_, Ok(job)) => match context.verdict(job, &context.consent) {
            Verdict::Pending(why) => (true, why),
            Verdict::Unreadable(why) => (false, why),
            Verdict::Granted(grounds) => (false, describe_start(context, &grounds.to_string())),
            Verdict::Refused(_)
            | Verdict::Excluded(_)
            | Verdict::NotCovered(_)
            | Verdict::OutsideProject(_)
            | Verdict::HiddenColumn(_) => return None,
        },
    };
    let label = parsed.as_ref().map_or("a job", |job| job.manifest().identifier()).to_owned();
    let name_and_dataset = parsed.map(|job| (job.spec().name.clone(), job.spec().dataset.clone()));
    let (name, dataset) = name_and_dataset.unwrap_or_else(|_| ("a job".to_owned(), String::new()));
    let (job, first_seen) = (request.job, request.first_seen);
    Some(PendingRequest { kind: "job", job, name, label, dataset, first_seen, for_steward, why })
}

/// Describes when an approved job will start.
fn describe_start(context: &CommandContext, approval_text: &str) -> String {
    let windows = &context.policy.hours;
    let Some(now) = context.now.time().filter(|now| !hours::is_permitted(windows, *now)) else {
        return format!("{approval_text}; it begins when the aggregator offers it again");
    };
    let next = hours::next_opening(windows, now).and_then(|next| next.format(&Rfc3339).ok());
    format!(
        "{approval_text}; the policy's permitted hours begin at {}",
        next.as_deref().unwrap_or("an unknown time")
    )
}

#[cfg(test)]
mod tests {
    use time::Duration;

    use super::*;
    use crate::commands::requests::approval::ApprovalTerms;
    use crate::commands::requests::decide::approve;
    use crate::data_dir::DataDir;
    use crate::fixtures::register;
    use crate::fixtures::steward::{node_with_pending_job, offer};

    async fn waiting_studies(dir: &DataDir) -> Vec<String> {
        let context = CommandContext::from_dir(dir.clone()).await.unwrap();
        let all = requests(&context, &[]).await.unwrap().into_iter();
        all.filter(|request| request.kind == "study").map(|request| request.why).collect()
    }

    #[tokio::test]
    async fn a_job_in_progress_whose_approval_has_ended_waits_for_a_steward_again() {
        let (root, dir, job) = node_with_pending_job().await;
        let jane = register(&CommandContext::from_dir(dir.clone()).await.unwrap(), "jane").await;
        let context = CommandContext::from_dir(dir.clone()).await.unwrap();
        approve(&context, &job, &jane, Duration::days(30), None).await.unwrap();
        let running_jobs = [job.clone()];
        let pending = async || {
            let context = CommandContext::from_dir(dir.clone()).await.unwrap();
            requests(&context, &running_jobs).await.unwrap()
        };
        assert!(pending().await.is_empty(), "a running, approved job is not pending");
        std::fs::write(root.path().join("t.csv"), "x,y\n5,1\n").unwrap();
        // Simulate the daemon marking the job as needing a steward.
        assert!(context.storage.mark_steward_asked(&job).await.unwrap());
        let all = pending().await;
        let [request] = all.as_slice() else { panic!("{all:?}") };
        let names_cause = request.why.contains("has changed since jane approved the job");
        assert!(request.for_steward && names_cause, "{request:?}");
    }

    #[tokio::test]
    async fn a_study_whose_approval_has_ended_waits_for_a_steward_again() {
        let (root, dir, _) = node_with_pending_job().await;
        let hash = offer(&dir, |_| {}).await;
        assert_eq!(waiting_studies(&dir).await.len(), 1);
        let jane = register(&CommandContext::from_dir(dir.clone()).await.unwrap(), "jane").await;
        let context = CommandContext::from_dir(dir.clone()).await.unwrap();
        let study = studies::find(&context, &hash).await.unwrap().unwrap();
        let (expires, version) = (Duration::days(30), context.version("d").unwrap());
        let terms = ApprovalTerms {
            expires,
            standing_set: false,
            own_networks: false,
            expected_version: Some(&version),
        };
        studies::approve(&context, &study, &jane, terms).await.unwrap();
        assert!(waiting_studies(&dir).await.is_empty());
        std::fs::write(root.path().join("t.csv"), "x,y\n5,1\n").unwrap();
        // Simulate the daemon marking the study as needing a steward.
        assert!(context.storage.mark_steward_asked(&hash).await.unwrap());
        let why = waiting_studies(&dir).await;
        assert!(matches!(&why[..], [why] if why.contains("has changed since jane")), "{why:?}");
    }
}
