//! Writes a full or incremental backup of the aggregator's stored data (its "state") as one SQLite file.
//!
//! The rows are copied in one read transaction. The objects that they reference are then fetched from the object store,
//! several at a time. Fetching them after the transaction is safe because a replaced object is kept for a day, or
//! pinned if it is local. An object that is missing from the object store or corrupt is *lost*. It keeps its row in the `object` table, so the
//! restored state records what is missing.

use std::fs;
use std::path::Path;

use tributary_daemon::database;

use super::index::BackupIndex;
use super::tables::{self, Filter, LOCAL_TABLES, Table};
use crate::Store;
use crate::model::StoreError;
use crate::schema;
use crate::sql::{Pool, Transaction, query, query_as, sqlite};
use crate::values::object_rows::Object;
use crate::values::object_rows::lost::PARALLEL_READS;
use crate::values::piecewise;

impl Store {
    /// Writes and verifies a consistent copy of the whole state, including objects, as a new SQLite file. The store may
    /// be written to while the copy is made.
    ///
    /// # Errors
    /// If the file exists or cannot be written, or the object store belongs to another aggregator database or cannot be
    /// reached. No new file remains after an error.
    pub async fn snapshot(&self, path: &Path) -> Result<BackupIndex, StoreError> {
        self.snapshot_since(path, None).await
    }

    /// As [`Store::snapshot`], with only the changes since `base`. The copy is a full one if `base` has a different
    /// schema or does not describe an earlier backup of this state.
    ///
    /// # Errors
    /// As [`Store::snapshot`].
    pub async fn snapshot_since(
        &self,
        path: &Path,
        base: Option<&BackupIndex>,
    ) -> Result<BackupIndex, StoreError> {
        if path.exists() {
            let (database, problem) = (path.display().to_string(), "the file already exists");
            return Err(StoreError::Unsuitable { database, problem: problem.to_owned() });
        }
        let _pin = self.pin_local_objects()?;
        let result = self.write_snapshot(path, base).await;
        if result.is_err() {
            // The error is ignored, because the file may not have been created.
            let _ = fs::remove_file(path);
        }
        result
    }

    async fn write_snapshot(
        &self,
        path: &Path,
        base: Option<&BackupIndex>,
    ) -> Result<BackupIndex, StoreError> {
        let is_copied_by_sqlite = match (&self.pool, base) {
            (Pool::Sqlite(pool), None) => database::copy(pool, path).await.map(|()| true)?,
            _ => false,
        };
        let file = sqlite::open_scratch(path).await?;
        let copy = Pool::Sqlite(file.clone());
        let result = async {
            let tables = tables::including_pieces().await?;
            let jobs = tables.iter().find(|table| table.name == "job");
            let jobs = jobs.ok_or(StoreError::Corrupt("the schema: the job table is missing"))?;
            if !is_copied_by_sqlite {
                schema::sqlite_migrator().run(&file).await?;
            }
            let mut to = copy.begin().await?;
            let mut index = if is_copied_by_sqlite {
                for table in LOCAL_TABLES {
                    query(format!("DELETE FROM {table}")).execute(&mut to).await?;
                }
                BackupIndex::read(&mut to, jobs).await?
            } else {
                self.copy_rows(&tables, jobs, base, &mut to).await?
            };
            self.embed_objects(&mut to).await?;
            // After embedding, only lost objects still have a row in `object`.
            let lost = query_as::<(String, Vec<u8>)>("SELECT DISTINCT job, sha256 FROM object");
            for (job, name) in lost.fetch_all(&mut to).await? {
                if let Some(job) = index.jobs.get_mut(&job) {
                    job.lost.push(hex::encode(name));
                }
            }
            to.commit().await?;
            if !database::is_intact(&file).await? {
                return Err(StoreError::Corrupt("the new copy of the database"));
            }
            Ok(index)
        };
        let result = result.await;
        copy.close().await;
        result
    }

    async fn copy_rows(
        &self,
        tables: &[Table],
        jobs: &Table,
        base: Option<&BackupIndex>,
        to: &mut Transaction,
    ) -> Result<BackupIndex, StoreError> {
        let mut from = self.pool.begin_reading().await?;
        let mut index = BackupIndex::read(&mut from, jobs).await?;
        if let Some(base) = base {
            index.make_incremental(base, &mut from).await?;
        }
        for table in tables {
            let filters = index.changes.as_ref().map(|changes| changes.filters(&table.name));
            for filter in filters.unwrap_or_else(|| vec![None]) {
                copy_table(table, filter.as_ref(), &mut from, to).await?;
            }
        }
        Ok(index)
    }

    /// Replaces the backup's references in the `object` table by the contents of the objects.
    async fn embed_objects(&self, to: &mut Transaction) -> Result<(), StoreError> {
        let select = query(format!("{} ORDER BY job, what, number", Object::SELECT));
        let objects = Object::from_rows(&select.fetch_all(&mut *to).await?)?;
        let keys = "SELECT job, what, number FROM object ORDER BY job, what, number";
        let keys = query_as::<(String, String, i64)>(keys).fetch_all(&mut *to).await?;
        for (objects, keys) in objects.chunks(PARALLEL_READS).zip(keys.chunks(PARALLEL_READS)) {
            let results = self.read_objects(objects).await?;
            for ((object, (job, value_name, number)), result) in
                objects.iter().zip(keys).zip(results)
            {
                if object.is_lost && result.is_ok() {
                    object.clear_loss().execute(&mut *to).await?;
                }
                let statement = match result {
                    Ok(bytes) => piecewise::put((job, value_name), *number, bytes),
                    Err(fault) => object.record_loss(fault),
                };
                statement.execute(&mut *to).await?;
            }
        }
        let delete_embedded =
            "DELETE FROM object WHERE sha256 NOT IN (SELECT sha256 FROM lost_object)";
        query(delete_embedded).execute(to).await.map(drop)
    }
}

async fn copy_table(
    table: &Table,
    filter: Option<&Filter>,
    from: &mut Transaction,
    to: &mut Transaction,
) -> Result<(), StoreError> {
    let mut last_key = Vec::new();
    loop {
        let rows = table.rows(from, &last_key, filter).await?;
        let Some(last) = rows.last() else { return Ok(()) };
        last_key = table.key_of(last);
        table.insert(to, rows).await?;
    }
}
