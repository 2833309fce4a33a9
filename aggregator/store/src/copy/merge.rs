//! Applies an incremental backup to the database of its base, the earlier backup that it builds on.
//!
//! Both files have the schema of the software that made them, which may be older than the running software, so tables
//! and columns are taken from the files. Migrations run when the merged file is first opened as a store.

use std::path::Path;

use super::index::{BackupIndex, Changes, JOB_LENGTHS_SQL};
use super::tables::Filter;
use crate::model::StoreError;
use crate::sql::{Pool, Transaction, query, query_as, query_scalar, sqlite};

impl BackupIndex {
    /// Applies the incremental backup that this index describes to the database `base`. `changes` is the incremental
    /// backup's database file. After an error `base` is unusable, so it has to be a scratch copy.
    ///
    /// # Errors
    /// If a file cannot be read or written, or the result does not match the index.
    pub async fn merge(&self, base: &Path, changes: &Path) -> Result<(), StoreError> {
        let changed_rows =
            self.changes.as_ref().ok_or(StoreError::Corrupt("the backup's index"))?;
        let pool = Pool::Sqlite(sqlite::open_scratch(base).await?);
        let merged = async {
            let path = changes.to_str().ok_or(StoreError::Corrupt("the path of the backup"))?;
            query("ATTACH DATABASE $1 AS changes").bind(path).execute(&pool).await?;
            let mut tx = pool.begin().await?;
            let tables = query_scalar::<String>(
                "SELECT name FROM changes.sqlite_schema
                 WHERE type = 'table' AND name NOT GLOB 'sqlite_*' AND name <> '_sqlx_migrations'",
            );
            for table in tables.fetch_all(&mut tx).await? {
                merge_table(&mut tx, &table, changed_rows).await?;
            }
            self.check_lengths(&mut tx).await?;
            tx.commit().await
        };
        let merged = merged.await;
        pool.close().await;
        merged
    }

    /// Checks that the merged database has the jobs, round counts, job log lengths (`record`) and audit log length
    /// (`own_record`) that this index lists.
    async fn check_lengths(&self, tx: &mut Transaction) -> Result<(), StoreError> {
        let select = format!("SELECT id, {JOB_LENGTHS_SQL} FROM job ORDER BY id");
        let found = query_as::<(String, u64, u64)>(select).fetch_all(&mut *tx).await?;
        let expected = self.jobs.iter().map(|(id, job)| (id.clone(), job.record.0, job.rounds));
        let audit_log_length =
            query_scalar("SELECT coalesce(max(sequence), -1) + 1 FROM own_record");
        let audit_log_length: u64 = audit_log_length.fetch_one(tx).await?;
        if audit_log_length == self.own_record.0 && expected.eq(found) {
            return Ok(());
        }
        Err(StoreError::Corrupt("the incremental backup, which does not match its base backup"))
    }
}

/// Replaces the rows of the table `name` that `changed_rows` selects with those of the attached incremental backup. A
/// filter of `None` selects all rows.
async fn merge_table(
    tx: &mut Transaction,
    name: &str,
    changed_rows: &Changes,
) -> Result<(), StoreError> {
    let table = quote_identifier(name);
    if name == "job" {
        // Row order is submission order, so a changed job keeps its `rowid`.
        let columns = query_scalar::<String>("SELECT name FROM pragma_table_info('job')");
        let columns: Vec<_> =
            columns.fetch_all(&mut *tx).await?.iter().map(|c| quote_identifier(c)).collect();
        let columns = columns.join(", ");
        let replace = format!(
            "INSERT OR REPLACE INTO main.job (rowid, {columns})
             SELECT (SELECT rowid FROM main.job AS old WHERE old.id = new.id), {columns}
             FROM changes.job AS new ORDER BY new.rowid"
        );
        query(replace).execute(&mut *tx).await?;
        let delete_removed =
            "DELETE FROM main.job WHERE id = $1 AND id NOT IN (SELECT id FROM changes.job)";
        for filter in changed_rows.filters(name).into_iter().flatten() {
            query(delete_removed).bind_all(filter.values).execute(&mut *tx).await?;
        }
        return Ok(());
    }
    for filter in changed_rows.filters(name) {
        let Filter { condition, values } =
            filter.unwrap_or(Filter { condition: "1 = 1", values: Vec::new() });
        let delete = query(format!("DELETE FROM main.{table} WHERE {condition}"));
        delete.bind_all(values).execute(&mut *tx).await?;
    }
    let insert = format!("INSERT INTO main.{table} SELECT * FROM changes.{table} ORDER BY rowid");
    query(insert).execute(tx).await.map(drop)
}

fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
