//! Follow-up time per interval, and the loss of a piecewise-constant hazard model.
//!
//! The hazard is constant within each interval, so a record's likelihood depends on that record alone;
//! [`crate::survival::cox`] cites the literature. Any model can supply the log hazards, one per interval, with the
//! interval's length as the unit of time.

use crate::trainer::EventLosses;

/// The intervals into which follow-up time is divided.
#[derive(Debug, Clone, PartialEq)]
pub struct Intervals {
    ends: Vec<f64>,
}

/// A record's follow-up, measured in intervals.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct FollowUp {
    /// Number of fully observed intervals.
    pub full_intervals: usize,
    /// Observed fraction of the interval that follows the fully observed ones, in `[0, 1]`.
    pub partial_fraction: f64,
    /// Index of the interval in which the record's event occurred, or `None` if the record is censored.
    pub event: Option<usize>,
    /// Whether the outcome at the end of the last interval is known: the event occurred, or follow-up lasted that long.
    pub outcome_known: bool,
}

impl Intervals {
    /// Creates intervals from their end times. Returns `None` unless the ends are positive and strictly increasing.
    pub fn new(ends: &[f64]) -> Option<Self> {
        // Round the ends to f32, like the durations, so that a duration equal to an interval's end falls into that
        // interval.
        let ends: Vec<f64> = ends.iter().map(|end| f64::from(*end as f32)).collect();
        let is_increasing = ends.windows(2).all(|pair| pair[0] < pair[1]);
        (is_increasing && ends.first().is_some_and(|end| *end > 0.0)).then_some(Self { ends })
    }

    /// Number of intervals.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// The end of the last interval.
    pub fn last_end(&self) -> f64 {
        self.ends.last().copied().unwrap_or(0.0)
    }

    /// Decodes a label: the event time, or the negated censoring time. Returns `None` for a non-finite label.
    pub fn follow_up(&self, label: f32) -> Option<FollowUp> {
        if !label.is_finite() {
            return None;
        }
        let (duration, event) = (f64::from(label.abs()), label.is_sign_positive());
        let full_intervals = self.ends.partition_point(|end| *end < duration);
        let Some(end) = self.ends.get(full_intervals) else {
            return Some(FollowUp {
                full_intervals,
                partial_fraction: 0.0,
                event: None,
                outcome_known: true,
            });
        };
        let start = full_intervals.checked_sub(1).map_or(0.0, |last| self.ends[last]);
        let fraction = ((duration - start) / (end - start)).clamp(0.0, 1.0);
        let reaches_last_end = full_intervals + 1 == self.ends.len() && fraction == 1.0;
        Some(FollowUp {
            full_intervals,
            partial_fraction: fraction,
            event: event.then_some(full_intervals),
            outcome_known: event || reaches_last_end,
        })
    }

    /// The probability of the event by the end of the last interval.
    pub fn probability(&self, log_hazards: &[f64]) -> f64 {
        -(-self.cumulative_hazard(log_hazards)).exp_m1()
    }

    /// Adds one record's loss and accuracy counts to `total`.
    pub fn add_loss(&self, log_hazards: &[f64], label: f32, total: &mut EventLosses) {
        let Some(follow_up) = self.follow_up(label) else {
            total.nats = f64::NAN;
            return;
        };
        total.nats += follow_up.expected_events(log_hazards).iter().sum::<f64>();
        if let Some(log_hazard) = follow_up.event.and_then(|j| log_hazards.get(j)) {
            total.nats -= log_hazard;
        }
        if follow_up.outcome_known {
            // The event probability is one half at a cumulative hazard of ln 2.
            let predicts_event = self.cumulative_hazard(log_hazards) >= std::f64::consts::LN_2;
            total.known_outcomes += 1;
            total.correct += u64::from(predicts_event == follow_up.event.is_some());
        }
    }

    /// Returns the cumulative hazard over all intervals.
    fn cumulative_hazard(&self, log_hazards: &[f64]) -> f64 {
        let complete_follow_up = FollowUp {
            full_intervals: self.count(),
            partial_fraction: 0.0,
            event: None,
            outcome_known: true,
        };
        complete_follow_up.expected_events(log_hazards).iter().sum()
    }
}

impl FollowUp {
    /// Returns the observed fraction of each interval, up to the end of follow-up.
    pub fn exposures(&self) -> impl Iterator<Item = f64> + use<> {
        std::iter::repeat_n(1.0, self.full_intervals).chain([self.partial_fraction])
    }

    /// Returns the expected number of events in each interval of the record's follow-up.
    pub fn expected_events(&self, log_hazards: &[f64]) -> Vec<f64> {
        self.exposures()
            .zip(log_hazards)
            .map(|(exposure, log_hazard)| exposure * log_hazard.exp())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follow_up_matches_worked_examples() {
        let intervals = Intervals::new(&[1.0, 3.0]).unwrap();
        let follow_up = |full_intervals, fraction, event, known| {
            Some(FollowUp {
                full_intervals,
                partial_fraction: fraction,
                event,
                outcome_known: known,
            })
        };
        for (label, expected) in [
            (0.0, follow_up(0, 0.0, Some(0), true)),
            (-0.0, follow_up(0, 0.0, None, false)),
            (1.0, follow_up(0, 1.0, Some(0), true)),
            (-2.0, follow_up(1, 0.5, None, false)),
            (2.5, follow_up(1, 0.75, Some(1), true)),
            (-3.0, follow_up(1, 1.0, None, true)),
            // A time beyond the last interval is censored at the end of that interval.
            (7.0, follow_up(2, 0.0, None, true)),
            (-7.0, follow_up(2, 0.0, None, true)),
            (f32::NAN, None),
            (f32::INFINITY, None),
        ] {
            assert_eq!(intervals.follow_up(label), expected, "{label}");
        }
    }

    #[test]
    fn interval_ends_must_be_positive_and_increasing() {
        assert_eq!(Intervals::new(&[0.5, 2.0]).map(|i| (i.count(), i.last_end())), Some((2, 2.0)));
        for wrong in [&[][..], &[2.0, 1.0], &[0.0], &[f64::NAN]] {
            assert_eq!(Intervals::new(wrong), None);
        }
    }
}
