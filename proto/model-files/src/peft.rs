//! Exports adapters for `peft.PeftModel.from_pretrained(base, folder)`.
//!
//! PEFT needs two files: the adapter tensors, and a configuration that lists the adapted modules of the base model. The
//! classification head is in neither, because no transformers class pools the tokens as the head does.
//! The export reads only the model file; it needs neither the parameter layout nor the base model.

use std::collections::BTreeSet;

use safetensors::{SafeTensors, serialize};
use serde_json::{Value, json};
use tributary_job::family::AdapterExport;

use crate::description::EXPORTED_KEYS;
use crate::export::{ExportError, Files, sorted_header};

/// Name of the adapter configuration file.
pub const CONFIG: &str = "adapter_config.json";

/// Name of the adapter weights file.
pub const TENSORS: &str = "adapter_model.safetensors";

/// Prefix that PEFT adds to the base model's module names.
pub(crate) const PREFIX: &str = "base_model.model.";

/// Suffixes of the two LoRA matrices.
pub const LORA_SUFFIXES: [&str; 2] = [".lora_A.weight", ".lora_B.weight"];

/// Builds both PEFT files from the bytes of a model file. An adapter with a personalised matrix is omitted, because the
/// model file lacks that matrix. Returns no files if no adapter remains.
///
/// # Errors
/// [`ExportError`].
pub(crate) fn files(model: &[u8], export: &AdapterExport<'_>) -> Result<Files, ExportError> {
    let (_, header) = SafeTensors::read_metadata(model)?;
    let file = SafeTensors::deserialize(model)?;
    let names = file.names();
    let modules = adapted_modules(&names);
    if modules.is_empty() {
        return Ok(Vec::new());
    }
    let names = modules
        .iter()
        .flat_map(|module| LORA_SUFFIXES.map(|part| format!("{PREFIX}{module}{part}")));
    let tensors: Vec<_> = names
        .map(|name| file.tensor(&name).map(|tensor| (name, tensor)))
        .collect::<Result<_, _>>()?;
    let mut metadata = header.metadata().clone().unwrap_or_default();
    metadata.retain(|key, _| EXPORTED_KEYS.contains(&key.as_str()));
    let tensors = sorted_header(&serialize(tensors, Some(metadata))?)?;
    let config = format!("{:#}\n", config(export, &modules)).into_bytes();
    Ok(vec![(TENSORS, tensors), (CONFIG, config)])
}

/// Returns the names of the base model's modules for which both LoRA matrices are present.
fn adapted_modules<'a>(names: &[&'a str]) -> BTreeSet<&'a str> {
    let [a, b] = LORA_SUFFIXES.map(|part| -> BTreeSet<&'a str> {
        let names = names.iter().copied();
        names.filter_map(|name| name.strip_prefix(PREFIX)?.strip_suffix(part)).collect()
    });
    a.intersection(&b).copied().collect()
}

fn config(export: &AdapterExport<'_>, modules: &BTreeSet<&str>) -> Value {
    let AdapterExport { lora, base, task, transposed } = *export;
    json!({
        "peft_type": "LORA",
        "task_type": Some(task).filter(|task| !task.is_empty()),
        "base_model_name_or_path": base.map(|(name, _)| name),
        "revision": base.and_then(|(_, revision)| revision),
        "r": lora.rank,
        "lora_alpha": lora.alpha,
        "lora_dropout": 0.0,
        "bias": "none",
        "fan_in_fan_out": transposed,
        "use_rslora": false,
        // Use full module names: PEFT matches suffixes, so `output.dense` would also match `attention.output.dense`.
        "target_modules": modules,
        "inference_mode": true,
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use tributary_job::family::{Encoder, EncoderKind, LoraSpec, LoraTarget, ModelSpec};
    use tributary_job::spec::{DataSpec, LabelSpec, TextSpec, TokenizerSpec};
    use tributary_job::{Normalisation, ParameterLayout};

    use super::*;
    use crate::ModelDescription;
    use crate::bundle::{Form, export};
    use crate::description::{KEY_JOB, KEY_SIMULATION};
    use crate::export::{read_with_description, write_model};
    use crate::hugging_face::{self, write_config};

    pub(crate) fn adapters(targets: &[LoraTarget], layers: Option<u32>) -> ModelDescription {
        let text = TextSpec {
            column: "t".into(),
            context: 8,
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
        let model = ModelSpec::Encoder(Encoder {
            kind: EncoderKind::Bert,
            origin: None,
            base: Some("ab".repeat(32)),
            layers: 3,
            width: 8,
            heads: 2,
            hidden: 12,
            vocabulary: 13,
            positions: 7,
            lora: Some(LoraSpec { rank: 2, alpha: 4.0, targets: targets.to_vec(), layers }),
            masking: None,
            pairs: false,
            embedding_norm: None,
            pooling: tributary_job::family::Pooling::Mean,
            normalise: false,
            text_features: None,
            microbatch: 4,
        });
        let label = LabelSpec::binary("y", "1", "0");
        ModelDescription {
            job: Some("ab12".into()),
            data: DataSpec { text: Some(text), ..DataSpec::new(label, Vec::new()) },
            model,
            normalisation: Normalisation::identity(0),
            personal: Vec::new(),
            agency: None,
        }
    }

    /// Writes a model file and its companion files; returns the configuration's path.
    pub(crate) fn write_files(path: &Path, description: &ModelDescription) -> Option<PathBuf> {
        let (layout, metadata) = (description.layout(), description.to_metadata().unwrap());
        write_model(path, &layout, &layout.initial_parameters(1), &metadata).unwrap();
        write_config(path, &description.model, &description.data).unwrap()
    }

    fn json_of(path: &Path) -> Value {
        serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
    }

    #[test]
    fn export_uses_peft_file_and_tensor_names() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("model.safetensors");
        let description = adapters(&[LoraTarget::Query, LoraTarget::Down], Some(2));
        let config = json_of(&write_files(&path, &description).unwrap());
        // The same export can be produced from the model file alone.
        fs::remove_file(folder.path().join(TENSORS)).unwrap();
        export(&path, Form::Files, &path).unwrap();
        assert_eq!(json_of(&folder.path().join(CONFIG)), config);
        assert_eq!(config["peft_type"], "LORA");
        assert_eq!((&config["r"], &config["lora_alpha"]), (&json!(2), &json!(4.0)));
        let module = |layer: u32, module: &str| format!("encoder.layer.{layer}.{module}");
        let modules: Vec<String> = [1, 2]
            .into_iter()
            .flat_map(|layer| {
                [module(layer, "attention.self.query"), module(layer, "output.dense")]
            })
            .collect();
        assert_eq!(config["target_modules"], json!(modules));

        let files = hugging_face::companion_files(
            &fs::read(&path).unwrap(),
            &description.model,
            &description.data,
        );
        for (name, content) in files.unwrap() {
            assert!(fs::read(folder.path().join(name)).unwrap() == content, "{name}");
        }

        let bytes = fs::read(folder.path().join(TENSORS)).unwrap();
        let file = SafeTensors::deserialize(&bytes).unwrap();
        // Each of the four adapted modules has two LoRA matrices.
        assert_eq!(file.len(), 8, "the classification head must not be exported");
        let shape = |name: &str| file.tensor(name).unwrap().shape().to_vec();
        let down = "base_model.model.encoder.layer.2.output.dense";
        assert_eq!(shape(&format!("{down}.lora_A.weight")), [2, 12]);
        assert_eq!(shape(&format!("{down}.lora_B.weight")), [8, 2]);
        let model_file = fs::read(&path).unwrap();
        let model_file = SafeTensors::deserialize(&model_file).unwrap();
        for (name, tensor) in file.tensors() {
            assert_eq!(model_file.tensor(&name).unwrap(), tensor, "{name}");
        }
        let (_, header) = SafeTensors::read_metadata(&bytes).unwrap();
        let metadata = header.metadata().clone().unwrap();
        assert_eq!((metadata["format"].as_str(), metadata.len()), ("pt", 2));
        assert_eq!(metadata[KEY_JOB], "ab12");
    }

    #[test]
    fn adapters_keep_the_simulation_warning() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("model.safetensors");
        let description = adapters(&[LoraTarget::Query], None);
        let (layout, mut metadata) = (description.layout(), description.to_metadata().unwrap());
        metadata.insert(KEY_SIMULATION.to_owned(), "simulated".to_owned());
        write_model(&path, &layout, &layout.initial_parameters(1), &metadata).unwrap();
        export(&path, Form::Files, &path).unwrap();
        let bytes = fs::read(folder.path().join(TENSORS)).unwrap();
        let (_, header) = SafeTensors::read_metadata(&bytes).unwrap();
        assert_eq!(header.metadata().as_ref().unwrap()[KEY_SIMULATION], "simulated");
    }

    /// If the model file is itself named `adapter_model.safetensors`, the extracted adapters do not overwrite it.
    #[test]
    fn export_does_not_overwrite_the_model_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(TENSORS);
        let description = adapters(&[LoraTarget::Up], None);
        write_files(&path, &description).unwrap();
        assert_eq!(read_with_description(&path).unwrap().0, description);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    fn partly_personalised_adapters_are_not_exported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("model.safetensors");
        let two_adapters = adapters(&[LoraTarget::Query, LoraTarget::Value], Some(1));
        let layout = ParameterLayout::from_model(&two_adapters.model, 6, 1);
        let tensors_matching = |part: &str| -> Vec<String> {
            let names = layout.tensors().iter().map(|tensor| tensor.name.clone());
            names.filter(|name| name.contains(part)).collect()
        };
        let all_personalised =
            ModelDescription { personal: tensors_matching("lora_B"), ..two_adapters.clone() };
        assert_eq!(write_files(&path, &all_personalised), None);
        let one_personalised =
            ModelDescription { personal: tensors_matching("query.lora_B"), ..two_adapters };
        let config = json_of(&write_files(&path, &one_personalised).unwrap());
        assert_eq!(config["target_modules"], json!(["encoder.layer.2.attention.self.value"]));
    }

    #[cfg(unix)]
    #[test]
    fn adapter_file_inherits_the_model_file_permissions() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("model.safetensors");
        let description = adapters(&[LoraTarget::Key], None);
        write_files(&path, &description).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        write_config(&path, &description.model, &description.data).unwrap();
        let mode = fs::metadata(folder.path().join(TENSORS)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
