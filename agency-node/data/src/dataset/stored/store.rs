//! The interface to a sequence of prepared rows, and its implementation in memory. A node supplies one on disk.

use std::io;

/// Rows per chunk in memory. Growing copies only the last chunk.
const ROWS_PER_CHUNK: usize = 1024;

/// Rows of bytes that are appended once, and then read by their index. They are as sensitive as their source.
pub trait RowStore: Send + Sync {
    /// Appends a row, which can be read at once.
    ///
    /// # Errors
    /// If the row cannot be written.
    fn push(&mut self, row: &[u8]) -> io::Result<()>;

    /// Ends the writing.
    ///
    /// # Errors
    /// If the last rows cannot be written.
    fn finish(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Returns the number of rows.
    fn row_count(&self) -> usize;

    /// Returns a row as it was written.
    ///
    /// # Errors
    /// If the row is missing, unreadable or damaged.
    fn read(&self, index: usize) -> io::Result<Vec<u8>>;
}

/// Creates an empty store.
pub type StoreFactory<'a> = &'a dyn Fn() -> io::Result<Box<dyn RowStore>>;

/// Rows in main memory.
#[derive(Default)]
pub struct MemoryRows {
    chunks: Vec<Chunk>,
    count: usize,
}

struct Chunk {
    bytes: Vec<u8>,
    /// The offset of each row, followed by the length of `bytes`.
    starts: Vec<usize>,
}

impl RowStore for MemoryRows {
    fn push(&mut self, row: &[u8]) -> io::Result<()> {
        if self.count.is_multiple_of(ROWS_PER_CHUNK) {
            self.finish()?;
            self.chunks.push(Chunk { bytes: Vec::new(), starts: vec![0] });
        }
        let chunk = &mut self.chunks[self.count / ROWS_PER_CHUNK];
        chunk.bytes.extend_from_slice(row);
        chunk.starts.push(chunk.bytes.len());
        self.count += 1;
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        if let Some(chunk) = self.chunks.last_mut() {
            chunk.bytes.shrink_to_fit();
            chunk.starts.shrink_to_fit();
        }
        Ok(())
    }

    fn row_count(&self) -> usize {
        self.count
    }

    fn read(&self, index: usize) -> io::Result<Vec<u8>> {
        if index >= self.count {
            return Err(io::ErrorKind::NotFound.into());
        }
        let (chunk, at) = (&self.chunks[index / ROWS_PER_CHUNK], index % ROWS_PER_CHUNK);
        Ok(chunk.bytes[chunk.starts[at]..chunk.starts[at + 1]].to_vec())
    }
}
