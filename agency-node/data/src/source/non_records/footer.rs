//! Finds summaries below a table that are no sums: rows captioned "Median" or "Max", and a block of sparse rows that
//! empty lines set apart. No arithmetic confirms them, so they are never certain.

use super::shape::Shape;
use super::view::RowView;
use super::words::is_statistic;

/// Maximum number of rows of a summary, and the minimum number of rows above it.
const MAX_ROWS: usize = 50;
const MIN_ROWS_ABOVE: usize = 10;

/// The latest consecutive rows of one kind.
#[derive(Default)]
struct Run {
    lines: Vec<u64>,
    /// Whether such rows also occur among the records, where they mean nothing.
    is_ordinary: bool,
}

impl Run {
    fn add(&mut self, line: u64, is_member: bool, rows_above: usize) {
        if is_member && rows_above >= MIN_ROWS_ABOVE && self.lines.len() < MAX_ROWS {
            self.lines.push(line);
        } else {
            self.is_ordinary |= is_member || !self.lines.is_empty();
            self.lines.clear();
        }
    }
}

/// The state of the search.
#[derive(Default)]
pub(super) struct Footer {
    statistics: Run,
    has_sparse_statistic: bool,
    block: Run,
    has_number_in_block: bool,
    rows: usize,
    previous_line: u64,
}

impl Footer {
    pub(super) fn add(&mut self, row: &RowView, shape: &Shape) {
        let (line, is_sparse) = (row.line(), shape.gaps(row).next().is_some());
        let follows_gap = self.rows > 0 && line > self.previous_line + 1;
        if !row.is_marked_as_total() && !row.is_note {
            let is_captioned = row.texts().next().is_some_and(|(_, text)| is_statistic(text));
            self.statistics.add(line, is_captioned, self.rows);
            self.has_sparse_statistic |= is_captioned && is_sparse;
        }
        let is_in_block = is_sparse && (follows_gap || !self.block.lines.is_empty());
        self.block.add(line, is_in_block, self.rows);
        self.block.is_ordinary |= follows_gap && !is_sparse;
        self.has_number_in_block |= is_in_block && row.has_number();
        (self.rows, self.previous_line) = (self.rows + 1, line);
    }

    /// Returns the lines of the summaries.
    pub(super) fn finish(self) -> impl Iterator<Item = u64> {
        // "Max" is also a name, and one record with an empty cell may follow an empty line.
        let statistics = (self.has_sparse_statistic || self.statistics.lines.len() > 1)
            .then_some(self.statistics);
        let block = (self.has_number_in_block && self.block.lines.len() > 1).then_some(self.block);
        statistics.into_iter().chain(block).filter(|run| !run.is_ordinary).flat_map(|run| run.lines)
    }
}
