//! The first rounds of a regression without noise. They measure the mean and standard deviation of every term, and a
//! grid of times for Cox models.
//!
//! Sums have a fixed resolution, and public bounds may be far wider than the data. Each round therefore standardises
//! with the previous round's estimates, until every variance clearly exceeds the rounding error.

use super::risk_sets;
use super::timeline::{self, Timeline};
use crate::regression::design::{Design, Standardisation};
use crate::regression::fit::Counts;
use crate::regression::reader::Reader;
use crate::regression::scores;
use crate::regression::spec::Family;
use crate::regression::time_grid::{TimeGrid, VALUES_PER_BIN};
use crate::{Contribution, RoundProgram, Unit};

/// Maximum number of scaling rounds. While a column's scale is far too wide, each round divides that scale by about
/// 10^4 or more.
pub(super) const MAX_SCALING_ROUNDS: usize = 5;

/// The bins of time of a Cox model are chosen so that a round has at most this many sums in all its subgroups together. The
/// default policy of a node allows 100,000, which leaves room for the row account.
const MAX_SUMS: usize = 95_000;

/// The first grid of a Cox model without strata or entry times has this many bins, with 8 for each doubling of the time.
const FIRST_BINS: usize = 512;

/// The later grids of such a model aim at this many bins at least, even if they then exceed [`MAX_SUMS`].
const MIN_TARGET_BINS: usize = 100;

/// An upper bound on the rounding error of a published sum.
const RESOLUTION: f64 = 1e-5;

/// Length of the vector's header: the counts of privacy units, usable rows and excluded rows. Each column's sum and sum
/// of squares follow.
const HEADER: usize = 3;

/// The number of columns after the terms: the outcome, the duration and the row's weight in the regression.
const OTHER_COLUMNS: usize = 3;

/// The running estimates of each column's centre and scale. A column is resolved once its variance clearly exceeds the
/// rounding error.
#[derive(Debug, Clone)]
pub(super) struct Scaling {
    design: Design,
    /// Centres and scale factors of the terms and the other columns.
    scales: Standardisation,
    is_resolved: Vec<bool>,
    rounds: usize,
    pub counts: Counts,
    /// The time grid of a Cox model without strata or entry times, while it is being refined.
    grid: Option<TimeGrid>,
    /// The bins of time of a Cox model. A model with a `grid` has them after the last scaling round.
    pub timeline: Option<Timeline>,
}

impl Scaling {
    pub fn new(design: &Design) -> Self {
        let magnitude = |reader: &Reader| reader.range.0.abs().max(reader.range.1.abs());
        let terms = design.terms.iter().map(|term| {
            let numbers = term.iter().filter(|factor| factor.level.is_none());
            numbers.map(|factor| magnitude(&design.inputs[factor.input])).product()
        });
        let others = [Some(&design.outcome), design.duration.as_ref(), design.weight.as_ref()];
        let bounds = terms.chain(others.map(|reader| reader.map_or(1.0, magnitude)));
        let factors: Vec<f64> =
            bounds.map(|bound| if bound > 0.0 { 1.0 / bound } else { 1.0 }).collect();
        Self {
            design: design.clone(),
            is_resolved: vec![false; factors.len()],
            scales: Standardisation { centres: vec![0.0; factors.len()], factors },
            rounds: 0,
            counts: Counts::default(),
            grid: (design.family == Family::Cox && !design.cox.is_stratified)
                .then(|| TimeGrid::geometric(design, FIRST_BINS, 8)),
            timeline: design.cox.is_stratified.then(|| Timeline::new(design)),
        }
    }

    /// Returns the length of a scaling round's vector.
    pub fn length(design: &Design) -> usize {
        let histogram = match design.family {
            _ if design.cox.is_stratified => {
                timeline::histogram_length(design, max_time_bins(design))
            }
            Family::Cox => VALUES_PER_BIN * max_time_bins(design).max(FIRST_BINS),
            _ => 0,
        };
        histogram_start(design) + histogram
    }

    /// Updates the estimates from a round's published sums, and returns whether this was the last scaling round.
    pub fn update(&mut self, values: &[f64]) -> bool {
        self.rounds += 1;
        let records = values[1].round();
        self.counts = Counts {
            units: values[0].round(),
            records: Some(records),
            left_out: values[2].round(),
            events: None,
        };
        let records = records.max(1.0);
        let columns =
            self.scales.centres.iter_mut().zip(&mut self.scales.factors).zip(&mut self.is_resolved);
        for (((centre, factor), is_resolved), [sum, squares]) in
            columns.zip(values[HEADER..].as_chunks::<2>().0)
        {
            let (mean, square) = (sum / records, squares / records);
            // `floor` is the variance that rounding alone could produce: that of the published sum, plus floating-point
            // cancellation in the subtraction.
            let (variance, floor) =
                (square - mean * mean, RESOLUTION / records + 1e-11 * square.abs());
            *is_resolved = variance > 100.0 * floor;
            *centre += mean / *factor;
            // Rounding error in a constant column must not be mistaken for variance.
            *factor = 1.0 / (variance.max(floor).sqrt() / *factor).max(1e-9 * centre.abs());
        }
        let count = self.design.terms.len();
        let is_needed = [true, self.design.duration.is_some(), self.design.weight.is_some()];
        let others_are_resolved = self.is_resolved[count..]
            .iter()
            .zip(is_needed)
            .all(|(resolved, needed)| *resolved || !needed);
        // A Cox model takes at least three rounds, so that its time grid is refined twice. A stratified one takes all: it
        // starts from coarser grids, and its last round counts the rows at risk on the grids of the round before.
        let is_final = self.rounds == MAX_SCALING_ROUNDS
            || (others_are_resolved
                && !self.is_resolved[..count].contains(&false)
                && !self.design.cox.is_stratified
                && (self.grid.is_none() || self.rounds >= 3));
        let histogram = &values[histogram_start(&self.design)..];
        if let Some(grid) = &mut self.grid {
            let histogram = grid.decode(histogram, 0.0);
            if is_final {
                self.timeline = Some(Timeline::from_histogram(grid, &histogram));
            } else {
                *grid = grid.refine(&histogram, target_bins(&self.design));
            }
        } else if let Some(timeline) = &mut self.timeline {
            timeline.decode(histogram);
            if self.rounds + 1 < MAX_SCALING_ROUNDS {
                timeline.refine(max_time_bins(&self.design));
            }
        }
        is_final
    }

    /// Returns the mean and standard deviation of a term or other column. The deviation is `None` for a constant.
    pub fn moments(&self, column: usize) -> (f64, Option<f64>) {
        (
            self.scales.centres[column],
            self.is_resolved[column].then(|| 1.0 / self.scales.factors[column]),
        )
    }
}

/// Returns the target number of time bins, each with about the same share of events and records. Models with many terms
/// get fewer bins, to limit the length of a round's vector.
fn target_bins(design: &Design) -> usize {
    let target = (20_000 / (design.terms.len() + 2)).clamp(200, 600);
    if !design.methods.limits_exact_time_bins() {
        return target;
    }
    let affordable = sums_for_bins(design) / risk_sets::values_per_bin(design.terms.len());
    target.min(affordable.saturating_sub(1) / 3).max(MIN_TARGET_BINS)
}

/// Returns the number of a round's sums that remain for the model's bins of time.
fn sums_for_bins(design: &Design) -> usize {
    let others = scores::length(design.terms.len()).max(histogram_start(design));
    (MAX_SUMS / design.cox.other_subgroups.saturating_add(1)).saturating_sub(others)
}

/// Returns the maximum number of bins that the grids of times can have together.
pub(super) fn max_time_bins(design: &Design) -> usize {
    if design.cox.is_stratified {
        let values_per_bin = risk_sets::values_per_bin(design.terms.len());
        timeline::max_bins(design, values_per_bin, sums_for_bins(design))
    } else {
        3 * target_bins(design) + 1
    }
}

fn histogram_start(design: &Design) -> usize {
    HEADER + 2 * (design.terms.len() + OTHER_COLUMNS)
}

impl RoundProgram for Scaling {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (design, start) = (&self.design, histogram_start(&self.design));
        let count = design.terms.len();
        for row in unit.rows() {
            let (values, scratch) = out.dense(start, design.inputs.len() + count + OTHER_COLUMNS);
            let Some(([units, records, left_out], moments)) =
                values.split_first_chunk_mut::<HEADER>()
            else {
                return;
            };
            let (inputs, columns) = scratch.split_at_mut(design.inputs.len());
            let Some(observation) = design.read(row, unit.agency, inputs) else {
                *left_out += 1.0;
                continue;
            };
            (*units, *records) = (1.0, *records + 1.0);
            design.encode(inputs, &self.scales, columns);
            for (column, value) in
                (count..).zip([observation.outcome, observation.duration, observation.weight])
            {
                columns[column] =
                    (value - self.scales.centres[column]) * self.scales.factors[column];
            }
            for ([sum, squares], value) in
                moments.as_chunks_mut::<2>().0.iter_mut().zip(columns.iter())
            {
                *sum += value;
                *squares += value * value;
            }
            if let Some(grid) = &self.grid {
                grid.count(observation, 1.0, start, out);
            } else if let Some(timeline) = &self.timeline {
                timeline.count(observation, start, out);
            }
        }
    }
}
