//! Pauses the daemon for a command that changes datasets or the budget ledger. The session, keys and running attempt
//! are kept.

use super::SessionResources;
use crate::state::ledger_handover;
use crate::stop::Stopping;

/// Hands the ledger to the command, and then applies its changes to the engine. Returns `false` if the node must stop
/// first, in which case it must write nothing more.
///
/// # Errors
/// Fails on storage errors, or if the ledger no longer extends its previous head.
pub async fn pause(resources: SessionResources<'_>, stop: &mut Stopping) -> anyhow::Result<bool> {
    let SessionResources { engine, storage, operator, gate, directory: (dir, lock), .. } =
        resources;
    // Flush first, because the command appends after the last durable entry.
    gate.write_all(storage).await?;
    if !ledger_handover::pause(dir.path(), lock, stop).await {
        return Ok(false);
    }
    let all = storage.datasets().await?;
    let mut changed = all.clone();
    changed.retain(|row| !operator.datasets.contains(row));
    engine.apply_external_changes(
        &storage.ledger_entries().await?,
        dir.sources(&changed, &storage.salt().await?),
    )?;
    for row in &changed {
        tracing::info!(dataset = %row.name, "the dataset is new or changed, and is used from now on");
        operator.retired_datasets.mark_replaced(&row.name);
    }
    operator.datasets = all;
    Ok(true)
}
