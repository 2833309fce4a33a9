//! Estimates rates and their intervals from the published sum.

use std::iter::repeat;
use std::ops::Range;

use super::Rates;
use super::layout::{Layout, Sum};
use crate::distributions::Z_95;
use crate::{AnalysisError, Context, PublishedSum};

/// A rate has an interval only if its time is at least this multiple of the standard deviation of the time's noise.
const MIN_TIME_DEVIATIONS: f64 = 4.0;

/// The sampling variance is estimated only if the events are at least this multiple of their noise.
const MIN_EVENT_DEVIATIONS: f64 = 3.0;

/// With fewer (effective) events than this, the sampling variance is at least that of a Poisson count.
const MIN_EVENTS_FOR_SANDWICH: f64 = 30.0;

/// A sum, with the standard deviation of its noise.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Noisy {
    /// The sum. Noise can make it negative.
    pub value: f64,
    /// The standard deviation of its noise.
    pub noise: f64,
}

/// One group's events per unit of time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rate {
    /// The weighted number of events.
    pub events: Noisy,
    /// The weighted time at risk.
    pub time: Noisy,
    /// The rate's standard error, from sampling and noise; `None` if there is too little time.
    pub std_error: Option<f64>,
    /// The ends of the rate's 95 % interval; `None` if there is too little time.
    pub interval: Option<(f64, f64)>,
}

/// The rates of all groups.
#[derive(Debug, Clone, PartialEq)]
pub struct RateEstimates {
    /// The rate of each group, in the order of the groups.
    pub groups: Vec<Rate>,
    /// The rate of all groups together; `None` without grouping columns.
    pub overall: Option<Rate>,
    /// The most (weighted) events of a privacy unit that count in full; `None` if there is no limit.
    pub event_limit: Option<f64>,
    /// The same for a privacy unit's time.
    pub time_limit: Option<f64>,
}

impl Rates {
    /// Computes the rates from the published sum. At least `max_events` events of a privacy unit count in full.
    ///
    /// # Errors
    /// If the settings are invalid, or the sum does not belong to this analysis.
    pub fn estimate(
        &self,
        context: &Context,
        sums: &[PublishedSum],
        max_events: u32,
    ) -> Result<RateEstimates, AnalysisError> {
        let layout = self.prepare(context)?.layout;
        let fits = |sum: &&PublishedSum| {
            sums.len() == 1
                && sum.values.len() == layout.length()
                && sum.values.iter().chain([&sum.noise]).all(|value| value.is_finite())
        };
        let sum = sums.first().filter(fits).ok_or_else(|| {
            AnalysisError("the published sum does not belong to this analysis".to_owned())
        })?;
        let mut decoder = Decoder::new(layout, sum);
        let asked = layout.events.rung(f64::from(max_events)) + 1;
        decoder.event_rungs.end = decoder.event_rungs.end.max(asked);
        let has_persons = context.records_per_person.is_some();
        let limit = |rungs: &Range<usize>, top: usize, sum: Sum| {
            let includes_all = context.is_exact || (!has_persons && rungs.end > top);
            rungs.clone().last().filter(|_| !includes_all).map(|rung| layout.unit(sum, rung))
        };
        Ok(RateEstimates {
            groups: (0..layout.groups).map(|group| decoder.rate(group..group + 1, group)).collect(),
            overall: layout.has_overall.then(|| decoder.rate(0..layout.groups, layout.groups)),
            event_limit: limit(&decoder.event_rungs, layout.events.top(), Sum::Events),
            time_limit: limit(&decoder.time_rungs, layout.times.top(), Sum::Time),
        })
    }

    /// Returns the standard deviation of the noise in a group's events and in its time, given that in one value of the
    /// sum, if some units have a whole event and the longest time of a row, and none has more.
    ///
    /// # Errors
    /// If the settings are invalid.
    pub fn expected_noise(&self, context: &Context, noise: f64) -> Result<[f64; 2], AnalysisError> {
        let layout = self.prepare(context)?.layout;
        let sum = PublishedSum { values: Vec::new(), noise };
        let decoder = Decoder {
            layout,
            sum: &sum,
            event_rungs: 0..layout.events.top().min(1) + 1,
            time_rungs: 0..layout.times.top().min(layout.times.below + 1) + 1,
        };
        Ok([Sum::Events, Sum::Time].map(|sum| decoder.total(0..1, sum).noise))
    }
}

/// The published sum, with the rungs that are used.
struct Decoder<'a> {
    layout: Layout,
    sum: &'a PublishedSum,
    event_rungs: Range<usize>,
    time_rungs: Range<usize>,
}

impl<'a> Decoder<'a> {
    fn new(layout: Layout, sum: &'a PublishedSum) -> Self {
        let rungs = |kind: Sum, top: usize| -> Vec<&[f64]> {
            let cells = |group| layout.cell(group, kind, 0)..=layout.cell(group, kind, top);
            (0..layout.groups).filter_map(|group| sum.values.get(cells(group))).collect()
        };
        let Layout { events, times, .. } = layout;
        Self {
            layout,
            sum,
            event_rungs: events.used_rungs(&rungs(Sum::Events, events.top()), sum.noise, 1),
            time_rungs: times.used_rungs(&rungs(Sum::Time, times.top()), sum.noise, 0),
        }
    }

    /// Adds up the rungs of a sum in some parts.
    fn total(&self, parts: Range<usize>, sum: Sum) -> Noisy {
        let (events, times) = (self.event_rungs.end, self.time_rungs.end);
        let in_full = |used: usize| (0..used).map(|rung| (rung, rung)).collect();
        let rungs: Vec<(usize, usize)> = match sum {
            Sum::Events => self.layout.events.weighted_rungs(events).collect(),
            Sum::Time => self.layout.times.weighted_rungs(times).collect(),
            Sum::SquaredEvents => in_full(events),
            Sum::SquaredTime => in_full(times),
            Sum::Products => in_full((events + times).saturating_sub(1)),
        };
        let (mut value, mut squares) = (0.0, 0.0);
        for (part, &(rung, cap)) in parts.flat_map(|part| repeat(part).zip(&rungs)) {
            let factor = self.layout.unit(sum, cap) / self.layout.scale(sum);
            let cell = self.sum.values.get(self.layout.cell(part, sum, rung));
            value += factor * cell.copied().unwrap_or_default();
            squares += factor * factor;
        }
        Noisy { value, noise: self.sum.noise * f64::sqrt(squares) }
    }

    /// Returns the rate of some groups, whose second moments are in the part `moments`.
    fn rate(&self, groups: Range<usize>, moments: usize) -> Rate {
        let [events, time] = [Sum::Events, Sum::Time].map(|sum| self.total(groups.clone(), sum));
        if time.value <= MIN_TIME_DEVIATIONS * time.noise {
            return Rate { events, time, std_error: None, interval: None };
        }
        let count = events.value.max(0.0);
        let rate = count / time.value;
        let dispersion = if count > MIN_EVENT_DEVIATIONS * events.noise {
            self.sampling_variance(count, rate, moments) / count
        } else {
            // Without noise there is no event, and otherwise no unit that is included has more than this.
            let rung =
                if self.sum.noise > 0.0 { self.event_rungs.end.saturating_sub(1) } else { 0 };
            self.layout.unit(Sum::Events, rung)
        };
        // The interval has the rates `r` with `(count - r time)² <= z² (dispersion r time + noise of count - r time)`:
        // a score interval for the sampling error, and Fieller's for the noise.
        let z_squared = Z_95 * Z_95;
        let leading = time.value * time.value - z_squared * time.noise * time.noise;
        let middle = time.value * (count + z_squared * dispersion / 2.0);
        let constant = count * count - z_squared * events.noise * events.noise;
        let root = (middle * middle - leading * constant).max(0.0).sqrt();
        let noise = libm::hypot(events.noise, rate * time.noise);
        Rate {
            events,
            time,
            std_error: Some((dispersion * count + noise * noise).sqrt() / time.value),
            interval: Some((((middle - root) / leading).max(0.0), (middle + root) / leading)),
        }
    }

    /// Returns the sandwich variance of the events, which is the sum over the privacy units of `(events - rate time)²`.
    /// Where noise or few events leave it uncertain, it is raised towards the variance of a Poisson count.
    fn sampling_variance(&self, count: f64, rate: f64, moments: usize) -> f64 {
        let [squares, products, times] = [Sum::SquaredEvents, Sum::Products, Sum::SquaredTime]
            .map(|sum| self.total(moments..moments + 1, sum));
        let sandwich = squares.value - 2.0 * rate * products.value + rate * rate * times.value;
        let noise = libm::hypot(2.0 * rate * products.noise, rate * rate * times.noise);
        let noise = libm::hypot(squares.noise, noise);
        // The squares equal the count if every unit has at most one event and no weight, but have more noise.
        let largest = self.layout.unit(Sum::Events, 0) * count;
        let poisson = (squares.value + 2.0 * squares.noise).min(largest).max(squares.value);
        let has_few_events = count * count < MIN_EVENTS_FOR_SANDWICH * poisson;
        let floor = if has_few_events { poisson } else { poisson.min(sandwich + 2.0 * noise) };
        sandwich.max(floor).max(0.0)
    }
}
