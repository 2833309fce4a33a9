//! A zero-copy fast path for *simple* lines. A simple line is exactly one row, whichever rule is used to recognise
//! multiline quoted cells. Nearly all lines are simple.
//!
//! A simple line has as many cells as the header, not all of them empty, and quotation marks only around whole cells.
//! All other lines are left to [`super::records`].

use super::line::{QUOTE, is_gap_between_texts};

/// Number of bytes that are scanned at once.
const BLOCK: usize = 64;

/// The row format that the fast path expects.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowFormat {
    pub(super) delimiter: u8,
    pub(super) line_end: u8,
    /// Number of cells in a row.
    pub(super) width: usize,
    /// Whether a line counts as simple only if it contains a non-empty quoted cell.
    pub(super) quoted: bool,
}

/// The byte range of a cell, without its quotation marks.
pub(super) type Span = (usize, usize);

/// Calls `row` with the cells of each line of `bytes`. Stops before the first line that is not simple, or after
/// `max_rows` lines. Returns the number of lines and bytes consumed.
#[inline]
pub(super) fn read(
    bytes: &[u8],
    row_format: RowFormat,
    max_rows: usize,
    cells: &mut Vec<Span>,
    mut row: impl FnMut(&[Span]),
) -> (usize, usize) {
    cells.resize(row_format.width, (0, 0));
    let mut scanner = StructuralScanner { bytes, row_format, next: 0, found: 0 };
    let (mut lines, mut start) = (0, 0);
    while lines < max_rows
        && let Some(end) = split_line(&mut scanner, start, cells)
    {
        row(cells);
        (lines, start) = (lines + 1, end);
    }
    (lines, start)
}

/// Splits the line at `start` and returns the start of the next one, or `None` if the line is not simple.
#[inline(always)]
fn split_line(
    scanner: &mut StructuralScanner<'_>,
    mut start: usize,
    cells: &mut [Span],
) -> Option<usize> {
    let StructuralScanner { bytes, row_format, .. } = *scanner;
    let (mut has_quoted_cell, last) = (false, cells.len().checked_sub(1)?);
    for (column, cell) in cells.iter_mut().enumerate() {
        let (mut at, mut byte) = scanner.next()?;
        // A carriage return before the line feed is part of the terminator.
        let end = |at: usize| {
            at - usize::from(column == last && at > start && bytes.get(at - 1) == Some(&b'\r'))
        };
        if byte != QUOTE {
            *cell = (start, end(at));
        } else {
            // The general parser skips spaces before a quotation mark, even if space is the delimiter. Such lines are
            // left to that parser, so that both give the same cells.
            if at != start || row_format.delimiter == b' ' {
                return None;
            }
            let closing = scanner.find_closing_quote()?;
            (at, byte) = scanner.next()?;
            if end(at) != closing + 1 {
                return None;
            }
            *cell = (start + 1, closing);
            let text = bytes.get(start + 1..closing)?;
            // Text such as `","` does not count as a quoted cell, because on a later line of a multiline row it could
            // be the gap between two quoted cells.
            has_quoted_cell |=
                !text.is_empty() && !is_gap_between_texts(text, row_format.delimiter);
        }
        if byte != if column == last { row_format.line_end } else { row_format.delimiter } {
            return None;
        }
        start = at + 1;
    }
    let is_filled = |(from, to): &Span| {
        bytes.get(*from..*to).is_some_and(|cell| !cell.trim_ascii_start().is_empty())
    };
    ((has_quoted_cell || !row_format.quoted) && cells.iter().any(is_filled)).then_some(start)
}

/// A scanner for structural bytes: delimiters, line terminators and quotation marks.
struct StructuralScanner<'a> {
    bytes: &'a [u8],
    row_format: RowFormat,
    /// The offset of the next block. `found` has a bit for each remaining structural byte of the current block.
    next: usize,
    found: u64,
}

impl StructuralScanner<'_> {
    /// Returns the offset and value of the next structural byte.
    #[inline(always)]
    fn next(&mut self) -> Option<(usize, u8)> {
        while self.found == 0 {
            let rest = self.bytes.get(self.next..)?;
            self.found = match rest.first_chunk() {
                Some(block) => structural_mask(block, self.row_format),
                None => structural_mask(
                    &std::array::from_fn(|at| *rest.get(at).unwrap_or(&0)),
                    self.row_format,
                ),
            };
            self.next += BLOCK;
        }
        let at = self.next - BLOCK + self.found.trailing_zeros() as usize;
        // Clear the lowest set bit.
        self.found &= self.found - 1;
        Some((at, *self.bytes.get(at)?))
    }

    /// Returns the offset of the next quotation mark, if it is on this line.
    #[inline(always)]
    fn find_closing_quote(&mut self) -> Option<usize> {
        loop {
            match self.next()? {
                (at, QUOTE) => return Some(at),
                (_, byte) if byte == self.row_format.line_end => return None,
                _ => {}
            }
        }
    }
}

/// Returns a bit mask of the block's structural bytes.
#[inline(never)]
fn structural_mask(block: &[u8; BLOCK], RowFormat { delimiter, line_end, .. }: RowFormat) -> u64 {
    /// Multiplying by this constant gathers the lowest bits of eight bytes into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut flags = [0; BLOCK];
    for (flag, byte) in flags.iter_mut().zip(block) {
        *flag = u8::from((*byte == delimiter) | (*byte == line_end) | (*byte == QUOTE));
    }
    let words = flags.as_chunks().0.iter().rev();
    words.fold(0, |found, word| found << 8 | u64::from_le_bytes(*word).wrapping_mul(GATHER) >> 56)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str, quoted: bool) -> Vec<String> {
        let (row_format, mut rows) =
            (RowFormat { delimiter: b',', line_end: b'\n', width: 2, quoted }, vec![]);
        read(text.as_bytes(), row_format, 9, &mut Vec::new(), |cells| {
            rows.push(cells.iter().map(|(a, b)| &text[*a..*b]).collect::<Vec<_>>().join("|"));
        });
        rows
    }

    #[test]
    fn fast_path_stops_at_the_first_non_simple_line() {
        let long = "x".repeat(150);
        let text = format!("a,1\n\"b, c\",\r\n,\"\t3\"\r\n{long}, 4\n");
        assert_eq!(rows(&text, false), ["a|1", "b, c|", "|\t3", &format!("{long}| 4")]);
        for other in ["a", "a,1,", " ,\"\"", "\"a\"\"b\",1", " \"a\",1", "\"a\"b,1", "1,\"a\nb\""] {
            assert_eq!(rows(&format!("a,1\n{other}\nb,2\n"), false), ["a|1"], "{other}");
        }
        assert_eq!(
            rows("a,1\nb,2", false),
            ["a|1"],
            "an unterminated line may continue in the next buffer"
        );
        assert_eq!(rows("\"a\",1\n\"\",2\n", true), ["a|1"]);
    }
}
