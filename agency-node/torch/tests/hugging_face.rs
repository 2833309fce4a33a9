//! Tests that Hugging Face's transformers loads exported models and computes the same outputs.
//!
//! Needs a Python with torch and transformers: `cargo xtask check-hf` sets one up and runs these tests. Without such a
//! Python, each test is skipped, unless `TRIBUTARY_REQUIRE_HF=1` is set.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tributary_data::assets::file_sha256;
use tributary_data::source::CsvTable;
use tributary_data::{Assets, Dataset};
use tributary_job::Normalisation;
use tributary_job::family::{
    Decoder, Encoder, EncoderKind, Family as _, LoraSpec, LoraTarget, ModelSpec, NormKind,
};
use tributary_job::spec::{DataSpec, LabelSpec, TextSpec, TokenizerSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_model_files::hugging_face::write_config;
use tributary_torch::{ClassifierTrainer, LanguageTrainer, MaskedTrainer};
use tributary_training::{Rows, Trainer as _};

const SCRIPT: &str = "hugging_face.py";

/// Returns a Python interpreter that can import `torch` and `transformers`, or `None` if there is none and
/// `TRIBUTARY_REQUIRE_HF` does not forbid skipping the test.
pub(crate) fn python() -> Option<PathBuf> {
    let configured = std::env::var_os("TRIBUTARY_HF_PYTHON").map(PathBuf::from);
    let python = configured.unwrap_or_else(|| "python3".into());
    let found = Command::new(&python).args(["-c", "import torch, transformers"]).output();
    if found.is_ok_and(|output| output.status.success()) {
        return Some(python);
    }
    let required = std::env::var_os("TRIBUTARY_REQUIRE_HF").is_some_and(|value| value == "1");
    assert!(!required, "TRIBUTARY_REQUIRE_HF is set, but {} has no transformers", python.display());
    println!("skipped: no Python with transformers; `cargo xtask check-hf` sets one up");
    None
}

/// Runs the Python script on a case, asserts that its outputs are within 1e-4 of those in `case`, and returns its JSON
/// result.
fn run_comparison(python: &Path, kind: &str, folder: &Path, case: &Value) -> Value {
    std::fs::write(folder.join("case.json"), case.to_string()).unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(SCRIPT);
    let output = Command::new(python).arg(script).arg(kind).arg(folder).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{kind}: {errors}");
    let comparison: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(comparison["largest_difference"].as_f64().unwrap() < 1e-4, "{kind}: {comparison}");
    comparison
}

fn data(context: u32, masked: bool) -> DataSpec {
    let text = TextSpec {
        column: "t".into(),
        context,
        tokenizer: TokenizerSpec::Bytes,
        masked,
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
    DataSpec { text: Some(text), ..DataSpec::new(LabelSpec::next_token(), Vec::new()) }
}

/// Exports a model to `folder` after perturbing all initial parameters, including those of the normalisation layers.
/// Returns the perturbed parameters.
fn export_model(folder: &Path, model: ModelSpec, data: &DataSpec) -> Vec<f32> {
    let layout = model.family().layout(data.input_width(), data.output_width());
    let perturb = |(i, v): (usize, &f32)| v * 1.5 + 0.05 * (i as f32).sin();
    let parameters: Vec<f32> =
        layout.initial_parameters(3).iter().enumerate().map(perturb).collect();
    let path = folder.join("model.safetensors");
    let description = ModelDescription {
        personal: Vec::new(),
        agency: None,
        job: None,
        data: data.clone(),
        model,
        normalisation: Normalisation::identity(0),
    };
    write_model(&path, &layout, &parameters, &description.to_metadata().unwrap()).unwrap();
    write_config(&path, &description.model, data).unwrap().unwrap();
    parameters
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn released_decoder_logits_match_transformers() {
    let Some(python) = python() else { return };
    for norm in [NormKind::Rms, NormKind::Layer] {
        let model = Decoder {
            layers: 3,
            width: 48,
            heads: 4,
            hidden: 100,
            norm,
            rotary_base: 5e3,
            microbatch: 2,
        };
        let data = data(33, false);
        let (inputs, outputs) = (data.input_width(), data.output_width());
        let folder = tempfile::tempdir().unwrap();
        let parameters = export_model(folder.path(), ModelSpec::Decoder(model.clone()), &data);
        let token = |i: usize| ((i * i * 31 + 7 * i) % 256) as f32;
        let windows: Vec<f32> = (0..3 * inputs).map(token).collect();
        let mut trainer = LanguageTrainer::new(&model, inputs, outputs).unwrap();
        let rows = Rows::new(&windows, inputs).unwrap();
        let logits = trainer.logits(&parameters, rows).unwrap();
        let tokens: Vec<Vec<u32>> = windows
            .chunks(inputs)
            .map(|row| row[..inputs - 1].iter().map(|v| *v as u32).collect())
            .collect();
        let case = json!({ "tokens": tokens, "logits": logits });
        let comparison = run_comparison(&python, "decoder", folder.path(), &case);
        let found = comparison["parameters"].as_u64().unwrap();
        assert_eq!(
            found,
            parameters.len() as u64,
            "every parameter must come from the file, with none randomly initialised"
        );
    }
}

/// Returns padded texts of 33, 22 and 11 tokens. If `masked` is set, each row ends with the mask token, 256.
fn texts(masked: bool) -> Vec<f32> {
    let token = |row: usize, i: usize| {
        if i < 33 - 11 * row {
            ((i * i * 31 + 7 * i + row) % 257) as f32
        } else {
            tributary_data::PADDING
        }
    };
    let row = |row| (0..33).map(move |i| token(row, i)).chain(masked.then_some(256.0));
    (0..3).flat_map(row).collect()
}

/// Covers encoders without adapters: a `BertForMaskedLM`, and a `BertModel` with Tributary's classification head.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn released_encoder_outputs_match_transformers() {
    let Some(python) = python() else { return };
    let encoder = |masking| Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base: None,
        layers: 3,
        width: 48,
        heads: 4,
        hidden: 100,
        vocabulary: 257,
        positions: 40,
        lora: None,
        masking,
        pairs: false,
        embedding_norm: None,
        pooling: tributary_job::family::Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch: 2,
    };
    let tokens = |rows: &[f32], width: usize| -> Vec<Vec<i64>> {
        rows.chunks(width).map(|row| row[..33].iter().map(|v| *v as i64).collect()).collect()
    };
    let (model, masked, folder) =
        (encoder(Some(0.15)), data(33, true), tempfile::tempdir().unwrap());
    let parameters = export_model(folder.path(), ModelSpec::Encoder(model.clone()), &masked);
    let windows = texts(true);
    // A row has 34 values: 33 token positions and the mask token.
    let mut trainer = MaskedTrainer::new(&model, 34).unwrap();
    let logits = trainer.logits(&parameters, Rows::new(&windows, 34).unwrap()).unwrap();
    let case = json!({ "tokens": tokens(&windows, 34), "logits": logits });
    let found = run_comparison(&python, "masked", folder.path(), &case);
    assert_eq!(found["class"], "BertForMaskedLM");
    assert_eq!(found["parameters"].as_u64().unwrap(), parameters.len() as u64);

    let label = LabelSpec::classes("y", ["a", "b", "c"]);
    let (model, labelled) = (encoder(None), DataSpec { label, ..data(33, false) });
    let parameters = export_model(folder.path(), ModelSpec::Encoder(model.clone()), &labelled);
    let windows = texts(false);
    let mut trainer = ClassifierTrainer::new(&model, 33, 3, &Assets::none()).unwrap();
    let probabilities = trainer.predict(&parameters, Rows::new(&windows, 33).unwrap()).unwrap();
    let case = json!({ "tokens": tokens(&windows, 33), "probabilities": probabilities });
    run_comparison(&python, "classifier", folder.path(), &case);
}

const SENTENCES: [&str; 4] = [
    "The agency uses the model to sort letters by topic.",
    "Facial recognition at the border; decisions are reviewed by an officer!",
    "A chatbot answers questions about retirement benefits (Spanish: jubilaci\u{f3}n).",
    "x",
];

/// The real all-MiniLM-L6-v2 checkpoint and its tokenizer give the same embeddings here as in Python.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn pretrained_sentence_encoder_gives_the_same_embeddings_as_in_python() {
    let Some(python) = python() else { return };
    let Some(folder) = std::env::var_os("TRIBUTARY_MINILM").map(PathBuf::from) else {
        let required = std::env::var_os("TRIBUTARY_REQUIRE_HF").is_some_and(|value| value == "1");
        assert!(!required, "TRIBUTARY_REQUIRE_HF is set, but TRIBUTARY_MINILM is not");
        println!("skipped: TRIBUTARY_MINILM names no folder with all-MiniLM-L6-v2");
        return;
    };
    let hash = |name: &str| file_sha256(&folder.join(name)).unwrap();
    let text = TextSpec {
        column: "text".into(),
        context: 64,
        tokenizer: TokenizerSpec::File { sha256: hash("tokenizer.json"), vocabulary: 30_522 },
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
    let label = LabelSpec::binary("y", "1", "0");
    let spec = DataSpec { text: Some(text), ..DataSpec::new(label, Vec::new()) };
    let mut table = String::from("y,text\n");
    SENTENCES.iter().for_each(|s| table += &format!("1,\"{s}\"\n"));
    let assets = Assets::new(&folder);
    let mut table = CsvTable::new(table.as_bytes(), b',').unwrap();
    let (data, _) = Dataset::read_table_tolerant(&mut table, &spec, &assets).unwrap();
    let model = Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base: Some(hash("model.safetensors")),
        layers: 6,
        width: 384,
        heads: 12,
        hidden: 1536,
        vocabulary: 30_522,
        positions: 512,
        lora: Some(LoraSpec {
            rank: 4,
            alpha: 8.0,
            targets: vec![LoraTarget::Query, LoraTarget::Value],
            layers: None,
        }),
        masking: None,
        pairs: false,
        embedding_norm: None,
        pooling: tributary_job::family::Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch: 3,
    };
    let mut trainer = ClassifierTrainer::new(&model, 64, 1, &assets).unwrap();
    let parameters = model.layout(64, 1).initial_parameters(1);
    let mut windows = Vec::new();
    data.features(&[0, 1, 2, 3], &Normalisation::identity(0), &mut windows);
    let mut means = trainer.mean_embeddings(&parameters, Rows::new(&windows, 64).unwrap()).unwrap();
    for mean in means.chunks_mut(384) {
        let norm = mean.iter().map(|v| v * v).sum::<f32>().sqrt();
        mean.iter_mut().for_each(|v| *v /= norm);
    }
    let case = tempfile::tempdir().unwrap();
    let embeddings = json!({ "model": folder, "sentences": SENTENCES, "embeddings": means });
    run_comparison(&python, "encoder", case.path(), &embeddings);
}
