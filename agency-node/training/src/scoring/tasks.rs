//! Scores each task of a model with several targets on the records that have its label, and averages over the tasks.
//!
//! The scores are exact, and as confidential as the records. This module applies no model.

use tributary_job::spec::Task;

use super::evaluation::Evaluation;

/// Returns one task's probabilities `[records, the task's outputs]` and labels, for the records that have its label.
/// `probabilities` has the shape `[records, outputs]`, and `labels` the shape `[records, tasks]` with NaN for a missing one.
pub fn select(
    tasks: &[Task],
    index: usize,
    probabilities: &[f32],
    labels: &[f32],
) -> (Vec<f32>, Vec<f32>) {
    let outputs = tasks.last().map_or(1, |last| last.outputs.end);
    let records = probabilities.chunks_exact(outputs).zip(labels.chunks_exact(tasks.len()));
    let (mut own_probabilities, mut own_labels) = (Vec::new(), Vec::new());
    for (probabilities, labels) in records.filter(|(_, labels)| !labels[index].is_nan()) {
        own_probabilities.extend_from_slice(&probabilities[tasks[index].outputs.clone()]);
        own_labels.push(labels[index]);
    }
    (own_probabilities, own_labels)
}

/// Scores each task; the arguments are as for [`select`]. A task's `records` are those with its label. A yes-or-no task has
/// an AUC and no accuracy, which says little about a rare outcome, and a task with classes has an accuracy.
pub fn evaluate(tasks: &[Task], probabilities: &[f32], labels: &[f32]) -> Vec<Evaluation> {
    let score = |(index, task): (usize, &Task)| {
        let (probabilities, labels) = select(tasks, index, probabilities, labels);
        let score = Evaluation::from_probabilities(&probabilities, task.outputs.len(), &labels);
        Evaluation { accuracy: score.accuracy.filter(|_| !task.is_yes_or_no()), ..score }
    };
    tasks.iter().enumerate().map(score).collect()
}

/// Averages each metric over the tasks that have it, for a table with so many `records`. Every task weighs the same.
pub fn mean<'a>(tasks: impl Iterator<Item = &'a Evaluation> + Clone, records: usize) -> Evaluation {
    let mean = |metric: fn(&Evaluation) -> Option<f64>| {
        let values = tasks.clone().filter_map(metric);
        let count = values.clone().count();
        (count > 0).then(|| values.sum::<f64>() / count as f64)
    };
    Evaluation {
        records,
        auc: mean(|task| task.auc),
        accuracy: mean(|task| task.accuracy),
        log_loss: mean(|task| task.log_loss),
        ..Evaluation::default()
    }
}

/// Returns the metric of one task: its AUC, or else its accuracy.
pub fn metric(task: &Evaluation) -> Option<f64> {
    task.auc.or(task.accuracy)
}

/// Counts each task's labels in `labels`, which has the shape `[records, tasks]`.
pub fn count_labels(tasks: usize, labels: &[f32]) -> Vec<u64> {
    let count = |task| labels.iter().skip(task).step_by(tasks).filter(|y| !y.is_nan()).count();
    (0..tasks).map(|task| count(task) as u64).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_task_is_scored_on_its_own_labels() {
        let tasks = [0..1, 1..3, 3..4, 4..5].map(|outputs| Task {
            name: String::new(),
            target: 0,
            outputs,
        });
        const MISSING: f32 = f32::NAN;
        let probabilities =
            [[0.9, 0.8, 0.2, 0.1, 0.5], [0.2, 0.6, 0.4, 0.7, 0.5], [0.95, 0.3, 0.7, 0.5, 0.5]];
        let labels = [[1.0, 0.0, 1.0, 0.0], [0.0, 1.0, 0.0, 0.0], [MISSING, 2.0, MISSING, MISSING]];
        let scores = evaluate(&tasks, &probabilities.concat(), &labels.concat());
        assert!(scores.iter().map(|task| task.records).eq([2, 3, 2, 2]));
        assert_eq!(count_labels(4, &labels.concat()), [2, 3, 2, 2]);
        // The third record's class is unlisted, and the last task has no positive record.
        assert!(scores.iter().map(metric).eq([Some(1.0), Some(1.0 / 3.0), Some(0.0), None]));
        let expected = -(0.9f64.ln() + 0.8f64.ln()) / 2.0;
        assert!((scores[0].log_loss.unwrap() - expected).abs() < 1e-6);
        let mean = mean(scores.iter(), 3);
        assert_eq!((mean.records, mean.auc, mean.accuracy), (3, Some(0.5), Some(1.0 / 3.0)));
    }
}
