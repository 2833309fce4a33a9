//! Detects titles that could be mistaken for the header: those directly above it, and those that contain a delimiter.
//!
//! A later line is taken as the header only if its number of cells differs from that of the supposed title, so a table
//! that already parses correctly keeps its header. The evidence for a header is a line of names with numbers below
//! them.

use std::collections::BTreeSet;

use super::header::{
    MAX_TITLE_LINES, are_names, declared_delimiter, has_open_quote, header_delimiter, split_cells,
    without_years,
};
use crate::column_key;

/// If the supposed header `found` is in fact a title, returns the line index and delimiter of the real header below it.
/// `found` is also a line index and a delimiter. `fixed` is the declared delimiter, if there is one.
pub(super) fn header_below(
    lines: &[&[u8]],
    found: (usize, u8),
    fixed: Option<u8>,
) -> Option<(usize, u8)> {
    let (first, delimiter) = found;
    let fixed = fixed.or_else(|| lines.first().copied().and_then(declared_delimiter));
    // A quoted cell that spans lines is not a title.
    let title = lines.get(first).filter(|line| !has_open_quote(line))?;
    let (width, mut possible_data_rows) = (split_cells(title, delimiter).len(), 0);
    // With a white-space delimiter, the lines' cell counts are unreliable because trailing white space was trimmed
    // from them. A first line with several cells then stays the header.
    if width > 1 && (delimiter.is_ascii_whitespace() || !looks_like_prose(title, delimiter)) {
        return None;
    }
    for at in first + 1..lines.len().min(MAX_TITLE_LINES) {
        let ahead = lines.get(at..)?;
        let (line, rest) = ahead.split_first()?;
        if has_open_quote(line) {
            return None;
        }
        let candidate_delimiter = fixed.unwrap_or_else(|| header_delimiter(ahead));
        let names = split_cells(line, candidate_delimiter);
        if !fits(line, delimiter, width) || (width == 1 && names.len() > 1) {
            if is_header(&names, candidate_delimiter, rest) {
                return Some((at, candidate_delimiter));
            }
        } else if width > 1 && split_cells(line, delimiter).into_iter().any(is_number) {
            // One line that has as many cells as the title and contains a number may be a note (`as of, 2024`). Several
            // such lines are data rows, so any later header belongs to another table.
            possible_data_rows += 1;
            if possible_data_rows > 1 {
                return None;
            }
        }
    }
    None
}

/// Returns the index of the first line that has a cell with this column name.
pub(super) fn line_with<'a>(
    lines: impl Iterator<Item = &'a [u8]>,
    delimiter: u8,
    column: &str,
) -> Option<usize> {
    let key = column_key(column);
    let is_name = |cell: &[u8]| {
        let name = String::from_utf8_lossy(cell);
        column_key(name.trim_matches('"')) == key
    };
    let has = |line, delimiter| split_cells(line, delimiter).into_iter().any(is_name);
    lines
        .take(MAX_TITLE_LINES)
        .position(|line| has(line, delimiter) || has(line, header_delimiter(&[line])))
}

/// Returns whether `names` look like column names and at least one column below them is mostly numeric. The first
/// non-empty line of `below`, and its first three or more than half of them, must have as many cells as `names`.
fn is_header(names: &[&[u8]], candidate_delimiter: u8, below: &[&[u8]]) -> bool {
    let width = names.len();
    let non_empty_names = names.iter().filter(|name| !name.is_empty()).count();
    let names = &without_years(names)[..];
    // A wide header may repeat a name, such as that of a confidence limit, and may have a long one.
    let is_name = |name: &&[u8]| are_names(&[name]) && !is_number(name);
    let distinct: BTreeSet<&[u8]> = names.iter().copied().filter(is_name).collect();
    let is_bare_number =
        |name: &&[u8]| is_number(name) && !name.iter().any(u8::is_ascii_alphabetic);
    let are_mostly_names =
        names.len() > 4 && 2 * distinct.len() > names.len() && !names.iter().any(is_bare_number);
    let are_all_names = are_names(names) && !names.iter().copied().any(is_number);
    if non_empty_names < 2 || !(are_all_names || are_mostly_names) {
        return false;
    }
    let below: Vec<&[u8]> = below.iter().copied().filter(|line| !line.is_empty()).collect();
    let is_row = |line: &&[u8]| fits(line, candidate_delimiter, width);
    let rows: Vec<_> = below
        .iter()
        .copied()
        .filter(is_row)
        .map(|line| split_cells(line, candidate_delimiter))
        .collect();
    let has_numbers = |at: usize| {
        let filled =
            || rows.iter().filter_map(|row| row.get(at).copied()).filter(|cell| !cell.is_empty());
        2 * filled().filter(|cell| is_number(cell)).count() > filled().count()
    };
    // Notes below a short table may outnumber its rows.
    let first_rows = below.iter().take_while(|line| is_row(line)).count();
    let has_rows =
        first_rows > 0 && (2 * rows.len() > below.len() || (first_rows > 2 && width > 2));
    has_rows && (0..width).any(has_numbers)
}

/// Returns whether a line is a row of `width` cells. With a white-space delimiter, trailing empty cells may be absent.
fn fits(line: &[u8], delimiter: u8, width: usize) -> bool {
    let cells = split_cells(line, delimiter);
    let has_all_cells =
        cells.len() >= width || (delimiter.is_ascii_whitespace() && cells.len() > 1);
    has_all_cells && cells.iter().skip(width).all(|cell| cell.is_empty())
}

/// Returns whether a line looks like prose: one of its cells is a number, or a space follows a delimiter. A header
/// candidate with several cells that does not look like prose is never treated as a title, regardless of the rows
/// below.
fn looks_like_prose(line: &[u8], delimiter: u8) -> bool {
    line.windows(2).any(|pair| pair == [delimiter, b' '])
        || split_cells(line, delimiter).into_iter().any(is_number)
}

/// Returns whether a cell looks like a number or a date: it starts with a digit after any quotation marks, signs and
/// decimal points.
fn is_number(cell: &[u8]) -> bool {
    let first = cell.iter().find(|byte| !b"\"+-.".contains(byte));
    first.is_some_and(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use super::super::{CsvDialect, CsvTable};
    use crate::{Row, Table};

    /// Returns a file's column names and its number of readable rows.
    fn read(text: &str, dialect: CsvDialect) -> (Vec<String>, usize) {
        let mut table = CsvTable::with_dialect(text.as_bytes(), dialect, None).unwrap();
        let (mut row, mut rows) = (Row::default(), 0);
        while table.next(&mut row).unwrap() {
            rows += usize::from(row.defect().is_none());
        }
        // Reopening the file with the detected dialect, as it would be stored at registration, gives the same column
        // names.
        let stored_dialect =
            CsvDialect { delimiter: dialect.delimiter, ..table.notes().dialect.unwrap() };
        let reopened = CsvTable::with_dialect(text.as_bytes(), stored_dialect, None).unwrap();
        assert_eq!(reopened.names(), table.names(), "{text:?}");
        (table.names().unwrap(), rows)
    }

    #[test]
    fn titles_directly_above_a_header_or_with_separators_are_left_out() {
        for title in [
            "Report",
            "Report, 2024",
            "Report; first draft",
            "\"Report, as of today\"",
            "Report, as of today\n",
            "Report, as of today\nSource: office, 2024",
            "Report\n01.09.2024",
            "Report, by town, sex, age, and so on\n\n",
            "sep=;\nReport",
        ] {
            let text = format!("{title}\nno;age;km;town\n1;45;12,5;Ulm\n2;33;0,5;\n3;;7;Bonn\n");
            for delimiter in [None, Some(b';')] {
                let (names, rows) = read(&text, CsvDialect { delimiter, ..CsvDialect::default() });
                assert_eq!((names.join(" ").as_str(), rows), ("no age km town", 3), "{text:?}");
            }
        }
    }

    #[test]
    fn a_table_that_can_be_read_keeps_its_header() {
        for (text, width, rows) in [
            // Single-column texts, including multiline ones.
            ("text\nyou; me\nthem; us\n", 1, 2),
            ("text\n\"Results:\na,b\n1,2\n3,4\"\n", 1, 1),
            // Delimiters at the end of lines.
            ("name,town,age\nAnna,Ulm,,\nBob,Bonn,33,\nEve,Ulm,44,\n", 3, 3),
            ("name\ttown\t\nAnna\tUlm\tx\nBob\tBonn\t33\nEve\tUlm\t44\n", 3, 3),
            // A line of column names stays the header, whatever follows it.
            ("a,c,y\n0,\"\"\n,1\n,1\n", 3, 0),
            // Rows of a second table are reported as errors, not silently skipped.
            ("age,ill\n45,1\n33,0\nno,age,ill\n1,45,1\n2,33,0\n3,20,0\n", 2, 2),
        ] {
            let (names, found) = read(text, CsvDialect::default());
            assert_eq!((names.len(), found), (width, rows), "{text:?}");
        }
    }

    #[test]
    fn missing_column_error_points_to_a_later_header() {
        let text = "Person,,Work\n\"no\",Age,town\n1,45,Ulm\n";
        let mut table =
            CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
        let error = table.select(&["age".to_owned()]).unwrap_err().to_string();
        assert!(error.contains("no column \"age\", but line 2 has one"), "{error}");
        let error = table.select(&["sex".to_owned()]).unwrap_err().to_string();
        assert!(!error.contains("line"), "{error}");
    }
}
