//! Decides whether one model is better than another on the same test records by more than chance explains.
//!
//! Every count of the agencies that gain or lose uses this rule. It is the exact sign-flip test (Fisher 1935, "The Design of
//! Experiments", section 21) on the paired scores of the records' [parts](super::parts). It applies to every metric, and
//! assumes no distribution, so it holds for small tables. It does not cover the randomness of training.

use serde::{Deserialize, Serialize};
use tributary_job::spec::DataSpec;

use super::evaluation::Evaluation;
use super::parts::{MAX_PARTS, Scores};

/// The probability that chance alone gives a certain one of the verdicts "better" and "worse".
const FALSE_VERDICT_RATE: f64 = 0.025;

/// A limit of an interval is a rounded zero below this share of the largest difference.
const ROUNDING_ERROR: f64 = 1e-9;

/// By how much a model is better than another.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gain {
    /// The difference on all test records, which is negative if the model is worse.
    pub value: f64,
    /// Its 95 % confidence interval; `None` if the metric is defined on fewer than six parts.
    pub interval: Option<[f64; 2]>,
    /// On which side of zero that interval lies.
    pub verdict: Verdict,
}

/// What the test records show about a model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It is better than the other model.
    Better,
    /// It is worse.
    Worse,
    /// Chance can explain the difference.
    Undecided,
}

impl Verdict {
    /// Returns the verdict in a word.
    pub fn name(self) -> &'static str {
        match self {
            Self::Better => "better",
            Self::Worse => "worse",
            Self::Undecided => "undecided",
        }
    }
}

impl Gain {
    /// Creates a gain with the verdict that its interval implies.
    pub fn new(value: f64, interval: Option<[f64; 2]>) -> Self {
        let verdict = match interval {
            Some([low, _]) if low > 0.0 => Verdict::Better,
            Some([_, high]) if high < 0.0 => Verdict::Worse,
            _ => Verdict::Undecided,
        };
        Self { value, interval, verdict }
    }

    /// Compares two models by their [primary metric](Evaluation::primary_metric), if that is defined.
    pub fn in_primary_metric(data: &DataSpec, model: &Scores, other: &Scores) -> Option<Self> {
        if data.targets_are_features() {
            return Self::in_loss(model, other);
        }
        // All parts share the whole table's variation, because that of a few rows may be near zero.
        if let Some(errors) = model.whole.errors {
            return Self::measure(model, other, |part| {
                Some(-part.log_loss? / errors.constant_loss)
            });
        }
        Self::measure(model, other, |part| part.primary_metric(data))
    }

    /// Compares two models on one of their [tasks](Scores::tasks), by its AUC or accuracy.
    pub fn in_task(model: &Scores, other: &Scores) -> Option<Self> {
        Self::measure(model, other, super::tasks::metric)
    }

    /// Compares two models by their mean loss, if that is finite.
    pub fn in_loss(model: &Scores, other: &Scores) -> Option<Self> {
        Self::measure(model, other, |part| Some(-part.log_loss?))
    }

    /// Compares two models by a score of which more is better.
    pub fn measure(
        model: &Scores,
        other: &Scores,
        score: impl Fn(&Evaluation) -> Option<f64>,
    ) -> Option<Self> {
        let subtract = |own: &Evaluation, other: &Evaluation| {
            Some(score(own)? - score(other)?).filter(|difference| difference.is_finite())
        };
        let value = subtract(&model.whole, &other.whole)?;
        let pairs = model.parts.iter().zip(&other.parts);
        let parts: Vec<(f64, f64)> = pairs
            .filter_map(|(own, other)| Some((subtract(own, other)?, own.records as f64)))
            .collect();
        Some(Self::new(value, find_interval(value, &parts)))
    }
}

/// Returns the test's one-sided p-value: the probability of so large a total if each part's difference were as likely to
/// have the opposite sign.
pub fn p_value(differences: &[f64]) -> f64 {
    // Flipping a subset gives a total at least as large exactly if the subset's sum is not positive.
    let sums = sum_subsets(differences.iter().copied().filter(|value| value.is_finite()));
    sums.iter().filter(|sum| **sum <= 0.0).count() as f64 / sums.len() as f64
}

/// Returns the gains that the test does not reject. They lie between two quantiles of the means of all subsets (Hartigan
/// 1969, "Using subsample values as typical values"). `parts` has each part's difference and weight.
fn find_interval(value: f64, parts: &[(f64, f64)]) -> Option<[f64; 2]> {
    let totals = sum_subsets(parts.iter().map(|(difference, weight)| difference * weight));
    let weights = sum_subsets(parts.iter().map(|(_, weight)| *weight));
    let rank = ((FALSE_VERDICT_RATE * totals.len() as f64) as usize).checked_sub(1)?;
    let mut means: Vec<f64> =
        totals.iter().zip(&weights).skip(1).map(|(total, weight)| total / weight).collect();
    // The AUC of all records is not exactly the mean of the parts' AUCs.
    let shift = value - means.last()?;
    let largest = parts.iter().map(|(difference, _)| difference.abs()).fold(0.0, f64::max);
    let [low, high] = [rank, means.len() - 1 - rank]
        .map(|rank| *means.select_nth_unstable_by(rank, f64::total_cmp).1);
    let clean = |limit: f64| if limit.abs() > ROUNDING_ERROR * largest { limit } else { 0.0 };
    // If the models tie in most parts, the interval has hardly any width, and the shift alone must not exclude zero.
    let has_spread =
        2 * parts.iter().filter(|(difference, _)| *difference == 0.0).count() < parts.len();
    let lowest = if has_spread || clean(low) > 0.0 { f64::INFINITY } else { 0.0 };
    let highest = if has_spread || clean(high) < 0.0 { f64::NEG_INFINITY } else { 0.0 };
    Some([clean(low + shift).min(lowest), clean(high + shift).max(highest)])
}

/// Returns the sum of each subset of the first [`MAX_PARTS`] values, from the empty subset to the full one.
fn sum_subsets(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut sums = vec![0.0];
    for value in values.take(MAX_PARTS) {
        let count = sums.len();
        sums.extend_from_within(..);
        sums[count..].iter_mut().for_each(|sum| *sum += value);
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(differences: &[f64]) -> Gain {
        let parts: Vec<_> = differences.iter().map(|difference| (*difference, 3.0)).collect();
        let value = differences.iter().sum::<f64>() / differences.len() as f64;
        Gain::new(value, find_interval(value, &parts))
    }

    #[test]
    fn models_that_tie_in_every_part_are_undecided() {
        for value in [0.02, -0.02] {
            let gain = Gain::new(value, find_interval(value, &[(0.0, 3.0); 8]));
            assert_eq!(gain.verdict, Verdict::Undecided, "{gain:?}");
        }
    }

    #[test]
    fn the_p_value_counts_the_sign_patterns_with_a_total_at_least_as_large() {
        assert_eq!(p_value(&[]), 1.0);
        assert_eq!(p_value(&[0.0; 8]), 1.0);
        assert_eq!(p_value(&[0.5; 10]), 1.0 / 1024.0);
        assert_eq!(p_value(&[-0.5; 10]), 1.0);
        // The totals of 4 and more are 3 + 2 + 1 and 3 + 2 - 1.
        assert_eq!(p_value(&[3.0, 2.0, -1.0, f64::NAN]), 2.0 / 8.0);
    }

    #[test]
    fn one_large_difference_is_no_evidence() {
        let differences = [1000.0, 0.1, -0.1, 0.2, -0.2, 0.3, -0.3];
        assert!(p_value(&differences) > 0.2);
        assert_eq!(judge(&differences).verdict, Verdict::Undecided);
    }

    #[test]
    fn a_verdict_needs_six_wins_as_in_the_exact_test_of_mcnemar() {
        for (wins, sign, verdict) in [
            (5, 1.0, Verdict::Undecided),
            (6, 1.0, Verdict::Better),
            (5, -1.0, Verdict::Undecided),
            (6, -1.0, Verdict::Worse),
        ] {
            let mut differences = [0.0; 13];
            differences[..wins].fill(sign / 3.0);
            assert_eq!(judge(&differences).verdict, verdict, "{wins} {sign}");
        }
        assert_eq!(judge(&[1.0; 5]).interval, None);
        assert_eq!(judge(&[1.0, 2.0, 3.0, 4.0, 5.0, 9.0]).interval, Some([1.0, 9.0]));
    }

    #[test]
    fn chance_gives_each_verdict_in_at_most_one_of_forty_sign_patterns() {
        let count = |verdict: Verdict| {
            let patterns = (0..256_u32).filter(|signs| {
                let signed = |at: u32| {
                    (if signs >> at & 1 == 1 { 1.0 } else { -1.0 }) * 2_f64.powi(at as i32)
                };
                judge(&Vec::from_iter((0..8).map(signed))).verdict == verdict
            });
            patterns.count()
        };
        assert_eq!([Verdict::Better, Verdict::Worse].map(count), [256 / 40; 2]);
    }
}
