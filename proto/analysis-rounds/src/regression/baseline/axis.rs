//! The bins of time of a noisy stratified Cox model, and the share of each bin's hazard to which a row is exposed.
//!
//! Entry and censoring use the same function of time, so splitting a row's follow-up does not change its exposure.

use super::histogram::{self, Counts, Exits};
use super::tilt::{Level, Tilt};
use super::{Bin, life_table};
use crate::regression::design::{Design, Observation};
use crate::regression::time_grid::TimeGrid;

/// Of the edges that positive times would get, negative times get one in this many.
const NEGATIVE_THINNING: usize = 3;

/// Maximum number of bins of [`TimeAxis::first_grid`].
pub(in crate::regression) const MAX_FIRST_BINS: usize = 130;

/// A bin has a slope, and informs those of its neighbours, only if at most this share of its events is tied.
const MAX_TIED_SHARE: f64 = 0.5;

/// A bin's hazard is stated at the mean position of its events, but at least this far from the bin's ends.
const MIN_PIVOT: f64 = 0.1;

/// Without rounding, the mean position of a bin's events is about this far from its middle.
const POSITION_SPREAD: f64 = 0.1;

/// A bin with so few events that the noise in this position exceeds this standard deviation says nothing about rounding.
const MAX_POSITION_NOISE: f64 = 0.27;

/// Times count as rounded up if their mean shift exceeds this many standard errors.
const MIN_SHIFT_DEVIATIONS: f64 = 2.5;

/// The events of a bin count as rounded up by at most this multiple of the mean shift.
const MAX_RELATIVE_DELAY: f64 = 2.0;

/// Bins of time, with the course of the hazard within each.
#[derive(Debug, Clone)]
pub(in crate::regression) struct TimeAxis {
    pub grid: TimeGrid,
    bins: Vec<Bin>,
    tilts: Vec<Tilt>,
    /// For each bin, the distance by which its events are moved back because their times were rounded up.
    delays: Vec<f64>,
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
        let count = grid.bin_count();
        let (tilts, delays) = (vec![Tilt::new(0.0); count], vec![0.0; count]);
        Self { bins: vec![bin; count], grid, tilts, delays, shrinkage: 0.0 }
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
        // Events count as tied only if they are dense both in time and in person-time. With entry times, a bin can have
        // many events merely because most rows are at risk there.
        let mut edges = vec![0.0];
        for (ends, bin) in grid.edges.windows(2).zip(events) {
            edges.push(edges[edges.len() - 1] + (ends[1] - ends[0]) * bin.at_risk);
        }
        let [in_time, in_person_time] = [&grid, &TimeGrid { edges }]
            .map(|grid| life_table::estimate_bins(grid, &counts, noise));
        let less_tied = |(a, b): (Bin, Bin)| if b.tied_share < a.tied_share { b } else { a };
        let bins: Vec<Bin> = in_time.into_iter().zip(in_person_time).map(less_tied).collect();
        let shrinkage = life_table::binning_error(&bins, &counts, noise).shrinkage;
        let (tilts, delays) = (vec![Tilt::new(0.0); bins.len()], delays(&grid, &bins, events));
        Self { grid, bins, tilts, delays, shrinkage }
    }

    /// Returns the axis whose hazards have slopes within the bins. `log_hazards` has the logarithm of each bin's hazard at
    /// its pivot times its width, or `None` for a bin that is left out. A slope follows from the bins that are `reach`
    /// bins away, or from the first or last one if that is nearer.
    pub fn tilted(&self, log_hazards: &[Option<f64>], reach: usize) -> Self {
        let level = |(bin, log_hazard): (usize, &Option<f64>)| {
            let (width, tied_share) = (self.width(bin), self.bins[bin].tied_share);
            let log_hazard = log_hazard.filter(|_| tied_share <= MAX_TIED_SHARE)?;
            let time = self.grid.edges[bin] + self.pivot(bin) * width;
            Some((
                bin,
                Level { time, log_rate: log_hazard + libm::log((1.0 - tied_share) / width) },
            ))
        };
        let levels: Vec<(usize, Level)> =
            log_hazards.iter().enumerate().filter_map(level).collect();
        let mut axis = self.clone();
        for (index, (bin, own)) in levels.iter().enumerate() {
            let at = |other: usize| (other != index).then(|| levels[other].1);
            let before = at(index.saturating_sub(reach));
            let after = at((index + reach).min(levels.len() - 1));
            axis.tilts[*bin] = Tilt::between(before, *own, after, self.width(*bin));
        }
        axis
    }

    /// Returns the position at which a bin's hazard does not depend on its slope.
    fn pivot(&self, bin: usize) -> f64 {
        self.bins[bin].event_position.clamp(MIN_PIVOT, 1.0 - MIN_PIVOT)
    }

    /// Returns a bin's mean hazard divided by that at its pivot.
    pub fn mean_over_pivot(&self, bin: usize) -> f64 {
        let tied_share = self.bins[bin].tied_share;
        tied_share + (1.0 - tied_share) * self.tilts[bin].mean_over(self.pivot(bin))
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
        let share = |bin: usize, position: f64, share_of_ties: f64| {
            let tied_share = self.bins[bin].tied_share;
            (1.0 - tied_share) * self.tilts[bin].share(position) + tied_share * share_of_ties
        };
        let follows_ties =
            |bin: usize, position| f64::from(position >= self.bins[bin].at_risk_from);
        let entry_share = if observation.entry.is_finite() {
            share(first, entry, follows_ties(first, entry))
        } else {
            0.0
        };
        // As in Efron's method, tied events are exposed to about half of their own hazard.
        let event = observation.outcome;
        let share_of_ties =
            event * self.bins[last].event_share + (1.0 - event) * follows_ties(last, exit);
        let exit_share = share(last, exit - event * self.delays[last], share_of_ties);
        let exit_share = if first == last { exit_share.max(entry_share) } else { exit_share };
        Span { stratum: observation.stratum, first, entry_share, last, exit_share }
    }
}

/// Returns the distance by which each bin's events are moved back. Times that were rounded up, such as whole years, show as
/// a mean position beyond the middle. Rounding shifts all bins by the same time, which narrow bins measure best. A wide bin
/// is shifted far more by noise, and by a rise of the hazard or of the rows at risk.
fn delays(grid: &TimeGrid, bins: &[Bin], events: &[BinEvents]) -> Vec<f64> {
    let widths = || grid.edges.windows(2).map(|ends| ends[1] - ends[0]);
    let (mut total, mut precision) = (0.0, 0.0);
    for (bin, width) in
        events.iter().zip(widths()).filter(|(bin, _)| bin.position_noise < MAX_POSITION_NOISE)
    {
        let error = width * libm::hypot(bin.position_noise, POSITION_SPREAD);
        total += (bin.position - 0.5) * width / (error * error);
        precision += 1.0 / (error * error);
    }
    let is_rounded = total > MIN_SHIFT_DEVIATIONS * precision.sqrt();
    let limit = if is_rounded { MAX_RELATIVE_DELAY * total / precision } else { 0.0 };
    let delay = |(bin, width): (&Bin, f64)| {
        (bin.event_position - 0.5).min(limit / width).max(0.0) * 2.0 * (1.0 - bin.event_share)
    };
    bins.iter().zip(widths()).map(delay).collect()
}
