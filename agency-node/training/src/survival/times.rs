//! Survival targets for trees: each record's number of events (0 or 1) is compared with the number that a baseline
//! hazard predicts during the record's follow-up.
//!
//! The baseline gives the expected events per interval, the same for all records, so the likelihood is that of a
//! Poisson count (Holford 1980, "The analysis of rates and of survivorship using log-linear models"). A model's output
//! is the log hazard ratio. Labels are encoded as in [`Dataset::labels`](tributary_data::Dataset::labels).

use crate::survival::follow_up::{FollowUp, Intervals};
use crate::trainer::EventLosses;

/// Lower bound on a record's expected events. It keeps their logarithm finite if the event occurs at time zero.
const MIN_EXPECTED_EVENTS: f64 = 1e-6;

/// The time intervals of a survival job.
#[derive(Debug, Clone)]
pub(crate) struct SurvivalTimes(Intervals);

impl SurvivalTimes {
    /// Creates the intervals from their end times. Returns `None` for jobs without a survival target, which have no
    /// intervals.
    pub(crate) fn new(ends: &[f64]) -> Option<Self> {
        Intervals::new(ends).map(Self)
    }

    /// Estimates each interval's baseline hazard, in expected events per interval, from the labels.
    pub(crate) fn estimate_baseline(&self, labels: &[f32]) -> Vec<f32> {
        // Start each interval with a prior of half an event in one interval of exposure, which keeps every hazard
        // positive.
        let mut events_and_exposure = vec![(0.5, 1.0); self.0.count()];
        for follow_up in labels.iter().filter_map(|label| self.0.follow_up(*label)) {
            events_and_exposure
                .iter_mut()
                .zip(follow_up.exposures())
                .for_each(|(totals, exposure)| totals.1 += exposure);
            follow_up
                .event
                .and_then(|at| events_and_exposure.get_mut(at))
                .into_iter()
                .for_each(|totals| totals.0 += 1.0);
        }
        events_and_exposure
            .into_iter()
            .map(|(events, time): (f64, f64)| (events / time) as f32)
            .collect()
    }

    /// Returns two values per label: the event indicator, and the log of the expected baseline events. Both are NaN for
    /// an invalid label.
    pub(crate) fn training_labels(&self, baseline: &[f32], labels: &[f32]) -> Vec<f32> {
        let encode_label = |label: &f32| match self.0.follow_up(*label) {
            Some(follow_up) => {
                let expected = follow_up.exposures().zip(baseline);
                let expected: f64 =
                    expected.map(|(exposure, rate)| exposure * f64::from(*rate)).sum();
                let event = if follow_up.event.is_some() { 1.0 } else { 0.0 };
                [event, expected.max(MIN_EXPECTED_EVENTS).ln() as f32]
            }
            None => [f32::NAN; 2],
        };
        labels.iter().flat_map(encode_label).collect()
    }

    /// Returns the probability of the event by the end of the last interval, for a record whose log hazard ratio is
    /// `output`.
    pub(crate) fn probability(baseline: &[f32], output: f32) -> f32 {
        let expected: f64 = baseline.iter().map(|rate| f64::from(*rate)).sum();
        -(-expected * f64::from(output).exp()).exp_m1() as f32
    }

    /// Adds one record's loss to `total`.
    pub(crate) fn add_loss(
        &self,
        baseline: &[f32],
        (output, label): (f32, f32),
        total: &mut EventLosses,
    ) {
        let log_hazard = |rate: &f32| f64::from(*rate).ln() + f64::from(output);
        self.0.add_loss(&baseline.iter().map(log_hazard).collect::<Vec<_>>(), label, total);
    }

    /// Converts a survival label to weights on a low-risk and a high-risk outcome, which sum to at most 1. An earlier
    /// event gives more weight to the high-risk outcome. A censored record counts as low-risk, in proportion to its
    /// follow-up. Returns `None` for an invalid label.
    pub(crate) fn outcome_weights(&self, label: f32) -> Option<[f64; 2]> {
        let follow_up = self.0.follow_up(label)?;
        let observed_fraction =
            (follow_up.full_intervals as f64 + follow_up.partial_fraction) / self.0.count() as f64;
        Some(match follow_up.event {
            Some(_) => [observed_fraction / 2.0, 1.0 - observed_fraction / 2.0],
            None => [observed_fraction, 0.0],
        })
    }

    /// Returns a record's contributions to the [moments](tributary_job::trees::Outcomes::moments) as
    /// `(index, value)`: a weight of 1 that is split linearly between the two interval boundaries around the end of the
    /// follow-up, and, if the event occurred, a 1 for the event's interval.
    pub(crate) fn moments(&self, label: f32) -> Vec<(usize, f64)> {
        let Some(FollowUp { full_intervals, partial_fraction, event, .. }) =
            self.0.follow_up(label)
        else {
            return Vec::new();
        };
        let end_weights =
            [(full_intervals, 1.0 - partial_fraction), (full_intervals + 1, partial_fraction)]
                .into_iter()
                .filter(|at| at.1 > 0.0);
        end_weights.chain(event.map(|interval| (self.0.count() + 1 + interval, 1.0))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_and_loss_use_expected_baseline_events() {
        let times = SurvivalTimes::new(&[1.0, 3.0]).unwrap();
        let baseline = [0.5, 0.2];
        // Three cases: an event halfway through the second interval, censoring at the end, and a missing time.
        let encoded = times.training_labels(&baseline, &[2.0, -9.0, f32::NAN]);
        for (found, wanted) in encoded.iter().zip([1.0, 0.6f32.ln(), 0.0, 0.7f32.ln()]) {
            assert!((found - wanted).abs() < 1e-6, "{encoded:?}");
        }
        assert!(encoded[4].is_nan() && encoded[5].is_nan());
        // A hazard ratio of 2 gives 2 * (0.5 + 0.2) = 1.4 expected events.
        let probability = SurvivalTimes::probability(&baseline, 2f32.ln());
        assert!((probability - (1.0 - (-1.4f32).exp())).abs() < 1e-6);
        let mut total = EventLosses::default();
        times.add_loss(&baseline, (2f32.ln(), 2.0), &mut total);
        // The loss is the expected events during the follow-up, 2 * 0.6, minus the log of the hazard at the event,
        // `ln(2 * 0.2)`.
        assert!((total.nats - (1.2 - 0.4f64.ln())).abs() < 1e-6, "{total:?}");
    }

    #[test]
    fn moments_outcomes_and_baseline_match_worked_examples() {
        let times = SurvivalTimes::new(&[1.0, 3.0]).unwrap();
        // Indices 0 to 2 are the interval boundaries, and 3 and 4 count each interval's events. A negative label is a
        // censored time.
        assert_eq!(times.moments(2.0), [(1, 0.5), (2, 0.5), (4, 1.0)]);
        assert_eq!(times.moments(-7.0), [(2, 1.0)]);
        // A follow-up until time 2 covers 1.5 of the two intervals, which is a fraction of 0.75.
        assert_eq!(times.outcome_weights(2.0), Some([0.375, 0.625]));
        assert_eq!(times.outcome_weights(-2.0), Some([0.75, 0.0]));
        assert!(times.outcome_weights(f32::NAN).is_none() && times.moments(f32::NAN).is_empty());
        let labels: Vec<f32> = (0..3000).map(|at| if at % 3 == 0 { 1.0 } else { -3.0 }).collect();
        let baseline = times.estimate_baseline(&labels);
        assert!((baseline[0] - 1.0 / 3.0).abs() < 1e-3 && baseline[1] < 1e-3, "{baseline:?}");
    }
}
