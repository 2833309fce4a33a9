//! The baseline hazard of a differentially private Cox model.
//!
//! Each time `t` is first replaced by `H(t)`, the cumulative hazard of all records together, which is estimated from a
//! noisy histogram of the times. As a function of `H(t)`, the baseline hazard changes slowly however skewed the times
//! are, so a few intervals with a constant hazard describe it.

use super::design::{Design, Observation};
use super::time_grid::{TimeBin, TimeGrid};

/// Maximum number of intervals with a hazard of their own.
pub(super) const MAX_INTERVALS: usize = 16;

/// Returns the histogram's time grid: 60 geometric bins that span 20 doublings of time.
pub(super) fn histogram_grid(design: &Design) -> TimeGrid {
    TimeGrid::geometric(design, 60, 3)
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
}

/// One histogram bin, with the interval that contains it and its increment of the cumulative hazard.
#[derive(Debug, Clone)]
struct Bin {
    counts: TimeBin,
    interval: usize,
    /// The cumulative hazard from the start of the interval to the start of the bin.
    start: f64,
    hazard: f64,
}

impl Baseline {
    /// Chooses intervals with approximately equal noisy event counts. The number of intervals grows with the ratio of
    /// the total event count to `noise`, the standard deviation of the noise in each histogram count.
    pub fn new(grid: TimeGrid, mut histogram: Vec<TimeBin>, noise: f64) -> Self {
        // Trust only the bins between the first and last count above four noise standard deviations. Every bin keeps a
        // small positive event count, so that no hazard is zero.
        let is_occupied = |bin: &TimeBin| bin.events.max(bin.censored) > 4.0 * noise;
        let first = histogram.iter().position(is_occupied).unwrap_or(0);
        let last = histogram.iter().rposition(is_occupied).unwrap_or(histogram.len());
        for (index, bin) in histogram.iter_mut().enumerate() {
            let is_inside = (first..=last).contains(&index);
            bin.events = if is_inside { bin.events.max(0.25 * noise) } else { 0.1 * noise };
            bin.censored = if is_inside { bin.censored.max(0.0) } else { 0.0 };
        }
        let total: f64 = histogram.iter().map(|bin| bin.events).sum();
        // Heuristic: the number of intervals is proportional to the square root of the signal-to-noise ratio.
        let max_intervals = (((total / noise).sqrt() / 3.5) as usize).clamp(3, MAX_INTERVALS);
        let mut at_risk: f64 = histogram.iter().map(|bin| bin.events + bin.censored).sum();
        let (mut widths, mut events, mut bins) = (vec![0.0], vec![0.0], Vec::new());
        let mut remaining = total;
        for counts in histogram {
            let (interval_events, target_events) =
                (events[events.len() - 1], total / max_intervals as f64);
            // Start a new interval if the middle of this bin lies beyond the target event count, provided that the
            // current interval and the remaining bins each have more than half of that count.
            if interval_events + counts.events / 2.0 > target_events
                && interval_events.min(remaining) > target_events / 2.0
                && events.len() < max_intervals
            {
                widths.push(0.0);
                events.push(0.0);
            }
            let interval = events.len() - 1;
            let leaving = counts.events + counts.censored;
            // This is the life-table estimate: records that leave during the bin are at risk for half of it.
            let hazard = counts.events / (at_risk - leaving / 2.0).max(noise);
            bins.push(Bin { counts, interval, start: widths[interval], hazard });
            widths[interval] += hazard;
            events[interval] += counts.events;
            at_risk -= leaving;
            remaining -= counts.events;
        }
        Self { grid, bins, widths, events }
    }

    /// Returns the interval that contains a record's event or censoring time, and the record's exposure there: the
    /// cumulative hazard from the interval's start to that time. An event at its bin's mean event time, as when all of
    /// the bin's events are tied, is exposed to half of its bin's hazard, which approximates Efron's method.
    #[inline]
    pub fn locate(&self, observation: Observation) -> (usize, f64) {
        let (index, position) = self.grid.locate(observation.duration);
        let Some(bin) = self.bins.get(index) else { return (0, 0.0) };
        // `share` is the fraction of the bin's hazard to which the record is exposed. Positions within a bin run from 0
        // to 1.
        let share = if observation.outcome == 1.0 {
            (0.5 + position - bin.counts.event_position).clamp(0.01, 1.0)
        } else {
            f64::from(position >= bin.counts.at_risk_from)
        };
        (bin.interval, bin.start + share * bin.hazard)
    }
}
