//! The concordance of a time-to-event model, from counts of censored records and events by period and predicted risk.
//!
//! This is Harrell's C (Harrell et al. 1982, "Evaluating the yield of medical tests") on grouped times. An event is
//! compared with the records of later periods and, as in a life table, with half of those of its own period. This module
//! accesses no records.

use super::bins::Bins;
use super::counts::Counts;

/// A concordance with its errors.
pub(super) struct Concordance {
    pub(super) value: f64,
    /// The standard deviation from sampling and noise, by the delta method.
    pub(super) deviation: f64,
    /// What the value would gain if the pairs within one period or risk bin were ordered as well as the average pair.
    pub(super) grouping_error: f64,
}

/// Returns the concordance, given the noise of each count and the largest `weight` of a privacy unit. It is `None` for other
/// models, and if noise hides the comparable pairs.
pub(super) fn concordance(
    counts: &Counts<'_>,
    bins: Bins,
    sigma: f64,
    weight: f64,
) -> Option<Concordance> {
    let Bins::Times { periods } = bins else { return None };
    let (censored, events) = counts.by_bin();
    let risks = events.len().checked_div(periods as usize).filter(|risks| *risks > 0)?;
    // Each pair of values holds concordant pairs and comparable pairs.
    let mut totals = [0.0_f64; 2];
    let mut as_event = vec![[0.0_f64; 2]; events.len()];
    let mut as_partner = as_event.clone();
    let mut tied = 0.0;
    for (cell, cell_events) in events.iter().enumerate() {
        for other in 0..events.len() {
            let comparable = share_above(other / risks, cell / risks);
            let concordant = comparable * share_above(cell % risks, other % risks);
            let partners = censored[other] + events[other];
            if other / risks == cell / risks || other % risks == cell % risks {
                tied += comparable * cell_events * partners;
            }
            for (kind, share) in [concordant, comparable].into_iter().enumerate() {
                totals[kind] += share * cell_events * partners;
                as_event[cell][kind] += share * partners;
                as_partner[other][kind] += share * cell_events;
            }
        }
    }
    // A count's product with itself pairs each event with itself, and includes the variance of the noise.
    let noise = sigma * sigma;
    let own_pairs = (events.iter().sum::<f64>() + noise * events.len() as f64) / 2.0;
    let pairs = totals[1] - own_pairs;
    let value = ((totals[0] - own_pairs / 2.0) / pairs).clamp(0.0, 1.0);

    let of_events = as_event.iter().zip(&as_partner).map(|(a, b)| [a[0] + b[0], a[1] + b[1]]);
    let derivatives = as_partner.iter().copied().chain(of_events);
    let (mut variance, mut noise_of_pairs) = (0.0, 0.0);
    for ([concordant, comparable], count) in derivatives.zip(censored.iter().chain(events)) {
        let slope = (concordant - value * comparable) / pairs;
        variance += slope * slope * (weight * count.max(0.0) + noise);
        noise_of_pairs += comparable * comparable * noise;
    }
    let is_measured = pairs >= 1.0 && pairs >= 3.0 * f64::sqrt(noise_of_pairs);
    let grouping_error = (value - 0.5) * f64::clamp((tied - own_pairs) / pairs, 0.0, 1.0);
    is_measured.then_some(Concordance { value, deviation: f64::sqrt(variance), grouping_error })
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
    use crate::evaluation::interval::{EvaluationMetrics, Interval, SumProperties};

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
        let noisy = measure(&sum, 2.0).unwrap();
        assert!(noisy.value - noisy.low > 2.0 * (exact.value - exact.low));
        assert_eq!(measure(&sum, 10.0), None);
    }

    #[test]
    fn the_interval_allows_for_ties_however_many_records_there_are() {
        // Of 22 parts of the pairs, two share a period and two a risk bin.
        let found = measure(&[0.0, 0.0, 9e8, 1e8, 0.0, 2e8, 0.0, 0.0, 9.0], 0.0).unwrap();
        let value = 20.0 / 22.0;
        assert!((found.low - value).abs() < 1e-3);
        assert!((found.high - value - (value - 0.5) * 4.0 / 22.0).abs() < 1e-3);
    }

    #[test]
    fn records_that_were_censored_before_an_event_are_not_comparable() {
        assert_eq!(measure(&[50.0, 50.0, 0.0, 0.0, 0.0, 0.0, 0.0, 1.0, 9.0], 0.0), None);
    }
}
