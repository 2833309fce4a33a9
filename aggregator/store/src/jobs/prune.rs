//! Prunes published sums. A pruned sum keeps its row without any bytes, so that its round still counts as certified.

use std::time::Duration;

use tributary_daemon::database::space;

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Pool, query, query_scalar};
use crate::values::parts::LargeValue;

/// The SQL condition that a row of `published_sum` is pruned. A sum in the object store has an empty column too.
pub(crate) const IS_PRUNED_SQL: &str = "length(lanes) = 0 AND NOT EXISTS (SELECT 1 FROM object
     WHERE object.job = published_sum.job AND what = 'sum ' || published_sum.round)";

/// How often, and after which pause, a command tries to delete local objects while the service or a backup uses them.
/// The service deletes the rest within about a day.
const SWEEP_ATTEMPTS: usize = 100;
const SWEEP_PAUSE: Duration = Duration::from_millis(100);

impl Store {
    /// Deletes the bytes of a round's sum. Its objects are deleted from an object store a day later, and local ones by
    /// [`Store::compact`].
    pub async fn prune_sum(&self, job: &str, round: u32) -> Result<(), StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        let empty = query("UPDATE published_sum SET lanes = $3 WHERE job = $1 AND round = $2");
        empty.bind(job).bind(round).bind(Vec::<u8>::new()).execute(&mut tx).await?;
        for table in ["piece", "object"] {
            let delete = query(format!("DELETE FROM {table} WHERE job = $1 AND what = $2"));
            delete.bind(job).bind(LargeValue::Sum(round).name()).execute(&mut tx).await?;
        }
        tx.commit().await?;
        self.recycle_log().await
    }

    /// Returns the rounds whose sums are pruned, in order.
    pub async fn pruned_rounds(&self, job: &str) -> Result<Vec<u32>, StoreError> {
        let select = format!(
            "SELECT round FROM published_sum WHERE job = $1 AND {IS_PRUNED_SQL} ORDER BY round"
        );
        query_scalar(select).bind(job).fetch_all(&self.pool).await
    }

    /// Completes any interrupted archiving, deletes unused local objects, and returns the unused space of an SQLite file
    /// to the file system. PostgreSQL reclaims space by itself.
    ///
    /// A file without incremental vacuuming is converted, if its disk has the room. Otherwise it keeps its unused bytes
    /// for new jobs, and their number is returned.
    pub async fn compact(&self) -> Result<u64, StoreError> {
        self.clear_all_archived().await?;
        let Pool::Sqlite(pool) = &self.pool else { return Ok(0) };
        self.sweep_local_objects().await?;
        for _ in 0..SWEEP_ATTEMPTS {
            if self.resume_local_sweep().await? {
                break;
            }
            tokio::time::sleep(SWEEP_PAUSE).await;
        }
        let unused = space::reclaim(pool).await?;
        Ok(if unused > 0 && space::rewrite_if_room(pool, &self.folder).await? { 0 } else { unused })
    }

    /// Lets SQLite's next write start at the beginning of the write-ahead log, so that a series of deletions needs no
    /// more space than one.
    pub(super) async fn recycle_log(&self) -> Result<(), StoreError> {
        if !self.is_shared() {
            query("PRAGMA wal_checkpoint(PASSIVE)").execute(&self.pool).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{Commit, Store};

    const SUM_BYTES: usize = 5 << 20;

    async fn prune_the_second_of_two_sums(store: &Store) {
        store.submit("a", "toy", "spec", "local", 1, None).await.unwrap();
        for sum in [(0, vec![7]), (1, vec![1; SUM_BYTES])] {
            store.commit("a", &Commit { sum: Some(sum), ..Commit::default() }).await.unwrap();
        }
        assert!(store.pruned_rounds("a").await.unwrap().is_empty());
        store.prune_sum("a", 1).await.unwrap();
        assert_eq!(store.compact().await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_pruned_round_keeps_its_row_and_loses_its_bytes() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            prune_the_second_of_two_sums(&store).await;
            assert_eq!(store.pruned_rounds("a").await.unwrap(), [1]);
            assert_eq!(store.sums("a").await.unwrap(), [(0, vec![7]), (1, Vec::new())]);
        })
        .await;
    }

    #[tokio::test]
    async fn the_files_of_an_open_database_shrink() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        prune_the_second_of_two_sums(&store).await;
        let files = std::fs::read_dir(dir.path()).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes < SUM_BYTES as u64 / 4, "{bytes}");
    }
}
