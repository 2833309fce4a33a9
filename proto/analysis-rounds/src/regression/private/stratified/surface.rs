//! The running estimates of the hazard and of the mean terms of the rows at risk, in every step.
//!
//! Both are the sum of an effect of the step's bin, which all strata share, and an effect of its cell. The hazard is that
//! of a row with the mean terms, so it changes little with the coefficients. Within a bin, the hazard has the slope that
//! the bins' effects suggest.

use std::f64::consts::SQRT_2;

use super::cells::{Cells, EventCounts};
use super::margins::Margins;
use super::residuals::{Factors, Scales, Sizes};
use super::solver::Solver;
use crate::Methods;
use crate::linear_algebra::{add_scaled, dot};
use crate::regression::baseline::{Centring, Step, TimeAxis};
use crate::regression::scores::Point;

/// A bin or cell is left out unless its events exceed this many standard deviations of their noise.
const MIN_BIN_DEVIATIONS: f64 = 2.0;
const MIN_CELL_DEVIATIONS: f64 = 2.5;

/// A bin or cell has its full weight if sampling error is at least this share of the variance that it adds to the score.
const FULL_WEIGHT_SHARE: f64 = 0.8;

/// The number of sweeps of iterative proportional fitting that give the first hazards.
const SWEEPS: usize = 12;

/// One correction assumes that the expected events are between these multiples of the observed ones.
const EXPECTED_RATIO: (f64, f64) = (0.4, 4.0);

/// From manifest version 15 on, a slope follows from bins that are one further away for each this many bins, up to
/// `MAX_REACH`. Adjacent narrow bins differ mostly by noise, which flattens the slopes.
const BINS_PER_REACH: usize = 8;
const MAX_REACH: usize = 3;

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
    /// A coarse correction of means that are still 0. From manifest version 15 on, it moves the bins' means onto a straight
    /// line in time. A bin's own step has a large relative error, and for a term that follows the time scale, such as
    /// the year of birth, the clipped later rounds could not remove it.
    First,
    /// The hazards may be far off, and change by the ratio of the observed to the expected events.
    Coarse,
    /// The change is linear in the sums, so that their noise causes no bias.
    Fine,
    /// Half of a fine correction, which averages the round with the one before.
    Averaged,
}

impl Correction {
    /// The corrections of the four rounds.
    pub const ALL: [Self; 4] = [Self::First, Self::Coarse, Self::Fine, Self::Averaged];

    fn gain(self) -> f64 {
        if self == Self::Averaged { 0.5 } else { 1.0 }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Surface {
    pub axis: TimeAxis,
    pub cells: Cells,
    pub scales: Scales,
    pub effects: Margins<Effect>,
    /// The standard deviation of a round's noise, and roughly that of each cell's mean whitened terms.
    noise: f64,
    pub mean_noise: Vec<f64>,
    /// The events that are expected in each step; 0 in a step that is left out.
    pub events: Vec<f64>,
    /// The noisy number of events of each cell, and the cell's weight in the score.
    pub cell_events: Vec<f64>,
    pub cell_weights: Vec<f64>,
    /// The weight of each bin. A step has the product of its bin's and its cell's weights.
    pub bin_weights: Vec<f64>,
    solver: Solver,
    methods: Methods,
}

impl Surface {
    /// Starts from the hazards of the model without terms.
    pub fn new(
        axis: TimeAxis,
        cells: Cells,
        counts: EventCounts,
        sizes: Sizes,
        methods: Methods,
    ) -> Self {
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
        // The last two rounds are averaged. Without sums by cell, a cell has no noise of its own.
        let remaining =
            |factor: f64| if factor > 0.0 { sizes.noise / (SQRT_2 * factor) } else { 0.0 };
        let mean_noise = |divisor: &f64| remaining(scales.cells.deviation) / divisor;
        let mean_noise: Vec<f64> = solver.divisors.cells.iter().map(mean_noise).collect();
        // The weight of a bin or cell is the share of sampling error in its variance. It depends on no row's terms, so it
        // causes no bias if the coefficients are the same at all times and in all strata. Each event adds `units / events`
        // to a whitened variance.
        let weights = |events: &[f64], divisors: &[f64], factors: Factors| -> Vec<f64> {
            let weight = |(events, divisor): (&f64, &f64)| {
                let sampling = events * sizes.units / sizes.events;
                let product = remaining(factors.residual) * remaining(factors.deviation) / divisor;
                let share = sampling / (sampling + product * product);
                if *events > 0.0 { (share / FULL_WEIGHT_SHARE).min(1.0) } else { 0.0 }
            };
            events.iter().zip(divisors).map(weight).collect()
        };
        let cell_weights = weights(&solver.events.cells, &solver.divisors.cells, scales.cells);
        let mut bin_weights = weights(&solver.events.bins, &solver.divisors.bins, scales.bins);
        // Only the ratios of the bins' weights matter, and the limits on a unit's score assume weights of up to 1.
        let largest = bin_weights.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
        bin_weights.iter_mut().for_each(|weight| *weight /= largest);
        let effects = hazards.zip_with(&hazards, |hazard, _| Effect {
            log_hazard: libm::log(*hazard),
            mean: vec![0.0; sizes.term_count],
        });
        let (noise, cell_events) = (sizes.noise, counts.cells);
        Self {
            axis,
            cells,
            scales,
            effects,
            noise,
            mean_noise,
            events,
            cell_events,
            cell_weights,
            bin_weights,
            solver,
            methods,
        }
    }

    /// Returns the events of each step, times its weight.
    pub fn weighted_events(&self) -> Vec<f64> {
        self.events
            .iter()
            .zip(self.step_weights())
            .map(|(events, weight)| events * weight)
            .collect()
    }

    fn step_weights(&self) -> impl Iterator<Item = f64> {
        let steps = self.bin_weights.iter().cycle().zip(&self.cells.of_step);
        steps.map(|(weight, cell)| weight * self.cell_weights[*cell])
    }

    /// Corrects the estimates by the sum of a residual round that was evaluated at `point`.
    pub fn correct(&mut self, values: &[f64], point: &Point, correction: Correction) {
        let width = point.parameters.len();
        let sums = |column: usize| self.scales.decode(&self.cells, values, width, column);
        let solve = |sums: &Margins| self.solver.solve(&self.cells, &self.events, sums);
        let mut residuals = sums(0);
        let is_coarse = matches!(correction, Correction::First | Correction::Coarse);
        let ratios = residuals.zip_with(&self.solver.divisors, |residual, divisor| {
            let ratio = (1.0 - residual / divisor).clamp(EXPECTED_RATIO.0, EXPECTED_RATIO.1);
            if is_coarse { ratio } else { 1.0 }
        });
        if is_coarse {
            residuals = ratios.zip_with(&self.solver.divisors, |ratio, divisor| {
                if divisor.is_finite() { -divisor * libm::log(*ratio) } else { 0.0 }
            });
        }
        let hazards = solve(&residuals);
        let deviations = |column| {
            let mut shifts = solve(&sums(column).zip_with(&ratios, |sum, ratio| sum / ratio));
            if correction == Correction::First && self.methods.stabilises_stratified_cox() {
                shifts.bins = self.fit_line(&shifts.bins);
            }
            shifts
        };
        let means: Vec<Vec<f64>> =
            (1..width).map(|column| deviations(column).iter().copied().collect()).collect();
        let root = point.whitening.invert_lower();
        let gain = correction.gain();
        for (index, (effect, hazard)) in self.effects.iter_mut().zip(hazards.iter()).enumerate() {
            let whitened: Vec<f64> = means.iter().map(|term| term[index]).collect();
            let shift = &root.apply(&whitened)[..width - 1];
            add_scaled(&mut effect.mean, gain, shift);
            // Moving the mean must not change the hazard of any row.
            effect.log_hazard += gain * (hazard + dot(shift, &point.parameters));
        }
    }

    /// Returns the straight line in time that fits the bins' values by least squares, weighted by their events.
    fn fit_line(&self, values: &[f64]) -> Vec<f64> {
        let events = &self.solver.events.bins;
        let total = events.iter().sum::<f64>().max(f64::MIN_POSITIVE);
        let mut times: Vec<f64> = (0..events.len()).map(|bin| self.axis.event_time(bin)).collect();
        let mean_time = dot(&times, events) / total;
        times.iter_mut().for_each(|time| *time -= mean_time);
        let weighted: Vec<f64> = times.iter().zip(events).map(|(a, b)| a * b).collect();
        // Where a single bin is used, its distance from the mean time is rounding error.
        let has_slope = events.iter().filter(|count| **count > 0.0).count() > 1;
        let slope = if has_slope { dot(&weighted, values) / dot(&weighted, &times) } else { 0.0 };
        let mean = dot(values, events) / total;
        times.iter().map(|time| mean + slope * time).collect()
    }

    /// Returns the error in each step that the corrections leave, if their sums have the noise that `draw` simulates with a
    /// variance of 1. `factor` selects the residuals or the deviations.
    pub fn simulate_error(
        &self,
        factor: fn(Factors) -> f64,
        draw: &mut impl FnMut() -> f64,
    ) -> Vec<f64> {
        let mut errors = vec![0.0; self.events.len()];
        for correction in Correction::ALL {
            let products: Vec<f64> = errors.iter().zip(&self.events).map(|(a, b)| -a * b).collect();
            let mut sums = self.cells.margins(&products);
            for (sums, factors) in
                [(&mut sums.bins, self.scales.bins), (&mut sums.cells, self.scales.cells)]
            {
                let noise = if factor(factors) > 0.0 { self.noise / factor(factors) } else { 0.0 };
                sums.iter_mut().for_each(|sum| *sum += noise * draw());
            }
            let effects = self.solver.solve(&self.cells, &self.events, &sums);
            add_scaled(&mut errors, correction.gain(), &self.cells.combine(&effects));
        }
        errors
    }

    /// Returns the variance of a term's mean between the steps, in standardised coordinates.
    pub fn variance_between(&self, term: usize) -> f64 {
        let means = self.effects.zip_with(&self.effects, |effect, _| effect.mean[term]);
        let (means, total) = (self.cells.combine(&means), self.events.iter().sum::<f64>());
        let mean = dot(&means, &self.events) / total;
        let squares: Vec<f64> = means.iter().map(|own| (own - mean) * (own - mean)).collect();
        dot(&squares, &self.events) / total
    }

    /// Returns the table for a round at `point`. Unless it `is_weighted`, every step that is used has the weight 1.
    pub fn centring(&self, point: &Point, is_weighted: bool) -> Centring {
        // The logarithm of the hazard of a row whose standardised terms are 0, and the whitened mean.
        let evaluated = self.effects.zip_with(&self.effects, |effect, _| Effect {
            log_hazard: effect.log_hazard - dot(&effect.mean, &point.parameters),
            mean: point.whitening.apply(&effect.mean),
        });
        let mut bins = evaluated.bins;
        let level = |(bin, events): (&Effect, &f64)| (*events > 0.0).then_some(bin.log_hazard);
        let levels: Vec<_> = bins.iter().zip(&self.solver.events.bins).map(level).collect();
        let reach = if self.methods.stabilises_stratified_cox() {
            levels.len() / BINS_PER_REACH
        } else {
            1
        };
        let axis = self.axis.tilted(&levels, reach.clamp(1, MAX_REACH));
        for (index, bin) in bins.iter_mut().enumerate() {
            bin.log_hazard += libm::log(axis.mean_over_pivot(index));
        }
        let steps = bins.iter().cycle().zip(&self.cells.of_step).zip(&self.events);
        let step = |(((bin, cell), events), weight): (((&Effect, &usize), &f64), f64)| {
            let (own, mut centre) = (&evaluated.cells[*cell], bin.mean.clone());
            add_scaled(&mut centre, 1.0, &own.mean);
            let weight = if is_weighted { weight } else { 1.0 };
            Step {
                weight: if *events > 0.0 { weight } else { 0.0 },
                hazard: libm::exp(bin.log_hazard + own.log_hazard),
                centre,
            }
        };
        Centring::new(axis, &steps.zip(self.step_weights()).map(step).collect::<Vec<_>>())
    }
}

/// Returns the events of each step, and the factors of the bins and cells whose product is its hazard, such that the
/// events add up to the counts (iterative proportional fitting). As in the solver, only the last sweep tells a stratum's
/// cells apart.
fn fit_margins(cells: &Cells, counts: &EventCounts) -> (Vec<f64>, Margins) {
    let mut events = cells.at_risk.clone();
    let mut hazards = Margins { bins: vec![1.0; cells.bin_count], cells: vec![1.0; cells.count] };
    // No count is 0, so that every hazard has a logarithm.
    let floor = 0.1 * counts.bin_noise;
    for sweep in 1..=SWEEPS {
        let ratio = |(count, sum): (f64, f64)| count.max(floor) / sum;
        let observed = counts.bins.iter().map(|bin| bin.count);
        let ratios: Vec<f64> = observed.zip(cells.sum_by_bin(&events)).map(ratio).collect();
        events.iter_mut().zip(ratios.iter().cycle()).for_each(|(events, ratio)| *events *= ratio);
        hazards.bins.iter_mut().zip(ratios).for_each(|(hazard, ratio)| *hazard *= ratio);
        let (sums, mut ratios) = (cells.sum_by_cell(&events), Vec::new());
        for own in (0..cells.stratum_count()).map(|stratum| cells.range(stratum)) {
            let pairs = || own.clone().map(|cell| (counts.cells[cell], sums[cell]));
            let whole =
                pairs().fold((0.0, 0.0), |total, pair| (total.0 + pair.0, total.1 + pair.1));
            ratios.extend(pairs().map(|pair| ratio(if sweep == SWEEPS { pair } else { whole })));
        }
        events.iter_mut().zip(&cells.of_step).for_each(|(events, cell)| *events *= ratios[*cell]);
        hazards.cells.iter_mut().zip(ratios).for_each(|(hazard, ratio)| *hazard *= ratio);
    }
    (events, hazards)
}
