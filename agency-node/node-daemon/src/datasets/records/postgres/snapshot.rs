//! A local copy of the rows of the SQL query that defines a PostgreSQL dataset, for callers that read them more than
//! once.
//!
//! The rows are stored in an unnamed temporary file, encrypted with a key that exists only in memory. No other process
//! can read them, and nothing remains after the last reader or the process ends.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use tributary_data::DataError;
use tributary_data::records::{Origin, column_positions};
use tributary_data::source::{Row, Table};
use zeroize::Zeroizing;

use super::reader::RowRequest;
use super::{NAME, Query};

/// Buffer size in bytes at which a chunk is written.
const CHUNK_BYTES: usize = 1 << 20;
/// The length that marks a NULL cell. No real cell has this length, because PostgreSQL limits values to 1 GB.
const NULL: u32 = u32::MAX;

/// A query's rows, to be read any number of times.
#[derive(Debug)]
pub struct SnapshotOrigin(Arc<Snapshot>);

/// A query's rows.
struct Snapshot {
    /// The column names.
    names: Vec<String>,
    /// The chunks, each stored as its byte length, row count, nonce and encrypted cells.
    file: Mutex<File>,
    /// The file's length in bytes.
    bytes: u64,
    key: RandomizedNonceKey,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Snapshot({} bytes)", self.bytes)
    }
}

impl SnapshotOrigin {
    /// Runs the SQL query, and writes all resulting rows to the temporary file.
    ///
    /// # Errors
    /// Fails if the query fails or the temporary file cannot be written.
    pub fn take(mut query: Query) -> Result<Self, DataError> {
        let width = query.names.len();
        let columns = Vec::from_iter(0..width);
        query.request(RowRequest::Columns(columns.clone()), &columns)?;
        let file = tempfile::tempfile().map_err(|e| storage_error(&e))?;
        let mut secret = Zeroizing::new([0; 32]);
        let key = aws_lc_rs::rand::fill(&mut *secret)
            .and_then(|()| RandomizedNonceKey::new(&AES_256_GCM, &*secret));
        let key = key.map_err(|_| {
            DataError::Database("cannot generate an encryption key for a temporary file".into())
        })?;
        let names = std::mem::take(&mut query.names);
        let mut snapshot = Snapshot { names, file: Mutex::new(file), bytes: 0, key };
        let (mut row, mut chunk, mut rows) = (Row::default(), Vec::new(), 0u64);
        while query.next(&mut row)? {
            for at in 0..width {
                let text = row.untrimmed_text(at);
                let length = u32::try_from(text.len()).unwrap_or(NULL);
                // An empty text is treated as NULL.
                chunk.extend(if length == 0 { NULL } else { length }.to_le_bytes());
                chunk.extend(text);
            }
            rows += 1;
            if chunk.len() >= CHUNK_BYTES {
                snapshot.write(&mut chunk, rows).map_err(|e| storage_error(&e))?;
                rows = 0;
            }
        }
        if rows > 0 {
            snapshot.write(&mut chunk, rows).map_err(|e| storage_error(&e))?;
        }
        Ok(Self(Arc::new(snapshot)))
    }
}

impl Origin for SnapshotOrigin {
    fn name(&self) -> &'static str {
        NAME
    }

    fn open(&self, _path: &Path) -> Result<Box<dyn Table>, DataError> {
        let (snapshot, chunk, column_indices) = (self.0.clone(), Vec::new(), Vec::new());
        Ok(Box::new(Rows {
            snapshot,
            next_chunk_offset: 0,
            chunk,
            bytes_read: 0,
            rows_left: 0,
            line: 0,
            column_indices,
        }))
    }

    fn fetch(&self, _path: &Path) -> Result<Option<Arc<dyn Origin>>, DataError> {
        Ok(None)
    }
}

impl Snapshot {
    /// Encrypts a chunk, appends it to the file and clears the buffer.
    fn write(&mut self, chunk: &mut Vec<u8>, rows: u64) -> io::Result<()> {
        let nonce = self.key.seal_in_place_append_tag(Aad::empty(), chunk);
        let nonce = nonce.map_err(|_| io::Error::other("a chunk is too long"))?;
        let file = self.file.get_mut().unwrap_or_else(PoisonError::into_inner);
        let length = chunk.len() as u64;
        file.write_all(&length.to_le_bytes())?;
        file.write_all(&rows.to_le_bytes())?;
        file.write_all(nonce.as_ref())?;
        file.write_all(chunk)?;
        self.bytes += 8 + 8 + NONCE_LEN as u64 + length;
        chunk.clear();
        Ok(())
    }

    /// Decrypts the chunk at an offset, and returns its row count and the next offset.
    fn read(&self, at: u64, chunk: &mut Vec<u8>) -> io::Result<(u64, u64)> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut length, mut rows, mut nonce) = ([0; 8], [0; 8], [0; NONCE_LEN]);
        file.seek(SeekFrom::Start(at))?;
        file.read_exact(&mut length)?;
        file.read_exact(&mut rows)?;
        file.read_exact(&mut nonce)?;
        let length = u64::from_le_bytes(length);
        chunk.clear();
        (&mut *file).take(length).read_to_end(chunk)?;
        let decrypted = self.key.open_in_place(Nonce::from(&nonce), Aad::empty(), chunk);
        let plaintext_len =
            decrypted.map_err(|_| io::Error::other("the file has been modified"))?.len();
        chunk.truncate(plaintext_len);
        Ok((u64::from_le_bytes(rows), at + 8 + 8 + NONCE_LEN as u64 + length))
    }
}

/// The rows of a snapshot as a table.
struct Rows {
    snapshot: Arc<Snapshot>,
    /// File offset of the next chunk.
    next_chunk_offset: u64,
    chunk: Vec<u8>,
    /// Number of bytes of the current chunk that have been read.
    bytes_read: usize,
    /// Number of unread rows in the current chunk.
    rows_left: u64,
    line: u64,
    /// For each selected column, its index among the snapshot's columns.
    column_indices: Vec<usize>,
}

impl Table for Rows {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.column_indices = column_positions(&self.snapshot.names, columns)?;
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if self.rows_left == 0 {
            if self.next_chunk_offset >= self.snapshot.bytes {
                return Ok(false);
            }
            let read = self.snapshot.read(self.next_chunk_offset, &mut self.chunk);
            (self.rows_left, self.next_chunk_offset) = read.map_err(|e| {
                DataError::Database(format!("the temporary file with the rows cannot be read: {e}"))
            })?;
            self.bytes_read = 0;
        }
        self.rows_left -= 1;
        self.line += 1;
        row.start(self.line, self.column_indices.len());
        for column in 0..self.snapshot.names.len() {
            let rest = self.chunk.get(self.bytes_read..).unwrap_or_default();
            let Some((length, rest)) = rest.split_first_chunk() else { break };
            self.bytes_read += length.len();
            let length = u32::from_le_bytes(*length);
            if length == NULL {
                continue;
            }
            let text = rest.get(..length as usize).unwrap_or_default();
            self.bytes_read += text.len();
            let wanted = self
                .column_indices
                .iter()
                .enumerate()
                .filter(|(_, source_index)| **source_index == column);
            wanted.for_each(|(at, _)| row.set_text(at, text));
        }
        Ok(true)
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.snapshot.names.clone())
    }
}

fn storage_error(error: &io::Error) -> DataError {
    DataError::Database(format!(
        "cannot store the query's rows temporarily in {}: {error}. Set TMPDIR to choose another folder for \
         temporary files",
        std::env::temp_dir().display()
    ))
}
