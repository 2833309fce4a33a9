//! Counts exactly what becomes of each row of a table. Rows that were read and never accounted for appear in the
//! account as [`Omission::Unexplained`], so no code can drop a row silently.

use std::collections::BTreeMap;

use super::{Change, Count, Counted, Entry, Omission, RowAccount};

/// Builds an exact [`RowAccount`]. A column is identified by its index in the list given to [`RowCounter::new`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowCounter {
    columns: Vec<String>,
    read: u64,
    used: u64,
    left_out: BTreeMap<(Omission, Option<usize>), u64>,
    changed: BTreeMap<(Change, Option<usize>), u64>,
    /// The changes to the open row, which count only if the row is kept.
    pending: Vec<(Change, Option<usize>)>,
}

/// A row that has been read, and must now be kept or left out.
#[derive(Debug)]
#[must_use = "keep the row, or leave it out with a reason"]
pub struct OpenRow<'a>(&'a mut RowCounter);

impl RowCounter {
    /// Creates a counter for a table with these columns.
    pub fn new(columns: Vec<String>) -> Self {
        Self { columns, ..Self::default() }
    }

    /// Counts a row as read.
    pub fn read(&mut self) -> OpenRow<'_> {
        self.read += 1;
        self.pending.clear();
        OpenRow(self)
    }

    /// Counts rows as read, for code that handles many rows at once.
    pub fn count_read(&mut self, rows: u64) {
        self.read += rows;
    }

    /// Counts rows that were already read as used.
    pub fn count_used(&mut self, rows: u64) {
        self.used += rows;
    }

    /// Counts rows that were already read as left out.
    pub fn count_left_out(&mut self, reason: Omission, column: Option<usize>, rows: u64) {
        if rows > 0 {
            *self.left_out.entry((reason, column)).or_default() += rows;
        }
    }

    /// Counts a change to used rows.
    pub fn count_changed(&mut self, change: Change, column: Option<usize>, rows: u64) {
        if rows > 0 {
            *self.changed.entry((change, column)).or_default() += rows;
        }
    }

    /// Counts rows that were kept as left out by a later step.
    pub fn withdraw(&mut self, reason: Omission, column: Option<usize>, rows: u64) {
        let rows = rows.min(self.used);
        self.used -= rows;
        self.count_left_out(reason, column, rows);
    }

    /// Returns the account of the rows so far.
    pub fn account(&self) -> RowAccount {
        let mut left_out = self.entries(&self.left_out);
        let unexplained = self.read.saturating_sub(self.used + self.left_out.values().sum::<u64>());
        if unexplained > 0 {
            let rows = Count::exact(unexplained);
            left_out.push(Entry { reason: Omission::Unexplained, column: None, rows });
        }
        RowAccount {
            unit: Counted::Rows,
            read: Count::exact(self.read),
            used: Count::exact(self.used),
            left_out,
            changed: self.entries(&self.changed),
            ..RowAccount::default()
        }
    }

    fn entries<Reason: Copy>(
        &self,
        counts: &BTreeMap<(Reason, Option<usize>), u64>,
    ) -> Vec<Entry<Reason>> {
        let entries = counts.iter().map(|((reason, column), rows)| Entry {
            reason: *reason,
            column: column.and_then(|index| self.columns.get(index)).cloned(),
            rows: Count::exact(*rows),
        });
        entries.collect()
    }
}

impl OpenRow<'_> {
    /// Returns the value clamped to the bounds, and records the change if there is one. NaN stays NaN.
    pub fn clamp(&mut self, column: usize, value: f64, min: f64, max: f64) -> f64 {
        if value < min || value > max {
            self.change(Change::Clamped, Some(column));
            return value.max(min).min(max);
        }
        value
    }

    /// Records a change to the row. Repeating it has no effect.
    pub fn change(&mut self, change: Change, column: Option<usize>) {
        if !self.0.pending.contains(&(change, column)) {
            self.0.pending.push((change, column));
        }
    }

    /// Counts the row as used, with its changes.
    pub fn keep(self) {
        self.0.used += 1;
        while let Some((change, column)) = self.0.pending.pop() {
            self.0.count_changed(change, column, 1);
        }
    }

    /// Counts the row as left out. Its changes affect no result, and are not counted.
    pub fn leave_out(self, reason: Omission, column: Option<usize>) {
        self.0.count_left_out(reason, column, 1);
    }
}
