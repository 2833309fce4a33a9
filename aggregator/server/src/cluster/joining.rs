//! Joins a process to the cluster after checking that its settings and keys match those of the other processes.

use std::sync::Arc;

use anyhow::{Context, bail};
use tokio::time::{Instant, sleep};
use tributary_control_plane::config::{Config, SharedSettings};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::identity::trust::Trust;
use tributary_control_plane::models::signed_release;
use tributary_control_plane::unix_now;
use tributary_daemon::keys::release_key::ReleaseKey;
use tributary_daemon::machine::host_name;
use tributary_model_files::provenance::sha256;
use tributary_store::{Process, Store};

use super::{Cluster, LEASE, RENEWAL_INTERVAL};

/// Checks that this process agrees with the running cluster members on the settings that must be the same in all of
/// them. Call it before anything uses the settings. A killed process remains a member until its lease expires, so a
/// conflict is rechecked for one lease period.
///
/// # Errors
/// Fails on a conflict; the message lists the settings that differ.
pub(crate) async fn check_settings(
    dir: &DataDir,
    config: &Config,
    store: &Store,
) -> anyhow::Result<()> {
    let Some(cluster_config) = &config.cluster else { return Ok(()) };
    let shared = SharedSettings::new(config, dir.path())?;
    let until = Instant::now() + LEASE + RENEWAL_INTERVAL;
    while let Some(conflict) =
        shared.conflict(&cluster_config.address, &store.process_settings().await?)
    {
        if Instant::now() >= until {
            bail!(conflict);
        }
        tracing::info!("waiting for the lease of a process with other settings to end");
        sleep(RENEWAL_INTERVAL).await;
    }
    Ok(())
}

/// Joins the cluster by acquiring a lease in the database. Also returns a closure that builds the current description
/// of this process, because a description built once would become stale when the process's keys change.
///
/// # Errors
/// Fails if another process uses the database and one of the two lacks a `[cluster]` section, if their settings differ,
/// or if this process lacks the others' release signing key.
pub(super) async fn join(
    dir: &DataDir,
    config: &Config,
    store: &Store,
    trust: Arc<Trust>,
) -> anyhow::Result<(Arc<Cluster>, impl Fn() -> Process + Clone + use<>)> {
    let (is_standalone, since) = (config.cluster.is_none(), unix_now());
    let name = config
        .cluster
        .as_ref()
        .map_or_else(|| default_process_name(dir), |own| own.address.clone());
    let others = wait_for_compatible_processes(store, &name, is_standalone).await?;
    if !is_standalone {
        share_release_key(dir, &others)?;
    }
    let shared = SharedSettings::new(config, dir.path())?;
    store.set_process_settings(&name, &shared.to_json()).await?;
    // The database's current time serves as the identifier of this start of the process.
    let (run_id, dir) = (store.clock().await?, dir.clone());
    let describe = move || Process {
        name: name.clone(),
        run_id,
        is_standalone,
        since,
        software: env!("CARGO_PKG_VERSION").to_owned(),
        authority: sha256(trust.authorities().trusted_pem().as_bytes()),
        release_key: signed_release::key::fingerprint(&dir).ok().flatten().unwrap_or_default(),
    };
    let own = describe();
    store.acquire_lease(&own, LEASE).await?;
    // Check again, because two processes that start simultaneously miss each other in the first check.
    if let Some(conflict) = shared.conflict(&own.name, &store.process_settings().await?) {
        store.release_lease(&own).await?;
        bail!(conflict);
    }
    let others = others.into_iter().map(|other| other.name).collect();
    Ok((Cluster::new(own.name, others), describe))
}

/// Returns the other processes, after waiting for the lease of any incompatible one to expire: it may just have been
/// killed. Two processes are incompatible if either lacks a `[cluster]` section.
async fn wait_for_compatible_processes(
    store: &Store,
    name: &str,
    is_standalone: bool,
) -> anyhow::Result<Vec<Process>> {
    let until = Instant::now() + LEASE + RENEWAL_INTERVAL;
    loop {
        let mut others = store.processes().await?;
        others.retain(|other| other.name != name);
        let Some(other) = others.iter().find(|other| is_standalone || other.is_standalone) else {
            return Ok(others);
        };
        if Instant::now() >= until {
            bail!(
                "{} is served by the process {}. Stop that process, or configure both processes with a [cluster] section",
                store.name(),
                other.name
            );
        }
        tracing::info!(process = %other.name, "waiting for the lease of another process to end");
        sleep(RENEWAL_INTERVAL).await;
    }
}

/// Ensures that all processes share one release key. The first process creates it now; otherwise each would create its
/// own when it first signs a model release.
fn share_release_key(dir: &DataDir, others: &[Process]) -> anyhow::Result<()> {
    let (own_fingerprint, path) = (signed_release::key::fingerprint(dir)?, dir.release_key());
    let mut key_holders = others.iter().filter(|other| !other.release_key.is_empty());
    if let Some(other) = key_holders.clone().next()
        && !key_holders.any(|other| Some(&other.release_key) == own_fingerprint.as_ref())
    {
        let what =
            if own_fingerprint.is_some() { "is not the key" } else { "is missing. It is the key" };
        bail!(
            "{} {what} with which {} signs releases: copy the key file from that process's data directory",
            path.display(),
            other.name
        );
    }
    ReleaseKey::load_or_create(&path).map(drop).context("loading the release signing key")
}

/// Returns the host name and data directory, which identify a process uniquely and across restarts.
fn default_process_name(dir: &DataDir) -> String {
    let folder = dir.path().canonicalize().unwrap_or_else(|_| dir.path().to_owned());
    format!("{}:{}", host_name(), folder.display())
}
