//! The first look at the events of a noisy stratified Cox model: their number, their times and their strata. It chooses
//! the bins of time.

use crate::isotonic::non_decreasing;
use crate::regression::baseline::{MAX_FIRST_BINS, TimeAxis};
use crate::regression::design::Design;
use crate::regression::private::person_rows::{self, PersonRows};
use crate::regression::time_grid::TimeGrid;
use crate::{Contribution, PublishedSum, RoundProgram, Unit};

/// Maximum number of bins of time.
pub(super) const MAX_BINS: usize = 40;
const MIN_BINS: f64 = 3.0;

/// A bin is meant to have at least this many standard deviations of a round's noise as its number of events.
const EVENTS_PER_BIN_AND_NOISE: f64 = 9.0;

/// Common events and many terms raise the noise in the hazards and the means, so that bins and cells need more events. A
/// bin needs this part of a cell's increase, without and with strata.
const BIN_INCREASE: [f64; 2] = [0.5, 0.8];

/// A bin ends where the density of the events changes by more than this factor.
const MAX_DENSITY_RATIO: f64 = 4.0;

/// The shares of the squared sensitivity that go to the number of events, and to the strata if there are several. The
/// times get the rest.
const COUNT_SHARE: f64 = 0.2;
const STRATA_SHARE: f64 = 0.3;

/// The vector has the persons by their number of events, then the times from this index on, and then the strata.
const TIMES: usize = person_rows::LENGTH;
const STRATA: usize = TIMES + MAX_FIRST_BINS;

pub(super) fn length(design: &Design) -> usize {
    STRATA + design.cox.stratum_count()
}

/// The factors of the vector's three parts. A unit with events adds a norm of at most 1 to the times and to the strata,
/// since it is divided among its events, and a squared norm of at most `person_rows::SQUARED_NORM` to the count. Its
/// whole vector therefore has a norm of at most 1.
struct Factors {
    count: f64,
    times: f64,
    strata: f64,
}

impl Factors {
    fn new(design: &Design) -> Self {
        let strata = if design.cox.stratum_count() > 1 { STRATA_SHARE } else { 0.0 };
        Self {
            count: (COUNT_SHARE / person_rows::SQUARED_NORM).sqrt(),
            times: (1.0 - COUNT_SHARE - strata).sqrt(),
            strata: strata.sqrt(),
        }
    }
}

/// The round that counts the events, without regard to the weight column.
pub(super) struct EventRound {
    design: Design,
    grid: TimeGrid,
    factors: Factors,
}

impl EventRound {
    pub fn new(design: Design) -> Self {
        Self { grid: TimeAxis::first_grid(&design), factors: Factors::new(&design), design }
    }
}

impl RoundProgram for EventRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let read = |row: &[f64], out: &mut Contribution| {
            self.design.read(row, unit.agency, out.dense(0, self.design.inputs.len()).1)
        };
        let events: f64 = unit.rows().filter_map(|row| Some(read(row, out)?.outcome)).sum();
        for row in unit.rows() {
            let Some(observation) = read(row, out) else { continue };
            let share = observation.outcome / events.max(1.0);
            out.add(TIMES + self.grid.locate(observation.duration).0, share * self.factors.times);
            out.add(STRATA + observation.stratum, share * self.factors.strata);
        }
        for (index, value) in person_rows::encode(events).into_iter().enumerate() {
            out.add(index, events.min(1.0) * value * self.factors.count);
        }
    }
}

/// What the round has found. Apart from `total`, a person with several events counts once.
#[derive(Debug, Clone)]
pub(super) struct Events {
    /// The number of events.
    pub total: f64,
    /// The number of events of the units that have any.
    pub per_unit: PersonRows,
    /// The mean of `per_unit`, for which the cells and the clip norms allow; 1 before manifest version 15.
    pub recurrence: f64,
    pub by_stratum: Vec<f64>,
    /// The factor by which a cell needs more events than in a model with three terms and events in a fifth of the units.
    pub cell_scale: f64,
    /// The bins of time, and the events that are expected in each.
    pub grid: TimeGrid,
    pub by_bin: Vec<f64>,
}

impl Events {
    /// Decodes the round, for a table of `all_units`. Later rounds will have `weight_scale` times as much noise in a
    /// count, to make room for weights.
    pub fn decode(design: &Design, sum: &PublishedSum, all_units: f64, weight_scale: f64) -> Self {
        let (factors, first) = (Factors::new(design), TimeAxis::first_grid(design));
        let part = |start: usize, length: usize, factor: f64| -> Vec<f64> {
            sum.values[start..][..length].iter().map(|value| value / factor).collect()
        };
        let (units, per_unit) = person_rows::decode_total(
            &part(0, person_rows::LENGTH, factors.count),
            sum.noise / factors.count,
            f64::from(design.records_per_person.unwrap_or(1)),
        );
        let by_stratum = match design.cox.stratum_count() {
            1 => vec![units],
            strata => part(STRATA, strata, factors.strata),
        };
        let counts = offset_negative_counts(&part(TIMES, first.bin_count(), factors.times));
        // The product of the two noises adds a variance that falls with the square of a cell's events, while its sampling
        // variance grows with them.
        let rate = (units / all_units).clamp(0.0, 1.0);
        let recurrence =
            if design.methods.stabilises_stratified_cox() { per_unit.mean } else { 1.0 };
        let product = (1.0 + 1.5 * rate) * (rate * design.terms.len() as f64 * recurrence).sqrt();
        let increase = libm::cbrt(product * product);
        let scale = |share: f64| weight_scale * (share * increase).max(1.0);
        let bin_scale = scale(BIN_INCREASE[usize::from(by_stratum.len() > 1)]);
        let mut target = (units / (EVENTS_PER_BIN_AND_NOISE * bin_scale * sum.noise))
            .max(MIN_BINS)
            .min(MAX_BINS as f64);
        let (grid, by_bin) = loop {
            let size = units.max(sum.noise) / target;
            let (grid, by_bin) = regroup(&first, &counts, size, sum.noise / factors.times);
            if by_bin.len() <= MAX_BINS {
                break (grid, by_bin);
            }
            if target < 1.0 {
                // Only corrupt sums give so many bins for so low a target.
                let edges = vec![first.edges[0], first.edges[first.bin_count()]];
                break (TimeGrid { edges }, vec![units]);
            }
            target *= 0.95;
        };
        Self {
            total: units * per_unit.mean,
            per_unit,
            recurrence,
            by_stratum,
            cell_scale: scale(1.0),
            grid,
            by_bin,
        }
    }
}

/// Offsets negative counts against their neighbours, because raising them to 0 would add events to every empty bin.
fn offset_negative_counts(counts: &[f64]) -> Vec<f64> {
    let accumulate = |total: &mut f64, count: &f64| {
        *total += count;
        Some(*total)
    };
    let totals = non_decreasing(&counts.iter().scan(0.0, accumulate).collect::<Vec<_>>());
    let mut previous = 0.0;
    let difference = |total: f64| {
        let count = (total - previous).max(0.0);
        previous += count;
        count
    };
    totals.into_iter().map(difference).collect()
}

/// Splits and merges bins so that each has about `size` events, and returns the bins with their events. A bin is split
/// into a power of two of pieces, so that whole numbers stay at the ends of bins.
fn regroup(first: &TimeGrid, counts: &[f64], size: f64, noise: f64) -> (TimeGrid, Vec<f64>) {
    let (mut edges, mut events, mut pending) = (vec![first.edges[0]], Vec::new(), 0.0);
    let mut remaining: f64 = counts.iter().sum();
    for (ends, count) in first.edges.windows(2).zip(counts) {
        let (width, pending_width) = (ends[1] - ends[0], ends[0] - edges[edges.len() - 1]);
        let is_denser = |count: f64, width: f64, other: f64, other_width: f64| {
            count > 3.0 * noise && count * other_width > MAX_DENSITY_RATIO * (other + noise) * width
        };
        let pieces = 1_u32 << (libm::log2(count / size).round() as u32).min(5);
        // The last events must not share a bin with the empty time up to a wide bound.
        let is_past_events = remaining < size && *count < noise && pending > 2.0 * noise;
        remaining -= count;
        let is_break = is_past_events
            || is_denser(*count, width, pending, pending_width)
            || is_denser(pending, pending_width, *count, width)
            || (pending > 0.6 * size && *count > 0.7 * size);
        if is_break && pending_width > 0.0 {
            edges.push(ends[0]);
            events.push(std::mem::take(&mut pending));
        }
        for piece in 1..=pieces {
            pending += count / f64::from(pieces);
            if pieces > 1 || pending > 0.8 * size {
                edges.push(ends[0] + width * f64::from(piece) / f64::from(pieces));
                events.push(std::mem::take(&mut pending));
            }
        }
    }
    let end = first.edges[first.bin_count()];
    if events.is_empty() || edges[edges.len() - 1] < end {
        edges.push(end);
        events.push(pending);
    }
    (TimeGrid { edges }, events)
}
