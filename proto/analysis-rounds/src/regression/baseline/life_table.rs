//! Estimates the hazard in each bin of the second histogram, with every record at risk for as long as it was observed.

use super::histogram::{self, Counts};
use super::{Baseline, Bin, BinningError, intervals};
use crate::PublishedSum;
use crate::regression::time_grid::TimeGrid;

/// The largest probability of an event within one bin, which limits the bin's hazard to about 2.
const MAX_PROBABILITY: f64 = 0.86;

/// Builds the baseline from the histogram `sum` on `grid`.
pub(super) fn baseline(grid: TimeGrid, sum: &PublishedSum) -> Baseline {
    let (counts, noise) = (histogram::decode(&grid, sum), histogram::count_noise(sum));
    let mut bins = estimate_bins(&grid, &counts, noise);
    intervals::assign(&mut bins, &counts, noise);
    let error = binning_error(&bins, &counts, noise);
    Baseline::from_bins(grid, bins, error)
}

/// Estimates each bin's hazard and ties. `noise` is the standard deviation of the noise in a count.
pub(super) fn estimate_bins(grid: &TimeGrid, counts: &[Counts], noise: f64) -> Vec<Bin> {
    let estimate =
        |index: usize| estimate_bin(&counts[index], tied_share(grid, counts, index, noise), noise);
    (0..counts.len()).map(estimate).collect()
}

/// Estimates the bias from treating a narrow cluster of events as tied, although it may hide an order.
pub(super) fn binning_error(bins: &[Bin], counts: &[Counts], noise: f64) -> BinningError {
    let total: f64 = bins.iter().map(|bin| bin.events).sum();
    let mut error = BinningError::default();
    for (bin, counts) in bins.iter().zip(counts) {
        let Counts { events, censored, .. } = counts;
        // Noise, and the events outside the cluster, move the mean position by up to this much.
        let tolerance = 3.0 * events.position_noise + (1.0 - bin.tied_share) / 2.0;
        // A mean position at the bin's end proves that the events are tied, as whole numbers are.
        if events.position >= 1.0 - tolerance {
            continue;
        }
        let weight = bin.tied_share * bin.events / total;
        // Efron's method loses about a third of the squared probability if the events have an order.
        let probability = -libm::expm1(-bin.marginal_hazard);
        error.shrinkage += weight * probability * probability / 3.0;
        // Records that are censored at another time than the cluster's are exposed to all or none of it. Markov's
        // inequality bounds the share of the events on their other side, and half of that bound is typical.
        let distance = censored.position - events.position;
        if distance.abs() > tolerance + 3.0 * censored.position_noise {
            let misplaced = if distance > 0.0 {
                events.position / censored.position
            } else {
                (1.0 - events.position) / (1.0 - censored.position)
            };
            // The error cancels if all records share it.
            let leaving = censored.count / (censored.count + counts.later + noise);
            error.shift += weight * misplaced * leaving * (1.0 - leaving);
        }
    }
    error
}

/// Returns the share of a bin's events that exceeds what the denser of its neighbours explains.
fn tied_share(grid: &TimeGrid, counts: &[Counts], index: usize, noise: f64) -> f64 {
    let width = |bin: usize| grid.edges[bin + 1] - grid.edges[bin];
    let neighbours =
        [index.wrapping_sub(1), index + 1].into_iter().filter(|bin| *bin < counts.len());
    let density = neighbours.map(|bin| (counts[bin].events.count + noise) / width(bin));
    let explained = density.fold(0.0, f64::max) * width(index) + noise;
    (1.0 - explained / counts[index].events.count).max(0.0)
}

fn estimate_bin(counts: &Counts, tied_share: f64, noise: f64) -> Bin {
    let Counts { events, censored, later } = *counts;
    // The instant of the tied events, less an allowance for noise, so that records censored then stay at risk.
    let offset = events.position - 0.5 - 2.5 * events.position_noise;
    let mut bin = Bin {
        // No hazard is zero, so that every event is possible.
        events: events.count.max(0.01 * noise),
        event_position: events.position,
        tied_share,
        at_risk_from: (0.5 + offset / tied_share.max(0.01)).min(1.0) - 1e-4,
        ..Bin::default()
    };
    // `reach` is twice the mean share of the hazard that precedes an event. It is below 1 if follow-up ends within the
    // bin, because the events then come early.
    let (later, share) = (later.max(noise), bin.censored_share(censored.position));
    let exposed = later + censored.count * share;
    let reach = ((later + censored.count * share * share) / exposed).max(0.05);
    let probability = (bin.events / (exposed / reach + bin.events)).min(MAX_PROBABILITY);
    let hazard = -libm::log1p(-probability);
    bin.marginal_hazard = hazard / reach;
    // The mean of an exponential time that is truncated at `hazard`, to second order, as in Efron's method.
    bin.event_share = reach * (0.5 - hazard / 12.0);
    bin
}
