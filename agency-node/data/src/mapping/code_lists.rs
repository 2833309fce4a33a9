//! Applies a mapping's rule and a card's valid codes to each code of a cell that lists several.
//!
//! The result is a JSON list. A code that is not known stays in it as an [unread](ListedCodes::unread) text, so that jobs take no
//! label from the cell, and the node can name the code to its operator.

use regex::Regex;
use tributary_catalogue::CodesCard;
use tributary_job::spec::{CodeSet, ListedCodes};

use crate::source::Row;

/// How a table writes the lists of a column, beyond the spellings that every job reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ListFormat {
    /// The character between codes.
    pub separator: Option<char>,
    /// The code of each position, if a cell has a yes-or-no flag for each.
    pub flags: Vec<String>,
    /// Whether an empty cell is a list without codes.
    pub empty_means_none: bool,
}

impl ListFormat {
    /// Returns a cell with each code translated, or `None` if it is missing. `translate` returns `None` for an unknown code, and
    /// an empty text for one that is dropped.
    pub(super) fn translate(
        &self,
        cell: &[u8],
        is_one_code: impl Fn(&str) -> bool,
        mut translate: impl FnMut(&str) -> Option<String>,
    ) -> Option<String> {
        let mut list = ListedCodes::parse(cell, self.separator)?;
        let mut codes = list.codes(is_one_code);
        if !self.flags.is_empty() && !codes.is_empty() {
            codes = self.read_flags(&list).unwrap_or_else(|| {
                list.unread.push(String::from_utf8_lossy(cell).into_owned());
                Vec::new()
            });
        }
        let mut translated = Vec::new();
        for code in codes {
            match translate(&code) {
                Some(value) => translated.extend(Some(value).filter(|value| !value.is_empty())),
                None => list.unread.push(code),
            }
        }
        Some(ListedCodes::format(&translated, &list.unread))
    }

    /// Returns the codes whose flags are set, unless the flags are too few, too many or neither yes nor no.
    fn read_flags(&self, list: &ListedCodes) -> Option<Vec<String>> {
        let flags = list.flags()?;
        let set = self.flags.iter().zip(&flags).filter(|(_, is_set)| **is_set);
        (flags.len() == self.flags.len()).then(|| set.map(|(code, _)| code.clone()).collect())
    }
}

/// The valid codes of a card's column.
#[derive(Debug, Clone)]
pub(super) struct ValidCodes {
    card: CodesCard,
    values: CodeSet,
    pattern: Option<Regex>,
}

impl ValidCodes {
    pub(super) fn new(card: &CodesCard) -> Self {
        let values = CodeSet::new(&card.values);
        Self { card: card.clone(), values, pattern: card.compile_pattern() }
    }

    /// Marks the codes of the cell `at` that are not valid. Without valid codes, the cell stays as it is.
    pub(super) fn apply(&self, row: &mut Row, at: usize) {
        if !self.card.names_valid_codes() {
            return;
        }
        let is_valid = |code: &str| {
            self.values.find(code).is_some()
                || self.pattern.as_ref().is_some_and(|pattern| pattern.is_match(code))
        };
        let keep_valid = |code: &str| is_valid(code).then(|| code.to_owned());
        let checked = ListFormat::default().translate(
            row.codes_text(at, &mut Vec::new()),
            is_valid,
            keep_valid,
        );
        checked.into_iter().for_each(|cell| row.set_text(at, cell.as_bytes()));
    }

    /// Returns a text that identifies the valid codes.
    pub(super) fn to_canonical(&self) -> String {
        format!("codes {}", serde_json::json!([self.card.values, self.card.pattern]))
    }
}

#[cfg(test)]
mod tests {
    use tributary_catalogue::Codebook;

    use super::*;
    use crate::mapping::{MappedTable, Mapping};
    use crate::source::{JsonLines, Table as _};

    /// Returns the codes of each cell, with `?` before the unread ones, or `-` for a missing cell.
    fn read(rule: &str, card: &str, cells: &[&str]) -> Vec<String> {
        let card = Codebook::from_toml(&format!("columns.c = {card}")).unwrap();
        let mapping = Mapping::parse(&format!("columns.c = {rule}")).unwrap().with_codebook(&card);
        let lines = String::from_iter(cells.iter().map(|cell| format!("{{\"c\": {cell}}}\n")));
        let mut table = MappedTable::new(Box::new(JsonLines::new(lines.as_bytes())), &mapping);
        table.select(&["c".to_owned()]).unwrap();
        let (mut row, mut found) = (Row::default(), Vec::new());
        while table.next(&mut row).unwrap() {
            let list = ListedCodes::parse(row.codes_text(0, &mut Vec::new()), None);
            found.push(list.map_or("-".to_owned(), |list| {
                let unread = list.unread.iter().map(|text| format!("?{text}"));
                Vec::from_iter(list.codes(|_| false).into_iter().chain(unread)).join("+")
            }));
        }
        found
    }

    #[test]
    fn a_code_table_and_the_valid_codes_apply_to_each_code() {
        let cells = [r#""780;R21""#, r#"["780", "x"]"#, r#""none""#, r#""""#, r#""not coded""#];
        let card = r"{ codes.pattern = 'R\d\d', missing = ['not coded'] }";
        let kept = read("{ values = { 780 = 'R50' }, keep_others = true }", card, &cells);
        assert_eq!(kept, ["R50+R21", "R50+?x", "", "-", "-"]);
        let dropped = read("{ values = { 780 = 'R50', x = '' } }", "{ codes = {} }", &cells[..4]);
        assert_eq!(dropped, ["R50+?R21", "R50", "", "-"]);
        let titles = read(
            "{}",
            "{ codes.values = ['pain, chest', 'rash'] }",
            &[r#""pain, chest;rash,pain""#],
        );
        assert_eq!(titles, ["pain, chest+rash+?pain"]);
    }

    #[test]
    fn a_mapping_reads_flags_other_separators_and_empty_cells() {
        let flags = read(
            "{ flags = ['a', 'b', 'c'] }",
            "{}",
            &["[0, 1, 1]", r#""{f,f,f}""#, "[1, 0]", r#""1;0;2""#],
        );
        assert_eq!(flags, ["b+c", "", "?[1,0]", "?1;0;2"]);
        let spaced = read(
            "{ separator = ' ', empty_means_none = true }",
            "{}",
            &[r#""a b""#, r#""""#, r#""NA""#],
        );
        assert_eq!(spaced, ["a+b", "", "-"]);
    }

    #[test]
    fn the_row_filter_sees_an_empty_cell_that_a_rule_reads_as_no_codes() {
        let mapping =
            "rows = 'not missing(dx)'\ncolumns.c = { from = 'dx', empty_means_none = true }";
        let mapping = Mapping::parse(mapping).unwrap();
        let lines = "{\"dx\": \"\"}\n{\"dx\": \"a\"}\n";
        let mut table = MappedTable::new(Box::new(JsonLines::new(lines.as_bytes())), &mapping);
        table.select(&["c".to_owned()]).unwrap();
        let mut row = Row::default();
        assert!(table.next(&mut row).unwrap());
        assert_eq!(row.codes_text(0, &mut Vec::new()), br#"["a"]"#);
        assert!(!table.next(&mut row).unwrap());
    }
}
