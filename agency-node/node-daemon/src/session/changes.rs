//! Pauses the daemon for a CLI command that changes datasets or the budget ledger. The session, keys and running
//! attempt are kept.

use super::SessionResources;
use crate::state::ledger_handover;
use crate::stop::ShutdownSignal;

/// Releases the budget ledger's lock until the command has finished, and then applies the command's changes to the
/// engine. Returns `false` if the daemon is asked to stop before the command has finished. The daemon then lacks the
/// ledger's lock and must write nothing more.
///
/// # Errors
/// Fails on storage errors, or if the stored ledger no longer starts with the entries that the engine had before the
/// pause.
pub async fn pause(
    resources: SessionResources<'_>,
    stop: &mut ShutdownSignal,
) -> anyhow::Result<bool> {
    let SessionResources { engine, storage, operator, gate, directory: (dir, lock), .. } =
        resources;
    // Store the daemon's queued writes first, because the command appends after the last ledger entry in the database.
    gate.write_all(storage).await?;
    if !ledger_handover::pause(dir.path(), lock, stop).await {
        return Ok(false);
    }
    // The command only warns if it cannot copy its entries.
    storage.update_copy().await?;
    let all = storage.datasets().await?;
    let mut changed = all.clone();
    changed.retain(|row| !operator.datasets.contains(row));
    engine.apply_external_changes(
        &storage.ledger_entries().await?,
        operator.open_sources(&changed, &storage.salt().await?),
    )?;
    operator.update_budgets(&all, engine);
    for row in &changed {
        tracing::info!(dataset = %row.name, "the dataset is new or changed, and is used from now on");
        operator.retired_datasets.mark_replaced(&row.name);
    }
    operator.datasets = all;
    Ok(true)
}
