//! The `tributary node job` commands, which inspect or end jobs in progress.

pub(crate) mod history;

use anyhow::ensure;
use clap::Subcommand;
use serde_json::{Map, Value, json};
use tributary_arguments::Output;

use super::{DataDirArg, ListingArgs};
use crate::budget_ledger::BudgetLedger;
use crate::clock::timestamp;
use crate::commands::status::daemon::Daemon;
use crate::commands::support::context::{self, MIN_HASH_PREFIX};
use crate::commands::support::io::print_json;
use crate::commands::support::names::names_job;
use crate::data_dir::DataDir;
use crate::datasets::usable;
use crate::engine::{StateChange, StoredJob};
use crate::state::storage::DurableStore as _;

/// Inspect the jobs in progress, or end one at this node.
#[derive(Debug, Subcommand)]
pub enum Job {
    /// Show the jobs in progress, with the purpose of each and the rounds, including retries, that it has charged to
    /// the privacy budget.
    Show(ListingArgs),
    /// Permanently end a job in progress at this agency. The daemon must be stopped.
    ///
    /// The privacy budget that the job has spent stays spent. Budget that was reserved for the job but not spent is
    /// freed, and the job's secure aggregation keys are erased. This node never accepts the job again. The other
    /// agencies may continue without it.
    Abandon {
        #[command(flatten)]
        dir: DataDirArg,
        /// The job's identifier, name or hash prefix, as printed by `job show`. Required if several training jobs are in progress.
        /// If it is omitted, the command ends the one training job, if any, and all queries in progress.
        job: Option<String>,
    },
    /// Show the job log checkpoints that this node has stored, or check a job log against them. A checkpoint is the
    /// aggregator's signature on a log's length and last hash. A rewritten or truncated log contradicts at least one
    /// checkpoint.
    Checkpoints {
        #[command(flatten)]
        dir: DataDirArg,
        /// Folder with a job's evidence (`manifest.json`, `rounds.jsonl`), as the central team
        /// exports it.
        #[arg(long, value_name = "DIR", conflicts_with_all = ["format", "json"])]
        evidence: Option<std::path::PathBuf>,
        #[command(flatten)]
        output: Output,
    },
}

impl Job {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Show(ListingArgs { dir, output }) => show(&dir.open()?, output).await,
            Self::Checkpoints { dir, output, .. } if output.is_json() => {
                history::print_as_json(&dir.open()?).await
            }
            Self::Checkpoints { dir, evidence, .. } => {
                let dir = dir.open()?;
                history::checkpoints(&dir, evidence.as_deref()).await
            }
            Self::Abandon { dir, job } => {
                let dir = dir.open()?;
                let _lock = dir.lock("job abandon")?;
                abandon(&dir, job.as_deref()).await
            }
        }
    }
}

async fn show(dir: &DataDir, output: Output) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let jobs = storage.open_jobs().await?;
    let daemon = Daemon::probe(dir)?;
    if jobs.is_empty() && !output.is_json() {
        let starting = daemon.describe_preparations();
        if starting.is_empty() {
            println!("no job is in progress");
        }
        starting.iter().for_each(|line| println!("{line}"));
        return Ok(());
    }
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    if output.is_json() {
        return print_json(
            &jobs.iter().map(|job| job_json(dir, job, &ledger, &daemon)).collect::<Vec<_>>(),
        );
    }
    jobs.iter().for_each(|job| show_job(dir, job, &ledger, &daemon));
    Ok(())
}

fn job_json(dir: &DataDir, job: &StoredJob, ledger: &BudgetLedger, daemon: &Daemon) -> Value {
    let hash = hex::encode(job.hash());
    let manifest = tributary_job::Manifest::from_canonical(&job.manifest).ok();
    let identifier = manifest.as_ref().map(|manifest| manifest.identifier().to_owned());
    let spec = manifest.map(|manifest| manifest.spec);
    let mut budgets = Vec::new();
    for (dataset, account) in ledger.accounts() {
        let Some(open) = account.open.get(&hash) else { continue };
        let reserved = open.remaining_releases().map(|remaining| {
            remaining
                .iter()
                .map(|(kind, count)| (kind.name().to_owned(), json!(count)))
                .collect::<Map<_, _>>()
        });
        budgets.push(json!({"dataset": dataset, "attempts_charged": open.attempts.len(), "attempts_reserved": reserved}));
    }
    json!({
        "hash": hash, "identifier": identifier, "name": spec.as_ref().map(|spec| &spec.name),
        "purpose": spec.as_ref().map(|spec| spec.purpose()), "budgets": budgets,
        "summary": daemon.job_summary(job),
        "table_warning": usable::finding(dir.path(), &hash).map(|finding| finding.describe()),
    })
}

fn show_job(dir: &DataDir, job: &StoredJob, ledger: &BudgetLedger, daemon: &Daemon) {
    let hex = hex::encode(job.hash());
    println!("{}", describe_job(job));
    println!("  hash {hex}");
    if let Some(summary) = daemon.job_summary(job) {
        println!("  {}", summary.describe());
    }
    if let Some(finding) = usable::finding(dir.path(), &hex) {
        println!("  warning: {}", finding.describe());
    }
    for (dataset, account) in ledger.accounts() {
        let Some(open) = account.open.get(&hex) else { continue };
        let uploads = open.attempts.len();
        match open.remaining_releases() {
            Some(remaining) => {
                let remaining: Vec<_> =
                    remaining.iter().map(|(kind, n)| format!("{n} {}", kind.name())).collect();
                println!(
                    "  budget of {dataset}: {uploads} attempts charged; attempts still reserved: {}",
                    remaining.join(" and ")
                );
            }
            None => println!("  budget of {dataset}: {uploads} exact sums uploaded (mode none)"),
        }
    }
}

/// Selects the named job. Without a name it selects all jobs, or fails if there are several training jobs.
fn select_jobs(
    mut jobs: Vec<StoredJob>,
    name_or_prefix: Option<&str>,
) -> anyhow::Result<Vec<StoredJob>> {
    let line = |job: &StoredJob| format!("\n  {}  {}", hex::encode(job.hash()), describe_job(job));
    let job_list: String = jobs.iter().map(line).collect();
    let Some(name_or_prefix) = name_or_prefix else {
        let training = jobs.iter().filter(|job| !job.is_query()).count();
        ensure!(training <= 1, "several jobs are in progress; name the one to abandon:{job_list}");
        return Ok(jobs);
    };
    jobs.retain(|job| names_job(name_or_prefix, &hex::encode(job.hash()), &job.manifest));
    ensure!(
        jobs.len() == 1,
        "{name_or_prefix:?} matches {} of the jobs in progress, so nothing was abandoned; give at least \
         {MIN_HASH_PREFIX} digits of a hash{job_list}",
        jobs.len()
    );
    Ok(jobs)
}

async fn abandon(dir: &DataDir, name_or_prefix: Option<&str>) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    // Only the ledger knows a job that is newer than a restored backup.
    if let Some(hash) = name_or_prefix
        && storage.accepted_job(hash).await?.is_none()
        && let Some(entry) = ledger.close(hash, &timestamp(), &dir.identity()?)?
    {
        storage.append_all(&[entry]).await?;
        let outcome = format!("job {hash} has ended at this node");
        println!("{outcome}; its charges remain");
        return context::record_event(&storage, &context::command_event("job abandon", outcome))
            .await;
    }
    let jobs = select_jobs(storage.open_jobs().await?, name_or_prefix)?;
    if jobs.is_empty() {
        println!("no job is in progress; nothing to abandon");
    }
    for job in jobs {
        let hex = hex::encode(job.hash());
        let entry = ledger.close(&hex, &timestamp(), &dir.identity()?)?;
        let outcome = "abandoned by the agency's operator".to_owned();
        let event =
            context::command_event("job abandon", format!("job {hex} has ended at this node"));
        let ended =
            StateChange::Ended { entry, job: hex, outcome, keeps_tensors: job.keeps_tensors() };
        storage.persist(&ended).await?;
        context::record_event(&storage, &event).await?;
        println!("{} has ended at this node; its charges remain", describe_job(&job));
    }
    Ok(())
}

/// Describes a job, as far as its stored manifest is readable.
fn describe_job(job: &StoredJob) -> String {
    match tributary_job::Manifest::from_canonical(&job.manifest) {
        Ok(manifest) => format!("job {}: {}", manifest.identifier(), manifest.spec.purpose()),
        Err(error) => format!("a job whose manifest this version cannot read ({error})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget_ledger::BudgetLimit;
    use crate::fixtures::{Federation, JOB};
    use tributary_job::Operation;

    #[tokio::test]
    async fn abandoning_closes_the_job_and_frees_its_reservation() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let (storage, identity) = (dir.storage().await.unwrap(), dir.identity().unwrap());
        let at = "2026-01-01T00:00:00Z";
        let mut ledger = BudgetLedger::replay(&[]).unwrap();
        let limit = BudgetLimit::new(8.0, 1e-6).unwrap();
        let registered = ledger.register("d", limit, at, &identity).unwrap();
        storage.append_ledger_entry(&registered).await.unwrap();
        // Use an unreadable manifest, as from another software version. Abandoning a job must not require parsing it.
        let stored = StoredJob {
            manifest: "{}".into(),
            epoch: None,
            start: None,
            state: None,
            answered: None,
            client_state: None,
        };
        let hex = hex::encode(stored.hash());
        let cost = crate::fixtures::cost(&[(Operation::Training, 10.0, 2)]);
        let entry = ledger.reserve("d", &hex, &cost, at, &identity).unwrap();
        let accepted = StateChange::Accepted { entry, job: hex.clone(), manifest: stored.manifest };
        storage.persist(&accepted).await.unwrap();
        storage.close().await;
        show(&dir, Output::default()).await.unwrap();
        abandon(&dir, None).await.unwrap();
        abandon(&dir, None).await.unwrap();
        let storage = dir.storage().await.unwrap();
        assert!(storage.open_jobs().await.unwrap().is_empty());
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        assert!(ledger.is_closed(&hex));
        assert_eq!(ledger.status("d").unwrap().committed, 0.0);
    }

    #[tokio::test]
    async fn abandon_needs_an_unambiguous_name_among_several_jobs() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let (mut federation, mut hashes) = (Federation::new(JOB), Vec::new());
        for (name, nonce) in [("toy", "00"), ("toy", "01"), ("other", "02")] {
            federation.change(|m| (m.spec.name, m.nonce) = (name.into(), nonce.into()));
            let (job, manifest) = (federation.job.hash().to_string(), federation.job.text().into());
            hashes.push(job.clone());
            storage.persist(&StateChange::Accepted { entry: None, job, manifest }).await.unwrap();
        }
        for name_without_unique_match in [None, Some("toy"), Some("none"), Some("")] {
            let error = abandon(&dir, name_without_unique_match).await.unwrap_err().to_string();
            assert!(hashes.iter().all(|hash| error.contains(hash)), "{error}");
        }
        abandon(&dir, Some("other")).await.unwrap();
        abandon(&dir, Some(&hashes[0][..MIN_HASH_PREFIX])).await.unwrap();
        let open = storage.open_jobs().await.unwrap();
        assert_eq!(
            open.iter().map(|job| hex::encode(job.hash())).collect::<Vec<_>>(),
            hashes[1..2]
        );
    }

    #[tokio::test]
    async fn nothing_is_abandoned_under_a_running_daemon() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let _daemon = dir.lock("serve").unwrap();
        let job = Job::Abandon { dir: DataDirArg { data_dir: dir.path().to_owned() }, job: None };
        let error = job.run().await.unwrap_err().to_string();
        assert!(error.contains("`agency-node serve`"), "{error}");
    }
}
