//! Divides each stratum's time into cells, which are runs of bins with enough events for a hazard of their own.
//!
//! One round measures the rows at risk by stratum and bin, from which the cells are chosen. The next counts the events of
//! each bin and each cell.

use std::ops::RangeInclusive;

use super::events::{Events, MAX_BINS};
use super::margins::Margins;
use super::rows::NEVER_AT_RISK;
use crate::regression::baseline::{BinEvents, TimeAxis};
use crate::regression::design::Design;
use crate::regression::time_grid::{EVENT_FACTOR, POSITION_FACTOR, TimeGrid};
use crate::{Contribution, PublishedSum, RoundProgram, Unit};

/// Maximum number of cells of one stratum.
pub(super) const MAX_STRATUM_CELLS: usize = 8;

/// Maximum number of cells beyond one for each stratum.
const MAX_FURTHER_CELLS: usize = 150;

/// A stratum gets a cell for each multiple of this in the ratio of its events to a round's noise.
const EVENTS_PER_CELL_AND_NOISE: f64 = 10.0;

/// The share of a round's squared sensitivity that goes to the cells if there are several strata. The bins get the rest.
const CELL_SHARE: f64 = 0.6;

/// Returns the largest number of cells.
pub(super) fn max_cells(design: &Design) -> usize {
    let strata = design.cox.stratum_count();
    (MAX_STRATUM_CELLS * strata).min(strata + MAX_FURTHER_CELLS)
}

/// Returns the length that the vectors of both rounds need.
pub(super) fn length(design: &Design) -> usize {
    (design.cox.stratum_count() * MAX_BINS).max(2 * MAX_BINS + max_cells(design))
}

/// The scale of the rows' sampling weights.
#[derive(Debug, Clone, Copy)]
pub(super) struct Weights {
    /// The reciprocal of their mean.
    pub factor: f64,
    /// The multiple of the mean up to which the rounds leave room for a weight.
    pub scale: f64,
}

/// The round that sums the time at risk. A unit whose rows do not overlap adds at most its weight to one entry of each
/// bin, so its vector has a norm of at most 1. `sum_units` scales down the vector of any other unit.
pub(super) struct AtRiskRound {
    design: Design,
    axis: TimeAxis,
    factor: f64,
}

impl AtRiskRound {
    pub fn new(design: Design, grid: TimeGrid, weights: Weights) -> Self {
        let factor = weights.factor / at_risk_norm(&grid, weights);
        Self { design, axis: TimeAxis::even(grid), factor }
    }
}

fn at_risk_norm(grid: &TimeGrid, weights: Weights) -> f64 {
    weights.scale * (grid.bin_count() as f64).sqrt()
}

impl RoundProgram for AtRiskRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let bins = self.axis.bin_count();
        for row in unit.rows() {
            // Subgroups judge a program's running time by its buffers, so the scratch space grows with the bins.
            let inputs = out.dense(0, self.design.inputs.len() + bins).1;
            // An unusable row goes through the bins too, so that it takes about as long as a usable one.
            let observation = self.design.read(row, unit.agency, inputs);
            let span = observation.map_or(NEVER_AT_RISK, |observation| self.axis.span(observation));
            let weight = observation.map_or(0.0, |observation| observation.weight * self.factor);
            (0..bins).for_each(|bin| out.add(span.stratum * bins + bin, weight * span.share(bin)));
        }
    }
}

/// The cells. A *step* is one bin of one stratum, and steps are listed stratum by stratum.
#[derive(Debug, Clone)]
pub(super) struct Cells {
    pub bin_count: usize,
    pub count: usize,
    /// The cell of each step. It never decreases.
    pub of_step: Vec<usize>,
    /// The weighted number of rows at risk in each step, which is positive.
    pub at_risk: Vec<f64>,
    /// The shares of a round's squared sensitivity. A single stratum needs no sums by cell.
    pub bin_share: f64,
    pub cell_share: f64,
}

impl Cells {
    /// Chooses the cells from the sum of the [`AtRiskRound`].
    pub fn new(events: &Events, sum: &PublishedSum, weights: Weights) -> Self {
        let (bin_count, strata) = (events.by_bin.len(), events.by_stratum.len());
        let norm = at_risk_norm(&events.grid, weights);
        let observed: Vec<f64> =
            sum.values[..strata * bin_count].iter().map(|value| value * norm).collect();
        let at_risk = smooth(&observed, &events.by_bin, sum.noise * norm);
        let hazard = |bin: usize| {
            events.by_bin[bin].max(1.0) / at_risk[bin..].iter().step_by(bin_count).sum::<f64>()
        };
        let hazards: Vec<f64> = (0..bin_count).map(hazard).collect();
        let total: f64 = events.by_stratum.iter().map(|count| count.max(0.0)).sum();
        let size = (EVENTS_PER_CELL_AND_NOISE * events.cell_scale * sum.noise)
            .max(total / MAX_FURTHER_CELLS as f64);
        let (mut of_step, mut count) = (Vec::new(), 0);
        for (at_risk, events) in at_risk.chunks(bin_count).zip(&events.by_stratum) {
            let most = if strata > 1 { MAX_STRATUM_CELLS } else { 1 };
            let parts = ((events / size) as usize).clamp(1, most);
            let expected: Vec<f64> = at_risk.iter().zip(&hazards).map(|(a, b)| a * b).collect();
            let (whole, mut before, mut previous) = (expected.iter().sum::<f64>(), 0.0, None);
            for events in expected {
                let part = (parts as f64 * (before + events / 2.0) / whole) as usize;
                let part = Some(part.min(parts - 1));
                count += usize::from(part > previous);
                of_step.push(count - 1);
                (before, previous) = (before + events, previous.max(part));
            }
        }
        let cell_share = if strata > 1 { CELL_SHARE } else { 0.0 };
        Self { bin_count, count, of_step, at_risk, bin_share: 1.0 - cell_share, cell_share }
    }

    /// Returns the cell of each of a stratum's bins.
    pub fn of_stratum(&self, stratum: usize) -> &[usize] {
        &self.of_step[stratum * self.bin_count..][..self.bin_count]
    }

    /// Returns the cells of a stratum.
    pub fn range(&self, stratum: usize) -> RangeInclusive<usize> {
        let of_bin = self.of_stratum(stratum);
        of_bin[0]..=of_bin[self.bin_count - 1]
    }

    pub fn stratum_count(&self) -> usize {
        self.of_step.len() / self.bin_count
    }

    /// Returns, for each step, the sum of the effects of its bin and its cell.
    pub fn combine(&self, effects: &Margins) -> Vec<f64> {
        let steps = effects.bins.iter().cycle().zip(&self.of_step);
        steps.map(|(effect, cell)| effect + effects.cells[*cell]).collect()
    }

    /// Sums a value of each step by bin and by cell.
    pub fn margins(&self, values: &[f64]) -> Margins {
        Margins { bins: self.sum_by_bin(values), cells: self.sum_by_cell(values) }
    }

    /// Sums a value of each step by bin.
    pub fn sum_by_bin(&self, values: &[f64]) -> Vec<f64> {
        (0..self.bin_count).map(|bin| values[bin..].iter().step_by(self.bin_count).sum()).collect()
    }

    /// Sums a value of each step by cell.
    pub fn sum_by_cell(&self, values: &[f64]) -> Vec<f64> {
        let mut sums = vec![0.0; self.count];
        self.of_step.iter().zip(values).for_each(|(cell, value)| sums[*cell] += value);
        sums
    }
}

/// Shrinks each stratum's course of the rows at risk towards that of all strata (James-Stein).
fn smooth(observed: &[f64], events_by_bin: &[f64], noise: f64) -> Vec<f64> {
    let bins = events_by_bin.len();
    let column_noise = noise * ((observed.len() / bins) as f64).sqrt();
    let column = |bin: usize| {
        let total: f64 = observed[bin..].iter().step_by(bins).sum();
        total.max(column_noise).max(events_by_bin[bin])
    };
    let columns: Vec<f64> = (0..bins).map(column).collect();
    let whole: f64 = columns.iter().sum();
    let mut smoothed = Vec::new();
    for stratum in observed.chunks(bins) {
        let share = stratum.iter().sum::<f64>().max(noise * (bins as f64).sqrt()) / whole;
        let pairs = || stratum.iter().zip(&columns).map(|(own, column)| (*own, share * column));
        let squares: f64 = pairs().map(|(own, common)| (own - common) * (own - common)).sum();
        let trust = (1.0 - noise * noise * bins as f64 / squares).clamp(0.0, 0.98);
        let visible = |own: f64| if own > noise { own } else { 0.0 };
        smoothed.extend(pairs().map(|(own, common)| trust * visible(own) + (1.0 - trust) * common));
    }
    smoothed
}

/// The round that counts the weighted events of each bin, with their positions, and of each cell. An event adds a squared
/// norm of at most `0.8^2 + 0.6^2 = 1` to its bin and 1 to its cell, before the two shares. `sum_units` scales down a unit
/// whose weights add up to more than `norm`.
pub(super) struct CountRound {
    pub design: Design,
    pub grid: TimeGrid,
    pub cells: Cells,
    pub weights: Weights,
    pub norm: f64,
}

impl RoundProgram for CountRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (cells, factor) = (&self.cells, self.weights.factor / self.norm);
        for row in unit.rows() {
            let inputs = out.dense(0, self.design.inputs.len()).1;
            let Some(observation) = self.design.read(row, unit.agency, inputs) else { continue };
            let (bin, position) = self.grid.locate(observation.duration);
            let event = observation.outcome * observation.weight * factor;
            let in_bin = event * cells.bin_share.sqrt();
            out.add(2 * bin, in_bin * EVENT_FACTOR);
            out.add(2 * bin + 1, in_bin * POSITION_FACTOR * (position - 0.5));
            let cell = cells.of_stratum(observation.stratum)[bin];
            out.add(2 * cells.bin_count + cell, event * cells.cell_share.sqrt());
        }
    }
}

/// The decoded sum of a [`CountRound`], with the standard deviations of the noise in a count.
pub(super) struct EventCounts {
    pub bins: Vec<BinEvents>,
    pub bin_noise: f64,
    pub cells: Vec<f64>,
    pub cell_noise: f64,
}

impl EventCounts {
    pub fn decode(cells: &Cells, sum: &PublishedSum, norm: f64) -> Self {
        let unit = norm / cells.bin_share.sqrt();
        let (pairs, rest) = sum.values.split_at(2 * cells.bin_count);
        let decode = |([count, positions], at_risk): (&[f64; 2], f64)| {
            let count = (count * unit / EVENT_FACTOR).max(0.0);
            // The lower limit keeps a small, noisy count from inflating the mean position.
            let divisor = POSITION_FACTOR * (count / unit).max(3.0 * sum.noise);
            let position = (0.5 + positions / divisor).clamp(0.0, 1.0);
            BinEvents { count, position, position_noise: sum.noise / divisor, at_risk }
        };
        let at_risk = cells.sum_by_bin(&cells.at_risk);
        let bins: Vec<BinEvents> = pairs.as_chunks().0.iter().zip(at_risk).map(decode).collect();
        let bin_noise = sum.noise * unit / EVENT_FACTOR;
        if cells.cell_share == 0.0 {
            let total = bins.iter().map(|bin| bin.count).sum();
            return Self { bins, bin_noise, cells: vec![total], cell_noise: 0.0 };
        }
        let unit = norm / cells.cell_share.sqrt();
        let counts = rest[..cells.count].iter().map(|count| count * unit).collect();
        Self { bins, bin_noise, cells: counts, cell_noise: sum.noise * unit }
    }
}
