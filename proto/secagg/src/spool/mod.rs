//! Append-only storage for large values that need not stay in memory. The caller supplies the storage medium, so this
//! module opens no files.

mod blob;

use std::fmt;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

pub use blob::Blob;

/// Scratch space for large values, in memory by default. No secret is written to it.
#[derive(Clone, Default)]
pub struct Scratch {
    open: Option<Arc<OpenMedium>>,
    min_bytes: usize,
}

type OpenMedium = dyn Fn() -> io::Result<Box<dyn Medium>> + Send + Sync;

trait Medium: Read + Write + Seek + Send {}

impl<M: Read + Write + Seek + Send> Medium for M {}

impl Scratch {
    /// Creates scratch space that writes each value of at least `min_bytes` bytes to its own medium from `open`, such
    /// as a temporary file, overwriting any existing content of the medium. If opening or writing fails, the value
    /// stays in memory.
    pub fn new<M: Read + Write + Seek + Send + 'static>(
        min_bytes: usize,
        open: impl Fn() -> io::Result<M> + Send + Sync + 'static,
    ) -> Self {
        let boxed = move || open().map(|medium| Box::new(medium) as Box<dyn Medium>);
        Self { open: Some(Arc::new(boxed)), min_bytes }
    }

    /// An empty spool for a value that will have `expected` bytes.
    #[must_use]
    pub fn spool(&self, expected: usize) -> Spool {
        self.spool_among(expected, 1)
    }

    /// An empty spool for one of `count` values of `expected` bytes each. Together, those that stay in memory take no more of it
    /// than the default number of uploads can.
    pub(crate) fn spool_among(&self, expected: usize, count: usize) -> Spool {
        let share = expected.saturating_mul(count) / crate::DEFAULT_UPLOADS.get();
        let open = self.open.as_ref().filter(|_| expected.max(share) >= self.min_bytes);
        let medium = open.and_then(|open| open().ok()).map(Mutex::new);
        Spool { medium, written: Vec::new(), memory_tail: Vec::new(), expected_bytes: expected }
    }
}

impl fmt::Debug for Scratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.open {
            Some(_) => write!(f, "Scratch(spills values of at least {} bytes)", self.min_bytes),
            None => f.write_str("Scratch(memory)"),
        }
    }
}

/// An append-only byte buffer with random read access.
pub struct Spool {
    medium: Option<Mutex<Box<dyn Medium>>>,
    /// The range and checksum of the bytes that each call to `push` wrote to the medium. The checksum detects a write
    /// that the operating system accepted into its cache but then silently failed to store.
    written: Vec<(Range<usize>, u64)>,
    /// The in-memory tail: all bytes since the first failed write to the medium, or the whole value if there is no
    /// medium.
    memory_tail: Vec<u8>,
    expected_bytes: usize,
}

impl Spool {
    /// Appends bytes. If writing to the medium fails, as on a full disk, these and all later bytes are kept in memory.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.memory_tail.is_empty() {
            let start = self.bytes_on_medium();
            if self.access_at(start, |medium| medium.write_all(bytes)).is_ok() {
                return self.written.push((start..start + bytes.len(), checksum(bytes)));
            }
            self.memory_tail.reserve_exact(self.expected_bytes.saturating_sub(start));
        }
        self.memory_tail.extend_from_slice(bytes);
    }

    /// Number of bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes_on_medium() + self.memory_tail.len()
    }

    /// Fills `into` with the bytes that start at offset `first`.
    ///
    /// # Errors
    /// If the medium fails or returns corrupted bytes, or the range is out of bounds.
    pub fn read(&self, mut first: usize, mut into: &mut [u8]) -> io::Result<()> {
        let preceding_segments = self.written.partition_point(|(range, _)| range.end <= first);
        for (range, expected_checksum) in self.written.iter().skip(preceding_segments) {
            if into.is_empty() {
                return Ok(());
            }
            let (destination, remaining) = into.split_at_mut(into.len().min(range.end - first));
            if destination.len() == range.len() {
                self.read_segment(range.start, *expected_checksum, destination)?;
            } else {
                let mut segment = vec![0; range.len()];
                self.read_segment(range.start, *expected_checksum, &mut segment)?;
                copy(&segment, first - range.start, destination)?;
            }
            (first, into) = (range.end, remaining);
        }
        copy(&self.memory_tail, first.saturating_sub(self.bytes_on_medium()), into)
    }

    fn read_segment(
        &self,
        start: usize,
        expected_checksum: u64,
        into: &mut [u8],
    ) -> io::Result<()> {
        self.access_at(start, |medium| medium.read_exact(into))?;
        let mismatch_error = || {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "the bytes read back differ from those written",
            )
        };
        if checksum(into) == expected_checksum { Ok(()) } else { Err(mismatch_error()) }
    }

    fn bytes_on_medium(&self) -> usize {
        self.written.last().map_or(0, |(range, _)| range.end)
    }

    fn access_at(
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

/// A non-cryptographic checksum against accidental corruption. It detects any change that is confined to one 64-bit
/// word, and uses four independent accumulators for speed.
fn checksum(bytes: &[u8]) -> u64 {
    // The multiplier, 2^64 divided by the golden ratio, is odd, so that each step is invertible.
    let mix =
        |sum: u64, word: u64| (sum ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    let (blocks, rest) = bytes.as_chunks::<32>();
    let mut accumulators = [1, 2, 3, 4];
    for block in blocks {
        for (accumulator, word) in accumulators.iter_mut().zip(block.as_chunks().0) {
            *accumulator = mix(*accumulator, u64::from_le_bytes(*word));
        }
    }
    accumulators.into_iter().chain(rest.iter().map(|byte| u64::from(*byte))).fold(0, mix)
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

    /// Returns scratch space whose media contain stale data and have a capacity of `capacity` bytes.
    fn scratch_with_capacity(min_bytes: usize, capacity: usize) -> Scratch {
        Scratch::new(min_bytes, move || Ok(Cursor::new(vec![0xee_u8; capacity].into_boxed_slice())))
    }

    proptest! {
        #[test]
        fn any_range_reads_back_at_any_medium_capacity(
            pushes in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..9), 0..6),
            capacity in 0usize..50,
            (first, length) in (0usize..60, 1usize..60),
        ) {
            let mut spool = scratch_with_capacity(0, capacity).spool(20);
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
    fn read_detects_any_corrupted_byte() {
        for place in 0..140 {
            let mut spool = scratch_with_capacity(0, 140).spool(140);
            (0..2).for_each(|_| spool.push(&[0; 70]));
            spool.access_at(place, |medium| medium.write_all(&[128])).unwrap();
            for (first, length) in [(0, 140), (place, 1)] {
                let error = spool.read(first, &mut vec![0; length]).unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{place}");
            }
        }
    }

    #[test]
    fn only_large_values_spill_and_only_to_a_working_medium() {
        let in_memory = |scratch: &Scratch, length| {
            let mut spool = scratch.spool(length);
            spool.push(&vec![7; length]);
            spool.memory_tail.len()
        };
        assert_eq!([9, 10].map(|length| in_memory(&scratch_with_capacity(10, 99), length)), [9, 0]);
        let broken = Scratch::new(0, || Err::<Cursor<Vec<u8>>, _>(io::Error::other("no file")));
        assert_eq!([broken, Scratch::default()].map(|scratch| in_memory(&scratch, 10)), [10, 10]);
    }
}
