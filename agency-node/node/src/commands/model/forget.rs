//! The `tributary node model forget` command, which deletes a finished job's personalised tensors, its adaptation or its release.

use anyhow::ensure;
use tributary_messages::warning;
use tributary_model_files::release_list::CURRENT;

use super::adaptation::ADAPTED;
use super::held::{self, HeldJob};
use crate::commands::DataDirArg;
use crate::commands::support::context;
use crate::commands::support::names::JobArgument;
use crate::data_dir::DataDir;
use crate::state::releases::Delivery;
use crate::state::storage::{Change, Storage};

#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, clap::Args)]
pub struct Forget {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    job: JobArgument,
    /// Delete the job's signed release instead. The daemon does not collect it again. If the model is recalled or
    /// missing, `status` and `doctor` also stop reporting that as a problem.
    #[arg(long)]
    release: bool,
    /// Delete the release even if it was promoted and is current, so that commands with NAME@current fail.
    #[arg(long, requires = "release")]
    allow_current: bool,
}

impl Forget {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let dir = self.dir.open()?;
        let storage = dir.storage_unchecked().await?;
        if let Some(job) = self.job.as_str().strip_suffix(ADAPTED) {
            ensure!(!self.release, "--release deletes the adaptation too: omit {ADAPTED}");
            let held = held::find(&dir, &storage, job).await?;
            if !forget_adaptation(&dir, &storage, &held).await? {
                println!("this node keeps no adaptation of {}", held.name());
            }
            return Ok(());
        }
        let held = held::find(&dir, &storage, self.job.as_str()).await?;
        let (hash, identifier) = (&held.hash, &held.identifier);
        if self.release {
            let is_recalled = held.listed.as_ref().is_some_and(|release| release.recall.is_some());
            let current = held.listed.as_ref().filter(|release| release.is_current());
            let is_missed =
                current.is_some() && matches!(held.delivery, Delivery::Unavailable { .. });
            ensure!(
                held.has_release() || is_recalled || is_missed,
                "{}",
                held.describe_missing_release()
            );
            if let Some(current) = current.filter(|_| held.has_release()) {
                let loss = format!(
                    "commands with {}{CURRENT} fail without {}",
                    current.name,
                    current.address()
                );
                ensure!(
                    current.promotion.is_none() || self.allow_current,
                    "{loss}, which is in production: wait for the next promotion, or add --allow-current"
                );
                warning!("current_model_missing", "{loss}").emit();
            }
            let outcome = format!("the signed release of job {hash}");
            context::audit_command(&storage, "model forget", &outcome).await?;
            forget_adaptation(&dir, &storage, &held).await?;
            dir.releases().delete(hash)?;
            if is_recalled {
                dir.releases().mark_recall_handled(hash)?;
            }
            println!(
                "the release of job {identifier} is deleted; to receive it again, delete the folder {}",
                dir.releases().job_folder(hash).display()
            );
            return Ok(());
        }
        ensure!(
            !held.is_running,
            "job {identifier} is in progress and needs its personalised tensors; `tributary node job abandon` ends the job \
             at this node"
        );
        let event = context::command_event("model forget", format!("own tensors of job {hash}"));
        let now = context::now(&storage).await?;
        storage.record(&now.0, &event, Change::DeleteClientState(hash)).await?;
        // An adaptation contains those tensors, and the comparisons are their scores.
        forget_adaptation(&dir, &storage, &held).await?;
        dir.releases().delete_comparisons(hash)?;
        println!("this agency's personalised tensors of job {identifier} are deleted");
        if held.has_release() {
            println!("the job's signed release remains; --release deletes it");
        }
        Ok(storage.reclaim_space().await?)
    }
}

/// Deletes the adaptation of a job's model, and returns whether the node kept one.
async fn forget_adaptation(
    dir: &DataDir,
    storage: &Storage,
    held: &HeldJob,
) -> anyhow::Result<bool> {
    let adaptations = dir.releases().adaptations();
    if adaptations.find(&held.hash).is_some() {
        let outcome = format!("the adaptation of the model of job {}", held.hash);
        context::audit_command(storage, "model forget", &outcome).await?;
    }
    let is_deleted = adaptations.delete(&held.hash)?;
    if is_deleted {
        println!("the adaptation of {} is deleted", held.name());
    }
    Ok(is_deleted)
}
