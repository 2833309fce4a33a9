//! Collects a node's status from its files, for `tributary node status` and the home page of the desk (the stewards'
//! web interface). This module prints nothing.

use std::collections::BTreeMap;

use tributary_job::Manifest;
use tributary_ledger::Entry;
use tributary_wire::summary::JobSummary;

use super::daemon::Daemon;
use super::waiting::{self, PendingRequest};
use crate::budget_ledger::{BudgetLedger, BudgetStatus};
use crate::commands::support::context::CommandContext;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::problems::OpenProblems;
use crate::state::audit::Event;
use crate::state::storage::{DatasetRow, Storage, WithdrawnRow};

/// Number of recent audit events that are searched for the last refusal.
const REFUSAL_SEARCH_DEPTH: u32 = 500;

/// The status of a node.
pub(crate) struct Overview {
    /// The registered datasets, sorted by name.
    pub(crate) datasets: Vec<DatasetState>,
    /// A warning for each dataset that the policy does not list and that is neither retired nor withdrawn.
    pub(crate) unlisted: Vec<String>,
    /// The problems of data and models.
    pub(crate) open: OpenProblems,
    pub(super) is_daemon_running: bool,
    /// Training jobs in progress.
    pub(crate) jobs: Vec<Manifest>,
    /// A line for each job whose records this node is still reading or preparing.
    pub(crate) preparations: Vec<String>,
    /// The summaries of the training jobs that are in progress or waiting, by hex hash.
    pub(crate) summaries: BTreeMap<String, JobSummary>,
    /// Queries in progress.
    pub(crate) queries: Vec<Manifest>,
    /// Jobs and studies that are waiting for a data steward's decision or for their start.
    pub(crate) requests: Vec<PendingRequest>,
    /// The policy's `roster` setting, which determines how other agencies' keys are trusted.
    pub(crate) roster: Option<&'static str>,
    /// The error, if the policy file is missing or invalid.
    pub(crate) policy_problem: Option<String>,
    /// A description of this node's latest refusal of a job, if it is among the recent audit events.
    pub(crate) last_refusal_text: Option<String>,
    /// Conflicts between the aggregator's signed checkpoints of a running job's log, which show that the log was
    /// rewritten.
    pub(crate) checkpoint_conflicts: Vec<String>,
    /// The problem with the system clock, if any.
    pub(crate) clock_problem: Option<String>,
}

/// The status of a registered dataset.
pub(crate) struct DatasetState {
    /// The registration.
    pub(crate) row: DatasetRow,
    /// The status of the dataset's privacy budget, if it has one.
    pub(crate) budget: Option<BudgetStatus>,
    /// The status of each open period.
    pub(crate) periods: crate::budget_ledger::PeriodBudgets,
    /// When the dataset was retired (closed to new jobs, which can be undone), in RFC 3339 format.
    pub(crate) retired: Option<String>,
    /// Time of withdrawal, in RFC 3339 format.
    pub(crate) withdrawn: Option<String>,
}

impl Overview {
    /// Reads the node's status.
    pub(crate) async fn load(
        dir: &DataDir,
        config: &Config,
        storage: &Storage,
    ) -> anyhow::Result<Self> {
        let open = storage.open_jobs().await?;
        let hashes: Vec<String> = open.iter().map(|job| hex::encode(job.hash())).collect();
        let manifests = open.iter().map(|job| Manifest::from_canonical(&job.manifest));
        let manifests = manifests.collect::<Result<Vec<_>, _>>()?;
        let mut checkpoint_conflicts = Vec::new();
        for (hash, job) in hashes.iter().zip(&manifests) {
            let stored = storage.checkpoints(hash).await?;
            let newest = stored.into_iter().rev().find_map(|stored| stored.conflict);
            checkpoint_conflicts
                .extend(newest.map(|why| format!("job {}: {why}", job.identifier())));
        }
        let daemon = Daemon::probe(dir)?;
        let reported = daemon.jobs().iter().map(|job| (job.hash.clone(), job.summary.clone()));
        let in_progress = hashes.iter().zip(&open);
        let in_progress =
            in_progress.filter_map(|(hash, job)| Some((hash.clone(), daemon.job_summary(job)?)));
        let summaries = reported.chain(in_progress).collect();
        let (open_queries, jobs) = manifests.into_iter().partition(|job| job.spec.is_query());
        let refused = last_refusal(storage).await?;
        let policy = dir.policy(config);
        let roster = policy.as_ref().ok().map(|policy| policy.roster.name());
        let policy_problem = policy.as_ref().err().map(|problem| format!("{problem:#}"));
        let policy_datasets = policy.as_ref().ok().map(|policy| policy.datasets.clone());
        let (ledger, requests, clock_problem) = match policy {
            Ok(policy) => {
                let context =
                    CommandContext::from_parts(config.clone(), policy, storage.clone()).await?;
                let requests = waiting::requests(&context, &hashes).await?;
                (context.ledger, requests, context.clock_problem)
            }
            // Without a policy no job runs, whatever the stewards decide, so no pending request is listed.
            Err(_) => (BudgetLedger::replay(&storage.ledger_entries().await?)?, Vec::new(), None),
        };
        let datasets = DatasetState::load_all(storage, &ledger).await?;
        let unlisted = |dataset: &DatasetState| dataset.unlisted_warning(policy_datasets.as_ref()?);
        Ok(Self {
            open: OpenProblems::load(storage).await?,
            is_daemon_running: matches!(daemon, Daemon::Running(_)),
            unlisted: datasets.iter().filter_map(unlisted).collect(),
            datasets,
            jobs,
            preparations: daemon.describe_preparations(),
            summaries,
            queries: open_queries,
            requests,
            roster,
            policy_problem,
            last_refusal_text: refused,
            checkpoint_conflicts,
            clock_problem,
        })
    }
}

impl DatasetState {
    /// Returns whether new jobs may use the dataset.
    pub(crate) fn is_offered(&self) -> bool {
        self.retired.is_none() && self.withdrawn.is_none()
    }

    /// Returns a warning if the dataset is neither retired nor withdrawn, but is not among the policy's `datasets`.
    pub(crate) fn unlisted_warning(&self, policy_datasets: &[String]) -> Option<String> {
        let name = &self.row.name;
        (self.is_offered() && !policy_datasets.contains(name)).then(|| {
            format!(
                "dataset {name}: researchers see it in the catalogue, but every job on it is refused, because \
                 `datasets` in the policy does not list it. Add it there, or run `tributary node dataset retire`"
            )
        })
    }

    /// Returns the status of every registered dataset.
    pub(crate) async fn load_all(
        storage: &Storage,
        ledger: &BudgetLedger,
    ) -> anyhow::Result<Vec<Self>> {
        let (mut retired, withdrawn) = (storage.retired().await?, storage.withdrawn().await?);
        let state = |row: DatasetRow| {
            let withdrawn = withdrawn.get(&row.name).map(WithdrawnRow::since);
            let retired = retired.remove(&row.name);
            Self {
                budget: ledger.status(&row.name),
                periods: ledger.period_budgets(&row.name),
                retired,
                withdrawn,
                row,
            }
        };
        Ok(storage.datasets().await?.into_iter().map(state).collect())
    }
}

/// Describes the latest refusal in the audit log.
async fn last_refusal(storage: &Storage) -> anyhow::Result<Option<String>> {
    for line in storage.audit_tail(REFUSAL_SEARCH_DEPTH).await?.iter().rev() {
        let entry: Entry = serde_json::from_str(line)?;
        if let Ok(Event::JobRefused { job, code, why }) = Event::from_body(&entry.body) {
            let job = job.get(..12).unwrap_or(&job).to_owned();
            return Ok(Some(format!("job {job} at {}: {code}: {why}", entry.at)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::StateChange;
    use crate::fixtures::steward::node_with_pending_job;
    use crate::state::storage::DurableStore as _;

    #[tokio::test]
    async fn checkpoint_conflict_is_shown_while_the_job_runs() {
        let (_root, dir, job) = node_with_pending_job().await;
        let (storage, config) = (dir.storage().await.unwrap(), dir.config().unwrap());
        let manifest = storage.requests().await.unwrap().remove(0).manifest;
        let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest };
        storage.persist(&accepted).await.unwrap();
        for (length, conflict) in [(3, Some("rewritten".to_owned())), (4, None)] {
            let (job, head, signature) = (job.clone(), [9; 32], [0; 64]);
            let checkpoint = StateChange::Checkpoint { job, length, head, signature, conflict };
            storage.persist(&checkpoint).await.unwrap();
        }
        let shown =
            async || Overview::load(&dir, &config, &storage).await.unwrap().checkpoint_conflicts;
        assert_eq!(shown().await, ["job toy: rewritten"]);
        let outcome = "completed".to_owned();
        let ended = StateChange::Ended { entry: None, job, outcome, keeps_tensors: false };
        storage.persist(&ended).await.unwrap();
        assert!(shown().await.is_empty());
    }
}
