//! The concordance of a time-to-event model, from counts of censored records and events by period and predicted risk.
//!
//! This is Harrell's C (Harrell et al. 1982, "Evaluating the yield of medical tests") on grouped times. An event is
//! compared with the records of later periods and, as in a life table, with half of those of its own period. This module
//! accesses no records.

use super::Bins;
use super::counts::Counts;
use super::interval::{Interval, SumProperties};

/// Returns the concordance with its interval, by the delta method. It is `None` for other models, and if noise hides the
/// comparable pairs.
pub(super) fn concordance(
    counts: &Counts<'_>,
    source: &SumProperties,
    deviations: f64,
) -> Option<Interval> {
    let Bins::Times { periods } = source.bins else { return None };
    let (censored, events) = counts.by_bin();
    let risks = events.len().checked_div(periods as usize).filter(|risks| *risks > 0)?;
    // Each pair of values holds concordant pairs and comparable pairs.
    let mut totals = [0.0_f64; 2];
    let mut as_event = vec![[0.0_f64; 2]; events.len()];
    let mut as_partner = as_event.clone();
    for (cell, cell_events) in events.iter().enumerate() {
        for other in 0..events.len() {
            let comparable = share_above(other / risks, cell / risks);
            let concordant = comparable * share_above(cell % risks, other % risks);
            let partners = censored[other] + events[other];
            for (kind, weight) in [concordant, comparable].into_iter().enumerate() {
                totals[kind] += weight * cell_events * partners;
                as_event[cell][kind] += weight * partners;
                as_partner[other][kind] += weight * cell_events;
            }
        }
    }
    // A count's product with itself pairs each event with itself, and includes the variance of the noise.
    let noise = source.sigma * source.sigma;
    let own_pairs = (events.iter().sum::<f64>() + noise * events.len() as f64) / 2.0;
    let pairs = totals[1] - own_pairs;
    let value = ((totals[0] - own_pairs / 2.0) / pairs).clamp(0.0, 1.0);

    let of_events = as_event.iter().zip(&as_partner).map(|(a, b)| [a[0] + b[0], a[1] + b[1]]);
    let derivatives = as_partner.iter().copied().chain(of_events);
    let (mut variance, mut noise_of_pairs) = (0.0, 0.0);
    for ([concordant, comparable], count) in derivatives.zip(censored.iter().chain(events)) {
        let slope = (concordant - value * comparable) / pairs;
        variance += slope * slope * (source.weight * count.max(0.0) + noise);
        noise_of_pairs += comparable * comparable * noise;
    }
    let is_measured = pairs >= 1.0 && pairs >= 3.0 * f64::sqrt(noise_of_pairs);
    is_measured.then(|| Interval::around(value, deviations * f64::sqrt(variance), 1.0))
}

/// Returns the share of the pairs from two bins in which the first value is larger.
fn share_above(bin: usize, other: usize) -> f64 {
    match bin.cmp(&other) {
        std::cmp::Ordering::Less => 0.0,
        std::cmp::Ordering::Equal => 0.5,
        std::cmp::Ordering::Greater => 1.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluation::EvaluationMetrics;

    fn measure(sum: &[f64], sigma: f64) -> Option<Interval> {
        let source = SumProperties { bins: Bins::Times { periods: 2 }, sigma, weight: 1.0 };
        let metrics = EvaluationMetrics::from_sum(sum, &source, 1.96).unwrap();
        assert!(metrics.accuracy.is_none() && metrics.calibration_error.is_none());
        metrics.auc
    }

    #[test]
    fn concordance_matches_a_worked_example() {
        // Twenty early events of high risk form 190 tied pairs. Of the later records, 90 have a low risk and 10 a high one.
        let sum = [0.0, 0.0, 90.0, 10.0, 0.0, 20.0, 0.0, 0.0, 9.0];
        let exact = measure(&sum, 0.0).unwrap();
        assert!((exact.value - (20.0 * 95.0 + 95.0) / (2000.0 + 190.0)).abs() < 1e-12);
        assert!(measure(&sum, 2.0).unwrap().margin() > 2.0 * exact.margin());
        assert_eq!(measure(&sum, 10.0), None);
    }

    #[test]
    fn records_that_were_censored_before_an_event_are_not_comparable() {
        assert_eq!(measure(&[50.0, 50.0, 0.0, 0.0, 0.0, 0.0, 0.0, 1.0, 9.0], 0.0), None);
    }
}
