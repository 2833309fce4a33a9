//! Compares two groups under one criterion of the fairness gate: a bound on the difference or ratio of their metrics.
//!
//! Verdicts must be identical at all parties, so only `+ - * / sqrt` are used, in a fixed order.

use serde::{Deserialize, Serialize};

use super::rates::Rate;
use crate::evaluation::Interval;
use crate::spec::fairness::{GateSpec, Metric};

/// The outcome of a fairness check, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// The whole confidence interval is within the bound.
    Pass,
    /// There are too few records, or too much noise, to decide.
    Inconclusive,
    /// The whole confidence interval is beyond the bound.
    Fail,
}

/// The comparison of two groups, identified by index.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Pair {
    /// The group with the lower metric.
    pub(super) low: usize,
    /// The group with the higher metric.
    pub(super) high: usize,
    pub(super) verdict: Verdict,
    /// The estimate and confidence interval of the difference (higher metric minus lower) or ratio (lower divided by
    /// higher). The true value is at least 0, and a ratio is at most 1.
    pub(super) interval: Interval,
    /// The amount by which the estimate violates the bound: `difference - bound`, or `bound - ratio`. It is negative if
    /// the estimate is within the bound.
    pub(super) excess: f64,
    /// The estimate's distance from the bound, divided by the margin of error. The verdict is conclusive if this is at
    /// least 1.
    decisiveness: f64,
    /// The fraction of the variance that is due to privacy noise rather than sampling.
    noise_share: f64,
}

/// Changes that would make an inconclusive verdict conclusive.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Remedy {
    /// The factor by which the number of records must be multiplied.
    pub(super) records: f64,
    /// Alternatively, the factor by which the noise's standard deviation must be multiplied, if reducing noise
    /// suffices.
    pub(super) noise: Option<f64>,
}

impl Pair {
    /// Compares two groups, each given as its index and metric. `deviations` is the z-score of the interval.
    pub(super) fn compare(
        criterion: &GateSpec,
        groups: [(usize, Rate); 2],
        deviations: f64,
    ) -> Self {
        let [one, other] = groups;
        let is_lower = one.1.value <= other.1.value;
        let ((low, low_rate), (high, high_rate)) =
            if is_lower { (one, other) } else { (other, one) };
        let interval = match criterion.ratio {
            None => difference(&low_rate, &high_rate, deviations, max_difference(criterion.metric)),
            Some(_) => ratio(&low_rate, &high_rate, deviations),
        };
        let Interval { value, low: lower_end, high: upper_end } = interval;
        let (excess, is_within_bound, is_beyond_bound) =
            match (criterion.difference, criterion.ratio) {
                (_, Some(bound)) => (bound - value, lower_end >= bound, upper_end < bound),
                (bound, None) => {
                    let bound = bound.unwrap_or_default();
                    (value - bound, upper_end <= bound, lower_end > bound)
                }
            };
        let verdict = match (is_within_bound, is_beyond_bound) {
            (true, _) => Verdict::Pass,
            (_, true) => Verdict::Fail,
            _ => Verdict::Inconclusive,
        };
        // The statistic that is zero at the bound: `high - low - bound` for a bound on the difference, or
        // `bound * high - low` for a bound on the ratio. Here `high` and `low` are the two rates.
        let (weight, allowed_difference) = match criterion.ratio {
            Some(ratio) => (ratio, 0.0),
            None => (1.0, criterion.difference.unwrap_or_default()),
        };
        let noise = low_rate.noise + weight * weight * high_rate.noise;
        let variance = noise + low_rate.sampling + weight * weight * high_rate.sampling;
        let variance = variance.max(f64::MIN_POSITIVE);
        let statistic = weight * high_rate.value - low_rate.value - allowed_difference;
        let mut decisiveness = statistic.abs() / (deviations * variance.sqrt());
        if criterion.ratio.is_some() {
            // A ratio is also inconclusive while the higher rate may be zero.
            decisiveness =
                decisiveness.min(high_rate.value / (deviations * high_rate.variance().sqrt()));
        }
        Self { low, high, verdict, interval, excess, decisiveness, noise_share: noise / variance }
    }

    /// Whether this pair has a worse verdict than `other`, or the same verdict and a larger excess.
    pub(super) fn is_worse_than(&self, other: &Self) -> bool {
        let excess = self.excess.total_cmp(&other.excess);
        self.verdict.cmp(&other.verdict).then(excess).is_gt()
    }

    /// Computes the change that would move the whole interval to one side of the bound, with the estimates fixed.
    /// Sampling variance falls as 1/n and noise variance as 1/n^2.
    pub(super) fn remedy(&self) -> Remedy {
        let (target_variance_ratio, sampling_share) =
            (self.decisiveness * self.decisiveness, 1.0 - self.noise_share);
        // `records` solves `sampling_share / records + noise_share / records^2 = target_variance_ratio`.
        let root = (sampling_share * sampling_share
            + 4.0 * target_variance_ratio * self.noise_share)
            .sqrt();
        let records = ((sampling_share + root) / (2.0 * target_variance_ratio)).max(1.0);
        let noise_variance_factor = (target_variance_ratio - sampling_share) / self.noise_share;
        Remedy {
            records,
            noise: (noise_variance_factor > 0.0 && noise_variance_factor < 1.0)
                .then(|| noise_variance_factor.sqrt()),
        }
    }
}

/// Returns the largest possible difference: 1 for rates, and 2 for calibration, which ranges from -1 to 1.
fn max_difference(metric: Metric) -> f64 {
    if metric == Metric::Calibration { 2.0 } else { 1.0 }
}

/// Returns the confidence interval of the higher rate minus the lower, clamped to `[0, max_gap]`.
fn difference(low: &Rate, high: &Rate, deviations: f64, max_gap: f64) -> Interval {
    let value = high.value - low.value;
    let margin = deviations * (low.variance() + high.variance()).sqrt();
    let [value, low, high] =
        [0.0, -margin, margin].map(|offset| (value + offset).clamp(0.0, max_gap));
    Interval { value, low, high }
}

/// Returns the confidence interval of the lower rate divided by the higher: every ratio r for which `low - r high` is
/// consistent with zero (Fieller 1954, "Some problems in interval estimation"). The interval is `[0, 1]` if the higher
/// rate is itself consistent with zero.
fn ratio(low: &Rate, high: &Rate, deviations: f64) -> Interval {
    let z_squared = deviations * deviations;
    let (low_margin_squared, high_margin_squared) =
        (z_squared * low.variance(), z_squared * high.variance());
    // The interval's ends are the roots of `a r^2 - 2 b r + c`.
    let a = high.value * high.value - high_margin_squared;
    // Two zero rates count as equal.
    let value = if high.value > 0.0 { (low.value / high.value).clamp(0.0, 1.0) } else { 1.0 };
    if !(a > 0.0 && high.value > 0.0) {
        return Interval { value, low: 0.0, high: 1.0 };
    }
    let (b, c) = (high.value * low.value, low.value * low.value - low_margin_squared);
    let root = (b * b - a * c).max(0.0).sqrt();
    let (lower_end, upper_end) = (((b - root) / a).max(0.0), ((b + root) / a).max(0.0));
    // If the interval reaches above 1, noise may have swapped the order of the two rates, so the interval must also
    // cover the reciprocal of its upper end.
    let lower_end = if upper_end > 1.0 { lower_end.min(1.0 / upper_end) } else { lower_end };
    Interval { value, low: lower_end, high: upper_end.min(1.0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(value: f64, deviation: f64) -> Rate {
        Rate { value, sampling: deviation * deviation, noise: 0.0 }
    }

    fn gate_spec(difference: Option<f64>, ratio: Option<f64>) -> GateSpec {
        GateSpec { metric: Metric::SelectionRate, by: "sex".into(), difference, ratio }
    }

    fn compare_rates(criterion: &GateSpec, low: Rate, high: Rate) -> Pair {
        let pair = Pair::compare(criterion, [(0, low), (1, high)], 2.0);
        let swapped = Pair::compare(criterion, [(1, high), (0, low)], 2.0);
        assert!(low.value == high.value || pair == swapped);
        pair
    }

    #[test]
    fn difference_and_ratio_criteria_give_the_expected_verdicts() {
        use Verdict::{Fail, Inconclusive, Pass};
        for (low, high, deviation, by_difference, by_ratio) in [
            (0.50, 0.52, 0.01, Pass, Pass),
            (0.30, 0.60, 0.01, Fail, Fail),
            (0.45, 0.55, 0.01, Inconclusive, Inconclusive),
            (0.50, 0.52, 0.20, Inconclusive, Inconclusive),
            // Rates near zero have a small difference, but their ratio can be far from 1.
            (0.01, 0.04, 0.002, Pass, Fail),
            (0.00, 0.00, 0.001, Pass, Inconclusive),
        ] {
            let (low, high) = (rate(low, deviation), rate(high, deviation));
            let difference = compare_rates(&gate_spec(Some(0.1), None), low, high);
            let ratio = compare_rates(&gate_spec(None, Some(0.8)), low, high);
            assert_eq!((difference.verdict, ratio.verdict), (by_difference, by_ratio), "{low:?}");
            for Interval { value, low, high } in [difference.interval, ratio.interval] {
                assert!(0.0 <= low && low <= value && value <= high, "{low} {value} {high}");
            }
        }
    }

    #[test]
    fn ratio_interval_is_capped_at_one_when_rates_may_be_swapped() {
        let exact = ratio(&rate(0.4, 0.0), &rate(0.5, 0.0), 2.0);
        assert!((exact.value - 0.8).abs() < 1e-12 && exact.high - exact.low < 1e-6);
        // By the delta method, the standard error is 0.8 sqrt(0.01^2 / 0.4^2 + 0.01^2 / 0.5^2), and the interval is
        // four standard errors wide.
        let narrow = ratio(&rate(0.4, 0.01), &rate(0.5, 0.01), 2.0);
        assert!((narrow.high - narrow.low - 0.1025).abs() < 1e-3, "{narrow:?}");
        let equal = ratio(&rate(0.5, 0.1), &rate(0.5, 0.1), 2.0);
        assert!(equal.high == 1.0 && equal.low < 0.6, "{equal:?}");
    }

    #[test]
    fn difference_interval_is_capped_at_the_metric_range() {
        let (near_zero, near_one) = (rate(0.05, 0.2), rate(0.95, 0.2));
        assert_eq!(
            compare_rates(&gate_spec(Some(0.1), None), near_zero, near_one).interval.high,
            1.0
        );
        let calibration = GateSpec { metric: Metric::Calibration, ..gate_spec(Some(0.1), None) };
        assert!(compare_rates(&calibration, rate(-0.5, 0.1), rate(0.5, 0.1)).interval.high > 1.1);
    }

    /// The point estimate is the ratio of the rates even if the interval is uninformative.
    #[test]
    fn ratio_of_tiny_rates_becomes_conclusive_with_more_records() {
        let compare_with = |records: f64| {
            let deviation = 0.003 / records.sqrt();
            compare_rates(
                &gate_spec(None, Some(0.8)),
                rate(0.001, deviation),
                rate(0.004, deviation),
            )
        };
        let pair = compare_with(1.0);
        assert_eq!(pair.interval, Interval { value: 0.25, low: 0.0, high: 1.0 });
        let records = pair.remedy().records;
        assert!(records > 2.0 && records < 100.0, "{records}");
        assert_eq!(compare_with(records * 1.01).verdict, Verdict::Fail);
        assert_eq!(compare_with(records * 0.99).verdict, Verdict::Inconclusive);
    }

    /// Applying the suggested remedy moves the bound out of the interval.
    #[test]
    fn suggested_remedy_makes_the_verdict_conclusive() {
        let compare_with = |records: f64, noise: f64| {
            let noisy_rate = |value: f64| Rate {
                value,
                sampling: 1e-3 / records,
                noise: 2e-3 * noise * noise / (records * records),
            };
            Pair::compare(
                &gate_spec(Some(0.1), None),
                [(0, noisy_rate(0.3)), (1, noisy_rate(0.36))],
                2.0,
            )
        };
        let (pair, noiseless) = (compare_with(1.0, 1.0), compare_with(1.0, 0.0));
        assert_eq!(pair.verdict, Verdict::Inconclusive);
        let Remedy { records, noise } = pair.remedy();
        assert!(records > 1.0 && noise.is_none(), "{records} {noise:?}");
        assert_eq!(compare_with(records * 1.01, 1.0).verdict, Verdict::Pass);
        assert_eq!(compare_with(records * 0.99, 1.0).verdict, Verdict::Inconclusive);
        assert!(noiseless.verdict == Verdict::Inconclusive && noiseless.remedy().noise.is_none());
        let pair = Pair { noise_share: 0.99, ..pair };
        assert!(pair.remedy().noise.is_some_and(|noise| noise < 1.0));
    }
}
