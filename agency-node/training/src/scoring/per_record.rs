//! An agency's contribution to the evaluation of a language model in which each text or person counts once.
//!
//! The result is sensitive and leaves an agency only through the privacy mechanism. The caller adds the noise.

use tributary_data::dataset::Dataset;
use tributary_job::Normalisation;
use tributary_job::evaluation::{PER_RECORD_LEN, RECORD_NORM, RowScore, ScoredRow, unit_vector};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use crate::batch::Rows;
use crate::scoring::evaluation::CHUNK;
use crate::scoring::units::sum_scored_units;
use crate::trainer::{TokenLosses, Trainer, TrainerError};

/// Sums the [`unit_vector`]s of the privacy units, whose rows `units` lists. Each is also clipped to
/// [`RECORD_NORM`], so the sensitivity does not depend on its formula. `base` has the parameters of the second model, if
/// there is one.
///
/// # Errors
/// As [`Trainer::window_losses`].
pub fn contribution(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    units: &[&[u32]],
    base: Option<&[f32]>,
) -> Result<BoundedSum, TrainerError> {
    let sum = Accumulator::new(PER_RECORD_LEN, Bound::new(RECORD_NORM));
    let score = |rows: &[u32]| score_rows(trainer, parameters, base, dataset, rows);
    sum_scored_units(sum, units, 1, score, |rows, out| out.add_all(&unit_vector(rows)))
}

fn score_rows(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    base: Option<&[f32]>,
    dataset: &Dataset,
    rows: &[u32],
) -> Result<Vec<ScoredRow>, TrainerError> {
    let (mut scored, mut inputs) = (Vec::with_capacity(rows.len()), Vec::new());
    for chunk in rows.chunks(CHUNK) {
        dataset.features(chunk, &Normalisation::identity(0), &mut inputs);
        let windows = Rows::new(&inputs, dataset.input_width())?;
        let model = trainer.window_losses(parameters, windows)?;
        let base = base.map(|base| trainer.window_losses(base, windows)).transpose()?;
        let base = base.as_ref().unwrap_or(&model);
        // Every row gets an entry, so that no row's result can move to another unit.
        scored.extend(chunk.iter().enumerate().map(|(at, row)| {
            let [model, base] = [&model, base].map(|all| all.get(at).copied().unwrap_or_default());
            let tokens = model.tokens.max(base.tokens);
            // A trainer reports no tokens for a row on which a model fails.
            let score = |losses: TokenLosses| {
                let nats = if losses.tokens == tokens { losses.nats } else { f64::INFINITY };
                RowScore { nats, correct: losses.correct }
            };
            ScoredRow {
                tokens,
                is_cut: dataset.is_text_cut(*row),
                model: score(model),
                base: score(base),
            }
        }));
    }
    Ok(scored)
}
