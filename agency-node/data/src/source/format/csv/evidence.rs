//! Collects evidence from a file's rows to choose the best rule for distinguishing new rows from continuation lines.

use super::texts::{Look, TextRule};

/// A rule with stronger guarantees may lose up to one row in this many.
const RARE: u64 = 1000;

/// The number of lost rows, and the line of the first.
type Lost = (u64, u64);

/// Statistics on how well each rule fits a file, collected while it is read as RFC 4180.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The total number of rows.
    pub(super) rows: u64,
    /// Lines of the longest text.
    lines: u64,
    /// The maximum number of lines in one quoted cell that look like whole rows.
    held: u64,
    /// Whether quotation marks in multi-line cells are escaped with a backslash.
    pub(super) backslashes: bool,
    /// Whether some cell is quoted needlessly. A writer that does so quotes every text.
    quotes_all: bool,
    /// The rows that each rule would lose, excluding rows without a quoted cell.
    lost: [Lost; 15],
    /// The rows without a quoted cell.
    unquoted: Lost,
}

impl Evidence {
    /// Records a row that consists of these lines and starts at line `number`.
    pub(super) fn add(&mut self, row: &[Look], number: u64) {
        let [first, others @ ..] = row else { return };
        let [within @ .., _] = others else {
            // A line that is not a row is reported elsewhere.
            if first.is_row {
                self.add_line(first, number);
            }
            return;
        };
        self.lines = self.lines.max(row.len() as u64);
        self.held = self.held.max(within.iter().filter(|line| line.is_row).count() as u64);
        for (rule, lost) in TextRule::all().zip(&mut self.lost) {
            if !rule.may_begin(first) || others.iter().any(|line| rule.begins_row(line)) {
                lose(lost, number);
            }
        }
    }

    /// Adds a row of one line with quotation marks.
    fn add_line(&mut self, row: &Look, number: u64) {
        self.quotes_all |= row.line.quotes_needlessly;
        if !row.line.has_text {
            return self.add_unquoted(number);
        }
        // A properly quoted row is accepted by every rule.
        if !row.is_proper_row() {
            for (rule, lost) in TextRule::all().zip(&mut self.lost) {
                if !rule.may_begin(row) {
                    lose(lost, number);
                }
            }
        }
    }

    /// Adds a row without a text in quotation marks.
    pub(super) fn add_unquoted(&mut self, number: u64) {
        lose(&mut self.unquoted, number);
    }

    /// Returns whether the writer quotes all texts and every row so far has a quoted cell.
    pub(super) fn quotes_every_row(&self) -> bool {
        self.quotes_all && self.unquoted.0 == 0
    }

    /// Returns the rule that loses the fewest rows, and its losses. A rule under which no row affects how others are
    /// read is preferred even if it loses a few more.
    pub(super) fn rule(&self) -> (TextRule, Lost) {
        let (lines, rows, backslashes) = (self.lines, Some(self.held), self.backslashes);
        let rule_of_file = |rule| TextRule { lines, rows, backslashes, ..rule };
        let rules = TextRule::all().map(rule_of_file).zip(self.lost);
        let rules = rules.filter(|(rule, _)| !rule.quoted || self.quotes_all);
        let rules: Vec<(TextRule, Lost)> =
            rules.map(|(rule, lost)| (rule, self.with_unquoted(rule, lost))).collect();
        let fewest = |(_, lost): &&(TextRule, Lost)| lost.0;
        let is_rare = |(_, lost): &&(TextRule, Lost)| lost.0 * RARE <= self.rows;
        let of = |quoted: bool| {
            let safe = rules.iter().filter(|(rule, _)| rule.whole_rows && rule.quoted == quoted);
            safe.min_by_key(fewest).filter(is_rare)
        };
        // If every row has a quoted cell, a line without one is a continuation, so a cell's content cannot inject
        // rows.
        let quoted = if self.quotes_every_row() { of(true) } else { None };
        let best = quoted.or_else(|| of(false)).or_else(|| of(true)).or_else(|| {
            // Rows without a quoted cell may be added later, so the fallback excludes the rules that require one.
            rules.iter().filter(|(rule, _)| !rule.quoted).min_by_key(fewest)
        });
        best.copied().unwrap_or((TextRule::unknown(0), (0, 0)))
    }

    /// Returns a rule's losses, adding the rows without a quoted cell if the rule requires one.
    fn with_unquoted(&self, rule: TextRule, lost: Lost) -> Lost {
        match (rule.quoted, lost, self.unquoted) {
            (false, ..) | (_, _, (0, _)) => lost,
            (true, (0, _), unquoted) => unquoted,
            (true, (rows, first), (more, other)) => (rows + more, first.min(other)),
        }
    }
}

fn lose(lost: &mut Lost, number: u64) {
    *lost = (lost.0 + 1, if lost.0 == 0 { number } else { lost.1 });
}
