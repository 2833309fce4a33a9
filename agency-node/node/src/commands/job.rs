//! `agency-node job`: look at what is in progress, or end it here.

use clap::Subcommand;

use super::{Dir, context};
use crate::book::Book;
use crate::data_dir::DataDir;
use crate::engine::{Record, StoredJob};
use crate::session::timestamp;
use crate::storage::Durable as _;

/// Look at what is in progress, or end it here.
#[derive(Debug, Subcommand)]
pub enum Job {
    /// Show the job in progress: what it is for, and what it has charged.
    Show {
        #[command(flatten)]
        dir: Dir,
    },
    /// End the job in progress at this agency, for good. The daemon must not run meanwhile.
    ///
    /// What it has charged stays charged, its reservation is released, its keys are erased,
    /// and this node never accepts the job again. The others may go on without this agency.
    Abandon {
        #[command(flatten)]
        dir: Dir,
    },
    /// Show the aggregator's signed checkpoints that this node has kept, or check a job's record
    /// against them: a history that was rewritten or cut off contradicts at least one of them.
    Checkpoints {
        #[command(flatten)]
        dir: Dir,
        /// Folder with a job's evidence (`manifest.json`, `rounds.jsonl`), as the central team
        /// exports it.
        #[arg(long, value_name = "DIR")]
        evidence: Option<std::path::PathBuf>,
    },
}

impl Job {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Show { dir } => show(&dir.open()?).await,
            Self::Checkpoints { dir, evidence } => {
                let dir = dir.open()?;
                super::history::checkpoints(&dir, evidence.as_deref()).await
            }
            Self::Abandon { dir } => {
                let dir = dir.open()?;
                let _lock = dir.lock("job abandon")?;
                abandon(&dir).await
            }
        }
    }
}

async fn show(dir: &DataDir) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let jobs = storage.open_jobs().await?;
    if jobs.is_empty() {
        println!("in no job");
        return Ok(());
    }
    let book = Book::replay(&storage.book().await?)?;
    jobs.iter().for_each(|job| show_job(job, &book));
    Ok(())
}

fn show_job(job: &StoredJob, book: &Book) {
    let hex = hex::encode(job.hash());
    println!("{}", name(job));
    println!("  hash {hex}");
    for (dataset, account) in book.datasets() {
        let Some(open) = account.open.get(&hex) else { continue };
        let uploads = open.attempts.len();
        match open.left() {
            Some(left) => {
                let left: Vec<_> =
                    left.iter().map(|(kind, n)| format!("{n} of {}", kind.name())).collect();
                println!(
                    "  budget of {dataset}: {uploads} attempts charged; it may charge {} more",
                    left.join(" and ")
                );
            }
            None => println!("  budget of {dataset}: {uploads} exact sums uploaded (mode none)"),
        }
    }
}

async fn abandon(dir: &DataDir) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let jobs = storage.open_jobs().await?;
    if jobs.is_empty() {
        println!("in no job; nothing to abandon");
    }
    let mut book = Book::replay(&storage.book().await?)?;
    for job in jobs {
        let hex = hex::encode(job.hash());
        let entry = book.close(&hex, &timestamp(), &dir.identity()?)?;
        let outcome = "abandoned by the agency's operator".to_owned();
        let event = context::done("job abandon", format!("job {hex} is over here"));
        let ended = Record::Ended { entry, job: hex, outcome, keeps: job.keeps() };
        storage.persist(&ended).await?;
        context::note(&storage, &event).await?;
        println!("{} is over here; what it charged stays charged", name(&job));
    }
    Ok(())
}

/// In words, as far as the stored manifest can still be read.
fn name(job: &StoredJob) -> String {
    match tributary_job::Manifest::from_canonical(&job.manifest) {
        Ok(manifest) => format!("job {}: {}", manifest.spec.name, manifest.spec.purpose()),
        Err(error) => format!("a job whose manifest this software does not read ({error})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::book::BudgetLimit;
    use tributary_job::Operation;

    #[tokio::test]
    async fn an_abandoned_job_is_closed_in_the_book_and_never_opened_again() {
        let (_root, dir) = crate::fixtures::enrolled();
        let (storage, identity) = (dir.storage().await.unwrap(), dir.identity().unwrap());
        let at = "2026-01-01T00:00:00Z";
        let mut book = Book::replay(&[]).unwrap();
        let limit = BudgetLimit::new(8.0, 1e-6).unwrap();
        let registered = book.register("d", limit, at, &identity).unwrap();
        storage.append_book(&registered).await.unwrap();
        // A manifest from another version: abandoning must not need to understand it.
        let stored = StoredJob {
            manifest: "{}".into(),
            epoch: None,
            start: None,
            state: None,
            answered: None,
            client_state: None,
            held_out: None,
        };
        let hex = hex::encode(stored.hash());
        let cost = crate::fixtures::cost(&[(Operation::Training, 10.0, 2)]);
        let entry = book.reserve("d", &hex, &cost, at, &identity).unwrap();
        let accepted = Record::Accepted { entry, job: hex.clone(), manifest: stored.manifest };
        storage.persist(&accepted).await.unwrap();
        storage.close().await;
        show(&dir).await.unwrap();
        abandon(&dir).await.unwrap();
        abandon(&dir).await.unwrap();
        let storage = dir.storage().await.unwrap();
        assert!(storage.open_jobs().await.unwrap().is_empty());
        let book = Book::replay(&storage.book().await.unwrap()).unwrap();
        assert!(book.is_closed(&hex));
        assert_eq!(book.status("d").unwrap().committed, 0.0);
    }

    #[tokio::test]
    async fn nothing_is_abandoned_under_a_running_daemon() {
        let (_root, dir) = crate::fixtures::enrolled();
        let _daemon = dir.lock("serve").unwrap();
        let job = Job::Abandon { dir: Dir { data_dir: dir.path().to_owned() } };
        let error = job.run().await.unwrap_err().to_string();
        assert!(error.contains("agency-node serve"), "{error}");
    }
}
