//! Reads quoted records as RFC 4180 defines them, so that a valid record is read as one row even if its quoted cells
//! contain line breaks.
//!
//! If a quoted cell is not closed properly, or its record has the wrong number of cells, only the line that opens the
//! cell is rejected.

use std::io::{self, Read};
use std::ops::Range;

use super::super::line::{Escape, Line, parse_cells};
use super::super::record::Record;
use super::{MAX_QUOTED_BYTES, RecordReader, RecordStatus, next_line_start};

impl<R: Read> RecordReader<R> {
    /// Reads the record whose first line ends at `end`, and returns the offset of the next record. On entry, `record`
    /// and `first_line` hold the cells and the quoting state of that line, parsed in isolation.
    pub(super) fn read_standard(
        &mut self,
        end: Option<usize>,
        first_line: Line,
        escape: Escape,
        record: &mut Record,
    ) -> io::Result<Result<usize, RecordStatus>> {
        // If the line contains a backslash, parsing it in isolation may have used the wrong escape style.
        let may_continue = first_line.open.is_some() || self.lines.slice(0, end).contains(&b'\\');
        let mut full_record = Record::default();
        if let Some(end) = end.filter(|_| may_continue)
            && let Some(last_line) = self.multiline_record(0..end, escape, &mut full_record)?
            && !self.begins_own_record(last_line.clone(), escape)?
        {
            *record = full_record;
            self.seen_multiline = true;
            let (bytes, line_number) =
                (self.lines.slice(0, Some(last_line.end)), self.lines.number());
            self.quotes.add_valid_multiline_row(bytes, (self.delimiter, self.width), line_number);
            return Ok(Ok(last_line.end + 1));
        }
        Ok(if first_line.open.is_none() {
            Ok(next_line_start(end))
        } else {
            Err(RecordStatus::Unclosed)
        })
    }

    /// Parses a valid record of several lines that begins with the line at `first`, and returns the byte range of its
    /// last line.
    fn multiline_record(
        &mut self,
        first: Range<usize>,
        escape: Escape,
        record: &mut Record,
    ) -> io::Result<Option<Range<usize>>> {
        let (mut line, mut open) = (first.clone(), None);
        loop {
            let text = self.lines.slice(line.start, Some(line.end));
            let parsed = parse_cells(text, self.delimiter, escape, open, record);
            if !parsed.is_proper || parsed.open.is_none() {
                let is_valid = parsed.is_proper && open.is_some() && record.fits(self.width);
                return Ok(is_valid.then_some(line));
            }
            // The line break, including any carriage return, is part of the quoted cell.
            record.add(self.buffered().get(line.start + text.len()..=line.end).unwrap_or_default());
            let start = line.end + 1;
            let end = self.lines.find_line_end(start)?.unwrap_or(self.buffered().len());
            let is_too_large = start - first.start > MAX_QUOTED_BYTES || record.len() >= self.width;
            if is_too_large || start >= self.buffered().len() {
                return Ok(None);
            }
            (line, open) = (start..end, parsed.open);
        }
    }

    /// Returns whether the quotation mark that seems to close a cell on this line in fact opens a cell that begins with
    /// a line break, which means that the earlier opening mark is stray. This is the case if a valid multi-line record
    /// starts at this line and that record's last line could not start a row. In a valid file, the result is always
    /// `false`.
    fn begins_own_record(&mut self, line: Range<usize>, escape: Escape) -> io::Result<bool> {
        let mut scratch = Record::default();
        let Some(last) = self.multiline_record(line, escape, &mut scratch)? else {
            return Ok(false);
        };
        let last = self.lines.slice(last.start, Some(last.end));
        Ok(!parse_cells(last, self.delimiter, escape, None, &mut scratch).is_proper)
    }
}
