//! Copies the database for a backup while the daemon runs.

use std::path::Path;

use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};
use tributary_daemon::database;

use super::{Storage, StorageError};

impl Storage {
    /// Writes a consistent copy of the database to a new file and checks the copy's integrity. The jobs' key-epoch
    /// secrets are removed from the copy, because a node restored with them could send a second masked vector for the
    /// same attempt.
    ///
    /// The copy also holds the model states that are kept in files. A state that cannot be read must not prevent a backup
    /// of the budget ledger, so its error is returned in the list.
    ///
    /// # Errors
    /// Fails if `path` already exists or cannot be written, or if the copy fails the integrity check.
    pub async fn snapshot(&self, path: &Path) -> Result<Vec<StorageError>, StorageError> {
        let pin = self.pin_state_files()?;
        database::copy(&self.pool, path).await?;
        // Make SQLite overwrite deleted content, so that the removed secrets do not remain in the file's free space.
        let options = SqliteConnectOptions::new().filename(path).pragma("secure_delete", "on");
        let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await?;
        sqlx::query("UPDATE job SET epoch = NULL").execute(&pool).await?;
        let mut transaction = pool.begin().await?;
        let lost = self.embed_state_files(&mut transaction).await?;
        transaction.commit().await?;
        drop(pin);
        let is_intact = database::is_intact(&pool).await?;
        pool.close().await;
        if is_intact { Ok(lost) } else { Err(StorageError::Corrupt("copy".into())) }
    }

    /// Erases the jobs' key-epoch secrets from a database that is an outdated copy, for the same reason.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn erase_job_keys(&self) -> Result<(), StorageError> {
        sqlx::query("UPDATE job SET epoch = NULL").execute(&self.pool).await?;
        Ok(())
    }
}
