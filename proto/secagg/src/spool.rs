//! Long runs of bytes that are written once and need not stay in memory. Where they lie is passed in, as
//! randomness is: this module opens nothing itself, and knows nothing of what the bytes mean.

use std::fmt;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

/// Room for long values: by default memory. It is given no secret.
#[derive(Clone, Default)]
pub struct Scratch {
    open: Option<Arc<Open>>,
    least: usize,
}

type Open = dyn Fn() -> io::Result<Box<dyn Medium>> + Send + Sync;

trait Medium: Read + Write + Seek + Send {}

impl<M: Read + Write + Seek + Send> Medium for M {}

impl Scratch {
    /// Every value of at least `least` bytes goes to a medium of its own from `open`, such as a temporary file,
    /// over whatever that holds. What cannot be opened or written stays in memory.
    pub fn new<M: Read + Write + Seek + Send + 'static>(
        least: usize,
        open: impl Fn() -> io::Result<M> + Send + Sync + 'static,
    ) -> Self {
        let boxed = move || open().map(|medium| Box::new(medium) as Box<dyn Medium>);
        Self { open: Some(Arc::new(boxed)), least }
    }

    /// An empty spool for a value that will have `expected` bytes.
    #[must_use]
    pub fn spool(&self, expected: usize) -> Spool {
        let open = self.open.as_ref().filter(|_| expected >= self.least);
        let medium = open.and_then(|open| open().ok()).map(Mutex::new);
        Spool { medium, on_medium: 0, rest: Vec::new(), expected }
    }
}

impl fmt::Debug for Scratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.open {
            Some(_) => write!(f, "Scratch(from {} bytes on)", self.least),
            None => f.write_str("Scratch(memory)"),
        }
    }
}

/// Bytes that grow at their end and are read anywhere.
pub struct Spool {
    medium: Option<Mutex<Box<dyn Medium>>>,
    on_medium: usize,
    /// All from the first bytes on that the medium did not take.
    rest: Vec<u8>,
    expected: usize,
}

impl Spool {
    /// Appends bytes. A full disk costs memory, and never the bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.rest.is_empty() {
            if self.at(self.on_medium, |medium| medium.write_all(bytes)).is_ok() {
                self.on_medium += bytes.len();
                return;
            }
            self.rest.reserve_exact(self.expected.saturating_sub(self.on_medium));
        }
        self.rest.extend_from_slice(bytes);
    }

    /// Number of bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.on_medium + self.rest.len()
    }

    /// Fills `into` with the bytes from `first` on.
    ///
    /// # Errors
    /// From the medium, or if there are not that many.
    pub fn read(&self, first: usize, into: &mut [u8]) -> io::Result<()> {
        let far = self.on_medium.saturating_sub(first).min(into.len());
        let (far, near) = into.split_at_mut(far);
        if !far.is_empty() {
            self.at(first, |medium| medium.read_exact(far))?;
        }
        copy(&self.rest, first.saturating_sub(self.on_medium), near)
    }

    fn at(
        &self,
        position: usize,
        access: impl FnOnce(&mut dyn Medium) -> io::Result<()>,
    ) -> io::Result<()> {
        let medium = self.medium.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let mut medium = medium.lock().unwrap_or_else(PoisonError::into_inner);
        medium.seek(SeekFrom::Start(position as u64))?;
        access(medium.as_mut())
    }
}

/// One value made of parts that it shares with others, to be read piece by piece.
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

    /// Appends the bytes of another.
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
            let here = part.size().saturating_sub(first).min(into.len());
            let (here, further) = into.split_at_mut(here);
            match part {
                _ if here.is_empty() => {}
                Part::Bytes(bytes) => copy(bytes, first, here)?,
                Part::Spool(spool) => spool.read(first, here)?,
            }
            (first, into) = (first.saturating_sub(part.size()), further);
        }
        if into.is_empty() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// All bytes at once.
    ///
    /// # Errors
    /// From a medium.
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

/// By their bytes; what cannot be read equals nothing.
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

fn copy(from: &[u8], first: usize, into: &mut [u8]) -> io::Result<()> {
    let from = from.get(first..).and_then(|from| from.get(..into.len()));
    into.copy_from_slice(from.ok_or(io::ErrorKind::UnexpectedEof)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;

    use super::*;

    /// Media that hold something else and are full after so many bytes.
    fn with_room(least: usize, room: usize) -> Scratch {
        Scratch::new(least, move || Ok(Cursor::new(vec![0xee_u8; room].into_boxed_slice())))
    }

    proptest! {
        #[test]
        fn any_range_comes_back_wherever_the_medium_is_full(
            pushes in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..9), 0..6),
            room in 0usize..50,
            (first, length) in (0usize..60, 1usize..60),
        ) {
            let mut spool = with_room(0, room).spool(20);
            pushes.iter().for_each(|bytes| spool.push(bytes));
            let (spool, mut blob) = (Blob::from(spool), Blob::default());
            blob.push_bytes(vec![1, 2, 3]);
            blob.append(&spool);
            blob.push_bytes(Vec::new());
            blob.append(&spool);
            let all = [vec![1, 2, 3], pushes.concat(), pushes.concat()].concat();
            prop_assert_eq!(&blob.to_vec().unwrap(), &all);
            let mut found = vec![0; length];
            let read = blob.read(first, &mut found).ok().map(|()| found.as_slice());
            prop_assert_eq!(read, all.get(first..first + length));
        }
    }

    #[test]
    fn only_long_values_leave_memory_and_only_if_there_is_a_medium() {
        let in_memory = |scratch: &Scratch, length| {
            let mut spool = scratch.spool(length);
            spool.push(&vec![7; length]);
            spool.rest.len()
        };
        assert_eq!([9, 10].map(|length| in_memory(&with_room(10, 99), length)), [9, 0]);
        let broken = Scratch::new(0, || Err::<Cursor<Vec<u8>>, _>(io::Error::other("no file")));
        assert_eq!([broken, Scratch::default()].map(|scratch| in_memory(&scratch, 10)), [10, 10]);
    }
}
