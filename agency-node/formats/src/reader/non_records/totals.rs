//! Finds the rows that are exactly the sum of the records above them, or of those since the previous total, and a
//! last row that is their mean.
//!
//! A caption or an empty cell lowers the evidence that is needed, but never suffices: "Total" is also a kind of loss.

use super::shape::Shape;
use super::view::RowView;
use super::words::Caption;

/// Maximum number of columns that are summed.
const MAX_COLUMNS: usize = 64;

/// The evidence in bits from which a row is a total: without any other sign, and with one.
const BITS: f64 = 20.0;
const MARKED_BITS: f64 = 10.0;

/// The evidence in bits from which a last row with the caption of a mean is one.
const MEAN_BITS: f64 = 6.0;

/// The sum of some cells of one column.
#[derive(Clone, Copy, Default)]
struct Sum {
    value: f64,
    /// The number of cells other than zero.
    addends: f64,
    /// The largest absolute value of a cell.
    largest: f64,
}

/// A numeric column.
#[derive(Default)]
struct Summed {
    at: usize,
    /// The sums of all records, and of those since the latest total.
    sums: [Sum; 2],
    /// The number of records that have a number.
    count: f64,
    previous: f64,
}

/// The state of the search.
pub(super) struct Totals<'a> {
    shape: &'a Shape,
    columns: Vec<Summed>,
    has_found_total: bool,
    has_seen_mean_caption: bool,
    /// The line of a row of means that no record has followed.
    pub(super) final_mean: Option<u64>,
}

impl<'a> Totals<'a> {
    pub(super) fn new(shape: &'a Shape) -> Self {
        let columns = shape.numeric_columns().take(MAX_COLUMNS);
        let columns = columns.map(|at| Summed { at, ..Summed::default() }).collect();
        Self {
            shape,
            columns,
            has_found_total: false,
            has_seen_mean_caption: false,
            final_mean: None,
        }
    }

    /// Returns whether the row is a total. A record is added to the sums.
    pub(super) fn claim(&mut self, row: &RowView) -> bool {
        let bits = self.evidence(row, 0).max(self.evidence(row, 1));
        let is_marked = || row.caption.is_some() || self.shape.gaps(row).next().is_some();
        let is_total =
            bits >= BITS || (bits >= MARKED_BITS && (self.has_found_total || is_marked()));
        self.has_found_total |= is_total;
        // "Average" is also a grade, which several records would have.
        let has_mean_caption = matches!(row.caption, Some((Caption::Mean, _)));
        if !is_total {
            let is_mean = has_mean_caption && !self.has_seen_mean_caption && self.holds_means(row);
            self.final_mean = is_mean.then(|| row.line());
        }
        self.has_seen_mean_caption |= has_mean_caption;
        let is_record = !is_total && self.final_mean.is_none();
        for column in &mut self.columns {
            column.count += f64::from(is_record && row.number(column.at).is_some());
            let number = row.number(column.at).unwrap_or(0.0);
            for sum in column.sums.iter_mut().filter(|_| is_record && number != 0.0) {
                (sum.value, sum.addends) = (sum.value + number, sum.addends + 1.0);
                sum.largest = sum.largest.max(number.abs());
            }
            // A subtotal ends its group even if suppressed cells keep it from matching.
            if is_total || row.is_marked_as_total() {
                column.sums[1] = Sum::default();
            }
            column.previous = number;
        }
        is_total
    }

    /// Whether the latest row has a number that makes up a large part of a sum of many.
    pub(super) fn has_outsized_end(&self) -> bool {
        self.columns.iter().any(|Summed { sums: [all, _], previous, .. }| {
            all.addends >= 20.0 && previous / all.value > 0.2
        })
    }

    /// Whether each number of the row is the rounded mean of the records above it.
    fn holds_means(&self, row: &RowView) -> bool {
        let mut bits = 0.0;
        for Summed { at, sums: [all, _], count, .. } in &self.columns {
            let Some(number) = row.number(*at).filter(|_| *count >= 3.0) else { continue };
            let step = resolution(number).min(1.0);
            if (all.value / count - number).abs() > 0.501 * step {
                return false;
            }
            // Every record equals the mean of a constant column.
            if number.abs() < all.largest {
                bits += bits_of_agreement(number, step, 1);
            }
        }
        bits >= MEAN_BITS
    }

    /// Returns the evidence in bits that the row holds the sums with this index.
    fn evidence(&self, row: &RowView, index: usize) -> f64 {
        let (mut bits, mut addends, mut counted) = (0.0, 0.0_f64, f64::NAN);
        for column in &self.columns {
            let (Some(number), Some(sum)) = (row.number(column.at), column.sums.get(index)) else {
                continue;
            };
            // In a series that doubles, each number is the sum of those before it. Two columns with the same numbers
            // are one piece of evidence. A sum that is no larger than one of its terms is none: a
            // standardised column adds up to 0, after which any record can equal the running sum.
            let is_informative =
                number != 2.0 * column.previous && number != counted && number.abs() > sum.largest;
            if sum.addends >= 3.0 && is_informative && is_sum(number, sum.value) {
                bits += bits_of_agreement(number, resolution(number), self.columns.len());
                (addends, counted) = (addends.max(sum.addends), number);
            }
        }
        bits + bits_of_size(addends)
    }
}

/// Whether a number equals a sum, except for the rounding of decimals.
pub(super) fn is_sum(number: f64, sum: f64) -> bool {
    let tolerance = if number.fract() == 0.0 && sum.fract() == 0.0 { 1e-12 } else { 1e-5 };
    number != 0.0 && (sum - number).abs() <= tolerance * number.abs()
}

/// Returns the evidence of a matching sum, which is one of `comparisons`. A coincidence as strong as `n` bits is
/// expected in about one of 2^n tables.
pub(super) fn bits_of_agreement(sum: f64, step: f64, comparisons: usize) -> f64 {
    let step = if step < 1.0 { step.max(1e-5 * sum.abs()) } else { step };
    (sum.abs() / step / comparisons as f64).log2().max(0.0)
}

/// Returns the evidence that a row is as large as this many others together, which a record seldom is.
pub(super) fn bits_of_size(addends: f64) -> f64 {
    addends.min(16.0) / 2.0
}

/// Returns the step between numbers that are written like this one. Round numbers agree by chance more often.
pub(super) fn resolution(number: f64) -> f64 {
    let divides = |step: &f64| ((number / step).round() * step - number).abs() < 1e-9 * step;
    [1e6, 1e5, 1e4, 1e3, 100.0, 10.0, 5.0, 1.0, 0.5, 0.1].into_iter().find(divides).unwrap_or(0.01)
}
