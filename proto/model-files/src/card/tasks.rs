//! The card's figures on each task of a model with several targets: the noisy count of its labels, and its metric.

use serde::{Deserialize, Serialize};
use tributary_job::evaluation::{Interval, z_score};
use tributary_job::spec::{Task, printable};
use tributary_job::{Job, ModelState};
use tributary_render::{Section, Table};

/// Number of tasks that a terminal shows. The card has all of them.
const MAX_LISTED: usize = 8;

/// The figures on all tasks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tasks {
    /// The tasks, in the order of the model's outputs.
    pub tasks: Vec<TaskFigures>,
    /// The standard deviation of the noise in each count of labels.
    pub labels_noise: Option<f64>,
    /// The share of held-out records whose many positive labels were weighted down, if noise does not explain it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capped_share: Option<f64>,
}

/// The figures on one task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TaskFigures {
    /// The target's column, or `COLUMN=CODE`.
    pub name: String,
    /// The noisy number of records or persons with a label; absent if the job does not count its rows.
    pub labels: Option<f64>,
    /// `AUC` or `accuracy`.
    pub metric: String,
    /// The metric on held-out records with its 95 % interval; absent without an evaluation, or if noise hides its labels.
    pub interval: Option<Interval>,
    /// Whether no agency offered the target, so that the model does not predict it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unoffered: bool,
}

impl Tasks {
    /// Returns the figures of a job with several targets, from its state and its published sums.
    #[must_use]
    pub fn new(job: &Job, state: &ModelState, sums: &[(u32, &[u8])]) -> Option<Self> {
        let (label, plan) = (&job.spec().data.label, job.plan());
        label.has_targets().then_some(())?;
        // As for the other metrics, the latest evaluation stands in if none measured the released model.
        let is_evaluation =
            |round| plan.operation(round).is_some_and(|plan| plan.operation.is_evaluation());
        let sums = Vec::from_iter(sums.iter().filter(|(round, _)| is_evaluation(*round)));
        let chosen = plan.model_selection(state).evaluation.and_then(|at| sums.get(at as usize));
        let results = chosen.or(sums.last()).and_then(|(_, sum)| job.task_results(sum, z_score(1)));
        let (counts, labels_noise) = plan.label_counts(state).unzip();
        let is_predicted = job.spec().data.predicted_tasks();
        let figures = |(index, task): (usize, Task)| {
            let labels =
                counts.as_ref().and_then(|all| Some(all.get(task.target)?.max(0.0).round()));
            let interval = results.as_ref().and_then(|results| *results.metrics.get(index)?);
            TaskFigures {
                labels: labels.filter(|_| is_predicted[index]),
                metric: if task.is_yes_or_no() { "AUC" } else { "accuracy" }.to_owned(),
                interval: interval.filter(|_| is_predicted[index]),
                unoffered: !is_predicted[index],
                name: task.name,
            }
        };
        Some(Self {
            tasks: label.tasks().into_iter().enumerate().map(figures).collect(),
            labels_noise,
            capped_share: results.as_ref().and_then(|results| results.capped_share),
        })
    }

    /// Returns the measured tasks' metrics, with their names in a comparison of models.
    pub(super) fn named_metrics(&self) -> impl Iterator<Item = (String, Interval)> {
        let tasks = self.tasks.iter();
        tasks.filter_map(|task| Some((format!("{} of {}", task.metric, task.name), task.interval?)))
    }

    /// Returns a line for each of the first tasks.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let describe = |task: &TaskFigures| {
            let labels = task.labels.map(|labels| format!("about {labels:.0} labels, "));
            let (name, labels) = (printable(&task.name), labels.unwrap_or_default());
            format!("{name}: {labels}{} {}", task.metric, task.describe_value())
        };
        let mut lines = Vec::from_iter(self.tasks.iter().take(MAX_LISTED).map(describe));
        let count = self.tasks.len();
        lines.extend((count > MAX_LISTED).then(|| format!("the model card has all {count} tasks")));
        lines
    }

    /// Returns the card's section.
    #[must_use]
    pub fn section(&self) -> Section {
        let noise = self.labels_noise.filter(|noise| *noise > 0.0).map(|noise| {
            format!("The noise in each count of labels has a standard deviation of {noise:.0}.")
        });
        let measured = self.tasks.iter().filter(|task| task.interval.is_some()).count();
        let coverage = format!(
            "Held-out records measured {measured} of the {} tasks, and the means cover only these. A task needs clearly \
             more labels than noise, for an AUC both positive and negative ones. Each 95 % interval holds for its task alone.",
            self.tasks.len()
        );
        let capped = self.capped_share.map(|share| {
            format!(
                "About {:.1} % of the held-out records have so many positive labels that these count less in the AUCs.",
                100.0 * share
            )
        });
        let rows = self.tasks.iter().map(|task| {
            let labels = task.labels.map(|labels| format!("{labels:.0}")).unwrap_or_default();
            [task.name.clone(), labels, task.metric.clone(), task.describe_value()]
        });
        let table = Table::new_numeric("Tasks", ["task", "labels", "metric", "value"]);
        Section::new("Tasks")
            .paragraphs(noise)
            .paragraphs((measured > 0).then_some(coverage))
            .paragraphs(capped)
            .table(table.rows(rows))
    }
}

impl TaskFigures {
    fn describe_value(&self) -> String {
        match self.interval {
            Some(Interval { value, low, high }) => format!("{value:.3} ({low:.3} to {high:.3})"),
            None if self.unoffered => "not measured: no agency offers this target".to_owned(),
            None => "not measured".to_owned(),
        }
    }
}
