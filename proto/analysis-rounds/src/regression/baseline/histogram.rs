//! The two histograms of follow-up times. The first covers the bounds, and the second has its bins where the first
//! found the events.
//!
//! All edges are multiples of powers of two. Whole numbers, at which times are usually tied, then lie at the end of any
//! bin that is at most 1 wide, and are evenly spaced up to the end of a wider bin.

use crate::isotonic::non_decreasing;
use crate::regression::design::{Design, Observation};
use crate::regression::time_grid::{EVENT_FACTOR, POSITION_FACTOR, TimeGrid};
use crate::{Contribution, PublishedSum};

/// A bin has the count and the sum of positions of its events, and the same of its censored records.
const VALUES_PER_BIN: usize = 4;
const MAX_BINS: usize = 128;
pub(super) const MAX_LENGTH: usize = VALUES_PER_BIN * MAX_BINS;

/// The first grid spans this many doublings of time. The last `FINE_OCTAVES` have eight bins each, and the others two.
const OCTAVES: i32 = 20;
const FINE_OCTAVES: i32 = 8;

/// The second grid aims at this many standard deviations of the noise as the number of events in a bin.
const EVENTS_PER_BIN_AND_NOISE: f64 = 5.0;

/// The second grid has about this many bins at most for its events, and as many further edges where records are censored.
const MAX_EVENT_BINS: f64 = 48.0;
const MAX_CENSORING_BINS: f64 = 12.0;

/// The records that leave a bin in one way.
#[derive(Debug, Clone, Copy)]
pub(super) struct Exits {
    /// Their number, which is not negative.
    pub count: f64,
    /// Their mean position, from 0 at the bin's start to 1 at its end, and the standard deviation of its noise.
    pub position: f64,
    pub position_noise: f64,
}

/// One bin of a published histogram.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counts {
    pub events: Exits,
    pub censored: Exits,
    /// The number of records that leave in later bins.
    pub later: f64,
}

impl Counts {
    /// The number of records at risk at the bin's start.
    pub fn entering(&self) -> f64 {
        self.later + self.events.count + self.censored.count
    }
}

/// Adds a record with the weight `share`. Its offset from the bin's middle is at most 1/2, so its squared norm is at
/// most `share^2 (0.8^2 + 0.6^2) = share^2`.
pub(super) fn count(grid: &TimeGrid, observation: Observation, share: f64, out: &mut Contribution) {
    let (bin, position) = grid.locate(observation.duration);
    let index = VALUES_PER_BIN * bin + 2 * usize::from(observation.outcome != 1.0);
    out.add(index, share * EVENT_FACTOR);
    out.add(index + 1, share * POSITION_FACTOR * (position - 0.5));
}

/// Returns the number of values in the histogram on `grid`.
pub(super) fn length(grid: &TimeGrid) -> usize {
    VALUES_PER_BIN * grid.bin_count()
}

/// Returns the standard deviation of the noise in a bin's count.
pub(super) fn count_noise(sum: &PublishedSum) -> f64 {
    sum.noise / EVENT_FACTOR
}

/// Decodes a published histogram. A negative count is offset against its neighbours, because raising it to 0 would add
/// records to every empty bin.
pub(super) fn decode(grid: &TimeGrid, sum: &PublishedSum) -> Vec<Counts> {
    let bins = || sum.values.as_chunks::<VALUES_PER_BIN>().0.iter().take(grid.bin_count()).rev();
    let exits = |first: usize| {
        let (mut total, mut previous) = (0.0, 0.0);
        let add = |values: &[f64; VALUES_PER_BIN]| {
            total += values[first] / EVENT_FACTOR;
            total
        };
        let totals = non_decreasing(&bins().map(add).collect::<Vec<_>>());
        let decode = |(values, total): (&[f64; VALUES_PER_BIN], f64)| {
            let count = (total - previous).max(0.0);
            previous += count;
            // The lower limit keeps a small, noisy count from inflating the mean position.
            let divisor = POSITION_FACTOR * count.max(3.0 * sum.noise);
            let position = (0.5 + values[first + 1] / divisor).clamp(0.0, 1.0);
            Exits { count, position, position_noise: sum.noise / divisor }
        };
        bins().zip(totals).map(decode).collect::<Vec<_>>()
    };
    let mut later = 0.0;
    let combine = |(events, censored)| {
        let counts = Counts { events, censored, later };
        later = counts.entering();
        counts
    };
    let mut counts: Vec<Counts> = exits(0).into_iter().zip(exits(2)).map(combine).collect();
    counts.reverse();
    counts
}

/// Returns bins whose width is proportional to their distance from the lower bound of the follow-up time, which suits
/// skewed times and wide bounds.
pub(super) fn first_grid(design: &Design) -> TimeGrid {
    let (low, high) = design.duration.as_ref().map_or((0.0, 1.0), |time| time.range);
    octave_grid(low, high)
}

/// Returns the bins of [`first_grid`] for these bounds.
pub(super) fn octave_grid(low: f64, high: f64) -> TimeGrid {
    let origin = if high - low >= 1.0 { low.floor() } else { low };
    let top = libm::frexp(high - origin).1;
    let mut edges = vec![origin];
    for octave in (1..=OCTAVES).rev() {
        let (start, pieces) =
            (libm::ldexp(1.0, top - octave), if octave > FINE_OCTAVES { 2 } else { 8 });
        edges.extend(
            (1..=pieces).map(|k| origin + start * (1.0 + f64::from(k) / f64::from(pieces))),
        );
    }
    edges.truncate(edges.partition_point(|edge| *edge < high).max(1) + 1);
    TimeGrid { edges }
}

/// Splits the bins of the `first` histogram that have many events, and merges those that few records leave. The number
/// of events limits the number of bins, since each has its own noise.
pub(super) fn second_grid(design: &Design, first: &PublishedSum) -> TimeGrid {
    let (grid, noise) = (first_grid(design), count_noise(first));
    let bins = decode(&grid, first);
    let events: f64 = bins.iter().map(|bin| bin.events.count).sum();
    let target = (events / (EVENTS_PER_BIN_AND_NOISE * noise)).clamp(4.0, MAX_EVENT_BINS);
    let shares = |amount: &dyn Fn(&Counts) -> f64| {
        let total = bins.iter().map(amount).sum::<f64>().max(f64::MIN_POSITIVE);
        bins.iter().map(|bin| amount(bin) / total).collect::<Vec<_>>()
    };
    let event_shares = shares(&|bin| bin.events.count);
    // Late events are few, but each removes more of the risk set. The constant stops this where noise takes over.
    let hazard_shares = shares(&|bin| {
        let at_risk = bin.entering() + 30.0 * noise;
        libm::log(at_risk / (at_risk - bin.events.count))
    });
    let censored_shares = shares(&|bin| bin.censored.count);
    let last_occupied =
        bins.iter().rposition(|bin| bin.events.count.max(bin.censored.count) > 4.0 * noise);
    // `pending` is the size of the bins since the last edge, where 1 is the size of a bin of the result.
    let (mut edges, mut pending) = (vec![grid.edges[0]], 0.0);
    for (index, ends) in grid.edges.windows(2).enumerate().take(bins.len()) {
        let size = target * (event_shares[index] + hazard_shares[index]) / 2.0;
        let pieces = 1_u32 << (libm::log2(size).round() as u32).min(6);
        pending += size + target.min(MAX_CENSORING_BINS) * censored_shares[index];
        if pieces > 1 {
            let edge = |k: u32| ends[0] + (ends[1] - ends[0]) * f64::from(k) / f64::from(pieces);
            edges.extend((0..pieces).map(edge));
        }
        if pending > 0.7 || last_occupied == Some(index) {
            edges.push(ends[1]);
            pending = 0.0;
        }
    }
    edges.dedup();
    edges.truncate(MAX_BINS);
    let end = grid.edges[grid.bin_count()];
    if edges.len() == 1 || edges.last() != Some(&end) {
        edges.push(end);
    }
    TimeGrid { edges }
}
