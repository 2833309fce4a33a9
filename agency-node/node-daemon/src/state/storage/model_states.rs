//! Stores the model states of jobs: a large one in a file beside the database, and a small one in the database.
//!
//! A backup, and a database of an earlier release, hold large states in the database too. [`files`] explains the order
//! of syncs, commits and deletions. The files' names begin with the database's, so that `node.db*` moves them with it.
//! They continue with the database's own tag, so that a restored database never deletes the files of one that was set aside.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use sqlx::sqlite::SqliteConnection;
use tributary_daemon::data_dir::disk;
use tributary_daemon::database::{files, pieces};
use tributary_files::{if_exists, sync_folder};
use tributary_job::EncodedState;

use super::{START, STATE, Storage, StorageError, read_chunked};

/// The start of every state file's name.
const PREFIX: &str = "node.db-state-";

/// A synced file with a model state.
#[derive(Debug)]
pub(super) struct StateFile {
    name: String,
    /// The CRC-32, which detects damage. The state's certificate has its cryptographic hash.
    checksum: u32,
}

impl Storage {
    /// Deletes the state files that no job refers to: superseded ones, and those that a crash has left. While another
    /// command reads states, they remain for a later call. A failure is only logged, because it loses nothing.
    pub async fn sweep_state_files(&self) {
        if let Err(error) = self.delete_unreferenced_files().await {
            tracing::warn!("superseded model states cannot be deleted yet: {error}");
        }
    }

    /// Keeps all state files from being deleted.
    pub(super) fn pin_state_files(&self) -> Result<files::Pin, StorageError> {
        Ok(files::Pin::new(&self.data_dir).map_err(sqlx::Error::Io)?)
    }

    /// Writes a large state durably to a new file, and returns `None` for a small one. The caller must hold a pin until
    /// it has committed the result of [`replace`].
    pub(super) async fn write_state_file(
        &self,
        state: &EncodedState,
    ) -> Result<Option<StateFile>, StorageError> {
        let bytes = state.size();
        if bytes < self.min_file_bytes {
            return Ok(None);
        }
        let prefix = self.claim_file_prefix().await?;
        let (folder, state) = (self.data_dir.clone(), state.clone());
        run_blocking(move || StateFile::create(&folder, &prefix, &state)).await.map(Some).map_err(
            |error| StorageError::StateNotWritten { folder: self.data_dir.clone(), bytes, error },
        )
    }

    /// Reads a state, given the content of its column. The caller must have taken a pin before its transaction.
    pub(super) async fn read_state(
        &self,
        connection: &mut SqliteConnection,
        (job, what): (&str, &str),
        column: Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let select = "SELECT name, checksum FROM state_file WHERE job = ? AND what = ?";
        let file = sqlx::query_as(select).bind(job).bind(what).fetch_optional(&mut *connection);
        let Some((name, checksum)) = file.await? else {
            return Ok(read_chunked(connection, (job, what), column).await?);
        };
        let file = StateFile { name, checksum };
        let (path, folder) = (self.data_dir.join(&file.name), self.data_dir.clone());
        let state = run_blocking(move || file.read(&folder)).await;
        state.map(Some).map_err(|error| StorageError::StateLost {
            job: job.to_owned(),
            path,
            error,
        })
    }

    /// Moves the states that a copy of the database refers to into that copy. Returns an error for each state that
    /// cannot be read; the copy then reports that state as missing.
    pub(super) async fn embed_state_files(
        &self,
        copy: &mut SqliteConnection,
    ) -> Result<Vec<StorageError>, StorageError> {
        let select = sqlx::query_as::<_, (String, String)>("SELECT job, what FROM state_file");
        let mut lost = Vec::new();
        for (job, what) in select.fetch_all(&mut *copy).await? {
            match self.read_state(copy, (&job, &what), None).await {
                Ok(state) => {
                    let key = (job.as_str(), what.as_str());
                    set(copy, key, &state.unwrap_or_default(), self.chunk_bytes).await?;
                }
                Err(error @ StorageError::StateLost { .. }) => lost.push(error),
                Err(error) => return Err(error),
            }
        }
        sqlx::query("DELETE FROM state_file_tag").execute(copy).await?;
        Ok(lost)
    }

    /// Returns the start of the names of this database's state files, or `None` if it has never had one.
    async fn file_prefix(&self) -> Result<Option<String>, sqlx::Error> {
        let select = sqlx::query_scalar::<_, String>("SELECT tag FROM state_file_tag");
        Ok(select.fetch_optional(&self.pool).await?.map(|tag| format!("{PREFIX}{tag}-")))
    }

    /// As [`Storage::file_prefix`], choosing a tag if necessary.
    async fn claim_file_prefix(&self) -> Result<String, sqlx::Error> {
        if let Some(prefix) = self.file_prefix().await? {
            return Ok(prefix);
        }
        let insert = "INSERT OR IGNORE INTO state_file_tag VALUES (1, lower(hex(randomblob(4))))";
        sqlx::query(insert).execute(&self.pool).await?;
        self.file_prefix().await?.ok_or(sqlx::Error::RowNotFound)
    }

    async fn delete_unreferenced_files(&self) -> Result<(), sqlx::Error> {
        let Some(prefix) = self.file_prefix().await? else { return Ok(()) };
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.data_dir)? {
            let name = entry?.file_name().into_string().ok();
            names.extend(name.filter(|name| StateFile::is_name(name, &prefix)));
        }
        if names.is_empty() || !files::is_unpinned(&self.data_dir)? {
            return Ok(());
        }
        let referenced: Vec<String> =
            sqlx::query_scalar("SELECT name FROM state_file").fetch_all(&self.pool).await?;
        names.retain(|name| !referenced.contains(name));
        if names.is_empty() || !files::is_unpinned(&self.data_dir)? {
            return Ok(());
        }
        let paths: Vec<PathBuf> = names.iter().map(|name| self.data_dir.join(name)).collect();
        let delete = |path: &PathBuf| if_exists(fs::remove_file(path)).map(drop);
        Ok(run_blocking(move || paths.iter().try_for_each(delete)).await?)
    }
}

/// Replaces a job's certified or initial state. `file` is the result of [`Storage::write_state_file`].
pub(super) async fn replace(
    connection: &mut SqliteConnection,
    (job, what): (&str, &str),
    (state, file): (&EncodedState, Option<&StateFile>),
    chunk_bytes: usize,
) -> Result<(), sqlx::Error> {
    let Some(StateFile { name, checksum }) = file else {
        return set(connection, (job, what), &state.to_vec(), chunk_bytes).await;
    };
    set(connection, (job, what), &[], chunk_bytes).await?;
    let insert = "INSERT INTO state_file (job, what, name, checksum) VALUES (?, ?, ?, ?)";
    let insert = sqlx::query(insert).bind(job).bind(what).bind(name).bind(checksum);
    insert.execute(connection).await.map(drop)
}

/// Deletes a job's initial state, except for its column, which the caller clears.
pub(super) async fn delete_start(
    connection: &mut SqliteConnection,
    job: &str,
) -> Result<(), sqlx::Error> {
    pieces::delete(connection, (job, START)).await?;
    forget_file(connection, (job, START)).await
}

/// Replaces a state by bytes in the database.
async fn set(
    connection: &mut SqliteConnection,
    (job, what): (&str, &str),
    bytes: &[u8],
    chunk_bytes: usize,
) -> Result<(), sqlx::Error> {
    forget_file(connection, (job, what)).await?;
    let first = pieces::write(connection, (job, what), bytes, chunk_bytes).await?;
    let update = if what == STATE {
        "UPDATE job SET state = ? WHERE hash = ?"
    } else {
        "UPDATE job SET start = ? WHERE hash = ?"
    };
    sqlx::query(update).bind(first).bind(job).execute(connection).await.map(drop)
}

async fn forget_file(
    connection: &mut SqliteConnection,
    (job, what): (&str, &str),
) -> Result<(), sqlx::Error> {
    let delete = sqlx::query("DELETE FROM state_file WHERE job = ? AND what = ?");
    delete.bind(job).bind(what).execute(connection).await.map(drop)
}

impl StateFile {
    fn create(folder: &Path, prefix: &str, state: &EncodedState) -> io::Result<Self> {
        disk::require_room(&File::open(folder)?, state.size() as u64)?;
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random)
            .map_err(|_| io::Error::other("the random number generator failed"))?;
        let name = format!("{prefix}{}", hex::encode(random));
        let mut checksum = crc32fast::Hasher::new();
        files::create(&folder.join(&name), |file| {
            let mut result = Ok(());
            state.write(&mut |chunk| {
                if result.is_ok() {
                    checksum.update(chunk);
                    result = file.write_all(chunk);
                }
            });
            result
        })?;
        sync_folder(folder)?;
        Ok(Self { name, checksum: checksum.finalize() })
    }

    fn read(&self, folder: &Path) -> io::Result<Vec<u8>> {
        let damaged = |problem| io::Error::new(ErrorKind::InvalidData, problem);
        let bytes = if_exists(fs::read(folder.join(&self.name)))?;
        let bytes = bytes.ok_or_else(|| damaged("the file is missing"))?;
        if crc32fast::hash(&bytes) != self.checksum {
            return Err(damaged("the file is damaged"));
        }
        Ok(bytes)
    }

    /// Whether [`StateFile::create`] can have given a file this name. An administrator's copy with a suffix is kept.
    fn is_name(name: &str, prefix: &str) -> bool {
        name.strip_prefix(prefix).is_some_and(|random| hex::decode(random).is_ok())
    }
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
