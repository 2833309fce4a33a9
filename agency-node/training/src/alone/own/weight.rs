//! Chooses one weight of the shared model for all tasks. A weight for each task would mostly fit chance.

use std::collections::BTreeSet;

use super::records::Examples;
use super::task::{Settings, Table, TaskModel};
use super::{TooLarge, convert_to_probabilities};

/// The weight without labelled records that the shared model has not seen.
pub const FIXED_WEIGHT: f32 = 0.75;

/// The fewest such records that choose a weight.
pub const MIN_UNSEEN_RECORDS: usize = 20;

const CANDIDATES: [f32; 5] = [0.0, 0.25, 0.5, 0.75, 1.0];

/// The floor of a label's probability, so that a few unexpected labels do not decide.
const MIN_PROBABILITY: f32 = 1e-4;

/// Returns each candidate with its mean log loss on the labels of the unseen records, or nothing if those are too few.
/// `labelled` has each task's rows with their labels.
pub(super) fn compare(
    tasks: &[TaskModel],
    table: &Table<'_>,
    (examples, labelled): (&Examples, &[Vec<(usize, u32)>]),
    settings: Settings<'_>,
) -> Result<Vec<(f32, f64)>, TooLarge> {
    let tasks = || tasks.iter().zip(labelled).filter(|(task, _)| !task.shared.is_empty());
    let mut is_scored = vec![false; examples.is_unseen.len()];
    for (row, _) in tasks().flat_map(|(_, labelled)| labelled) {
        is_scored[*row] = examples.is_unseen[*row];
    }
    if is_scored.iter().filter(|is_scored| **is_scored).count() < MIN_UNSEEN_RECORDS {
        return Ok(Vec::new());
    }
    let (mut losses, mut count) = ([0.0; CANDIDATES.len()], 0);
    for (task, labelled) in tasks() {
        let unseen = labelled.iter().filter(|(row, _)| is_scored[*row]).count();
        // If most labels are among the unseen records, the regression needs some of them too.
        let needs_folds = 2 * unseen > labelled.len();
        let fold_of =
            |row: usize| is_scored[row].then(|| if needs_folds { examples.folds[row] } else { 0 });
        let folds = labelled.iter().filter_map(|(row, _)| fold_of(*row));
        let mut task = TaskModel { is_poorly_labelled: false, ..task.clone() };
        for fold in BTreeSet::from_iter(folds) {
            let (scored, fitted): (Vec<_>, Vec<_>) =
                labelled.iter().partition(|(row, _)| fold_of(*row) == Some(fold));
            for (weight, loss) in CANDIDATES.into_iter().zip(&mut losses) {
                task.fit(
                    table,
                    (examples, &fitted),
                    Settings { weight, is_trial: true, ..settings },
                )?;
                *loss += sum_losses(&task, table, &scored, weight);
            }
        }
        count += unseen;
    }
    Ok(CANDIDATES.into_iter().zip(losses.map(|loss| loss / count as f64)).collect())
}

/// Returns the summed log loss of some rows, each of which is given with its label.
pub(super) fn sum_losses(
    task: &TaskModel,
    table: &Table<'_>,
    scored: &[(usize, u32)],
    weight: f32,
) -> f64 {
    let (mut values, listed) = (Vec::new(), task.task.outputs.len());
    let loss = |(row, label): &(usize, u32)| {
        task.write_logits(table, *row, weight, &mut values);
        convert_to_probabilities(&mut values);
        let own = task.unlisted().binary_search(label).map(|at| listed + at);
        let probability = match values[..] {
            [yes] if *label == 1 => yes,
            [yes] => 1.0 - yes,
            _ if own.is_err() && *label as usize >= listed => 0.0,
            _ => values[own.unwrap_or(*label as usize)],
        };
        -f64::from(probability.max(MIN_PROBABILITY)).ln()
    };
    scored.iter().map(loss).sum()
}
