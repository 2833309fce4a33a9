//! `tributary job archive`, `unarchive` and `prune`: move finished jobs, or only their sums, from the database and object
//! store into evidence folders, and back.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, bail};
use tributary_arguments::SharedOption as _;
use tributary_control_plane::audit::Actor;
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::jobs::{StoredJob, job_names};
use tributary_control_plane::models::archive;
use tributary_control_plane::models::prune::PrunableSums;
use tributary_control_plane::unix_now;
use tributary_control_plane::view::View;
use tributary_daemon::process::ErrorCode;
use tributary_messages::{note, say};
use tributary_store::Store;
use tributary_value::calendar::SECONDS_PER_DAY;

use super::format_count;
use crate::error_codes::code_of;
use crate::target::TargetArgs;

#[derive(Debug, clap::Args)]
struct Selection {
    /// The jobs, each given by its identifier or a prefix of its hash.
    #[arg(
        value_name = "JOB",
        required_unless_present = "older_than",
        conflicts_with = "older_than"
    )]
    jobs: Vec<String>,
    /// Select all finished jobs that were submitted at least this many days ago.
    #[arg(long, value_name = "DAYS")]
    older_than: Option<u32>,
}

#[derive(Debug, clap::Args)]
pub struct Prune {
    #[command(flatten)]
    selection: Selection,
    /// The archive directory, which first receives each job's verified evidence.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["discard", "plan"])]
    out: Option<PathBuf>,
    /// Keep no copy of the sums. Nobody can then verify the jobs by recomputing their models from the sums, except from
    /// earlier exports or backups.
    #[arg(long, conflicts_with = "out")]
    discard: bool,
    /// List the jobs and change nothing.
    #[arg(plan_option())]
    plan: bool,
}

#[derive(Debug, clap::Args)]
pub struct Archive {
    #[command(flatten)]
    selection: Selection,
    /// The archive directory. Each job is written to its own subdirectory.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// List the jobs and change nothing.
    #[arg(plan_option())]
    plan: bool,
    /// Also archive a job whose evidence fails verification, for example because a stored object is lost. Such a job
    /// cannot be unarchived.
    #[arg(long)]
    allow_incomplete: bool,
}

#[derive(Debug, clap::Args)]
pub struct Unarchive {
    /// The job's identifier, or a prefix of its hash.
    job: String,
    /// The archive directory, or the job's folder in it. Needed only if the archive has moved.
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
}

impl Selection {
    /// Returns the selected jobs, newest first, so that each job is archived before the job whose model it continues.
    async fn select(&self, store: &Store) -> anyhow::Result<Vec<String>> {
        let mut requested_ids = BTreeSet::new();
        for name in &self.jobs {
            requested_ids
                .insert(job_names::resolve_job(&View::unrestricted(store), name).await?.id.clone());
        }
        let cutoff_time =
            self.older_than.map(|days| unix_now() - i64::from(days) * SECONDS_PER_DAY);
        let mut jobs = store.list_jobs().await?;
        jobs.retain(|job| {
            requested_ids.contains(&job.id) || cutoff_time.is_some_and(|at| job.submitted_at <= at)
        });
        Ok(jobs.into_iter().map(|job| job.id).collect())
    }
}

impl Prune {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        let (store, actor) = open_store(target).await?;
        let (mut pruned, mut failures) = (0, Vec::new());
        for id in self.selection.select(&store).await? {
            let job = job_names::find_by_id(&View::unrestricted(&store), &id).await?;
            if self.selection.older_than.is_some() && archive::check_archivable(&job).is_err() {
                continue;
            }
            match self.prune_one(&store, &job, &actor).await {
                Ok(0) => {}
                Ok(bytes) => {
                    println!("{id}  {:.1} MB", bytes as f64 / 1e6);
                    pruned += 1;
                }
                Err(error) => {
                    say!("cannot prune job {id}: {error:#}");
                    failures.push(code_of(&error));
                }
            }
        }
        if self.plan {
            println!("{} would be pruned; nothing was changed", format_count(pruned, "job"));
        } else {
            println!("{} pruned; the models stay available", format_count(pruned, "job"));
        }
        finish(&store, self.plan, &failures, "pruned").await
    }

    /// Returns the size of the job's prunable sums in bytes.
    async fn prune_one(
        &self,
        store: &Store,
        job: &StoredJob,
        actor: &Actor,
    ) -> anyhow::Result<u64> {
        let sums = PrunableSums::find(store, job).await?;
        if !self.plan && sums.bytes > 0 {
            sums.remove(store, job, self.out.as_deref(), actor).await?;
        }
        Ok(sums.bytes)
    }
}

/// Shrinks the database unless the command only plans, and closes it. `failures` has the code of each job that could
/// not be `verb`.
async fn finish(
    store: &Store,
    is_plan: bool,
    failures: &[ErrorCode],
    verb: &str,
) -> anyhow::Result<()> {
    let compacted = if is_plan { Ok(0) } else { store.compact().await };
    store.close().await;
    if let Some(code) = failures.first() {
        bail!(code.error(format!("{} could not be {verb}", format_count(failures.len(), "job"))));
    }
    let unused =
        compacted.context("the database file was not shrunk; `tributary job prune` tries again")?;
    if unused > 0 {
        note!(
            "database_size",
            "{:.1} MB in the database file are free for new jobs. The file shrinks at the first `tributary job prune` \
             for which the disk has room for two copies of the remaining data",
            unused as f64 / 1e6
        )
        .emit();
    }
    Ok(())
}

impl Archive {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        let (store, actor) = open_store(target).await?;
        let (mut archived, mut failures) = (BTreeSet::new(), Vec::new());
        for id in self.selection.select(&store).await? {
            let job = job_names::find_by_id(&View::unrestricted(&store), &id).await?;
            if self.selection.older_than.is_some() && archive::check_archivable(&job).is_err() {
                continue;
            }
            let mut successors = store.successors(&id).await?;
            successors.retain(|successor| !archived.contains(successor));
            if !successors.is_empty() {
                let successors = successors.join(", ");
                say!(
                    "cannot archive job {id}: its model is the starting point of {successors}, which must be archived \
                     first"
                );
                // Skipping the job counts as a failure only if the user named it explicitly.
                failures.extend(self.selection.older_than.is_none().then_some(ErrorCode::Failed));
                continue;
            }
            match self.archive_one(&store, &job, &actor).await {
                Ok(()) => drop(archived.insert(id)),
                Err(error) => {
                    say!("cannot archive job {id}: {error:#}");
                    failures.push(code_of(&error));
                }
            }
        }
        if self.plan {
            println!(
                "{} would be archived; nothing was changed",
                format_count(archived.len(), "job")
            );
        } else {
            println!("{} archived", format_count(archived.len(), "job"));
            if !archived.is_empty() {
                println!(
                    "keep {} safe: new backups do not contain these jobs' evidence. `tributary model verify FOLDER` checks \
                     one job's subdirectory",
                    self.out.display()
                );
            }
        }
        finish(&store, self.plan, &failures, "archived").await
    }

    async fn archive_one(
        &self,
        store: &Store,
        job: &StoredJob,
        actor: &Actor,
    ) -> anyhow::Result<()> {
        if self.plan {
            archive::check_archivable(job)?;
            println!("{}", job.id);
            return Ok(());
        }
        let archived_job =
            archive::archive(store, job, &self.out, self.allow_incomplete, actor).await?;
        let defect = archived_job.defect.map(|defect| format!("  INCOMPLETE: {defect}"));
        println!("{}  {}{}", job.id, archived_job.folder.display(), defect.unwrap_or_default());
        Ok(())
    }
}

impl Unarchive {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        let (store, actor) = open_store(target).await?;
        let job = job_names::resolve_job(&View::unrestricted(&store), &self.job).await?;
        archive::unarchive(&store, &job, self.from.as_deref(), &actor).await?;
        store.close().await;
        println!("job {} has been restored from the archive", job.id);
        Ok(())
    }
}

async fn open_store(target: &TargetArgs) -> anyhow::Result<(Store, Actor)> {
    let dir: DataDir = target
        .local_data_dir()?
        .context("this command runs on the aggregator's machine: give --data-dir")?;
    let store = dir.store().await?;
    store.check_objects().await?;
    Ok((store, Actor::local(&dir)?))
}
