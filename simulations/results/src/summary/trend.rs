//! Tests whether a model was still improving when training ended.
//!
//! The test uses both the loss and the quality metric on fixed held-out records. With clipped gradients and rare
//! labels, the loss can stall while discrimination still improves. This module is independent of jobs and reports.

use std::collections::BTreeMap;

use crate::summary::CurvePoint;

/// Minimum number of learning curve points for the trend test. With five, the chance that a random ordering rises
/// throughout is 1/120, which is just below `SIGNIFICANCE`.
const MIN_POINTS: usize = 5;
/// Significance level of the trend test.
const SIGNIFICANCE: f64 = 0.01;
/// Smallest improvement worth more rounds: relative for the loss, and absolute for AUC, accuracy or explained variance.
const MIN_GAIN: f64 = 0.005;
/// The value that replaces `MIN_GAIN` for a run with `has_default_training`.
const MIN_GAIN_WITH_DEFAULTS: f64 = 0.01;

/// The properties of a run, besides its learning curve, that determine whether more training would help.
#[derive(Debug, Clone, Copy, Default)]
pub struct RunProperties {
    /// Whether early stopping ended the run.
    pub stopped_early: bool,
    /// Whether both `rounds` and `rounds * learning_rate` are at least as large as with the job's default settings.
    pub has_default_training: bool,
    /// Whether the run uses differential privacy.
    pub is_private: bool,
}

/// How training ended.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Convergence {
    /// Neither the loss nor the quality shows a significant trend.
    Converged,
    /// The loss or the quality improved by this much in the second half of training.
    StillLearning(Gain),
    /// There are too few measurements to tell.
    Unknown,
}

/// An improvement during the second half of training.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Gain {
    /// The relative decrease of the loss.
    Loss(f64),
    /// The increase in AUC, accuracy or explained variance.
    Quality(f64),
}

impl Convergence {
    /// Assesses the convergence of a run. A differentially private run with `has_default_training` counts as converged.
    /// Its curve rises to the end whatever the number of rounds, because each round spends more of the privacy budget,
    /// and the default number of rounds already balances the benefit of more rounds against the larger noise that each
    /// round would then need.
    pub fn from_run(curve: &[CurvePoint], run: RunProperties) -> Self {
        match run {
            RunProperties { stopped_early: true, .. }
            | RunProperties { has_default_training: true, is_private: true, .. } => Self::Converged,
            // Ignore the loss: when the loss is near zero, a negligible improvement is a large relative decrease.
            RunProperties { has_default_training: true, .. } => {
                Self::with_thresholds(curve, f64::INFINITY, MIN_GAIN_WITH_DEFAULTS)
            }
            _ => Self::from_curve(curve),
        }
    }

    /// Assesses a learning curve by its second half, or by its last five points if the second half has fewer.
    pub fn from_curve(curve: &[CurvePoint]) -> Self {
        Self::with_thresholds(curve, MIN_GAIN, MIN_GAIN)
    }

    fn with_thresholds(
        curve: &[CurvePoint],
        min_relative_loss_decrease: f64,
        min_quality_gain: f64,
    ) -> Self {
        let last = curve.last().map_or(0, |point| point.round);
        let tail_len = curve.iter().filter(|point| point.round > last / 2).count().max(MIN_POINTS);
        let Some(points) = curve.len().checked_sub(tail_len).and_then(|from| curve.get(from..))
        else {
            return Self::Unknown;
        };
        let negated_losses: Vec<_> = points.iter().map(|p| (p.round, -p.test_log_loss)).collect();
        let final_loss = points.last().map_or(1.0, |last| last.test_log_loss);
        let loss_decrease = significant_rise(&negated_losses)
            .map(|loss_decrease| loss_decrease / (final_loss + loss_decrease))
            .filter(|relative_gain| *relative_gain >= min_relative_loss_decrease);
        let metric =
            |p: &CurvePoint| Some((p.round, p.test_explained.or(p.test_auc).or(p.test_accuracy)?));
        // If any point has none of these three metrics, only the loss is tested.
        let metric: Option<Vec<_>> = points.iter().map(metric).collect();
        let quality = metric
            .and_then(|metric| significant_rise(&metric))
            .filter(|gain| *gain >= min_quality_gain);
        let gain = loss_decrease.map(Gain::Loss).or(quality.map(Gain::Quality));
        gain.map_or(Self::Converged, Self::StillLearning)
    }
}

/// Returns the total increase of `values` if the Mann-Kendall test finds a significant upward trend (Mann 1945, Kendall
/// 1975). The increase is the number of rounds spanned times the median pairwise slope (Sen 1968), which is robust to
/// outliers. If a curve approaches its limit as `1 / rounds`, its rise over the second half of training equals the rise
/// that is still possible.
fn significant_rise(values: &[(u32, f64)]) -> Option<f64> {
    let (mut inversions, mut slopes) = (0, Vec::new());
    for (at, (round, value)) in values.iter().enumerate() {
        for (later, later_value) in values.iter().skip(at + 1) {
            inversions += usize::from(later_value <= value);
            slopes.push((later_value - value) / f64::from(later.saturating_sub(*round).max(1)));
        }
    }
    slopes.sort_by(f64::total_cmp);
    let rounds = values.last()?.0.saturating_sub(values.first()?.0);
    let slope = slopes.get(slopes.len() / 2)?;
    (kendall_p_value(values.len(), inversions) <= SIGNIFICANCE).then_some(slope * f64::from(rounds))
}

/// Returns the fraction of permutations of `values` distinct values with at most `inversions` inversions.
fn kendall_p_value(values: usize, inversions: usize) -> f64 {
    // Build the distribution of inversion counts by inserting each value at a uniformly random position.
    let mut distribution = BTreeMap::from([(0, 1.0)]);
    for inserted_count in 1..values {
        let mut next = BTreeMap::new();
        for (inversions, share) in &distribution {
            for new_inversions in 0..=inserted_count {
                *next.entry(inversions + new_inversions).or_insert(0.0) +=
                    share / (inserted_count + 1) as f64;
            }
        }
        distribution = next;
    }
    distribution.range(..=inversions).map(|(_, share)| share).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assesses a loss curve that is measured after every second round.
    fn convergence_for_loss(loss: impl Fn(f64) -> f64) -> Convergence {
        let point = |round: u32| CurvePoint {
            round,
            test_auc: None,
            test_accuracy: None,
            test_explained: None,
            test_log_loss: loss(f64::from(round)),
        };
        Convergence::from_curve(&(1..=20).map(|at| point(at * 2)).collect::<Vec<_>>())
    }

    /// The expected p-values are from the table in Kendall 1975, for 5 and 10 values.
    #[test]
    fn kendall_p_values_match_the_published_table() {
        for (values, inversions, expected) in
            [(5, 0, 1.0 / 120.0), (5, 1, 0.042), (5, 10, 1.0), (10, 12, 0.036), (10, 22, 0.5)]
        {
            let found = kendall_p_value(values, inversions);
            assert!((found - expected).abs() < 5e-4, "{values} {inversions} {found}");
        }
    }

    #[test]
    fn falling_loss_is_distinguished_from_noise() {
        // Noise that varies between rounds but has no trend.
        let noise = |round: f64| 0.01 * ((round * 0.618_034).fract() - 0.5);
        assert_eq!(convergence_for_loss(|round| 0.5 + noise(round)), Convergence::Converged);
        // The loss still falls substantially in the second half of training.
        let Convergence::StillLearning(Gain::Loss(relative_gain)) =
            convergence_for_loss(|round| 0.5 + 2.0 / round + noise(round))
        else {
            panic!("a falling loss must count as still learning")
        };
        assert!((0.05..0.15).contains(&relative_gain), "{relative_gain}");
        // The loss keeps falling, but only negligibly.
        assert_eq!(convergence_for_loss(|round| 0.5 + 0.01 / round), Convergence::Converged);
        assert_eq!(convergence_for_loss(|round| 0.5 + round), Convergence::Converged);
        assert_eq!(Convergence::from_curve(&[]), Convergence::Unknown);
    }

    #[test]
    fn default_training_is_unconverged_only_without_dp_and_with_clear_gain() {
        let is_unconverged = |slope: f64, has_default_training, is_private| {
            let point = |round: u32| CurvePoint {
                round,
                test_auc: Some(0.8 + slope * f64::from(round)),
                test_accuracy: None,
                test_explained: None,
                test_log_loss: 0.4 - 0.002 * f64::from(round),
            };
            let run = RunProperties { stopped_early: false, has_default_training, is_private };
            Convergence::from_run(&(1..=20).map(point).collect::<Vec<_>>(), run)
                != Convergence::Converged
        };
        assert!(is_unconverged(0.0002, false, false) && is_unconverged(0.0002, false, true));
        assert!(!is_unconverged(0.0002, true, false) && is_unconverged(0.003, true, false));
        assert!(!is_unconverged(0.003, true, true));
    }

    /// Imitates a run of 40 training rounds with a low learning rate on car crash data with 4 % fatal outcomes.
    #[test]
    fn rising_auc_with_flat_loss_counts_as_still_learning() {
        let convergence_for_auc = |auc: fn(f64) -> f64| {
            let point = |round: u32| CurvePoint {
                round,
                test_auc: Some(auc(f64::from(round))),
                test_accuracy: Some(0.96),
                test_explained: None,
                test_log_loss: 0.205,
            };
            Convergence::from_curve(&(1..=20).map(|at| point(at * 2)).collect::<Vec<_>>())
        };
        let Convergence::StillLearning(Gain::Quality(gain)) =
            convergence_for_auc(|round| 0.72 + 0.002 * round)
        else {
            panic!("a rising AUC must count as still learning")
        };
        assert!((0.03..0.04).contains(&gain), "{gain}");
        assert_eq!(convergence_for_auc(|round| 0.8 - 0.01 / round), Convergence::Converged);
    }
}
