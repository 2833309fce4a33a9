//! Merges an adapter of rank 1 into a base model with one adapted layer, and compares with values computed by hand.

use std::collections::BTreeMap;

use safetensors::tensor::TensorView;
use safetensors::{Dtype, SafeTensors};
use serde_json::json;
use tempfile::TempDir;
use tributary_files::base_model::TOKENIZER;
use tributary_job::Normalisation;
use tributary_job::family::pretrained::PublicFile;

use super::base::file_sha256;
use super::*;
use crate::bundle::{Form, export};
use crate::card;
use crate::export::write_model;
use crate::provenance::PRIVACY_STATEMENT;

/// Files that a merged model gets unchanged. Each holds its name as a JSON string.
const COPIED: [&str; 4] = [TOKENIZER, CHAT_TEMPLATE, "LICENSE.txt", PRIVACY_STATEMENT];

/// Writes a base model in bfloat16 whose tensors have these names and the values 1 to 6, and a model with an adapter
/// on `model.layers.0.q_proj`.
fn tuned(model_type: &str, shape: [usize; 2], names: &[&str]) -> (TempDir, TunedModel) {
    let folder = tempfile::tempdir().unwrap();
    let base = folder.path();
    let values: Vec<u8> =
        (1..=6u8).flat_map(|value| half::bf16::from(value).to_le_bytes()).collect();
    let tensor = |name| (name, TensorView::new(Dtype::BF16, shape.into(), &values).unwrap());
    let weights = safetensors::serialize(names.iter().copied().map(tensor), None).unwrap();
    let config = json!({ "model_type": model_type, "text_config": { "dtype": "bfloat16" } });
    fs::write(base.join("part.safetensors"), weights).unwrap();
    fs::write(base.join("config.json"), config.to_string()).unwrap();
    for name in COPIED {
        fs::write(base.join(name), json!(name).to_string()).unwrap();
    }
    let hash = |name: &str| file_sha256(&base.join(name)).unwrap();
    let pin = |name| {
        let bytes = base.join(name).metadata().unwrap().len();
        json!({ "name": name, "bytes": bytes, "sha256": hash(name) })
    };
    let files = ["config.json", "part.safetensors"].map(pin);
    let companions = [CHAT_TEMPLATE, "LICENSE.txt"].map(pin);
    let layer = json!({ "name": "model.layers.{}.q_proj", "targets": ["query"], "inputs": 3, "outputs": 2, "blocks": [0] });
    let architecture = json!({ "model_type": model_type, "task": "causal", "parameters": 12, "linear_parameters": 6,
        "layers": 1, "width": 3, "hidden": 3, "heads": 1, "vocabulary": 9, "positions": 8, "maps": [layer] });
    let model = json!({ "family": "transformers", "base": "b", "lora": { "rank": 1, "alpha": 2.0, "targets": ["query"] },
        "resolved": { "files": files, "companions": companions, "architecture": architecture } });
    let tokenizer = json!({ "kind": "file", "sha256": hash(TOKENIZER), "vocabulary": 9 });
    let data = json!({ "text": { "column": "t", "context": 8, "tokenizer": tokenizer } });
    let description = ModelDescription {
        job: Some("own".to_owned()),
        data: serde_json::from_value(data).unwrap(),
        model: serde_json::from_value(model).unwrap(),
        normalisation: Normalisation::identity(0),
        personal: Vec::new(),
        agency: None,
    };
    let (path, metadata) = (base.join("tuned.bin"), description.to_metadata().unwrap());
    // A is [1, 0, 0.001], and B is [10, 20].
    write_model(&path, &description.layout(), &[1.0, 0.0, 0.001, 10.0, 20.0], &metadata).unwrap();
    let model = TunedModel::open(&path).unwrap();
    (folder, model)
}

/// Merges, and returns the tensors that have become 32-bit floats.
fn merge(folder: &TempDir, model: &TunedModel) -> Result<BTreeMap<String, Vec<f32>>, String> {
    let out = folder.path().join("out");
    export(&model.path, Form::Merged { base: folder.path() }, &out)
        .map_err(|error| error.to_string())?;
    let file = fs::read(out.join("part.safetensors")).unwrap();
    let tensors = SafeTensors::deserialize(&file).unwrap().tensors().into_iter();
    let floats =
        |bytes: &[u8]| bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
    let changed = tensors.filter(|(_, tensor)| tensor.dtype() == Dtype::F32);
    Ok(changed.map(|(name, tensor)| (name, floats(tensor.data()))).collect())
}

fn assert_close(found: &[f32], expected: [f32; 6]) {
    assert_eq!(found.len(), 6);
    assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-5), "{found:?}");
}

#[test]
fn only_the_decoders_layer_changes_and_the_other_files_are_copied() {
    let names = ["model.language_model.layers.0.q_proj.weight", "mtp.layers.0.q_proj.weight"];
    let (folder, model) = tuned("qwen3_5", [2, 3], &names);
    let changed = merge(&folder, &model).unwrap();
    assert_eq!(changed.len(), 1);
    assert_close(&changed[names[0]], [21.0, 2.0, 3.02, 44.0, 5.0, 6.04]);
    let out = folder.path().join("out");
    assert_eq!(read_json(&out.join("config.json")).unwrap()["text_config"]["dtype"], "float32");
    let mut unstated = json!({ "text_config": { "model_type": "qwen3_5_text" } });
    ask_for_full_precision(&mut unstated);
    assert_eq!(unstated["text_config"]["dtype"], "float32");
    let index = read_json(&out.join(INDEX)).unwrap();
    assert_eq!(
        (&index["weight_map"][names[1]], &index["metadata"]["total_size"]),
        (&json!("part.safetensors"), &json!(36))
    );
    for name in COPIED {
        assert_eq!(read_json(&out.join(name)).unwrap(), name);
    }
    assert!(merge(&folder, &model).unwrap_err().contains("specify a new folder"));
}

#[test]
fn a_nodes_assets_serve_as_the_base_and_a_missing_file_is_reported() {
    let (folder, model) = tuned("llama", [2, 3], &["model.layers.0.q_proj.weight"]);
    let assets = tempfile::tempdir().unwrap();
    let pinned = model.base().unwrap().files.iter().chain(model.description.model.companions());
    let names = pinned.map(|file: &PublicFile| (file.name.as_str(), file.asset_name()));
    for (name, asset) in names.chain([(TOKENIZER, "any name".to_owned())]) {
        fs::copy(folder.path().join(name), assets.path().join(asset)).unwrap();
    }
    fs::write(assets.path().join("NOTICE"), "of another model").unwrap();
    let merge_into = |name: &str| {
        let out = folder.path().join(name);
        let warnings = export(&model.path, Form::Merged { base: assets.path() }, &out).unwrap();
        assert!(out.join("part.safetensors").is_file() && !out.join("NOTICE").exists());
        assert!(warnings.iter().any(|warning| warning.contains(card::JSON)), "{warnings:?}");
        let is_reported = warnings.iter().any(|warning| warning.contains("LICENSE.txt"));
        (COPIED.map(|name| out.join(name).is_file()), is_reported)
    };
    assert_eq!(merge_into("whole"), ([true; 4], false));
    let licence = &model.description.model.companions()[1];
    fs::remove_file(assets.path().join(licence.asset_name())).unwrap();
    assert_eq!(merge_into("part"), ([true, true, false, true], true));
}

#[test]
fn the_layers_of_gpt2_are_transposed() {
    let (folder, model) = tuned("gpt2", [3, 2], &["layers.0.q_proj.weight"]);
    assert_close(
        &merge(&folder, &model).unwrap()["layers.0.q_proj.weight"],
        [21.0, 42.0, 3.0, 4.0, 5.02, 6.04],
    );
}

#[test]
fn a_missing_layer_or_another_base_is_refused_before_anything_is_written() {
    let (folder, model) = tuned("llama", [2, 3], &["model.layers.0.qkv.weight"]);
    assert!(merge(&folder, &model).unwrap_err().contains("merge_and_unload"));
    fs::write(folder.path().join(TOKENIZER), "other").unwrap();
    assert!(
        merge(&folder, &model).unwrap_err().contains("not the file that the model was tuned with")
    );
    assert!(!folder.path().join("out").exists());
}

#[test]
fn the_documents_of_another_job_are_refused_and_the_merged_files_name_the_job() {
    let (folder, model) = tuned("llama", [2, 3], &["model.layers.0.q_proj.weight"]);
    let write = |name: &str, job: &str| {
        let document = json!({ "job_hash": job, "about": { "job_hash": job } });
        write_json(&folder.path().join(name), &document).unwrap();
    };
    for name in [card::JSON, PRIVACY_STATEMENT] {
        write(name, "other");
        let error = merge(&folder, &model).unwrap_err();
        assert!(error.contains(name) && error.contains("another job"), "{error}");
        write(name, "own");
    }
    merge(&folder, &model).unwrap();
    for path in ["out", "out/part.safetensors"] {
        assert_eq!(merged_job(&folder.path().join(path)).as_deref(), Some("own"));
    }
    assert_eq!(merged_job(&folder.path().join("part.safetensors")), None);
}
