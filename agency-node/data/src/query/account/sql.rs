//! The row account of an SQL query. A row is *selected* if it meets the conditions of at least one table of sums, and
//! a change counts only if such a table makes it.
//!
//! Rows that are privacy units of their own are counted in a histogram of their changes, which takes the same work for
//! every row, selected or not.

use pulp::Arch;
use tributary_job::query::{Grid, QuerySpec};

use super::{Counts, FilterCause, Shares, share_of_change};
use crate::query::sums::{BatchMatches, RowMatch};

/// Number of checks that one histogram covers.
const CHECKS_PER_HISTOGRAM: usize = 8;

/// Number of counters for each entry of a histogram, which consecutive rows use in turn. Most rows fall into the same
/// entry, so with one counter each addition would wait for the previous one.
const LANES: usize = 4;

/// The running account of an SQL query.
pub(in crate::query) struct SqlAccount {
    pub(in crate::query) counts: Counts,
    /// The item of each check.
    items: Vec<usize>,
    /// For each table of sums, the bits of its checks.
    table_checks: Vec<u64>,
    /// For each byte of the word of changes, the rows by their number of changes and by that byte.
    histograms: Vec<Vec<[u64; LANES]>>,
    selected: u64,
    /// The items of one row's changes.
    scratch: Vec<usize>,
}

impl SqlAccount {
    /// Creates an empty account for sums on this grid.
    pub(in crate::query) fn new(spec: &QuerySpec, grid: Grid) -> Self {
        let mut counts = Counts::new(spec, spec.account_steps(grid.steps() as f64));
        let (checks, mut table_checks) = (spec.column_checks(), vec![0; spec.tables.len()]);
        let mut items = Vec::new();
        for (index, check) in checks.iter().enumerate() {
            items.push(counts.item(check.item.fate, check.item.column.as_deref()));
            for (bits, applies) in table_checks.iter_mut().zip(&check.tables) {
                *bits |= u64::from(*applies) << index;
            }
        }
        let histogram = vec![[0; LANES]; (checks.len() + 1) << CHECKS_PER_HISTOGRAM];
        let histograms = vec![histogram; checks.len().div_ceil(CHECKS_PER_HISTOGRAM)];
        Self { counts, items, table_checks, histograms, selected: 0, scratch: Vec::new() }
    }

    /// Returns the bits of the checks of a table of sums.
    #[inline]
    pub(in crate::query) fn checks_of(&self, table: usize) -> u64 {
        self.table_checks.get(table).copied().unwrap_or(0)
    }

    /// Counts `rows` equal rows, given their match result for each table of sums.
    #[inline]
    pub(in crate::query) fn add_rows(
        &mut self,
        matches: impl Iterator<Item = RowMatch>,
        changes: u64,
        rows: u64,
    ) {
        let (mut is_selected, mut checks) = (false, 0);
        for RowMatch { table, holds, .. } in matches {
            is_selected |= holds;
            checks |= self.checks_of(table) * u64::from(holds);
        }
        let unselected = rows * u64::from(!is_selected);
        self.counts.filter(self.counts.filter_cause(changes), unselected, unselected);
        self.selected = self.selected.saturating_add(rows * u64::from(is_selected));
        self.add_to_histograms(&[changes & checks], rows);
    }

    /// Counts a batch. `changes` has a word for each row.
    #[inline(never)]
    pub(in crate::query) fn add_batch(&mut self, matches: &[BatchMatches], changes: &[u64]) {
        // Newer instruction sets compare 64-bit vectors and count the bits of a word in one instruction.
        Arch::new().dispatch(
            #[inline(always)]
            move || {
                // Consuming `self` makes this a `FnOnce`. Any other closure is called through a shim, which is too large to be
                // inlined and is therefore compiled for the baseline instruction set.
                let account = self;
                account.count_batch(matches, changes);
            },
        );
    }

    #[inline(always)]
    fn count_batch(&mut self, matches: &[BatchMatches], changes: &[u64]) {
        let mut selected = vec![false; changes.len()];
        for table in matches {
            selected.iter_mut().zip(table.holds()).for_each(|(any, holds)| *any |= holds);
        }
        let selected_rows = u64::from(selected.iter().map(|any| u32::from(*any)).sum::<u32>());
        self.selected += selected_rows;
        let mut unselected = changes.len() as u64 - selected_rows;
        // A pass for each doubtful check is faster than an indexed count for each row.
        let doubts = self.counts.doubts;
        for bit in (0..u64::BITS).filter(|bit| (doubts >> bit) & 1 == 1) {
            let has_cause = |(changes, is_selected): (&u64, &bool)| {
                u64::from(((changes & doubts) >> bit == 1) & !is_selected)
            };
            let rows = changes.iter().zip(&selected).map(has_cause).sum();
            self.counts.filter(self.counts.filter_cause(1 << bit), rows, rows);
            unselected -= rows;
        }
        self.counts.filter(FilterCause::default(), unselected, unselected);
        if self.items.is_empty() {
            return;
        }
        let mut counted = vec![0; changes.len()];
        for (table, checks) in matches.iter().zip(&self.table_checks) {
            for ((counted, changes), holds) in counted.iter_mut().zip(changes).zip(table.holds()) {
                *counted |= changes & checks & u64::from(*holds).wrapping_neg();
            }
        }
        self.add_to_histograms(&counted, 1);
    }

    /// Counts used rows of a person that have the same changes.
    pub(in crate::query) fn keep(&mut self, rows: u64, changes: u64, shares: &mut Shares) {
        self.scratch.clear();
        let items = self.items.iter().enumerate().filter(|(bit, _)| (changes >> bit) & 1 == 1);
        self.scratch.extend(items.map(|(_, item)| *item));
        self.counts.keep(rows, &self.scratch, shares.take(rows), 1);
    }

    /// Returns the counts of all rows.
    pub(in crate::query) fn finish(self) -> Counts {
        let Self { mut counts, items, histograms, selected, .. } = self;
        let budget = counts.steps_of(1);
        let total = |lanes: &[u64; LANES]| lanes.iter().copied().fold(0, u64::saturating_add);
        let histograms: Vec<Vec<u64>> =
            histograms.iter().map(|histogram| histogram.iter().map(total).collect()).collect();
        for (histogram, items) in histograms.iter().zip(items.chunks(CHECKS_PER_HISTOGRAM)) {
            for (index, rows) in histogram.iter().enumerate().filter(|(_, rows)| **rows > 0) {
                let share = share_of_change(budget, index >> CHECKS_PER_HISTOGRAM);
                for (_, item) in items.iter().enumerate().filter(|(bit, _)| (index >> bit) & 1 == 1)
                {
                    counts.add(*item, *rows, share.saturating_mul(*rows as i64));
                }
            }
        }
        // A histogram's first entries are for rows without a change, and the others for selected rows that have one.
        let changed = histograms.iter().take(1).flatten().skip(1 << CHECKS_PER_HISTOGRAM).sum();
        counts.keep(selected, &[], budget, selected.saturating_sub(changed));
        counts
    }

    /// Adds each word of changes `rows` times.
    #[inline(always)]
    fn add_to_histograms(&mut self, changes: &[u64], rows: u64) {
        for (byte, histogram) in self.histograms.iter_mut().enumerate() {
            for (row, changes) in changes.iter().enumerate() {
                let bits = usize::from((changes >> (byte * CHECKS_PER_HISTOGRAM)) as u8);
                let index = ((changes.count_ones() as usize) << CHECKS_PER_HISTOGRAM) | bits;
                let lanes = histogram.get_mut(index);
                if let Some(count) = lanes.and_then(|lanes| lanes.get_mut(row % LANES)) {
                    *count = count.saturating_add(rows);
                }
            }
        }
    }
}
