//! Submits a query, waits for it, and computes the answer from its verified evidence.

use std::collections::BTreeSet;
use std::process::exit;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use tributary_analysis_client::describe_way_out;
use tributary_arguments::Wait;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::planning::selection::OmittedAgency;
use tributary_control_plane::projects::ProjectStatus;
use tributary_control_plane::query::driver::{
    self, JobSource, QueryBackend, QueryJob, QueryRequest, Reuse, is_same_query,
};
use tributary_control_plane::query::{
    PreparedQuery, ProgressMessages, QueryRefusal, RECONNECT_GRACE, VerifiedAnswer, WaitOutcome,
    card_doubts, few_agencies_warning,
};
use tributary_control_plane::studies::StudyStatus;
use tributary_daemon::process::ErrorCode;
use tributary_daemon::waiting::TimedOut;
use tributary_job::JobSpec;
use tributary_messages::withheld::{self, Withheld};
use tributary_messages::{note, say};

use crate::client::{Client, note_default_project};
use crate::research::waiting::Outage;
use crate::target::TargetArgs;

/// Exit code of a program that was interrupted.
const EXIT_INTERRUPTED: i32 = 130;

/// A query's answer and its origin.
pub(super) struct QueryOutcome {
    pub(super) answer: VerifiedAnswer,
    /// The doubt about an answer that an earlier job has stored, unless the user has named that job.
    pub(super) doubt: Option<String>,
    /// The agencies whose cards shaped the query.
    pub(super) eligible: Vec<String>,
    /// The agencies that were not asked, with the reasons.
    pub(super) omitted: Vec<OmittedAgency>,
}

/// How a command waits for its query.
pub(super) struct QueryWait {
    /// The option that selects this aggregator, such as `--identity ada`, for suggested commands.
    target_option: String,
    timeout: Option<Duration>,
    started: Instant,
}

impl QueryWait {
    pub(super) fn start(target: &TargetArgs, wait: Wait) -> Self {
        Self {
            target_option: target.to_cli_option(),
            timeout: wait.timeout(),
            started: Instant::now(),
        }
    }

    /// Fails if `--timeout` has passed.
    fn check_timeout(&self, job: &str) -> Result<(), TimedOut> {
        match self.timeout.filter(|limit| self.started.elapsed() >= *limit) {
            Some(limit) => Err(TimedOut { limit, state: resume_hint(job, self) }),
            None => Ok(()),
        }
    }
}

/// The end of an attempt to have one group of agencies answer.
enum GroupOutcome {
    Answered(Box<QueryOutcome>),
    /// An agency has not pinned the key of another one in the group.
    KeysRefused(QueryRefusal),
}

/// One run of a query, which may take several jobs.
struct QueryRun<'a> {
    backend: Backend<'a>,
    wait: &'a QueryWait,
    request: &'a QueryRequest<'a>,
    reuse: Reuse<'a>,
}

/// Runs a query, or finds an identical one if `reuse` allows that. If an agency refuses or disconnects, the query is
/// resubmitted without the agency that is the cause; no budget has been charged at that point. `sql` is empty for an analysis.
pub(super) async fn run_query(
    client: &mut Client,
    wait: &QueryWait,
    request: &QueryRequest<'_>,
    mut prepared: PreparedQuery,
    reuse: Reuse<'_>,
    sql: &str,
) -> anyhow::Result<QueryOutcome> {
    let backend = Backend { has_named_project: true, sql, ..Backend::new(client) };
    let mut run = QueryRun { backend, wait, request, reuse };
    let refusal = match run.ask_group(&mut prepared).await? {
        GroupOutcome::Answered(outcome) => return Ok(*outcome),
        GroupOutcome::KeysRefused(refusal) => refusal,
    };
    // The catalogue may have the agency's pins by now.
    let mut other = run.prepare_again(prepared.unable_agencies()).await?;
    if other.connected_agencies() != prepared.connected_agencies()
        && let GroupOutcome::Answered(outcome) = run.ask_group(&mut other).await?
    {
        return Ok(*outcome);
    }
    bail!(ErrorCode::Refused.error(format!(
        "no answer: {}: {refusal}. If you know agencies that have pinned each other, name them with --agencies",
        refusal.agency
    )))
}

impl QueryRun<'_> {
    /// Asks the agencies of a prepared query, and leaves out those that refuse or disconnect until the rest answer.
    async fn ask_group(&mut self, prepared: &mut PreparedQuery) -> anyhow::Result<GroupOutcome> {
        let (mut reuse, mut eligible) = (self.reuse, prepared.eligible_agencies());
        let wait = self.wait;
        loop {
            let QueryJob { id, spec, source } =
                driver::submit_or_reuse(&mut self.backend, prepared, reuse).await?;
            let (client, is_reused_job) =
                (&mut *self.backend.client, source != JobSource::Submitted);
            let polling = poll_until_ended(client, wait, &id, Some(RECONNECT_GRACE));
            let outcome = interruptible(&id, wait, polling).await?;
            // The loop terminates because every further iteration has fewer agencies or replaces a reused job with a
            // new one.
            reuse = Reuse::Never;
            let Some((agencies, why)) = outcome.blocking_agencies() else {
                let answer = interruptible(&id, wait, fetch_answer(client, &id)).await?;
                if is_same_query(answer.spec(), &spec, is_reused_job) {
                    let is_unasked = source == JobSource::Stored && self.reuse == Reuse::Allowed;
                    let doubt = is_unasked.then(|| driver::doubt_stored(&id, answer.day()));
                    let omitted = prepared.omissions(&spec.agencies);
                    let outcome = QueryOutcome { answer, doubt, eligible, omitted };
                    return Ok(GroupOutcome::Answered(Box::new(outcome)));
                }
                ensure!(self.reuse != Reuse::Job(&id), "job {id} does not answer this request");
                ensure!(
                    is_reused_job,
                    "{id} differs from the query that was submitted. The aggregator may be faulty or dishonest, so tell \
                     the agencies"
                );
                continue;
            };
            match &outcome {
                WaitOutcome::Refused(refusal) if refusal.is_about_keys() => {
                    return Ok(GroupOutcome::KeysRefused(refusal.clone()));
                }
                // Do not cancel a reused job, because it may belong to another user.
                WaitOutcome::Missing(_) if is_reused_job => continue,
                WaitOutcome::Missing(_) => client.cancel(&id).await?,
                _ => {}
            }
            let has_removed_agencies = prepared.leave_out_blocking(&outcome);
            ensure!(
                has_removed_agencies || is_reused_job,
                outcome.error_code().error(format!("no answer: {}: {why}", agencies.join(", ")))
            );
            // Without that agency, a newcomer that it had not pinned may be able to take part.
            if has_removed_agencies
                && prepared.has_untrusted_agencies()
                && let Ok(other) = self.prepare_again(prepared.unable_agencies()).await
                && other.connected_agencies().len() > prepared.connected_agencies().len()
                && other.unable_agencies().iter().any(|one| agencies.contains(&one.agency))
            {
                eligible = other.eligible_agencies();
                *prepared = other;
            }
            // If the same agency refused this query before, the aggregator may already have stored the remaining
            // agencies' answer.
            if has_removed_agencies && matches!(outcome, WaitOutcome::Refused(_)) {
                reuse = self.reuse;
            }
        }
    }

    /// Prepares the query from the current catalogue, without the `excluded` agencies.
    async fn prepare_again(
        &mut self,
        excluded: Vec<OmittedAgency>,
    ) -> anyhow::Result<PreparedQuery> {
        let table = self.request.query.table();
        let entries = super::find_current_entries(self.backend.client, table).await?;
        driver::prepare_without(&mut self.backend, self.request, &entries, excluded).await
    }
}

/// A query backend that reaches the aggregator through a client and reports progress on standard error.
pub(super) struct Backend<'a> {
    client: &'a mut Client,
    /// The notes about left-out agencies that were printed already.
    printed_notes: BTreeSet<String>,
    /// Whether the default project was reported already.
    has_named_project: bool,
    /// The text of the query, which the aggregator shows with its job.
    sql: &'a str,
}

impl<'a> Backend<'a> {
    pub(super) fn new(client: &'a mut Client) -> Self {
        Self { client, printed_notes: BTreeSet::new(), has_named_project: false, sql: "" }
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

    /// Always reports that an earlier job, which is a candidate for reuse, has the wanted specification. Instead of
    /// trusting the aggregator on this, [`run_query`] later compares the specification in the verified evidence.
    async fn has_spec(&mut self, _: &str, _: &JobSpec) -> anyhow::Result<bool> {
        Ok(true)
    }

    async fn submit(
        &mut self,
        prepared_query: &PreparedQuery,
        spec: &JobSpec,
    ) -> anyhow::Result<String> {
        ensure!(
            self.client.is_service_running()?,
            ErrorCode::AggregatorUnreachable.error("the service is not running, so no agency can be queried: start it with `tributary aggregator serve`")
        );
        report_omitted_agencies(prepared_query, &spec.agencies, &mut self.printed_notes);
        warn_of_few_agencies(spec.agencies.len());
        say!("asking {} agencies", spec.agencies.len());
        Ok(self.client.submit_with_sql(&spec.clone().into(), None, self.sql).await?.0)
    }

    fn on_default_project(&mut self, project: &ProjectStatus) {
        if !std::mem::replace(&mut self.has_named_project, true) {
            note_default_project(project);
        }
    }
}

/// Waits for the answer of a submitted query.
pub(super) async fn await_answer(
    client: &mut Client,
    wait: &QueryWait,
    job: &str,
) -> anyhow::Result<VerifiedAnswer> {
    let status = client.status(job).await?;
    let is_query = status.rounds == 1 || status.name.starts_with("query-");
    ensure!(is_query, "job {job} trains a model: `tributary model export` writes the model");
    let outcome = interruptible(job, wait, poll_until_ended(client, wait, job, None)).await?;
    let problem = match &outcome {
        WaitOutcome::Done => return interruptible(job, wait, fetch_answer(client, job)).await,
        WaitOutcome::Refused(refused) => format!("{}: {refused}", refused.agency),
        WaitOutcome::Missing(missing) | WaitOutcome::TimedOut(missing) => format!(
            "{}: {}. Run the query again to send it to the other agencies",
            missing.agencies.join(", "),
            missing.reason
        ),
    };
    bail!(outcome.error_code().error(problem))
}

/// Refuses a query whose result would be withheld because of the dataset cards, before it costs anything.
pub(super) fn check_cards(
    prepared_query: &PreparedQuery,
    catalogue: &[Entry],
    show_withheld: bool,
) -> Result<(), Withheld> {
    // A stored answer may exist even if too few agencies are connected for a new job.
    let spec = prepared_query.job(&prepared_query.connected_agencies()).ok();
    let doubts = spec.map(|spec| card_doubts(&spec, catalogue)).unwrap_or_default();
    let way_out = format!(
        "Nothing was charged. {}, which runs and charges the query",
        describe_way_out(None)
    );
    withheld::decide(&doubts, show_withheld, &way_out).map(|_| ())
}

/// Leaves out the agencies whose published limits exclude a query, as its submission would, and returns the others.
pub(super) fn foresee_agencies(prepared_query: &mut PreparedQuery) -> anyhow::Result<Vec<String>> {
    while prepared_query.leave_out_refusing() {}
    prepared_query.check_standing_set()?;
    let connected = prepared_query.connected_agencies();
    report_omitted_agencies(prepared_query, &connected, &mut BTreeSet::new());
    warn_of_few_agencies(connected.len());
    Ok(connected)
}

/// Prints each omitted agency with the reason, unless that note was printed before.
fn report_omitted_agencies(
    prepared_query: &PreparedQuery,
    agencies: &[String],
    printed_notes: &mut BTreeSet<String>,
) {
    for why in prepared_query.omission_reasons(agencies) {
        if !printed_notes.contains(&why) {
            note!("agency_left_out", "the query runs without {why}").emit();
            printed_notes.insert(why);
        }
    }
}

/// Warns if the query has fewer agencies than most agencies' policies require.
fn warn_of_few_agencies(agencies: usize) {
    few_agencies_warning(agencies).iter().for_each(|why| note!("few_agencies", "{why}").emit());
}

/// Runs `work`, and on Ctrl-C exits with a hint that the query continues. The first call replaces the default Ctrl-C
/// handler for the rest of the process.
async fn interruptible<T>(
    job: &str,
    wait: &QueryWait,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tributary_messages::events::emit("job", serde_json::json!({ "id": job }));
    tokio::select! {
        done = work => done,
        Ok(()) = tokio::signal::ctrl_c() => {
            let target_option = &wait.target_option;
            say!("{}; `tributary job cancel {target_option} {job}` ends it", resume_hint(job, wait));
            exit(EXIT_INTERRUPTED)
        }
    }
}

fn resume_hint(job: &str, QueryWait { target_option, .. }: &QueryWait) -> String {
    format!("the query continues: `tributary query {target_option} --job {job}` shows its answer")
}

/// Polls a job until it ends, and reports what the job is waiting for. Once `timeout` has elapsed, polling also stops
/// if the job is waiting for agencies whose nodes are disconnected or run outdated software.
async fn poll_until_ended(
    client: &mut Client,
    wait: &QueryWait,
    job: &str,
    timeout: Option<Duration>,
) -> anyhow::Result<WaitOutcome> {
    let (started, mut progress) = (Instant::now(), ProgressMessages::default());
    let mut outage = Outage::default();
    loop {
        let asked_at = Instant::now();
        let status = outage.tolerate(client.await_status(job).await);
        let Some(status) = status.with_context(|| resume_hint(job, wait))? else {
            wait.check_timeout(job)?;
            tokio::time::sleep(Duration::from_millis(250)).await;
            continue;
        };
        let elapsed = started.elapsed();
        let has_timed_out = timeout.is_some_and(|timeout| elapsed >= timeout);
        if let Some(outcome) = WaitOutcome::from_status(&status, has_timed_out)? {
            return Ok(outcome);
        }
        progress.new_lines(&status, elapsed).iter().for_each(|line| say!("{line}"));
        wait.check_timeout(job)?;
        tokio::time::sleep(poll_interval(elapsed).saturating_sub(asked_at.elapsed())).await;
    }
}

/// Returns the polling interval. It grows with the wait, because an answer may take 0.1 s and an approval days.
fn poll_interval(elapsed: Duration) -> Duration {
    (elapsed / 20).clamp(Duration::from_millis(10), Duration::from_secs(5))
}

/// Fetches and verifies a job's evidence, and computes the answer from it.
async fn fetch_answer(client: &mut Client, job: &str) -> anyhow::Result<VerifiedAnswer> {
    let answer =
        VerifiedAnswer::receive(client.fetch_evidence(job).await?, job, &client.signing_key)
            .await?;
    client.check_roster(job, answer.roster())?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resume_hint_shows_a_complete_command() {
        let target_option = "--identity ada".to_owned();
        let hint = resume_hint(
            "query-1f",
            &QueryWait { target_option, timeout: None, started: Instant::now() },
        );
        assert!(hint.contains("`tributary query --identity ada --job query-1f`"), "{hint}");
    }
}
