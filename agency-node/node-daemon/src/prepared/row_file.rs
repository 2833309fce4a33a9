//! Prepared rows in an SQLite file, which is written once and never changed.
//!
//! The file stays readable after it has been deleted, for as long as it is open. Each row has a checksum, because SQLite
//! does not notice a damaged value.

use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rusqlite::{Connection, OpenFlags};
use tributary_data::dataset::RowStore;

use super::reserve::Reserve;

/// The work that a crash may lose.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// A file of rows.
pub(super) struct RowFile {
    /// A transaction is always open, which spares each read the file's locks.
    connection: Mutex<Connection>,
    count: usize,
    reserve: Reserve,
    committed_at: Instant,
}

impl RowFile {
    /// Creates a file whose committed rows survive a crash.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        tributary_files::create_new(path, tributary_files::PRIVATE)?;
        Self::connect(path)?.initialise("")
    }

    /// Creates a file without a name, which the system deletes when it is closed or the process ends.
    pub(super) fn create_unnamed(folder: &Path) -> io::Result<Self> {
        let path = tempfile::NamedTempFile::new_in(folder)?.into_temp_path();
        Self::connect(&path)?.initialise("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;")
    }

    /// Opens a file that is not being written.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let mut file = Self::connect(path)?;
        file.execute("BEGIN")?;
        let count =
            file.lock().query_row("SELECT count(*) FROM rows", [], |row| row.get::<_, u32>(0));
        file.count = count.map_err(io::Error::other)? as usize;
        Ok(file)
    }

    fn connect(path: &Path) -> io::Result<Self> {
        // Recovery after a crash needs write access.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        Ok(Self {
            connection: Mutex::new(
                Connection::open_with_flags(path, flags).map_err(io::Error::other)?,
            ),
            count: 0,
            reserve: Reserve::new(path.parent().unwrap_or(path))?,
            committed_at: Instant::now(),
        })
    }

    fn initialise(mut self, settings: &str) -> io::Result<Self> {
        self.reserve.check()?;
        // A text's features take about half a page of the default size, which would leave many pages half empty.
        self.execute(&format!(
            "PRAGMA page_size = 16384; {settings}
             CREATE TABLE rows (id INTEGER PRIMARY KEY, checksum INTEGER NOT NULL, value BLOB NOT NULL);
             BEGIN"
        ))?;
        Ok(self)
    }

    fn execute(&self, statements: &str) -> io::Result<()> {
        self.lock().execute_batch(statements).map_err(io::Error::other)
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RowStore for RowFile {
    fn push(&mut self, row: &[u8]) -> io::Result<()> {
        let values = (self.count as i64, compute_checksum(self.count, row), row);
        self.lock()
            .prepare_cached("INSERT INTO rows VALUES (?, ?, ?)")
            .and_then(|mut insert| insert.execute(values))
            .map_err(io::Error::other)?;
        self.count += 1;
        if self.committed_at.elapsed() >= COMMIT_INTERVAL {
            self.finish()?;
        }
        self.reserve.add(row.len())
    }

    fn finish(&mut self) -> io::Result<()> {
        self.execute("COMMIT; BEGIN")?;
        self.committed_at = Instant::now();
        // The first read looks for a journal by the file's name. Later, that name may belong to another file.
        self.lock().query_row("SELECT max(id) FROM rows", [], |_| Ok(())).map_err(io::Error::other)
    }

    fn row_count(&self) -> usize {
        self.count
    }

    fn read(&self, index: usize) -> io::Result<Vec<u8>> {
        let (checksum, value): (u32, Vec<u8>) = self
            .lock()
            .prepare_cached("SELECT checksum, value FROM rows WHERE id = ?")
            .and_then(|mut select| select.query_row([index as i64], |row| row.try_into()))
            .map_err(io::Error::other)?;
        if checksum != compute_checksum(index, &value) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a row is damaged"));
        }
        Ok(value)
    }
}

fn compute_checksum(index: usize, row: &[u8]) -> u32 {
    crc32fast::hash(row) ^ index as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_stay_readable_after_their_folder_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let unnamed = RowFile::create_unnamed(folder.path()).unwrap();
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
        let mut files = [unnamed, RowFile::create(&folder.path().join("1.db")).unwrap()];
        // The rows exceed SQLite's cache.
        for file in &mut files {
            (0..200).for_each(|row| file.push(&[row; 50_000]).unwrap());
            file.finish().unwrap();
        }
        folder.close().unwrap();
        for file in files {
            assert!((0..200).all(|row| file.read(row.into()).unwrap() == [row; 50_000]));
            assert!(file.read(200).is_err());
        }
    }

    #[test]
    fn a_damaged_row_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("1.db");
        let mut file = RowFile::create(&path).unwrap();
        file.push(b"first")
            .and_then(|()| file.push(b"second"))
            .and_then(|()| file.finish())
            .unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        let at = bytes.windows(5).position(|part| part == b"first").unwrap();
        bytes[at] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        let file = RowFile::open(&path).unwrap();
        assert!(file.read(0).is_err());
        assert_eq!((file.row_count(), file.read(1).unwrap()), (2, b"second".to_vec()));
    }
}
