//! Finds the effects of the bins and of the cells that together explain the sums over both.
//!
//! The bins and the whole strata are fitted jointly, by weighted least squares in their two-way table. What remains of a
//! cell's sum then gives its difference from its stratum. A joint fit of bins and cells would magnify the noise, because a
//! run of bins and the cells that cover about the same time measure nearly the same thing.

use super::cells::Cells;
use super::margins::Margins;
use crate::linear_algebra::{Matrix, add_scaled};

/// The ridge of a stratum or cell is this share of its events, plus half of the noise in its sum. A bin needs one only if it
/// has few events, so a course that all strata share is assigned to the bins.
const RELATIVE_RIDGE: f64 = 0.01;

/// The factorised normal equations.
#[derive(Debug, Clone)]
pub(super) struct Solver {
    /// The events of each bin and cell, without the steps that are left out.
    pub events: Margins,
    /// The events plus the ridge.
    pub divisors: Margins,
    stratum_divisors: Vec<f64>,
    /// The inverse of the equations of the bins, after the strata have been eliminated.
    inverse: Matrix,
}

impl Solver {
    /// Creates the solver for a table with these `events` in its steps, and with this noise in the sums. `cell_noise` is
    /// infinite if there are no sums by cell.
    pub fn new(cells: &Cells, events: &[f64], bin_noise: f64, cell_noise: f64) -> Self {
        let totals = cells.margins(events);
        let with_ridge = |events: f64| (1.0 + RELATIVE_RIDGE) * events + cell_noise / 2.0;
        let divisors = Margins {
            bins: totals.bins.iter().map(|events| events.max(2.0 * bin_noise)).collect(),
            cells: totals.cells.iter().copied().map(with_ridge).collect(),
        };
        let strata = || events.chunks(cells.bin_count);
        let stratum_divisors: Vec<f64> =
            strata().map(|events| with_ridge(events.iter().sum())).collect();
        let equations = Matrix::from_fn(cells.bin_count, |a, b| {
            let shared =
                strata().zip(&stratum_divisors).map(|(own, divisor)| own[a] * own[b] / divisor);
            f64::from(a == b) * divisors.bins[a] - shared.sum::<f64>()
        });
        let inverse = equations.inverse().unwrap_or_else(|| Matrix::diagonal(cells.bin_count, 0.0));
        Self { events: totals, divisors, stratum_divisors, inverse }
    }

    /// Returns the effects for the given sums. `cells` and `events` are those of [`Self::new`]. The sum of a bin or cell
    /// that is left out is noise alone, and is ignored.
    pub fn solve(&self, cells: &Cells, events: &[f64], sums: &Margins) -> Margins {
        let mut sums = sums.zip_with(&self.events, |sum, events| f64::from(*events > 0.0) * sum);
        let strata = || events.chunks(cells.bin_count).zip(&self.stratum_divisors).enumerate();
        for (stratum, (events, divisor)) in strata() {
            let total: f64 = sums.cells[cells.range(stratum)].iter().sum();
            add_scaled(&mut sums.bins, -total / divisor, events);
        }
        let mut effects = Margins { bins: self.inverse.apply(&sums.bins), cells: sums.cells };
        for (stratum, (events, divisor)) in strata() {
            for ((cell, events), effect) in
                cells.of_stratum(stratum).iter().zip(events).zip(&effects.bins)
            {
                effects.cells[*cell] -= events * effect;
            }
            let remainder: f64 = effects.cells[cells.range(stratum)].iter().sum();
            let per_event = remainder / events.iter().sum::<f64>().max(f64::MIN_POSITIVE);
            for cell in cells.range(stratum) {
                let own = effects.cells[cell] - per_event * self.events.cells[cell];
                effects.cells[cell] = remainder / divisor + own / self.divisors.cells[cell];
            }
        }
        effects
    }
}
