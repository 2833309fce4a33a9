//! Asks the aggregator for the summaries of this agency's unfinished jobs, beside a session, and notifies the agency if
//! a held job needs it.
//!
//! The summaries are only shown. The node bases no decision on them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tributary_transport::membership_client;
use tributary_wire::summary::{JobProgress, Wait};
use tributary_wire::v1;

use crate::monitoring::metrics::Metrics;
use crate::state::audit::Event;
use crate::state::clock::Clock;
use crate::state::storage::{Change, Storage};

/// Interval between two requests. It is fixed, so that the requests reveal nothing about this node's work.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long the node waits for a reply, which may queue behind a model on a slow link.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts following the jobs of `agency` over `channel`. Dropping the result stops that.
pub(super) fn start(
    channel: Channel,
    agency: &str,
    storage: &Storage,
    metrics: &Arc<Metrics>,
) -> JoinSet<()> {
    let (agency, storage, metrics) = (agency.to_owned(), storage.clone(), metrics.clone());
    let mut task = JoinSet::new();
    task.spawn(async move {
        // A job causes at most one notification per stoppage, however often the aggregator reports a new time for it.
        let mut notified = BTreeSet::new();
        loop {
            let jobs = match fetch(channel.clone(), &storage).await {
                Ok(jobs) => jobs,
                Err(error) if is_unsupported(&error) => return,
                Err(error) => {
                    tracing::debug!("the aggregator has not reported on the jobs: {error:#}");
                    Vec::new()
                }
            };
            let held = jobs.iter().filter(|job| job.summary.held_since.is_some());
            let held: Vec<_> = held.filter(|job| job.summary.needs(&agency)).collect();
            notified.retain(|hash: &String| held.iter().any(|job| job.hash == *hash));
            for job in held {
                if notified.insert(job.hash.clone())
                    && let Err(error) = audit_hold(&storage, job, &agency).await
                {
                    tracing::warn!("cannot record that job {} is held: {error:#}", job.id);
                }
            }
            metrics.set_job_summaries(jobs, &agency);
            tokio::time::sleep(INTERVAL).await;
        }
    });
    task
}

/// Returns the aggregator's reports on the jobs that are unfinished here, and asks only if there is such a job.
async fn fetch(channel: Channel, storage: &Storage) -> anyhow::Result<Vec<JobProgress>> {
    let mut unfinished = storage.unfinished_jobs().await?;
    if unfinished.is_empty() {
        return Ok(Vec::new());
    }
    let mut client = membership_client(channel);
    let reply =
        tokio::time::timeout(TIMEOUT, client.show_progress(v1::ProgressRequest {})).await??;
    let mut jobs = Vec::new();
    for json in &reply.into_inner().json {
        let job = serde_json::from_str::<JobProgress>(json)?.sanitised();
        if unfinished.remove(&job.hash) {
            jobs.push(job);
        }
    }
    Ok(jobs)
}

/// Whether the aggregator is too old to report on jobs.
fn is_unsupported(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Status>().is_some_and(|status| status.code() == Code::Unimplemented)
}

/// Writes the event that triggers the agency's notifications, unless an earlier session has written it.
async fn audit_hold(storage: &Storage, job: &JobProgress, agency: &str) -> anyhow::Result<()> {
    let own_wait = job.summary.waits.iter().find(|wait| wait.needs(agency));
    let Some((wait, since)) = own_wait.zip(job.summary.held_since.clone()) else { return Ok(()) };
    let marker = format!("\"since\":\"{since}\"");
    let earlier = storage.audit_lines_with(&[marker.as_str()]).await?;
    if earlier.iter().any(|line| line.contains(&job.hash)) {
        return Ok(());
    }
    let wait = Wait { cause: wait.cause, agencies: vec![agency.to_owned()] };
    let who = wait.describe_responsible().unwrap_or_default();
    let why = format!("it waits for {}; who must act: {who}", wait.describe());
    let now = Clock::new(storage.latest_observed_time().await?.as_deref()).now();
    let event = Event::JobHeld { job: job.hash.clone(), since, why };
    Ok(storage.record(&now.0, &event, Change::None).await?)
}
