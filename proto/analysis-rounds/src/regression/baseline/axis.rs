//! The bins of time of a noisy stratified Cox model, and the share of each bin's hazard to which a row is exposed.
//!
//! Entry and censoring use the same function of time, so splitting a row's follow-up does not change its exposure.

use super::histogram::{self, Counts, Exits};
use super::{Bin, life_table};
use crate::regression::design::{Design, Observation};
use crate::regression::time_grid::TimeGrid;

/// Of the edges that positive times would get, negative times get one in this many.
const NEGATIVE_THINNING: usize = 3;

/// Maximum number of bins of [`TimeAxis::first_grid`].
pub(in crate::regression) const MAX_FIRST_BINS: usize = 130;

/// Bins of time, with the course of the hazard within each.
#[derive(Debug, Clone)]
pub(in crate::regression) struct TimeAxis {
    pub grid: TimeGrid,
    bins: Vec<Bin>,
    /// The fraction by which coefficients may shrink because clusters of events are treated as tied.
    pub shrinkage: f64,
}

/// What is known about one bin. The numbers are noisy.
#[derive(Debug, Clone, Copy)]
pub(in crate::regression) struct BinEvents {
    pub count: f64,
    /// The events' mean position, from 0 at the bin's start to 1 at its end, and the standard deviation of its noise.
    pub position: f64,
    pub position_noise: f64,
    /// The mean number of rows at risk.
    pub at_risk: f64,
}

/// The time during which a row is at risk: from a share of the bin `first` to a share of the bin `last`.
#[derive(Debug, Clone, Copy)]
pub(in crate::regression) struct Span {
    pub stratum: usize,
    pub first: usize,
    pub entry_share: f64,
    pub last: usize,
    pub exit_share: f64,
}

impl Span {
    /// Returns the share of a bin's hazard to which the row is exposed.
    #[inline]
    pub fn share(&self, bin: usize) -> f64 {
        let reached =
            |index: usize, share: f64| f64::from(bin < index) + f64::from(bin == index) * share;
        reached(self.last, self.exit_share) - reached(self.first, self.entry_share)
    }
}

impl TimeAxis {
    /// Returns the grid of the first histogram. If the bounds admit negative times, as those of a difference of dates
    /// do, its bins widen from 0 in both directions.
    pub fn first_grid(design: &Design) -> TimeGrid {
        let (low, high) = design.duration.as_ref().map_or((0.0, 1.0), |time| time.range);
        if low >= 0.0 || high <= 0.0 {
            return histogram::octave_grid(low, high);
        }
        let mirrored = histogram::octave_grid(0.0, -low).edges;
        let negative = mirrored.iter().skip(1).rev().step_by(NEGATIVE_THINNING).map(|edge| -edge);
        TimeGrid { edges: negative.chain(histogram::octave_grid(0.0, high).edges).collect() }
    }

    /// Creates an axis with a constant hazard within each bin.
    pub fn even(grid: TimeGrid) -> Self {
        let bin = Bin { event_position: 0.5, event_share: 0.5, ..Bin::default() };
        Self { bins: vec![bin; grid.bin_count()], grid, shrinkage: 0.0 }
    }

    /// Creates an axis that allows for tied events. `noise` is the standard deviation of the noise in a count.
    pub fn from_events(grid: TimeGrid, events: &[BinEvents], noise: f64) -> Self {
        let counts = |bin: &BinEvents| {
            let BinEvents { count, position, position_noise, at_risk } = *bin;
            let events = Exits { count, position, position_noise };
            let later = at_risk - count * position;
            Counts { events, censored: Exits { count: 0.0, ..events }, later }
        };
        let counts: Vec<Counts> = events.iter().map(counts).collect();
        let bins = life_table::estimate_bins(&grid, &counts, noise);
        let shrinkage = life_table::binning_error(&bins, &counts, noise).shrinkage;
        Self { grid, bins, shrinkage }
    }

    pub fn bin_count(&self) -> usize {
        self.bins.len()
    }

    pub fn width(&self, bin: usize) -> f64 {
        self.grid.edges[bin + 1] - self.grid.edges[bin]
    }

    /// Returns the mean time of a bin's events.
    pub fn event_time(&self, bin: usize) -> f64 {
        self.grid.edges[bin] + self.bins[bin].event_position * self.width(bin)
    }

    /// Returns the approximate length of the part of a bin over which its events are spread.
    pub fn event_spread(&self, bin: usize) -> f64 {
        let Bin { event_position, tied_share, .. } = self.bins[bin];
        let reach = (3.0 * event_position.min(1.0 - event_position)).min(1.0);
        self.width(bin) * reach * (1.0 - tied_share)
    }

    /// Returns the time during which a row is at risk.
    #[inline]
    pub fn span(&self, observation: Observation) -> Span {
        let (first, entry) = self.grid.locate(observation.entry);
        let (last, exit) = self.grid.locate(observation.duration);
        let bin = &self.bins[last];
        let entry_share = if observation.entry.is_finite() {
            self.bins[first].censored_share(entry)
        } else {
            0.0
        };
        let exit_share = if observation.outcome == 1.0 {
            // As in Efron's method, tied events are exposed to about half of their own hazard. Times that were rounded
            // up, such as whole years, show as a mean position beyond the middle, and are moved back alike.
            let delay = (bin.event_position - 0.5).max(0.0) * 2.0 * (1.0 - bin.event_share);
            (1.0 - bin.tied_share) * (exit - delay).max(0.0) + bin.tied_share * bin.event_share
        } else {
            bin.censored_share(exit)
        };
        let exit_share = if first == last { exit_share.max(entry_share) } else { exit_share };
        Span { stratum: observation.stratum, first, entry_share, last, exit_share }
    }
}
