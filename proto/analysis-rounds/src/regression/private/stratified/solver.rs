//! Finds the effects of the bins and of the cells that together explain the sums over both: weighted least squares in a
//! two-way table, with a ridge against noise.

use super::cells::Cells;
use crate::linear_algebra::Matrix;

/// A cell's ridge is the noise in its sum plus this share of its events. A bin needs one only if it has few events, so a
/// course that all strata share is assigned to the bins.
const RELATIVE_CELL_RIDGE: f64 = 0.05;

/// A value for each bin and for each cell.
#[derive(Debug, Clone)]
pub(super) struct Margins<T = f64> {
    pub bins: Vec<T>,
    pub cells: Vec<T>,
}

impl<T> Margins<T> {
    /// Returns margins of the same shape, with the values that `function` computes from pairs of values.
    pub fn zip_with<U, V>(&self, other: &Margins<U>, function: impl Fn(&T, &U) -> V) -> Margins<V> {
        let zip = |left: &[T], right: &[U]| {
            left.iter().zip(right).map(|(left, right)| function(left, right)).collect()
        };
        Margins { bins: zip(&self.bins, &other.bins), cells: zip(&self.cells, &other.cells) }
    }

    /// Iterates over the bins and then the cells.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.bins.iter().chain(&self.cells)
    }

    /// Like [`Self::iter`], for changing the values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.bins.iter_mut().chain(&mut self.cells)
    }
}

/// The factorised normal equations.
#[derive(Debug, Clone)]
pub(super) struct Solver {
    /// The events of each bin and cell, without the steps that are left out.
    pub events: Margins,
    /// The events plus the ridge.
    pub divisors: Margins,
    /// The inverse of the equations of the bins, after the cells have been eliminated.
    inverse: Matrix,
}

impl Solver {
    /// Creates the solver for a table with these `events` in its steps, and with this noise in the sums.
    pub fn new(cells: &Cells, events: &[f64], bin_noise: f64, cell_noise: f64) -> Self {
        let totals = Margins { bins: cells.sum_by_bin(events), cells: cells.sum_by_cell(events) };
        let cell_divisor = |events: &f64| {
            if cells.cell_share > 0.0 {
                (1.0 + RELATIVE_CELL_RIDGE) * events + cell_noise
            } else {
                f64::INFINITY
            }
        };
        let divisors = Margins {
            bins: totals.bins.iter().map(|events| events.max(2.0 * bin_noise)).collect(),
            cells: totals.cells.iter().map(cell_divisor).collect(),
        };
        let bins = cells.bin_count;
        let mut equations = Matrix::from_fn(bins, |a, b| f64::from(a == b) * divisors.bins[a]);
        for (events, of_bin) in events.chunks(bins).zip(cells.of_step.chunks(bins)) {
            for a in 0..bins {
                for b in (0..bins).filter(|b| of_bin[*b] == of_bin[a]) {
                    equations[(a, b)] -= events[a] * events[b] / divisors.cells[of_bin[a]];
                }
            }
        }
        let inverse = equations.inverse().unwrap_or_else(|| Matrix::diagonal(bins, 0.0));
        Self { events: totals, divisors, inverse }
    }

    /// Returns the effects for the given sums. `cells` and `events` are those of [`Self::new`]. The sum of a bin or cell
    /// that is left out is noise alone, and is ignored.
    pub fn solve(&self, cells: &Cells, events: &[f64], sums: &Margins) -> Margins {
        let mut sums = sums.zip_with(&self.events, |sum, events| f64::from(*events > 0.0) * sum);
        let steps = || (0..cells.bin_count).cycle().zip(&cells.of_step).zip(events);
        for ((bin, cell), events) in steps() {
            sums.bins[bin] -= events * sums.cells[*cell] / self.divisors.cells[*cell];
        }
        let bins = self.inverse.apply(&sums.bins);
        for ((bin, cell), events) in steps() {
            sums.cells[*cell] -= events * bins[bin];
        }
        let cells = sums.cells.iter().zip(&self.divisors.cells).map(|(sum, divisor)| sum / divisor);
        Margins { bins, cells: cells.collect() }
    }
}
