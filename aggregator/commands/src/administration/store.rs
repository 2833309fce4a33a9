//! The `tributary aggregator store` command, which moves all of the aggregator's stored data to another database or
//! object store, or checks its objects. Objects are the models and round sums that are stored outside the database.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::config::Config;
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::data_dir::running;
use tributary_messages::warning;
use tributary_process::shell::quoted;
use tributary_store::{JobState, LostObject};

use super::format_count;
use crate::DataDirArg;

/// Move the aggregator's state to another database or object store, or verify the stored models and sums.
#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Copy the aggregator's whole state to the database and object store that the --to file configures, and verify the
    /// copy. The service must be stopped.
    ///
    /// The destination must be empty. It is a new PostgreSQL database, or aggregator.db in the data directory if the
    /// --to file names no database. If source and destination are both aggregator.db, the old file is renamed and a new
    /// one takes its place. Models and sums go into the object store of the --to file, or into the database if that
    /// file configures none. The source database is then marked as moved, and the aggregator refuses to open it. An
    /// interrupted copy leaves no state at the destination.
    Copy {
        #[command(flatten)]
        dir: DataDirArg,
        /// A copy of aggregator.toml whose `[store]` section describes the destination. Paths inside the file are
        /// relative to the data directory.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
    },
    /// Make the database that aggregator.toml names usable again after `store copy` has marked it as moved.
    ///
    /// The reopened database lacks all changes made at the copy's destination, including revocations. To keep those
    /// changes, copy the state back with `store copy` instead.
    Reopen {
        #[command(flatten)]
        dir: DataDirArg,
    },
    /// Verify every model and sum in the object store, and list those that are missing or changed. Exit code 1 if any
    /// is missing or changed.
    Check {
        #[command(flatten)]
        dir: DataDirArg,
    },
    /// Switch to the object store configured in aggregator.toml, even if some objects (models and sums) are missing
    /// from it. The service must be stopped.
    ///
    /// Use this if the previous object store is permanently lost. Missing objects are recorded as lost, and the
    /// previous store is rejected from then on. To keep the objects, use `store copy` or restore a backup instead.
    Adopt {
        #[command(flatten)]
        dir: DataDirArg,
    },
}

impl StoreCommand {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Copy { dir, to } => copy(&dir.open()?, &to).await,
            Self::Reopen { dir } => reopen(&dir.open()?).await,
            Self::Check { dir } => check(&dir.open()?).await,
            Self::Adopt { dir } => adopt(&dir.open()?).await,
        }
    }
}

async fn copy(dir: &DataDir, to: &Path) -> anyhow::Result<()> {
    let settings = Config::parse(&tributary_files::read_text(to)?).map_err(anyhow::Error::msg);
    let settings = settings.with_context(|| format!("settings {}", to.display()))?.store;
    require_stopped(dir)?;
    let (actor, current_settings) = (Actor::local(dir)?, dir.store_settings()?);
    let is_same_file = current_settings.database.is_none() && settings.database.is_none();
    ensure!(
        !is_same_file || current_settings.objects.is_some() || settings.objects.is_some(),
        "the state is already in {}, and these settings keep it there. Nothing was changed",
        dir.database().display()
    );
    let source = dir.store().await?;
    let local_objects = source.local_objects_location().await?;
    let copied = async {
        source.check_objects().await?;
        // Log the start before copying, so that the source's audit log has the event even if the copy fails halfway.
        let to = match settings.server(dir.path())? {
            Some(server) => server.to_string(),
            None => dir.database().display().to_string(),
        };
        let objects = settings.objects.clone();
        actor.log_event(&source, AuditEvent::StateCopyStarted { to, objects }).await?;
        if is_same_file {
            let (copied, old_location) = dir.rewrite_file(&source, &settings).await?;
            return Ok((copied, old_location.display().to_string()));
        }
        anyhow::Ok((dir.copy_state(&source, &settings).await?, source.name()))
    };
    let copied = copied.await;
    source.close().await;
    let (copied, source_name) = copied?;
    println!("copied to {}", copied.database);
    println!("  {} rows in {} tables", copied.rows, copied.tables);
    let location =
        copied.objects.as_ref().map(|location| format!(", in {location}")).unwrap_or_default();
    println!("  {} models and sums, {} bytes{location}", copied.values, copied.bytes);
    println!("  all data was read back and verified, including the heads of {} logs", copied.logs);
    println!(
        "next: tributary aggregator init --data-dir {} --settings {}",
        quoted(dir.path()),
        quoted(to)
    );
    let old_location: Vec<_> = [source_name.clone()]
        .into_iter()
        .chain(source.objects_location())
        .chain(local_objects)
        .collect();
    println!(
        "the old state is marked as moved; archive it after running `tributary aggregator init`: {}",
        old_location.join(" and ")
    );
    let target = dir.store_with(&settings).await?;
    describe_lost_objects(&target.lost_objects().await?)
        .for_each(|line| warning!("object_store", "{line}").emit());
    let event =
        AuditEvent::StateCopied { from: source_name, to: copied.database, objects: copied.objects };
    let audit_result = actor.log_event(&target, event).await;
    target.close().await;
    audit_result.context("the copy is complete, but the audit log records only its start")
}

async fn check(dir: &DataDir) -> anyhow::Result<()> {
    let store = dir.store().await?;
    if let Some(problem) = store.check_objects().await? {
        bail!(problem);
    }
    let count = store.verify_objects(None).await?;
    let lost = store.lost_objects().await?;
    let jobs = if lost.is_empty() { Vec::new() } else { store.jobs().await? };
    let locations = [store.objects_location(), store.local_objects_location().await?];
    let location = locations.into_iter().flatten().reduce(|one, other| format!("{one} or {other}"));
    store.close().await;
    match &location {
        Some(location) => println!("{} read from {location}", format_count(count, "object")),
        None => println!("the state has no object store"),
    }
    for object in &lost {
        let fault = if object.is_changed { "changed" } else { "missing" };
        println!("{fault}  {}  job {}, {}", object.name, object.job, object.value());
    }
    if lost.is_empty() {
        return Ok(());
    }
    let mut message = match lost.len() {
        1 => "1 object is lost. Restore it under the name above".to_owned(),
        count => format!("{count} objects are lost. Restore them under the names above"),
    };
    message += &format!(
        " into {}, from the bucket's version history or a backup of the object store. Otherwise:",
        location.as_deref().unwrap_or("an object store")
    );
    for objects in lost.chunk_by(|one, next| one.job == next.job) {
        let Some(LostObject { job: id, .. }) = objects.first() else { continue };
        let is_finished = jobs
            .iter()
            .any(|job| job.id == *id && matches!(job.state, JobState::Done | JobState::Failed));
        // A lost object without a round belongs to the job's model, not to a sum.
        let has_all_sums = objects.iter().all(|object| object.round.is_none());
        message += &format!("\n  {}", remedy(id, is_finished, has_all_sums));
    }
    bail!(message)
}

/// Returns the recovery steps for a job whose lost objects cannot be restored.
fn remedy(job: &str, is_finished: bool, has_all_sums: bool) -> String {
    let archive = format!("tributary job archive {job} --out DIR");
    let steps = if has_all_sums {
        format!("`{archive}`, then `tributary job unarchive {job}`")
    } else {
        format!("`{archive} --allow-incomplete`")
    };
    match (is_finished, has_all_sums) {
        (true, true) => format!("rebuild the model from its sums, without loss: {steps}"),
        (true, false) => {
            format!("export the model if it is intact, then archive the job permanently: {steps}")
        }
        (false, true) => {
            format!(
                "end the job and rebuild its last model: `tributary job cancel {job}`, then {steps}"
            )
        }
        (false, false) => format!("abandon the job: `tributary job cancel {job}`, then {steps}"),
    }
}

async fn adopt(dir: &DataDir) -> anyhow::Result<()> {
    require_stopped(dir)?;
    let (actor, store) = (Actor::local(dir)?, dir.store().await?);
    store.adopt_objects().await?;
    let (objects, lost) = (store.objects_location(), store.lost_objects().await?);
    println!(
        "models and sums are kept in {} from now on",
        objects.as_deref().unwrap_or(if store.is_shared() {
            "the database"
        } else {
            "the data directory"
        })
    );
    describe_lost_objects(&lost).for_each(|line| warning!("objects_lost", "{line}").emit());
    actor.log_event(&store, AuditEvent::ObjectStoreAdopted { objects, lost: lost.len() }).await?;
    store.close().await;
    Ok(())
}

/// Returns a warning for each job that has lost objects. `lost` is ordered by job.
pub(super) fn describe_lost_objects(lost: &[LostObject]) -> impl Iterator<Item = String> {
    lost.chunk_by(|one, next| one.job == next.job).filter_map(|objects| {
        let (job, count) = (&objects.first()?.job, format_count(objects.len(), "lost object"));
        Some(format!("job {job} has {count}; run `tributary aggregator store check`"))
    })
}

fn require_stopped(dir: &DataDir) -> anyhow::Result<()> {
    ensure!(
        running::find_service(dir)?.is_none(),
        "the aggregator is still in service: stop `tributary aggregator serve` first. Nothing was changed"
    );
    Ok(())
}

async fn reopen(dir: &DataDir) -> anyhow::Result<()> {
    let actor = Actor::local(dir)?;
    match dir.reopen_state().await? {
        Some(copy) => {
            println!(
                "the original state is active again, with its contents from the time of the copy"
            );
            println!(
                "next: delete the copy, {copy}, and repeat any revocations that were made in the copy"
            );
            let store = dir.store().await?;
            actor.log_event(&store, AuditEvent::StateReopened { copy }).await?;
            store.close().await;
        }
        None => println!("the state has not moved; nothing was changed"),
    }
    Ok(())
}
