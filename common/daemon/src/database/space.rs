//! Returns the unused pages of an SQLite file to the file system, also on a nearly full disk.
//!
//! A write first grows the write-ahead log, and `VACUUM` writes the whole database there. New databases therefore use
//! [incremental vacuuming](https://www.sqlite.org/pragma.html#pragma_auto_vacuum), whose steps are as small as needed.

use std::io;
use std::path::Path;
use std::time::Duration;

use sqlx::AssertSqlSafe;
use sqlx::sqlite::{SqliteAutoVacuum, SqliteConnectOptions, SqliteConnection, SqlitePool};
use tokio::time::Instant;

/// The pages that the first steps of vacuuming move, and that any step moves at most: 64 kB and 32 MB.
const MIN_STEP_PAGES: i64 = 16;
const MAX_STEP_PAGES: i64 = 8192;

/// The value of `PRAGMA auto_vacuum` in a database with incremental vacuuming.
const INCREMENTAL: i64 = 2;

/// The primary result code `SQLITE_FULL`, and the extended code `SQLITE_IOERR_SHMSIZE`, which a full disk causes when
/// the index of the write-ahead log is created.
const SQLITE_FULL: u32 = 13;
const SQLITE_IOERR_SHMSIZE: u32 = 4874;

/// The free space in bytes that a rewrite leaves for concurrent writers.
const SPARE_BYTES: u64 = 16 << 20;

/// How long the truncation of the log is retried. SQLite does not wait for another connection's checkpoint.
const MAX_CHECKPOINT_WAIT: Duration = Duration::from_secs(10);

/// Enables incremental vacuuming if the database's file has no content yet. For an existing file, the setting would make
/// every new connection write.
pub fn vacuum_incrementally_if_new(options: SqliteConnectOptions) -> SqliteConnectOptions {
    if options.get_filename().metadata().is_ok_and(|file| file.len() > 0) {
        return options;
    }
    options.auto_vacuum(SqliteAutoVacuum::Incremental)
}

/// Returns whether a database error was caused by a full disk.
pub fn is_disk_full(error: &sqlx::Error) -> bool {
    let code = error.as_database_error().and_then(|error| error.code()?.parse::<u32>().ok());
    code.is_some_and(|code| code & 0xff == SQLITE_FULL || code == SQLITE_IOERR_SHMSIZE)
}

/// Shrinks the file in small steps, and empties the write-ahead log. Returns the unused bytes that stay in a file
/// without incremental vacuuming, where new rows reuse them.
///
/// # Errors
/// From the database, and if another process keeps the log in use.
pub async fn reclaim(pool: &SqlitePool) -> Result<u64, sqlx::Error> {
    let connection = &mut *pool.acquire().await?;
    truncate_log(connection).await?;
    let unused = read_pragma(connection, "freelist_count").await?;
    if read_pragma(connection, "auto_vacuum").await? != INCREMENTAL {
        return to_bytes(connection, unused).await;
    }
    let mut freed = 0;
    while freed < unused {
        // A step's log fits into the space that the earlier steps have freed.
        let pages = (freed / 4).clamp(MIN_STEP_PAGES, MAX_STEP_PAGES);
        execute_and_truncate(connection, format!("PRAGMA incremental_vacuum({pages})")).await?;
        freed += pages;
    }
    Ok(0)
}

/// Rewrites a database with incremental vacuuming and without its unused pages, provided that the disk of `folder` has
/// room for the temporary copy and for the log. Returns whether it did. Writers wait meanwhile.
///
/// # Errors
/// As [`reclaim`].
pub async fn rewrite_if_room(pool: &SqlitePool, folder: &Path) -> Result<bool, sqlx::Error> {
    let disk = rustix::fs::statvfs(folder).map_err(io::Error::from)?;
    rewrite_within(pool, disk.f_bavail.saturating_mul(disk.f_frsize)).await
}

async fn rewrite_within(pool: &SqlitePool, free_bytes: u64) -> Result<bool, sqlx::Error> {
    let connection = &mut *pool.acquire().await?;
    let pages = read_pragma(connection, "page_count").await?;
    let unused = read_pragma(connection, "freelist_count").await?;
    if free_bytes < 2 * to_bytes(connection, pages - unused).await? + SPARE_BYTES {
        return Ok(false);
    }
    execute_and_truncate(connection, "PRAGMA auto_vacuum = INCREMENTAL; VACUUM".to_owned()).await?;
    Ok(true)
}

/// Runs statements, and truncates the log even if they fail, because their pages would keep occupying the disk.
async fn execute_and_truncate(
    connection: &mut SqliteConnection,
    statements: String,
) -> Result<(), sqlx::Error> {
    let query = sqlx::query(AssertSqlSafe(statements)).persistent(false);
    let executed = query.execute(&mut *connection).await;
    let truncated = truncate_log(connection).await;
    executed.and(truncated)
}

async fn truncate_log(connection: &mut SqliteConnection) -> Result<(), sqlx::Error> {
    let started = Instant::now();
    // The first column of the result says whether another connection has blocked the checkpoint.
    while read_pragma(connection, "wal_checkpoint(TRUNCATE)").await? != 0 {
        if started.elapsed() >= MAX_CHECKPOINT_WAIT {
            let problem = "another process, such as a backup, keeps the write-ahead log in use";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, problem).into());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn read_pragma(connection: &mut SqliteConnection, name: &str) -> Result<i64, sqlx::Error> {
    // SQLite evaluates some pragmas when it prepares them, so the statement must not be cached.
    let query = sqlx::query_scalar(AssertSqlSafe(format!("PRAGMA {name}"))).persistent(false);
    query.fetch_one(connection).await
}

async fn to_bytes(connection: &mut SqliteConnection, pages: i64) -> Result<u64, sqlx::Error> {
    Ok(u64::try_from(pages * read_pragma(connection, "page_size").await?).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use sqlx::sqlite::SqliteJournalMode;

    use super::*;

    const VALUE_BYTES: u64 = 2_000_000;

    /// Stores two values and deletes the first, so that the second has to move.
    async fn open_half_empty(options: SqliteConnectOptions) -> SqlitePool {
        let options = options.create_if_missing(true).journal_mode(SqliteJournalMode::Wal);
        let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1);
        let pool = pool.connect_with(options).await.unwrap();
        let statements = format!(
            "CREATE TABLE value (number, bytes);
             INSERT INTO value VALUES (1, randomblob({VALUE_BYTES})), (2, randomblob({VALUE_BYTES}));
             DELETE FROM value WHERE number = 1"
        );
        sqlx::query(AssertSqlSafe(statements)).execute(&pool).await.unwrap();
        pool
    }

    /// Returns the size of the folder's files, in whole values.
    fn count_values(folder: &Path) -> u64 {
        let files = std::fs::read_dir(folder).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() / VALUE_BYTES
    }

    #[tokio::test]
    async fn a_new_database_shrinks_without_a_rewrite() {
        let dir = tempfile::tempdir().unwrap();
        let options = SqliteConnectOptions::new().filename(dir.path().join("a.db"));
        let pool = open_half_empty(vacuum_incrementally_if_new(options)).await;
        assert_eq!(reclaim(&pool).await.unwrap(), 0);
        assert_eq!(count_values(dir.path()), 1);
        assert!(crate::database::is_intact(&pool).await.unwrap());
    }

    #[tokio::test]
    async fn an_older_database_is_rewritten_once_and_only_if_there_is_room() {
        let dir = tempfile::tempdir().unwrap();
        let options = SqliteConnectOptions::new().filename(dir.path().join("a.db"));
        let pool = open_half_empty(options).await;
        assert!(reclaim(&pool).await.unwrap() > VALUE_BYTES * 9 / 10);
        assert!(!rewrite_within(&pool, SPARE_BYTES + VALUE_BYTES).await.unwrap());
        assert_eq!(count_values(dir.path()), 2, "the log is empty, and the file is unchanged");

        assert!(rewrite_within(&pool, SPARE_BYTES + 3 * VALUE_BYTES).await.unwrap());
        assert_eq!(count_values(dir.path()), 1);
        sqlx::query("DELETE FROM value").execute(&pool).await.unwrap();
        assert_eq!(reclaim(&pool).await.unwrap(), 0);
        assert_eq!(count_values(dir.path()), 0);
    }
}
