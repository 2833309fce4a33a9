//! Tests that PEFT loads exported adapters onto an exported base model and computes the same logits as Tributary's
//! trainer.
//!
//! Needs a Python with torch, transformers and peft: `cargo xtask check-hf` sets one up and runs this. Without such a
//! Python, each test is skipped, unless `TRIBUTARY_REQUIRE_HF=1` is set.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tributary_data::assets::file_sha256;
use tributary_data::{Assets, PADDING};
use tributary_job::Normalisation;
use tributary_job::family::{Encoder, EncoderKind, Family as _, LoraSpec, LoraTarget, ModelSpec};
use tributary_job::spec::{DataSpec, LabelSpec, TextSpec, TokenizerSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_model_files::hugging_face::write_config;
use tributary_training::built_in::text_trainer;
use tributary_training::{Rows, Trainer};

use super::ClassifierTrainer;

const CONTEXT: usize = 20;
const CLASSES: usize = 3;

/// Returns a Python interpreter that can import `peft`, or `None` if there is none and the test may be skipped.
fn python() -> Option<PathBuf> {
    let configured = std::env::var_os("TRIBUTARY_HF_PYTHON").map(PathBuf::from);
    let python = configured.unwrap_or_else(|| "python3".into());
    let found = Command::new(&python).args(["-c", "import peft"]).output();
    if found.is_ok_and(|output| output.status.success()) {
        return Some(python);
    }
    let required = std::env::var_os("TRIBUTARY_REQUIRE_HF").is_some_and(|value| value == "1");
    assert!(!required, "TRIBUTARY_REQUIRE_HF is set, but {} has no peft", python.display());
    println!("skipped: no Python with peft; `cargo xtask check-hf` sets one up");
    None
}

fn encoder(base: Option<String>, lora: Option<LoraSpec>) -> Encoder {
    Encoder {
        kind: EncoderKind::Bert,
        origin: None,
        base,
        layers: 3,
        width: 24,
        heads: 4,
        hidden: 40,
        vocabulary: 256,
        positions: 30,
        lora,
        masking: None,
        pairs: false,
        embedding_norm: None,
        pooling: tributary_job::family::Pooling::Mean,
        normalise: false,
        text_features: None,
        microbatch: 2,
    }
}

/// Exports a model with perturbed initial parameters to `folder`, and returns the parameters.
fn export_model(folder: &Path, model: &Encoder) -> Vec<f32> {
    let text = TextSpec {
        column: "t".into(),
        context: CONTEXT as u32,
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
    let label = LabelSpec::classes("y", ["a", "b", "c"]);
    let data = DataSpec { text: Some(text), ..DataSpec::new(label, Vec::new()) };
    let layout = model.layout(CONTEXT, CLASSES);
    let perturb = |(i, v): (usize, &f32)| v * 1.5 + 0.1 * (i as f32).sin();
    let parameters: Vec<f32> =
        layout.initial_parameters(3).iter().enumerate().map(perturb).collect();
    let description = ModelDescription {
        job: None,
        data,
        model: ModelSpec::Encoder(model.clone()),
        normalisation: Normalisation::identity(0),
        personal: Vec::new(),
        agency: None,
    };
    std::fs::create_dir(folder).unwrap();
    let path = folder.join("model.safetensors");
    write_model(&path, &layout, &parameters, &description.to_metadata().unwrap()).unwrap();
    write_config(&path, &description.model, &description.data).unwrap().unwrap();
    parameters
}

/// Texts of 20, 13 and 6 bytes.
fn texts() -> Vec<f32> {
    let token = |row: usize, i: usize| {
        if i < CONTEXT - 7 * row {
            // The tokens start at 2, because 1 is RoBERTa's padding token.
            (2 + (i * i * 31 + 7 * i + row) % 254) as f32
        } else {
            PADDING
        }
    };
    (0..3).flat_map(|row| (0..CONTEXT).map(move |i| token(row, i))).collect()
}

/// Loads the adapters in `folder` with PEFT, asserts that PEFT's logits match `logits`, and returns the script's JSON
/// report.
fn compare_with_peft(python: &Path, folder: &Path, logits: &[f32]) -> Value {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/python/load_adapters.py");
    let tokens: Vec<Vec<i64>> =
        texts().chunks(CONTEXT).map(|row| row.iter().map(|v| *v as i64).collect()).collect();
    let case = json!({ "tokens": tokens, "logits": logits });
    std::fs::write(folder.join("case.json"), case.to_string()).unwrap();
    let output = Command::new(python).arg(&script).arg(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let comparison: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(comparison["largest_difference"].as_f64().unwrap() < 1e-4, "{comparison}");
    comparison
}

/// The `transformers` library writes the base models, and both the libtorch and the plain Rust trainer read them.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn adapter_logits_match_peft_for_every_encoder_kind() {
    let Some(python) = python() else { return };
    let folder = tempfile::tempdir().unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/python/make_encoders.py");
    let output = Command::new(&python).arg(script).arg(folder.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for (name, kind) in [
        ("bert", EncoderKind::Bert),
        ("roberta", EncoderKind::Roberta),
        ("distilbert", EncoderKind::Distilbert),
    ] {
        let case_dir = folder.path().join(format!("{name}-adapted"));
        std::fs::create_dir(&case_dir).unwrap();
        let base = case_dir.join("base");
        std::fs::rename(folder.path().join(name), &base).unwrap();
        let hash = file_sha256(&base.join("model.safetensors")).unwrap();
        let lora =
            LoraSpec { rank: 2, alpha: 5.0, targets: LoraTarget::ALL.to_vec(), layers: None };
        let model = Encoder { kind, ..encoder(Some(hash), Some(lora)) };
        let parameters = export_model(&case_dir.join("adapters"), &model);
        let (texts, assets) = (texts(), Assets::new(&base));
        let rows = Rows::new(&texts, CONTEXT).unwrap();
        let mut trainer = ClassifierTrainer::new(&model, CONTEXT, CLASSES, &assets).unwrap();
        compare_with_peft(&python, &case_dir, &trainer.logits(&parameters, rows).unwrap());
        let mut reference_trainer =
            text_trainer(&model, CONTEXT, CLASSES, &assets, NonZeroUsize::MIN).unwrap();
        let predictions = [&mut trainer as &mut dyn Trainer, reference_trainer.as_mut()]
            .map(|trainer| trainer.predict(&parameters, rows).unwrap());
        let differences = predictions[0].iter().zip(&predictions[1]).map(|(a, b)| (a - b).abs());
        assert!(differences.fold(0.0, f32::max) < 1e-5, "{name}: {predictions:?}");
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn released_adapter_logits_match_peft() {
    use LoraTarget::{Down, Key, Output, Query, Up, Value as Values};
    let Some(python) = python() else { return };
    let texts = texts();
    // Test `Down` without `Output`, because both layer names end in `output.dense` and PEFT matches layers by the end
    // of their names.
    for (targets, layers) in
        [(vec![Query, Down], None), (vec![Query, Key, Values, Output, Up, Down], Some(1))]
    {
        let folder = tempfile::tempdir().unwrap();
        let base = folder.path().join("base");
        export_model(&base, &encoder(None, None));
        let hash = file_sha256(&base.join("model.safetensors")).unwrap();
        let lora = LoraSpec { rank: 2, alpha: 5.0, targets, layers };
        let model = encoder(Some(hash), Some(lora));
        let parameters = export_model(&folder.path().join("adapters"), &model);
        let mut trainer =
            ClassifierTrainer::new(&model, CONTEXT, CLASSES, &Assets::new(&base)).unwrap();
        let logits = trainer.logits(&parameters, Rows::new(&texts, CONTEXT).unwrap()).unwrap();
        let comparison = compare_with_peft(&python, folder.path(), &logits);
        // For each class, the classification head has 24 weights and one bias. All other parameters belong to the
        // adapters.
        let head = CLASSES * (24 + 1);
        assert_eq!(comparison["adapters"].as_u64().unwrap(), (parameters.len() - head) as u64);
    }
}
