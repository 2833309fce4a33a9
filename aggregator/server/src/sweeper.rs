//! Background maintenance of the object store and of local objects: detects lost and restored objects, and deletes
//! unreferenced ones.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tributary_control_plane::config::Config;
use tributary_control_plane::data_dir::DataDir;
use tributary_store::Store;

use crate::metrics::Metrics;

/// Interval between sweeps of all objects.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3 * 3600);

/// How long the service runs before it searches for unreferenced local objects. An operator who has started
/// it with an outdated copy of the database file can return to the newest one until then, as with an object store.
const LOCAL_SWEEP_DELAY: Duration = Duration::from_secs(24 * 3600);

/// Interval between checks of whether lost objects have been restored.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How long startup waits to write the marker object that ties a new object store to this aggregator's database. If
/// this wait times out, the marker is written later, but still before any other object is stored.
const BIND_TIMEOUT: Duration = Duration::from_secs(5);

/// Validates that the configured object store, or its absence, matches what the database expects. Returns whether the
/// object store responded.
///
/// # Errors
/// On a mismatch or unusable settings, such as missing credentials. An unreachable object store is not an error: the
/// tasks that need it wait for it.
pub async fn check_object_store(
    dir: &DataDir,
    config: &Config,
    store: &Store,
) -> anyhow::Result<bool> {
    config.store.object_store(dir.path())?;
    let warning = store.check_objects().await?;
    if let Some(warning) = &warning {
        tracing::warn!("the object store check is postponed until first use: {warning}");
    }
    Ok(warning.is_none())
}

/// Binds the object store, if there is one, to this aggregator's database and starts the background task. Call this
/// function after all startup checks, because binding writes to the database.
pub async fn start(store: Store, object_store_responded: bool, metrics: Arc<Metrics>) {
    if store.is_shared() && store.objects_location().is_none() {
        return;
    }
    if object_store_responded {
        // A failure is ignored here, because the first sweep retries the binding and logs any error.
        let _ = timeout(BIND_TIMEOUT, store.bind_objects()).await;
    }
    tokio::spawn(async move {
        let started_at = Instant::now();
        loop {
            if let Err(error) = store.find_lost_local_objects().await {
                tracing::warn!("cannot look for lost local objects: {error}");
            }
            if started_at.elapsed() >= LOCAL_SWEEP_DELAY
                && let Err(error) = store.sweep_local_objects().await
            {
                tracing::warn!("cannot delete unreferenced local objects yet: {error}");
            }
            match store.sweep_objects().await {
                Ok(0) => {}
                Ok(deleted) => tracing::info!(deleted, "deleted unreferenced objects"),
                Err(error) => tracing::warn!("cannot delete unreferenced objects yet: {error}"),
            }
            if let Ok(lost) = store.lost_objects().await
                && !lost.is_empty()
            {
                tracing::error!(
                    count = lost.len(),
                    "objects are lost: run `tributary aggregator store check`"
                );
            }
            let next_sweep = Instant::now() + SWEEP_INTERVAL;
            while Instant::now() < next_sweep {
                // CLI commands and other aggregator processes record lost objects too, so the count comes from the
                // database.
                if let Ok(lost) = store.lost_objects().await {
                    metrics.lost_objects(lost.len());
                }
                sleep(RECHECK_INTERVAL).await;
                if let Err(error) = store.resume_local_sweep().await {
                    tracing::debug!(%error, "cannot delete unreferenced local objects yet");
                }
                if let Err(error) = store.recheck_lost_objects().await {
                    tracing::debug!(%error, "cannot recheck the lost objects");
                }
            }
        }
    });
}
