//! The evaluation vector of a model with several targets, and each task's metric from its noisy sum.
//!
//! ```text
//! records | records with capped positives | mean loss / LOSS_CAP
//!         | for each yes-or-no task: negatives by bin, positives by bin | for each task with classes: wrong, correct
//! ```
//!
//! One bound covers all tasks. If each of T yes-or-no tasks counted 1, the noise would grow with `sqrt(T)`, and hide the few
//! positives that decide an AUC. Instead, a negative counts `w = sqrt(K / T)`, which changes no AUC, and a positive counts 1. A
//! record with k > K positives counts `sqrt(K / k)` for each. K is the larger of 8 and `sqrt(T)`, and at most T.
//!
//! The squares of a record's positives thus add up to `min(k, K)`, and those of its negatives to at most `(T - k) w^2`. Their
//! total is largest at k = K. The count of records, the loss and each of C tasks with classes add at most 1, so the squared L2
//! norm is at most `2 + C + K + (T - K) K / T`.

use std::ops::Range;

use super::auc::smoothed_auc_with_noise;
use super::counts::Counts;
use super::{Bins, EvaluationMetrics, Interval, SumProperties, TOKENS_LEN};
use crate::spec::{JobSpec, Task};

/// A record may always have this many positive labels at their full weight.
const MIN_FULL_POSITIVES: usize = 8;

/// Number of bins of a task in a job without noise.
const NOISELESS_BINS: usize = 200;

/// The layout of the vector.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskCounts {
    /// Each task's coordinates, and whether it is a yes-or-no task.
    blocks: Vec<(Range<usize>, bool)>,
    /// T, the number of yes-or-no tasks.
    yes_or_no: usize,
}

/// What an evaluation has measured on several tasks.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskResults {
    /// Each task's AUC or accuracy, unless noise hides its labels.
    pub metrics: Vec<Option<Interval>>,
    /// The mean of those AUCs.
    pub auc: Option<Interval>,
    /// The mean of those accuracies.
    pub accuracy: Option<Interval>,
    /// The share of the records whose positive labels were weighted down, if noise does not explain it.
    pub capped_share: Option<f64>,
}

impl TaskCounts {
    /// Creates the layout in which a yes-or-no task has so many bins of log-odds.
    #[must_use]
    pub fn new(tasks: &[Task], bins: usize) -> Self {
        let mut end = TOKENS_LEN;
        let block = |task: &Task| {
            let start = end;
            end += if task.is_yes_or_no() { 2 * bins } else { 2 };
            (start..end, task.is_yes_or_no())
        };
        let yes_or_no = tasks.iter().filter(|task| task.is_yes_or_no()).count();
        Self { blocks: tasks.iter().map(block).collect(), yes_or_no }
    }

    /// Returns the layout of a job that evaluates several targets.
    #[must_use]
    pub fn for_job(spec: &JobSpec) -> Option<Self> {
        let settings = spec.evaluation.filter(|_| spec.data.label.has_targets())?;
        let is_private = spec.privacy.mode.is_private();
        let bins = if is_private { settings.bins as usize } else { NOISELESS_BINS };
        Some(Self::new(&spec.data.label.tasks(), bins))
    }

    /// Returns the number of bins of a vector with this length, which may end with one more value.
    #[must_use]
    pub fn bins_in(tasks: &[Task], vector_len: usize) -> usize {
        let without_bins = Self::new(tasks, 0);
        vector_len.saturating_sub(without_bins.vector_len()) / (2 * without_bins.yes_or_no).max(1)
    }

    /// Returns the length of the vector.
    #[must_use]
    pub fn vector_len(&self) -> usize {
        self.blocks.last().map_or(TOKENS_LEN, |(block, _)| block.end)
    }

    /// Returns K, the most positive labels of a record that count fully.
    #[must_use]
    pub fn full_positives(&self) -> usize {
        self.yes_or_no.isqrt().max(MIN_FULL_POSITIVES).min(self.yes_or_no)
    }

    /// Returns the largest L2 norm of a record's vector.
    #[must_use]
    pub fn record_norm(&self) -> f64 {
        let (all, full) = (self.yes_or_no, self.full_positives());
        let negatives = ((all - full) * full) as f64 / all.max(1) as f64;
        ((2 + self.blocks.len() - all + full) as f64 + negatives).sqrt()
    }

    /// Returns a record's coordinates and values: one for each task, and two more. For each task with a label, `scores` has
    /// the position among the task's counts, and the loss between 0 and 1. A record without labels has only zeros.
    #[must_use]
    pub fn record_entries(&self, scores: &[Option<(usize, f64)>]) -> Vec<(usize, f64)> {
        let is_positive = |block: &Range<usize>, position: usize| 2 * position >= block.len();
        let (mut labels, mut positives, mut loss) = (0_usize, 0, 0.0);
        for ((block, is_yes_or_no), score) in self.blocks.iter().zip(scores) {
            let (position, own_loss) = score.unwrap_or_default();
            labels += usize::from(score.is_some());
            positives += usize::from(*is_yes_or_no && is_positive(block, position));
            loss += own_loss;
        }
        let full = self.full_positives();
        let weight = |count: usize| (full as f64 / count.max(1) as f64).sqrt().min(1.0);
        let (positive_weight, negative_weight) = (weight(positives), weight(self.yes_or_no));
        let mut entries = vec![
            (usize::from(positives > full), f64::from(labels > 0)),
            (TOKENS_LEN - 1, loss / labels.max(1) as f64),
        ];
        entries.extend(self.blocks.iter().zip(scores).map(|((block, is_yes_or_no), score)| {
            let (position, _) = score.unwrap_or_default();
            let weight = match (is_yes_or_no, is_positive(block, position)) {
                (false, _) => 1.0,
                (true, true) => positive_weight,
                (true, false) => negative_weight,
            };
            (block.start + position, weight * f64::from(score.is_some()))
        }));
        entries
    }

    /// Reads a sum in units of records. `deviations` is the intervals' z-score. Returns `None` if the sum is too short.
    #[must_use]
    pub fn read(
        &self,
        sum: &[f64],
        source: &SumProperties,
        deviations: f64,
    ) -> Option<TaskResults> {
        let sum = sum.get(..self.vector_len())?;
        let read = |(block, is_yes_or_no): &(Range<usize>, bool)| {
            // A task's counts are read like those of a single label whose loss is 0.
            let values = [&sum[block.clone()], &[0.0]].concat();
            let bins = if *is_yes_or_no { Bins::LogOdds } else { Bins::Confidence };
            let (source, counts) =
                (SumProperties { bins, ..*source }, Counts::from_sum(&values, bins)?);
            if *is_yes_or_no {
                counts.classes_exceed_noise(source.sigma).then_some(())?;
                return smoothed_auc_with_noise(&values, &source, deviations);
            }
            counts.exceeds_noise(source.sigma).then_some(())?;
            let accuracy = EvaluationMetrics::from_sum(&values, &source, deviations)?.accuracy?;
            Some((accuracy, counts.accuracy_noise(source.sigma)))
        };
        let readings: Vec<_> = self.blocks.iter().map(read).collect();
        let mean_of = |yes_or_no: bool| {
            let own = self.blocks.iter().zip(&readings).filter(|(block, _)| block.1 == yes_or_no);
            mean(&Vec::from_iter(own.filter_map(|(_, reading)| *reading)), deviations)
        };
        let (capped, records) = (sum[1], sum[0] + sum[1]);
        Some(TaskResults {
            metrics: readings.iter().map(|reading| Some(reading.as_ref()?.0)).collect(),
            auc: mean_of(true),
            accuracy: mean_of(false),
            capped_share: (capped > 3.0 * source.sigma).then(|| capped / records.max(capped)),
        })
    }
}

/// Returns the mean of some metrics, each with the standard deviation of its noise. The tasks have independent noise, which
/// averages out. Their other errors do not, because they share their records.
fn mean(readings: &[(Interval, f64)], deviations: f64) -> Option<Interval> {
    let count = (!readings.is_empty()).then_some(readings.len() as f64)?;
    let (mut total, mut noise_squares, mut others) = (0.0, 0.0, 0.0);
    for (metric, noise) in readings {
        let noise_square = (deviations * noise).powi(2);
        total += metric.value;
        noise_squares += noise_square;
        others += (metric.margin().powi(2) - noise_square).max(0.0).sqrt();
    }
    Some(Interval::around(total / count, (others * others + noise_squares).sqrt() / count, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BINS: usize = 20;

    fn layout(yes_or_no: usize, with_classes: usize) -> (Vec<Task>, TaskCounts) {
        let task = |width: usize| Task { name: String::new(), target: 0, outputs: 0..width };
        let tasks = [vec![task(1); yes_or_no], vec![task(3); with_classes]].concat();
        let counts = TaskCounts::new(&tasks, BINS);
        (tasks, counts)
    }

    #[test]
    fn the_bound_is_the_largest_norm_of_a_record() {
        for (yes_or_no, classes) in [(0, 4), (1, 0), (8, 1), (9, 0), (52, 0), (200, 3)] {
            let (tasks, counts) = layout(yes_or_no, classes);
            let norm = |positives: usize| {
                let position = |at| if at < positives { BINS } else { usize::from(at % 2 == 0) };
                let scores = Vec::from_iter((0..tasks.len()).map(|at| Some((position(at), 1.0))));
                let mut vector = vec![0.0; counts.vector_len()];
                counts.record_entries(&scores).iter().for_each(|(at, value)| vector[*at] += value);
                vector.iter().map(|value| value * value).sum::<f64>().sqrt()
            };
            let largest = (0..=yes_or_no).map(norm).fold(0.0, f64::max);
            assert!((largest - counts.record_norm()).abs() < 1e-9, "{yes_or_no}: {largest}");
            let unlabelled = counts.record_entries(&vec![None; tasks.len()]);
            assert!(unlabelled.iter().all(|(_, value)| *value == 0.0));
            let bins = TaskCounts::bins_in(&tasks, counts.vector_len() + 1);
            assert!(yes_or_no == 0 || bins == BINS);
        }
        assert!(layout(52, 0).1.record_norm() < 4.1);
    }

    /// Each of 52 tasks has 8,000 labels, of which 300 are positive. The log-odds of both classes are normal.
    #[test]
    fn the_intervals_of_52_tasks_cover_the_true_auc() {
        let mut state = 1_u64;
        let mut normal = move || {
            let mut uniform = || {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 11) as f64 / (1_u64 << 53) as f64
            };
            (0..12).map(|_| uniform()).sum::<f64>() - 6.0
        };
        // The means are 2 standard deviations apart, so the AUC is Phi(sqrt 2).
        const TRUE_AUC: f64 = 0.921_35;
        let (_, counts) = layout(52, 0);
        let sigma = 1.5 * counts.record_norm();
        let mut sum = Vec::from_iter((0..counts.vector_len()).map(|_| sigma * normal()));
        for record in 0..8000 {
            let score = |task: usize| {
                let is_positive = (record + 3 * task) % 80 < 3;
                let log_odds = 1.2 * normal() + if is_positive { -1.6 } else { -4.0 };
                let bin = Bins::LogOdds.bin(1.0 / (1.0 + (-log_odds).exp()), BINS);
                Some((bin + BINS * usize::from(is_positive), 0.0))
            };
            let entries = counts.record_entries(&Vec::from_iter((0..52).map(score)));
            entries.iter().for_each(|(at, value)| sum[*at] += value);
        }
        let source = SumProperties { bins: Bins::Tasks, sigma, weight: 1.0 };
        let results = counts.read(&sum, &source, 1.96).unwrap();
        let covers = |auc: &Interval| (auc.low..=auc.high).contains(&TRUE_AUC);
        let metrics = Vec::from_iter(results.metrics.iter().flatten().copied());
        assert!(metrics.iter().filter(|auc| covers(auc)).count() >= 46, "{metrics:?}");
        assert!(metrics.iter().map(Interval::margin).sum::<f64>() / 52.0 < 0.1, "{metrics:?}");
        let mean = results.auc.unwrap();
        assert!(covers(&mean) && mean.margin() < 0.04, "{mean:?}");
        assert_eq!((results.accuracy, results.capped_share), (None, None));
        // A task without labels has only noise.
        sum[TOKENS_LEN..][..2 * BINS].fill_with(|| sigma * normal());
        assert_eq!(counts.read(&sum, &source, 1.96).unwrap().metrics[0], None);
    }
}
