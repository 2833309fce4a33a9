//! A buffered line reader with lookahead for CSV files. It does not interpret cells or quotation marks.

use std::io::{self, Read};

use memchr::{memchr, memchr_iter, memchr2};

/// Bytes that are read at a time.
pub(super) const CHUNK: usize = 1 << 18;

/// Maximum line length in bytes. The remainder of a longer line is treated as the next line.
pub(super) const MAX_LINE_BYTES: usize = 64 << 20;

/// A line reader. Its methods take and return byte offsets relative to the start of the next line.
pub(super) struct Lines<R> {
    source: R,
    buffer: Vec<u8>,
    /// The offset of the next line in `buffer`.
    at: usize,
    /// Whether `source` has been read to its end. `buffer` may still hold unconsumed lines.
    ended: bool,
    /// The number of the next line, 1-based.
    number: u64,
    /// The line terminator: a line feed, or a carriage return in files whose lines end with a carriage return and no
    /// line feed.
    line_end: u8,
}

impl<R: Read> Lines<R> {
    /// Creates a reader, and detects the line terminator from the first chunk of input.
    ///
    /// # Errors
    /// If reading the source fails.
    pub(super) fn new(source: R) -> io::Result<Self> {
        let buffer = Vec::with_capacity(2 * CHUNK);
        let mut lines = Self { source, buffer, at: 0, ended: false, number: 1, line_end: b'\n' };
        lines.fill()?;
        // Assume that all lines have the same terminator as the first.
        let first = memchr2(b'\n', b'\r', &lines.buffer);
        let first = first.and_then(|at| lines.buffer.get(at..));
        if matches!(first, Some([b'\r', next, ..]) if *next != b'\n') {
            lines.line_end = b'\r';
        }
        Ok(lines)
    }

    /// Returns the buffered bytes from the next line on.
    pub(super) fn buffered(&self) -> &[u8] {
        self.buffer.get(self.at..).unwrap_or_default()
    }

    /// Iterates over the buffered lines, without their terminators.
    pub(super) fn buffered_lines(&self) -> impl Iterator<Item = &[u8]> {
        self.buffered().split(|byte| *byte == self.line_end).map(<[u8]>::trim_ascii_end)
    }

    /// Number of the next line, 1-based.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Returns the line terminator.
    pub(super) fn line_end(&self) -> u8 {
        self.line_end
    }

    /// Returns whether all input has been consumed.
    pub(super) fn is_exhausted(&mut self) -> io::Result<bool> {
        Ok(self.buffered().is_empty() && !self.fill()?)
    }

    /// Returns the line from offset `from` to `end`, or to the end of the source, without its terminator.
    pub(super) fn slice(&self, from: usize, end: Option<usize>) -> &[u8] {
        let ahead = self.buffered();
        let line = ahead.get(from..end.unwrap_or(ahead.len())).unwrap_or_default();
        line.strip_suffix(b"\r").unwrap_or(line)
    }

    /// Finds the end of the line that contains offset `from`. Returns `None` if the source ends first or the line is
    /// too long.
    pub(super) fn find_line_end(&mut self, from: usize) -> io::Result<Option<usize>> {
        self.find(from, memchr)
    }

    /// Finds the end of the next line or the first occurrence of `byte`, whichever comes first.
    pub(super) fn find_line_end_or(&mut self, byte: u8) -> io::Result<Option<usize>> {
        self.find(0, |line_end, bytes| memchr2(byte, line_end, bytes))
    }

    /// Returns the first offset from `from` on that `search` finds, reading more input as needed.
    fn find(
        &mut self,
        from: usize,
        search: impl Fn(u8, &[u8]) -> Option<usize>,
    ) -> io::Result<Option<usize>> {
        let mut searched = from;
        loop {
            let ahead = self.buffered().get(searched..).unwrap_or_default();
            if let Some(found) = search(self.line_end, ahead) {
                return Ok(Some(searched + found));
            }
            searched = self.buffered().len().max(from);
            if searched - from > MAX_LINE_BYTES || !self.fill()? {
                return Ok(None);
            }
        }
    }

    /// Advances by `bytes` bytes.
    pub(super) fn consume(&mut self, bytes: usize) {
        let passed = self.buffered();
        let passed = passed.get(..bytes).unwrap_or(passed);
        let (lines, length) = (memchr_iter(self.line_end, passed).count(), passed.len());
        self.number += lines as u64;
        self.at += length;
    }

    /// Reads another chunk. Returns `false` at the end of the source.
    fn fill(&mut self) -> io::Result<bool> {
        if self.ended {
            return Ok(false);
        }
        if self.at > 0 {
            self.buffer.drain(..self.at);
            self.at = 0;
        }
        let read = (&mut self.source).take(CHUNK as u64).read_to_end(&mut self.buffer)?;
        self.ended = read == 0;
        Ok(read > 0)
    }
}
