//! Evaluation of regression and count models: each record's contribution, and the metrics derived from the sum.
//!
//! A record's weight of 1 is split over four counts, so that two means can be recovered without increasing its norm.
//! For a and b in `[0, 1]`, the counts are `(1-a)(1-b)`, `(1-a) b`, `a (1-b)` and `a b`.

use serde::{Deserialize, Serialize};

use super::bins::Bins;
use super::counts::Counts;
use super::interval::{Interval, Source};
use super::{AMOUNTS_LEN, LOSS_CAP};

/// Cap on the absolute error, in standard deviations of the label. Half its square is [`LOSS_CAP`].
const FURTHEST: f64 = 4.0;

/// Returns one record's contribution. `absolute` is the absolute error in standard deviations of the label, `loss` the
/// normalised loss, and `baseline_loss` the loss of predicting the mean.
#[must_use]
pub fn shares(absolute: f64, loss: f64, of_mean: f64) -> [f64; AMOUNTS_LEN] {
    if ![absolute, loss, of_mean].iter().all(|value| value.is_finite()) {
        return [0.0; AMOUNTS_LEN];
    }
    let share = |value: f64, most: f64| value.clamp(0.0, most) / most;
    let (a, b) = (share(absolute, FURTHEST), share(of_mean, LOSS_CAP));
    [(1.0 - a) * (1.0 - b), (1.0 - a) * b, a * (1.0 - b), a * b, share(loss, LOSS_CAP)]
}

/// Regression metrics other than the loss.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Misses {
    /// Mean absolute error in standard deviations of the label, capped at 4 per record.
    pub absolute: Interval,
    /// R squared for numbers, or explained deviance for counts; negative if predicting the mean is better. Absent if
    /// noise hides the baseline loss, and for noisy counts with exposures, whose mean rate is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explained: Option<Interval>,
}

impl Misses {
    /// Computes the metrics from an evaluation sum; `None` for classifiers.
    pub(super) fn of(counts: &Counts<'_>, source: &Source, deviations: f64) -> Option<Self> {
        let [absolute, of_mean] = counts.amounts()?;
        let (n, loss) = (counts.records, counts.log_loss() / LOSS_CAP);
        // The variance of a mean of values in `[0, 1]` is at most that of a proportion.
        let deviation = |mean: f64, noise: f64| {
            let p = (mean * n + 2.0) / (n + 4.0);
            (source.weight * p * (1.0 - p) / n + noise * noise).sqrt()
        };
        let of = |mean: f64| deviation(mean, counts.mean_noise(mean, source.sigma));
        let within = deviations * of(absolute);
        let end = |value: f64| FURTHEST * value.clamp(0.0, 1.0);
        let absolute = Interval {
            value: end(absolute),
            low: end(absolute - within),
            high: end(absolute + within),
        };
        let is_hidden =
            matches!(source.bins, Bins::Amounts { exposed: true, .. }) && source.sigma > 0.0;
        if is_hidden || of_mean <= deviations * of(of_mean) {
            return Some(Self { absolute, explained: None });
        }
        // First-order error propagation, assuming the worst-case correlation.
        let ratio = loss / of_mean;
        let of_loss = deviation(loss, counts.log_loss_noise(source.sigma) / LOSS_CAP);
        let within = deviations * (of_loss + ratio * of(of_mean)) / of_mean;
        let end = |value: f64| value.clamp(-1.0, 1.0);
        let value = 1.0 - ratio;
        let explained =
            Interval { value: end(value), low: end(value - within), high: end(value + within) };
        Some(Self { absolute, explained: Some(explained) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluation::{Bins, Measured, Quality, RECORD_NORM};

    const SOURCE: Source =
        Source { bins: Bins::Amounts { counts: false, exposed: false }, sigma: 0.0, weight: 1.0 };

    #[test]
    fn a_record_is_one_and_never_longer_than_others() {
        for value in [0.0, 0.3, 2.0, 9.0, 1e30] {
            for other in [0.0, 1.0, 7.9, 1e30] {
                let added = shares(value, other, value * other);
                assert!((added[..4].iter().sum::<f64>() - 1.0).abs() < 1e-12);
                assert!(added.iter().map(|v| v * v).sum::<f64>().sqrt() <= RECORD_NORM + 1e-12);
            }
        }
        assert_eq!(shares(f64::NAN, 1.0, 1.0), [0.0; AMOUNTS_LEN]);
    }

    #[test]
    fn a_sum_says_what_was_added() {
        let mut sum = [0.0; AMOUNTS_LEN];
        let records = [(0.5, 0.125, 0.5), (1.0, 0.5, 2.0), (0.0, 0.0, 0.5)];
        for _ in 0..1000 {
            for (absolute, loss, of_mean) in records {
                sum.iter_mut().zip(shares(absolute, loss, of_mean)).for_each(|(s, v)| *s += v);
            }
        }
        let found = Measured::of(&sum, &SOURCE, 1.96).unwrap();
        let misses = found.misses.unwrap();
        let explained = misses.explained.unwrap();
        assert!((found.records - 3000.0).abs() < 1e-6 && found.accuracy.is_none());
        assert!((found.log_loss.value - 0.625 / 3.0).abs() < 1e-9);
        assert!((misses.absolute.value - 0.5).abs() < 1e-9);
        assert!((explained.value - (1.0 - 0.625 / 3.0)).abs() < 1e-9);
        assert!(explained.low < 0.79 && explained.high > 0.8);
        let noisy = Measured::of(&sum, &Source { sigma: 20.0, ..SOURCE }, 1.96).unwrap();
        assert!(noisy.misses.unwrap().absolute.high > misses.absolute.high);
        assert!(Quality::of(&sum, &SOURCE).unwrap().misses.is_some());
        // No ratio is reported when its denominator is indistinguishable from zero.
        let hidden = [
            Source { sigma: 900.0, ..SOURCE },
            Source { sigma: 1.0, bins: Bins::Amounts { counts: true, exposed: true }, ..SOURCE },
        ];
        for source in hidden {
            let misses = Measured::of(&sum, &source, 1.96).unwrap().misses.unwrap();
            assert_eq!(misses.explained, None);
        }
    }
}
