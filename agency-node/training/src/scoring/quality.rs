//! An agency's contribution to an evaluation round.
//!
//! The contribution's contents depend on the kind of model. A classifier has counts per prediction bin and its loss. A
//! language model has counts of incorrect and correct tokens and its loss. A model that predicts values of its own
//! input row has squared errors. A regression model has its prediction errors.
//!
//! The result is sensitive and leaves an agency only through the privacy mechanism. The caller adds the noise.

use tributary_job::Normalisation;
use tributary_job::evaluation::{Bins, RECORD_NORM, REGRESSION_LEN, TOKENS_LEN, TaskCounts};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use crate::batch::Rows;
use crate::scoring::evaluation::predict;
use crate::scoring::numeric_targets;
use crate::scoring::record_counts::{coordinate_and_loss, score_tasks, window_contribution};
use crate::scoring::units::{divisor, sum_scored_units, write_rows};
use crate::trainer::{Trainer, TrainerError};
use tributary_data::dataset::Dataset;

/// Sums the records' contributions, with each privacy unit's vector clipped to an L2 norm of [`RECORD_NORM`]. A
/// classifier's result has two counts per bin and the loss; without labels, the result has [`TOKENS_LEN`] values.
/// `units` lists each unit's row indices, and `bins` is the binning scheme with the number of bins. Several targets
/// have the vector and the bound of [`TaskCounts`].
///
/// The more similar a unit's predictions are, the larger its vector's norm, and the more clipping reduces its weight.
/// With `min_divisor`, a unit's total is divided by that number or by the unit's number of records, whichever is larger,
/// and is never clipped. A divisor of 1 gives all units equal weight, and one that no unit exceeds gives all records equal
/// weight. The noise is the same, but the sum of means is only a quarter to a half as large as the sum of clipped vectors
/// (a test below compares the errors).
///
/// A record contributes zeros if its prediction is not finite.
///
/// # Errors
/// As [`Trainer::predict`].
pub fn contribution(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    units: &[&[u32]],
    normalisation: &Normalisation,
    bins: (Bins, usize),
    min_divisor: Option<f64>,
) -> Result<BoundedSum, TrainerError> {
    let sum = |length| Accumulator::new(length, Bound::new(RECORD_NORM));
    if !dataset.has_labels() {
        // Unlabelled records are text windows, or rows whose values are predicted. Such rows reuse the text format,
        // with each predicted value counted as an incorrect token.
        let (full_window_tokens, mut inputs) = (trainer.window_tokens().max(1), Vec::new());
        let score = |rows: &[u32]| {
            dataset.features(rows, normalisation, &mut inputs);
            trainer.window_losses(parameters, Rows::new(&inputs, dataset.input_width())?)
        };
        return sum_scored_units(sum(TOKENS_LEN), units, 1, score, |windows, out| {
            for window in windows {
                out.add_all(&window_contribution(window, full_window_tokens));
            }
        });
    }
    if dataset.has_numeric_label() {
        let score = |rows: &[u32]| {
            numeric_targets::contributions(trainer, parameters, dataset, rows, normalisation)
        };
        return sum_scored_units(sum(REGRESSION_LEN), units, 1, score, |records, out| {
            write_rows(records.as_flattened(), REGRESSION_LEN, min_divisor, out);
        });
    }
    let classes = trainer.outputs();
    if let tasks @ [_, ..] = dataset.tasks() {
        let counts = TaskCounts::new(tasks, bins.1);
        let score = |rows: &[u32]| {
            let probabilities = predict(trainer, parameters, dataset, rows, normalisation)?;
            let labels = dataset.task_labels(rows);
            let records = probabilities.chunks(classes).zip(labels.chunks(tasks.len()));
            let scores = records.map(|(row, labels)| score_tasks(tasks, row, labels, bins.1));
            Ok(scores.map(|scores| counts.record_entries(&scores)).collect())
        };
        let sum = Accumulator::new(counts.vector_len(), Bound::new(counts.record_norm()));
        return sum_scored_units(sum, units, 1, score, |records: &[Vec<_>], out| {
            let weight = 1.0 / divisor(records.len(), min_divisor);
            records.iter().flatten().for_each(|(at, value)| out.add(*at, weight * value));
        });
    }
    let score = |rows: &[u32]| {
        let probabilities = predict(trainer, parameters, dataset, rows, normalisation)?;
        let records = probabilities.chunks(classes).zip(dataset.labels(rows));
        Ok(records.map(|(row, label)| coordinate_and_loss(row, label, bins)).collect())
    };
    sum_counts(bins.1, units, min_divisor, score)
}

/// Sums two counts for each of `bins` bins, and the loss. `score` returns each row's index of a count and its loss between
/// 0 and 1, or `None` for a row that adds nothing.
pub(super) fn sum_counts(
    bins: usize,
    units: &[&[u32]],
    min_divisor: Option<f64>,
    score: impl FnMut(&[u32]) -> Result<Vec<Option<(usize, f64)>>, TrainerError>,
) -> Result<BoundedSum, TrainerError> {
    let loss_index = bins * 2;
    let sum = Accumulator::new(loss_index + 1, Bound::new(RECORD_NORM));
    sum_scored_units(sum, units, 1, score, |records: &[Option<_>], out| {
        let weight = 1.0 / divisor(records.len(), min_divisor);
        for (coordinate, loss) in records.iter().flatten() {
            out.add(*coordinate, weight);
            out.add(loss_index, weight * loss);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::built_in::BuiltInTrainer;
    use crate::scoring::evaluation::evaluate;
    use crate::trainer::TokenLosses;
    use rand_chacha::ChaCha20Rng;
    use rand_core::{RngCore as _, SeedableRng as _};
    use tributary_job::ParameterLayout;
    use tributary_job::evaluation::{Quality, SumProperties};
    use tributary_job::family;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};

    fn table(persons: bool) -> Dataset {
        let feature = FeatureSpec::numeric("a", -1.0, 1.0, Transform::Identity);
        let mut spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![feature]);
        if persons {
            spec.person_column = Some("who".into());
            spec.max_records_per_person = Some(50);
        }
        let mut text = String::from("a,who,y\n");
        for i in 0..300_i32 {
            let a = f64::from((i * 37) % 200 - 100) / 100.0;
            let label = i32::from(a + f64::from(i % 7 - 3) / 10.0 > 0.0);
            text += &format!("{a},{},{label}\n", i / 10);
        }
        Dataset::read_csv(text.as_bytes(), &spec).unwrap()
    }

    fn model() -> (BuiltInTrainer, Vec<f32>) {
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
        let mut parameters = ParameterLayout::from_model(&model, 1, 1).initial_parameters(1);
        parameters[0] = 3.0;
        (BuiltInTrainer::new(&model, 1, 1), parameters)
    }

    /// Without noise, the sum gives the same metrics as a direct evaluation of the pooled records.
    #[test]
    fn noiseless_sum_matches_direct_evaluation() {
        let (data, (mut trainer, parameters)) = (table(false), model());
        let normalisation = Normalisation::identity(1);
        let rows: Vec<u32> = (0..300).collect();
        let units: Vec<&[u32]> = rows.chunks(1).collect();
        let direct = evaluate(&mut trainer, &parameters, &data, &rows, &normalisation).unwrap();
        for bins in [(Bins::Probability, 100), (Bins::LogOdds, 1000)] {
            let sum =
                contribution(&mut trainer, &parameters, &data, &units, &normalisation, bins, None)
                    .map(|sum| sum.into_values())
                    .unwrap();
            let found =
                Quality::from_sum(&sum, &SumProperties { bins: bins.0, sigma: 0.0, weight: 1.0 })
                    .unwrap();
            assert!((found.records - 300.0).abs() < 1e-6);
            assert!((found.accuracy.unwrap() - direct.accuracy.unwrap()).abs() < 1e-6);
            assert!((found.log_loss - direct.log_loss.unwrap()).abs() < 1e-6);
            assert!((found.auc.unwrap() - direct.auc.unwrap()).abs() < 0.01);
        }
    }

    #[test]
    fn an_unlisted_label_adds_one_wrong_prediction() {
        let score =
            |label| coordinate_and_loss(&[0.5, 0.25, 0.125, 0.125], label, (Bins::Confidence, 10));
        assert_eq!(score(4321.0).unwrap(), score(1.0).unwrap());
    }

    fn add_clipped(unit_vector: &[f64], total: &mut [f64]) {
        let mut unit = Accumulator::new(total.len(), Bound::new(RECORD_NORM));
        unit.add(|out| out.add_all(unit_vector));
        total.iter_mut().zip(unit.finish().values()).for_each(|(sum, value)| *sum += value);
    }

    #[test]
    fn unit_contribution_is_bounded_by_record_norm() {
        let bins = (Bins::LogOdds, 40);
        let (data, (mut trainer, parameters)) = (table(true), model());
        let normalisation = Normalisation::identity(1);
        let persons = data.persons().unwrap();
        for person in 0..persons.len() as u32 {
            let unit = [persons.rows_of(person)];
            let mut contribution_of = |min_divisor| {
                contribution(
                    &mut trainer,
                    &parameters,
                    &data,
                    &unit,
                    &normalisation,
                    bins,
                    min_divisor,
                )
                .map(|sum| sum.into_values())
                .unwrap()
            };
            let (sum, mean) = (contribution_of(None), contribution_of(Some(1.0)));
            let l2_norm = |sum: &[f64]| sum.iter().map(|v| v * v).sum::<f64>().sqrt();
            let found = l2_norm(&sum);
            assert!(found <= RECORD_NORM && found > 0.99 * RECORD_NORM, "{found}");
            assert!(l2_norm(&mean) < found && (mean[..80].iter().sum::<f64>() - 1.0).abs() < 1e-6);
        }
        let broken = vec![f32::NAN; parameters.len()];
        let units: [&[u32]; 2] = [&[1], &[2]];
        let sum = contribution(&mut trainer, &broken, &data, &units, &normalisation, bins, None)
            .map(|sum| sum.into_values())
            .unwrap();
        assert!(sum.iter().all(|v| *v == 0.0));
    }

    /// Estimates the root-mean-square error of the measured accuracy at a noise multiplier of 8. People whose records
    /// have similar predictions are classified correctly more often than other people, but clipping reduces their
    /// weight.
    #[test]
    fn per_person_averaging_beats_clipping_only_on_large_holdouts() {
        const BIN_COUNT: usize = 40;
        const RECORDS: usize = 8;
        let (mut clipped, mut averaged) =
            (vec![0.0; 2 * BIN_COUNT + 1], vec![0.0; 2 * BIN_COUNT + 1]);
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let mut uniform = || f64::from(rng.next_u32()) / 4_294_967_296.0;
        let persons = 4000;
        for _ in 0..persons {
            // A person's logits are uniform in an interval of width `spread` around `middle`.
            let (middle, spread) = (8.0 * uniform() - 4.0, 3.0 * uniform());
            let mut unit_vector = vec![0.0; 2 * BIN_COUNT + 1];
            for _ in 0..RECORDS {
                let logit = middle + spread * (uniform() - 0.5);
                let p = 1.0 / (1.0 + (-logit).exp());
                let label = if uniform() < p { 1.0 } else { 0.0 };
                let (bin, loss) =
                    coordinate_and_loss(&[p as f32], label, (Bins::Probability, BIN_COUNT))
                        .unwrap();
                unit_vector[bin] += 1.0;
                unit_vector[2 * BIN_COUNT] += loss;
            }
            add_clipped(&unit_vector, &mut clipped);
            averaged.iter_mut().zip(&unit_vector).for_each(|(sum, v)| *sum += v / RECORDS as f64);
        }
        // Returns the weighted counts of correct predictions and of all predictions.
        let correct = |sum: &[f64]| {
            let (negative, positive) = sum[..2 * BIN_COUNT].split_at(BIN_COUNT);
            let correct =
                negative[..BIN_COUNT / 2].iter().chain(&positive[BIN_COUNT / 2..]).sum::<f64>();
            (correct, sum[..2 * BIN_COUNT].iter().sum::<f64>())
        };
        let accuracy = |sum: &[f64]| correct(sum).0 / correct(sum).1;
        let truth = accuracy(&averaged);
        // Returns the accuracy's root-mean-square error with `held_out` persons. The noise term is a first-order
        // approximation: correct and incorrect predictions have `BIN_COUNT` noisy counts each.
        let error = |sum: &[f64], held_out: f64| {
            let (bias, units) =
                (accuracy(sum) - truth, correct(sum).1 / f64::from(persons) * held_out);
            let variance_factor =
                BIN_COUNT as f64 * (truth * truth + (1.0 - truth) * (1.0 - truth));
            (bias * bias + variance_factor * (8.0 * RECORD_NORM / units).powi(2)).sqrt()
        };
        assert!(error(&clipped, 500.0) < 0.6 * error(&averaged, 500.0));
        assert!(error(&clipped, 10_000.0) > 2.0 * error(&averaged, 10_000.0));
    }

    /// Agencies with other software versions must contribute compatible values to the same sum.
    #[test]
    fn clipped_weight_of_a_multi_record_unit_is_stable() {
        let clipped_count = |unit_vector: [f64; 5]| {
            let mut total = [0.0; 5];
            add_clipped(&unit_vector, &mut total);
            total[..4].iter().sum::<f64>()
        };
        // Each vector has four counts and a loss. Clipping scales their norms, 4 and 2, to `RECORD_NORM` = sqrt(2).
        let (same_bin, distinct_bins) = ([4.0, 0.0, 0.0, 0.0, 0.0], [1.0, 1.0, 1.0, 1.0, 0.0]);
        assert!((clipped_count(same_bin) - 2.0_f64.sqrt()).abs() < 1e-6);
        assert!((clipped_count(distinct_bins) - 8.0_f64.sqrt()).abs() < 1e-6);
    }

    /// A model that predicts values of its own row reuses the language models' format: its predicted values count as
    /// incorrect tokens, with their squared error as the loss. A total squared error of 2 over four values adds
    /// `2 / 4 / LOSS_CAP` = 0.0625.
    #[test]
    fn numeric_record_adds_a_count_and_its_mean_squared_error() {
        let contribution_of =
            |nats| window_contribution(&TokenLosses { nats, tokens: 4, correct: 0 }, 4);
        assert_eq!(
            [contribution_of(2.0), contribution_of(1e9), contribution_of(f64::NAN)],
            [[1.0, 0.0, 0.0625], [1.0, 0.0, 1.0], [0.0; 3]]
        );
        let source = SumProperties { bins: Bins::Numbers, sigma: 0.0, weight: 1.0 };
        let sum: Vec<f64> =
            contribution_of(2.0).iter().zip(contribution_of(6.0)).map(|(a, b)| a + b).collect();
        let quality = Quality::from_sum(&sum, &source).unwrap();
        assert_eq!((quality.records, quality.log_loss, quality.accuracy), (2.0, 1.0, None));
    }

    #[test]
    fn window_contribution_is_scaled_by_length_and_loss_is_capped() {
        let contribution_of =
            |nats, tokens, correct| window_contribution(&TokenLosses { nats, tokens, correct }, 8);
        // Six of eight tokens are incorrect, and the mean loss of 2 nats is a quarter of `LOSS_CAP`.
        assert_eq!(contribution_of(16.0, 8, 2), [0.75, 0.25, 0.25]);
        // Half a window has half the weight, and the loss is capped.
        assert_eq!(contribution_of(4.0, 4, 4), [0.0, 0.5, 0.0625]);
        assert_eq!(contribution_of(1e9, 8, 0), [1.0, 0.0, 1.0]);
        assert_eq!(contribution_of(f64::NAN, 8, 0), [0.0; 3]);
        for window in
            [contribution_of(1e9, 8, 0), contribution_of(1e9, 8, 8), contribution_of(1e9, 99, 99)]
        {
            assert!(window.iter().map(|v| v * v).sum::<f64>().sqrt() <= RECORD_NORM);
        }
    }
}
