//! Loads a base model's tensors from a checkpoint into a network.

use std::path::Path;

use tch::Tensor;
use tributary_job::family::EncoderKind;
use tributary_training::checkpoint;

use crate::private::{Parameters, PerSampleError};

/// Loads all parameters, which use BERT's tensor names, from a checkpoint of the encoder architecture `kind`.
///
/// # Errors
/// As [`checkpoint::read`].
pub(crate) fn load(
    path: &Path,
    kind: EncoderKind,
    parameters: &mut Parameters,
) -> Result<(), PerSampleError> {
    let (mut ids, mut expected) = (Vec::new(), Vec::new());
    for (id, name, value) in parameters.all() {
        let shape = value.size();
        expected.push((name.to_owned(), shape.iter().map(|n| *n as usize).collect()));
        ids.push((id, shape));
    }
    let tensors = checkpoint::read(path, kind, &expected).map_err(PerSampleError::Network)?;
    for ((id, shape), values) in ids.into_iter().zip(tensors) {
        parameters.set(id, &Tensor::f_from_slice(&values)?.f_view(&shape[..])?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use safetensors::Dtype;
    use safetensors::tensor::TensorView;
    use tch::Kind;

    use super::*;
    use crate::private::encoder::{Encoder, EncoderOptions};

    /// Returns encoder parameters with distinct values.
    fn encoder() -> Parameters {
        let mut parameters = Parameters::new(Kind::Float, 4);
        let kind = EncoderKind::Bert;
        let (tokens, positions, layers, width, heads, hidden) = (5, 4, 2, 4, 2, 6);
        let options = EncoderOptions { kind, tokens, positions, layers, width, heads, hidden };
        Encoder::new(&mut parameters, options).unwrap();
        let values: Vec<f32> = (0..parameters.dimension()).map(|i| 1.0 + i as f32).collect();
        parameters.set_flat(&values).unwrap();
        parameters
    }

    /// Saves the parameters under new names, omitting those renamed to `None`, and reloads them.
    fn save_and_reload(
        rename: impl Fn(&str) -> Option<String>,
    ) -> Result<Parameters, PerSampleError> {
        let parameters = encoder();
        let mut tensors = Vec::new();
        for (_, name, value) in parameters.all() {
            let shape: Vec<usize> = value.size().iter().map(|n| *n as usize).collect();
            let values = crate::tensors::to_f32(value).unwrap();
            let bytes: Vec<u8> = values.iter().flat_map(|v| v.to_le_bytes()).collect();
            tensors.extend(rename(name).map(|name| (name, shape, bytes)));
        }
        let views = tensors.iter().map(|(name, shape, bytes)| {
            (name, TensorView::new(Dtype::F32, shape.clone(), bytes).unwrap())
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), safetensors::serialize(views, None).unwrap()).unwrap();
        let mut loaded = encoder();
        loaded.set_flat(&vec![0.0; parameters.dimension()]).unwrap();
        load(file.path(), EncoderKind::Bert, &mut loaded)?;
        Ok(loaded)
    }

    fn tensorflow_name(name: &str) -> String {
        name.replace("LayerNorm.weight", "LayerNorm.gamma")
            .replace("LayerNorm.bias", "LayerNorm.beta")
    }

    #[test]
    fn current_and_legacy_tensor_names_load_with_or_without_prefix() {
        let expected = encoder().flat().unwrap();
        for prefix in ["", "bert."] {
            let loaded = save_and_reload(|name| Some(format!("{prefix}{name}"))).unwrap();
            assert_eq!(loaded.flat().unwrap(), expected, "{prefix}");
            let legacy_name = |name: &str| Some(format!("{prefix}{}", tensorflow_name(name)));
            assert_eq!(
                save_and_reload(legacy_name).unwrap().flat().unwrap(),
                expected,
                "{prefix}, legacy names"
            );
        }
        let other = save_and_reload(|name| Some(format!("roberta.{name}")));
        assert!(
            other.is_err(),
            "a RoBERTa checkpoint must not load as BERT, because its positions start at 2"
        );
    }

    #[test]
    fn missing_tensor_error_suggests_the_nearest_name() {
        let error_message = |rename: &dyn Fn(&str) -> Option<String>| {
            save_and_reload(rename).unwrap_err().to_string()
        };
        let missing_layer_error = error_message(&|name| {
            (!name.contains("layer.1")).then(|| format!("bert.{}", tensorflow_name(name)))
        });
        let expected = "has no tensor encoder.layer.1.attention.self.query.weight; \
                      the most similar tensor name is bert.encoder.layer.0.attention.self.query.weight";
        assert!(missing_layer_error.contains(expected), "{missing_layer_error}");
        let renamed_norm_error =
            error_message(&|name| Some(name.replace("LayerNorm", "layer_norm")));
        assert!(
            renamed_norm_error
                .ends_with("the most similar tensor name is embeddings.layer_norm.weight"),
            "{renamed_norm_error}"
        );
        let empty_file_error = error_message(&|_| None);
        assert!(
            empty_file_error
                .contains("embeddings.word_embeddings.weight; the file contains no tensors"),
            "{empty_file_error}"
        );
    }
}
