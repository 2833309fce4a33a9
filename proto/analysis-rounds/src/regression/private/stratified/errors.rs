//! What the errors of the hazards and of the risk sets' means add to the covariance of a noisy stratified Cox model.
//!
//! The score's error is the sum, over all time at risk, of the hazard's error times that of the mean. Their noise is
//! independent, so it adds a variance, which is found by simulating that noise. Within a cell both are taken to be constant,
//! and within a bin the hazard's slope is only approximate, which causes a bias where both have a trend. That bias is
//! estimated from the neighbours, and its square is added.

use super::surface::{Effect, Surface};
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::design::Design;
use crate::regression::fit::Fit;
use crate::regression::private::newton::{Measurement, Newton};
use crate::regression::private::sandwich;
use crate::regression::scores::Point;

/// The trend within a bin is at most this multiple of the difference between neighbouring bins.
const MAX_RELATIVE_SPREAD: f64 = 2.0;

/// The slope of the hazard within a bin is assumed to be wrong by this fraction.
const SLOPE_ERROR: f64 = 0.5;

/// The trends within a stratum that has one cell cannot be measured. They are assumed to move the score by this many
/// standard deviations of a term for each event, in a direction that differs between strata.
const UNMEASURED_BIAS: f64 = 0.02;

/// The result warns if the bins' bias is more than this share of a term's variance, or if more than `MAX_TREND_SHARE` of
/// its information comes from trends within bins.
const MAX_BIAS_SHARE: f64 = 0.5;
const MAX_TREND_SHARE: f64 = 0.25;

/// A term is withheld if its variance within risk sets is below this fraction of that between them.
const MIN_WITHIN_RATIO: f64 = 0.004;

/// The noise is simulated this many times for the hazards and for the means, and every pair of these gives a product.
const DRAWS: usize = 32;

/// The means' variation over time counts only beyond this multiple of what noise is expected to cause.
const NOISE_MARGIN: f64 = 1.5;

/// The errors of the whitened score, summed over all units.
pub(super) struct ScoreErrors {
    /// The variance of each term's coordinate.
    pub variance: f64,
    pub bias: Vec<f64>,
    /// The information that only reflects trends within bins, and that which noise in the means adds to each coordinate.
    trend_information: Matrix,
    noise_information: f64,
}

impl ScoreErrors {
    /// Estimates the errors of a score that multiplies each bin by its factor in `time_factors`.
    pub fn new(surface: &Surface, newton: &Newton, time_factors: &[f64]) -> Self {
        let (cells, point) = (&surface.cells, &newton.point);
        let (size, weighted) = (point.parameters.len(), surface.weighted_events());
        let by_bin = cells.sum_by_bin(&weighted);
        let by_cell = cells.sum_by_cell(&weighted);
        let timed = weighted.iter().zip(time_factors.iter().cycle());
        let timed: Vec<f64> = timed.map(|(events, factor)| events * factor).collect();
        let (mut variance, noise_information) = simulate_noise(surface, &weighted, &timed);

        let (mut bias, mut trend_information) = (vec![0.0; size], Matrix::diagonal(size, 0.0));
        let used: Vec<usize> = (0..cells.bin_count).filter(|bin| by_bin[*bin] > 0.0).collect();
        let signal = signal_shares(surface, point, &by_bin, noise_information);
        for (bin, [before, after], steps) in with_neighbours(&used) {
            let (axis, effects) = (&surface.axis, &surface.effects.bins);
            let mut change = Change::between(&effects[before], &effects[after], point);
            change.mean.iter_mut().zip(&signal).for_each(|(value, share)| *value *= share);
            change.log_hazard -= libm::log(axis.width(after) / axis.width(before));
            let distance = axis.event_time(after) - axis.event_time(before);
            let share = (axis.event_spread(bin) / distance).min(MAX_RELATIVE_SPREAD / steps);
            // The variance of a uniform distribution is a twelfth of its squared width.
            let factor = by_bin[bin] * share * share / 12.0;
            let hazard_error = SLOPE_ERROR * change.log_hazard;
            add_scaled(&mut bias, factor * time_factors[bin] * hazard_error, &change.mean);
            let square = Matrix::from_fn(size, |a, b| change.mean[a] * change.mean[b]);
            trend_information = trend_information.plus(factor, &square);
        }

        let timed = cells.sum_by_cell(&timed);
        for stratum in (0..cells.stratum_count()).filter(|_| cells.cell_share > 0.0) {
            let own = cells.range(stratum);
            let used: Vec<usize> = own.filter(|cell| by_cell[*cell] > 0.0).collect();
            if let [only] = used[..] {
                let unmeasured = UNMEASURED_BIAS * by_cell[only];
                variance += unmeasured * unmeasured / newton.variance;
            }
            for (cell, [before, after], steps) in with_neighbours(&used) {
                let effects = &surface.effects.cells;
                let change = Change::between(&effects[before], &effects[after], point);
                let factor = timed[cell] / (12.0 * steps * steps);
                add_scaled(&mut bias, factor * change.log_hazard, &change.mean);
            }
        }
        Self { variance, bias, trend_information, noise_information }
    }
}

/// Returns the variance of the product of the two errors, summed over the steps with the weights `timed`, and the mean of
/// the means' squared error, summed with the weights `events`. The draws are fixed, so a fit always has the same result.
fn simulate_noise(surface: &Surface, events: &[f64], timed: &[f64]) -> (f64, f64) {
    // The top bit of Knuth's linear congruential generator, as a sign.
    let mut state = 1_u64;
    let mut draw = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        if state >> 63 == 0 { 1.0 } else { -1.0 }
    };
    let times = |left: &[f64], right: &[f64]| -> Vec<f64> {
        left.iter().zip(right).map(|(a, b)| a * b).collect()
    };
    let hazard = |_| times(&surface.simulate_error(|factors| factors.residual, &mut draw), timed);
    let hazards: Vec<Vec<f64>> = (0..DRAWS).map(hazard).collect();
    let (mut variance, mut information) = (0.0, 0.0);
    for _ in 0..DRAWS {
        let means = surface.simulate_error(|factors| factors.deviation, &mut draw);
        information += dot(&times(&means, &means), events);
        variance +=
            hazards.iter().map(|hazards| dot(hazards, &means)).map(|sum| sum * sum).sum::<f64>();
    }
    (variance / (DRAWS * DRAWS) as f64, information / DRAWS as f64)
}

/// Returns, for each whitened coordinate, the share of the means' variation over time that noise does not explain. Without
/// this shrinkage, a term that does not change with time would seem biased wherever the hazard changes quickly.
fn signal_shares(surface: &Surface, point: &Point, events: &[f64], noise_squares: f64) -> Vec<f64> {
    let means: Vec<Vec<f64>> =
        surface.effects.bins.iter().map(|bin| point.whitening.apply(&bin.mean)).collect();
    let share = |coordinate: usize| {
        let values: Vec<f64> = means.iter().map(|mean| mean[coordinate]).collect();
        let mean = dot(&values, events) / events.iter().sum::<f64>();
        let squares: Vec<f64> =
            values.iter().map(|value| (value - mean) * (value - mean)).collect();
        (1.0 - NOISE_MARGIN * noise_squares / dot(&squares, events)).max(0.0)
    };
    (0..point.parameters.len()).map(share).collect()
}

/// Returns each of at least two items with its neighbours, and the number of steps between these. The first and the last
/// item stand in for their missing neighbours.
fn with_neighbours(items: &[usize]) -> impl Iterator<Item = (usize, [usize; 2], f64)> {
    (0..items.len()).filter(|_| items.len() > 1).map(|index| {
        let (before, after) = (index.saturating_sub(1), (index + 1).min(items.len() - 1));
        (items[index], [items[before], items[after]], (after - before) as f64)
    })
}

/// The change of the logarithm of the baseline hazard, and of the mean whitened terms.
struct Change {
    log_hazard: f64,
    mean: Vec<f64>,
}

impl Change {
    fn between(from: &Effect, to: &Effect, point: &Point) -> Self {
        let mut mean = to.mean.clone();
        add_scaled(&mut mean, -1.0, &from.mean);
        Self {
            log_hazard: to.log_hazard - from.log_hazard - dot(&mean, &point.parameters),
            mean: point.whitening.apply(&mean),
        }
    }
}

/// Adds the errors to the covariance of `fit`, and marks the terms that they dominate. `measured_at` has the parameters at
/// which the hazards and the means were last measured.
pub(super) fn include(
    fit: &mut Fit,
    design: &Design,
    surface: &Surface,
    newton: &Newton,
    pooled: &[Measurement],
    measured_at: &[f64],
) {
    let (point, count) = (&newton.point, design.terms.len());
    let errors = ScoreErrors::new(surface, newton, &vec![1.0; surface.cells.bin_count]);
    let information = sandwich::PooledInformation::new(pooled, count + 1);
    let to_original_units = design.to_original_units(&point.standardisation, count + 1);
    let bread = to_original_units.times(&point.whitening.transpose()).times(&information.inverse);
    let on_terms = Matrix::from_fn(count + 1, |a, b| f64::from(a == b && a < count));
    let spread = bread.sandwich(&on_terms);
    let [whole, trends] =
        [&information.matrix, &errors.trend_information].map(|matrix| bread.sandwich(matrix));
    let share = |part: f64, term: usize| part / (newton.units * whole[(term, term)]);

    // The estimates of the risk sets describe earlier coefficients. The intercept absorbs most of that error, and the rest
    // is of the third order in the distance.
    let mut moved = point.parameters[..count].to_vec();
    add_scaled(&mut moved, -1.0, measured_at);
    let squared_distance = dot(&moved, &newton.information.apply(&moved)) / newton.variance;
    let (mut binning, mut lag) = (bread.apply(&errors.bias), to_original_units.apply(&moved));
    let (mut is_trend, mut inflation) = (vec![false; count], vec![1.0; count]);
    for index in 0..count {
        let trend_share = share(trends[(index, index)], index);
        let noise_share = share(errors.noise_information * spread[(index, index)], index);
        // The coefficient has absorbed part of the hazard's trend, so the trend that remains understates the bias.
        binning[index] /= newton.units * (1.0 - trend_share).max(0.1);
        lag[index] *= (squared_distance / 2.0 + noise_share).min(1.0);
        let within = newton.information[(index, index)] / newton.variance;
        let between = surface.variance_between(index);
        // Before manifest version 15, the means of a term that varies mostly between risk sets may not converge.
        is_trend[index] = trend_share > MAX_TREND_SHARE
            || (between > within && !design.methods.stabilises_stratified_cox());
        // The hazard's slopes follow the coefficients, so the trends within bins carry no information about them.
        inflation[index] = 1.0 / (1.0 - trend_share).max(0.5);
        if let Some(reliability) = &mut fit.reliability {
            reliability.spurious_information = errors.noise_information / newton.units;
            if within < MIN_WITHIN_RATIO * between {
                reliability.exclude(index);
            }
        }
    }
    let shrinkage = |term: usize| surface.axis.shrinkage * fit.terms[term].value;
    let squared_bias =
        Matrix::from_fn(count, |a, b| binning[a] * binning[b] + shrinkage(a) * shrinkage(b));
    let variance = errors.variance / (newton.units * newton.units);
    fit.covariance = Matrix::from_fn(count, |a, b| {
        let random = fit.covariance[(a, b)] + variance * spread[(a, b)];
        inflation[a] * inflation[b] * random + squared_bias[(a, b)] + lag[a] * lag[b]
    });
    fit.judge_terms();
    fit.has_coarse_times = (0..count).any(|term| {
        let own = (term, term);
        let is_biased = is_trend[term] || squared_bias[own] > MAX_BIAS_SHARE * fit.covariance[own];
        is_biased && fit.terms[term].withheld.is_none()
    });
}
