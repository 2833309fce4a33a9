//! Model-free estimates from censored times to an event: the probability of the event by a given time, and the loss of
//! a constant prediction.
//!
//! A label is the time of the event, or the negated censoring time.

use tributary_training::survival::follow_up::Intervals;

/// An estimate of the probability that the event occurs by a given time, the horizon.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct EventRate {
    pub(super) rate: f64,
    /// The effective sample size: the number of records still at risk divided by the survival probability (Peto et al.
    /// 1977). It is 0 if all records that outlasted the last event were censored before the horizon, in which case the
    /// rate is uninformative.
    pub(super) effective_records: f64,
}

/// The product-limit estimate (Kaplan and Meier 1958) at `horizon`.
pub(super) fn kaplan_meier(labels: impl Iterator<Item = f64>, horizon: f64) -> EventRate {
    let mut records: Vec<(f64, bool)> = labels.map(|l| (l.abs(), l.is_sign_negative())).collect();
    // At equal times events come first: the censored records were still at risk.
    records.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
    let (mut survival, mut at_risk) = (1.0, records.len() as f64);
    for (time, is_censored) in records {
        if time > horizon || (time == horizon && is_censored) {
            break;
        }
        if !is_censored {
            if at_risk == 1.0 {
                return EventRate { rate: 1.0, effective_records: 1.0 / survival };
            }
            survival *= 1.0 - 1.0 / at_risk;
        }
        at_risk -= 1.0;
    }
    EventRate { rate: 1.0 - survival, effective_records: at_risk / survival }
}

/// Returns the mean negative log-likelihood of the null model, whose hazard in each interval is the number of events
/// divided by the time at risk. Returns `None` unless the interval ends are increasing.
pub(super) fn constant_loss(ends: &[f64], labels: &[f32]) -> Option<f64> {
    let intervals = Intervals::new(ends)?;
    let (mut events, mut exposure) = (vec![0.0_f64; ends.len()], vec![0.0; ends.len()]);
    for follow_up in labels.iter().filter_map(|label| intervals.follow_up(*label)) {
        exposure.iter_mut().zip(follow_up.exposures()).for_each(|(sum, share)| *sum += share);
        if let Some(count) = follow_up.event.and_then(|interval| events.get_mut(interval)) {
            *count += 1.0;
        }
    }
    let intervals_with_events =
        events.iter().zip(&exposure).filter(|(events, time)| **events > 0.0 && **time > 0.0);
    let nats: f64 =
        intervals_with_events.map(|(events, time)| events * (1.0 - (events / time).ln())).sum();
    Some(nats / labels.len().max(1) as f64)
}

#[cfg(test)]
mod tests {
    use tributary_training::EventLosses;

    use super::*;

    #[test]
    fn censored_records_leave_the_risk_set() {
        // Survival is 4/5 after time 1 and 4/5 * 2/3 after time 3.
        let labels = [1.0, -2.0, 3.0, -4.0, 9.0];
        let estimate = kaplan_meier(labels.into_iter(), 4.0);
        assert!((estimate.rate - 7.0 / 15.0).abs() < 1e-12, "{estimate:?}");
        // Two records are still at risk at time 4, and 2 / (8/15) = 3.75.
        assert!((estimate.effective_records - 3.75).abs() < 1e-12);
        assert_eq!(kaplan_meier(labels.into_iter(), 9.0).rate, 1.0);
        assert_eq!(kaplan_meier([1.0, -2.0].into_iter(), 4.0).effective_records, 0.0);
    }

    #[test]
    fn constant_loss_matches_a_model_with_the_empirical_hazards() {
        let (ends, labels) = ([2.0, 4.0], [1.0, -2.0, 3.0, -4.0, 9.0]);
        // Each interval has one event. The total time at risk is 4.5 interval lengths in the first and 2.5 in the
        // second.
        let log_hazards = [-4.5_f64.ln(), -2.5_f64.ln()];
        let (intervals, mut total) = (Intervals::new(&ends).unwrap(), EventLosses::default());
        labels.iter().for_each(|label| intervals.add_loss(&log_hazards, *label, &mut total));
        assert!((constant_loss(&ends, &labels).unwrap() - total.nats / 5.0).abs() < 1e-12);
    }
}
