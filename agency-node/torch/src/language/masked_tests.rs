//! Tests of masked language models: comparison with a loop over privacy units, independence of records, and reuse of an
//! exported model as a base model.

use tributary_data::assets::file_sha256;
use tributary_data::language::masking::{Salt, mask};
use tributary_data::{Assets, PADDING};
use tributary_job::Normalisation;
use tributary_job::family::{Encoder, EncoderKind, Family as _, LoraSpec, LoraTarget, ModelSpec};
use tributary_job::spec::{DataSpec, LabelSpec, TextSpec, TokenizerSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_training::{Batch, ClippedSum, Rows, Trainer, TrainerError};

use super::{ClassifierTrainer, MaskedTrainer};

/// Number of values per row: a window's tokens, followed by the mask token.
const INPUTS: usize = 11;
const VOCABULARY_SIZE: usize = 12;
const MASK: f32 = 11.0;

fn model(masking: Option<f64>, microbatch: u32) -> Encoder {
    Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base: None,
        layers: 2,
        width: 8,
        heads: 2,
        hidden: 12,
        vocabulary: VOCABULARY_SIZE as u32,
        positions: 13,
        lora: None,
        masking,
        pairs: false,
        embedding_norm: None,
        pooling: tributary_job::family::Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch,
    }
}

/// Windows of every length from two to the whole context; each token is the previous token plus 3, modulo 10.
fn rows(count: usize) -> Vec<f32> {
    let mut out = Vec::new();
    for row in 0..count {
        let length = INPUTS - 1 - row % (INPUTS - 2);
        let token = |i: usize| ((row + 3 * i) % 10) as f32;
        out.extend((0..INPUTS - 1).map(|i| if i < length { token(i) } else { PADDING }));
        out.push(MASK);
    }
    out
}

fn batch<'a>(values: &'a [f32], units: Option<&'a [u32]>) -> Batch<'a> {
    static LABELS: [f32; 64] = [0.0; 64];
    let rows = Rows::new(values, INPUTS).unwrap();
    let labels = &LABELS[..rows.len()];
    match units {
        None => Batch::new(rows, labels).unwrap(),
        Some(units) => Batch::with_units(rows, labels, units).unwrap(),
    }
}

fn norm(values: &[f64]) -> f64 {
    values.iter().map(|v| v * v).sum::<f64>().sqrt()
}

fn minus(a: &[f64], b: &[f64]) -> Vec<f64> {
    a.iter().zip(b).map(|(a, b)| a - b).collect()
}

fn initial_parameters(model: &Encoder) -> Vec<f32> {
    model.layout(INPUTS, VOCABULARY_SIZE).initial_parameters(5)
}

#[test]
fn clipped_sums_match_a_per_unit_loop_and_respect_sensitivity() {
    let model = model(Some(0.3), 4);
    let parameters = initial_parameters(&model);
    let mut trainer = MaskedTrainer::new(&model, INPUTS).unwrap();
    let values = rows(12);
    for units in [&[1u32; 12][..], &[3, 1, 5, 2, 1]] {
        let groups_by_person = units.iter().any(|n| *n > 1);
        let part = |start: usize, end: usize| &values[start * INPUTS..end * INPUTS];
        let (mut gradients, mut bounds) = (Vec::new(), vec![0]);
        for length in units {
            let start = bounds[bounds.len() - 1];
            bounds.push(start + *length as usize);
            let unit = batch(part(start, start + *length as usize), None);
            gradients.push(trainer.gradient_sum(&parameters, &unit).unwrap());
        }
        let mut norms: Vec<f64> = gradients.iter().map(|g| norm(g)).collect();
        norms.sort_by(f64::total_cmp);
        assert!(norms[0] > 0.0, "every privacy unit must have a nonzero gradient");
        let clip = norms[norms.len() / 2];
        let mut expected = vec![0.0; parameters.len()];
        for gradient in &gradients {
            let factor = (clip / norm(gradient)).min(1.0);
            expected.iter_mut().zip(gradient).for_each(|(w, g)| *w += factor * g);
        }
        let mut sum = |values: &[f32], units: &[u32]| {
            let batch = batch(values, groups_by_person.then_some(units));
            trainer.clipped_gradient_sum(&parameters, &batch, clip).unwrap().sum
        };
        let full_sum = sum(&values, units);
        let error = norm(&minus(&full_sum, &expected)) / norm(&expected);
        // The tolerance is wider if each window is its own privacy unit, because clipping then leaves a margin of a few
        // parts in a thousand for rounding errors.
        assert!(error < if groups_by_person { 1e-6 } else { 0.02 }, "{units:?}: {error}");
        for (removed_unit, ends) in bounds.windows(2).enumerate() {
            let rest = [part(0, ends[0]), part(ends[1], 12)].concat();
            let lengths = [&units[..removed_unit], &units[removed_unit + 1..]].concat();
            let change_norm = norm(&minus(&full_sum, &sum(&rest, &lengths)));
            assert!(
                change_norm <= clip * (1.0 + 1e-12) && change_norm > 0.0,
                "{change_norm} {clip}"
            );
        }
    }
}

/// The masked positions depend only on the window and the parameters.
#[test]
fn window_gradient_is_independent_of_other_windows_and_changes_with_the_parameters() {
    let model = model(Some(0.3), 4);
    let parameters = initial_parameters(&model);
    let mut trainer = MaskedTrainer::new(&model, INPUTS).unwrap();
    let (values, empty_window) = (rows(3), [vec![PADDING; INPUTS - 1], vec![MASK]].concat());
    let mut sum = |parameters: &[f32], values: &[f32], units: Option<&[u32]>| {
        let batch = batch(values, units);
        trainer.clipped_gradient_sum(parameters, &batch, 0.1).unwrap()
    };
    let broken = [vec![f32::NAN; INPUTS - 1], vec![MASK]].concat();
    let mut changed = 0;
    for window in values.chunks(INPUTS) {
        let alone = sum(&parameters, window, None);
        assert!(norm(&alone.sum) > 0.0 && norm(&alone.sum) <= 0.1 * (1.0 + 1e-12));
        assert_eq!(alone, sum(&parameters, window, None));
        for neighbour in [&empty_window, &broken] {
            for position in 0..6 {
                let mut neighbours = [&neighbour[..]; 6];
                neighbours[position] = window;
                let found = sum(&parameters, &neighbours.concat(), None);
                let error = norm(&minus(&found.sum, &alone.sum));
                assert!(error < 1e-12 * norm(&alone.sum), "position {position}: {error}");
            }
        }
        // In the next round the parameters differ, so the same window gets other masked positions and a substantially
        // different gradient.
        let mut perturbed = parameters.clone();
        perturbed[0] = f32::from_bits(perturbed[0].to_bits() + 1);
        let (a, b) = (Salt::from_parameters(&parameters), Salt::from_parameters(&perturbed));
        let masked_window = |salt| mask(window, VOCABULARY_SIZE, 0.3, salt).unwrap();
        if masked_window(&a) != masked_window(&b) {
            changed += 1;
            let next = sum(&perturbed, window, None);
            assert!(norm(&minus(&next.sum, &alone.sum)) > 0.01 * norm(&alone.sum));
        }
    }
    assert!(changed > 1, "the masked positions must depend on the parameters");
    // Two persons with identical windows contribute exactly twice as much as one.
    let persons = [&values[..], &values[..]].concat();
    let both = sum(&parameters, &persons, Some(&[3, 3])).sum;
    let one = sum(&parameters, &values, Some(&[3])).sum;
    assert!(one.iter().zip(&both).all(|(one, both)| (one + one).to_bits() == both.to_bits()));
}

#[test]
fn invalid_or_unmaskable_windows_contribute_exact_zeros() {
    let model = model(Some(0.15), 3);
    let parameters = initial_parameters(&model);
    let mut trainer = MaskedTrainer::new(&model, INPUTS).unwrap();
    // This window has only separator tokens, which are never masked. A separator `t` is stored as `-2 - t`.
    let mut separators = vec![PADDING; INPUTS];
    (separators[0], separators[1], separators[INPUTS - 1]) = (-2.0, -5.0, MASK);
    let unmaskable_sum =
        trainer.clipped_gradient_sum(&parameters, &batch(&separators, None), 0.1).unwrap();
    assert!(unmaskable_sum.sum.iter().all(|v| *v == 0.0) && unmaskable_sum.non_finite == 0);
    let unclipped_sum = trainer.gradient_sum(&parameters, &batch(&separators, None)).unwrap();
    assert!(unclipped_sum.iter().all(|v| *v == 0.0));
    let mut values = rows(6);
    // Invalidate window 1 with a NaN, and window 4 with a token outside the vocabulary.
    (values[INPUTS + 1], values[4 * INPUTS]) = (f32::NAN, VOCABULARY_SIZE as f32);
    let good: Vec<f32> = [0, 2, 3, 5]
        .iter()
        .flat_map(|row| rows(6)[row * INPUTS..(row + 1) * INPUTS].to_vec())
        .collect();
    let mut sum = |parameters: &[f32], values: &[f32], units: Option<&[u32]>| {
        trainer.clipped_gradient_sum(parameters, &batch(values, units), 0.1).unwrap()
    };
    let (found, expected) = (sum(&parameters, &values, None), sum(&parameters, &good, None));
    assert_eq!(found.non_finite, 2);
    assert!(norm(&minus(&found.sum, &expected.sum)) < 1e-12);
    assert_eq!(sum(&parameters, &values, Some(&[2, 2, 2])).non_finite, 2);
    let mut broken = parameters.clone();
    broken[3] = f32::NAN;
    let found = sum(&broken, &good, None);
    assert!(found.non_finite == 4 && found.sum.iter().all(|v| *v == 0.0));
    assert_eq!(sum(&parameters, &[], None), ClippedSum::zeros(parameters.len()));
    let refused = trainer.gradient_sum(&parameters, &batch(&values, None));
    assert_eq!(refused, Err(TrainerError::NonFinite));
    assert!(trainer.predict(&parameters, Rows::new(&good, INPUTS).unwrap()).is_err());
    assert!(MaskedTrainer::new(&self::model(None, 3), INPUTS).is_err());
}

/// The model learns masked tokens, and its released file works as a base model.
#[test]
fn masked_tokens_are_learned_and_the_release_works_as_a_base() {
    let model = model(Some(0.15), 16);
    let layout = model.layout(INPUTS, VOCABULARY_SIZE);
    let mut parameters = initial_parameters(&model);
    assert_eq!(
        model.parameters(INPUTS as u64, VOCABULARY_SIZE as u64),
        Some(parameters.len() as u64)
    );
    let mut trainer = MaskedTrainer::new(&model, INPUTS).unwrap();
    let values = rows(32);
    let view = || Rows::new(&values, INPUTS).unwrap();
    let before = trainer.token_losses(&parameters, view()).unwrap();
    // The untrained model predicts almost uniformly, so its loss per token is about `ln(VOCABULARY_SIZE)`.
    let mean = before.nats / before.tokens as f64;
    assert!((mean - (VOCABULARY_SIZE as f64).ln()).abs() < 0.5, "{mean}");
    let mut momentum = vec![0.0; parameters.len()];
    for _ in 0..250 {
        let gradient = trainer.gradient_sum(&parameters, &batch(&values, None)).unwrap();
        for ((p, m), g) in parameters.iter_mut().zip(&mut momentum).zip(&gradient) {
            *m = 0.9 * *m + g / 32.0;
            *p -= (0.1 * *m) as f32;
        }
    }
    let after = trainer.token_losses(&parameters, view()).unwrap();
    assert_eq!(after.tokens, before.tokens);
    assert!(
        after.nats < 0.75 * before.nats && after.correct > before.correct,
        "{before:?} {after:?}"
    );
    assert_eq!(
        trainer.logits(&parameters, view()).unwrap().len(),
        32 * (INPUTS - 1) * VOCABULARY_SIZE
    );

    let text = TextSpec {
        column: "t".into(),
        context: INPUTS as u32 - 1,
        tokenizer: TokenizerSpec::Characters { characters: "012345678\n".into() },
        masked: true,
        prompt: None,
        end: None,
        pair: None,
        conversation: None,
        tokenization: None,
        omit_first_separator: false,
        prefers_answer: false,
        prefix: None,
        pair_prefix: None,
    };
    let data = DataSpec { text: Some(text), ..DataSpec::new(LabelSpec::next_token(), Vec::new()) };
    let normalisation = Normalisation::identity(0);
    let description = ModelDescription {
        job: None,
        data,
        model: ModelSpec::Encoder(model),
        normalisation,
        personal: Vec::new(),
        agency: None,
    };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("model.safetensors");
    write_model(&path, &layout, &parameters, &description.to_metadata().unwrap()).unwrap();
    let mut adapted = self::model(None, 4);
    adapted.base = Some(file_sha256(&path).unwrap());
    adapted.lora =
        Some(LoraSpec { rank: 2, alpha: 4.0, targets: vec![LoraTarget::Query], layers: None });
    let context = INPUTS - 1;
    let texts: Vec<f32> = values.chunks(INPUTS).flat_map(|row| row[..context].to_vec()).collect();
    let texts = || Rows::new(&texts, context).unwrap();
    let assets = Assets::new(folder.path());
    let mut classifier = ClassifierTrainer::new(&adapted, context, 1, &assets).unwrap();
    let start = adapted.layout(context, 1).initial_parameters(1);
    let found = classifier.mean_embeddings(&start, texts()).unwrap();
    // The adapters start at zero, so the same encoder without adapters must give the same embeddings.
    let model_without_adapters = self::model(None, 4);
    let mut reference_trainer =
        ClassifierTrainer::new(&model_without_adapters, context, 1, &Assets::none()).unwrap();
    let encoder_parameter_count =
        layout.tensors().iter().find(|t| t.name.starts_with("cls.")).unwrap().offset;
    let mut encoder_parameters = parameters[..encoder_parameter_count].to_vec();
    encoder_parameters.resize(model_without_adapters.layout(context, 1).total(), 0.0);
    let expected = reference_trainer.mean_embeddings(&encoder_parameters, texts()).unwrap();
    assert!(found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-5));
    assert!(expected.iter().any(|v| v.abs() > 0.1));
}
