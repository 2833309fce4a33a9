//! Collects the results on each task of a model with several targets, and selects the tasks on which an agency is compared
//! with its own model.

use tributary_data::Dataset;
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_job::spec::Task;
use tributary_model_assessment::baselines::Baselines;
use tributary_training::Evaluation;
use tributary_training::scoring::network_targets::TargetScores;
use tributary_training::scoring::parts::Scores;
use tributary_training::scoring::tasks::{count_labels, metric};

/// Returns the summary's entry for each task, from the released model's `scores` on the test table.
pub(super) fn summarise(
    tasks: &[Task],
    scores: &[Evaluation],
    baselines: &Baselines,
) -> Vec<TargetScores> {
    let pooled = baselines.pooled_on_test().map_or(&[][..], |pooled| &pooled.tasks);
    let entry = |(index, (task, score)): (usize, (&Task, &Evaluation))| TargetScores {
        name: task.name.clone(),
        labels: None,
        test_labels: score.records as u64,
        loss: score.log_loss,
        auc: score.auc,
        accuracy: score.accuracy,
        pooled: pooled.get(index).and_then(|pooled| metric(&pooled.whole)),
    };
    tasks.iter().zip(scores).enumerate().map(entry).collect()
}

/// Restricts a model's means to the tasks for which an agency has training labels, because alone it can only guess the
/// others. Other models' scores are unchanged, and so are all scores if the agencies' tables are not loaded.
pub(super) fn on_own_tasks(scores: &Scores, tables: &Tables, agency: usize) -> Scores {
    match tables.silos.get(agency).filter(|_| !scores.tasks.is_empty()) {
        Some((_, table)) => {
            let labels = label_counts(table);
            scores.mean_of_tasks(|task| labels[task] > 0)
        }
        None => scores.clone(),
    }
}

/// Returns the note on how the comparisons treat agencies that lack some tasks' labels.
pub(super) fn comparison_note(tables: &Tables) -> Option<String> {
    let lacking = tables.silos.iter().filter(|(_, table)| label_counts(table).contains(&0)).count();
    (lacking > 0).then(|| {
        format!(
            "{lacking} of {} agencies have no labels for some tasks, which their own models can only guess. The single-agency \
             scores on the common test table include those tasks, whereas the gains and the scores on own rows leave them out",
            tables.silos.len()
        )
    })
}

fn label_counts(table: &Dataset) -> Vec<u64> {
    count_labels(table.tasks().len(), &table.task_labels(&all_rows(table)))
}
