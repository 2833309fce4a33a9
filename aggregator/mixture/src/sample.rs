//! Draws rows from the fitted mixture.
//!
//! The rows of each mixture component, called a class, are a randomly shifted Kronecker sequence (quasi-Monte Carlo).
//! Each row has the model's distribution, and counts over many rows are nearer to the model's than those of independent
//! draws.

use tributary_analysis_rounds::marginals::{BinnedColumn, CellValue, Counts};

use crate::fit::{CLASSES, Mixture};
use crate::random::{Discrete, Random};

/// If a column's decimal places are unknown, a number drawn from `low..=high` gets
/// `max(0, floor(CONTINUOUS_DIGITS - log10(high - low)))` of them.
const CONTINUOUS_DIGITS: f64 = 4.0;

/// One value of a synthetic row.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Value {
    /// An empty cell.
    Missing,
    /// The index of a category.
    Category(usize),
    /// A number, or a date as a number.
    Number(f64),
}

/// Turns row numbers into rows.
pub struct Sampler<'a> {
    columns: Vec<ColumnSampler<'a>>,
    /// The classes in random order, so that a table with few rows uses a random subset of the classes.
    classes: Vec<u32>,
}

struct ColumnSampler<'a> {
    column: &'a BinnedColumn,
    /// The irrational increment between consecutive terms of this column's Kronecker sequence.
    step: f64,
    /// For each class, the sequence's start and the distribution of the bins.
    classes: Vec<(f64, Discrete)>,
    /// For each bin, the distribution over its cells (the categories or value ranges that the bin merges).
    cells: Vec<Discrete>,
}

impl<'a> Sampler<'a> {
    /// Prepares the sequences of a `mixture` that was fitted to `counts`.
    pub fn new(counts: &'a Counts, mixture: &Mixture, random: &mut Random) -> Self {
        // Each column's step in the Kronecker sequence comes from the square root of a different prime. These roots
        // are linearly independent over the rationals, so the sequence is equidistributed.
        let primes =
            (2_u32..).filter(|&number| (2..=number.isqrt()).all(|divisor| number % divisor != 0));
        let columns =
            counts.columns.iter().enumerate().zip(primes).map(|((index, column), prime)| {
                ColumnSampler {
                    column,
                    step: f64::from(prime).sqrt().fract(),
                    classes: (0..CLASSES)
                        .map(|class| {
                            (
                                random.uniform(),
                                Discrete::new(mixture.bin_probabilities(index, class)),
                            )
                        })
                        .collect(),
                    cells: column
                        .bins
                        .iter()
                        .map(|cells| Discrete::new(cells.iter().map(|cell| cell.weight)))
                        .collect(),
                }
            });
        Self { columns: columns.collect(), classes: random.permutation(CLASSES as u32) }
    }

    /// Returns the values of the row with this number. A table of n rows should use the numbers below n.
    pub fn row(&self, number: u32) -> impl Iterator<Item = Value> {
        let class = self.classes[number as usize % CLASSES] as usize;
        let position = f64::from(number / CLASSES as u32);
        self.columns.iter().map(move |sampler| {
            let (start, bins) = &sampler.classes[class];
            let (bin, quantile) = bins.locate((start + position * sampler.step).fract());
            let (cell, quantile) = sampler.cells[bin].locate(quantile);
            match sampler.column.bins[bin][cell].value {
                CellValue::Missing => Value::Missing,
                CellValue::Category(index) => Value::Category(index),
                CellValue::Range(low, high) => {
                    Value::Number(number_at(low, high, sampler.column.decimals, quantile))
                }
            }
        })
    }
}

/// Returns the number at a quantile of the uniform distribution from `low` to `high`, both included.
fn number_at(low: f64, high: f64, decimals: Option<u8>, quantile: f64) -> f64 {
    if low >= high {
        return low;
    }
    let places = decimals
        .map_or_else(|| (CONTINUOUS_DIGITS - (high - low).log10()).floor().max(0.0), f64::from);
    let scale = 10.0_f64.powi(places as i32);
    let (first, after_last) = ((low * scale).round(), (high * scale).round() + 1.0);
    let number = (first * (1.0 - quantile) + after_last * quantile).floor() / scale;
    // Adding zero turns a negative zero into a positive one.
    if number.is_finite() { number.clamp(low, high) + 0.0 } else { low }
}
