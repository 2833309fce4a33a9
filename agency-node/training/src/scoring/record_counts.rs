//! Finds the count of an evaluation round to which one record's prediction belongs, and its loss. Each result depends on that
//! record alone.

use tributary_job::evaluation::{Bins, LOSS_CAP, TOKENS_LEN};
use tributary_job::spec::Task;

use super::metrics::{is_unlisted, predicted_class};
use crate::numerics::softmax;
use crate::trainer::TokenLosses;

/// Returns the index of the count that a record increments, and the record's loss divided by [`LOSS_CAP`]. The second
/// half of the counts is for positive records or, for a multiclass model, for correct predictions. Returns `None` for
/// an invalid prediction or label.
pub(super) fn coordinate_and_loss(
    row: &[f32],
    label: f32,
    (bins, bin_count): (Bins, usize),
) -> Option<(usize, f64)> {
    let (probability, in_second_half, true_class_probability) = match row {
        [p] => (*p, label > 0.5, if label > 0.5 { *p } else { 1.0 - *p }),
        // The sum cannot leave a record out of the loss alone, so it gets the loss of guessing.
        _ if is_unlisted(label, row.len()) => {
            (predicted_class(row)?.1, false, 1.0 / row.len() as f32)
        }
        _ => {
            let ((best, confidence), class) =
                (predicted_class(row)?, softmax::class(label, row.len())?);
            (confidence, best == class, *row.get(class)?)
        }
    };
    if row.iter().any(|p| !p.is_finite()) || !(0.0..=1.0).contains(&probability) {
        return None;
    }
    let bin = bins.bin(f64::from(probability), bin_count);
    let loss = (-f64::from(true_class_probability).max(1e-7).ln()).clamp(0.0, LOSS_CAP) / LOSS_CAP;
    Some((bin + if in_second_half { bin_count } else { 0 }, loss))
}

/// Returns `[incorrectly predicted tokens, correctly predicted tokens, loss / LOSS_CAP]` for a window, each divided by
/// `full_window_tokens`, the number of target tokens in a full window. The mean loss per token is capped at
/// [`LOSS_CAP`]. The norm is at most [`RECORD_NORM`](tributary_job::evaluation::RECORD_NORM).
pub(super) fn window_contribution(
    window: &TokenLosses,
    full_window_tokens: usize,
) -> [f64; TOKENS_LEN] {
    if !window.nats.is_finite() {
        return [0.0; TOKENS_LEN];
    }
    let (tokens, full_window_tokens) =
        (window.tokens.min(full_window_tokens as u64) as f64, full_window_tokens as f64);
    let correct = (window.correct as f64).min(tokens);
    let loss = window.nats.clamp(0.0, tokens * LOSS_CAP) / LOSS_CAP;
    [tokens - correct, correct, loss].map(|v| v / full_window_tokens)
}

/// Returns [`coordinate_and_loss`] for each of a record's tasks that has a label. The others are scored too, so that the time
/// does not show which labels a record has.
pub(super) fn score_tasks(
    tasks: &[Task],
    probabilities: &[f32],
    labels: &[f32],
    bin_count: usize,
) -> Vec<Option<(usize, f64)>> {
    let score = |(task, label): (&Task, &f32)| {
        let bins =
            if task.is_yes_or_no() { (Bins::LogOdds, bin_count) } else { (Bins::Confidence, 1) };
        // `max` replaces NaN.
        coordinate_and_loss(probabilities.get(task.outputs.clone())?, label.max(0.0), bins)
            .filter(|_| !label.is_nan())
    };
    tasks.iter().zip(labels).map(score).collect()
}
