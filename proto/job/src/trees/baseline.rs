//! The baseline hazard of time-to-event trees.
//!
//! The hazard is constant within each interval (Holford 1980, "The analysis of rates and of survivorship using
//! log-linear models"), so it is estimated as events divided by exposure. The trees learn a single score per record,
//! which scales this baseline. On public datasets, a single score ranks records as accurately as one output per
//! interval does, and avoids spreading the noise over many outputs. Only `+ - * /` on f64 are used, in a fixed order,
//! so that all parties compute bit-identical results.

use super::estimates::{MIN_SHARE, PRIOR};

/// The hazard accumulated within each interval, as assumed before any data is seen.
pub(super) const INITIAL_HAZARD: f32 = 0.1;

/// Writes to `baseline` the estimated hazard accumulated within each interval (not since time 0), and returns the
/// fraction of records with an event. `sums` holds the number of records last observed at each end point (time 0, then
/// the end of each interval), followed by the events per interval. A record whose time lies inside an interval is
/// divided between that interval's two end points. `noise` is the standard deviation of the noise in each element of
/// `sums`.
pub(super) fn estimate(sums: &[f64], noise: f64, baseline: &mut [f32]) -> f32 {
    let (last_observed, events) = sums.split_at(baseline.len() + 1);
    // A record last observed at or after an end point was at risk throughout the preceding interval.
    let mut at_risk: Vec<f64> =
        last_observed.iter().skip(1).rev().fold(Vec::new(), |mut sums, last_observed| {
            sums.push(sums.last().copied().unwrap_or(0.0) + last_observed);
            sums
        });
    at_risk.reverse();
    let [records, total_events, total_exposure] =
        [last_observed, events, &at_risk[..]].map(|sums| sums.iter().sum::<f64>());
    let min_events = MIN_SHARE * records.max(1.0);
    let rate = total_events.max(min_events) / total_exposure.max(records.max(1.0));
    // Shrink towards the overall rate if records are few or the noise is large. `prior_weight` is a number of
    // pseudo-records that have the overall rate.
    let prior_weight = PRIOR.0 + PRIOR.1 * noise;
    for (hazard, (events, at_risk)) in baseline.iter_mut().zip(events.iter().zip(&at_risk)) {
        *hazard =
            ((events.max(0.0) + rate * prior_weight) / (at_risk.max(0.0) + prior_weight)) as f32;
    }
    (total_events.max(min_events) / records.max(1.0)).min(1.0) as f32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_hazard_is_events_divided_by_exposure() {
        let mut baseline = [0.0; 2];
        // Of 100,000 records 10,000 had the event at the end of the first interval, and 20,000 in the middle of the
        // second. Those 20,000 are split equally between the second interval's two end points.
        let last_observed = [0.0, 10_000.0 + 10_000.0, 80_000.0];
        let events = [10_000.0, 20_000.0];
        let event_fraction = estimate(&[&last_observed[..], &events].concat(), 0.0, &mut baseline);
        assert!((event_fraction - 0.3).abs() < 1e-6);
        for (found, wanted) in baseline.iter().zip([0.1, 0.25]) {
            assert!((found - wanted).abs() < 1e-4, "{baseline:?}");
        }
    }

    #[test]
    fn baseline_hazard_is_positive_under_any_noise() {
        for sums in [[-5.0; 5], [0.0; 5], [1e9, -1e9, 3.0, -4.0, 1e12]] {
            let mut baseline = [f32::NAN; 2];
            let event_fraction = estimate(&sums, 100.0, &mut baseline);
            assert!(event_fraction > 0.0 && event_fraction <= 1.0);
            assert!(baseline.iter().all(|h| h.is_finite() && *h > 0.0), "{baseline:?}");
        }
    }
}
