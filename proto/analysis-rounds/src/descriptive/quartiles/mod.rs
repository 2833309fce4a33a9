//! The medians and quartiles of a Table 1, from histograms whose bins follow the quartiles from round to round.
//!
//! A column has one histogram of all records and, if there are grouping columns, one for each of the `G` groups. A value
//! adds `sqrt(2 / (G + 1))` to one bin of the first and `sqrt(2G / (G + 1))` to one bin of its group's, so the squared
//! norm of its contribution is at most 2, wherever the bins lie. The bins depend only on published sums.

mod axis;
mod histogram;
mod search;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use self::axis::Axis;
use self::histogram::Histogram;
pub use self::search::Quantile;
use self::search::{Search, Settings};
use super::encoding::Encoding;
use super::read_cell;
use crate::{Context, PublishedSum};

/// The squared L2 norm of one value's contribution to the histograms of its column.
pub(super) const SQUARED_NORM: f64 = 2.0;

/// The rounds, and the bins of each histogram, with noise. The noise in a rank grows with the square root of both.
const NOISY_ROUNDS: u32 = 3;
const NOISY_BINS: usize = 32;

/// The same without noise. Every round after the first divides the bin of each of twelve values into at least 29 parts,
/// which determines eight significant digits.
const EXACT_ROUNDS: u32 = 6;
const EXACT_BINS: usize = 384;

/// A numeric characteristic whose median and quartiles are wanted. It needs manifest version 14.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quartiles {
    /// The column's name.
    pub column: String,
    /// Whether the column holds only whole numbers, so that no bin needs to be narrower than 1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_whole: bool,
}

/// The histograms of one column: that of all records, and then those of the groups.
pub(super) struct ColumnHistograms {
    position: usize,
    /// The index of the first histogram's first cell in the block.
    first_cell: usize,
    settings: Settings,
    searches: Vec<Search>,
}

/// Returns the number of rounds of a table that has quartiles.
pub(super) fn rounds(context: &Context) -> u32 {
    if context.is_exact { EXACT_ROUNDS } else { NOISY_ROUNDS }
}

/// Where a column is in a row, and what is known about it.
pub(super) struct Column {
    pub(super) position: usize,
    pub(super) bounds: (f64, f64),
    pub(super) is_whole: bool,
    pub(super) is_weighted: bool,
}

impl ColumnHistograms {
    /// Returns the histograms of the first round. `groups` is 0 without grouping columns.
    pub(super) fn new(
        column: &Column,
        groups: usize,
        first_cell: usize,
        context: &Context,
    ) -> Self {
        let (min, max) = column.bounds;
        let settings = Settings {
            // Without noise the search finds any values, so it need not trust the card.
            axis: Axis { min, max, is_whole: column.is_whole && !context.is_exact },
            bins: if context.is_exact { EXACT_BINS } else { NOISY_BINS },
            is_exact: context.is_exact,
            is_weighted: column.is_weighted,
        };
        let searches = vec![Search::new(settings); groups + 1];
        Self { position: column.position, first_cell, settings, searches }
    }

    pub(super) fn cell_count(&self) -> usize {
        self.searches.len() * self.settings.bins
    }

    /// Takes in the sum of one round.
    pub(super) fn advance(&mut self, sum: &PublishedSum, encoding: &Encoding) {
        let amounts: Vec<f64> = (0..self.searches.len()).map(|index| self.amount(index)).collect();
        for (index, (search, amount)) in self.searches.iter_mut().zip(amounts).enumerate() {
            let (first, bins) = (self.first_cell + index * self.settings.bins, search.edges.len());
            let read = |start: usize, scale: f64| -> Vec<f64> {
                let value = |cell: usize| sum.values.get(cell).copied().unwrap_or_default();
                (start..start + bins).map(|cell| value(cell) / (scale * amount)).collect()
            };
            let weights = read(first, encoding.scale);
            let squares = encoding.squares_scale.map_or_else(
                || weights.clone(),
                |scale| read(encoding.block_length + first, scale),
            );
            let noise = sum.noise / (encoding.scale * amount);
            search.advance(Histogram::new(search.edges.clone(), &weights, squares, noise));
        }
    }

    /// Calls `add` with the index and the amount of each cell of a record. `group` is `None` for a record in no group.
    pub(super) fn visit(&self, row: &[f64], group: Option<usize>, mut add: impl FnMut(usize, f64)) {
        let Some(value) = read_cell(row, self.position) else { return };
        let value = value.min(self.settings.axis.max);
        for index in [Some(0), group.map(|group| group + 1)].into_iter().flatten() {
            if let Some(search) = self.searches.get(index) {
                // The search makes the same steps for every value, however few bins its group uses.
                let mut bin = 0;
                for step in (0..=self.settings.bins.ilog2()).rev().map(|power| 1_usize << power) {
                    let edge = search.edges.get(bin + step - 1).copied().unwrap_or(f64::INFINITY);
                    bin += step * usize::from(edge < value);
                }
                add(self.first_cell + index * self.settings.bins + bin, self.amount(index));
            }
        }
    }

    /// Returns the quartiles of each histogram after the last round.
    pub(super) fn quartiles(&self) -> Vec<Option<[Quantile; 3]>> {
        self.searches.iter().map(Search::quartiles).collect()
    }

    /// Returns the standard deviation of the noise in the rank of a group's median, given that of one cell.
    pub(super) fn rank_noise(&self, cell_noise: f64) -> f64 {
        let bins = self.settings.bins as f64;
        cell_noise * bins.sqrt() / 2.0 / self.amount(self.searches.len() - 1)
    }

    /// Returns what a value adds to a bin of the histogram at `index`.
    fn amount(&self, index: usize) -> f64 {
        let histograms = self.searches.len() as f64;
        let share = if index == 0 { 1.0 } else { histograms - 1.0 } / histograms;
        (SQUARED_NORM * share).sqrt()
    }
}
