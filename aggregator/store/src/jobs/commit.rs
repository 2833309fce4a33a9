//! Writes a `Commit`, which is a batch of changes to one job, in one transaction.
//!
//! On PostgreSQL, a commit waits only for other writers of the same job.

use std::time::SystemTime;

use crate::Store;
use crate::failure_cause::FailureCause;
use crate::jobs::origins;
use crate::jobs::queue::SET_HELD;
use crate::model::{CertifiedState, Commit, StoreError};
use crate::objects::ObjectHash;
use crate::sql::{Transaction, query};
use crate::values::parts::LargeValue;
use crate::values::piecewise::{self, PiecewiseValue};

impl Store {
    /// Commits a batch of changes to one job atomically. A batch whose job log entries are already stored succeeds
    /// without effect, so callers can retry after [`StoreError::CommitUnconfirmed`].
    pub async fn commit(&self, job: &str, commit: &Commit) -> Result<(), StoreError> {
        self.commit_piecewise(job, commit).await
    }

    /// Like [`Self::commit`], but reads the published sum and the model state from `commit` piece by piece.
    pub async fn commit_piecewise(
        &self,
        job: &str,
        commit: &Commit<impl PiecewiseValue>,
    ) -> Result<(), StoreError> {
        let (mut created, mut superseded) = (Vec::new(), Vec::new());
        let result = self.write(job, commit, (&mut created, &mut superseded)).await;
        match result.as_ref().map_err(StoreError::failure_cause) {
            Ok(()) => self.delete_superseded(superseded).await,
            // A commit whose sync has failed may still be recovered after a crash, so its objects stay for now.
            Err(FailureCause::Io) => self.postpone_deletion(created),
            Err(_) => self.delete_local(created).await,
        }
        if commit.state.is_some() {
            self.state_changes.notify_waiters();
        }
        match result {
            Err(StoreError::Duplicate(_))
                if self.has_log_entries(job, &commit.log_entries).await? =>
            {
                Ok(())
            }
            result => result.map_err(|error| error.in_folder(&self.folder)),
        }
    }

    /// Adds the names of the local objects that it creates, and of the objects that it replaces, to the two lists.
    async fn write(
        &self,
        job: &str,
        commit: &Commit<impl PiecewiseValue>,
        (created, superseded): (&mut Vec<ObjectHash>, &mut Vec<ObjectHash>),
    ) -> Result<(), StoreError> {
        // Upload large values to the object store first, because the transaction must not wait for another server.
        let upload_started_at = SystemTime::now();
        let (sum, state) = (commit.sum.as_ref(), commit.certified.as_ref());
        let (sum, state) = (sum.map(|sum| &sum.1), state.map(|state| &state.bytes));
        let _pin = sum.or(state).map(|_| self.pin_local_objects()).transpose()?;
        let sum_objects = self.put_objects(sum, created).await?;
        let state_objects = self.put_objects(state, created).await?;
        let mut tx = self.pool.begin_with_row_locks().await?;
        self.check_upload_age(upload_started_at)?;
        update_job(&mut tx, job, commit).await?;
        if commit.holds {
            query(SET_HELD).bind(true).bind(job).execute(&mut tx).await?;
        }
        for (sequence, line) in &commit.log_entries {
            let sequence =
                i64::try_from(*sequence).map_err(|_| StoreError::Corrupt("record.sequence"))?;
            let insert = query("INSERT INTO record (job, sequence, line) VALUES ($1, $2, $3)");
            insert.bind(job).bind(sequence).bind(line).execute(&mut tx).await?;
        }
        if let Some((round, sum_bytes)) = &commit.sum {
            let value_name = LargeValue::Sum(*round).name();
            let first_piece = piecewise::write(
                &mut tx,
                (job, &value_name),
                (sum_bytes, sum_objects),
                self.piece_size,
                superseded,
            )
            .await?;
            let insert = query("INSERT INTO published_sum (job, round, lanes) VALUES ($1, $2, $3)");
            insert.bind(job).bind(round).bind(first_piece).execute(&mut tx).await?;
        }
        for (round, sum) in &commit.small_sums {
            let insert = query("INSERT INTO published_sum (job, round, lanes) VALUES ($1, $2, $3)");
            insert.bind(job).bind(round).bind(sum).execute(&mut tx).await?;
        }
        if let Some(CertifiedState { round, bytes, certificate }) = &commit.certified {
            let value_name = LargeValue::State.name();
            let first_piece = piecewise::write(
                &mut tx,
                (job, &value_name),
                (bytes, state_objects),
                self.piece_size,
                superseded,
            )
            .await?;
            let replace = query(
                "INSERT INTO state (job, round, bytes, certificate) VALUES ($1, $2, $3, $4)
                 ON CONFLICT (job) DO UPDATE SET round = excluded.round,
                     bytes = excluded.bytes, certificate = excluded.certificate",
            );
            replace
                .bind(job)
                .bind(round)
                .bind(first_piece)
                .bind(certificate)
                .execute(&mut tx)
                .await?;
        }
        for source in &commit.sources {
            origins::insert(job, source).execute(&mut tx).await?;
        }
        tx.commit().await
    }

    /// Returns whether `lines` is non-empty and the job log has exactly these entries at their sequence numbers.
    async fn has_log_entries(
        &self,
        job: &str,
        lines: &[(u64, String)],
    ) -> Result<bool, StoreError> {
        for (number, line) in lines {
            let found = self.job_log_range(job, *number..number.saturating_add(1)).await?;
            if found.first() != Some(line) {
                return Ok(false);
            }
        }
        Ok(!lines.is_empty())
    }
}

/// Updates the job's row, which stays locked until the transaction ends. If `commit.term` (the writer's fencing token)
/// is set, it must equal the job's current ownership term.
async fn update_job(
    tx: &mut Transaction,
    job: &str,
    commit: &Commit<impl PiecewiseValue>,
) -> Result<(), StoreError> {
    let (state, reason) = match &commit.state {
        Some((state, reason)) => (Some(state.to_string()), Some(reason.as_str())),
        None => (None, None),
    };
    let updated = query(
        // A job never leaves the states `done` and `failed`, so a concurrent commit cannot overwrite a cancellation.
        "UPDATE job SET
             reason = CASE WHEN state IN ('done', 'failed') THEN reason
                           ELSE coalesce($2, reason) END,
             reason_code = CASE WHEN state IN ('done', 'failed') OR $2 IS NULL THEN reason_code
                                ELSE $8 END,
             state = CASE WHEN state IN ('done', 'failed') THEN state
                          ELSE coalesce($1, state) END,
             progress = coalesce($3, progress), manifest = coalesce($4, manifest),
             snapshot = coalesce($5, snapshot) WHERE id = $6 AND term = coalesce($7, term)",
    )
    .bind(state)
    .bind(reason)
    .bind(&commit.progress)
    .bind(&commit.manifest)
    .bind(&commit.snapshot)
    .bind(job)
    .bind(commit.term)
    .bind(&commit.reason_code)
    .execute(tx)
    .await?;
    match updated.rows_affected() {
        0 if commit.term.is_some() => Err(StoreError::NotOwner(job.to_owned())),
        0 => Err(StoreError::UnknownJob(job.to_owned())),
        _ => Ok(()),
    }
}
