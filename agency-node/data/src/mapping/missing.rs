//! Missing-value codes. A cell matches a code if their texts are equal, or if both are the same number in any notation.
//!
//! A code that is written `COLUMN=TEXT` applies to one column of the file.

use super::Mapping;
use crate::source::{Cell, Number, Row};
use tributary_value::matching::fold;
use tributary_value::number;

/// The missing-value codes that a mapping declares.
#[derive(Debug, Clone, Default)]
pub(super) struct MissingCodes {
    texts: Vec<String>,
    /// The values of the numeric codes.
    numbers: Vec<f64>,
    /// Whether all numeric codes are integers written without a fraction.
    all_integers: bool,
}

impl MissingCodes {
    /// Parses the declared codes.
    pub(super) fn new(texts: Vec<String>) -> Self {
        let texts: Vec<String> = texts.iter().map(|text| text.trim().to_owned()).collect();
        let numbers = texts.iter().map(String::as_bytes).filter(|text| is_number(text));
        let all_integers = numbers.clone().all(|text| first_non_digit(text).is_none());
        Self { numbers: numbers.filter_map(number::parse).collect(), all_integers, texts }
    }

    /// Returns whether there are no codes.
    pub(super) fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    /// The codes as they are written.
    pub(super) fn texts(&self) -> &[String] {
        &self.texts
    }

    /// The codes as they are written, and the texts of those that name a column.
    pub(super) fn all_texts(&self) -> impl Iterator<Item = String> {
        let named = self.texts.iter().flat_map(|code| columns_and_texts(code));
        self.texts.iter().cloned().chain(named.map(|(_, text)| text.to_owned()))
    }

    /// Returns the codes that name `column`. The `header` may have two columns whose names differ only in case.
    pub(super) fn of_column(&self, column: &str, header: &[String]) -> Self {
        let has = |wanted: &str| header.iter().any(|name| name.trim() == wanted);
        let is_meant = |name: &str| {
            name == column || (fold(name) == fold(column) && !(has(name) && has(column)))
        };
        let named = self.texts.iter().flat_map(|code| columns_and_texts(code));
        Self::new(named.filter(|(name, _)| is_meant(name)).map(|(_, text)| text.into()).collect())
    }

    /// Whether a cell's text is a code.
    pub(super) fn matches_text(&self, text: &[u8]) -> bool {
        self.texts.iter().any(|code| code.as_bytes() == text)
    }

    /// Returns whether a cell equals a code numerically, as `-99.0` equals `-99`. It may return `false` for a cell with
    /// exactly the code's text, which [`Self::matches_text`] detects.
    pub(super) fn matches_number(&self, row: &Row, at: usize) -> bool {
        let may_match = || match row.cell(at) {
            Cell::Text(text) if self.all_integers && row.number_override(at).is_none() => {
                is_number(text) && may_be_integer(text)
            }
            Cell::Text(text) => is_number(text),
            _ => true,
        };
        !self.numbers.is_empty()
            && may_match()
            && matches!(row.number(at), Number::Finite(number) if self.numbers.contains(&number))
    }

    /// Replaces the elements that equal a code by NaN, and returns whether there were any.
    pub(super) fn clear_elements(&self, elements: &mut [f32]) -> bool {
        let mut has_cleared = false;
        for code in &self.numbers {
            for element in elements.iter_mut().filter(|element| **element == *code as f32) {
                (*element, has_cleared) = (f32::NAN, true);
            }
        }
        has_cleared
    }

    /// Clears the cells whose text is a code.
    pub(super) fn clear_matching_texts(&self, row: &mut Row) {
        if self.is_empty() {
            return;
        }
        let mut scratch = Vec::new();
        for at in 0..row.len() {
            if self.matches_text(row.cell(at).text(&mut scratch)) {
                row.set_text(at, b"");
            }
        }
    }

    /// Marks the numeric value as missing in cells that equal a code in another notation. Their text is kept, because
    /// as a category `9.0` may differ from `9`.
    pub(super) fn clear_matching_numbers(&self, row: &mut Row) {
        if self.numbers.is_empty() {
            return;
        }
        for at in 0..row.len() {
            if self.matches_number(row, at) {
                row.override_number(at, Number::Missing);
            }
        }
    }
}

impl Mapping {
    /// Returns the entries of `missing` that apply to one column of the `header`, as a card lists them.
    pub fn missing_in(&self, column: &str, header: &[String]) -> Vec<String> {
        let general = self.missing.texts.iter().filter(|code| !names_a_column(code, header));
        general.cloned().chain(self.missing.of_column(column, header).texts).collect()
    }

    /// Returns a warning for each missing-value code that seems to name a column which is not in the `header`.
    pub fn missing_column_warnings(&self, header: &[String]) -> Vec<String> {
        let warning = |code: &String| {
            let (name, _) = columns_and_texts(code).next()?;
            let is_known = header.is_empty() || names_a_column(code, header);
            (!is_known && name.contains(char::is_alphanumeric)).then(|| {
                format!("the table has no column {name:?}, so only the text {code:?} is read as missing. Check the name")
            })
        };
        self.missing.texts.iter().filter_map(warning).collect()
    }
}

fn names_a_column(code: &str, header: &[String]) -> bool {
    columns_and_texts(code).any(|(name, _)| header.iter().any(|other| fold(other) == fold(name)))
}

/// Returns each way to read a code as `COLUMN=TEXT`. Both parts may contain `=`.
fn columns_and_texts(code: &str) -> impl Iterator<Item = (&str, &str)> {
    code.match_indices('=')
        .filter_map(|(at, _)| Some((code.get(..at)?.trim(), code.get(at + 1..)?.trim())))
}

/// Returns whether a text can be compared with codes numerically. This excludes `007`, which may be an identifier, and
/// texts such as `99 %` and `yes`, although they parse as numbers.
fn is_number(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    text.last().is_some_and(u8::is_ascii_digit) && !matches!(digits, [b'0', b'0'..=b'9', ..])
}

/// The first byte of a number that is neither a digit nor the sign.
fn first_non_digit(text: &[u8]) -> Option<u8> {
    text.iter().copied().find(|byte| !byte.is_ascii_digit() && *byte != b'-')
}

/// Returns whether a text could be an integer that is not written as plain digits, such as `-99.0` or `-9.9e1`. This
/// pre-check rules out most cells; parsing every cell a second time would add about a tenth to the time needed to read
/// a large table.
fn may_be_integer(text: &[u8]) -> bool {
    match first_non_digit(text) {
        None => false,
        Some(b'.') => text.ends_with(b"0") || text.iter().any(|byte| matches!(byte, b'e' | b'E')),
        Some(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mapping::{MappedTable, Mapping};
    use crate::source::{CsvTable, Table as _};

    #[test]
    fn numeric_missing_codes_match_in_any_notation() {
        let is_missing_code = |codes: &[&str], text: &str| {
            let mut row = Row::default();
            row.start(1, 1);
            row.set_text(0, text.as_bytes());
            MissingCodes::new(codes.iter().map(|&code| code.to_owned()).collect())
                .matches_number(&row, 0)
        };
        for text in ["-99.0", "-99.00", "-9.9e1", "-0.99E2"] {
            assert!(is_missing_code(&["-99"], text), "{text}");
        }
        for text in ["-99.5", "-98.0", "99.0", "-099", "x", ""] {
            assert!(!is_missing_code(&["-99"], text), "{text}");
        }
        assert!(is_missing_code(&["-99.0"], "-99") && is_missing_code(&["0.5"], "0.50"));
    }

    #[test]
    fn code_with_a_column_changes_no_other_column() {
        let mapping = "missing = ['Smokes=7', 'y=9', 'day=12/31/9999', 'a=b=?', 'smoke=1']\n\
                       [written.day]\ndate = 'M/D/YYYY'\n[columns.smoker]\nfrom = 'smokes'\n";
        let mapping = Mapping::parse(mapping).unwrap();
        let text = "smokes,y,Y,day,a=b\n7.0,9,9,12/31/9999,?\n1,7,7,1/2/2020,7\n";
        let table = CsvTable::new(text.as_bytes(), b',').unwrap();
        let warnings = mapping.missing_column_warnings(&table.names().unwrap());
        assert!(warnings.len() == 1 && warnings[0].contains("column \"smoke\""), "{warnings:?}");
        let mut table = MappedTable::new(Box::new(table), &mapping);
        table.select(&["smoker", "y", "Y", "day", "a=b"].map(str::to_owned)).unwrap();
        let (mut row, mut rows) = (Row::default(), Vec::new());
        while table.next(&mut row).unwrap() {
            rows.push([0, 1, 2, 3, 4].map(|at| row.cell(at) == Cell::Missing));
        }
        assert_eq!(rows, [[true, true, false, true, true], [false; 5]]);
    }

    #[test]
    fn missing_code_matches_by_text_and_by_value() {
        let mapping = "missing = [\"-99\", \"99\", \"7\"]\n[written.b]\ndecimal = \",\"\n\
                       [columns.twice]\nfrom = \"a\"\nscale = 2.0\n\
                       [columns.or_one]\nexpr = \"coalesce(a, 1)\"\n\
                       [columns.own]\nfrom = \"id\"\nmissing = [\"5\"]\n";
        let mapping = Mapping::parse(mapping).unwrap();
        let text = "id;a;b\n007;-99.0;-99,00\n5.0;98;-9,9\n99 %;-99;7\n";
        let mut table =
            MappedTable::new(Box::new(CsvTable::new(text.as_bytes(), b';').unwrap()), &mapping);
        let columns = ["id", "a", "b", "twice", "or_one", "own"].map(str::to_owned);
        table.select(&columns).unwrap();
        let (mut row, mut rows, mut texts) = (Row::default(), Vec::new(), Vec::new());
        while table.next(&mut row).unwrap() {
            rows.push([0, 1, 2, 3, 4, 5].map(|at| match row.number(at) {
                Number::Finite(number) => Some(number),
                Number::Missing => None,
                Number::Invalid => panic!("column {at}"),
            }));
            texts.push(String::from_utf8(row.cell(1).text(&mut Vec::new()).to_vec()).unwrap());
        }
        assert_eq!(
            rows,
            [
                [Some(7.0), None, None, None, Some(1.0), Some(7.0)],
                [Some(5.0), Some(98.0), Some(-9.9), Some(196.0), Some(98.0), None],
                [Some(99.0), None, None, None, Some(1.0), Some(99.0)],
            ]
        );
        assert_eq!(
            texts,
            ["-99.0", "98", ""],
            "-99.0 keeps its text, because it may be a valid category"
        );
    }
}
