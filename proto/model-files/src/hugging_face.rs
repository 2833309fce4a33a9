//! The companion files that Hugging Face libraries need to load a model: the model family's configuration, or the
//! adapter files that [`peft`] generates. For trees, the companion file is an XGBoost model.

use std::path::{Path, PathBuf};

use tributary_job::family::Export;
use tributary_job::spec::{DataSpec, ModelSpec};

use crate::export::{ExportError, Files, read_file, write_with_permissions_of};
use crate::{peft, xgboost};

/// Name of the transformers configuration file, which is written next to `model.safetensors`.
pub const FILE: &str = "config.json";

/// Writes the companion files next to a model file: [`FILE`] for families that transformers supports, the [`peft`]
/// files for adapters, or an XGBoost file for trees. Adapters and trees are extracted from the model file. Returns the
/// path of the configuration or XGBoost file, or `None` if nothing was written.
///
/// # Errors
/// [`ExportError::Io`] or, for adapters and trees, any error in the model file.
pub fn write_config(
    model_path: &Path,
    model: &ModelSpec,
    data: &DataSpec,
) -> Result<Option<PathBuf>, ExportError> {
    let needs_weights =
        matches!(model.family().export(data), Export::Trees(_) | Export::Adapters(_));
    let file = if needs_weights { read_file(model_path)? } else { Vec::new() };
    let mut last = None;
    for (name, content) in companion_files(&file, model, data)? {
        let path = model_path.with_file_name(name);
        let written = match name {
            // If the model file is itself named like PEFT's weights file, do not overwrite it with the extracted
            // adapters, which lack the classification head.
            peft::TENSORS if path == model_path => continue,
            peft::TENSORS | xgboost::FILE => write_with_permissions_of(model_path, &path, &content),
            _ => tributary_files::replace(&path, &content, None),
        };
        written.map_err(ExportError::io(&path))?;
        last = Some(path);
    }
    Ok(last)
}

/// Returns the names and contents of the files that [`write_config`] writes, with the configuration last.
///
/// # Errors
/// For adapters and trees, any error in the model file.
pub fn companion_files(
    file: &[u8],
    model: &ModelSpec,
    data: &DataSpec,
) -> Result<Files, ExportError> {
    Ok(match model.family().export(data) {
        Export::Tensors => Vec::new(),
        Export::Trees(trees) => {
            vec![(xgboost::FILE, xgboost::file(file, trees, data, xgboost::Inputs::AsInTable)?)]
        }
        Export::Adapters(export) => peft::files(file, &export)?,
        Export::Transformers(config) => vec![(FILE, format!("{config:#}\n").into_bytes())],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use tributary_job::family::{Encoder, EncoderKind, Mlp};
    use tributary_job::spec::LabelSpec;

    #[test]
    fn config_is_written_for_transformers_but_not_tabular_models() {
        let data = DataSpec::new(LabelSpec::next_token(), Vec::new());
        let folder = tempfile::tempdir().unwrap();
        let model_path = folder.path().join("model.safetensors");
        let mlp = ModelSpec::Mlp(Mlp { hidden: vec![] });
        assert_eq!(write_config(&model_path, &mlp, &data).unwrap(), None);
        let encoder = ModelSpec::Encoder(Encoder {
            kind: EncoderKind::Bert,
            origin: None,
            base: None,
            layers: 2,
            width: 8,
            heads: 2,
            hidden: 12,
            vocabulary: 5,
            positions: 16,
            lora: None,
            masking: Some(0.15),
            pairs: false,
            embedding_norm: None,
            pooling: tributary_job::family::Pooling::Mean,
            normalise: false,
            text_features: None,
            microbatch: 4,
        });
        let path = write_config(&model_path, &encoder, &data).unwrap().unwrap();
        let written = std::fs::read(path).unwrap();
        let read: Value = serde_json::from_slice(&written).unwrap();
        assert_eq!(companion_files(&[], &encoder, &data).unwrap(), [(FILE, written)]);
        assert_eq!(read["architectures"], json!(["BertForMaskedLM"]));
    }
}
