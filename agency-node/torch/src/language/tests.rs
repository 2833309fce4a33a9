//! Tests of decoders: comparison with a loop over privacy units, and independence of records.

use tributary_data::PADDING;
use tributary_job::family::{Decoder, Family as _, NormKind};
use tributary_training::{Batch, ClippedSum, Rows, Trainer, TrainerError};

use super::{LanguageTrainer, reference};

/// The number of tokens in a window: a context of 8 tokens, and the next token.
const INPUTS: usize = 9;
const VOCABULARY_SIZE: usize = 11;

fn model(norm: NormKind, microbatch: u32) -> Decoder {
    Decoder { layers: 2, width: 8, heads: 2, hidden: 12, norm, rotary_base: 1e4, microbatch }
}

/// Returns `count` padded windows, whose lengths cycle from `INPUTS` down to 3 tokens.
fn rows(count: usize) -> Vec<f32> {
    let mut out = Vec::new();
    for row in 0..count {
        let length = INPUTS - row % (INPUTS - 2);
        let token = |i: usize| ((row * 31 + i * i * 7 + i) % VOCABULARY_SIZE) as f32;
        out.extend((0..INPUTS).map(|i| if i < length { token(i) } else { PADDING }));
    }
    out
}

fn batch<'a>(values: &'a [f32], labels: &'a [f32], units: Option<&'a [u32]>) -> Batch<'a> {
    let rows = Rows::new(values, INPUTS).unwrap();
    let labels = &labels[..rows.len()];
    match units {
        None => Batch::new(rows, labels).unwrap(),
        Some(units) => Batch::with_units(rows, labels, units).unwrap(),
    }
}

fn norm(values: &[f64]) -> f64 {
    values.iter().map(|v| v * v).sum::<f64>().sqrt()
}

fn initial_parameters(model: &Decoder) -> Vec<f32> {
    model.layout(INPUTS, VOCABULARY_SIZE).initial_parameters(5)
}

#[test]
fn clipped_sums_equal_a_loop_over_units() {
    let (values, labels) = (rows(12), [0.0; 12]);
    for kind in [NormKind::Rms, NormKind::Layer] {
        let model = model(kind, 4);
        let parameters = initial_parameters(&model);
        let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
        for units in [&[1u32; 12][..], &[3, 1, 5, 2, 1]] {
            let mut gradients = Vec::new();
            let mut start = 0;
            for length in units {
                let part = &values[start * INPUTS..(start + *length as usize) * INPUTS];
                start += *length as usize;
                let part = batch(part, &labels, None);
                gradients.push(trainer.gradient_sum(&parameters, &part).unwrap());
            }
            let mut norms: Vec<f64> = gradients.iter().map(|g| norm(g)).collect();
            norms.sort_by(f64::total_cmp);
            for clip in [norms[0] / 2.0, norms[norms.len() / 2], 2.0 * norms[norms.len() - 1]] {
                let mut expected = vec![0.0; parameters.len()];
                for gradient in &gradients {
                    let factor = (clip / norm(gradient)).min(1.0);
                    expected.iter_mut().zip(gradient).for_each(|(w, g)| *w += factor * g);
                }
                let persons = units.iter().any(|n| *n > 1).then_some(units);
                let part = batch(&values, &labels, persons);
                let found = trainer.clipped_gradient_sum(&parameters, &part, clip).unwrap();
                let difference: Vec<f64> =
                    found.sum.iter().zip(&expected).map(|(a, b)| a - b).collect();
                let error = norm(&difference) / norm(&expected);
                // Per-window clipping leaves a margin for rounding errors, of a few parts in a thousand.
                let tolerance = if persons.is_some() { 1e-6 } else { 0.02 };
                assert!(error < tolerance, "{kind:?} {clip} {persons:?}: {error}");
                assert_eq!(found.non_finite, 0);
                let certainly_unclipped = norms.iter().filter(|n| **n * 1.02 < clip).count();
                let certainly_clipped = norms.iter().filter(|n| **n > clip).count();
                assert!(
                    (certainly_unclipped..=units.len() - certainly_clipped)
                        .contains(&found.unclipped),
                    "{found:?}"
                );
            }
        }
    }
}

#[test]
fn no_window_moves_a_sum_by_more_than_the_clip_norm() {
    let model = model(NormKind::Rms, 4);
    let parameters = initial_parameters(&model);
    let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
    let (values, labels) = (rows(14), [0.0; 14]);
    let clip = 0.05;
    for units in [None, Some(2u32)] {
        let rows_per_unit = units.map_or(1, |n| n as usize);
        let lengths = vec![rows_per_unit as u32; 14 / rows_per_unit];
        let mut sum = |values: &[f32]| {
            let lengths = &lengths[..values.len() / INPUTS / rows_per_unit];
            let part = batch(values, &labels, units.map(|_| lengths));
            trainer.clipped_gradient_sum(&parameters, &part, clip).unwrap().sum
        };
        let full_sum = sum(&values);
        for left_out in 0..14 / rows_per_unit {
            let size = rows_per_unit * INPUTS;
            let rest = [&values[..left_out * size], &values[(left_out + 1) * size..]].concat();
            let change: Vec<f64> = full_sum.iter().zip(sum(&rest)).map(|(a, b)| a - b).collect();
            let change = norm(&change);
            assert!(change <= clip * (1.0 + 1e-12) && change > 0.5 * clip, "{change}");
        }
    }
}

#[test]
fn invalid_window_zeroes_its_whole_privacy_unit() {
    let model = model(NormKind::Rms, 3);
    let parameters = initial_parameters(&model);
    let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
    let (mut values, labels) = (rows(6), [0.0; 6]);
    for (row, bad) in [(1, f32::NAN), (4, VOCABULARY_SIZE as f32)] {
        values[row * INPUTS + 2] = bad;
    }
    let good: Vec<f32> = [0usize, 2, 3, 5]
        .iter()
        .flat_map(|row| values[row * INPUTS..(row + 1) * INPUTS].to_vec())
        .collect();
    let found = trainer.clipped_gradient_sum(&parameters, &batch(&values, &labels, None), 0.1);
    let expected = trainer.clipped_gradient_sum(&parameters, &batch(&good, &labels, None), 0.1);
    let (found, expected) = (found.unwrap(), expected.unwrap());
    assert_eq!(found.non_finite, 2);
    let difference: Vec<f64> = found.sum.iter().zip(&expected.sum).map(|(a, b)| a - b).collect();
    assert!(norm(&difference) < 1e-12);
    let persons = batch(&values, &labels, Some(&[2, 2, 2]));
    let found = trainer.clipped_gradient_sum(&parameters, &persons, 0.1).unwrap();
    assert_eq!(found.non_finite, 2);
    // Only the second of the three persons has no invalid window, so the sum is within one clip norm.
    assert!(norm(&found.sum) <= 0.1);
    let refused = trainer.gradient_sum(&parameters, &batch(&values, &labels, None));
    assert_eq!(refused, Err(TrainerError::NonFinite));
    // A diverged model, with a NaN parameter, contributes only zeros.
    let mut broken = parameters.clone();
    broken[3] = f32::NAN;
    for units in [None, Some(&[2u32, 2][..])] {
        let part = batch(&good, &labels, units);
        let found = trainer.clipped_gradient_sum(&broken, &part, 0.1).unwrap();
        assert!(found.sum.iter().all(|v| *v == 0.0));
        assert_eq!(found.non_finite, if units.is_some() { 2 } else { 4 });
    }
    // A batch without windows gives a full-length zero vector.
    let empty_sum =
        trainer.clipped_gradient_sum(&parameters, &batch(&[], &labels, None), 0.1).unwrap();
    assert_eq!(empty_sum, ClippedSum::zeros(parameters.len()));
}

#[test]
fn person_gradient_is_bitwise_independent_of_other_persons() {
    let model = model(NormKind::Layer, 2);
    let parameters = initial_parameters(&model);
    let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
    let (values, labels) = (rows(6), [0.0; 6]);
    let mut sum = |values: &[f32], units: &[u32]| {
        trainer
            .clipped_gradient_sum(&parameters, &batch(values, &labels, Some(units)), 1e3)
            .unwrap()
            .sum
    };
    let (first, second) = values.split_at(3 * INPUTS);
    let (a, b, both) = (sum(first, &[3]), sum(second, &[3]), sum(&values, &[3, 3]));
    assert!(a.iter().zip(&b).zip(&both).all(|((a, b), both)| (a + b).to_bits() == both.to_bits()));
}

#[test]
fn loss_starts_at_that_of_a_uniform_guess_and_falls_with_training() {
    let model = model(NormKind::Rms, 4);
    let mut parameters = initial_parameters(&model);
    let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
    let (values, labels) = (rows(10), [0.0; 10]);
    let measure = |trainer: &mut LanguageTrainer, parameters: &[f32]| {
        trainer.token_losses(parameters, Rows::new(&values, INPUTS).unwrap()).unwrap()
    };
    // The first token of each of the 10 windows is not predicted.
    let tokens = values.iter().filter(|v| **v != PADDING).count() as u64 - 10;
    let before = measure(&mut trainer, &parameters);
    assert_eq!(before.tokens, tokens);
    let mean = before.nats / before.tokens as f64;
    assert!((mean - (VOCABULARY_SIZE as f64).ln()).abs() < 0.3, "{mean}");
    // Train by plain gradient descent.
    for _ in 0..150 {
        let gradient = trainer.gradient_sum(&parameters, &batch(&values, &labels, None)).unwrap();
        parameters.iter_mut().zip(&gradient).for_each(|(p, g)| *p -= 0.1 * *g as f32);
    }
    let after = measure(&mut trainer, &parameters);
    assert!(after.nats < 0.5 * before.nats && after.correct > before.correct, "{after:?}");
    assert!(trainer.predict(&parameters, Rows::new(&values, INPUTS).unwrap()).is_err());
}

#[test]
fn gradient_matches_finite_differences() {
    let model = model(NormKind::Layer, 4);
    let parameters = initial_parameters(&model);
    let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
    let (values, labels) = (rows(3), [0.0; 3]);
    let gradient = trainer.gradient_sum(&parameters, &batch(&values, &labels, None)).unwrap();
    // The training loss is the sum of the tokens' losses divided by the context length.
    let mut loss = |index: usize, delta: f32| {
        let mut perturbed = parameters.clone();
        perturbed[index] += delta;
        trainer.token_losses(&perturbed, Rows::new(&values, INPUTS).unwrap()).unwrap().nats
            / (INPUTS - 1) as f64
    };
    for index in (0..parameters.len()).step_by(parameters.len() / 17) {
        let difference = (loss(index, 1e-2) - loss(index, -1e-2)) / 2e-2;
        assert!(
            (difference - gradient[index]).abs() < 2e-3 + 0.02 * gradient[index].abs(),
            "{index}"
        );
    }
}

#[test]
fn wrong_parameter_length_row_width_or_clip_norm_is_refused() {
    let model = model(NormKind::Rms, 4);
    let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
    let (values, labels) = (rows(2), [0.0; 2]);
    let part = batch(&values, &labels, None);
    let short = trainer.clipped_gradient_sum(&[0.0; 3], &part, 1.0).unwrap_err();
    assert!(matches!(short, TrainerError::ParameterLength { .. }));
    let parameters = initial_parameters(&model);
    let wrong_width = Batch::new(Rows::new(&values[..14], 7).unwrap(), &labels).unwrap();
    let wrong_width = trainer.clipped_gradient_sum(&parameters, &wrong_width, 1.0).unwrap_err();
    assert!(matches!(wrong_width, TrainerError::FeatureWidth { expected: INPUTS, found: 7 }));
    let clip = trainer.clipped_gradient_sum(&parameters, &part, f64::NAN).unwrap_err();
    assert!(matches!(clip, TrainerError::ClipNorm { .. }));
}

#[test]
fn logits_match_the_reference_implementation() {
    let labels = [0.0; 3];
    for kind in [NormKind::Rms, NormKind::Layer] {
        let model = model(kind, 2);
        let layout = model.layout(INPUTS, VOCABULARY_SIZE);
        // Scale and perturb the parameters so that every layer, including normalisation, affects the logits.
        let parameters: Vec<f32> = layout
            .initial_parameters(9)
            .iter()
            .enumerate()
            .map(|(i, v)| v * 2.0 + 0.1 * (i as f32).sin())
            .collect();
        let oracle = reference::Reference {
            layout: &layout,
            parameters: &parameters,
            layers: 2,
            width: 8,
            heads: 2,
            rotary_base: 1e4,
        };
        let values = rows(3);
        let part = batch(&values, &labels, None);
        let mut trainer = LanguageTrainer::new(&model, INPUTS, VOCABULARY_SIZE).unwrap();
        let found = trainer.logits(&parameters, part.rows()).unwrap();
        let context = INPUTS - 1;
        for (row, window) in values.chunks(INPUTS).enumerate() {
            let text = window[..context].iter().take_while(|v| **v != PADDING);
            let tokens: Vec<usize> = text.map(|v| *v as usize).collect();
            let expected = oracle.logits(&tokens);
            for (t, expected) in expected.iter().enumerate() {
                let start = (row * context + t) * VOCABULARY_SIZE;
                for (a, b) in found[start..start + VOCABULARY_SIZE].iter().zip(expected) {
                    assert!((f64::from(*a) - b).abs() < 1e-4, "{kind:?} {row} {t}: {a} {b}");
                }
            }
        }
    }
}
