//! The node's state and time, loaded once for commands about jobs, stewards and peers.
//!
//! The state database is opened without a lock, even while the daemon runs, because every change is a single
//! transaction. The *consent state* holds the stewards' keys and decisions, and the pinned keys of other agencies.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail, ensure};
use tributary_daemon::process::ErrorCode;
use tributary_data::periods::PeriodFilter;
use tributary_job::plan::TableSize;
use tributary_job::{Job, Operation};
use tributary_messages::warning;
use tributary_process::streams::read_input;
use tributary_secagg::VerifyingKey;
use zeroize::Zeroizing;

use super::names::{identifies_job, is_identifier};
use crate::budget_ledger::BudgetLedger;
use crate::commands::DataDirArg;
use crate::config::Config;
use crate::consent::brief::{BriefInputs, JobBrief};
use crate::consent::lapse::Lapse;
use crate::consent::studies::read_card;
use crate::consent::{Consent, Decision, JobCase, RequestRow, Requester, Verdict, judge_job};
use crate::consent::{VersionError, standing};
use crate::data_dir::DataDir;
use crate::datasets::records::{Records, SelectedRecords};
use crate::datasets::version::VersionTracker;
use crate::engine::{Now, job_cost};
use crate::policy::{Policy, resources};
use crate::state::audit::{self, Event};
use crate::state::clock::Clock;
use crate::state::storage::{Change, DatasetRow, Storage};
use crate::trial::speed::read_seconds_per_row;

/// Minimum length of a hash prefix that identifies a job or study.
pub const MIN_HASH_PREFIX: usize = 6;

/// The option that supplies a key file's passphrase.
#[derive(Debug, Default, clap::Args)]
pub struct Passphrase {
    /// File whose first line is the passphrase of the key file; `-` reads standard input. Leave it out for
    /// a key file without a passphrase.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl Passphrase {
    /// Creates the option as if `--passphrase-file` had this value.
    pub fn from_file(passphrase_file: Option<PathBuf>) -> Self {
        Self { passphrase_file }
    }

    /// Reads the passphrase from the file, if one is given.
    pub fn read(&self) -> anyhow::Result<Option<Zeroizing<String>>> {
        let Some(path) = &self.passphrase_file else { return Ok(None) };
        let text = read_input(path, "passphrase")?;
        let line = text.lines().next().unwrap_or_default();
        ensure!(!line.is_empty(), "the passphrase is empty");
        Ok(Some(Zeroizing::new(line.to_owned())))
    }
}

/// The node's state, as a command sees it.
pub struct CommandContext {
    pub config: Config,
    pub policy: Policy,
    pub storage: Storage,
    pub consent: Consent,
    pub datasets: Vec<DatasetRow>,
    /// The names of the datasets that were withdrawn when the command started.
    pub withdrawn: BTreeSet<String>,
    pub ledger: BudgetLedger,
    pub now: Now,
    /// The problem with the system clock and its remedy, if any.
    pub clock_problem: Option<String>,
    /// The canonical text of each published dataset card, by dataset name.
    pub cards: BTreeMap<String, String>,
    /// The requesters, by job or study hash.
    pub requesters: BTreeMap<String, Requester>,
    /// The salt of the digests that serve as dataset versions.
    salt: Vec<u8>,
    /// Cache of dataset versions, by dataset name. Computing a version requires reading the whole dataset.
    versions: Mutex<BTreeMap<String, Result<String, String>>>,
    /// Cache of opened datasets.
    tables: Mutex<BTreeMap<String, Result<Records, String>>>,
}

impl CommandContext {
    /// Loads the node's state.
    pub async fn open(dir: &DataDirArg) -> anyhow::Result<Self> {
        Self::from_dir(dir.open()?).await
    }

    /// Like [`CommandContext::open`], for a directory that is already open.
    pub async fn from_dir(dir: DataDir) -> anyhow::Result<Self> {
        let context = Self::load_quietly(&dir).await?;
        warn(context.clock_problem.as_deref());
        Ok(context)
    }

    /// Loads the node's state without printing warnings.
    pub async fn load_quietly(dir: &DataDir) -> anyhow::Result<Self> {
        let config = dir.config()?;
        let policy = dir.policy(&config)?;
        // Skip the budget ledger's rollback check, because a running daemon may be writing the ledger.
        Self::from_parts(config, policy, dir.storage_unchecked().await?).await
    }

    /// Like [`CommandContext::load_quietly`], from parts that are already loaded.
    pub async fn from_parts(
        config: Config,
        policy: Policy,
        storage: Storage,
    ) -> anyhow::Result<Self> {
        let (now, clock_problem) = read_clock(&storage).await?;
        Ok(Self {
            consent: storage.consent().await?,
            datasets: storage.datasets().await?,
            withdrawn: storage.withdrawn().await?.into_keys().collect(),
            ledger: BudgetLedger::replay(&storage.ledger_entries().await?)?,
            now,
            clock_problem,
            cards: storage.cards().await?,
            requesters: storage.requesters().await?,
            salt: storage.salt().await?,
            versions: Mutex::default(),
            tables: Mutex::default(),
            policy,
            config,
            storage,
        })
    }

    /// Finds the unique request with this identifier or hash prefix.
    pub async fn request(&self, job: &str) -> anyhow::Result<RequestRow> {
        find_request(&self.storage, job).await
    }

    /// Parses a request's stored manifest, and checks that it has the request's hash.
    pub fn parse_job(&self, request: &RequestRow) -> anyhow::Result<Job> {
        let unreadable = || format!("the manifest of job {} cannot be read", request.job);
        let job = Job::from_canonical(&request.manifest).with_context(unreadable)?;
        ensure!(
            job.hash().to_string() == request.job,
            "the stored manifest belongs to another job"
        );
        Ok(job)
    }

    /// Returns a dataset's current version, a salted digest of its content and mapping.
    pub fn version(&self, dataset: &str) -> Result<String, VersionError> {
        let row = self.row(dataset).map_err(VersionError::Unreadable)?;
        let mut versions = self.versions.lock().unwrap_or_else(PoisonError::into_inner);
        let version = versions.entry(dataset.to_owned());
        version
            .or_insert_with(|| VersionTracker::for_dataset(row, &self.salt).current())
            .clone()
            .map_err(VersionError::Unreadable)
    }

    /// Returns a dataset's records. If the dataset is in a database, it is queried only once per `CommandContext`.
    pub fn records(&self, dataset: &str) -> Result<Records, String> {
        let row = self.row(dataset)?;
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        let table = tables.entry(dataset.to_owned());
        let read = || row.records()?.snapshot().map_err(|error| error.to_string());
        table.or_insert_with(read).clone()
    }

    /// Returns the records of the periods that a job reads, with its split.
    pub fn records_of(&self, job: &Job) -> Result<SelectedRecords, String> {
        let filter = self.ledger.period_filter(job).map_err(|error| error.to_string())?;
        self.records_in(&job.spec().dataset, filter.as_ref())
    }

    /// Returns the records of a dataset as a job reads them under a restriction to periods.
    pub fn records_in(
        &self,
        dataset: &str,
        filter: Option<&PeriodFilter>,
    ) -> Result<SelectedRecords, String> {
        self.records(dataset)?.for_job(filter, &self.salt).map_err(|error| error.to_string())
    }

    fn row(&self, dataset: &str) -> Result<&DatasetRow, String> {
        find_dataset(&self.datasets, dataset).map_err(|error| error.to_string())
    }

    /// Returns whether the node would now consider the job approved, and why, under the given consent state.
    pub fn verdict(&self, job: &Job, consent: &Consent) -> Verdict {
        self.with_case(job, |case| judge_job(&self.policy, consent, case))
    }

    /// Describes the refusal that has ended a job at this node, if there is one. No approval undoes it.
    pub fn final_refusal(&self, job: &Job) -> Option<String> {
        let refusal = self.consent.refusal(&job.hash().to_string())?;
        self.with_case(job, |case| Lapse::find(&self.consent, case).is_none()).then_some(refusal)
    }

    /// Calls `evaluate` with the inputs on which a job's authorisation depends, such as its privacy cost, the dataset
    /// version and the time.
    pub fn with_case<T>(&self, job: &Job, evaluate: impl FnOnce(&JobCase<'_>) -> T) -> T {
        let (spec, plan) = (job.spec(), job.plan());
        let version = || self.version(&spec.dataset);
        let hash = job.hash().to_string();
        let yearly_epsilon = || {
            let cost = job_cost(job).ok()??;
            self.ledger.unattended_epsilon_with_job(&spec.dataset, &hash, &cost, self.now.time())
        };
        let study_epsilon = |key: &str| {
            let cost = job_cost(job).ok()??;
            self.ledger.study_epsilon_with_job(&spec.dataset, key, &hash, &cost)
        };
        let case = JobCase {
            agency: &self.config.agency,
            job: &hash,
            spec,
            releases: &plan.kinds_to_permit(),
            epsilon: plan.epsilon().map_or(Some(f64::INFINITY), |e| e.map(|e| e.epsilon)),
            rounds: plan.rounds_to_permit(),
            colluders: plan.thresholds.corrupt,
            needs_all_agencies: standing::needs_all_agencies(job),
            has_periods: self.ledger.date_rule(&spec.dataset).is_some(),
            study: self.ledger.study_of(&hash, spec),
            is_admitted: self.ledger.has_reservation(&spec.dataset, &hash),
            predecessor: job.manifest().start.as_ref().map(|start| start.job.as_str()),
            yearly_epsilon: &yearly_epsilon,
            now: self.now.time(),
            dataset_version: &version,
            card: &|| read_card(&self.cards, &spec.dataset),
            study_epsilon: &study_epsilon,
        };
        evaluate(&case)
    }

    /// Builds a job's brief, the summary that a data steward reviews.
    pub fn brief(&self, job: &Job) -> JobBrief {
        self.brief_with(job, self.rows(&job.spec().dataset))
    }

    /// Returns a dataset's current row count, if it is a table that can be read completely.
    pub fn rows(&self, dataset: &str) -> Option<u64> {
        self.records(dataset).ok()?.check().ok()
    }

    /// Like [`CommandContext::brief`], for a caller that has already counted the rows.
    pub fn brief_with(&self, job: &Job, rows: Option<u64>) -> JobBrief {
        let dataset = &job.spec().dataset;
        let sources = BriefInputs {
            agency: &self.config.agency,
            aggregator: self.aggregator(),
            policy: &self.policy,
            ledger: &self.ledger,
            consent: &self.consent,
            version: self.version(dataset),
            rows,
            now: self.now.time(),
            card: self.consent.effective_card(dataset, read_card(&self.cards, dataset)),
            approvals: self.with_case(job, |case| case.approvals(&self.policy, &self.consent)),
        };
        let requester = self.requesters.get(&job.hash().to_string()).cloned();
        let mut brief = JobBrief { requester, ..JobBrief::new(job, &sources) };
        let table = TableSize::upper_bound(job.declared_by(&self.config.agency));
        if let trial @ Some(_) = read_seconds_per_row(self.storage.dir(), job) {
            let is_main = if job.spec().only_evaluates() {
                Operation::is_evaluation
            } else {
                Operation::is_training
            };
            brief.work.needs = resources::needs(job, &table, &self.policy, trial);
            brief.work.measured_seconds_a_round =
                resources::round_seconds(job, is_main, &table, &self.policy, trial);
        }
        brief
    }

    /// The aggregator's address and the fingerprint of its pinned key.
    pub fn aggregator(&self) -> [String; 2] {
        let key = VerifyingKey::from_hex(&self.config.aggregator_key);
        let key = key.map_or_else(|_| self.config.aggregator_key.clone(), |key| key.fingerprint());
        [self.config.aggregator.clone(), key]
    }

    /// Fails if the job or study `hash` was refused after this context was loaded. An approval must not override a
    /// refusal that the approving steward has not seen.
    pub async fn ensure_no_new_refusal(&self, hash: &str) -> anyhow::Result<()> {
        let newest = self.storage.consent().await?;
        let is_new = newest.refusals.get(hash) != self.consent.refusals.get(hash);
        if let Some(refusal) = newest.refusal(hash).filter(|_| is_new) {
            bail!("the request's status has changed ({refusal}): review the request again");
        }
        Ok(())
    }

    /// Returns the consent state with one more decision applied.
    pub fn consent_with(&self, hash: &str, decision: &Decision) -> Consent {
        let mut consent = self.consent.clone();
        consent.decide(hash, decision.clone());
        consent
    }

    /// Writes an audit event together with the change that it describes.
    pub async fn record(&self, event: &Event, change: Change<'_>) -> anyhow::Result<()> {
        Ok(self.storage.record(&self.now.0, event, change).await?)
    }
}

/// Finds the unique request with this identifier or hash prefix. The aggregator chooses identifiers, so one that two
/// jobs share selects neither.
pub async fn find_request(storage: &Storage, job: &str) -> anyhow::Result<RequestRow> {
    ensure!(job.len() >= MIN_HASH_PREFIX, "give at least {MIN_HASH_PREFIX} characters of the hash");
    let mut found = matching_requests(storage, job).await?;
    if found.len() > 1 {
        let hashes: String = found.iter().map(|request| format!("\n  {}", request.job)).collect();
        bail!("more than one job matches {job}: give more of the hash{hashes}");
    }
    found.pop().ok_or_else(|| {
        ErrorCode::UnknownJob.error(format!(
            "no job {job} has been offered for approval here; `tributary node study list --all` lists all requests"
        )).into()
    })
}

/// Returns the requests of all jobs with this identifier or hash prefix.
pub async fn matching_requests(storage: &Storage, job: &str) -> anyhow::Result<Vec<RequestRow>> {
    let mut requests = storage.requests().await?;
    requests.extend(storage.jobs_without_request(if is_identifier(job) { "" } else { job }).await?);
    requests.retain(|request| identifies_job(job, &request.job, &request.manifest));
    Ok(requests)
}

/// Returns the node's time (the system time, except that it never goes backwards), and warns about a wrong system
/// clock.
pub async fn now(storage: &Storage) -> anyhow::Result<Now> {
    let (now, problem) = read_clock(storage).await?;
    warn(problem.as_deref());
    Ok(now)
}

/// Returns the node's time and any problem with the system clock.
pub async fn read_clock(storage: &Storage) -> anyhow::Result<(Now, Option<String>)> {
    let mut clock = Clock::new(storage.latest_observed_time().await?.as_deref());
    let problem = clock.warning();
    Ok((clock.now(), problem))
}

/// Prints a warning to the terminal.
pub fn warn(problem: Option<&str>) {
    if let Some(problem) = problem {
        warning!("node_state", "{problem}").emit();
    }
}

/// Records a gap in an audit log that was truncated by restoring an older state, so that events can be appended again.
pub async fn continue_audit_log(storage: &Storage) -> anyhow::Result<()> {
    if storage.check_audit().await.is_err() {
        let at = now(storage).await?.0;
        storage.record_gap(&at, "an older state was put back", &audit::describe_account()).await?;
    }
    Ok(())
}

/// Builds the audit event of an operator's command.
pub fn command_event(command: &str, outcome: impl Into<String>) -> Event {
    Event::Operator {
        command: command.to_owned(),
        outcome: outcome.into(),
        by: audit::describe_account(),
    }
}

/// Writes an audit event at the node's current time.
pub async fn record_event(storage: &Storage, event: &Event) -> anyhow::Result<()> {
    Ok(storage.record(&now(storage).await?.0, event, Change::None).await?)
}

/// Writes the audit event for a command and its outcome.
pub async fn audit_command(storage: &Storage, command: &str, outcome: &str) -> anyhow::Result<()> {
    record_event(storage, &command_event(command, outcome)).await
}

/// Stores a denial, a revocation or the withdrawal of one steward's approval, together with its audit event.
pub async fn store_refusal(
    storage: &Storage,
    hash: &str,
    is_study: bool,
    decision: &Decision,
) -> anyhow::Result<()> {
    let (by, at, reason) = match decision.clone() {
        Decision::Denied { by, at, reason, .. } | Decision::Revoked { by, at, reason, .. } => {
            (by, at, decision.with_message(&reason))
        }
        Decision::Withdrawn { steward, by, at, reason } => {
            // Only this steward's approval is revoked; other approvals remain valid.
            (by, at, format!("the approval by {steward} alone: {reason}"))
        }
        Decision::Approved { .. } => bail!("an approval cannot be recorded as a refusal"),
    };
    let event = match (is_study, matches!(decision, Decision::Denied { .. })) {
        (false, true) => Event::Denied { job: hash.to_owned(), by, reason },
        (false, false) => Event::Revoked { job: hash.to_owned(), by, reason },
        (true, true) => Event::StudyDenied { study: hash.to_owned(), by, reason },
        (true, false) => Event::StudyRevoked { study: hash.to_owned(), by, reason },
    };
    Ok(storage.record(&at, &event, Change::Decide { job: hash, decision }).await?)
}

/// Validates a reason's length and replaces its control characters, for the audit log.
pub fn checked_reason(reason: &str, max_chars: usize) -> anyhow::Result<String> {
    let fits = !reason.trim().is_empty() && reason.chars().count() <= max_chars;
    ensure!(fits, "--reason: must have 1 to {max_chars} characters");
    Ok(reason.chars().map(|c| if c.is_control() { ' ' } else { c }).collect())
}

/// The dataset of this name.
pub fn find_dataset<'a>(datasets: &'a [DatasetRow], name: &str) -> anyhow::Result<&'a DatasetRow> {
    let found = datasets.iter().find(|row| row.name == name);
    found.ok_or_else(|| {
        let problem = format!("no dataset {name} is registered; see `tributary node dataset list`");
        ErrorCode::UnknownDataset.error(problem).into()
    })
}
