//! The `tributary node study` commands, which list, approve and deny the jobs and studies that need a data steward's
//! approval. A study is a data access request that covers several jobs.
//!
//! The commands work while the daemon runs, because the daemon reloads the decisions once a second and before every
//! round.

pub(crate) mod approval;
mod arrival;
mod by_dataset;
pub(crate) mod decide;
pub(crate) mod studies;
pub(crate) mod texts;

use std::path::PathBuf;

use clap::Subcommand;
use serde::Serialize;
use time::Duration;
use tributary_arguments::{Output, Wait};
use tributary_data::records::Inspection;
use tributary_job::Job;
use tributary_messages::say;
use tributary_render::{Table, format_sections};

use self::approval::{ApprovalReceipt, ApprovalTerms};
use self::decide::{Explanation, approve_request, parse_duration, refuse_as, withdraw_approval};
use super::DataDirArg;
use crate::approval::briefs;
use crate::approval::steward_key::StewardKey;
use crate::commands::support::context::{CommandContext, Passphrase};
use crate::commands::support::io::print_json;
use crate::consent::{RequestRow, Verdict};
use crate::datasets::declared;
use crate::problems::{OpenProblems, Problem};
use crate::state::audit;

/// Review and decide on the jobs and studies that need a data steward's approval.
#[derive(Debug, Subcommand)]
pub enum Requests {
    /// List pending jobs and studies, with their decisions. --wait waits until one awaits a decision.
    List {
        #[command(flatten)]
        dir: DataDirArg,
        /// Include jobs and studies that have ended.
        #[arg(long)]
        all: bool,
        /// List only those that await a data steward's decision.
        #[arg(long, conflicts_with = "all")]
        pending: bool,
        /// Print only the hashes.
        #[arg(long, short, conflicts_with_all = ["format", "json"])]
        quiet: bool,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        wait: Wait,
    },
    /// Explain a job's computation, data and privacy cost, or what a study requests. --wait waits until the request
    /// has reached this node.
    Show {
        #[command(flatten)]
        dir: DataDirArg,
        /// The job's identifier, or the hash of the job or study, or the beginning of that hash.
        #[arg(value_name = "HASH")]
        job: String,
        #[command(flatten)]
        texts: texts::Options,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        wait: Wait,
    },
    /// Approve a job with a data steward's key. The approval covers only this job and this version of the dataset, and
    /// is valid for the time set by --expires.
    ///
    /// The daemon accepts a pending job within a second of its approval. The policy still applies and may refuse an
    /// approved job. An invalid approval is not stored.
    ///
    /// Approving a study authorises every job of the study that stays within the study's limits, including jobs that
    /// train an earlier job's model further, and their evaluations. The approval covers refreshed data, and by default
    /// ends after 30 days; --whole-study covers the whole study. Jobs with a custom network are covered only with
    /// --own-networks.
    ///
    /// Approving a project makes this agency join the project with the dataset that the request names, but does not
    /// authorise any job.
    ///
    /// --wait waits until the request has reached this node.
    Approve {
        #[command(flatten)]
        dir: DataDirArg,
        /// The job's identifier, or the hash of the job or study, or the beginning of that hash.
        #[arg(value_name = "HASH", required_unless_present = "dataset")]
        job: Option<String>,
        /// Instead of HASH: show the study on this dataset that awaits a decision, and approve it after a confirmation.
        /// The command fails if there are several.
        #[arg(long, value_name = "DATASET", conflicts_with = "job")]
        dataset: Option<String>,
        /// With --dataset, do not ask for the confirmation.
        #[arg(long, conflicts_with = "job")]
        yes: bool,
        /// The steward's key file.
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        #[command(flatten)]
        passphrase: Passphrase,
        /// How long the approval is valid, such as 12h or 30d.
        #[arg(long, value_name = "SPAN", default_value = "30d", value_parser = parse_duration)]
        expires: Duration,
        /// Approve only this version of the dataset, as printed by `study show`. The approval then ends if a single record
        /// changes, which the other parties see.
        #[arg(long, value_name = "VERSION")]
        dataset_version: Option<String>,
        /// For a job: also make its agencies the dataset's standing set, the only one with which jobs are approved
        /// automatically. Use it after an agency has joined or left.
        #[arg(long)]
        standing_set: bool,
        /// For a study: approve it until its last day, so that it needs no further approval.
        /// The policy's `max_study_days` may set an earlier end.
        #[arg(long, conflicts_with_all = ["dataset_version", "expires"])]
        whole_study: bool,
        /// For a study: also cover jobs with a custom network architecture that you have not seen. Otherwise each of
        /// them needs its own approval.
        #[arg(long)]
        own_networks: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Deny a pending job or study. No steward's key is needed, because the node's operator may always deny.
    Deny {
        #[command(flatten)]
        dir: DataDirArg,
        /// The job's identifier, or the hash of the job or study, or the beginning of that hash.
        #[arg(value_name = "HASH")]
        job: String,
        #[command(flatten)]
        why: RefusalArgs,
    },
    /// Revoke all approvals of a job or study. Its work stops at this node before it spends more privacy budget. An
    /// accepted training job then waits until it is approved again or denied; other work ends.
    /// Revoking a project's approval makes this agency leave the project.
    Revoke {
        #[command(flatten)]
        dir: DataDirArg,
        /// The job's identifier, or the hash of the job or study, or the beginning of that hash.
        #[arg(value_name = "HASH")]
        job: String,
        #[command(flatten)]
        why: RefusalArgs,
        /// Withdraw only this steward's approval. Other approvals remain valid, and the request waits if too few
        /// remain.
        #[arg(long, value_name = "NAME", conflicts_with = "message")]
        steward: Option<String>,
    },
}

// The options that explain a refusal.
#[derive(Debug, clap::Args)]
pub struct RefusalArgs {
    /// The reason, which is stored only in this agency's audit log.
    #[arg(long, value_name = "TEXT", required_unless_present = "message")]
    reason: Option<String>,
    /// A message for the researcher, at most 200 characters. It LEAVES the agency: the central team and other users
    /// with a role can read it. If a job is refused, the message also goes to the other agencies and into the signed
    /// job log.
    #[arg(long, value_name = "TEXT")]
    message: Option<String>,
}

impl RefusalArgs {
    fn explanation(&self) -> Explanation<'_> {
        let [reason, message] =
            [&self.reason, &self.message].map(|text| text.as_deref().unwrap_or_default());
        Explanation { reason, message }
    }
}

impl Requests {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List { dir, all, pending, quiet, output, wait } => {
                let waited = arrival::await_any(&dir.open()?, wait).await;
                let mut rows = list_requests(&CommandContext::open(&dir).await?, all).await?;
                rows.retain(|row| !pending || row.is_pending());
                if quiet {
                    rows.iter().for_each(|row| println!("{}", row.hash));
                } else {
                    print_list(&rows, output)?;
                }
                waited
            }
            Self::Show { dir, job, texts, output, wait } => {
                arrival::await_request(&dir.open()?, &job, wait).await?;
                let json = output.is_json();
                let context = CommandContext::open(&dir).await?;
                match studies::find(&context, &job).await? {
                    Some(study) => studies::show(&context, &study, json, texts).await,
                    None => show(&context, &job, json, texts).await,
                }
            }
            Self::Approve {
                dir,
                job,
                dataset,
                yes,
                key,
                passphrase,
                expires,
                dataset_version,
                standing_set,
                whole_study,
                own_networks,
                wait,
            } => {
                let passphrase = passphrase.read()?;
                let key = StewardKey::load(&key, passphrase.as_deref().map(String::as_str))?;
                let terms = ApprovalTerms {
                    expires,
                    standing_set,
                    own_networks,
                    expected_version: dataset_version.as_deref(),
                };
                let job = match job {
                    Some(job) => job,
                    None => {
                        by_dataset::choose(&dir, &dataset.unwrap_or_default(), yes, wait).await?
                    }
                };
                arrival::await_request(&dir.open()?, &job, wait).await?;
                let context = CommandContext::open(&dir).await?;
                let terms = if whole_study {
                    studies::for_whole_study(&context, &job, terms).await?
                } else {
                    terms
                };
                let ApprovalReceipt { summary, note } =
                    approve_request(&context, &job, &key, terms).await?;
                note.iter().for_each(|note| println!("note: {note}"));
                println!("{summary}; `tributary node study revoke` revokes it");
                Ok(())
            }
            Self::Deny { dir, job, why } => refuse(&dir, &job, &why, false).await,
            Self::Revoke { dir, job, why, steward: None } => refuse(&dir, &job, &why, true).await,
            Self::Revoke { dir, job, why, steward: Some(steward) } => {
                let (context, by) = (CommandContext::open(&dir).await?, audit::describe_account());
                println!(
                    "{}",
                    withdraw_approval(by, &context, &job, &steward, why.explanation().reason)
                        .await?
                );
                Ok(())
            }
        }
    }
}

async fn refuse(
    dir: &DataDirArg,
    job: &str,
    why: &RefusalArgs,
    revoke: bool,
) -> anyhow::Result<()> {
    let context = CommandContext::open(dir).await?;
    println!(
        "{}",
        refuse_as(audit::describe_account(), &context, job, why.explanation(), revoke).await?
    );
    Ok(())
}

/// Lists pending and approved jobs and studies, or all known ones if `all` is set, oldest first.
pub(crate) async fn list_requests(
    context: &CommandContext,
    all: bool,
) -> anyhow::Result<Vec<RequestStatus>> {
    let mut rows = studies::list(context, all).await?;
    let jobs = context.storage.requests().await?.into_iter().filter(|r| all || r.outcome.is_none());
    rows.extend(jobs.map(|request| request_status(context, &request)));
    rows.sort_by_key(|row| row.first_seen.clone());
    Ok(rows)
}

fn print_list(rows: &[RequestStatus], output: Output) -> anyhow::Result<()> {
    if output.is_json() {
        return print_json(&serde_json::to_value(rows)?);
    }
    if rows.is_empty() {
        println!(
            "no job is waiting for approval; `tributary node study list --all` shows those that have ended"
        );
        return Ok(());
    }
    let headings = ["request", "state", "kind", "name", "dataset", "received", "details"];
    let cells = rows.iter().map(|row| -> [&str; 7] {
        let short_hash = row.hash.get(..12).unwrap_or(&row.hash);
        [short_hash, row.state, row.kind, row.label(), &row.dataset, &row.first_seen, &row.why]
    });
    let mut lines = Table::new_text("Requests", headings).rows(cells).lines().into_iter();
    // The headings go to standard error, because scripts take a hash from the first line of standard output.
    say!("{}", lines.next().unwrap_or_default());
    for (line, row) in lines.zip(rows) {
        println!("{line}");
        row.asks.iter().for_each(|asks| println!("              {asks}"));
    }
    Ok(())
}

/// The status of a request.
#[derive(Serialize)]
pub(crate) struct RequestStatus {
    /// `job`, `study` or `project`.
    pub(crate) kind: &'static str,
    /// The hash of the job or study, in hex.
    #[serde(rename = "job")]
    pub(crate) hash: String,
    /// The job's name or the study's title.
    pub(crate) name: String,
    /// The identifier by which all parties name a job. `None` for a study.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) identifier: Option<String>,
    /// The requested dataset.
    pub(crate) dataset: String,
    /// The time at which this node first received the request, in RFC 3339 format.
    pub(crate) first_seen: String,
    /// The status, such as `waits` (pending), `approved`, `denied` or `over` (ended). These values appear in JSON
    /// output.
    pub(crate) state: &'static str,
    /// An explanation of the status for the node's operator.
    pub(crate) why: String,
    /// A one-line description of a query, because a query's name does not tell what it computes. `None` for other
    /// requests.
    pub(crate) asks: Option<String>,
    /// The requester's name at the aggregator, if it is known.
    #[serde(skip)]
    pub(crate) requester: Option<String>,
    /// Whether the request's latest refusal has revoked an approval, and so was no denial.
    #[serde(skip)]
    pub(crate) is_revoked: bool,
}

impl RequestStatus {
    /// Returns the job's identifier or the study's title.
    pub(crate) fn label(&self) -> &str {
        self.identifier.as_deref().unwrap_or(&self.name)
    }

    /// Returns the state in words for people.
    pub(crate) fn describe_state(&self) -> &'static str {
        match self.state {
            "waits" => "awaiting decision",
            "over" => "ended",
            "denied" if self.is_revoked => "revoked",
            other => other,
        }
    }

    /// Whether the request awaits a data steward's decision.
    fn is_pending(&self) -> bool {
        self.state == "waits"
    }
}

/// Returns the status of a job request.
pub(crate) fn request_status(context: &CommandContext, request: &RequestRow) -> RequestStatus {
    let parsed = context.parse_job(request);
    let (state, why) = match &parsed {
        Ok(job) => job_status(context, request, job),
        Err(error) => ("unreadable", error.to_string()),
    };
    let spec = parsed.as_ref().ok().map(Job::spec);
    let [name, dataset] =
        spec.map_or(["?"; 2], |spec| [&*spec.name, &*spec.dataset]).map(str::to_owned);
    let asks =
        spec.filter(|spec| spec.query.is_some()).map(|spec| spec.legacy_purpose().into_owned());
    let (hash, first_seen) = (request.job.clone(), request.first_seen.clone());
    let identifier = parsed.as_ref().ok().map(|job| job.manifest().identifier().to_owned());
    let requester = context.requesters.get(&hash).map(|requester| requester.member.clone());
    let is_revoked = context.consent.is_revoked(&hash);
    RequestStatus {
        kind: "job",
        hash,
        name,
        identifier,
        dataset,
        first_seen,
        state,
        why,
        asks,
        requester,
        is_revoked,
    }
}

/// Returns a job's status word and explanation.
fn job_status(context: &CommandContext, request: &RequestRow, job: &Job) -> (&'static str, String) {
    match (&request.outcome, context.verdict(job, &context.consent)) {
        (Some(outcome), _) => ("over", outcome.clone()),
        (None, Verdict::Granted(grounds)) => ("approved", grounds.to_string()),
        (None, Verdict::Pending(why)) => ("waits", why),
        // The job is approved, but its dataset cannot be read at the moment.
        (None, Verdict::Unreadable(why)) => ("approved", why),
        (None, Verdict::Refused(why)) => ("denied", why),
        (
            None,
            Verdict::Excluded(why)
            | Verdict::NotCovered(why)
            | Verdict::OutsideProject(why)
            | Verdict::HiddenColumn(why),
        ) => ("refused", why),
    }
}

async fn show(
    context: &CommandContext,
    job: &str,
    json: bool,
    options: texts::Options,
) -> anyhow::Result<()> {
    let request = context.request(job).await?;
    let job = context.parse_job(&request)?;
    let problems = OpenProblems::load(&context.storage).await?;
    if json {
        let mut brief = context.brief(&job);
        if options.read_texts {
            let measured = texts::measure_needs(context, &job).map_err(anyhow::Error::msg)?;
            brief.work.needs = measured.or(brief.work.needs);
        }
        return print_brief(&brief, &problems, &job.spec().dataset);
    }
    let TableInspection { rows, mut warnings } = inspect_table(context, &job);
    warnings.splice(..0, describe_problems(&problems, &job.spec().dataset));
    let brief = context.brief_with(&job, rows);
    let RequestStatus { state, why, .. } = request_status(context, &request);
    println!("{}: {}", job.manifest().identifier(), brief.purpose);
    print!("\n{}", format_sections(&briefs::job_sections(&brief, request.outcome.is_some())));
    let status_section = briefs::status_section(state, &why, &request.first_seen, &warnings);
    print!("\n{status_section}");
    if request.outcome.is_none() {
        texts::print(context, &job, options);
    }
    Ok(())
}

/// Prints a brief as JSON, with the open problems of its dataset.
fn print_brief(brief: &impl Serialize, list: &OpenProblems, dataset: &str) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Shown<'a, Brief> {
        #[serde(flatten)]
        brief: &'a Brief,
        open_problems: Vec<&'a Problem>,
    }
    print_json(&Shown { brief, open_problems: list.for_dataset(dataset).collect() })
}

/// Returns a request's warnings about its dataset: the open problems, and whether they may be incomplete.
pub(crate) fn describe_problems(list: &OpenProblems, dataset: &str) -> Vec<String> {
    let outdated = list.datasets.get(dataset).filter(|findings| findings.is_outdated);
    let age = outdated.map(|findings| findings.describe_age(dataset));
    list.for_dataset(dataset).map(ToString::to_string).chain(age).collect()
}

/// The result of inspecting a table for a job.
pub(crate) struct TableInspection {
    /// The table's row count, as [`CommandContext::rows`] returns it.
    pub(crate) rows: Option<u64>,
    /// Problems found in the table.
    pub(crate) warnings: Vec<String>,
}

/// Inspects the job's table, for display only to the steward. The result depends on the records, so it is never sent to
/// another party.
pub(crate) fn inspect_table(context: &CommandContext, job: &Job) -> TableInspection {
    let spec = job.spec();
    let with_row_count = |warnings| TableInspection { rows: context.rows(&spec.dataset), warnings };
    let Some(row) = context.datasets.iter().find(|row| row.name == spec.dataset) else {
        return with_row_count(Vec::new());
    };
    if spec.query.is_none() && spec.data.text.is_some() {
        return with_row_count(
            crate::commands::model::base::missing_model_note(context, job).into_iter().collect(),
        );
    }
    let records = match context.records_of(job) {
        Ok(records) => records,
        Err(problem) => {
            return with_row_count(vec![format!("the table cannot be read: {problem}")]);
        }
    };
    let (inspection, purpose) = match &spec.query {
        Some(query) => (records.inspect_for_query(query), "answer this query"),
        None => (records.inspect(&spec.data), "be used for this job"),
    };
    match inspection {
        Ok(Inspection { rows, report, .. }) => {
            let report = if spec.query.is_some() { report } else { report.with_job_targets(spec) };
            // Some periods may have far fewer rows than the whole dataset declares.
            let shortfall = declared::shortfall_warning(row.declared_records, report.rows)
                .filter(|_| !records.mapping().has_periods());
            TableInspection {
                rows,
                warnings: shortfall.into_iter().chain(report.remarks()).collect(),
            }
        }
        Err(error) => with_row_count(vec![format!("the table cannot {purpose}: {error}")]),
    }
}

#[cfg(test)]
mod tests;
