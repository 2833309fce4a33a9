//! Copies the aggregator's whole state from one store into an empty one.
//!
//! The source is read from one snapshot. The target is written, read back and compared in one transaction, and an
//! SQLite target gets its final file name only afterwards, so an interrupted copy leaves no state in the target. The
//! source is then marked as moved, to prevent lost writes and stale reads.

#[cfg(test)]
mod backup_tests;
mod index;
mod merge;
mod snapshot;
mod tables;
#[cfg(test)]
mod tests;
mod walk;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use tributary_files::{sync_folder, with_suffix};

pub use self::index::BackupIndex;

use self::tables::Table;
use self::walk::{CopyEndpoint, hash_and_copy_table};
use crate::model::StoreError;
use crate::objects::Objects;
use crate::sql::postgres::{APPLICATION, Server};
use crate::sql::{Transaction, query, query_as, query_scalar};
use crate::store::Store;
use crate::values::object_rows::binding::new_binding;

/// Suffixes of an SQLite database and its auxiliary files.
const SQLITE_SUFFIXES: [&str; 4] = ["", "-wal", "-shm", "-journal"];

/// The destination of a copy.
#[derive(Debug, Clone)]
pub enum Destination {
    /// An SQLite file that does not exist yet.
    File(PathBuf),
    /// An empty PostgreSQL database.
    Server(Server),
}

/// A summary of the copied and verified data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopySummary {
    /// Number of tables.
    pub tables: usize,
    /// Total number of rows.
    pub rows: u64,
    /// Number of large values: published sums and model states.
    pub values: u64,
    /// Total size of the large values, in bytes.
    pub bytes: u64,
    /// Number of logs: one job log per job, and the audit log.
    pub logs: usize,
    /// The display name of the destination database.
    pub database: String,
    /// The destination's object store, if any.
    pub objects: Option<String>,
}

impl Store {
    /// Copies this store's state to `destination`. `signing_key` is the public key that identifies the federation. No
    /// other process may use the state meanwhile. The source is then marked as moved, and cannot be opened until
    /// [`Store::reopen`] or [`Store::reopen_file`].
    ///
    /// # Errors
    /// If the destination is not empty, another process uses this state, or anything cannot be read, written or read
    /// back. After any of these errors the destination holds no state, unless the error reports that only marking the
    /// source as moved failed.
    pub async fn copy_to(
        &self,
        destination: &Destination,
        objects: Option<Objects>,
        signing_key: &[u8; 32],
    ) -> Result<CopySummary, StoreError> {
        self.ensure_exclusive().await?;
        let heads_before = log_heads(&mut self.pool.begin_reading().await?).await?;
        let summary = match destination {
            Destination::File(path) => self.copy_to_file(path, objects, signing_key).await?,
            Destination::Server(server) => {
                let target = Self::connect_empty(server, &self.folder).await?;
                self.copy_into_and_close(target, objects, signing_key).await?
            }
        };
        let why = match self.mark_moved(&summary.database, &heads_before).await {
            Ok(true) => return Ok(summary),
            Ok(false) => "the database was changed while it was copied".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(self.unsuitable(format!(
            "the database is not marked as moved ({why}). Delete the copy, {}, and copy again",
            summary.database
        )))
    }

    /// Marks the state as moved. Returns false if a log has grown since `heads_before` was read.
    async fn mark_moved(
        &self,
        to: &str,
        heads_before: &[(String, Option<i64>)],
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        if log_heads(&mut tx).await? != heads_before {
            return Ok(false);
        }
        let clock = self.pool.clock();
        let mark =
            format!("INSERT INTO moved (one, destination, at) VALUES (1, $1, {clock} / 1000)");
        query(mark).bind(to).execute(&mut tx).await?;
        tx.commit().await.map(|()| true)
    }

    async fn copy_to_file(
        &self,
        path: &Path,
        objects: Option<Objects>,
        signing_key: &[u8; 32],
    ) -> Result<CopySummary, StoreError> {
        let database = path.display().to_string();
        if SQLITE_SUFFIXES.iter().any(|suffix| with_suffix(path, suffix).exists()) {
            let problem = "the file already exists, and nothing was changed. Move it elsewhere, together with its \
                -wal and -shm files";
            return Err(StoreError::Unsuitable { database, problem: problem.to_owned() });
        }
        let partial = with_suffix(path, ".partial");
        // Removal errors are ignored, because most of these files do not exist.
        let remove_partial_files = || {
            SQLITE_SUFFIXES
                .iter()
                .for_each(|suffix| drop(fs::remove_file(with_suffix(&partial, suffix))))
        };
        remove_partial_files();
        let summary =
            self.copy_into_and_close(Self::open(&partial).await?, objects, signing_key).await;
        let rename_into_place = |summary: CopySummary| -> io::Result<CopySummary> {
            fs::rename(&partial, path)?;
            sync_folder(path.parent().unwrap_or(Path::new("")))?;
            Ok(CopySummary { database: database.clone(), ..summary })
        };
        let to_store_error = |error: io::Error| StoreError::Unsuitable {
            database: database.clone(),
            problem: error.to_string(),
        };
        let summary =
            summary.and_then(|summary| rename_into_place(summary).map_err(to_store_error));
        remove_partial_files();
        summary
    }

    async fn copy_into_and_close(
        &self,
        target: Self,
        objects: Option<Objects>,
        signing_key: &[u8; 32],
    ) -> Result<CopySummary, StoreError> {
        let summary = self.copy_tables_into(target.clone(), objects, signing_key).await;
        target.close().await;
        summary.map_err(|error| error.in_folder(&target.folder))
    }

    async fn copy_tables_into(
        &self,
        mut target: Self,
        objects: Option<Objects>,
        signing_key: &[u8; 32],
    ) -> Result<CopySummary, StoreError> {
        let tables = tables::without_pieces().await?;
        if let Some(objects) = objects {
            // `with_objects` writes the object folder's name to the target database, so first check that this database
            // is empty.
            drop(CopyEndpoint::lock_empty(target.clone(), &tables).await?);
            target = target.with_objects(objects).await?;
        }
        let mut to = CopyEndpoint::lock_empty(target, &tables).await?;
        if let Some(objects) = &to.store.objects {
            // Link the object store to the target database: write a marker file, and record the marker in the database.
            let (marker, bind) = new_binding(objects).await?;
            objects.set_marker(marker);
            bind.execute(&mut to.tx).await?;
        }
        let mut from = CopyEndpoint { store: self.clone(), tx: self.pool.begin_reading().await? };
        let mut table_contents = Vec::new();
        for table in &tables {
            table_contents.push(hash_and_copy_table(table, &mut from, Some(&mut to)).await?);
        }
        drop(from);
        let (database, objects) = (to.store.name(), to.store.objects_location());
        let mut summary =
            CopySummary { tables: tables.len(), database, objects, ..CopySummary::default() };
        for (table, contents) in tables.iter().zip(table_contents) {
            if hash_and_copy_table(table, &mut to, None).await? != contents {
                let problem = format!(
                    "the table {} failed verification: the rows read back differ from the rows written",
                    table.name
                );
                return Err(to.unsuitable(&problem));
            }
            summary.rows += contents.rows;
            // A table with a `first_piece` column holds one large value per row.
            summary.values += table.first_piece.map_or(0, |_| contents.rows);
            summary.bytes += contents.bytes;
        }
        let target_heads = log_heads(&mut to.tx).await?;
        summary.logs = target_heads.len();
        let mut source_tx = self.pool.begin_reading().await?;
        if log_heads(&mut source_tx).await? != target_heads {
            let problem = "the database was changed while it was copied: stop the service, and run no other command";
            return Err(StoreError::Unsuitable {
                database: self.name(),
                problem: problem.to_owned(),
            });
        }
        to.claim(signing_key, self).await?;
        to.finish().await?;
        Ok(summary)
    }

    /// Fails if another aggregator process, on any machine, is connected to the database.
    pub(crate) async fn ensure_exclusive(&self) -> Result<(), StoreError> {
        if !self.is_shared() {
            return Ok(());
        }
        let count_other_processes = "SELECT count(DISTINCT application_name) FROM pg_stat_activity
             WHERE datname = current_database() AND starts_with(application_name, $1)
                 AND application_name <> current_setting('application_name')";
        let mut count = 0;
        // The connections of a process that has just exited take a moment to close.
        for _ in 0..10 {
            count = query_scalar::<i64>(count_other_processes)
                .bind(APPLICATION)
                .fetch_one(&self.pool)
                .await?;
            if count == 0 {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let problem = format!(
            "the database is in use: first stop every `tributary aggregator serve` that uses it ({count} connected)"
        );
        Err(StoreError::Unsuitable { database: self.name(), problem })
    }
}

impl CopyEndpoint {
    /// Takes a store's write lock and checks that the store is empty.
    async fn lock_empty(store: Store, tables: &[Table]) -> Result<Self, StoreError> {
        let tx = store.pool.begin().await?;
        let mut endpoint = Self { store, tx };
        if endpoint.store.is_shared() {
            // Raise the idle timeout, because this transaction waits for the source database and the object store. The
            // target database is empty, so holding its lock blocks no service.
            let set_timeout = "SET LOCAL idle_in_transaction_session_timeout = '10min'";
            query(set_timeout).execute(&mut endpoint.tx).await?;
        }
        for Table { name, .. } in tables {
            let select_any_row = query(format!("SELECT 1 FROM {name} LIMIT 1"));
            if select_any_row.fetch_optional(&mut endpoint.tx).await?.is_some() {
                return Err(endpoint.store.not_empty());
            }
        }
        Ok(endpoint)
    }

    /// Records in the target database that it belongs to the federation with this signing key. Fails if the copied rows
    /// belong to another federation.
    async fn claim(&mut self, signing_key: &[u8; 32], source: &Store) -> Result<(), StoreError> {
        let claim = "INSERT INTO federation (one, signing_key) VALUES (1, $1)
             ON CONFLICT (one) DO UPDATE SET one = 1 WHERE federation.signing_key = $1";
        match query(claim).bind(signing_key).execute(&mut self.tx).await?.rows_affected() {
            0 => Err(StoreError::OtherFederation(source.name())),
            _ => Ok(()),
        }
    }

    /// Commits the copy. For SQLite, the write-ahead log is then merged into the database file, so that this file is
    /// self-contained.
    async fn finish(mut self) -> Result<(), StoreError> {
        if !self.store.is_shared() {
            self.tx.commit().await?;
            let checkpoint = query_scalar::<bool>("PRAGMA wal_checkpoint(TRUNCATE)");
            let is_busy = checkpoint.fetch_one(&self.store.pool).await?;
            return if is_busy { Err(StoreError::CopyInUse) } else { Ok(()) };
        }
        // Advance identity sequences past the copied values.
        let identity_columns = "SELECT CAST(table_name AS TEXT), CAST(column_name AS TEXT) FROM information_schema.columns
             WHERE table_schema = current_schema() AND is_identity = 'YES'";
        for (table, column) in
            query_as::<(String, String)>(identity_columns).fetch_all(&mut self.tx).await?
        {
            let [table, column] = [&table, &column].map(|name| name.replace('"', "\"\""));
            let set = format!(
                r#"SELECT setval(pg_get_serial_sequence($1, $2), max("{column}")) FROM "{table}""#
            );
            query(set).bind(table).bind(column).execute(&mut self.tx).await?;
        }
        self.tx.commit().await
    }

    fn unsuitable(&self, problem: &str) -> StoreError {
        self.store.unsuitable(problem.to_owned())
    }
}

/// Returns each job's identifier with the last sequence number of its log. The audit log has the empty identifier.
async fn log_heads(tx: &mut Transaction) -> Result<Vec<(String, Option<i64>)>, StoreError> {
    let heads = "SELECT id, (SELECT max(sequence) FROM record WHERE record.job = job.id) FROM job
         UNION ALL SELECT '', max(sequence) FROM own_record ORDER BY 1";
    query_as(heads).fetch_all(tx).await
}
