//! The running estimates of the hazard and of the mean terms of the rows at risk, in every step.
//!
//! Both are the sum of an effect of the step's bin, which all strata share, and an effect of its cell. The hazard is that
//! of a row with the mean terms, so it changes little with the coefficients.

use super::cells::{Cells, EventCounts};
use super::residuals::{Factors, Scales, Sizes};
use super::solver::{Margins, Solver};
use crate::linear_algebra::{add_scaled, dot};
use crate::regression::baseline::{Centring, Step, TimeAxis};
use crate::regression::scores::Point;

/// A bin or cell is left out unless its events exceed this many standard deviations of their noise.
const MIN_BIN_DEVIATIONS: f64 = 2.0;
const MIN_CELL_DEVIATIONS: f64 = 2.5;

/// A cell has its full weight if sampling error is at least this share of the variance that it adds to the score.
const FULL_WEIGHT_SHARE: f64 = 0.8;

/// The number of sweeps of iterative proportional fitting that give the first hazards.
const SWEEPS: usize = 12;

/// One correction assumes that the expected events are between these multiples of the observed ones.
const EXPECTED_RATIO: (f64, f64) = (0.4, 4.0);

/// The effects of one bin or cell.
#[derive(Debug, Clone)]
pub(super) struct Effect {
    pub log_hazard: f64,
    /// In standardised coordinates.
    pub mean: Vec<f64>,
}

/// How a round's sums correct the estimates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Correction {
    /// The hazards may be far off, and change by the ratio of the observed to the expected events.
    Coarse,
    /// The change is linear in the sums, so that their noise causes no bias.
    Fine,
    /// Half of a fine correction, which averages the round with the one before.
    Averaged,
}

/// The standard deviations of the noise that remains in the estimates of a bin or cell.
#[derive(Debug, Clone, Copy)]
pub(super) struct Noise {
    /// In its expected number of events.
    pub events: f64,
    /// In each of its mean whitened terms.
    pub mean: f64,
}

#[derive(Debug, Clone)]
pub(super) struct Surface {
    pub axis: TimeAxis,
    pub cells: Cells,
    pub scales: Scales,
    pub effects: Margins<Effect>,
    pub noise: Margins<Noise>,
    /// The events that are expected in each step; 0 in a step that is left out.
    pub events: Vec<f64>,
    /// The noisy number of events of each cell, and the cell's weight in the score.
    pub cell_events: Vec<f64>,
    pub cell_weights: Vec<f64>,
    solver: Solver,
}

impl Surface {
    /// Starts from the hazards of the model without terms.
    pub fn new(axis: TimeAxis, cells: Cells, counts: EventCounts, sizes: Sizes) -> Self {
        let (mut events, hazards) = fit_margins(&cells, &counts);
        for ((bin, cell), events) in counts.bins.iter().cycle().zip(&cells.of_step).zip(&mut events)
        {
            let is_used = bin.count > MIN_BIN_DEVIATIONS * counts.bin_noise
                && counts.cells[*cell] > MIN_CELL_DEVIATIONS * counts.cell_noise;
            *events = if is_used { *events } else { 0.0 };
        }
        let scales = Scales::new(&cells, sizes);
        let [bin_noise, cell_noise] =
            [scales.bins, scales.cells].map(|factors| sizes.noise / factors.residual);
        let solver = Solver::new(&cells, &events, bin_noise, cell_noise);
        let remaining_noise = |events: &[f64], divisors: &[f64], factors: Factors| {
            // The last two rounds are averaged, and together they undo part of the ridge.
            let noise = sizes.noise / std::f64::consts::SQRT_2;
            let estimate = |(events, divisor): (&f64, &f64)| {
                if *events > 0.0 && factors.residual > 0.0 {
                    let mean = 2.0 * noise / (factors.deviation * (events + divisor));
                    Noise { events: noise / factors.residual, mean }
                } else {
                    Noise { events: 0.0, mean: 0.0 }
                }
            };
            events.iter().zip(divisors).map(estimate).collect()
        };
        let noise: Margins<Noise> = Margins {
            bins: remaining_noise(&solver.events.bins, &solver.divisors.bins, scales.bins),
            cells: remaining_noise(&solver.events.cells, &solver.divisors.cells, scales.cells),
        };
        // A cell's weight is the share of sampling error in its variance. It depends on no row's terms, so it causes no
        // bias if the coefficients are the same in all strata. Each event adds `units / events` to a whitened variance.
        let weight = |(events, noise): (&f64, &Noise)| {
            let (sampling, product) =
                (events * sizes.units / sizes.events, noise.events * noise.mean);
            let share = sampling / (sampling + product * product);
            if *events > 0.0 { (share / FULL_WEIGHT_SHARE).min(1.0) } else { 0.0 }
        };
        let cell_weights = solver.events.cells.iter().zip(&noise.cells).map(weight).collect();
        let effects = hazards.zip_with(&hazards, |hazard, _| Effect {
            log_hazard: libm::log(*hazard),
            mean: vec![0.0; sizes.term_count],
        });
        let cell_events = counts.cells;
        Self { axis, cells, scales, effects, noise, events, cell_events, cell_weights, solver }
    }

    /// Returns the events of each step, times the weight of its cell.
    pub fn weighted_events(&self) -> Vec<f64> {
        let steps = self.events.iter().zip(&self.cells.of_step);
        steps.map(|(events, cell)| events * self.cell_weights[*cell]).collect()
    }

    /// Corrects the estimates by the sum of a residual round that was evaluated at `point`.
    pub fn correct(&mut self, values: &[f64], point: &Point, correction: Correction) {
        let width = point.parameters.len();
        let sums = |column: usize| self.scales.decode(&self.cells, values, width, column);
        let solve = |sums: &Margins| self.solver.solve(&self.cells, &self.events, sums);
        let mut residuals = sums(0);
        let ratios = residuals.zip_with(&self.solver.divisors, |residual, divisor| {
            let ratio = (1.0 - residual / divisor).clamp(EXPECTED_RATIO.0, EXPECTED_RATIO.1);
            if correction == Correction::Coarse { ratio } else { 1.0 }
        });
        if correction == Correction::Coarse {
            residuals = ratios.zip_with(&self.solver.divisors, |ratio, divisor| {
                if divisor.is_finite() { -divisor * libm::log(*ratio) } else { 0.0 }
            });
        }
        let hazards = solve(&residuals);
        let deviations = |column| solve(&sums(column).zip_with(&ratios, |sum, ratio| sum / ratio));
        let means: Vec<Vec<f64>> =
            (1..width).map(|column| deviations(column).iter().copied().collect()).collect();
        let root = point.whitening.invert_lower();
        let gain = if correction == Correction::Averaged { 0.5 } else { 1.0 };
        for (index, (effect, hazard)) in self.effects.iter_mut().zip(hazards.iter()).enumerate() {
            let whitened: Vec<f64> = means.iter().map(|term| term[index]).collect();
            let shift = &root.apply(&whitened)[..width - 1];
            add_scaled(&mut effect.mean, gain, shift);
            // Moving the mean must not change the hazard of any row.
            effect.log_hazard += gain * (hazard + dot(shift, &point.parameters));
        }
    }

    /// Returns the table for a round at `point`. Unless it `is_weighted`, every step that is used has the weight 1.
    pub fn centring(&self, point: &Point, is_weighted: bool) -> Centring {
        // The logarithm of the hazard of a row whose standardised terms are 0, and the whitened mean.
        let evaluated = self.effects.zip_with(&self.effects, |effect, _| Effect {
            log_hazard: effect.log_hazard - dot(&effect.mean, &point.parameters),
            mean: point.whitening.apply(&effect.mean),
        });
        let steps = evaluated.bins.iter().cycle().zip(&self.cells.of_step).zip(&self.events);
        let step = |((bin, cell), events): ((&Effect, &usize), &f64)| {
            let (own, mut centre) = (&evaluated.cells[*cell], bin.mean.clone());
            add_scaled(&mut centre, 1.0, &own.mean);
            let weight = if is_weighted { self.cell_weights[*cell] } else { 1.0 };
            Step {
                weight: if *events > 0.0 { weight } else { 0.0 },
                hazard: libm::exp(bin.log_hazard + own.log_hazard),
                centre,
            }
        };
        Centring::new(self.axis.clone(), &steps.map(step).collect::<Vec<_>>())
    }
}

/// Returns the events of each step, and the factors of the bins and cells whose product is its hazard, such that the
/// events add up to the counts (iterative proportional fitting).
fn fit_margins(cells: &Cells, counts: &EventCounts) -> (Vec<f64>, Margins) {
    let mut events = cells.at_risk.clone();
    let mut hazards = Margins { bins: vec![1.0; cells.bin_count], cells: vec![1.0; cells.count] };
    // No count is 0, so that every hazard has a logarithm.
    let floor = 0.1 * counts.bin_noise;
    for _ in 0..SWEEPS {
        let ratio = |(count, sum): (f64, f64)| count.max(floor) / sum;
        let observed = counts.bins.iter().map(|bin| bin.count);
        let ratios: Vec<f64> = observed.zip(cells.sum_by_bin(&events)).map(ratio).collect();
        events.iter_mut().zip(ratios.iter().cycle()).for_each(|(events, ratio)| *events *= ratio);
        hazards.bins.iter_mut().zip(ratios).for_each(|(hazard, ratio)| *hazard *= ratio);
        let observed = counts.cells.iter().copied();
        let ratios: Vec<f64> = observed.zip(cells.sum_by_cell(&events)).map(ratio).collect();
        events.iter_mut().zip(&cells.of_step).for_each(|(events, cell)| *events *= ratios[*cell]);
        hazards.cells.iter_mut().zip(ratios).for_each(|(hazard, ratio)| *hazard *= ratio);
    }
    (events, hazards)
}
