//! Decides how much a yes-or-no task reads of its words, beside other columns.
//!
//! Naive Bayes weakens the penalty of every word that happens to go with the label, so a text that says nothing about it would
//! drown the other columns. Each fit here computes those ratios without the records that score it.

use super::TooLarge;
use super::records::Examples;
use super::task::{Settings, Table, TaskModel};
use super::weight::sum_losses;

/// The factors of the words that are tried after 1, in this order.
const SCALES: [f32; 2] = [0.3, 0.0];

/// No further fold is fitted once this many records are scored.
const ENOUGH_SCORED: usize = 2000;

/// Returns the factor of the words. It is 1 unless a smaller one lowers the validation loss by a standard error.
pub(super) fn choose_scale(
    task: &TaskModel,
    table: &Table<'_>,
    (examples, labelled): (&Examples, &[(usize, u32)]),
    settings: Settings<'_>,
) -> Result<f32, TooLarge> {
    let folds = labelled.iter().map(|(row, _)| examples.folds[*row]).max().unwrap_or(0) + 1;
    let validate = |word_scale: f32| {
        let (mut task, mut losses) = (task.clone(), Vec::new());
        for fold in 0..folds {
            if losses.len() >= ENOUGH_SCORED {
                break;
            }
            let (scored, fitted): (Vec<_>, Vec<_>) =
                labelled.iter().partition(|(row, _)| examples.folds[*row] == fold);
            let trial = Settings { is_trial: true, word_scale, ..settings };
            task.fit(table, (examples, &fitted), trial)?;
            losses.extend(scored.chunks(1).map(|one| sum_losses(&task, table, one, trial.weight)));
        }
        Ok(losses)
    };
    let mut best = (1.0, validate(1.0)?);
    for scale in SCALES {
        let losses = validate(scale)?;
        let gains = best.1.iter().zip(&losses).map(|(before, after)| before - after);
        let (total, squares) =
            (gains.clone().sum::<f64>(), gains.map(|one| one * one).sum::<f64>());
        if total <= squares.sqrt() {
            break;
        }
        best = (scale, losses);
    }
    Ok(best.0)
}
