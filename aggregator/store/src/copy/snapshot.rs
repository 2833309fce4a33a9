//! The state, or what has changed since an earlier backup, as one SQLite file.
//!
//! The rows are copied in one read transaction. The objects that they name are fetched afterwards, several at a time,
//! which is safe because a replaced object stays for a day. An object that is lost keeps its row in `object`, so the
//! restored state knows what it lacks.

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
    /// Writes and verifies a consistent copy of the whole state, including objects, as a new SQLite file. Concurrent
    /// writes are allowed.
    ///
    /// # Errors
    /// If the file exists or cannot be written, or the object store is not the state's or cannot be reached. Then there
    /// is no new file.
    pub async fn snapshot(&self, path: &Path) -> Result<BackupIndex, StoreError> {
        self.snapshot_since(path, None).await
    }

    /// As [`Store::snapshot`], with only the changes since `base`. The copy is a full one if `base` has another schema or
    /// another history.
    ///
    /// # Errors
    /// As [`Store::snapshot`].
    pub async fn snapshot_since(
        &self,
        path: &Path,
        base: Option<&BackupIndex>,
    ) -> Result<BackupIndex, StoreError> {
        if path.exists() {
            let (database, problem) = (path.display().to_string(), "it already exists");
            return Err(StoreError::Unsuitable { database, problem: problem.to_owned() });
        }
        let written = self.write_snapshot(path, base).await;
        if written.is_err() {
            // It may not have been created.
            let _ = fs::remove_file(path);
        }
        written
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
        let written = async {
            let tables = tables::verbatim().await?;
            let jobs = tables.iter().find(|table| table.name == "job");
            let jobs = jobs.ok_or(StoreError::Corrupt("the schema: it has no jobs"))?;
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
            let lost = query_as::<(String, Vec<u8>)>("SELECT DISTINCT job, sha256 FROM object");
            for (job, name) in lost.fetch_all(&mut to).await? {
                if let Some(job) = index.jobs.get_mut(&job) {
                    job.lost.push(hex::encode(name));
                }
            }
            to.commit().await?;
            if !database::is_intact(&file).await? {
                return Err(StoreError::Corrupt("the copy that was made"));
            }
            Ok(index)
        };
        let written = written.await;
        copy.close().await;
        written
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
            index.subtract(base, &mut from).await?;
        }
        for table in tables {
            let filters = index.changes.as_ref().map(|changes| changes.filters(&table.name));
            for filter in filters.unwrap_or_else(|| vec![None]) {
                copy_table(table, filter.as_ref(), &mut from, to).await?;
            }
        }
        Ok(index)
    }

    /// Replaces the copy's rows of `object` by the objects' bytes.
    async fn embed_objects(&self, to: &mut Transaction) -> Result<(), StoreError> {
        let select = query(format!("{} ORDER BY job, what, number", Object::SELECT));
        let objects = Object::from_rows(&select.fetch_all(&mut *to).await?)?;
        let keys = "SELECT job, what, number FROM object ORDER BY job, what, number";
        let keys = query_as::<(String, String, i64)>(keys).fetch_all(&mut *to).await?;
        for (objects, keys) in objects.chunks(PARALLEL_READS).zip(keys.chunks(PARALLEL_READS)) {
            let results = self.read_objects(objects).await?;
            for ((object, (job, what, number)), result) in objects.iter().zip(keys).zip(results) {
                if object.is_lost && result.is_ok() {
                    object.forget_loss().execute(&mut *to).await?;
                }
                let statement = match result {
                    Ok(bytes) => piecewise::put((job, what), *number, bytes),
                    Err(fault) => object.record_loss(fault),
                };
                statement.execute(&mut *to).await?;
            }
        }
        let embedded = "DELETE FROM object WHERE sha256 NOT IN (SELECT sha256 FROM lost_object)";
        query(embedded).execute(to).await.map(drop)
    }
}

async fn copy_table(
    table: &Table,
    filter: Option<&Filter>,
    from: &mut Transaction,
    to: &mut Transaction,
) -> Result<(), StoreError> {
    let mut after = Vec::new();
    loop {
        let rows = table.rows(from, &after, filter).await?;
        let Some(last) = rows.last() else { return Ok(()) };
        after = table.key_of(last);
        table.insert(to, rows).await?;
    }
}
