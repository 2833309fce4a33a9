//! Tests that pretrained decoders give the same outputs as in transformers, with and without adapters. PEFT must be
//! able to load the adapted model given only the path of the adapters' folder.
//!
//! Needs a Python with torch, transformers and peft: see `hugging_face.rs`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tributary_data::assets::file_sha256;
use tributary_data::{Assets, PADDING};
use tributary_job::family::pretrained::{DecoderNetwork, PublicFile, Resolved};
use tributary_job::family::{Family as _, LoraSpec, LoraTarget, ModelSpec, Pretrained};
use tributary_job::spec::{DataSpec, LabelSpec, TextSpec, TokenizerSpec};
use tributary_job::{Normalisation, ParameterLayout};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_model_files::hugging_face::write_config;
use tributary_torch::PretrainedTrainer;
use tributary_training::{Batch, Rows, Trainer as _};

use crate::hugging_face::python;

/// Vocabulary size of the small test models.
pub(crate) const TOKENS: usize = 61;

pub(crate) fn run_pretrained_script(python: &Path, action: &str, folder: &Path) -> Value {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/pretrained.py");
    let output = Command::new(python).arg(script).arg(action).arg(folder).output().unwrap();
    assert!(output.status.success(), "{action}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Lists the configuration and weight files in a folder, with their sizes and hashes.
pub(crate) fn files_in(folder: &Path) -> Vec<PublicFile> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if name == "config.json" || name.ends_with(".safetensors") {
            let (bytes, sha256) = (path.metadata().unwrap().len(), file_sha256(&path).unwrap());
            files.push(PublicFile { name, bytes, sha256 });
        }
    }
    files
}

/// Returns a job's model specification for adapters on the base model in `folder`.
pub(crate) fn pretrained_model(folder: &Path, targets: &[LoraTarget]) -> Pretrained {
    let config = std::fs::read(folder.join("config.json")).unwrap();
    let network = DecoderNetwork::from_config(&serde_json::from_slice(&config).unwrap()).unwrap();
    let files = files_in(folder);
    Pretrained {
        base: folder.to_str().unwrap().to_owned(),
        lora: LoraSpec { rank: 3, alpha: 6.0, targets: targets.to_vec(), layers: Some(2) },
        microbatch: None,
        resolved: Resolved { network, files, ..Resolved::default() },
    }
}

fn max_difference(found: &[f32], expected: &Value) -> f64 {
    let expected = expected.as_array().unwrap();
    assert_eq!(found.len(), expected.len());
    let pairs = found.iter().zip(expected);
    pairs.map(|(a, b)| (f64::from(*a) - b.as_f64().unwrap()).abs()).fold(0.0, f64::max)
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn pretrained_decoders_and_adapters_match_transformers_and_peft() {
    let Some(python) = python() else { return };
    let folder = tempfile::tempdir().unwrap();
    let cases = run_pretrained_script(&python, "make", folder.path());
    for (name, case) in cases.as_object().unwrap() {
        let base = folder.path().join(name);
        let model = pretrained_model(&base, &LoraTarget::ALL);
        let rows: Vec<f32> = case["tokens"]
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|row| {
                let row = row.as_array().unwrap().iter().map(|v| v.as_u64().unwrap() as f32);
                row.chain([PADDING]).collect::<Vec<_>>()
            })
            .collect();
        // Each case has three texts.
        let width = rows.len() / 3;
        let mut trainer =
            PretrainedTrainer::from_pretrained(&model, width, TOKENS, &Assets::new(&base)).unwrap();
        let layout =
            ParameterLayout::from_model(&ModelSpec::Pretrained(model.clone()), width, TOKENS);
        // Newly initialised adapters output zero, so the logits are those of the base model.
        let mut parameters = layout.initial_parameters(1);
        let windows = Rows::new(&rows, width).unwrap();
        let logits = trainer.logits(&parameters, windows).unwrap();
        let max_error = max_difference(&logits, &case["logits"]);
        assert!(max_error < 2e-5, "{name}: {max_error}");

        for (i, value) in parameters.iter_mut().enumerate() {
            *value += 0.2 * (i as f32).sin();
        }
        let logits = trainer.logits(&parameters, windows).unwrap();
        assert!(
            max_difference(&logits, &case["logits"]) > 1e-2,
            "{name}: the adapters must change the logits"
        );
        // Feed tokens one at a time, as in generation, and then go back to a shorter prefix, as when a new text starts.
        for length in [1, 2, 3, 4, width - 1, 2] {
            let text = Rows::new(&rows[..length], length).unwrap();
            let next = trainer.next_logits(&parameters, text).unwrap();
            let expected = &logits[(length - 1) * TOKENS..][..TOKENS];
            let max_error =
                next.iter().zip(expected).map(|(a, b)| (a - b).abs()).fold(0.0, f32::max);
            assert!(max_error < 1e-5, "{name}, {length} tokens: {max_error}");
        }
        let adapters = base.join("adapters");
        std::fs::create_dir(&adapters).unwrap();
        let text = TextSpec {
            column: "t".into(),
            context: width as u32 - 1,
            tokenizer: TokenizerSpec::Bytes,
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
        };
        let description = ModelDescription {
            personal: Vec::new(),
            agency: None,
            job: None,
            data: DataSpec {
                text: Some(text),
                ..DataSpec::new(LabelSpec::next_token(), Vec::new())
            },
            model: ModelSpec::Pretrained(model),
            normalisation: Normalisation::identity(0),
        };
        let path = adapters.join("model.safetensors");
        write_model(&path, &layout, &parameters, &description.to_metadata().unwrap()).unwrap();
        write_config(&path, &description.model, &description.data).unwrap().unwrap();
        std::fs::write(adapters.join("case.json"), json!({ "logits": logits }).to_string())
            .unwrap();
    }
    for (name, max_error) in
        run_pretrained_script(&python, "load", folder.path()).as_object().unwrap()
    {
        assert!(max_error.as_f64().unwrap() < 2e-5, "{name}: {max_error}");
    }
}

/// Checks the assumptions of clipping: a record's gradient is independent of other records; padding and prompt tokens
/// (the latter stored as `-2 - token`) have no loss; and an invalid record affects only itself.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn gradients_are_per_record_and_cover_only_answer_tokens() {
    let Some(python) = python() else { return };
    let folder = tempfile::tempdir().unwrap();
    run_pretrained_script(&python, "make", folder.path());
    let base = folder.path().join("llama");
    let (model, width) = (pretrained_model(&base, &[LoraTarget::Query, LoraTarget::Down]), 18);
    let mut trainer =
        PretrainedTrainer::from_pretrained(&model, width, TOKENS, &Assets::new(&base)).unwrap();
    let layout = model.layout(width, TOKENS);
    let parameters: Vec<f32> = layout
        .initial_parameters(1)
        .iter()
        .enumerate()
        .map(|(i, v)| v + 0.1 * (i as f32).cos())
        .collect();
    let row = |prompt_tokens: usize, answer_tokens: usize, salt: usize| -> Vec<f32> {
        let token = |i: usize| ((i * 5 + salt) % TOKENS) as f32;
        let all = (0..prompt_tokens)
            .map(|i| -2.0 - token(i))
            .chain((prompt_tokens..prompt_tokens + answer_tokens).map(token));
        let mut row: Vec<f32> = all.collect();
        row.resize(width, PADDING);
        row
    };
    let mut sum = |rows: &[Vec<f32>]| {
        let (values, labels) = (rows.concat(), vec![0.0; rows.len()]);
        let batch = Batch::new(Rows::new(&values, width).unwrap(), &labels).unwrap();
        trainer.clipped_gradient_sum(&parameters, &batch, 0.01).unwrap()
    };
    let rows = [row(5, 4, 1), row(0, 18, 2), row(12, 6, 3)];
    let all = sum(&rows);
    let row_gradients = rows.each_ref().map(|row| sum(std::slice::from_ref(row)).sum);
    for (i, total) in all.sum.iter().enumerate() {
        let one_by_one: f64 = row_gradients.iter().map(|sum| sum[i]).sum();
        assert!((total - one_by_one).abs() < 1e-12, "{i}");
    }
    let norm = |sum: &[f64]| sum.iter().map(|v| v * v).sum::<f64>().sqrt();
    assert!(
        row_gradients.iter().all(|sum| (0.0099..=0.01).contains(&norm(sum))),
        "every record's gradient must be clipped"
    );
    // A row with prompt tokens but no answer tokens and a row of only padding give a zero gradient and no error.
    assert_eq!(norm(&sum(&[row(7, 0, 1), row(0, 0, 1)]).sum), 0.0);
    let mut broken = row(3, 5, 1);
    // This token is outside the vocabulary.
    broken[4] = TOKENS as f32;
    let with_broken = sum(&[broken, rows[0].clone()]);
    assert_eq!((with_broken.non_finite, with_broken.sum), (1, row_gradients[0].clone()));
}
