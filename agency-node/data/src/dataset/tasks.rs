//! The labels of a [`Dataset`] with several targets: one for each task, any of which may be missing.

use tributary_job::spec::{DataSpec, Task};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use super::Dataset;
use super::codes::Codes;

/// The labels of all records, row major.
pub(super) struct TaskLabels {
    tasks: Vec<Task>,
    /// The index of each target's first task.
    first_tasks: Vec<usize>,
    labels: Codes,
}

impl TaskLabels {
    /// Creates empty storage, if the label has several targets. A scored table has `unlisted` further class indices.
    pub(super) fn new(spec: &DataSpec, unlisted: usize) -> Option<Self> {
        let tasks = spec.label.has_targets().then(|| spec.label.tasks())?;
        let classes = tasks.iter().map(|task| task.outputs.len()).fold(2, usize::max);
        Some(Self {
            tasks,
            first_tasks: spec.label.first_tasks(),
            labels: Codes::new(classes + unlisted),
        })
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

    /// Counts the privacy units that have a label, for each of several targets. A unit is a record or, with `by_person`, a
    /// person. It adds 0 or 1 to each count, so its L2 norm is at most the root of the number of targets.
    #[must_use]
    pub fn count_labels(&self, units: &[u32], by_person: bool) -> BoundedSum {
        let first_tasks = self.task_labels.as_ref().map_or(&[][..], |all| &all.first_tasks);
        let bound = Bound::inclusive((first_tasks.len() as f64).sqrt());
        let mut counts = Accumulator::new(first_tasks.len(), bound);
        let Some(TaskLabels { tasks, labels, .. }) = &self.task_labels else {
            return counts.finish();
        };
        let persons = self.persons.as_ref().filter(|_| by_person);
        for unit in units {
            let rows = persons.map_or(std::slice::from_ref(unit), |all| all.all_rows_of(*unit));
            counts.add(|out| {
                for (target, task) in first_tasks.iter().enumerate() {
                    let is_labelled =
                        |row: &u32| labels.get(*row as usize * tasks.len() + task).is_some();
                    out.add(target, f64::from(rows.iter().any(is_labelled)));
                }
            });
        }
        counts.finish()
    }
}
