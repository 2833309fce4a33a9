//! An agency's contribution to the evaluation of a language model in which each text or person counts once.
//!
//! The result is sensitive and leaves an agency only through the privacy mechanism. The caller adds the noise.

use tributary_data::dataset::Dataset;
use tributary_job::Normalisation;
use tributary_job::evaluation::{PER_RECORD_LEN, RowScore, ScoredModels, ScoredRow, unit_vector};

use crate::batch::Rows;
use crate::scoring::evaluation::CHUNK;
use crate::scoring::quality::clipped_sum;
use crate::trainer::{TokenLosses, Trainer, TrainerError};

/// Sums the [`unit_vector`]s of the privacy units, whose rows `units` lists. Each is also clipped to
/// [`RECORD_NORM`](tributary_job::evaluation::RECORD_NORM), so the sensitivity does not depend on its formula.
///
/// # Errors
/// As [`Trainer::window_losses`].
pub fn contribution(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    units: &[&[u32]],
    models: ScoredModels,
) -> Result<Vec<f64>, TrainerError> {
    // Adapters whose parameters are all zero leave their base unchanged.
    let base = (models == ScoredModels::ModelAndBase).then(|| vec![0.0; parameters.len()]);
    // A unit's vector is not a sum over its rows, so `clipped_sum` gets each unit's index as its only row.
    let indices: Vec<u32> = (0..units.len() as u32).collect();
    let singletons: Vec<&[u32]> = indices.chunks(1).collect();
    clipped_sum(&singletons, PER_RECORD_LEN, None, |group| {
        let group: Vec<&[u32]> = group.iter().map(|unit| units[*unit as usize]).collect();
        let scored = score_rows(trainer, parameters, base.as_deref(), dataset, &group.concat())?;
        let mut scored = scored.into_iter();
        let vector =
            |unit: &&[u32]| unit_vector(&scored.by_ref().take(unit.len()).collect::<Vec<_>>());
        let vectors: Vec<_> = group.iter().map(vector).collect();
        Ok(move |index: usize, out: &mut [f64]| out.copy_from_slice(&vectors[index]))
    })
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
