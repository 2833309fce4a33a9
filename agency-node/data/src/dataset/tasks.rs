//! The labels of a [`Dataset`] with several targets: one for each task, any of which may be missing.

use tributary_job::spec::{DataSpec, Task};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use super::Dataset;
use super::codes::Codes;

/// The labels of all records, row major.
pub(super) struct TaskLabels {
    tasks: Vec<Task>,
    labels: Codes,
}

impl TaskLabels {
    /// Creates empty storage, if the label has several targets. A scored table has `unlisted` further class indices.
    pub(super) fn new(spec: &DataSpec, unlisted: usize) -> Option<Self> {
        let tasks = spec.label.has_targets().then(|| spec.label.tasks())?;
        let classes = tasks.iter().map(|task| task.outputs.len()).fold(2, usize::max);
        Some(Self { tasks, labels: Codes::new(classes + unlisted) })
    }

    pub(super) fn push(&mut self, labels: &[Option<u32>]) {
        labels.iter().for_each(|label| self.labels.push(*label));
    }

    pub(super) fn retain(&mut self, is_retained: &[bool]) {
        let width = self.tasks.len();
        self.labels
            .retain(is_retained.iter().flat_map(|is_kept| std::iter::repeat_n(*is_kept, width)));
    }

    pub(super) fn row(&self, row: usize) -> impl Iterator<Item = Option<u32>> {
        let width = self.tasks.len();
        (row * width..(row + 1) * width).map(|at| self.labels.get(at))
    }

    pub(super) fn append(&self, rows: &[u32], out: &mut Vec<f32>) {
        let labels = rows.iter().flat_map(|row| self.row(*row as usize));
        out.extend(labels.map(|label| label.map_or(f32::NAN, |class| class as f32)));
    }
}

impl Dataset {
    /// Returns the tasks of a label with several targets, and none for any other label.
    #[must_use]
    pub fn tasks(&self) -> &[Task] {
        self.task_labels.as_ref().map_or(&[], |labels| &labels.tasks)
    }

    /// Returns the labels `[rows, tasks]`: a class index, 1 for yes and 0 for no, or NaN where a label is missing. A single
    /// label is one task, as in [`Dataset::labels`].
    #[must_use]
    pub fn task_labels(&self, rows: &[u32]) -> Vec<f32> {
        let Some(labels) = &self.task_labels else { return self.labels(rows) };
        let mut out = Vec::with_capacity(rows.len() * labels.tasks.len());
        labels.append(rows, &mut out);
        out
    }

    /// Counts each target's labels as `[yes, all others]`. A privacy unit is a record or, with `by_person`, a person. If it has
    /// labels for a target, it divides 1 between both counts by the share of them that say yes. Its L2 norm is therefore at
    /// most the root of the number of targets.
    #[must_use]
    pub fn count_labels(&self, units: &[u32], by_person: bool) -> BoundedSum {
        self.sum_answers(units, by_person, |[yes, other]| {
            let total = f64::max(yes + other, 1.0);
            [yes / total, other / total]
        })
    }

    /// Counts the privacy units that have a label for each target. The bound is that of [`Self::count_labels`].
    #[must_use]
    pub fn count_labelled_units(&self, units: &[u32], by_person: bool) -> BoundedSum {
        self.sum_answers(units, by_person, |[yes, other]| [f64::min(yes + other, 1.0)])
    }

    /// Sums `shares` of each unit's numbers of yes and of other labels, by target. The shares must have a norm of at most 1.
    fn sum_answers<const N: usize>(
        &self,
        units: &[u32],
        by_person: bool,
        shares: impl Fn([f64; 2]) -> [f64; N],
    ) -> BoundedSum {
        // A single label is counted only if it is yes or no.
        let single = [Task { name: String::new(), target: 0, outputs: 0..1 }];
        let tasks = self.task_labels.as_ref().map_or(&single[..], |labels| &labels.tasks);
        let targets = tasks.last().map_or(0, |task| task.target + 1);
        let mut counts = Accumulator::new(N * targets, Bound::inclusive((targets as f64).sqrt()));
        let persons = self.persons.as_ref().filter(|_| by_person);
        for unit in units {
            let rows = persons.map_or(std::slice::from_ref(unit), |all| all.all_rows_of(*unit));
            let mut answers = vec![[0.0; 2]; targets];
            for row in rows {
                let labels = tasks.iter().zip(self.task_labels(&[*row]));
                for (task, label) in labels.filter(|(_, label)| !label.is_nan()) {
                    let is_yes = task.is_yes_or_no() && label == 1.0;
                    answers[task.target][usize::from(!is_yes)] += 1.0;
                }
            }
            counts.add(|out| {
                for (at, share) in answers.iter().copied().flat_map(&shares).enumerate() {
                    out.add(at, share);
                }
            });
        }
        counts.finish()
    }
}
