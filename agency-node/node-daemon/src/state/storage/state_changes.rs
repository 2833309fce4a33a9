//! Applies the engine's state changes to the database, within the caller's transaction.
//!
//! In the `job` table, `own` is the client state (what the agency keeps privately between rounds), `start` the initial
//! model state of a job that continues another job, and `epoch` the key-epoch secret.

use sqlx::sqlite::SqliteConnection;
use tributary_daemon::database::pieces;

use super::ledger::insert_entry;
use super::model_states::{self, StateFile};
use super::{CLIENT_STATE, Change, START, STATE, StorageError, consent, studies, to_sql_integer};
use crate::engine::StateChange;

/// Applies one state change. `chunk_bytes` is the maximum size of the pieces into which `pieces::write` splits a large
/// value. That function returns the first piece, which is stored in the `job` row. `file` holds the change's model
/// state, if that is large.
pub(super) async fn apply(
    connection: &mut SqliteConnection,
    (change, file): (&StateChange, Option<&StateFile>),
    chunk_bytes: usize,
) -> Result<(), StorageError> {
    let query = match change {
        StateChange::Ledger(entry) => return insert_entry(connection, entry).await,
        StateChange::Accepted { entry, job, manifest } => {
            if let Some(entry) = entry {
                insert_entry(connection, entry).await?;
            }
            // Inserting a known job fails on purpose, so that an ended job cannot be accepted again.
            sqlx::query("INSERT INTO job (hash, manifest) VALUES (?, ?)").bind(job).bind(manifest)
        }
        // An older job preempted this one. Delete this job's row, so that it can be accepted again.
        StateChange::Preempted { entry, job } => {
            insert_entry(connection, entry).await?;
            model_states::delete_start(connection, job).await?;
            sqlx::query("DELETE FROM job WHERE hash = ?").bind(job)
        }
        StateChange::Epoch { job, secret } => {
            let update = "UPDATE job SET epoch = ? WHERE hash = ?";
            sqlx::query(update).bind(secret.0.as_slice()).bind(job)
        }
        StateChange::EpochAnswered { job, number: (epoch, restart) } => {
            let update = "UPDATE job SET answered_epoch = ?, answered_restart = ? WHERE hash = ?";
            sqlx::query(update).bind(i64::from(*epoch)).bind(i64::from(*restart)).bind(job)
        }
        StateChange::State { job, state, certificate, client_state } => {
            model_states::replace(connection, (job, STATE), (state, file), chunk_bytes).await?;
            let client_bytes = match client_state {
                Some(client_bytes) => Some(
                    pieces::write(connection, (job, CLIENT_STATE), &client_bytes.0, chunk_bytes)
                        .await?,
                ),
                None => None,
            };
            // The model state of a certified round supersedes the initial model state in `start`.
            model_states::delete_start(connection, job).await?;
            let update = "UPDATE job SET certificate = ?, own = COALESCE(?, own), start = NULL WHERE hash = ?";
            sqlx::query(update).bind(certificate).bind(client_bytes).bind(job)
        }
        StateChange::Start { job, state } => {
            let replace =
                model_states::replace(connection, (job, START), (state, file), chunk_bytes);
            return Ok(replace.await?);
        }
        StateChange::ClientState { job, client_state } => {
            let client_bytes =
                pieces::write(connection, (job, CLIENT_STATE), &client_state.0, chunk_bytes)
                    .await?;
            sqlx::query("UPDATE job SET own = ? WHERE hash = ?").bind(client_bytes).bind(job)
        }
        StateChange::EvaluationSum { job, sum } => {
            let update = "UPDATE job SET evaluation_sum = ? WHERE hash = ?";
            sqlx::query(update).bind(sum.as_slice()).bind(job)
        }
        StateChange::Checkpoint { job, length, head, signature, conflict } => {
            // A duplicate checkpoint is ignored.
            let insert = "INSERT OR IGNORE INTO checkpoint (job, length, head, signature, conflict) VALUES (?, ?, ?, ?, ?)";
            let insert = sqlx::query(insert)
                .bind(job)
                .bind(to_sql_integer(*length, "length of a checkpoint")?);
            insert.bind(head.as_slice()).bind(signature.as_slice()).bind(conflict)
        }
        StateChange::Ended { entry, job, outcome, keeps_tensors } => {
            if let Some(entry) = entry {
                insert_entry(connection, entry).await?;
            }
            model_states::delete_start(connection, job).await?;
            if !keeps_tensors {
                pieces::delete(connection, (job, CLIENT_STATE)).await?;
            }
            // Close the approval request now, because the node will not list this job as waiting when it next connects
            // to the aggregator.
            let close = sqlx::query("UPDATE request SET outcome = ? WHERE job = ?");
            close.bind(outcome).bind(job).execute(&mut *connection).await?;
            // Erase the key-epoch secret, which has no further legitimate use. Also erase the client state, unless it
            // is this agency's part of the model (`keeps_tensors`).
            let end_job = "UPDATE job SET outcome = ?, epoch = NULL, start = NULL, \
                        own = CASE WHEN ? THEN own END WHERE hash = ?";
            sqlx::query(end_job).bind(outcome).bind(keeps_tensors).bind(job)
        }
        StateChange::Requested { job, manifest, at } => {
            return consent::open_request(connection, (job, manifest), at).await;
        }
        StateChange::RequestClosed { job, outcome } => {
            // Keep the recorded outcome of a job that ended at this node.
            let update = "UPDATE request SET outcome = ? WHERE job = ? AND (outcome IS NULL OR \
                          NOT EXISTS (SELECT 1 FROM job WHERE job.hash = request.job))";
            sqlx::query(update).bind(outcome).bind(job)
        }
        StateChange::Pinned(row) => {
            // Keep a key that the node's operator has pinned in the meantime.
            let insert =
                "INSERT OR IGNORE INTO peer (agency, fingerprint, how, added) VALUES (?, ?, ?, ?)";
            let insert = sqlx::query(insert).bind(&row.agency).bind(&row.fingerprint);
            insert.bind(&row.origin).bind(&row.added)
        }
        StateChange::FirstStandingSet { dataset, agencies } => {
            // Keep a set that a data steward has chosen in the meantime.
            let insert = "INSERT OR IGNORE INTO standing_set (dataset, agencies) VALUES (?, ?)";
            sqlx::query(insert).bind(dataset).bind(serde_json::json!(agencies).to_string())
        }
        StateChange::StudyOffered { study, text, until, at } => {
            return studies::insert(connection, (study, text), until, at).await;
        }
        StateChange::StudyEnded { study, decision, forgotten } => {
            consent::apply(connection, Change::Decide { job: study, decision }).await?;
            return studies::delete_ended(connection, forgotten).await;
        }
    };
    query.execute(connection).await?;
    Ok(())
}
