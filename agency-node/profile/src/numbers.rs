//! Exact statistics of the numbers in a column, collected in one pass and in constant memory.

/// Number of distinct values that are kept at each end of the range.
const EXTREMES: usize = 12;

/// The numbers of a column.
#[derive(Debug, Clone)]
pub struct Numbers {
    /// Number of cells.
    pub count: u64,
    /// Whether all numbers are integers.
    pub all_integers: bool,
    /// Whether the numbers are strictly increasing in row order.
    pub strictly_increasing: bool,
    /// The smallest distinct values with their row counts, smallest first.
    pub lowest: Vec<(f64, u64)>,
    /// The largest distinct values with their row counts, largest first.
    pub highest: Vec<(f64, u64)>,
    last: f64,
}

impl Default for Numbers {
    fn default() -> Self {
        Self::new()
    }
}

impl Numbers {
    /// Creates the statistics of no numbers.
    pub fn new() -> Self {
        let (lowest, highest, last) = (Vec::new(), Vec::new(), f64::NEG_INFINITY);
        Self { count: 0, all_integers: true, strictly_increasing: true, lowest, highest, last }
    }

    /// Adds `rows` cells with the same number.
    pub fn add(&mut self, number: f64, rows: u64) {
        self.count += rows;
        self.all_integers = self.all_integers && number.fract() == 0.0;
        self.strictly_increasing &= number > self.last;
        self.last = number;
        add_extreme(&mut self.lowest, (number, rows), |a, b| a < b);
        add_extreme(&mut self.highest, (number, rows), |a, b| a > b);
    }

    /// Adds the numbers of another table.
    pub fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.all_integers &= other.all_integers;
        self.strictly_increasing = false;
        other
            .lowest
            .iter()
            .for_each(|extreme| add_extreme(&mut self.lowest, *extreme, |a, b| a < b));
        other
            .highest
            .iter()
            .for_each(|extreme| add_extreme(&mut self.highest, *extreme, |a, b| a > b));
    }

    /// The smallest number, or infinity if there is none.
    pub fn min(&self) -> f64 {
        self.lowest.first().map_or(f64::INFINITY, |(number, _)| *number)
    }

    /// The largest number, or minus infinity if there is none.
    pub fn max(&self) -> f64 {
        self.highest.first().map_or(f64::NEG_INFINITY, |(number, _)| *number)
    }
}

/// Adds a number to the sorted list of the most extreme values. The counts are exact, because a value in the final list
/// has been in it since it was first seen.
fn add_extreme(
    extremes: &mut Vec<(f64, u64)>,
    (number, rows): (f64, u64),
    is_further: impl Fn(f64, f64) -> bool,
) {
    if extremes.get(EXTREMES - 1).is_some_and(|(innermost, _)| is_further(*innermost, number)) {
        return;
    }
    let at = extremes.partition_point(|(known, _)| is_further(*known, number));
    match extremes.get_mut(at) {
        Some((known, count)) if *known == number => *count += rows,
        _ => {
            extremes.insert(at, (number, rows));
            extremes.truncate(EXTREMES);
        }
    }
}
