//! Submits a query, waits for it, and computes the answer from its verified evidence.

use std::collections::BTreeSet;
use std::process::exit;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::projects::ProjectStatus;
use tributary_control_plane::query::driver::{self, JobSource, QueryBackend, QueryJob, Reuse};
use tributary_control_plane::query::{Answered, Ended, Inquiry, PATIENCE, Words, few};
use tributary_control_plane::studies::StudyStatus;
use tributary_job::JobSpec;

use crate::client::{Client, note_default_project};

/// Exit code of a program that was interrupted.
const INTERRUPTED: i32 = 130;

/// A query's answer and its origin.
pub(super) struct Received {
    pub(super) answered: Answered,
    /// Whether the answer was reused from an earlier query.
    pub(super) is_stored: bool,
    /// The number of agencies that have the table.
    pub(super) all: usize,
}

/// Runs a query, or reuses the answer of an identical one. If an agency refuses or disconnects, the query is
/// resubmitted without it; no budget has been charged at that point. `target_option` selects this aggregator in
/// suggested commands.
pub(super) async fn ask(
    client: &mut Client,
    at: &str,
    mut inquiry: Inquiry,
    again: bool,
) -> anyhow::Result<Received> {
    let all = inquiry.agencies.len() + inquiry.left_out.len();
    let wanted = if again { Reuse::Never } else { Reuse::Allowed };
    let (mut backend, mut reuse) = (Backend::new(client), wanted);
    loop {
        let QueryJob { id, spec, source } = driver::ask(&mut backend, &mut inquiry, reuse).await?;
        tell(&inquiry, &spec.agencies, &mut backend.told);
        let (client, is_earlier) = (&mut *backend.client, source != JobSource::Submitted);
        let ended = interruptible(&id, at, follow(client, at, &id, Some(PATIENCE))).await?;
        // Every further pass has fewer agencies or replaces an earlier job by a new one, so the loop ends.
        reuse = Reuse::Never;
        let Some((agencies, why)) = ended.without() else {
            let answered = interruptible(&id, at, read(client, &id)).await?;
            if *answered.spec() == spec {
                return Ok(Received { answered, is_stored: source == JobSource::Stored, all });
            }
            ensure!(
                is_earlier,
                "{id} differs from the query that was submitted: tell the agencies"
            );
            continue;
        };
        if matches!(ended, Ended::Missing(_)) {
            // An earlier job may be another user's, and keeps waiting.
            if is_earlier {
                continue;
            }
            client.cancel(&id).await?;
        }
        let has_fewer = inquiry.leave_out(&agencies, &why);
        ensure!(has_fewer || is_earlier, "no answer: {}: {why}", agencies.join(", "));
        // The others may have answered before, when the same agency refused.
        if has_fewer && matches!(ended, Ended::Refused(_)) {
            reuse = wanted;
        }
    }
}

/// The aggregator behind a client. Progress is reported on standard error.
pub(super) struct Backend<'a> {
    client: &'a mut Client,
    /// The notes about left-out agencies that were printed already.
    told: BTreeSet<String>,
}

impl<'a> Backend<'a> {
    pub(super) fn new(client: &'a mut Client) -> Self {
        Self { client, told: BTreeSet::new() }
    }
}

impl QueryBackend for Backend<'_> {
    type Error = anyhow::Error;

    async fn study(&mut self, hash: &str) -> anyhow::Result<StudyStatus> {
        self.client.study(hash).await
    }

    async fn projects(&mut self) -> anyhow::Result<Vec<ProjectStatus>> {
        self.client.projects().await
    }

    async fn jobs(&mut self) -> anyhow::Result<Vec<JobStatus>> {
        self.client.jobs().await
    }

    /// The client does not trust the aggregator here: [`ask`] compares the specification in the verified evidence.
    async fn has_spec(&mut self, _: &str, _: &JobSpec) -> anyhow::Result<bool> {
        Ok(true)
    }

    async fn submit(&mut self, inquiry: &Inquiry, spec: &JobSpec) -> anyhow::Result<String> {
        ensure!(
            self.client.is_served()?,
            "the service is not running, so no agency can be queried: start it with `aggregator serve`"
        );
        tell(inquiry, &spec.agencies, &mut self.told);
        warn_of_few(spec.agencies.len());
        eprintln!("asking {} agencies", spec.agencies.len());
        Ok(self.client.submit(spec, None).await?.0)
    }

    fn on_default_project(&mut self, project: &ProjectStatus) {
        note_default_project(project);
    }
}

/// Waits for the answer of a submitted query. `target_option` is as for [`ask`].
pub(super) async fn come_back(
    client: &mut Client,
    at: &str,
    job: &str,
) -> anyhow::Result<Answered> {
    let status = client.status(job).await?;
    let asks = status.rounds == 1 || status.name.starts_with("query-");
    ensure!(asks, "job {job} trains a model: `aggregator model export` writes it");
    match interruptible(job, at, follow(client, at, job, None)).await? {
        Ended::Done => interruptible(job, at, read(client, job)).await,
        Ended::Refused(refused) => bail!("{}: {refused}", refused.agency),
        Ended::Missing(missing) | Ended::Late(missing) => {
            bail!(
                "{}: {}. Run the query again to send it to the other agencies",
                missing.agencies.join(", "),
                missing.why
            )
        }
    }
}

/// Prints each omitted agency with the reason, unless that note was printed before.
pub(super) fn tell(inquiry: &Inquiry, agencies: &[String], told: &mut BTreeSet<String>) {
    for why in inquiry.reasons(agencies) {
        if !told.contains(&why) {
            eprintln!("note: without {why}");
            told.insert(why);
        }
    }
}

/// Warns if the query has fewer agencies than most policies accept.
pub(super) fn warn_of_few(agencies: usize) {
    few(agencies).iter().for_each(|why| eprintln!("note: {why}"));
}

/// Runs `work`, and on Ctrl-C exits with a hint that the query continues. The first call replaces the default Ctrl-C
/// handler for the rest of the process.
async fn interruptible<T>(
    job: &str,
    at: &str,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        done = work => done,
        Ok(()) = tokio::signal::ctrl_c() => {
            eprintln!("{}; `aggregator job cancel {at} {job}` ends it", goes_on(job, at));
            exit(INTERRUPTED)
        }
    }
}

fn goes_on(job: &str, at: &str) -> String {
    format!("the query continues: `aggregator query {at} --job {job}` shows its answer")
}

/// Polls a job until it ends, and reports what it is waiting for.
async fn follow(
    client: &mut Client,
    at: &str,
    job: &str,
    patience: Option<Duration>,
) -> anyhow::Result<Ended> {
    let (started, mut words) = (Instant::now(), Words::default());
    loop {
        let status = client.status(job).await.with_context(|| goes_on(job, at))?;
        let since = started.elapsed();
        let is_late = patience.is_some_and(|patience| since >= patience);
        if let Some(ended) = Ended::of(&status, is_late)? {
            return Ok(ended);
        }
        words.new_lines(&status, since).iter().for_each(|line| eprintln!("{line}"));
        tokio::time::sleep(pause(since)).await;
    }
}

/// Returns the polling interval. It grows with the wait, because an answer may take 0.1 s and an approval days.
fn pause(since: Duration) -> Duration {
    (since / 20).clamp(Duration::from_millis(10), Duration::from_secs(5))
}

/// Fetches and verifies a job's evidence, and computes the answer from it.
async fn read(client: &mut Client, job: &str) -> anyhow::Result<Answered> {
    Answered::receive(client.evidence(job).await?, job, &client.signing_key).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_that_comes_back_works_as_it_is_shown() {
        let said = goes_on("query-1f", "--identity ada");
        assert!(said.contains("`aggregator query --identity ada --job query-1f`"), "{said}");
    }
}
