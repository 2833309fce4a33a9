//! Parses a single CSV line into cells, and reports whether a quoted cell is still open at its end.
//!
//! Parsing never looks at other lines. Quotation marks within a cell are doubled, or escaped with a backslash as in
//! Spark and MySQL. The style is inferred from the line itself.

use memchr::{memchr, memchr2, memmem};

use super::record::Record;

/// A quotation mark.
pub(super) const QUOTE: u8 = b'"';

/// The escape style for a quotation mark within a quoted cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Escape {
    /// The mark is doubled.
    Doubled,
    /// The mark is doubled or preceded by a backslash.
    Backslash,
}

/// The content that directly follows an opening quotation mark on its line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterQuote {
    /// Ordinary text.
    Text,
    /// The delimiter.
    Separator,
    /// The end of the line.
    LineEnd,
}

/// The quoting properties of a parsed line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Line {
    /// What follows the opening quotation mark of the cell that the line leaves open, or `None` if it leaves no cell
    /// open.
    pub(super) open: Option<AfterQuote>,
    /// Whether all quotation marks are in valid positions.
    pub(super) is_proper: bool,
    /// Whether there is text between a closing quotation mark and the next delimiter.
    pub(super) has_trailing_text: bool,
    /// Whether a quoted cell opens and closes on this line. A cell does not count if it is empty, holds only quotation
    /// marks, or [begins and ends with the delimiter](is_gap_between_texts).
    pub(super) has_quoted_cell: bool,
    /// Whether some cell that counts for `has_quoted_cell` contains no delimiter, no quotation mark and no leading or
    /// trailing white space, and so would not have needed quoting.
    pub(super) quotes_needlessly: bool,
}

/// Parses the first line of a row in a table of `width` columns, and infers its escape style. `width` is 0 for the
/// header, because the number of columns is not known yet.
pub(super) fn parse_first_line(
    line: &[u8],
    delimiter: u8,
    width: usize,
    record: &mut Record,
) -> (Line, Escape) {
    record.clear();
    let doubled = parse_cells(line, delimiter, Escape::Doubled, None, record);
    let doubled_is_row = doubled.open.is_none() && record.fits(width);
    if (doubled.is_proper && (doubled_is_row || width == 0))
        || memmem::find(line, b"\\\"").is_none()
    {
        return (doubled, Escape::Doubled);
    }
    let mut backslash_record = Record::default();
    let escaped = parse_cells(line, delimiter, Escape::Backslash, None, &mut backslash_record);
    let escaped_is_row = escaped.open.is_none() && backslash_record.fits(width);
    let is_better = escaped_is_row || (escaped.open.is_some() && !doubled.is_proper);
    if escaped.is_proper && is_better {
        *record = backslash_record;
        return (escaped, Escape::Backslash);
    }
    (doubled, Escape::Doubled)
}

/// Appends a line's cells to a record. `within` is the previous line's `open` state if this line continues a quoted
/// cell.
pub(super) fn parse_cells(
    line: &[u8],
    delimiter: u8,
    escape: Escape,
    within: Option<AfterQuote>,
    record: &mut Record,
) -> Line {
    let (mut at, mut open) = (0, within);
    let mut found = Line { is_proper: true, ..Line::default() };
    let rest = |at: usize| line.get(at..).unwrap_or_default();
    loop {
        if open.is_none() {
            record.begin_cell();
            let blanks = rest(at).iter().take_while(|byte| **byte == b' ').count();
            if let [QUOTE, after @ ..] = rest(at + blanks) {
                at += blanks + 1;
                open = Some(match after.first() {
                    None => AfterQuote::LineEnd,
                    Some(byte) if *byte == delimiter => AfterQuote::Separator,
                    Some(_) => AfterQuote::Text,
                });
            }
        }
        let is_quoted = open.is_some();
        if is_quoted {
            // A cell that began on an earlier line does not count for `has_quoted_cell`, even if it closes on this
            // line.
            let begins_here = at > 0;
            match parse_quoted(rest(at), escape, record) {
                Some(length) => at += length,
                None => return Line { open, ..found },
            }
            open = None;
            let content = record.cell_so_far();
            if begins_here
                && content.iter().any(|byte| *byte != QUOTE)
                && !is_gap_between_texts(content, delimiter)
            {
                found.has_quoted_cell = true;
                found.quotes_needlessly |= memchr2(QUOTE, delimiter, content).is_none()
                    && content.trim_ascii().len() == content.len();
            }
        }
        let end = memchr(delimiter, rest(at));
        let cell = rest(at).get(..end.unwrap_or(usize::MAX)).unwrap_or(rest(at));
        // White space after a quoted cell is ignored, and any other trailing text is appended to the cell.
        let cell = if is_quoted { cell.trim_ascii() } else { cell };
        found.has_trailing_text |= is_quoted && !cell.is_empty();
        found.is_proper &= if is_quoted { cell.is_empty() } else { memchr(QUOTE, cell).is_none() };
        record.add(cell);
        record.end_cell();
        match end {
            Some(end) => at += end + 1,
            None => return found,
        }
    }
}

/// Returns whether an apparent quoted cell could instead be the gap between two quoted cells on a continuation line:
/// `","` or `",5,"`.
pub(super) fn is_gap_between_texts(cell: &[u8], delimiter: u8) -> bool {
    cell.first() == Some(&delimiter) && cell.last() == Some(&delimiter)
}

/// Appends quoted text up to its closing mark. Returns the offset after the mark, or `None` if the line has no closing
/// mark.
fn parse_quoted(line: &[u8], escape: Escape, record: &mut Record) -> Option<usize> {
    let mut at = 0;
    loop {
        let rest = line.get(at..).unwrap_or_default();
        let found = match escape {
            Escape::Doubled => memchr(QUOTE, rest),
            Escape::Backslash => memchr2(QUOTE, b'\\', rest),
        };
        let Some(found) = found else {
            record.add(rest);
            return None;
        };
        record.add(rest.get(..found).unwrap_or_default());
        at += found + 1;
        match rest.get(found..).unwrap_or_default() {
            [QUOTE, QUOTE, ..] | [b'\\', QUOTE, ..] => record.add(&[QUOTE]),
            [b'\\', b'\\', ..] => record.add(b"\\"),
            [QUOTE, ..] => return Some(at),
            _ => {
                record.add(b"\\");
                continue;
            }
        }
        at += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(line: &str, width: usize) -> (Vec<String>, Line) {
        let mut record = Record::default();
        let (found, _) = parse_first_line(line.as_bytes(), b',', width, &mut record);
        (record.iter().map(|cell| String::from_utf8_lossy(cell).into_owned()).collect(), found)
    }

    #[test]
    fn quotes_are_escaped_by_doubling_or_backslash() {
        for (line, expected) in [
            (r#""a ""b"", c",1"#, [r#"a "b", c"#, "1"]),
            (r#""a \"b\", c",1"#, [r#"a "b", c"#, "1"]),
            (r#""said \"no\" and left",1"#, [r#"said "no" and left"#, "1"]),
            (r#""said \"no\"",1"#, [r#"said "no""#, "1"]),
            // A Windows path may end in a backslash, which does not escape the closing quote.
            (r#""C:\",1"#, [r"C:\", "1"]),
            (r#""C:\ \"x\"",1"#, [r#"C:\ "x""#, "1"]),
            (r#""a\\\"b",1"#, [r#"a\"b"#, "1"]),
            (r#"5" pipe, "z" "#, ["5\" pipe", "z"]),
            (r#""a"b,3"#, ["ab", "3"]),
        ] {
            assert_eq!(cells(line, 2).0, expected, "{line}");
        }
    }

    #[test]
    fn parsed_line_reports_an_open_quoted_cell() {
        for (line, open, is_proper) in [
            ("1,\"a", Some(AfterQuote::Text), true),
            ("1,\"", Some(AfterQuote::LineEnd), true),
            ("\",1", Some(AfterQuote::Separator), true),
            ("a\",\"b", Some(AfterQuote::Text), false),
            ("6\",1", None, false),
            ("a,\"b\"", None, true),
            (r#"1,"a \"b\""#, Some(AfterQuote::Text), true),
        ] {
            let found = cells(line, 2).1;
            assert_eq!((found.open, found.is_proper), (open, is_proper), "{line}");
        }
    }
}
