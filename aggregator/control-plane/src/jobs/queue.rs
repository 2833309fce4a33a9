//! Queue positions, and the operations that hold, resume, prioritise and retire jobs. To *retire* a finished job is to
//! hide it from listings. Local and remote calls share this code, and the caller's role is checked before this code
//! runs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use tributary_coordinator::MissingWeight;
use tributary_daemon::process::ErrorCode;
use tributary_messages::{Diagnostic, note};
use tributary_store::{JobState, QueuedJob, Store, StoreError, Topic};
use tributary_transport::Member;
use tributary_wire::control::JobAction;
use tributary_wire::reasons::{PauseReason, WaitReason};

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::jobs::status::{JobStatus, describe_write_failure};
use crate::jobs::{StoredJob, job_list, job_names};
use crate::unix_now;
use crate::view::{Audience, JobVisibility, View};

/// The longest wait for the scheduler's first decision on a new job.
const MAX_DECISION_WAIT: Duration = Duration::from_millis(1500);

/// A snapshot of the queue, filtered for one viewer.
#[derive(Debug, Default)]
pub struct QueuePositions {
    queue: Vec<QueuedJob>,
    retired: BTreeSet<String>,
    /// For each job, the names of its stored values (model or sums) whose data in the object store is missing or
    /// changed.
    lost: BTreeMap<String, Vec<String>>,
    /// Jobs whose round results the aggregator currently cannot write to its store, with the cause.
    stalled: BTreeMap<String, String>,
    /// Agencies whose nodes refuse to connect because their budget ledger is outdated, with the time at which each node
    /// began to refuse.
    refusing_since: BTreeMap<String, i64>,
    revoked_agencies: Vec<String>,
    visibility: JobVisibility,
    audience: Audience,
}

impl QueuePositions {
    /// Loads the snapshot. Call this after loading the jobs, so that the snapshot knows every job that their status
    /// messages name, and can redact those that the viewer may not see.
    ///
    /// # Errors
    /// From the store.
    pub async fn load(view: &View) -> Result<Self, StoreError> {
        let store = view.store();
        let retired = store.retired_jobs().await?.into_iter().collect();
        let mut queue = store.queue().await?;
        let any_training = queue.iter().any(|queued| queued.state == JobState::Training);
        let stalled = if any_training { store.stalled_jobs().await? } else { BTreeMap::new() };
        let refusing_since =
            if any_training { store.outdated_ledgers().await? } else { BTreeMap::new() };
        let visibility = view.job_visibility().await?;
        queue.retain(|queued| visibility.is_visible(&queued.id));
        let mut lost = BTreeMap::<_, Vec<_>>::new();
        for object in store.lost_objects().await? {
            let (value_name, values) = (object.value(), lost.entry(object.job).or_default());
            if values.last() != Some(&value_name) {
                values.push(value_name);
            }
        }
        let agencies = if queue.is_empty() { Vec::new() } else { store.agencies().await? };
        let revoked = agencies.into_iter().filter(|agency| agency.revoked_at.is_some());
        let revoked_agencies = revoked.map(|agency| agency.name).collect();
        let audience = view.audience();
        Ok(Self {
            queue,
            retired,
            revoked_agencies,
            lost,
            stalled,
            refusing_since,
            visibility,
            audience,
        })
    }

    /// Returns a job's status with its queue position.
    pub fn status(&self, job: &StoredJob) -> JobStatus {
        let project = job.spec().ok().and_then(|spec| spec.project.clone());
        self.status_with_topic(job, job.topic(), project)
    }

    /// Returns a job's status using the given topic (dataset and purpose) and project. Passing them in avoids parsing
    /// thousands of specifications for a list.
    pub fn status_with_topic(
        &self,
        job: &StoredJob,
        topic: Topic,
        project: Option<String>,
    ) -> JobStatus {
        let mut status = JobStatus::with_topic(job, topic);
        status.retired = self.retired.contains(&job.id);
        status.restricted = !self.audience.includes(&job.submitter, project.as_deref());
        if status.restricted {
            status.purpose.clear();
            status.sql.clear();
        }
        status.project = project;
        status.lost_objects = self.lost.get(&job.id).cloned().unwrap_or_default();
        status.texts_mut().for_each(|text| *text = self.visibility.redact(text));
        let awaited = match &status.wait_reason {
            Some(WaitReason::AgenciesMissing { agencies }) => agencies,
            _ => &status.missing,
        };
        status.revoked =
            awaited.iter().filter(|name| self.revoked_agencies.contains(name)).cloned().collect();
        status.mark_refusing_agencies(&self.refusing_since);
        if let Some(cause) = self.stalled.get(&job.id).filter(|_| job.state == JobState::Training) {
            status.mark_stalled(&describe_write_failure(cause));
        }
        let position = self.queue.iter().position(|queued| queued.id == job.id);
        status.held = position.and_then(|at| self.queue.get(at)).is_some_and(|queued| queued.held);
        let Some(position) = position.filter(|_| job.state == JobState::Waiting) else {
            return status;
        };
        // A query does not wait for training jobs. Its wait reason explains when it will start.
        if !status.held && !job.is_known_query() {
            let running = self.queue.iter().filter(|other| other.state == JobState::Training);
            let earlier = self.queue.iter().take(position);
            let earlier = earlier.filter(|other| other.state == JobState::Waiting && !other.held);
            status.before = running.chain(earlier).map(|other| other.id.clone()).collect();
        }
        status
    }
}

/// Returns the status of every visible job, oldest first.
///
/// # Errors
/// From the store.
pub async fn statuses(view: &View) -> Result<Vec<JobStatus>, OperationError> {
    let listed = job_list::list_jobs(view).await?.into_iter();
    let mut listed: HashMap<_, _> = listed.map(|job| (job.id, (job.topic, job.project))).collect();
    let (jobs, positions) = (view.jobs().await?, QueuePositions::load(view).await?);
    // A job submitted between the two reads appears in the next listing.
    let status = |job: &StoredJob| {
        let (topic, project) = listed.remove(&job.id)?;
        Some(positions.status_with_topic(job, topic, project))
    };
    Ok(jobs.iter().filter_map(status).collect())
}

/// Returns the status and the agencies of every visible training job that has started and not ended.
///
/// # Errors
/// From the store.
pub async fn started_training(view: &View) -> Result<Vec<(JobStatus, Vec<String>)>, StoreError> {
    let mut jobs = Vec::new();
    for queued in view.store().queue().await? {
        if queued.state == JobState::Training {
            jobs.extend(view.job(&queued.id).await?.filter(|job| !job.is_known_query()));
        }
    }
    if jobs.is_empty() {
        return Ok(Vec::new());
    }
    let positions = QueuePositions::load(view).await?;
    let agencies = |job: &StoredJob| job.spec().map(|spec| spec.agencies.clone());
    Ok(jobs.iter().map(|job| (positions.status(job), agencies(job).unwrap_or_default())).collect())
}

/// Returns the status of one job.
///
/// # Errors
/// As [`resolve_job`](crate::jobs::job_names::resolve_job).
pub async fn status(view: &View, id: &str) -> Result<JobStatus, OperationError> {
    status_of(view, &job_names::resolve_job(view, id).await?).await
}

/// The status of a job that was read through this view.
///
/// # Errors
/// From the store.
pub async fn status_of(view: &View, job: &StoredJob) -> Result<JobStatus, OperationError> {
    let project = view.store().project_of(&job.id).await?;
    let topic = Topic { sql: view.store().sql_of(&job.id).await?, ..job.topic() };
    Ok(QueuePositions::load(view).await?.status_with_topic(job, topic, project))
}

/// Returns notes on why a newly queued job is waiting. There are none if it starts, or if the scheduler has not decided
/// in time.
///
/// # Errors
/// From the store.
pub async fn initial_status(view: &View, id: &str) -> Result<Vec<Diagnostic>, OperationError> {
    let is_decided = |state, reason: &str| state != JobState::Waiting || !reason.is_empty();
    let decision = view.store().wait_for_job_state(id, MAX_DECISION_WAIT, is_decided).await?;
    let Some((JobState::Waiting, reason)) = decision.filter(|(_, reason)| !reason.is_empty())
    else {
        return Ok(Vec::new());
    };
    let reason = view.job_visibility().await?.redact(&reason);
    let mut notes = vec![note!("job_waiting", "the job is waiting: {reason}")];
    let jobs_ahead = status(view, id).await?.before;
    if !jobs_ahead.is_empty() {
        notes.push(note!("jobs_ahead", "jobs ahead in the queue: {}", jobs_ahead.join(", ")));
    }
    Ok(notes)
}

/// Holds, resumes, prioritises or retires a job. If `required_owner` is set, the job must belong to that member and
/// cannot be prioritised.
///
/// # Errors
/// [`OperationError::Refused`] if the job's state does not allow the action, and [`OperationError::Denied`] if the
/// job belongs to another user.
pub async fn arrange_job(
    store: &Store,
    id: &str,
    arrangement: JobAction,
    required_owner: Option<&Member>,
    actor: &Actor,
) -> Result<(), OperationError> {
    let job = job_names::resolve_job(&View::for_caller(store, required_owner), id).await?;
    let id = job.id.as_str();
    if let Some(member) = required_owner {
        if job.submitter != member.to_string() {
            let problem =
                format!("job {id} was submitted by {}; ask them, or an operator", job.submitter);
            return Err(OperationError::Denied(ErrorCode::NotAuthorised, problem));
        }
        if arrangement == JobAction::First {
            let problem = "only an operator can move a job ahead of other users' jobs";
            return Err(OperationError::Denied(ErrorCode::NotAuthorised, problem.to_owned()));
        }
    }
    if arrangement == JobAction::Hold && job.state == JobState::Training && job.is_known_query() {
        let problem =
            format!("job {id} is a query or an analysis, which cannot be held once it has started");
        return Err(OperationError::Refused(problem));
    }
    let status = JobStatus::from_job(&job);
    if arrangement == JobAction::Release
        && job.state == JobState::Training
        && !store.queue().await?.iter().any(|queued| queued.id == id && queued.held)
    {
        let problem = match &status.missing_weight {
            Some(missing) => format!(
                "job {id} is waiting: {missing}. Add --accept-fewer-records to go on regardless"
            ),
            None => format!(
                "no user has put job {id} on hold, so there is nothing to resume: `tributary job status {id}` shows what it waits for"
            ),
        };
        return Err(OperationError::Refused(problem));
    }
    let is_applied = match arrangement {
        JobAction::Hold => store.hold(id, true).await?,
        JobAction::Release => store.hold(id, false).await?,
        JobAction::AcceptFewerRecords => accept_fewer_records(store, status, actor).await?,
        JobAction::First => store.put_first(id).await?,
        JobAction::Retire => store.retire(id, unix_now()).await?,
    };
    if !is_applied {
        let requirement = match arrangement {
            JobAction::Retire => {
                "only a job that has ended can be retired (`tributary job cancel` ends a job)"
            }
            JobAction::Hold | JobAction::Release => {
                "only a waiting or running job can be held or resumed"
            }
            JobAction::AcceptFewerRecords => {
                "it is not held for a loss of records, nor for agencies that it could do without, so omit --accept-fewer-records"
            }
            JobAction::First => "only a waiting job has a place in the queue",
        };
        return Err(OperationError::Refused(format!("job {id} is {}: {requirement}", job.state)));
    }
    // A resumed job is logged as "released", the value that earlier software versions wrote to the audit log.
    let how = if arrangement == JobAction::Release {
        "released"
    } else {
        describe_arrangement(arrangement)
    };
    tracing::info!(job = %id, how, "job's queue state changed");
    Ok(actor.log_event(store, AuditEvent::JobArranged { job: job.id.clone(), how }).await?)
}

/// Returns the description of an action for messages. Except for "resumed", these values are also written to the audit
/// log, so their wording must not change.
pub fn describe_arrangement(arrangement: JobAction) -> &'static str {
    match arrangement {
        JobAction::Hold => "held back",
        JobAction::Release => "resumed",
        JobAction::AcceptFewerRecords => "resumed with fewer records",
        JobAction::First => "first in the queue",
        JobAction::Retire => "retired",
    }
}

/// Resumes a job without the records that it lacks: those that a collapse has lost, or else those of its missing agencies.
/// Returns false if it lacks neither.
async fn accept_fewer_records(
    store: &Store,
    status: JobStatus,
    actor: &Actor,
) -> Result<bool, OperationError> {
    if status.pause_reason == Some(PauseReason::RecordCount) {
        return Ok(store.accept_loss(&status.id, status.round).await?);
    }
    let Some(MissingWeight { agencies, .. }) = status.missing_weight else { return Ok(false) };
    let is_resumed = store.excuse_agencies(&status.id, &agencies).await?;
    if is_resumed {
        actor.log_event(store, AuditEvent::AgenciesExcused { job: status.id, agencies }).await?;
    }
    Ok(is_resumed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tributary_secagg::Identity;
    use tributary_store::{Commit, Store};

    #[tokio::test]
    async fn status_lists_jobs_ahead_and_rearranging_checks_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        for (id, submitter, at) in
            [("a", "local", 1), ("b", "researcher/ada", 2), ("c", "researcher/bob", 3)]
        {
            store.submit(id, "toy", "spec", submitter, at, None).await.unwrap();
        }
        let training = Some((JobState::Training, String::new()));
        store.commit("a", &Commit { state: training, ..Commit::default() }).await.unwrap();
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let jobs_ahead =
            async |id: &str| status(&View::unrestricted(&store), id).await.unwrap().before;
        assert_eq!(jobs_ahead("c").await, ["a", "b"]);
        assert!(jobs_ahead("a").await.is_empty(), "a running job has no jobs ahead of it");

        let ada: Member = "researcher/ada".parse().unwrap();
        let arrange_as_ada =
            async |id: &str, how| arrange_job(&store, id, how, Some(&ada), &actor).await;
        arrange_as_ada("b", JobAction::Hold).await.unwrap();
        let error = arrange_as_ada("c", JobAction::Hold).await.unwrap_err().to_string();
        assert!(error.contains("researcher/bob"), "{error}");
        let error = arrange_as_ada("b", JobAction::First).await.unwrap_err().to_string();
        assert!(error.contains("operator"), "{error}");
        assert!(status(&View::unrestricted(&store), "b").await.unwrap().held);
        assert_eq!(jobs_ahead("c").await, ["a"]);

        let arrange_as_operator =
            async |id: &str, how| arrange_job(&store, id, how, None, &actor).await;
        arrange_as_operator("b", JobAction::Release).await.unwrap();
        arrange_as_operator("c", JobAction::First).await.unwrap();
        assert_eq!(jobs_ahead("b").await, ["a", "c"]);
        let error = arrange_as_operator("a", JobAction::Release).await.unwrap_err().to_string();
        assert!(error.contains("nothing to resume"), "{error}");
        arrange_as_operator("a", JobAction::Hold).await.unwrap();
        arrange_as_operator("a", JobAction::Release).await.unwrap();
        arrange_as_operator("a", JobAction::Hold).await.unwrap();
        assert!(status(&View::unrestricted(&store), "a").await.unwrap().held);
        let error = arrange_as_operator("a", JobAction::First).await.unwrap_err().to_string();
        assert!(error.contains("a is training"), "{error}");
        assert!(
            arrange_as_operator("c", JobAction::Retire).await.is_err(),
            "an unfinished job cannot be retired"
        );
        let done_state = Some((JobState::Done, String::new()));
        store.commit("a", &Commit { state: done_state, ..Commit::default() }).await.unwrap();
        arrange_as_operator("a", JobAction::Retire).await.unwrap();
        let retired: Vec<_> = statuses(&View::unrestricted(&store))
            .await
            .unwrap()
            .iter()
            .map(|s| s.retired)
            .collect();
        assert_eq!(retired, [true, false, false]);
    }

    #[tokio::test]
    async fn job_is_stalled_while_its_aggregator_process_reports_a_store_outage() {
        use tributary_store::{Outage, OutageKind};
        use tributary_wire::reasons::PauseReason;

        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        store.submit("a", "toy", "spec", "local", 1, None).await.unwrap();
        let training = Some((JobState::Training, String::new()));
        store.commit("a", &Commit { state: training, ..Commit::default() }).await.unwrap();
        // With SQLite there is one aggregator process, whose name is empty. The job's status must not reveal the object
        // store's address.
        let (process, problem) = (String::new(), "s3://secret-place: refused".to_owned());
        let outage = Outage { process, kind: OutageKind::ObjectStore, problem };
        store.report_outage(&outage, Duration::from_secs(600)).await.unwrap();
        let JobStatus { step, pause_reason, .. } =
            status(&View::unrestricted(&store), "a").await.unwrap();
        assert_eq!(pause_reason, Some(PauseReason::StoreUnavailable));
        assert!(step.starts_with("stands still") && step.contains("object store"), "{step}");
        assert!(!step.contains("secret-place"), "{step}");
        store.end_outage("").await.unwrap();
        assert_eq!(status(&View::unrestricted(&store), "a").await.unwrap().step, "");
    }
}
