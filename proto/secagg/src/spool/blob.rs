//! A zero-copy concatenation of in-memory buffers and spools (append-only buffers that may be on disk).

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;

use super::{Spool, copy};

/// A byte string made of reference-counted parts, which can be read in ranges.
#[derive(Clone, Default)]
pub struct Blob(Vec<Part>);

#[derive(Clone)]
enum Part {
    Bytes(Bytes),
    Spool(Arc<Spool>),
}

impl Blob {
    /// Appends bytes that are in memory.
    pub fn push_bytes(&mut self, bytes: impl Into<Bytes>) {
        self.0.push(Part::Bytes(bytes.into()));
    }

    /// Appends the bytes of another blob.
    pub fn append(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    /// Number of bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.iter().map(Part::size).sum()
    }

    /// Fills `into` with the bytes from `first` on.
    ///
    /// # Errors
    /// As [`Spool::read`].
    pub fn read(&self, mut first: usize, mut into: &mut [u8]) -> io::Result<()> {
        for part in &self.0 {
            let length = part.size().saturating_sub(first).min(into.len());
            let (destination, remaining) = into.split_at_mut(length);
            match part {
                _ if destination.is_empty() => {}
                Part::Bytes(bytes) => copy(bytes, first, destination)?,
                Part::Spool(spool) => spool.read(first, destination)?,
            }
            (first, into) = (first.saturating_sub(part.size()), remaining);
        }
        if into.is_empty() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Copies all bytes into one vector.
    ///
    /// # Errors
    /// A spool's storage cannot be read or is corrupted.
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.size()];
        self.read(0, &mut bytes)?;
        Ok(bytes)
    }
}

impl From<Spool> for Blob {
    fn from(spool: Spool) -> Self {
        Self(vec![Part::Spool(Arc::new(spool))])
    }
}

impl Part {
    fn size(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Spool(spool) => spool.size(),
        }
    }
}

/// Compares contents. An unreadable blob is not equal to any blob.
impl PartialEq for Blob {
    fn eq(&self, other: &Self) -> bool {
        matches!((self.to_vec(), other.to_vec()), (Ok(own), Ok(other)) if own == other)
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Blob({} bytes)", self.size())
    }
}
