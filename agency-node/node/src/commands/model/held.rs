//! Finds what this agency holds of a training job: its signed release, or the state of its last round at this node.

use std::path::PathBuf;

use anyhow::{Context, bail};
use tributary_job::{Job, Manifest};

use crate::commands::support::names::names_job;
use crate::data_dir::DataDir;
use crate::engine::AgencyModel;
use crate::state::storage::Storage;

/// A training job of which this agency holds a model.
#[derive(Debug, Clone)]
pub(crate) struct HeldJob {
    /// The job's hash, hex.
    pub hash: String,
    /// The identifier that all parties use.
    pub identifier: String,
    /// The canonical manifest.
    pub manifest: String,
    /// Whether the job is still in progress at this node.
    pub is_running: bool,
}

/// A signed release that this node has verified.
pub(crate) struct HeldRelease {
    /// The job that trained the model.
    pub job: Job,
    /// The folder with the signed files, which must not be changed.
    pub folder: PathBuf,
}

/// Returns the release of the job with this identifier, name or hash prefix.
pub(crate) async fn release(dir: &DataDir, job: &str) -> anyhow::Result<HeldRelease> {
    let held = find(dir, &dir.storage_unchecked().await?, job).await?;
    let folder = dir.releases().release(&held.hash);
    let folder = folder.with_context(|| {
        format!("this agency has not received the release of job {}", held.identifier)
    })?;
    Ok(HeldRelease { job: Job::from_canonical(&held.manifest)?, folder })
}

/// Loads this agency's model of the job with this identifier, name or hash prefix.
pub(crate) async fn load(
    dir: &DataDir,
    storage: &Storage,
    job: &str,
) -> anyhow::Result<(HeldJob, AgencyModel)> {
    let held = find(dir, storage, job).await?;
    let stored = storage.model(&held.hash).await?;
    let stored = stored.with_context(|| format!("job {} is no longer stored here", held.hash))?;
    Ok((held, AgencyModel::from_stored(&stored).map_err(anyhow::Error::msg)?))
}

/// Finds the unique job with this identifier, name or hash prefix.
pub(crate) async fn find(dir: &DataDir, storage: &Storage, job: &str) -> anyhow::Result<HeldJob> {
    let jobs = all(dir, storage).await?;
    let found: Vec<&HeldJob> =
        jobs.iter().filter(|held| names_job(job, &held.hash, &held.manifest)).collect();
    match found.as_slice() {
        [held] => Ok((*held).clone()),
        [] if jobs.is_empty() => bail!("no job has a certified round here yet"),
        [] => bail!("this node has no model of {job}; it has models of{}", format_list(&jobs)),
        several => bail!(
            "several jobs are called {job}; give the job's identifier or a prefix of its hash{}",
            format_list(several.iter().copied())
        ),
    }
}

/// Returns every training job of which this agency holds a model. Jobs that only the release store knows come first,
/// and the others follow in the order of their acceptance.
pub(crate) async fn all(dir: &DataDir, storage: &Storage) -> anyhow::Result<Vec<HeldJob>> {
    let rows = storage.models().await?;
    let mut received = dir.releases().manifests()?;
    received.retain(|(hash, _)| rows.iter().all(|row| row.job != *hash));
    let received = received.into_iter().map(|(hash, manifest)| (hash, manifest, false));
    let stored = rows.into_iter().map(|row| (row.job, row.manifest, row.outcome.is_none()));
    let held = |(hash, manifest, is_running): (String, String, bool)| {
        let parsed = Manifest::from_canonical(&manifest).ok();
        // A query has a certified state but no model.
        if parsed.as_ref().is_some_and(|parsed| parsed.spec.is_query()) {
            return None;
        }
        let identifier = parsed.as_ref().map_or("?", Manifest::identifier).to_owned();
        Some(HeldJob { hash, identifier, manifest, is_running })
    };
    Ok(received.chain(stored).filter_map(held).collect())
}

fn format_list<'a>(jobs: impl IntoIterator<Item = &'a HeldJob>) -> String {
    jobs.into_iter().map(|held| format!("\n  {} {}", held.hash, held.identifier)).collect()
}
