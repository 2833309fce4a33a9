//! Writes state changes and audit events in one transaction, and then updates the head files, which hold the length and
//! last hash of the budget ledger and of the audit log.

use sqlx::sqlite::SqliteConnection;
use tributary_files::Flush;
use tributary_job::EncodedState;
use tributary_ledger::Entry;

use super::{Storage, StorageError, audit, state_changes};
use crate::budget_ledger::entry::SENT;
use crate::engine::StateChange;
use crate::state::audit::Event;

/// An item to persist.
#[derive(Debug, Clone, Copy)]
pub enum Write<'a> {
    /// A state change.
    Change(&'a StateChange),
    /// An audit event, with its time in RFC 3339 format.
    Audit(&'a str, &'a Event),
}

impl Write<'_> {
    /// Returns whether the write can be deferred to the transaction of the next non-deferrable write, because nothing
    /// that the node sends depends on this write.
    ///
    /// Losing a deferred write is equivalent to a slightly earlier crash. An attempt stays charged whether or not it is
    /// marked as sent, and the aggregator resends the model state and the job log's checkpoint. After such a loss, the
    /// audit log records that the node sent its masked vector, but not that the round was certified. The next round
    /// starts by storing the updated key-epoch secret, which cannot be deferred, so the new model state is durable
    /// before that round uses it.
    pub fn is_deferrable(&self) -> bool {
        match self {
            Self::Change(StateChange::Ledger(entry)) => entry.kind == SENT,
            Self::Change(StateChange::Checkpoint { conflict, .. }) => conflict.is_none(),
            // A model state that comes with a client state (the agency's private SCAFFOLD control variate or
            // personalised layers) cannot be deferred, because the aggregator cannot resend the client state.
            Self::Change(StateChange::State { client_state, .. }) => client_state.is_none(),
            Self::Audit(_, Event::RoundCertified { .. }) => true,
            _ => false,
        }
    }

    fn ledger_entry(&self) -> Option<&Entry> {
        match self {
            Self::Change(StateChange::Ledger(entry) | StateChange::Preempted { entry, .. }) => {
                Some(entry)
            }
            Self::Change(
                StateChange::Accepted { entry, .. } | StateChange::Ended { entry, .. },
            ) => entry.as_ref(),
            _ => None,
        }
    }

    fn model_state(&self) -> Option<&EncodedState> {
        match self {
            Self::Change(StateChange::State { state, .. } | StateChange::Start { state, .. }) => {
                Some(state)
            }
            _ => None,
        }
    }

    /// Whether the write may leave a state file that no job refers to.
    fn supersedes_state(&self) -> bool {
        self.model_state().is_some()
            || matches!(
                self,
                Self::Change(StateChange::Ended { .. } | StateChange::Preempted { .. })
            )
    }

    fn is_audit(&self) -> bool {
        matches!(self, Self::Audit(..))
    }
}

/// A store that makes writes durable.
pub trait DurableStore: Sync {
    /// Persists all writes atomically and in order. Once this returns `Ok`, they survive a crash.
    ///
    /// # Errors
    /// After a failure, nothing that depends on the writes may be sent or done.
    fn write(&self, writes: &[Write<'_>]) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Persists one state change.
    ///
    /// # Errors
    /// As [`DurableStore::write`].
    fn persist(
        &self,
        change: &StateChange,
    ) -> impl Future<Output = Result<(), StorageError>> + Send {
        async move { self.write(&[Write::Change(change)]).await }
    }

    /// Persists one audit event.
    ///
    /// # Errors
    /// As [`DurableStore::write`].
    fn append_audit(
        &self,
        at: &str,
        event: &Event,
    ) -> impl Future<Output = Result<(), StorageError>> + Send {
        async move { self.write(&[Write::Audit(at, event)]).await }
    }
}

impl Storage {
    /// Appends an entry of the budget ledger; an existing sequence number is an error.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn append_ledger_entry(&self, entry: &Entry) -> Result<(), StorageError> {
        self.persist(&StateChange::Ledger(entry.clone())).await
    }
}

impl DurableStore for Storage {
    async fn write(&self, writes: &[Write<'_>]) -> Result<(), StorageError> {
        // After a failure, new files remain until the node has reopened its database, because a commit that reports an
        // error may still be recovered.
        self.write_and_commit(writes).await?;
        if writes.iter().any(Write::supersedes_state) {
            self.sweep_state_files().await;
        }
        Ok(())
    }
}

impl Storage {
    async fn write_and_commit(&self, writes: &[Write<'_>]) -> Result<(), StorageError> {
        let has_state = writes.iter().any(|write| write.model_state().is_some());
        let _pin = has_state.then(|| self.pin_state_files()).transpose()?;
        // The files are written before any lock is taken, so that commands need not wait for them.
        let mut files = Vec::with_capacity(writes.len());
        for write in writes {
            files.push(match write.model_state() {
                Some(state) => self.write_state_file(state).await?,
                None => None,
            });
        }
        let mut appender = if writes.iter().any(Write::is_audit) {
            Some(audit::Appender::lock(self).await?)
        } else {
            None
        };
        let mut transaction = self.pool.begin_with("BEGIN IMMEDIATE").await?;
        for (write, file) in writes.iter().zip(&files) {
            let connection: &mut SqliteConnection = &mut transaction;
            match (write, &mut appender) {
                (Write::Change(change), _) => {
                    state_changes::apply(connection, (change, file.as_ref()), self.chunk_bytes)
                        .await?
                }
                (Write::Audit(at, event), Some(appender)) => {
                    appender.append(connection, at, event).await?
                }
                (Write::Audit(..), None) => {}
            }
        }
        transaction.commit().await?;
        // A head file is flushed immediately unless all new entries of its log are deferrable.
        let flush = |belongs_to_log: fn(&Write<'_>) -> bool| {
            let must_flush =
                writes.iter().any(|write| belongs_to_log(write) && !write.is_deferrable());
            if must_flush { Flush::Now } else { Flush::Deferred }
        };
        let newest = writes.iter().rev().find_map(Write::ledger_entry);
        let (ledger_flush, audit_flush) =
            (flush(|write| write.ledger_entry().is_some()), flush(|write| write.is_audit()));
        // Release the audit log first, because commands would otherwise wait for a slow copy of the ledger.
        appender.map_or(Ok(()), |appender| appender.finish(audit_flush))?;
        self.advance_head(newest, ledger_flush).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::enrolled_data_dir;

    const AT: &str = "2026-01-01T00:00:00Z";

    #[tokio::test]
    async fn write_is_atomic_and_advances_both_head_files() {
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let mut chain = tributary_ledger::Chain::new();
        let [first, second, third] = [0, 1, 2].map(|n| {
            StateChange::Ledger(chain.append(AT, SENT, serde_json::json!(n), |_| [0; 64]).unwrap())
        });
        let event =
            Event::RoundCertified { job: "ab".into(), round: 0, attempt: 0, survivors: Vec::new() };
        let audit_write = Write::Audit(AT, &event);
        // Returns the ledger's length in the database and in its head file, then the audit log's length in the database
        // and in its head file.
        let lengths = async || {
            let (ledger, audit) =
                (storage.ledger_entries().await.unwrap(), storage.audit_lines().await.unwrap());
            let heads = (storage.ledger_head().read().unwrap(), storage.audit_head.read().unwrap());
            let key = dir.identity().unwrap().verifying_key();
            crate::state::audit::verify_log(&audit, &key, heads.1.as_ref()).unwrap();
            (ledger.len(), heads.0.unwrap().length, audit.len(), heads.1.unwrap().length)
        };
        storage
            .write(&[Write::Change(&first), audit_write, Write::Change(&second), audit_write])
            .await
            .unwrap();
        assert_eq!(lengths().await, (2, 2, 2, 2));
        // `second` is already in the ledger, so the whole transaction must fail.
        let writes_with_duplicate = [audit_write, Write::Change(&third), Write::Change(&second)];
        assert!(storage.write(&writes_with_duplicate).await.is_err());
        assert_eq!(lengths().await, (2, 2, 2, 2));
        storage.write(&writes_with_duplicate[..2]).await.unwrap();
        assert_eq!(lengths().await, (3, 3, 3, 3));
    }
}
