//! Tests of text classifiers: adapters on a synthetic base model, incompatible base models, and encoders in which all
//! parameters are trained.

use std::collections::HashMap;
use std::num::NonZeroUsize;

use safetensors::Dtype;
use safetensors::tensor::TensorView;
use tch::Kind;
use tributary_data::assets::file_sha256;
use tributary_data::{Assets, Dataset, PADDING};
use tributary_job::Normalisation;
use tributary_job::evaluation::{Bins, Quality, SumProperties};
use tributary_job::family::{self, EncoderKind, Family as _, LoraSpec, LoraTarget};
use tributary_job::spec::{DataSpec, LabelSpec, TextSpec, TokenizerSpec};
use tributary_training::built_in::text_trainer;
use tributary_training::scoring::quality;
use tributary_training::{Batch, MICROBATCH, Rows, Trainer, evaluate};

use super::ClassifierTrainer;
use crate::private::Parameters;
use crate::private::encoder::{Encoder, EncoderOptions};

const CONTEXT: usize = 6;
const VOCABULARY_SIZE: usize = 13;

/// Writes a synthetic base model into `folder` and returns a model specification that refers to it. `change` may modify
/// each tensor's shape and values, and omits the tensor by returning `false`.
fn write_base(
    folder: &std::path::Path,
    change: impl Fn(&str, &mut Vec<usize>, &mut Vec<f32>) -> bool,
) -> family::Encoder {
    write_base_with_sizes(folder, [8, 2, 12], change)
}

/// Like `write_base`, with the given embedding width, attention head count and feed-forward width.
fn write_base_with_sizes(
    folder: &std::path::Path,
    [width, heads, hidden]: [u32; 3],
    change: impl Fn(&str, &mut Vec<usize>, &mut Vec<f32>) -> bool,
) -> family::Encoder {
    let mut p = Parameters::new(Kind::Float, 4);
    let [w, h, inner] = [width, heads, hidden].map(i64::from);
    let options = EncoderOptions {
        kind: EncoderKind::Bert,
        tokens: 13,
        positions: 7,
        layers: 2,
        width: w,
        heads: h,
        hidden: inner,
    };
    Encoder::new(&mut p, options).unwrap();
    let mut tensors = Vec::new();
    for (_, name, value) in p.all() {
        let mut shape: Vec<usize> = value.size().iter().map(|n| *n as usize).collect();
        let mut values = crate::tensors::to_f32(value).unwrap();
        if change(name, &mut shape, &mut values) {
            let bytes: Vec<u8> = values.iter().flat_map(|v| v.to_le_bytes()).collect();
            tensors.push((format!("bert.{name}"), shape, bytes));
        }
    }
    let views: HashMap<_, _> = tensors
        .iter()
        .map(|(name, shape, bytes)| {
            (name.as_str(), TensorView::new(Dtype::F32, shape.clone(), bytes).unwrap())
        })
        .collect();
    let path = folder.join("base.safetensors");
    std::fs::write(&path, safetensors::serialize(views, None).unwrap()).unwrap();
    family::Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base: Some(file_sha256(&path).unwrap()),
        layers: 2,
        width,
        heads,
        hidden,
        vocabulary: 13,
        positions: 7,
        lora: Some(LoraSpec {
            rank: 2,
            alpha: 4.0,
            targets: vec![LoraTarget::Query, LoraTarget::Down],
            layers: None,
        }),
        masking: None,
        pairs: false,
        embedding_norm: None,
        pooling: family::Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch: 4,
    }
}

/// Returns `count` padded texts of arbitrary tokens, whose lengths cycle from `CONTEXT` down to 1.
fn rows(count: usize) -> Vec<f32> {
    let token = |row: usize, i: usize| {
        if i < CONTEXT - row % CONTEXT {
            ((row * 31 + i * i * 7 + i) % VOCABULARY_SIZE) as f32
        } else {
            PADDING
        }
    };
    (0..count).flat_map(|row| (0..CONTEXT).map(move |i| token(row, i))).collect()
}

#[test]
fn a_scaled_head_trains_and_predicts_as_in_the_built_in_trainer() {
    let folder = tempfile::tempdir().unwrap();
    let mut model = write_base(folder.path(), |_, _, _| true);
    model.lora.iter_mut().for_each(|lora| lora.layers = Some(0));
    model.embedding_norm = Some(9.0);
    let (assets, values) = (Assets::new(folder.path()), rows(6));
    let mut trainer = ClassifierTrainer::new(&model, CONTEXT, 1, &assets).unwrap();
    let mut built_in = text_trainer(&model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
    let head: Vec<f32> = (0..trainer.dimension()).map(|at| 0.1 * (at as f32).sin()).collect();
    let view = || Rows::new(&values, CONTEXT).unwrap();
    let mean = (0..model.width).map(|at| (at as f32).cos()).collect();
    let centre = tributary_job::Centre { mean, scale: 2.0 };
    let batch =
        Batch::new(view(), &[0.0, 1.0, 1.0, 0.0, 0.0, 1.0]).unwrap().with_centre(Some(&centre));
    let found = trainer.clipped_gradient_sum(&head, &batch, 1.0).unwrap().sum;
    let expected = built_in.clipped_gradient_sum(&head, &batch, 1.0).unwrap().sum;
    assert!(
        found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-4),
        "{found:?} {expected:?}"
    );
    let (found, expected) =
        (trainer.token_states(view()).unwrap(), built_in.token_states(view()).unwrap());
    assert_eq!(found.len(), expected.len());
    assert!(found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-4));
    // A prediction does not use the centre of the call before it.
    let (found, expected) =
        (trainer.predict(&head, view()).unwrap(), built_in.predict(&head, view()).unwrap());
    assert!(
        found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-4),
        "{found:?} {expected:?}"
    );
}

#[test]
fn adapters_learn_and_are_clipped_by_text_and_by_person() {
    let folder = tempfile::tempdir().unwrap();
    let model = write_base(folder.path(), |_, _, _| true);
    let assets = Assets::new(folder.path());
    let mut trainer = ClassifierTrainer::new(&model, CONTEXT, 1, &assets).unwrap();
    let layout = model.layout(CONTEXT, 1);
    assert_eq!(trainer.dimension(), layout.total());
    assert_eq!(model.parameters(CONTEXT as u64, 1), Some(layout.total() as u64));
    // The task is to distinguish long texts from short ones.
    let labels: Vec<f32> = (0..12).map(|row| f32::from(u8::from(row % CONTEXT < 3))).collect();
    let values = rows(12);
    let view = || Rows::new(&values, CONTEXT).unwrap();
    let batch = Batch::new(view(), &labels).unwrap();
    let mut parameters = layout.initial_parameters(2);
    let before = trainer.predict(&parameters, view()).unwrap();
    assert!(before.iter().all(|p| *p == 0.5), "the classification head is initialised to zero");
    let mut early_parameters = parameters.clone();
    for step in 0..600 {
        let gradient = trainer.gradient_sum(&parameters, &batch).unwrap();
        parameters.iter_mut().zip(&gradient).for_each(|(p, g)| *p -= 0.03 * *g as f32);
        if step == 30 {
            early_parameters.clone_from(&parameters);
        }
    }
    let after = trainer.predict(&parameters, view()).unwrap();
    let correct = after.iter().zip(&labels).filter(|(p, y)| (**p > 0.5) == (**y > 0.5)).count();
    assert!(correct >= 10, "{after:?}");
    // At the parameters from early in training, compare the trainer's clipped sum with a sum of gradients that the test
    // clips itself, per text and per person.
    let learned = std::mem::replace(&mut parameters, early_parameters);
    let clip = 0.05;
    let norm = |g: &[f64]| g.iter().map(|v| v * v).sum::<f64>().sqrt();
    // `units` lists the number of consecutive texts in each privacy unit.
    for units in [vec![1u32; 12], vec![3, 1, 5, 2, 1]] {
        let (mut expected, mut start) = (vec![0.0; layout.total()], 0);
        for length in &units {
            let end = start + *length as usize;
            let part = Rows::new(&values[start * CONTEXT..end * CONTEXT], CONTEXT).unwrap();
            let part = Batch::new(part, &labels[start..end]).unwrap();
            let gradient = trainer.gradient_sum(&parameters, &part).unwrap();
            let factor = (clip / norm(&gradient)).min(1.0);
            expected.iter_mut().zip(&gradient).for_each(|(w, g)| *w += factor * g);
            start = end;
        }
        let groups_by_person = units.iter().any(|n| *n > 1);
        let batch = if groups_by_person {
            Batch::with_units(view(), &labels, &units).unwrap()
        } else {
            batch
        };
        let found = trainer.clipped_gradient_sum(&parameters, &batch, clip).unwrap();
        let difference: Vec<f64> = found.sum.iter().zip(&expected).map(|(a, b)| a - b).collect();
        assert!(
            norm(&difference) < 0.02 * norm(&expected),
            "{units:?}: {}",
            norm(&difference) / norm(&expected)
        );
    }
    // A second trainer shares the loaded base model.
    let mut again = ClassifierTrainer::new(&model, CONTEXT, 1, &assets).unwrap();
    assert_eq!(again.predict(&learned, view()).unwrap(), after);
}

#[test]
fn last_block_adapter_gradients_match_the_fully_adapted_model() {
    let folder = tempfile::tempdir().unwrap();
    let all_blocks_model = write_base(folder.path(), |_, _, _| true);
    let mut last_block_model = all_blocks_model.clone();
    last_block_model.lora.as_mut().unwrap().layers = Some(1);
    let assets = Assets::new(folder.path());
    let mut all_blocks_trainer =
        ClassifierTrainer::new(&all_blocks_model, CONTEXT, 1, &assets).unwrap();
    let mut last_block_trainer =
        ClassifierTrainer::new(&last_block_model, CONTEXT, 1, &assets).unwrap();
    // The first block's adapters keep their initial values, at which they have no effect. All other parameters are
    // perturbed.
    let layout = all_blocks_model.layout(CONTEXT, 1);
    let first_block_parameters = layout.total() - last_block_trainer.dimension();
    // An adapter has `rank * (inputs + outputs)` parameters. The query layer maps 8 values to 8, and the down
    // projection 12 to 8.
    assert_eq!(first_block_parameters, 2 * (8 + 8) + 2 * (12 + 8));
    let mut parameters = layout.initial_parameters(2);
    for (i, value) in parameters.iter_mut().enumerate().skip(first_block_parameters) {
        *value += 0.3 * ((i * 37 % 19) as f32 / 9.0 - 1.0);
    }
    let (values, labels) = (rows(9), [0.0, 1.0, 1.0, 0.0, 1.0, 0.0, 0.0, 1.0, 1.0]);
    let batch = || Batch::new(Rows::new(&values, CONTEXT).unwrap(), &labels).unwrap();
    let expected = all_blocks_trainer.gradient_sum(&parameters, &batch()).unwrap();
    let found =
        last_block_trainer.gradient_sum(&parameters[first_block_parameters..], &batch()).unwrap();
    let max_magnitude = expected.iter().fold(0.0f64, |max, v| max.max(v.abs()));
    assert!(max_magnitude > 0.1 && expected[first_block_parameters..].iter().all(|v| *v != 0.0));
    for (expected, found) in expected[first_block_parameters..].iter().zip(&found) {
        assert!((expected - found).abs() < 1e-5 * max_magnitude, "{expected} {found}");
    }
    // The result is the same whether the frozen block's outputs come from a cache that another trainer filled
    // (`other`), or are recomputed after the cache was freed (`fresh`).
    let clipped = last_block_trainer
        .clipped_gradient_sum(&parameters[first_block_parameters..], &batch(), 0.1)
        .unwrap();
    let mut other = ClassifierTrainer::new(&last_block_model, CONTEXT, 1, &assets).unwrap();
    drop(last_block_trainer);
    assert_eq!(
        other.clipped_gradient_sum(&parameters[first_block_parameters..], &batch(), 0.1).unwrap(),
        clipped
    );
    drop(other);
    let mut fresh = ClassifierTrainer::new(&last_block_model, CONTEXT, 1, &assets).unwrap();
    assert_eq!(
        fresh.clipped_gradient_sum(&parameters[first_block_parameters..], &batch(), 0.1).unwrap(),
        clipped
    );
}

#[test]
fn the_cache_of_frozen_blocks_grows_only_while_writes_are_allowed() {
    let folder = tempfile::tempdir().unwrap();
    // No other test has a base model of these sizes, so no other test shares the cache.
    let mut model = write_base_with_sizes(folder.path(), [4, 2, 6], |_, _, _| true);
    model.lora.as_mut().unwrap().layers = Some(0);
    let assets = Assets::new(folder.path());
    let mut trainer = ClassifierTrainer::new(&model, CONTEXT, 1, &assets).unwrap();
    let parameters = model.layout(CONTEXT, 1).initial_parameters(2);
    crate::frozen_cache::tests::check_fill(&mut trainer, &parameters, &rows(4), CONTEXT);
}

/// An evaluation round's sum gives the same metrics as a direct evaluation.
#[test]
fn evaluation_sum_gives_the_metrics_of_a_direct_evaluation() {
    let folder = tempfile::tempdir().unwrap();
    let model = write_base(folder.path(), |_, _, _| true);
    let mut trainer =
        ClassifierTrainer::new(&model, CONTEXT, 1, &Assets::new(folder.path())).unwrap();
    let mut parameters = model.layout(CONTEXT, 1).initial_parameters(2);
    for (i, value) in parameters.iter_mut().enumerate() {
        *value += 0.4 * ((i * 37 % 19) as f32 / 9.0 - 1.0);
    }
    let mut spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new());
    let tokenizer = TokenizerSpec::Characters { characters: "abcdefghijkl".into() };
    spec.text = Some(TextSpec {
        column: "t".into(),
        context: CONTEXT as u32,
        tokenizer,
        masked: false,
        prompt: None,
        end: None,
        pair: None,
        conversation: None,
        tokenization: None,
        omit_first_separator: false,
        prefers_answer: false,
        prefix: None,
        pair_prefix: None,
    });
    let text = |i: usize| ["fade", "cab", "kill", "hedge", "a", "lag"][i % 6];
    let rows: String =
        (0..90).map(|i| format!("{}{},{}\n", text(i), text(i / 6), i % 5 / 3)).collect();
    let data = Dataset::read_csv(format!("t,y\n{rows}").as_bytes(), &spec).unwrap();
    let held_out: Vec<u32> = (0..90).filter(|row| data.is_held_out(*row, 0.5)).collect();
    assert!((20..70).contains(&held_out.len()), "{}", held_out.len());
    let (normalisation, units) =
        (Normalisation::identity(0), held_out.chunks(1).collect::<Vec<_>>());
    let sum = quality::contribution(
        &mut trainer,
        &parameters,
        &data,
        &units,
        &normalisation,
        (Bins::Probability, 50),
        None,
    )
    .map(|sum| sum.into_values())
    .unwrap();
    let found = Quality::from_sum(
        &sum,
        &SumProperties { bins: Bins::Probability, sigma: 0.0, weight: 1.0 },
    )
    .unwrap();
    let direct = evaluate(&mut trainer, &parameters, &data, &held_out, &normalisation).unwrap();
    assert!((found.records - held_out.len() as f64).abs() < 1e-6);
    assert!((found.accuracy.unwrap() - direct.accuracy.unwrap()).abs() < 1e-6);
    assert!((found.log_loss - direct.log_loss.unwrap()).abs() < 1e-5);
    assert!((found.auc.unwrap() - direct.auc.unwrap()).abs() < 0.03);
}

#[test]
fn multiclass_head_skips_invalid_rows_and_predicts_probabilities() {
    let folder = tempfile::tempdir().unwrap();
    let model = write_base(folder.path(), |_, _, _| true);
    let mut trainer =
        ClassifierTrainer::new(&model, CONTEXT, 3, &Assets::new(folder.path())).unwrap();
    let parameters = model.layout(CONTEXT, 3).initial_parameters(2);
    let (mut values, labels) = (rows(4), [0.0, 2.0, 1.0, 3.0]);
    values[CONTEXT] = f32::NAN;
    let view = Rows::new(&values, CONTEXT).unwrap();
    let found = trainer
        .clipped_gradient_sum(&parameters, &Batch::new(view, &labels).unwrap(), 1.0)
        .unwrap();
    assert_eq!(found.non_finite, 2, "one row has an invalid token, and another an invalid class");
    let probabilities = trainer.predict(&parameters, view).unwrap();
    assert_eq!(probabilities.len(), 12);
    assert!(probabilities.iter().all(|p| (p - 1.0 / 3.0).abs() < 1e-6));
}

#[test]
fn invalid_or_missing_base_model_is_refused_with_the_reason() {
    type Change<'a> = &'a dyn Fn(&str, &mut Vec<usize>, &mut Vec<f32>) -> bool;
    let error_message = |change: Change<'_>| {
        let folder = tempfile::tempdir().unwrap();
        let model = write_base(folder.path(), change);
        let assets = Assets::new(folder.path());
        ClassifierTrainer::new(&model, CONTEXT, 1, &assets).unwrap_err().to_string()
    };
    let dense = "encoder.layer.1.output.dense.weight";
    let missing = error_message(&|name, _, _| name != dense);
    assert!(missing.contains(&format!("has no tensor {dense}")), "{missing}");
    let shape = error_message(&|name, shape, _| {
        if name == dense {
            shape.reverse();
        }
        true
    });
    assert!(
        shape.contains(dense) && shape.contains("the job needs floats of shape [8, 12]"),
        "{shape}"
    );
    let non_finite = error_message(&|name, _, values| {
        if name == dense {
            values[3] = f32::INFINITY;
        }
        true
    });
    assert!(non_finite.contains("not finite"), "{non_finite}");
    let folder = tempfile::tempdir().unwrap();
    let model = write_base(folder.path(), |_, _, _| true);
    let no_assets = ClassifierTrainer::new(&model, CONTEXT, 1, &Assets::none()).unwrap_err();
    assert!(no_assets.to_string().contains("no folder of public files"), "{no_assets}");
    std::fs::write(folder.path().join("base.safetensors"), b"changed").unwrap();
    let hash_mismatch = ClassifierTrainer::new(&model, CONTEXT, 1, &Assets::new(folder.path()));
    assert!(hash_mismatch.unwrap_err().to_string().contains("into that folder"));
}

#[test]
fn an_encoder_without_a_base_model_trains_all_its_parameters() {
    let model = family::Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base: None,
        layers: 1,
        width: 8,
        heads: 2,
        hidden: 12,
        vocabulary: 13,
        positions: 7,
        lora: None,
        masking: None,
        pairs: false,
        embedding_norm: None,
        pooling: family::Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch: 4,
    };
    let layout = model.layout(CONTEXT, 3);
    let mut trainer = ClassifierTrainer::new(&model, CONTEXT, 3, &Assets::none()).unwrap();
    assert_eq!(trainer.dimension(), layout.total());
    // The class follows from which tokens a text has.
    let values: Vec<f32> = (0..12)
        .flat_map(|row| (0..CONTEXT).map(move |i| (row % 3 * 4 + (row + i) % 4) as f32))
        .collect();
    let labels: Vec<f32> = (0..12).map(|row| (row % 3) as f32).collect();
    let batch = Batch::new(Rows::new(&values, CONTEXT).unwrap(), &labels).unwrap();
    let mut parameters = layout.initial_parameters(2);
    for _ in 0..60 {
        let gradient = trainer.clipped_gradient_sum(&parameters, &batch, 1.0).unwrap();
        assert_eq!(gradient.non_finite, 0);
        parameters.iter_mut().zip(&gradient.sum).for_each(|(p, g)| *p -= 0.1 * *g as f32);
    }
    let probabilities = trainer.predict(&parameters, batch.rows()).unwrap();
    for (row, label) in probabilities.chunks(3).zip(&labels) {
        assert!(row[*label as usize] > 0.6, "{probabilities:?}");
    }
}

/// Compares with the plain Rust trainer, which is used when there is no CUDA device.
#[test]
fn rust_and_libtorch_adapter_trainers_agree() {
    use LoraTarget::{Down, Key, Output, Query, Up, Value};
    let threads = NonZeroUsize::new(3).unwrap();
    // Each case has the sizes for `write_base_with_sizes`, the number of logits, the number of final blocks with
    // adapters (`None` for all), and the layers that get adapters.
    let cases = [
        ([8, 2, 12], 1, None, vec![Query, Down]),
        ([32, 2, 48], 3, None, vec![Value, Query, Key, Output, Up, Down]),
        ([24, 3, 20], 2, Some(1), vec![Up, Key]),
        // In this case an attention head spans several SIMD registers, and may start in the middle of a register.
        ([40, 2, 20], 1, None, vec![Query, Value]),
        // Train only the classification head.
        ([24, 3, 20], 2, Some(0), vec![Query]),
    ];
    let cases = cases.into_iter().flat_map(|case| [(case.clone(), false), (case, true)]);
    // `cargo xtask test --all` runs the remaining cases.
    let step = if std::env::var_os("TRIBUTARY_ALL").is_some() { 1 } else { 3 };
    for ((sizes, outputs, layers, targets), has_own_pooling) in cases.step_by(step) {
        let folder = tempfile::tempdir().unwrap();
        let mut model = write_base_with_sizes(folder.path(), sizes, |name, _, values| {
            // Without larger weights, a block hardly changes its input.
            let scale = if name.contains("LayerNorm") { 1.0 } else { 6.0 };
            values.iter_mut().for_each(|value| *value *= scale);
            true
        });
        let lora = model.lora.as_mut().unwrap();
        (lora.layers, lora.targets) = (layers, targets);
        if has_own_pooling {
            (model.pooling, model.normalise) = (family::Pooling::First, true);
        }
        let assets = Assets::new(folder.path());
        let mut plain_rust = text_trainer(&model, CONTEXT, outputs, &assets, threads).unwrap();
        let mut libtorch = ClassifierTrainer::new(&model, CONTEXT, outputs, &assets).unwrap();
        assert_eq!(plain_rust.dimension(), libtorch.dimension());
        let mut parameters = model.layout(CONTEXT, outputs).initial_parameters(2);
        for (i, value) in parameters.iter_mut().enumerate() {
            *value += 0.5 * ((i * 37 % 19) as f32 / 9.0 - 1.0);
        }
        let count = 2 * MICROBATCH + 5;
        let labels: Vec<f32> = (0..count).map(|i| (i * i % outputs.max(2)) as f32).collect();
        let mut values = rows(count);
        let assert_close = |found: &[f64], expected: &[f64]| {
            let max_magnitude = expected.iter().fold(0.0f64, |max, v| max.max(v.abs()));
            assert!(max_magnitude > 1e-3 && found.len() == expected.len());
            for (found, expected) in found.iter().zip(expected) {
                assert!(
                    (found - expected).abs() < 2e-5 * max_magnitude,
                    "{sizes:?}: {found} {expected}"
                );
            }
        };
        let view = Rows::new(&values, CONTEXT).unwrap();
        let predictions: [Vec<f64>; 2] =
            [&mut *plain_rust, &mut libtorch as &mut dyn Trainer].map(|trainer| {
                let predictions = trainer.predict(&parameters, view).unwrap();
                predictions.into_iter().map(f64::from).collect()
            });
        assert_close(&predictions[0], &predictions[1]);
        let batch = Batch::new(view, &labels).unwrap();
        let sums = [
            plain_rust.gradient_sum(&parameters, &batch).unwrap(),
            libtorch.gradient_sum(&parameters, &batch).unwrap(),
        ];
        assert_close(&sums[0], &sums[1]);
        // Make one text invalid with a fractional token, and compare the clipped sums with and without grouping by
        // person.
        values[7 * CONTEXT] = 0.5;
        let view = Rows::new(&values, CONTEXT).unwrap();
        let mut units = vec![3u32; count / 3];
        units.push((count % 3) as u32);
        units.retain(|length| *length > 0);
        for batch in
            [Batch::new(view, &labels).unwrap(), Batch::with_units(view, &labels, &units).unwrap()]
        {
            let found = plain_rust.clipped_gradient_sum(&parameters, &batch, 0.05).unwrap();
            let expected = libtorch.clipped_gradient_sum(&parameters, &batch, 0.05).unwrap();
            assert_eq!(
                (found.non_finite, found.unclipped),
                (expected.non_finite, expected.unclipped)
            );
            assert_close(&found.sum, &expected.sum);
            let mut single_threaded =
                text_trainer(&model, CONTEXT, outputs, &assets, NonZeroUsize::MIN).unwrap();
            let again = single_threaded.clipped_gradient_sum(&parameters, &batch, 0.05).unwrap();
            assert_eq!(again, found, "results must be bit-identical for any thread count");
        }
        // A text's clipped gradient is bit-identical regardless of its position and of the other rows in the batch.
        let clipped_sum =
            |rows: &[f32], labels: &[f32], units: &[u32], trainer: &mut dyn Trainer| {
                let rows = Rows::new(rows, CONTEXT).unwrap();
                let batch = Batch::with_units(rows, labels, units).unwrap();
                trainer.clipped_gradient_sum(&parameters, &batch, 1e-3).unwrap().sum
            };
        let (text, bad) = (&values[..CONTEXT], [f32::NAN; CONTEXT]);
        let alone = clipped_sum(text, &[1.0], &[1], &mut *plain_rust);
        assert_eq!(
            clipped_sum(&[&bad, text].concat(), &[0.0, 1.0], &[1, 1], &mut *plain_rust),
            alone
        );
    }
}

/// The similarity of a text pair is symmetric. A row that lacks one text contributes exact zeros.
#[test]
fn two_texts_of_a_row_are_compared() {
    let folder = tempfile::tempdir().unwrap();
    let model = family::Encoder { pairs: true, ..write_base(folder.path(), |_, _, _| true) };
    let assets = Assets::new(folder.path());
    let mut trainer = ClassifierTrainer::new(&model, CONTEXT, 1, &assets).unwrap();
    let layout = model.layout(CONTEXT, 1);
    assert_eq!(model.parameters(CONTEXT as u64, 1), Some(layout.total() as u64));
    let mut parameters = layout.initial_parameters(2);
    // Encode a pair as a node does: each token `t` of the second text is stored as `-2 - t`.
    let row = |first: &[u8], second: &[u8]| -> Vec<f32> {
        let all = first.iter().map(|t| f32::from(*t));
        let mut row: Vec<f32> = all.chain(second.iter().map(|t| -2.0 - f32::from(*t))).collect();
        row.resize(CONTEXT, PADDING);
        row
    };
    let (one, other) = ([3, 1, 4], [1, 5]);
    let rows = [row(&one, &other), row(&other, &one), row(&one, &one)].concat();
    let found = trainer.predict(&parameters, Rows::new(&rows, CONTEXT).unwrap()).unwrap();
    assert!((found[0] - found[1]).abs() < 1e-6 && found[0] < found[2], "{found:?}");
    // Identical texts have cosine similarity 1. The head starts with weight 10 and bias -4, so the logit is 6.
    assert!((found[2] - 1.0 / (1.0 + (-6.0f32).exp())).abs() < 1e-5, "{found:?}");

    let mut sum = |parameters: &[f32], rows: &[Vec<f32>], labels: &[f32]| {
        let values = rows.concat();
        let batch = Batch::new(Rows::new(&values, CONTEXT).unwrap(), labels).unwrap();
        trainer.clipped_gradient_sum(parameters, &batch, 0.5).unwrap()
    };
    let good = [row(&one, &other), row(&[7, 8], &[9]), row(&[2], &[2, 11, 3])];
    let together = sum(&parameters, &good, &[1.0, 0.0, 1.0]);
    let alone = [0, 1, 2].map(|i| sum(&parameters, &good[i..=i], &[[1.0, 0.0, 1.0][i]]).sum);
    for (i, value) in together.sum.iter().enumerate() {
        assert!((value - alone.iter().map(|sum| sum[i]).sum::<f64>()).abs() < 1e-12);
    }
    // These rows have no second text, no first text, and a token outside the vocabulary.
    let invalid_rows = [row(&one, &[]), row(&[], &other), row(&[12], &[13])];
    let invalid_sum = sum(&parameters, &invalid_rows, &[1.0; 3]);
    assert!(invalid_sum.non_finite == 3 && invalid_sum.sum.iter().all(|value| *value == 0.0));
    // Training separates the matching pair from the non-matching one.
    for _ in 0..200 {
        let gradient = sum(&parameters, &good[..2], &[1.0, 0.0]).sum;
        parameters.iter_mut().zip(&gradient).for_each(|(p, g)| *p -= 0.2 * *g as f32);
    }
    let rows = good[..2].concat();
    let after = trainer.predict(&parameters, Rows::new(&rows, CONTEXT).unwrap()).unwrap();
    assert!(after[0] > 0.5 && after[1] < 0.5, "{after:?}");
}
