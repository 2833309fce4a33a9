//! Early stopping and model selection, as a pure function of the evaluation sums.
//!
//! Every party recomputes the decision from the certified sums in its own state, so none has to trust another about it.
//! Only `+ - * / sqrt` are used, so that the results are bit-identical at all parties.

use serde::Serialize;

use super::bins::Bins;
use super::counts::Counts;
use super::interval::Reading;
use super::per_record::ScoreSums;
use super::{DEVIANCE, Keep, Metric, OWN_LOSS, SQUARED_ERROR, TOKENS_LEN};

/// A job's rules for early stopping and model selection.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct SelectionRules {
    /// The metric by which evaluations are compared.
    pub metric: Metric,
    /// Evaluations without progress after which the job ends. With `None`, the job runs all its rounds.
    pub patience: Option<u32>,
    /// Minimum gain that counts as progress; `None` derives it from the noise.
    pub min_improvement: Option<f64>,
    /// Which model is released: the last one, or the one with the best evaluation.
    pub keep: Keep,
    /// The binning scheme. It is serialised as one flag, which states whether the bins are those of a binary
    /// classifier; the job and its manifest version determine the exact scheme.
    #[serde(rename = "binary", serialize_with = "as_binary")]
    pub bins: Bins,
    /// Fixed-point scale: the integer value that represents one record in a sum.
    pub scale: f64,
    /// Standard deviation of the noise in each value of a sum over all agencies, in records. With dropouts there is
    /// less noise, so the progress threshold is then slightly too high.
    pub sigma: f64,
    /// The number of values at the end of a sum that no rule reads: the one that
    /// [measures the persons' rows](super::measures_person_rows), and those of a [`Pairing`](super::Pairing). It is derived from
    /// values that the job's hash covers.
    #[serde(skip)]
    pub unread_values: usize,
    /// Whether the loss is a custom network's own, which only changes its name.
    #[serde(skip)]
    pub has_own_loss: bool,
}

fn as_binary<S: serde::Serializer>(bins: &Bins, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bool(bins.is_binary())
}

/// The early stopping state after the evaluations so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoppingState {
    /// The best evaluation, counted from 0; `None` if no evaluation gave a usable metric.
    pub best: Option<usize>,
    /// Evaluations since the last progress.
    pub stale: u32,
    /// Whether no further round may run.
    pub stops: bool,
}

impl SelectionRules {
    /// Returns the metric's display name.
    #[must_use]
    pub fn metric_name(&self) -> &'static str {
        match (self.metric, self.bins) {
            (Metric::LogLoss, _) if self.has_own_loss => OWN_LOSS,
            (Metric::LogLoss, Bins::Numbers | Bins::Regression { counts: false, .. }) => {
                SQUARED_ERROR
            }
            (Metric::LogLoss, Bins::Regression { counts: true, .. }) => DEVIANCE,
            (metric, _) => metric.name(),
        }
    }

    /// Converts the sum's values to units of records.
    #[must_use]
    pub fn in_records(&self, sum: &[i64]) -> Vec<f64> {
        let length = match self.bins {
            Bins::Numbers | Bins::Tasks => TOKENS_LEN,
            _ => sum.len().saturating_sub(self.unread_values),
        };
        sum.iter().take(length).map(|v| *v as f64 / self.scale).collect()
    }

    /// Computes the metric from a sum; `None` if the sum is dominated by noise, implausible or of the wrong length.
    #[must_use]
    pub fn reading(&self, sum: &[i64]) -> Option<Reading> {
        let values = self.in_records(sum);
        if let Some(scores) = ScoreSums::from_sum(&values, self.sigma) {
            return match self.metric {
                Metric::LogLoss => Some(scores.log_loss()),
                Metric::Accuracy => Some(scores.token_accuracy()),
                Metric::Auc => None,
            };
        }
        let counts =
            Counts::from_sum(&values, self.bins).filter(|c| c.exceeds_noise(self.sigma))?;
        Some(match self.metric {
            Metric::LogLoss => {
                Reading { value: counts.log_loss(), noise: counts.log_loss_noise(self.sigma) }
            }
            Metric::Accuracy => {
                Reading { value: counts.accuracy(), noise: counts.accuracy_noise(self.sigma) }
            }
            // Discard the AUC if noise dominates a class count. This applies only to log-odds bins, so that jobs of
            // manifest version 1, which use probability bins, keep their original results.
            Metric::Auc
                if self.bins == Bins::LogOdds && !counts.classes_exceed_noise(self.sigma) =>
            {
                return None;
            }
            Metric::Auc => Reading { value: counts.auc()?, noise: counts.auc_noise(self.sigma)? },
        })
    }

    /// Returns the minimum gain of `new` over `old` that counts as progress.
    #[must_use]
    pub fn threshold(&self, new: &Reading, old: &Reading) -> f64 {
        let noise = || 1.96 * (new.noise * new.noise + old.noise * old.noise).sqrt();
        self.min_improvement.unwrap_or_else(noise)
    }

    /// Applies the rules to the sums in order, ignoring any after the stop. The first usable reading counts as
    /// progress; a reading dominated by noise does not.
    #[must_use]
    pub fn evaluate<S: AsRef<[i64]>>(&self, sums: &[S]) -> StoppingState {
        let mut state = StoppingState::default();
        let (mut reference, mut best): (Option<Reading>, Option<Reading>) = (None, None);
        for (i, sum) in sums.iter().enumerate() {
            let new = self.reading(sum.as_ref());
            let gain = |new: &Reading, old: &Reading| self.metric.gain(new.value, old.value);
            let progress = new.filter(|new| {
                reference.is_none_or(|old| gain(new, &old) > self.threshold(new, &old))
            });
            if let Some(new) = new
                && best.is_none_or(|best| gain(&new, &best) > 0.0)
            {
                (best, state.best) = (Some(new), Some(i));
            }
            match progress {
                Some(new) => (reference, state.stale) = (Some(new), 0),
                None => state.stale += 1,
            }
            if self.patience.is_some_and(|patience| state.stale >= patience) {
                state.stops = true;
                break;
            }
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rules(patience: Option<u32>, min_improvement: Option<f64>, sigma: f64) -> SelectionRules {
        let metric = Metric::Accuracy;
        let keep = Keep::Best;
        SelectionRules {
            metric,
            patience,
            min_improvement,
            keep,
            bins: Bins::Probability,
            scale: 10.0,
            sigma,
            unread_values: 0,
            has_own_loss: false,
        }
    }

    /// Returns a sum over 1000 records, of which `right` are predicted correctly. Its values are the true negatives,
    /// false positives, false negatives, true positives and loss. Each class has half of the records, and the
    /// fixed-point scale is 10, which gives the factor 5.
    fn sum(right: i64) -> Vec<i64> {
        vec![right * 5, (1000 - right) * 5, (1000 - right) * 5, right * 5, 500]
    }

    /// A sum that is dominated by noise, or that a hostile agency made implausible, is never selected.
    #[test]
    fn implausible_sum_is_never_selected_as_best() {
        let metric = Metric::LogLoss;
        let rules = SelectionRules { metric, ..rules(None, None, 20.0) };
        let good = sum(700);
        let noise_dominated = vec![200, 0, 0, 200, -100];
        let mut poisoned = sum(700);
        poisoned[4] = -1_000_000;
        assert_eq!(rules.evaluate(&[good, noise_dominated, poisoned]).best, Some(0));
    }

    #[test]
    fn slow_progress_continues_and_a_plateau_stops_the_job() {
        let rules = rules(Some(2), Some(0.01), 0.0);
        let evaluate = |correct_counts: &[i64]| {
            rules.evaluate(&correct_counts.iter().map(|r| sum(*r)).collect::<Vec<_>>())
        };
        // Each evaluation gains 0.006 in accuracy and progress requires more than 0.01, so every second evaluation
        // counts as progress over the last one that did.
        let slow = evaluate(&[700, 706, 712, 718, 724, 730]);
        assert_eq!(slow, StoppingState { best: Some(5), stale: 1, stops: false });
        let flat = evaluate(&[700, 705, 703]);
        assert_eq!(flat, StoppingState { best: Some(1), stale: 2, stops: true });
        // The first evaluation counts as progress. Without evaluations there is no best one.
        assert_eq!(evaluate(&[500]), StoppingState { best: Some(0), stale: 0, stops: false });
        assert_eq!(evaluate(&[]), StoppingState::default());
        // Of equally good evaluations, the earliest is the best.
        assert_eq!(evaluate(&[700, 700]).best, Some(0));
    }

    #[test]
    fn noise_dominated_sum_is_neither_progress_nor_best() {
        let rules = rules(Some(2), None, 1.0);
        let noise_dominated = vec![-900, 100, 100, -900, 0];
        assert_eq!(rules.evaluate(&[noise_dominated.clone(), sum(700)]).best, Some(1));
        assert!(rules.evaluate(&[noise_dominated.clone(), noise_dominated.clone()]).stops);
        assert_eq!(rules.evaluate(&[noise_dominated]).best, None);
    }

    /// The noise in a class count over four bins has a standard deviation of 20, so an AUC from ten positives is
    /// meaningless.
    #[test]
    fn class_count_within_the_noise_gives_no_auc() {
        let rules = SelectionRules {
            metric: Metric::Auc,
            bins: Bins::LogOdds,
            scale: 1.0,
            ..rules(Some(2), None, 10.0)
        };
        let sum_with = |positives: i64| vec![9000, 9000, 500, 500, 0, 0, 0, positives, 900];
        assert!(rules.reading(&sum_with(10)).is_none());
        assert!(rules.reading(&sum_with(500)).is_some_and(|auc| auc.value > 0.9));
    }

    #[test]
    fn a_lower_loss_is_better() {
        let rules = SelectionRules { metric: Metric::LogLoss, ..rules(Some(1), Some(0.01), 0.0) };
        let sum_with = |loss: i64| vec![4000, 1000, 1000, 4000, loss];
        assert!(!rules.evaluate(&[sum_with(900), sum_with(800)]).stops);
        assert_eq!(
            rules.evaluate(&[sum_with(800), sum_with(900)]),
            StoppingState { best: Some(0), stale: 1, stops: true }
        );
    }

    /// With the default threshold and the planned noise, an unchanged model appears to improve about once in forty
    /// comparisons.
    #[test]
    fn noise_alone_is_rarely_progress() {
        // A linear congruential generator of uniform values in (0, 1).
        let mut state = 3_u64;
        let mut uniform = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
        };
        let sigma = 20.0;
        let mut noisy = || -> Vec<i64> {
            let noise = |v: i64, u: f64, w: f64| {
                let normal = (-2.0 * u.ln()).sqrt() * (std::f64::consts::TAU * w).cos();
                v + (10.0 * sigma * normal) as i64
            };
            sum(700).into_iter().map(|v| noise(v, uniform(), uniform())).collect()
        };
        for metric in [Metric::Accuracy, Metric::LogLoss, Metric::Auc] {
            let rules = SelectionRules { metric, ..rules(Some(1), None, sigma) };
            let trials = 4000;
            let progress =
                (0..trials).filter(|_| !rules.evaluate(&[noisy(), noisy()]).stops).count();
            // The upper limit is 2.5 % of the trials plus four binomial standard deviations.
            assert!(progress <= 140 && progress > 30, "{metric:?}: {progress} of {trials}");
        }
    }

    #[test]
    fn numeric_targets_minimise_and_report_squared_error() {
        let bins = Bins::Numbers;
        let rules =
            SelectionRules { metric: Metric::LogLoss, bins, ..rules(Some(1), Some(0.01), 0.0) };
        let sum_with = |error: i64| vec![10_000, 0, error];
        assert!(!rules.evaluate(&[sum_with(900), sum_with(800)]).stops);
        assert_eq!(rules.evaluate(&[sum_with(800), sum_with(900)]).best, Some(0));
        assert_eq!((rules.metric_name(), rules.metric.name()), (SQUARED_ERROR, "log_loss"));
        assert_eq!(SelectionRules { bins: Bins::Confidence, ..rules }.metric_name(), "log_loss");
    }

    proptest! {
        /// The decision depends only on the sums and is final: sums after a stop change nothing.
        #[test]
        fn the_decision_is_a_pure_function_of_the_history(
            sums in proptest::collection::vec(
                proptest::collection::vec(-2000_i64..20_000, 5), 0..12,
            ),
            patience in proptest::option::of(1u32..4),
            min_improvement in proptest::option::of(0.0..0.2f64),
            sigma in 0.0..30.0f64,
            metric in prop_oneof![
                Just(Metric::LogLoss), Just(Metric::Accuracy), Just(Metric::Auc),
            ],
        ) {
            let rules = SelectionRules { metric, ..rules(patience, min_improvement, sigma) };
            let whole = rules.evaluate(&sums);
            prop_assert_eq!(whole, rules.evaluate(&sums.clone()));
            let mut stopped: Option<StoppingState> = None;
            for n in 0..=sums.len() {
                let now = rules.evaluate(&sums[..n]);
                prop_assert!(now.best.is_none_or(|best| best < n));
                if let Some(before) = stopped {
                    prop_assert_eq!(now, before);
                }
                prop_assert_eq!(now.stops, patience.is_some_and(|p| now.stale >= p));
                stopped = stopped.or(now.stops.then_some(now));
                // No reading so far is better than the best.
                if let Some(best) = now.best.filter(|_| !now.stops) {
                    let value_at = |i: usize| rules.reading(&sums[i]).map(|r| r.value);
                    for i in 0..n {
                        let gain = value_at(i).map(|v| metric.gain(v, value_at(best).unwrap_or(v)));
                        prop_assert!(gain.is_none_or(|gain| gain <= 0.0));
                    }
                }
            }
            prop_assert_eq!(stopped.unwrap_or(whole), whole);
        }
    }
}
