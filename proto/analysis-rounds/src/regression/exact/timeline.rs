//! The bins of time of a Cox model without noise, with a grid for each stratum.
//!
//! The events of a bin count as tied at their mean time, the bin's *instant*. A row is at risk there if it has entered
//! before the instant and has not left before it. The bins of all strata are numbered consecutively.

use super::refinement::{self, Bin};
use crate::Contribution;
use crate::regression::design::{Design, Observation};
use crate::regression::fit::Stratum;
use crate::regression::time_grid::{TimeBin, TimeGrid};

/// The values per bin in a stratified histogram: the events, the sums of their positions and of the squared positions,
/// the censored rows, and the number by which the rows at risk exceed those of the next bin.
const VALUES_PER_BIN: usize = 5;

/// A stratified model has at most this many bins for each stratum, and at least `FIRST_BINS`.
const MAX_BINS_PER_STRATUM: usize = 1500;
const FIRST_BINS: usize = 16;

/// The number of bins of the grid of all strata together, from which the Kaplan-Meier curve is computed.
const POOLED_BINS: usize = 1000;

/// Positions within a bin that differ by less than this are the same time.
const TIE_TOLERANCE: f64 = 1e-9;

/// A bin's risk set is large if it has at least this many rows for each of its events.
const LARGE_RISK_SET: f64 = 16.0;

/// The grids of all strata.
#[derive(Debug, Clone)]
pub(super) struct Timeline {
    /// One grid for each stratum. A test of proportional hazards adds one for all strata together.
    grids: Vec<TimeGrid>,
    /// The number of each grid's first bin, and then the number of bins.
    starts: Vec<usize>,
    strata: usize,
    bins: Vec<Bin>,
}

/// The bins in which a row is at risk: those after `before`, or from the first of its stratum on, up to `last`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub before: Option<usize>,
    pub last: usize,
}

/// Returns the largest number of bins of all strata of a stratified model, whose Newton rounds have `values_per_bin` sums
/// in each. The bins take at most `max_sums` in any round, unless that leaves a stratum too few.
pub(super) fn max_bins(design: &Design, values_per_bin: usize, max_sums: usize) -> usize {
    let strata = design.cox.stratum_count();
    let in_histogram = max_sums.saturating_sub(histogram_length(design, 0)) / VALUES_PER_BIN;
    let affordable = (max_sums / values_per_bin).min(in_histogram);
    affordable.clamp(FIRST_BINS * strata, MAX_BINS_PER_STRATUM * strata)
}

/// Returns the length of the histogram of a stratified model that has at most `max_bins` bins.
pub(super) fn histogram_length(design: &Design, max_bins: usize) -> usize {
    VALUES_PER_BIN * (max_bins + if design.cox.ph_test { POOLED_BINS } else { 0 })
}

impl Timeline {
    /// Creates the first grids of a stratified model, which depend only on the bounds.
    pub fn new(design: &Design) -> Self {
        let strata = design.cox.stratum_count();
        let grid = TimeGrid::geometric(design, FIRST_BINS, 1);
        Self::from_grids(vec![grid; strata + usize::from(design.cox.ph_test)], strata)
    }

    /// Creates the timeline of a model without strata or entry times from its histogram.
    pub fn from_histogram(grid: &TimeGrid, histogram: &[TimeBin]) -> Self {
        let (mut timeline, mut at_risk) = (Self::from_grids(vec![grid.clone()], 1), 0.0);
        for (bin, counts) in timeline.bins.iter_mut().zip(histogram).rev() {
            let events = counts.events.round();
            at_risk += events + counts.censored;
            *bin = Bin { events, at_risk, at_risk_from: counts.at_risk_from, ..*bin };
        }
        timeline
    }

    fn from_grids(grids: Vec<TimeGrid>, strata: usize) -> Self {
        let mut starts = vec![0];
        grids.iter().for_each(|grid| starts.push(starts[starts.len() - 1] + grid.bin_count()));
        let bins = vec![Bin { at_risk_from: 0.5, ..Bin::default() }; starts[grids.len()]];
        Self { grids, starts, strata, bins }
    }

    /// Iterates over the bins of each stratum.
    pub fn strata(&self) -> impl Iterator<Item = &[Bin]> {
        (0..self.strata).map(|stratum| self.bins_of(stratum))
    }

    fn bins_of(&self, grid: usize) -> &[Bin] {
        &self.bins[self.starts[grid]..self.starts[grid + 1]]
    }

    /// Returns the bins in which a row is at risk, or `None` if there are none.
    #[inline]
    pub fn span(&self, observation: Observation) -> Option<Span> {
        self.span_in(observation.stratum, observation)
    }

    #[inline]
    fn span_in(&self, grid: usize, observation: Observation) -> Option<Span> {
        let (start, bins, is_event) =
            (self.starts[grid], self.bins_of(grid), observation.outcome == 1.0);
        // The number of instants up to a time.
        let count = |time: f64, includes_own_bin: bool| {
            let (bin, position) = self.grids[grid].locate(time);
            bin + usize::from(includes_own_bin || position >= bins[bin].at_risk_from)
        };
        let end = count(observation.duration, is_event);
        let mut begin =
            if observation.entry.is_finite() { count(observation.entry, false) } else { 0 };
        if begin >= end {
            if !is_event {
                return None;
            }
            // The row entered after its event's instant. In split follow-up, the person's previous row is at risk in its
            // place. A small risk set must contain the row itself, since it might otherwise be empty.
            let bin = &bins[end - 1];
            let has_stand_in = bin.spread > 0.0 && bin.at_risk >= LARGE_RISK_SET * bin.events;
            begin = end - usize::from(!has_stand_in);
        }
        Some(Span { before: begin.checked_sub(1).map(|bin| start + bin), last: start + end - 1 })
    }

    /// Adds a row to the histogram that begins at index `start` of `out`.
    pub fn count(&self, observation: Observation, start: usize, out: &mut Contribution) {
        let index = |bin: usize| start + VALUES_PER_BIN * bin;
        for grid in std::iter::once(observation.stratum).chain(self.strata..self.grids.len()) {
            let (bin, position) = self.grids[grid].locate(observation.duration);
            let (own, event) = (index(self.starts[grid] + bin), observation.outcome);
            let values = [event, event * position, event * position * position, 1.0 - event];
            (own..).zip(values).for_each(|(index, value)| out.add(index, value));
            if let Some(span) = self.span_in(grid, observation) {
                out.add(index(span.last) + 4, 1.0);
                span.before.into_iter().for_each(|bin| out.add(index(bin) + 4, -1.0));
            }
        }
    }

    /// Reads a published histogram. Its rows at risk are exact if the grids have not changed since the one before.
    pub fn decode(&mut self, values: &[f64]) {
        let values = values.as_chunks::<VALUES_PER_BIN>().0;
        for ends in self.starts.windows(2) {
            let mut at_risk = 0.0;
            for (bin, values) in
                self.bins[ends[0]..ends[1]].iter_mut().zip(&values[ends[0]..]).rev()
            {
                let [events, positions, squares, censored, change] = *values;
                let events = events.round().max(0.0);
                let position =
                    if events > 0.0 { (positions / events).clamp(0.0, 1.0) } else { 0.5 };
                let variance = squares / events - position * position;
                at_risk += change;
                *bin = Bin {
                    events,
                    censored: censored.max(0.0),
                    position,
                    // Rounding errors must not be mistaken for different times.
                    spread: if events > 1.0 && variance > 1e-12 { variance.sqrt() } else { 0.0 },
                    at_risk: at_risk.max(events),
                    at_risk_from: position - TIE_TOLERANCE,
                };
            }
        }
    }

    /// Replaces the grids by better ones. The strata share `max_bins` in proportion to the square roots of their events.
    pub fn refine(&mut self, max_bins: usize) {
        let size = |bins: &[Bin]| bins.iter().map(|bin| bin.events).sum::<f64>().sqrt();
        let sizes: Vec<f64> = self.strata().map(size).collect();
        let per_size = (max_bins - self.strata) as f64 / sizes.iter().sum::<f64>().max(1.0);
        let refine = |(index, grid): (usize, &TimeGrid)| {
            let limit = sizes.get(index).map_or(POOLED_BINS, |size| 1 + (size * per_size) as usize);
            refinement::refine(grid, self.bins_of(index), limit)
        };
        *self = Self::from_grids(self.grids.iter().enumerate().map(refine).collect(), self.strata);
    }

    /// Returns the rows and events of each stratum.
    pub fn stratum_counts(&self) -> Vec<Stratum> {
        let count = |bins: &[Bin]| Stratum {
            records: Some(bins.iter().map(|bin| bin.events + bin.censored).sum()),
            events: bins.iter().map(|bin| bin.events).sum(),
            weight: 1.0,
        };
        self.strata().map(count).collect()
    }

    /// Estimates the fraction by which coefficients shrink because events at different times count as tied. Efron's method
    /// loses about a third of the squared probability of an event in the bin.
    pub fn shrinkage(&self) -> f64 {
        let bins = || self.strata().flatten();
        let loss = |bin: &Bin| bin.events * (bin.events / bin.at_risk) * (bin.events / bin.at_risk);
        let losses: f64 = bins().filter(|bin| bin.spread > 0.0).map(loss).sum();
        losses / (3.0 * bins().map(|bin| bin.events).sum::<f64>())
    }

    /// Returns, for the bins of all strata, 1 minus the Kaplan-Meier estimate of all rows just before the bin's instant.
    /// The model must have a test of proportional hazards.
    pub fn kaplan_meier_times(&self) -> Vec<f64> {
        let (pooled_grid, pooled) = (&self.grids[self.strata], self.bins_of(self.strata));
        let probability = |bin: &Bin| bin.events / bin.at_risk.max(1.0);
        let mut survival = vec![1.0];
        pooled
            .iter()
            .for_each(|bin| survival.push(survival[survival.len() - 1] * (1.0 - probability(bin))));
        let transform = |(ends, own): (&[f64], &Bin)| {
            let (index, position) =
                pooled_grid.locate(ends[0] + own.position * (ends[1] - ends[0]));
            let bin = &pooled[index];
            let passed = if bin.spread > 0.0 {
                (0.5 + (position - bin.position) / (12.0_f64.sqrt() * bin.spread)).clamp(0.0, 1.0)
            } else {
                f64::from(position > bin.position + 1e3 * TIE_TOLERANCE)
            };
            1.0 - survival[index] * (1.0 - passed * probability(bin))
        };
        let strata = self.grids.iter().zip(self.strata());
        strata.flat_map(|(grid, bins)| grid.edges.windows(2).zip(bins)).map(transform).collect()
    }
}
