//! The baseline hazard of a differentially private Cox model.
//!
//! Each time `t` is first replaced by `H(t)`, the cumulative hazard of all records together, which is estimated from a
//! noisy histogram of the times. As a function of `H(t)`, the baseline hazard changes slowly however skewed the times
//! are, so a few intervals with a constant hazard describe it.
//!
//! An error of `H` biases a coefficient only to the extent that the records at risk change within an interval. The
//! histogram's bins therefore follow the events (`histogram`), and the intervals end where many records leave
//! (`intervals`). Jobs before manifest version 14 use one histogram on a grid that depends only on the bounds (`fixed`).
//!
//! A model with strata or entry times has no such parameters. Its rounds use `axis` and `centring` instead.

mod axis;
mod centring;
mod exposure;
mod fixed;
mod histogram;
mod intervals;
mod life_table;
#[cfg(test)]
mod tests;
mod tilt;

pub(super) use axis::{BinEvents, MAX_FIRST_BINS, Span, TimeAxis};
pub(super) use centring::{Centring, Step};
pub(super) use exposure::Interval;

use super::design::{Design, Observation};
use super::fit::Fit;
use super::time_grid::{self, TimeGrid};
use crate::linear_algebra::{Matrix, dot};
use crate::{Contribution, PublishedSum, RoundProgram, Unit};

/// Maximum number of intervals with a hazard of their own.
pub(super) const MAX_INTERVALS: usize = 16;

/// The result warns if the bins may bias a coefficient by more than this many standard errors.
const MAX_BINNING_BIAS: f64 = 1.5;

/// Limits of [`Baseline::allow_for_selection`], whose linear approximation overshoots for strong predictors: the rise of
/// the logarithm of the hazard per unit of `H`, and its total within an interval.
const MAX_SELECTION_SLOPE: f64 = 1.0;
const MAX_SELECTION_EXPONENT: f64 = 1.0;

/// Returns the number of rounds that measure a histogram of the times.
pub(super) fn histogram_rounds(design: &Design) -> usize {
    if design.methods.has_adaptive_time_bins() { 2 } else { 1 }
}

/// Returns the largest length of such a round's vector.
pub(super) fn histogram_length(design: &Design) -> usize {
    if design.methods.has_adaptive_time_bins() {
        histogram::MAX_LENGTH
    } else {
        time_grid::VALUES_PER_BIN * fixed::grid(design).bin_count()
    }
}

/// A round that measures a histogram of follow-up times, without regard to the weight column. A row's vector has a norm
/// of at most 1.
///
/// The fit gives all rows the same weight, so each counts `1 / rows_per_unit` here, and the sum of a person with more
/// rows than that is clipped to a norm of 1. Before manifest version 14, a person contributes the mean of their rows.
pub(super) struct TimeRound {
    design: Design,
    grid: TimeGrid,
    rows_per_unit: f64,
}

impl TimeRound {
    /// Creates the round that follows the `earlier` histograms. `rows_per_unit` is the units' mean number of rows.
    pub fn new(design: Design, earlier: &[PublishedSum], rows_per_unit: f64) -> Self {
        let grid = match earlier.first() {
            _ if !design.methods.has_adaptive_time_bins() => fixed::grid(&design),
            None => histogram::first_grid(&design),
            Some(first) => histogram::second_grid(&design, first),
        };
        Self { design, grid, rows_per_unit }
    }
}

impl RoundProgram for TimeRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let read = |row: &[f64], out: &mut Contribution| {
            self.design.read(row, unit.agency, out.dense(0, self.design.inputs.len()).1)
        };
        let rows = unit.rows().filter(|row| read(row, out).is_some()).count() as f64;
        for row in unit.rows() {
            let Some(observation) = read(row, out) else { continue };
            if self.design.methods.has_adaptive_time_bins() {
                histogram::count(&self.grid, observation, 1.0 / self.rows_per_unit, out);
            } else {
                self.grid.count(observation, 1.0 / rows, 0, out);
            }
        }
        if self.design.methods.has_adaptive_time_bins() && rows > self.rows_per_unit {
            let values = out.dense(histogram::length(&self.grid), 0).0;
            let norm = dot(values, values).sqrt().max(1.0);
            values.iter_mut().for_each(|value| *value /= norm);
        }
    }
}

/// Intervals of time, each made of whole bins of the histogram.
#[derive(Debug, Clone)]
pub(super) struct Baseline {
    grid: TimeGrid,
    bins: Vec<Bin>,
    /// Each interval's length on the scale of the cumulative hazard.
    pub widths: Vec<f64>,
    /// The number of events in each interval.
    pub events: Vec<f64>,
    error: BinningError,
}

/// One histogram bin. Positions within it run from 0 to 1, and a share is a fraction of its hazard.
#[derive(Debug, Clone, Copy, Default)]
struct Bin {
    events: f64,
    /// The increment of the cumulative hazard of all records together.
    marginal_hazard: f64,
    /// The mean position of the events, and the mean share to which they are exposed.
    event_position: f64,
    event_share: f64,
    /// The share that falls on one instant. The rest is spread evenly over the bin.
    tied_share: f64,
    /// A record that is censored at this position or later was still at risk at that instant.
    at_risk_from: f64,
    interval: usize,
    /// The cumulative baseline hazard from the start of the interval to the start of the bin, and its increment.
    start: f64,
    hazard: f64,
}

/// A rough bound on the bias of a coefficient that results from not knowing the order of the times within a bin.
#[derive(Debug, Clone, Copy, Default)]
struct BinningError {
    /// The fraction by which coefficients shrink where much of the risk set has its event in one bin.
    shrinkage: f64,
    /// The change of a standardised term's coefficient if its records are censored at other times than the rest.
    shift: f64,
}

impl Bin {
    /// Returns the share to which a record is exposed that is censored at `position`.
    #[inline]
    fn censored_share(&self, position: f64) -> f64 {
        (1.0 - self.tied_share) * position
            + self.tied_share * f64::from(position >= self.at_risk_from)
    }
}

impl Baseline {
    /// Builds the baseline from the published `histograms`, or returns `None` if one is still missing.
    pub fn new(design: &Design, histograms: &[PublishedSum]) -> Option<Self> {
        let first = histograms.first()?;
        if !design.methods.has_adaptive_time_bins() {
            return Some(fixed::baseline(design, first));
        }
        let grid = histogram::second_grid(design, first);
        Some(life_table::baseline(grid, histograms.get(1)?))
    }

    fn from_bins(grid: TimeGrid, bins: Vec<Bin>, error: BinningError) -> Self {
        let count = bins.last().map_or(1, |bin| bin.interval + 1);
        let mut events = vec![0.0; count];
        bins.iter().for_each(|bin| events[bin.interval] += bin.events);
        let mut baseline = Self { grid, bins, widths: vec![0.0; count], events, error };
        baseline.accumulate(0.0);
        baseline
    }

    /// Corrects the hazard's course within each interval for the earlier loss of the records with the highest risk.
    /// The logarithm of the mean risk falls, per unit of `H`, by about the variance of the linear predictor among the
    /// records at risk. The baseline hazard therefore rises by as much, relative to the hazard of all records.
    /// `parameters` and `information` are those of the terms, followed by those of the intervals.
    pub fn allow_for_selection(&mut self, parameters: &[f64], information: &Matrix) {
        let coefficients = &parameters[..parameters.len() - self.widths.len()];
        let product = |row: usize| dot(coefficients, &information.row(row)[..coefficients.len()]);
        let mut squares: f64 =
            coefficients.iter().enumerate().map(|(term, value)| value * product(term)).sum();
        let mut events = 0.0;
        for interval in coefficients.len()..parameters.len() {
            squares -= product(interval) * product(interval) / information[(interval, interval)];
            events += information[(interval, interval)];
        }
        // Corrupt sums can make the variance NaN, which fails the comparison.
        let variance = squares / events;
        self.accumulate(if variance > 0.0 { variance.min(MAX_SELECTION_SLOPE) } else { 0.0 });
    }

    /// Sets the bins' and intervals' hazards, whose logarithm rises within an interval by `slope` per unit of `H`.
    fn accumulate(&mut self, slope: f64) {
        for bins in self.bins.chunk_by_mut(|a, b| a.interval == b.interval) {
            let interval = bins[0].interval;
            let mut end = 0.0;
            let middle = |bin: &Bin| {
                end += bin.marginal_hazard;
                end - bin.marginal_hazard / 2.0
            };
            let middles: Vec<f64> = bins.iter().map(middle).collect();
            let total: f64 = bins.iter().zip(&middles).map(|(bin, at)| bin.events * at).sum();
            let (centre, mut width) = (total / self.events[interval], 0.0);
            for (bin, middle) in bins.iter_mut().zip(middles) {
                let exponent = if slope > 0.0 {
                    (slope * (middle - centre)).min(MAX_SELECTION_EXPONENT)
                } else {
                    0.0
                };
                (bin.start, bin.hazard) = (width, bin.marginal_hazard * libm::exp(exponent));
                width += bin.hazard;
            }
            self.widths[interval] = width;
        }
    }

    /// Returns the interval that contains a record's event or censoring time, and the record's exposure there: the
    /// cumulative hazard from the interval's start to that time. An event at its bin's mean event time, as when all of
    /// the bin's events are tied, is exposed to about half of its bin's hazard, which approximates Efron's method.
    #[inline]
    pub fn locate(&self, observation: Observation) -> (usize, f64) {
        let (index, position) = self.grid.locate(observation.duration);
        let Some(bin) = self.bins.get(index) else { return (0, 0.0) };
        let share = if observation.outcome == 1.0 {
            (bin.event_share + position - bin.event_position).clamp(0.01, 1.0)
        } else {
            bin.censored_share(position)
        };
        (bin.interval, bin.start + share * bin.hazard)
    }

    /// Whether the bins may bias a term that `fit` shows. `factors` are the reciprocals of the terms' standard
    /// deviations.
    pub fn is_too_coarse(&self, fit: &Fit, factors: &[f64]) -> bool {
        fit.terms.iter().zip(factors).enumerate().any(|(index, (term, factor))| {
            let bias = self.error.shrinkage * term.value.abs() + self.error.shift * factor;
            term.withheld.is_none()
                && bias > MAX_BINNING_BIAS * fit.covariance[(index, index)].sqrt()
        })
    }
}
