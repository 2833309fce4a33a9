//! Collects evidence from a CSV file's rows to choose the best rule for distinguishing new rows from the continuation
//! lines of a quoted cell.
//!
//! A rule *loses* a row if the row is valid under RFC 4180 but would be rejected or split under that rule.

use super::multiline::{LineShape, TextRule};

/// A rule under which no row affects how others are read (`whole_rows`) is preferred even if it loses up to one row in
/// this many.
const ROWS_PER_TOLERATED_LOSS: u64 = 1000;

/// The number of lost rows, and the line number of the first lost row.
type LostRows = (u64, u64);

/// Statistics on how well each rule fits a file, collected while it is read as RFC 4180.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The total number of rows.
    pub(super) rows: u64,
    /// The largest number of lines that one row spans.
    max_text_lines: u64,
    /// The maximum number of lines in one quoted cell that look like whole rows.
    max_row_like_lines: u64,
    /// Whether quotation marks in multi-line cells are escaped with a backslash.
    pub(super) backslashes: bool,
    /// Whether some cell is quoted needlessly. If so, the program that wrote the file is assumed to quote every text
    /// cell.
    quotes_all: bool,
    /// The rows that would be lost, counted separately for each of the 15 candidate rules, excluding rows without a
    /// quoted cell.
    lost: [LostRows; 15],
    /// The rows without a quoted cell.
    unquoted: LostRows,
}

impl Evidence {
    /// Records a row that consists of these lines and starts at `line_number`.
    pub(super) fn add(&mut self, row: &[LineShape], line_number: u64) {
        let [first, later_lines @ ..] = row else { return };
        let [middle_lines @ .., _] = later_lines else {
            // A single line that is not a complete row is no evidence for any rule. The table reader handles it as a
            // blank or defective row.
            if first.is_row {
                self.add_line(first, line_number);
            }
            return;
        };
        self.max_text_lines = self.max_text_lines.max(row.len() as u64);
        self.max_row_like_lines = self
            .max_row_like_lines
            .max(middle_lines.iter().filter(|line| line.is_row).count() as u64);
        for (rule, lost) in TextRule::all().zip(&mut self.lost) {
            if !rule.may_begin(first) || later_lines.iter().any(|line| rule.begins_row(line)) {
                count_lost_row(lost, line_number);
            }
        }
    }

    /// Records a single-line row that contains quotation marks.
    fn add_line(&mut self, row: &LineShape, line_number: u64) {
        self.quotes_all |= row.line.quotes_needlessly;
        if !row.line.has_quoted_cell {
            return self.add_unquoted(line_number);
        }
        // A properly quoted row is accepted by every rule.
        if !row.is_proper_row() {
            for (rule, lost) in TextRule::all().zip(&mut self.lost) {
                if !rule.may_begin(row) {
                    count_lost_row(lost, line_number);
                }
            }
        }
    }

    /// Adds a row without a quoted cell.
    pub(super) fn add_unquoted(&mut self, line_number: u64) {
        count_lost_row(&mut self.unquoted, line_number);
    }

    /// Returns whether the program that wrote the file appears to quote every text cell, and every row so far has a
    /// quoted cell.
    pub(super) fn quotes_every_row(&self) -> bool {
        self.quotes_all && self.unquoted.0 == 0
    }

    /// Returns the rule that loses the fewest rows, and its losses. A *safe* rule, under which no row affects how
    /// others are read, is preferred as long as it loses at most one row in `ROWS_PER_TOLERATED_LOSS`.
    pub(super) fn best_rule(&self) -> (TextRule, LostRows) {
        let (lines, rows, backslashes) =
            (self.max_text_lines, Some(self.max_row_like_lines), self.backslashes);
        let rule_of_file = |rule| TextRule { lines, rows, backslashes, ..rule };
        let rules = TextRule::all().map(rule_of_file).zip(self.lost);
        let rules = rules.filter(|(rule, _)| !rule.quoted || self.quotes_all);
        let rules: Vec<(TextRule, LostRows)> =
            rules.map(|(rule, lost)| (rule, self.with_unquoted(rule, lost))).collect();
        let lost_count = |(_, lost): &&(TextRule, LostRows)| lost.0;
        let is_rare =
            |(_, lost): &&(TextRule, LostRows)| lost.0 * ROWS_PER_TOLERATED_LOSS <= self.rows;
        let best_safe_rule = |quoted: bool| {
            let safe = rules.iter().filter(|(rule, _)| rule.whole_rows && rule.quoted == quoted);
            safe.min_by_key(lost_count).filter(is_rare)
        };
        // If every row has a quoted cell, a line without one is a continuation, so a cell's content cannot inject
        // rows.
        let quoted = if self.quotes_every_row() { best_safe_rule(true) } else { None };
        let best = quoted
            .or_else(|| best_safe_rule(false))
            .or_else(|| best_safe_rule(true))
            .or_else(|| {
                // Rows without a quoted cell may be added to the file later, so the fallback excludes the rules that
                // require a quoted cell.
                rules.iter().filter(|(rule, _)| !rule.quoted).min_by_key(lost_count)
            });
        best.copied().unwrap_or((TextRule::default_for_width(0), (0, 0)))
    }

    /// Returns a rule's losses, adding the rows without a quoted cell if the rule requires one.
    fn with_unquoted(&self, rule: TextRule, lost: LostRows) -> LostRows {
        match (rule.quoted, lost, self.unquoted) {
            (false, ..) | (_, _, (0, _)) => lost,
            (true, (0, _), unquoted) => unquoted,
            (true, (rows, first), (unquoted_rows, first_unquoted)) => {
                (rows + unquoted_rows, first.min(first_unquoted))
            }
        }
    }
}

fn count_lost_row(lost: &mut LostRows, line_number: u64) {
    *lost = (lost.0 + 1, if lost.0 == 0 { line_number } else { lost.1 });
}
