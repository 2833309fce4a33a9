//! Local training that leaves out the records without a finite gradient, such as one whose class has no output.
//!
//! A batch's gradient does not say which record has spoiled it. Training therefore first runs on all records, and looks for such
//! records only if it fails.

use tributary_job::Normalisation;

use super::steps::gather;
use super::{LocalTraining, Source, Trained, rows_in_memory, train_module, train_shifted};
use crate::batch::{Batch, Rows};
use crate::trainer::{Trainer, TrainerError};

/// The number of evenly spaced rows that decide whether most records lack a finite gradient.
const SAMPLED_ROWS: usize = 32;

/// As [`train`](super::train) with SCAFFOLD's `shift`, which may be empty, and without
/// the records whose gradient at `initial` is not finite.
///
/// # Errors
/// [`TrainerError::NonFinite`] if training on the other records diverges too. If most records lack a finite gradient, the model
/// is at fault, and that counts as divergence.
pub fn train_skipping(
    trainer: &mut dyn Trainer,
    source: Source<'_>,
    norm: &Normalisation,
    initial: &[f32],
    settings: &LocalTraining,
    shift: &[f64],
) -> Result<Trained, TrainerError> {
    if let Some(module) = trainer.module_training() {
        return train_module(module, &[source], norm, initial, settings, shift);
    }
    match train_shifted(trainer, &[source], norm, initial.to_vec(), settings, shift) {
        Err(TrainerError::NonFinite) => {}
        other => return other.map(|parameters| Trained { parameters, skipped: 0 }),
    }
    let rows = find_usable_rows(trainer, source, norm, initial)?;
    let skipped = source.rows.len() - rows.len();
    if skipped == 0 {
        return Err(TrainerError::NonFinite);
    }
    let usable = [Source { rows: &rows, ..source }];
    let parameters = train_shifted(trainer, &usable, norm, initial.to_vec(), settings, shift)?;
    Ok(Trained { parameters, skipped })
}

/// Returns the rows that have a finite gradient, in their order, by halving each batch that fails.
fn find_usable_rows(
    trainer: &mut dyn Trainer,
    source: Source<'_>,
    norm: &Normalisation,
    parameters: &[f32],
) -> Result<Vec<u32>, TrainerError> {
    let (sources, records) = ([source], Vec::from_iter(source.rows.iter().map(|row| (0, *row))));
    let (mut rows, mut inputs, mut labels) = (Vec::new(), Vec::new(), Vec::new());
    let mut is_finite = |part: &[(u32, u32)]| {
        gather(&sources, norm, part, (&mut rows, &mut inputs, &mut labels));
        let batch = Batch::new(Rows::new(&inputs, inputs.len() / part.len())?, &labels)?;
        match trainer.gradient_sum(parameters, &batch) {
            Err(TrainerError::NonFinite) => Ok(false),
            other => other.map(|_| true),
        }
    };
    // With a diverged model, halving would compute every row many times.
    let sample = records.chunks(1).step_by(records.len().div_ceil(SAMPLED_ROWS).max(1));
    let verdicts = sample.map(&mut is_finite).collect::<Result<Vec<bool>, _>>()?;
    if 2 * verdicts.iter().filter(|is_usable| **is_usable).count() < verdicts.len() {
        return Err(TrainerError::NonFinite);
    }
    let mut pending = Vec::from_iter(records.chunks(rows_in_memory(&sources)).rev());
    let mut usable = Vec::new();
    while let Some(part) = pending.pop() {
        if is_finite(part)? {
            usable.extend(part.iter().map(|(_, row)| row));
        } else if part.len() > 1 {
            let (first, second) = part.split_at(part.len() / 2);
            pending.extend([second, first]);
        }
    }
    Ok(usable)
}

#[cfg(test)]
mod tests {
    use tributary_data::dataset::Dataset;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};
    use tributary_job::{ParameterLayout, family};

    use super::*;
    use crate::built_in::BuiltInTrainer;
    use crate::local::Optimiser;

    #[test]
    fn stray_labels_cost_only_their_records_and_divergence_remains_an_error() {
        let feature = FeatureSpec::numeric("x", 0.0, 9.0, Transform::Identity);
        let spec = DataSpec::new(LabelSpec::classes("y", ["0", "1", "2", "3"]), vec![feature]);
        // The model has no output for the class 3.
        let strays = [0, 77, 78, 599];
        let class = |row: u32| if strays.contains(&row) { 3 } else { row % 3 };
        let lines: String = (0..600).map(|row| format!("{},{}\n", row % 9, class(row))).collect();
        let data = Dataset::read_csv(format!("x,y\n{lines}").as_bytes(), &spec).unwrap();
        let (model, norm) =
            (ModelSpec::Mlp(family::Mlp { hidden: vec![4] }), Normalisation::identity(1));
        let initial = ParameterLayout::from_model(&model, 1, 3).initial_parameters(3);
        let mut trainer = BuiltInTrainer::new(&model, 1, 3);
        let mut run = |rows: &[u32], learning_rate| {
            let optimiser = Optimiser::Sgd { learning_rate, momentum: 0.5 };
            let settings = LocalTraining {
                epochs: 2,
                steps: None,
                batch_size: 32,
                optimiser,
                seed: 1,
                proximal: 0.0,
            };
            let source = Source { dataset: &data, rows };
            train_skipping(&mut trainer, source, &norm, &initial, &settings, &[])
        };
        let all = Vec::from_iter(0..600);
        let others = Vec::from_iter((0..600).filter(|row| !strays.contains(row)));
        let expected = run(&others, 0.1).unwrap();
        assert!(expected.skipped == 0 && expected.parameters != initial);
        assert_eq!(run(&all, 0.1), Ok(Trained { skipped: 4, ..expected }));
        for (rows, rate) in [(&all[..], f32::MAX), (&others, f32::MAX), (&all[76..79], 0.1)] {
            assert_eq!(run(rows, rate), Err(TrainerError::NonFinite));
        }
    }
}
