//! Compares two models' means over tasks. Noise decides for each model which tasks are measured, so the two means may cover
//! different ones, and their difference would then say nothing about the models.

use std::collections::BTreeMap;

use tributary_job::evaluation::Interval;

use super::Tasks;

/// The name of each figure that is a mean over tasks, and the metric of those tasks.
pub(super) const MEANS: [(&str, &str); 2] = [("auc", "AUC"), ("accuracy", "accuracy")];

/// The differences between two models in the tasks that were measured for both.
#[derive(Debug, Default)]
pub(super) struct CommonTasks(Vec<Interval>);

impl CommonTasks {
    /// Subtracts `first` from `own` in the tasks with this metric. Returns `None` if the same tasks were measured for both.
    pub(super) fn of_unequal(own: &Tasks, first: &Tasks, metric: &str) -> Option<Self> {
        let (own, first) = (measured_tasks(own, metric), measured_tasks(first, metric));
        let differences = own.iter().filter_map(|(name, own)| Some(own.minus(*first.get(name)?)));
        (!own.keys().eq(first.keys())).then(|| Self(differences.collect()))
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the mean difference, if there is a common task. Its margin is the tasks' mean margin, which holds however their
    /// errors are correlated.
    pub(super) fn mean_difference(&self) -> Option<Interval> {
        let mean =
            |part: fn(&Interval) -> f64| self.0.iter().map(part).sum::<f64>() / self.count() as f64;
        (self.count() > 0).then(|| Interval {
            value: mean(|one| one.value),
            low: mean(|one| one.low),
            high: mean(|one| one.high),
        })
    }
}

fn measured_tasks<'a>(tasks: &'a Tasks, metric: &str) -> BTreeMap<&'a str, Interval> {
    let tasks = tasks.tasks.iter().filter(|task| task.metric == metric);
    tasks.filter_map(|task| Some((task.name.as_str(), task.interval?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::card::TaskFigures;

    fn tasks(aucs: [Option<f64>; 3]) -> Tasks {
        let figures = |(at, auc): (usize, Option<f64>)| TaskFigures {
            name: format!("code={at}"),
            labels: None,
            metric: "AUC".to_owned(),
            interval: auc.map(|value| Interval { value, low: value - 0.1, high: value + 0.1 }),
            unoffered: false,
        };
        let tasks = aucs.into_iter().enumerate().map(figures).collect();
        Tasks { tasks, labels_noise: None, capped_share: None }
    }

    #[test]
    fn means_are_compared_on_the_tasks_that_both_models_have() {
        let first = tasks([Some(0.6), Some(0.7), None]);
        let compare = |aucs| CommonTasks::of_unequal(&tasks(aucs), &first, "AUC");
        let difference =
            compare([Some(0.58), Some(0.66), Some(0.9)]).unwrap().mean_difference().unwrap();
        assert!((difference.value + 0.03).abs() < 1e-9, "{difference:?}");
        assert!((difference.margin() - 0.02_f64.sqrt()).abs() < 1e-9, "{difference:?}");
        assert_eq!(compare([None, None, Some(0.9)]).unwrap().mean_difference(), None);
        assert!(compare([Some(0.5), Some(0.5), None]).is_none());
    }
}
