//! Tests of the text trainer on a synthetic base model. They also check that one text cannot affect the result of
//! another.

use std::path::Path;

use safetensors::Dtype;
use safetensors::tensor::TensorView;
use tributary_job::family::{EncoderKind, LoraTarget};

use super::*;
use crate::batch::{Batch, Rows};
use crate::trainer::ClippedSum;
use tributary_data::assets::file_sha256;

const CONTEXT: usize = 5;

/// A token whose embedding is finite but overflows when summed.
const OVERFLOWING_TOKEN: usize = 3;

/// Writes a synthetic base model into `folder` and returns a model specification that refers to it. The width is not a
/// multiple of 16, so the SIMD kernels' padding is exercised.
fn model(folder: &Path) -> Encoder {
    let encoder = Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base: None,
        layers: 2,
        width: 24,
        heads: 3,
        hidden: 20,
        vocabulary: 6,
        positions: 5,
        lora: None,
        masking: None,
        pairs: false,
        embedding_norm: None,
        pooling: Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch: 4,
    };
    let layout = encoder.layout(CONTEXT, 1);
    let mut values = layout.initial_parameters(3);
    // The token embeddings come first.
    values[OVERFLOWING_TOKEN * 24..][..24].fill(3e38);
    let bytes: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    let views = layout.tensors().iter().map(|tensor| {
        let bytes = &bytes[4 * tensor.offset..4 * (tensor.offset + tensor.len())];
        let view = TensorView::new(Dtype::F32, tensor.shape.clone(), bytes).unwrap();
        (tensor.name.as_str(), view)
    });
    let path = folder.join("base.safetensors");
    std::fs::write(&path, safetensors::serialize(views, None).unwrap()).unwrap();
    let targets = vec![LoraTarget::Query, LoraTarget::Down];
    let lora = LoraSpec { rank: 2, alpha: 4.0, targets, layers: None };
    Encoder { base: Some(file_sha256(&path).unwrap()), lora: Some(lora), ..encoder }
}

/// Returns non-zero parameters for the adapters and the classification head.
fn parameters(model: &Encoder) -> Vec<f32> {
    let mut parameters = model.layout(CONTEXT, 1).initial_parameters(2);
    for (i, value) in parameters.iter_mut().enumerate() {
        *value += 0.3 * ((i * 37 % 19) as f32 / 9.0 - 1.0);
    }
    parameters
}

fn sum(trainer: &mut dyn Trainer, parameters: &[f32], texts: &[[f32; CONTEXT]]) -> ClippedSum {
    let (values, labels) = (texts.concat(), vec![1.0; texts.len()]);
    let batch = Batch::new(Rows::new(&values, CONTEXT).unwrap(), &labels).unwrap();
    trainer.clipped_gradient_sum(parameters, &batch, 1e-3).unwrap()
}

/// A thread reuses its buffers from one text to the next, so values of an invalid text could remain in them.
#[test]
fn invalid_text_does_not_affect_the_next_text() {
    const PAD: f32 = PADDING;
    let huge = OVERFLOWING_TOKEN as f32;
    let folder = tempfile::tempdir().unwrap();
    let (all_blocks, assets) = (model(folder.path()), Assets::new(folder.path()));
    let mut last_block = all_blocks.clone();
    if let Some(lora) = &mut last_block.lora {
        lora.layers = Some(1);
    }
    let mut head_only = all_blocks.clone();
    head_only.lora.iter_mut().for_each(|lora| lora.layers = Some(0));
    for model in [all_blocks, last_block, head_only] {
        let make = || text_trainer(&model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
        let (parameters, mut trainer) = (parameters(&model), make());
        for text in
            [[1.0, PAD, PAD, PAD, PAD], [1.0, 2.0, 4.0, PAD, PAD], [5.0, 4.0, 2.0, 1.0, 0.0]]
        {
            let alone = sum(&mut *make(), &parameters, &[text]);
            assert!(alone.non_finite == 0 && alone.sum.iter().any(|value| *value != 0.0));
            // The cases are: no tokens, NaN, infinity, a token outside the vocabulary, a token after padding, and three
            // texts whose activations overflow.
            for invalid_text in [
                [PAD; CONTEXT],
                [f32::NAN; CONTEXT],
                [f32::INFINITY, 1.0, PAD, PAD, PAD],
                [6.0, 1.0, PAD, PAD, PAD],
                [1.0, PAD, 2.0, PAD, PAD],
                [huge, PAD, PAD, PAD, PAD],
                [1.0, huge, 2.0, PAD, PAD],
                [5.0, 4.0, huge, 1.0, 0.0],
            ] {
                let found = sum(&mut *trainer, &parameters, &[invalid_text, text]);
                assert_eq!(found.non_finite, 1, "{invalid_text:?}");
                assert!(found.sum == alone.sum, "{invalid_text:?} before {text:?}");
            }
        }
    }
}

/// The remote case tests the serving loop of a trainer program, in which several jobs may share one loaded network.
#[test]
fn the_cache_of_frozen_blocks_grows_only_while_writes_are_allowed() {
    for is_remote in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let (mut model, assets) = (model(folder.path()), Assets::new(folder.path()));
        // No other test sets the number of attention heads to four, so no other test shares the loaded base model and
        // its cache.
        model.heads = 4;
        let make = |model: &Encoder| -> Box<dyn Trainer> {
            if is_remote {
                Box::new(crate::remote::tests::remote_text_trainer(model, CONTEXT, &assets))
            } else {
                text_trainer(model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap()
            }
        };
        assert_eq!(make(&model).cache_status().unwrap(), None, "no block is frozen");
        model.lora.iter_mut().for_each(|lora| lora.layers = Some(1));
        let (parameters, mut trainer) = (parameters(&model), make(&model));
        let (cached, other) = ([1.0, 2.0, PADDING, PADDING, PADDING], [5.0, 4.0, 2.0, 1.0, 0.0]);
        trainer.predict(&parameters, Rows::new(&cached, CONTEXT).unwrap()).unwrap();
        trainer.allow_cache_writes(false);
        let read_only = sum(&mut *trainer, &parameters, &[cached, other, other]);
        // `cached` missed once, in `predict`. `other` missed twice, because it was not stored.
        let status = CacheStatus { entries: 1, misses: 3, rejected: 0 };
        assert_eq!(trainer.cache_status().unwrap(), Some(status));
        trainer.allow_cache_writes(true);
        assert_eq!(sum(&mut *trainer, &parameters, &[cached, other, other]), read_only);
        let status = CacheStatus { entries: 2, misses: 4, rejected: 0 };
        assert_eq!(trainer.cache_status().unwrap(), Some(status));
    }
}

#[test]
fn context_longer_than_the_base_models_position_count_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let (model, assets) = (model(folder.path()), Assets::new(folder.path()));
    let trainer_for = |context| text_trainer(&model, context, 1, &assets, NonZeroUsize::MIN);
    assert!(trainer_for(CONTEXT).is_ok());
    let error = trainer_for(CONTEXT + 1).err().unwrap().to_string();
    assert!(
        error.contains("the context length is 6 tokens, but the model has only 5 positions"),
        "{error}"
    );
}

/// Every linear layer has an adapter, so every backward path is exercised.
#[test]
fn gradients_match_finite_differences() {
    let folder = tempfile::tempdir().unwrap();
    let (mut model, assets) = (model(folder.path()), Assets::new(folder.path()));
    model.lora.iter_mut().for_each(|lora| lora.targets = LoraTarget::ALL.to_vec());
    assert_gradients_match_finite_differences(&model, &assets);
    (model.pooling, model.normalise) = (Pooling::First, true);
    assert_gradients_match_finite_differences(&model, &assets);
}

fn assert_gradients_match_finite_differences(model: &Encoder, assets: &Assets) {
    let mut trainer = text_trainer(model, CONTEXT, 1, assets, NonZeroUsize::MIN).unwrap();
    let parameters: Vec<f32> = parameters(model).iter().map(|value| 0.3 * value).collect();
    let rows = Rows::new(&[5.0, 4.0, 2.0, 1.0, PADDING], CONTEXT).unwrap();
    let gradient = trainer.gradient_sum(&parameters, &Batch::new(rows, &[1.0]).unwrap()).unwrap();
    for tensor in model.layout(CONTEXT, 1).tensors() {
        // The directional derivative along a tensor's gradient equals the norm of that gradient.
        let tensor_range = tensor.offset..tensor.offset + tensor.len();
        let gradient_norm =
            gradient[tensor_range.clone()].iter().map(|v| v * v).sum::<f64>().sqrt();
        let mut loss = |step: f64| {
            let mut perturbed = parameters.clone();
            tensor_range
                .clone()
                .for_each(|i| perturbed[i] += (step * gradient[i] / gradient_norm) as f32);
            -f64::from(trainer.predict(&perturbed, rows).unwrap()[0]).ln()
        };
        let slope = (loss(0.02) - loss(-0.02)) / 0.04;
        assert!(
            (slope - gradient_norm).abs() < 0.02 * gradient_norm + 2e-5,
            "{}: {slope} {gradient_norm}",
            tensor.name
        );
    }
}

#[test]
fn head_only_training_caches_one_pooled_row_per_text() {
    let folder = tempfile::tempdir().unwrap();
    let (mut model, assets) = (model(folder.path()), Assets::new(folder.path()));
    let initial_parameters = model.layout(CONTEXT, 1).initial_parameters(2);
    let mut adapter_trainer = text_trainer(&model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
    model.lora.iter_mut().for_each(|lora| lora.layers = Some(0));
    let mut head_trainer = text_trainer(&model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
    let head = parameters(&model);
    // Freshly initialised adapters have no effect, so both trainers must give the same predictions.
    let adapters_and_head =
        [&initial_parameters[..initial_parameters.len() - head.len()], &head].concat();
    let rows = Rows::new(&[5.0, 4.0, 2.0, 1.0, 0.0], CONTEXT).unwrap();
    for _ in 0..2 {
        assert_eq!(
            head_trainer.predict(&head, rows).unwrap(),
            adapter_trainer.predict(&adapters_and_head, rows).unwrap()
        );
    }
    let path = folder.path().join("base.safetensors");
    let base = Base::load(model.base.as_ref().unwrap(), &path, &model).unwrap();
    let mut compute_calls = 0;
    // The cache key is the number of frozen blocks and the text's tokens.
    let cached_row = base.cached_output((2, Some(Pooling::Mean), &[5, 4, 2, 1, 0]), true, || {
        compute_calls += 1;
        Panels::default()
    });
    assert_eq!((compute_calls, cached_row.rows()), (0, 1));
}

#[test]
fn a_scaled_head_reads_embeddings_of_the_stated_norm() {
    let folder = tempfile::tempdir().unwrap();
    let (mut model, assets) = (model(folder.path()), Assets::new(folder.path()));
    model.lora.iter_mut().for_each(|lora| lora.layers = Some(0));
    let rows = Rows::new(&[5.0, 4.0, 2.0, 1.0, PADDING], CONTEXT).unwrap();
    // With a head of zeros and the label 0, the gradient of the weights is half of the embedding.
    let embedding = |embedding_norm| {
        let model = Encoder { embedding_norm, ..model.clone() };
        let mut trainer = text_trainer(&model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
        let zeros = vec![0.0; trainer.dimension()];
        let gradient = trainer.gradient_sum(&zeros, &Batch::new(rows, &[0.0]).unwrap()).unwrap();
        gradient[..model.width as usize].iter().map(|value| 2.0 * value).collect::<Vec<_>>()
    };
    let (plain, scaled) = (embedding(None), embedding(Some(9.0)));
    let factor = 9.0 / plain.iter().map(|value| value * value).sum::<f64>().sqrt();
    assert!((factor - 1.0).abs() > 0.1, "{factor}");
    assert!(plain.iter().zip(&scaled).all(|(a, b)| (a * factor - b).abs() < 1e-5), "{scaled:?}");

    let model = Encoder { embedding_norm: Some(9.0), ..model };
    let mut trainer = text_trainer(&model, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
    let centre = Centre { mean: vec![0.5; scaled.len()], scale: 3.0 };
    let batch = Batch::new(rows, &[0.0]).unwrap().with_centre(Some(&centre));
    let centred = trainer.gradient_sum(&vec![0.0; scaled.len() + 1], &batch).unwrap();
    let is_centred = |(x, gradient): (&f64, &f64)| (3.0 * (x - 0.5) - 2.0 * gradient).abs() < 1e-4;
    assert!(scaled.iter().zip(&centred).all(is_centred), "{centred:?}");
}

/// A node prepares the features and sums sparse rows, whereas a simulation passes tokens. One person has no text at all.
#[test]
fn a_person_has_one_clipped_gradient_over_texts_and_columns_with_or_without_prepared_features() {
    use crate::selected_units::SelectedUnits;
    use crate::trainers::text_head::{CacheScope, attach};
    use tributary_data::dataset::MemoryRows;
    use tributary_data::{DataError, Dataset};
    use tributary_job::family::{ModelSpec, TextFeatures};

    let folder = tempfile::tempdir().unwrap();
    let (mut encoder, assets) = (model(folder.path()), Assets::new(folder.path()));
    encoder.lora.iter_mut().for_each(|lora| lora.layers = Some(0));
    let inner = text_trainer(&encoder, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap();
    let model =
        ModelSpec::Encoder(Encoder { text_features: Some(TextFeatures::default()), ..encoder });
    let spec = r#"{"label": {"column": "y", "positive": "1"},
        "features": [{"kind": "numeric", "column": "n", "min": 0, "max": 4}, {"kind": "words", "column": "u", "buckets": 8}],
        "text": {"column": "t", "context": 8, "tokenizer": {"kind": "characters", "characters": "a\nb"}}}"#;
    let spec: tributary_job::spec::DataSpec = serde_json::from_str(spec).unwrap();
    let mut data = Dataset::read_csv(&b"t,u,n,y\na,b,4,1\n,b,3,1\n,,4,1\n"[..], &spec).unwrap();
    let (rows, norm) = ([0, 1, 2], tributary_job::Normalisation::identity(1));
    let tokens = data.tokens(&rows);
    assert_eq!(
        [0, 8, 16].map(|at| tokens[at..][..8].partition_point(|token| *token != PADDING)),
        [3, 1, 0]
    );

    let mut trainer = attach(inner, (&model, &spec), &assets, CacheScope::Trainer).unwrap();
    let parameters = vec![0.0; model.parameters(spec.feature_width(), 1).unwrap() as usize];
    let mut inputs = Vec::new();
    data.features(&rows, &norm, &mut inputs);
    let batch = Batch::with_units(Rows::new(&inputs, 17).unwrap(), &[1.0; 3], &[3]).unwrap();
    let direct = trainer.clipped_gradient_sum(&parameters, &batch, 0.5).unwrap().sum;
    assert!((0.2499..=0.25).contains(&direct.iter().map(|v| v * v).sum::<f64>()));
    for part in [0..1, 1..9, 9..33, 33..1057] {
        assert!(direct[part.clone()].iter().any(|value| *value != 0.0), "{part:?}");
    }

    let mut person = SelectedUnits::default();
    person.append(&rows, Some(&[3]));
    let sparse = trainer.table_sum(&parameters, (&data, &norm), &person, 0.5).unwrap();
    assert_eq!(sparse.unwrap().sum, direct);

    let (encoder, mut store) = (trainer.frozen_encoder().unwrap(), MemoryRows::default());
    let mut encode =
        |tokens: &[f32]| Ok::<_, DataError>(encoder.encode(Rows::new(tokens, 8).unwrap()).unwrap());
    data.write_frozen_features(&[], Some(&mut encode), &mut store).unwrap();
    data.use_frozen_features(Arc::new(store), encoder.width());
    encoder.expect_features(true);
    let prepared = trainer.table_sum(&parameters, (&data, &norm), &person, 0.5).unwrap();
    assert_eq!(prepared.unwrap().sum, direct);
}

/// The context is longer than the encoder's positions, so the long text has two windows.
#[test]
fn text_features_depend_on_neither_other_texts_nor_the_cache_nor_the_process() {
    use crate::trainers::text_head::{CacheScope, attach};
    use tributary_job::family::{ModelSpec, TextFeatures};

    let folder = tempfile::tempdir().unwrap();
    let (mut encoder, assets) = (model(folder.path()), Assets::new(folder.path()));
    encoder.lora.iter_mut().for_each(|lora| lora.layers = Some(0));
    let model = ModelSpec::Encoder(Encoder {
        text_features: Some(TextFeatures::default()),
        ..encoder.clone()
    });
    let data = r#"{"label": {"column": "y", "positive": "1"},
        "text": {"column": "t", "context": 8, "tokenizer": {"kind": "characters", "characters": "abcd\n"}}}"#;
    let data: tributary_job::spec::DataSpec = serde_json::from_str(data).unwrap();
    let open = |encoder: Box<dyn Trainer>| {
        attach(encoder, (&model, &data), &assets, CacheScope::Trainer).unwrap()
    };
    let sum = |trainer: &mut dyn Trainer, texts: &[[f32; 8]]| {
        let labels = vec![1.0; texts.len()];
        let batch = Batch::new(Rows::new(texts.as_flattened(), 8).unwrap(), &labels).unwrap();
        trainer.clipped_gradient_sum(&[0.0; 24 + 1024 + 1], &batch, 0.5).unwrap()
    };
    let long = [1.0, 2.0, 1.0, 2.0, 1.0, 4.0, 5.0, PADDING];
    let mut local = open(text_trainer(&encoder, CONTEXT, 1, &assets, NonZeroUsize::MIN).unwrap());
    let alone = sum(&mut *local, &[long]).sum;
    let buckets: Vec<usize> = (0..1024).filter(|bucket| alone[24 + bucket] != 0.0).collect();
    assert_eq!(buckets, [1, 2, 4, 5]);
    assert!((0.2499..=0.25).contains(&alone.iter().map(|v| v * v).sum::<f64>()));

    let remote =
        open(Box::new(crate::remote::tests::remote_text_trainer(&encoder, CONTEXT, &assets)));
    for (mut trainer, entries) in [(local, 1), (remote, 0)] {
        trainer.allow_cache_writes(false);
        for invalid in [PADDING, f32::NAN, 6.0, OVERFLOWING_TOKEN as f32] {
            let found = sum(&mut *trainer, &[[invalid; 8], long]);
            assert!(found.non_finite == 1 && found.sum == alone, "{invalid}");
        }
        assert_eq!(trainer.cache_status().unwrap().unwrap().entries, entries);

        let encoder = trainer.frozen_encoder().unwrap();
        let features =
            encoder.encode(Rows::new([[3.0; 8], long].as_flattened(), 8).unwrap()).unwrap();
        encoder.expect_features(true);
        let batch = Batch::new(Rows::new(&features[1048..], 1048).unwrap(), &[1.0]).unwrap();
        assert_eq!(trainer.clipped_gradient_sum(&[0.0; 1049], &batch, 0.5).unwrap().sum, alone);
        assert_eq!(trainer.cache_status().unwrap(), None);
    }
}
