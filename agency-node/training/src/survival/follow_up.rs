//! Follow-up time per interval, and the loss of a piecewise-constant hazard model.
//!
//! The hazard is constant within each interval, so a record's likelihood depends on that record alone;
//! [`crate::survival::cox`] has the references. Any model can supply the log hazards, one per interval, with the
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
    /// Observed fraction of the next interval, in `[0, 1]`.
    pub partial_fraction: f64,
    /// The interval of its event.
    pub event: Option<usize>,
    /// Whether the outcome at the end of the last interval is known: the event occurred, or follow-up lasted that long.
    pub outcome_known: bool,
}

impl Intervals {
    /// Creates intervals from their ends. Returns `None` unless the ends are positive and strictly increasing.
    pub fn new(ends: &[f64]) -> Option<Self> {
        // Durations are f32: one that ends with an interval must belong to it.
        let ends: Vec<f64> = ends.iter().map(|end| f64::from(*end as f32)).collect();
        let rising = ends.windows(2).all(|pair| pair[0] < pair[1]);
        (rising && ends.first().is_some_and(|end| *end > 0.0)).then_some(Self { ends })
    }

    /// Number of intervals.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// The end of the last interval.
    pub fn last(&self) -> f64 {
        self.ends.last().copied().unwrap_or(0.0)
    }

    /// Decodes a label: the event time, or the negated censoring time. Returns `None` for a non-finite label.
    pub fn follow_up(&self, label: f32) -> Option<FollowUp> {
        if !label.is_finite() {
            return None;
        }
        let (duration, event) = (f64::from(label.abs()), label.is_sign_positive());
        let whole = self.ends.partition_point(|end| *end < duration);
        let Some(end) = self.ends.get(whole) else {
            return Some(FollowUp {
                full_intervals: whole,
                partial_fraction: 0.0,
                event: None,
                outcome_known: true,
            });
        };
        let start = whole.checked_sub(1).and_then(|j| self.ends.get(j)).copied().unwrap_or(0.0);
        let part = ((duration - start) / (end - start)).clamp(0.0, 1.0);
        let last = whole + 1 == self.ends.len() && part == 1.0;
        Some(FollowUp {
            full_intervals: whole,
            partial_fraction: part,
            event: event.then_some(whole),
            outcome_known: event || last,
        })
    }

    /// The probability of the event by the end of the last interval.
    pub fn probability(&self, hazards: &[f64]) -> f64 {
        -(-self.cumulative_hazard(hazards)).exp_m1()
    }

    /// Adds one record's loss and accuracy counts to `total`.
    pub fn add_loss(&self, hazards: &[f64], label: f32, total: &mut EventLosses) {
        let Some(follow_up) = self.follow_up(label) else {
            total.nats = f64::NAN;
            return;
        };
        total.nats += follow_up.expected_events(hazards).iter().sum::<f64>();
        if let Some(hazard) = follow_up.event.and_then(|j| hazards.get(j)) {
            total.nats -= hazard;
        }
        if follow_up.outcome_known {
            // The event probability is one half at a cumulative hazard of ln 2.
            let predicts_event = self.cumulative_hazard(hazards) >= std::f64::consts::LN_2;
            total.known_outcomes += 1;
            total.correct += u64::from(predicts_event == follow_up.event.is_some());
        }
    }

    /// Returns the cumulative hazard over all intervals.
    fn cumulative_hazard(&self, hazards: &[f64]) -> f64 {
        let whole = FollowUp {
            full_intervals: self.count(),
            partial_fraction: 0.0,
            event: None,
            outcome_known: true,
        };
        whole.expected_events(hazards).iter().sum()
    }
}

impl FollowUp {
    /// Returns the observed fraction of each interval, up to the end of follow-up.
    pub fn exposures(&self) -> impl Iterator<Item = f64> + use<> {
        std::iter::repeat_n(1.0, self.full_intervals).chain([self.partial_fraction])
    }

    /// Expected events in every interval of the time that the record was followed.
    pub fn expected_events(&self, hazards: &[f64]) -> Vec<f64> {
        self.exposures().zip(hazards).map(|(share, hazard)| share * hazard.exp()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follow_up_matches_worked_examples() {
        let intervals = Intervals::new(&[1.0, 3.0]).unwrap();
        let follow_up = |whole, part, event, known| {
            Some(FollowUp {
                full_intervals: whole,
                partial_fraction: part,
                event,
                outcome_known: known,
            })
        };
        for (label, wanted) in [
            (0.0, follow_up(0, 0.0, Some(0), true)),
            (-0.0, follow_up(0, 0.0, None, false)),
            (1.0, follow_up(0, 1.0, Some(0), true)),
            (-2.0, follow_up(1, 0.5, None, false)),
            (2.5, follow_up(1, 0.75, Some(1), true)),
            (-3.0, follow_up(1, 1.0, None, true)),
            // Beyond the last end: followed up to it, without an event.
            (7.0, follow_up(2, 0.0, None, true)),
            (-7.0, follow_up(2, 0.0, None, true)),
            (f32::NAN, None),
            (f32::INFINITY, None),
        ] {
            assert_eq!(intervals.follow_up(label), wanted, "{label}");
        }
    }

    #[test]
    fn interval_ends_must_be_positive_and_increasing() {
        assert_eq!(Intervals::new(&[0.5, 2.0]).map(|i| (i.count(), i.last())), Some((2, 2.0)));
        for wrong in [&[][..], &[2.0, 1.0], &[0.0], &[f64::NAN]] {
            assert_eq!(Intervals::new(wrong), None);
        }
    }
}
