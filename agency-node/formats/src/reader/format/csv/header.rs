//! Detects the header and delimiter of a CSV file.
//!
//! The delimiter is detected from the header alone. The number of title lines above the header, and the end of a quoted
//! column name, also depend on the lines below the header. A node therefore detects the numbers of title lines and
//! header lines once, when the dataset is registered, and stores both. Otherwise a record could change which line is
//! the header.

use std::io::Read;

use super::record::Record;
use super::records::{MultilineMode, RecordReader};
use super::title;
use crate::error::DataError;
use crate::reader::format::conventions::is_caption_row;

/// Candidate delimiters, the most likely first.
const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// Maximum number of lines that are searched for the header.
pub(super) const MAX_TITLE_LINES: usize = 20;

/// Number of lines on which the detection of the header depends.
const DETECTION_LINES: usize = 2 * MAX_TITLE_LINES;

/// Maximum number of comment lines at the top of a file. They do not count as title lines.
const MAX_COMMENT_LINES: usize = 10_000;

/// Maximum length in bytes of a column name in a header below a title.
const MAX_NAME_BYTES: usize = 64;

/// The position of the header in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct HeaderPosition {
    /// Number of lines above the header.
    pub(super) above: usize,
    /// Number of lines that the header spans.
    pub(super) lines: usize,
    /// An alternative number of lines above the header, if removing a single row would make detection choose a
    /// different header.
    pub(super) other_above: Option<usize>,
}

/// Reads the header and returns it with its position. `above` is the number of lines above the header, and `lines` is
/// the number of header lines. Each is detected if it is `None`. If `fixed` is true, `records.delimiter` is used
/// instead of a detected delimiter.
///
/// # Errors
/// [`DataError::Empty`] if there is no header, or an I/O error.
pub(super) fn read<R: Read>(
    records: &mut RecordReader<R>,
    fixed: bool,
    above: Option<usize>,
    lines: Option<usize>,
) -> Result<(Record, HeaderPosition), DataError> {
    let io_error = |source| DataError::Io { path: Default::default(), source };
    let fixed = fixed.then_some(records.delimiter);
    let mut other_above = None;
    let (above, delimiter) = match above {
        None => {
            let comments =
                if starts_like_comment(records.buffered()) { MAX_COMMENT_LINES } else { 0 };
            let count = comments + 4 * MAX_TITLE_LINES;
            records.load_lines(count).map_err(io_error)?;
            let lines: Vec<&[u8]> = records.buffered_lines().take(count).collect();
            let comments = count_comments(&lines);
            let lines: Vec<&[u8]> =
                lines.into_iter().skip(comments).take(4 * MAX_TITLE_LINES).collect();
            let (above, delimiter) = detect(&lines, fixed);
            other_above = detect_without_a_row(&lines, (above, delimiter), fixed)
                .map(|other| comments + other);
            (comments + above, delimiter)
        }
        Some(above) => {
            let declared =
                records.buffered_lines().next().and_then(declared_delimiter).filter(|_| above > 0);
            let header = records.buffered_lines().skip(above).skip_while(|line| line.is_empty());
            let header: Vec<&[u8]> = header.take(lines.unwrap_or(MAX_TITLE_LINES)).collect();
            (above, fixed.or(declared).unwrap_or_else(|| header_delimiter(&header)))
        }
    };
    for _ in 0..above {
        records.skip_line().map_err(io_error)?;
    }
    records.delimiter = delimiter;
    records.multiline = MultilineMode::Detect(lines.map_or(u64::MAX, |lines| lines as u64));
    let mut header = Record::default();
    loop {
        let first = records.line();
        if records.next(&mut header).map_err(io_error)?.is_none() {
            return Err(DataError::Empty);
        }
        if !header.is_blank() {
            let mut spanned = usize::try_from(records.line() - first).unwrap_or(usize::MAX).max(1);
            let may_go_on = above > 0 && lines.is_none_or(|lines| lines > spanned);
            if may_go_on && records.buffered_lines().next().is_some_and(is_field_definition) {
                records.skip_line().map_err(io_error)?;
                spanned += 1;
            }
            return Ok((header, HeaderPosition { above, lines: spanned, other_above }));
        }
    }
}

fn starts_like_comment(line: &[u8]) -> bool {
    matches!(line.first(), Some(b'#' | b'%'))
}

/// Returns the number of lines in a block of comments at the top. Its last line may be the header, as in `#id,age`.
fn count_comments(lines: &[&[u8]]) -> usize {
    let block =
        lines.iter().take_while(|line| starts_like_comment(line) || line.is_empty()).count();
    let (Some(comments), Some(next)) = (lines.get(..block), lines.get(block)) else { return 0 };
    // In a table whose records begin with `#`, all of these lines have the table's columns.
    let delimiter = best_delimiter(next);
    let width = split_cells(next, delimiter).len();
    let is_row = |line: &&&[u8]| split_cells(line, delimiter).len() == width;
    let has_rows = width > 1 && 2 * comments.iter().filter(is_row).count() > block;
    let is_spaced = comments.iter().all(|line| line.get(1).is_none_or(|byte| *byte == b' '));
    if block < 3 || ((has_rows || width == 1) && !is_spaced) {
        return 0;
    }
    let may_be_header = |last: &&[u8]| is_row(&last) && !last.starts_with(b"# ");
    block - usize::from(comments.last().is_some_and(may_be_header))
}

/// Whether a line gives the width and type of each column (`5s`, `20d`, `14n`), as the second header line of the
/// tab-separated RDB format does.
fn is_field_definition(line: &[u8]) -> bool {
    let is_definition = |cell: &[u8]| match cell {
        [digits @ .., b's' | b'd' | b'n' | b'S' | b'D' | b'N'] => {
            !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
        }
        _ => false,
    };
    line.contains(&b'\t') && split_cells(line, b'\t').into_iter().all(is_definition)
}

/// Returns the cells of a line without the columns that are named after three or more consecutive years.
pub(super) fn without_years<'a>(cells: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let year = |cell: &[u8]| {
        let year = std::str::from_utf8(cell).ok()?.trim_matches('"').parse::<u16>().ok();
        year.filter(|year| (1800..2200).contains(year))
    };
    let years: Vec<u16> = cells.iter().filter_map(|cell| year(cell)).collect();
    let are_consecutive =
        years.len() > 2 && years.iter().zip(years.iter().skip(1)).all(|(a, b)| a.abs_diff(*b) == 1);
    cells.iter().copied().filter(|cell| !are_consecutive || year(cell).is_none()).collect()
}

/// Detects the number of lines above the header, and the delimiter, from the file's first lines. `fixed` is the
/// delimiter that the caller specified, if any.
fn detect(lines: &[&[u8]], fixed: Option<u8>) -> (usize, u8) {
    let lines = lines.get(..DETECTION_LINES).unwrap_or(lines);
    let found = find_header_candidate(lines, fixed);
    title::header_below(lines, found, fixed).unwrap_or(found)
}

/// Repeats [`detect`] for each row below the `found` header, leaving out only that row. Returns the number of lines
/// above the header in the first result that differs.
fn detect_without_a_row(lines: &[&[u8]], found: (usize, u8), fixed: Option<u8>) -> Option<usize> {
    // A row ends with the line on which all of its quotation marks are closed.
    let mut is_in_quotes = false;
    let ends = lines.iter().enumerate().skip(found.0).filter_map(|(at, line)| {
        is_in_quotes ^= has_open_quote(line);
        (!is_in_quotes && !line.is_empty()).then_some(at + 1)
    });
    let ends: Vec<usize> = ends.collect();
    // Skip a table with a single row: without that row it would be empty, and could not be registered.
    let rows = ends.iter().zip(ends.iter().skip(1)).filter(|_| ends.len() > 2);
    rows.take_while(|(start, _)| **start < DETECTION_LINES).find_map(|(start, end)| {
        let blank = lines.get(*start..*end)?.iter().take_while(|line| line.is_empty()).count();
        let other = detect(&[lines.get(..start + blank)?, lines.get(*end..)?].concat(), fixed);
        (other != found).then_some(other.0)
    })
}

/// Returns the delimiter that an Excel `sep=` line declares.
pub(super) fn declared_delimiter(line: &[u8]) -> Option<u8> {
    if let [b's', b'e', b'p', b'=', separator] = line.trim_ascii() {
        Some(*separator)
    } else {
        None
    }
}

/// Finds the first line that looks like a header, and returns the number of lines above it and its delimiter.
fn find_header_candidate(lines: &[&[u8]], fixed: Option<u8>) -> (usize, u8) {
    // `title` is the first line with a single name: its index, its delimiter, and whether it is padded with
    // delimiters.
    let (mut declared, mut title): (_, Option<(usize, u8, bool)>) = (fixed, None);
    // These flags record whether an empty line has occurred, and whether the title has more than one line.
    let (mut seen_empty_line, mut has_multiline_title) = (false, false);
    for (above, line) in lines.iter().copied().enumerate().take(MAX_TITLE_LINES) {
        let text = line.trim_ascii();
        if let (0, Some(separator)) = (above, declared_delimiter(line)) {
            declared = fixed.or(Some(separator));
            continue;
        }
        if text.starts_with(b"# ") || text.starts_with(b"```") {
            continue;
        }
        let detect_delimiter = || header_delimiter(lines.get(above..).unwrap_or_default());
        let delimiter = declared.unwrap_or_else(detect_delimiter);
        let names = split_cells(line, delimiter);
        let non_empty_names = names.iter().filter(|name| !name.is_empty()).count();
        if non_empty_names == 1 && matches!(text.first(), Some(b'#' | b'%')) {
            continue;
        }
        let ends_with_colon = |cell: &&[u8]| cell.ends_with(b":") || cell.ends_with(b":\"");
        let is_caption = |cells: &[&[u8]]| {
            is_caption_row(cells.iter().filter(|cell| !cell.is_empty()).map(ends_with_colon))
        };
        // Without a line of names below it, such a line is a header with a colon in a name.
        let has_names_below = || {
            let mut below =
                lines.iter().skip(above + 1).map(|line| split_cells(line, best_delimiter(line)));
            let is_wide =
                |cells: &Vec<&[u8]>| cells.iter().filter(|cell| !cell.is_empty()).count() > 1;
            below
                .find(|cells| is_wide(cells) && !is_caption(cells))
                .is_some_and(|cells| are_names(&cells))
        };
        if is_caption(&names) && has_names_below() {
            seen_empty_line = true;
            continue;
        }
        match title {
            _ if non_empty_names == 0 => seen_empty_line = true,
            None if non_empty_names > 1 => return (above, delimiter),
            // A line with a single name is either the header of a one-column table or a title. A title is padded with
            // delimiters or followed by an empty line.
            None => title = Some((above, delimiter, names.len() > 1)),
            // A quoted cell that continues on the next line is not part of a title.
            Some((first, delimiter, padded))
                if has_open_quote(line)
                    && (has_multiline_title || !(padded || seen_empty_line)) =>
            {
                return (first, delimiter);
            }
            Some((.., padded))
                if non_empty_names > 1
                    && (padded || seen_empty_line)
                    && are_names(&without_years(&names)) =>
            {
                let below = lines.iter().skip(above + 1).find(|line| !line.trim_ascii().is_empty());
                // A supposed title of several lines could instead be the start of a one-column table of texts. This
                // line is then accepted as the header only if the next non-empty line has the same number of cells as
                // this line.
                if !has_multiline_title
                    || below.is_some_and(|row| split_cells(row, delimiter).len() == names.len())
                {
                    return (above, delimiter);
                }
            }
            Some((first, delimiter, padded))
                if !(padded || seen_empty_line) && non_empty_names > 1 =>
            {
                return (first, delimiter);
            }
            Some((.., padded)) => has_multiline_title |= !(padded || seen_empty_line),
        }
    }
    title.map_or((0, declared.unwrap_or(b',')), |(above, delimiter, _)| (above, delimiter))
}

/// Returns the delimiter of a header that starts at the first line. If its first column name spans several lines, the
/// delimiter is detected from those lines joined together.
pub(super) fn header_delimiter(lines: &[&[u8]]) -> u8 {
    let first = lines.first().copied().unwrap_or_default();
    let first_line_delimiter = best_delimiter(first);
    if !has_open_quote(first) || split_cells(first, first_line_delimiter).len() != 1 {
        return first_line_delimiter;
    }
    let closing_line = lines.iter().skip(1).position(|line| has_open_quote(line));
    let header = closing_line.and_then(|at| lines.get(..at + 2));
    header.map_or(first_line_delimiter, |all| best_delimiter(&all.join(&b'\n')))
}

/// Returns the delimiter that splits a line into the most cells.
fn best_delimiter(line: &[u8]) -> u8 {
    let count = |delimiter: &u8| {
        // Searching is much faster than splitting, and most lines contain only one of the candidates.
        memchr::memchr(*delimiter, line).map_or(1, |_| split_cells(line, *delimiter).len())
    };
    // `max_by_key` returns the last maximum, so reverse to prefer the most likely delimiter.
    DELIMITERS.into_iter().rev().max_by_key(count).unwrap_or(b',')
}

/// Splits a line into trimmed cells, ignoring delimiters inside quotation marks.
pub(super) fn split_cells(line: &[u8], delimiter: u8) -> Vec<&[u8]> {
    let mut quoted = false;
    let split = line.split(|byte| {
        quoted ^= *byte == b'"';
        *byte == delimiter && !quoted
    });
    split.map(|cell| cell.trim_ascii()).collect()
}

/// Whether a quotation mark opens a quoted cell that the line does not close.
pub(super) fn has_open_quote(line: &[u8]) -> bool {
    line.iter().filter(|byte| **byte == b'"').count() % 2 == 1
}

/// Returns whether cells look like column names: short, distinct and not starting with a digit.
pub(super) fn are_names(cells: &[&[u8]]) -> bool {
    let mut names: Vec<_> = cells.iter().filter(|name| !name.is_empty()).collect();
    let name_count = names.len();
    names.sort_unstable();
    names.dedup();
    let is_name = |name: &&&[u8]| name.len() <= MAX_NAME_BYTES && !name[0].is_ascii_digit();
    names.len() == name_count && names.iter().all(is_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of the line after the header, the delimiter and the column names.
    fn header(text: &str) -> (u64, u8, Vec<String>) {
        let mut records = RecordReader::new(text.as_bytes(), b',').unwrap();
        let (header, HeaderPosition { above, lines, .. }) =
            read(&mut records, false, None, None).unwrap();
        // Passing the detected numbers of title lines and header lines gives the same result.
        let mut second_reader = RecordReader::new(text.as_bytes(), b',').unwrap();
        let (known, _) = read(&mut second_reader, false, Some(above), Some(lines)).unwrap();
        assert!(
            known.iter().eq(header.iter()) && second_reader.delimiter == records.delimiter,
            "{text:?}"
        );
        let names = header.iter().map(|name| String::from_utf8_lossy(name).into_owned());
        (records.line(), records.delimiter, names.collect())
    }

    #[test]
    fn delimiter_is_detected_from_the_header() {
        for (text, delimiter) in [
            ("a,b;c,d\n1;2;3;4;5\n", b','),
            ("\"a, in cm, or so\";b;c\n1,5;2;3\n", b';'),
            ("a\tb\n1,2,3\t4\n", b'\t'),
            ("a|b\n1|2\n", b'|'),
            ("\"a\n(cm)\";b;c\n1,5;2;3\n", b';'),
            ("\"a\nand\nso on\"\tb\n1,5\t2\n", b'\t'),
            ("sep=;\na,b;c\n", b';'),
        ] {
            assert_eq!(header(text).1, delimiter, "{text:?}");
        }
    }

    #[test]
    fn any_number_of_comments_and_a_line_of_field_widths_are_no_rows() {
        for comment in
            ["# Remark", "#Remark, with a comma", "#\n#  agency_cd\t-- Agency code", "% Remark"]
        {
            let comments = format!("{comment}\n").repeat(150);
            let above = comments.lines().count() as u64;
            for (widths, lines) in [("", 1), ("5s\t20d\t14n\n", 2)] {
                let text = format!("{comments}site\tday\tflow\n{widths}A\t2020-01-01\t7\n");
                let names = ["site", "day", "flow"].map(str::to_owned).to_vec();
                assert_eq!(header(&text), (above + lines + 1, b'\t', names), "{comment}");
            }
        }
        assert_eq!(header("# a\n# b\n# c\n#id,age\n1,2\n").2, ["#id", "age"]);
        assert_eq!(header("#id,age\n#1,20\n#2,30\n#3,40\nx,50\n").2, ["#id", "age"]);
    }

    #[test]
    fn a_header_below_a_title_may_name_years() {
        for title in ["\"Output\"\n\"Source: an office\"\n", "Output,,,,\n"] {
            let text = format!("{title}fuel,unit,2001,2002,2003\nAll,,,,\ncoal,t,5,6,7\ngas,,,,\n");
            assert_eq!(header(&text).2, ["fuel", "unit", "2001", "2002", "2003"], "{title}");
        }
    }

    #[test]
    fn titles_and_comments_are_skipped_but_a_text_column_is_not() {
        let names = |text: &str| header(text).2;
        for above in [
            "Report,,\n,,\n",
            "Report\n\n",
            "Table 1\nSource: registry\nAll years\n\n",
            "# Exported: Jan 3, 2024\n# Source: x\n",
            "#exported 2024\n",
            "\n\n",
            "```csv\n",
        ] {
            let (line, _, names) = header(&format!("{above}a,b,c\n1,2,3\n"));
            let lines = above.matches('\n').count() as u64;
            assert_eq!((line, names.join(" ").as_str()), (lines + 2, "a b c"), "{above:?}");
        }
        for texts in
            ["text\nI like cats, dogs\n", "text,\nhello,\n", "text\n\n\nfour, 1 and 2, and so on\n"]
        {
            assert_eq!(names(texts)[0], "text", "{texts:?}");
        }
        for texts in [
            "text\n\"Dear Sir,\n\nyours, truly\"\n\"Dear Madam,\nhers, truly\"\n",
            "text\nhello\n\nyes, indeed\nno\n",
        ] {
            assert_eq!(names(texts), ["text"], "{texts:?}");
        }
        assert_eq!(names("#id,age\n1,2\n"), ["#id", "age"]);
        for empty in ["", "\n\n", " , \n"] {
            let mut records = RecordReader::new(empty.as_bytes(), b',').unwrap();
            assert!(
                matches!(read(&mut records, false, None, None), Err(DataError::Empty)),
                "{empty:?}"
            );
        }
    }
}
