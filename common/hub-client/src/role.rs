//! Tells encoders, on which a job trains a classifier, from models that generate text.
//!
//! This module reads only a model's configuration, and downloads no weights.

use std::cell::OnceCell;

use serde_json::Value;

use crate::{CONFIG, HubError, PREPROCESSOR_CONFIG, download_folder, find, input_file, read_json};

/// The types of text and protein encoders whose names do not contain `bert`.
const OTHER_ENCODERS: [&str; 8] =
    ["mpnet", "electra", "esm", "longformer", "big_bird", "funnel", "roformer", "luke"];

/// Parts of the types of paired encoders. Others are recognised by the scale of their contrastive loss.
const PAIRED_ENCODERS: [&str; 4] = ["clip", "siglip", "clap", "align"];

/// Returns whether a model, given by its name on the hub or its folder, is an encoder of texts, proteins or images.
///
/// # Errors
/// If the model's configuration is not available, or [`HubError::Unsupported`].
pub fn is_encoder(name: &str) -> Result<bool, HubError> {
    // The folder of a job's model has a card instead of a configuration.
    let folder = std::path::Path::new(name);
    if !folder.join(CONFIG).is_file()
        && let Ok(card) = read_json(&folder.join("model-card.json"))
    {
        // Only language models are adapted.
        let format = card.get("format").and_then(Value::as_str).unwrap_or_default();
        let is_adapted = format.starts_with("tributary-adapted-model-card/");
        return Ok(!is_adapted && card.pointer("/model/tokens").is_none());
    }
    let downloaded = OnceCell::new();
    // The error ends a download before the weights.
    let note_and_stop = |config: &Value| {
        _ = downloaded.set(config.clone());
        Err(String::new())
    };
    let found = find((name, None), &download_folder(), &note_and_stop, &mut |_| {});
    let config = match downloaded.into_inner() {
        Some(config) => config,
        None => read_json(&found?.folder.join(CONFIG))?,
    };
    refuse_unsupported(name, &config)?;
    Ok(describes_encoder(&config))
}

/// Refuses a model of the timm library, whose configuration does not describe its layers, and a pair of encoders that
/// embeds texts together with pictures or sounds, which would be mistaken for a language model.
///
/// # Errors
/// [`HubError::Unsupported`].
pub fn refuse_unsupported(name: &str, config: &Value) -> Result<(), HubError> {
    let refuse = |kind, remedy| Err(HubError::Unsupported { name: name.to_owned(), kind, remedy });
    let has = |key: &str| config.get(key).is_some();
    let model_type = config.get("model_type").and_then(Value::as_str);
    if model_type.map_or(has("architecture") || has("pretrained_cfg"), |t| t == "timm_wrapper") {
        let remedy = "one in the format of transformers, such as microsoft/resnet-18";
        return refuse("a model of the timm library".to_owned(), remedy);
    }
    let model_type = model_type.unwrap_or_default();
    let is_paired = has("logit_scale_init_value")
        || PAIRED_ENCODERS.iter().any(|part| model_type.contains(part));
    if is_paired && (has("text_config") || has("vision_config")) {
        let kind = format!(
            "a pair of encoders for texts and other media, like CLIP (model_type {model_type})"
        );
        return refuse(
            kind,
            "an encoder of only pictures or only texts, such as facebook/dinov2-small",
        );
    }
    Ok(())
}

fn describes_encoder(config: &Value) -> bool {
    let is_set = |key: &str| config.get(key).and_then(Value::as_bool) == Some(true);
    let model_type = config.get("model_type").and_then(Value::as_str).unwrap_or_default();
    let classes = config.get("architectures").and_then(Value::as_array).into_iter().flatten();
    let fills_gaps = classes.filter_map(Value::as_str).any(|name| name.ends_with("ForMaskedLM"));
    // A language model that also reads images has its settings in parts.
    let reads_only_images =
        input_file(config) == PREPROCESSOR_CONFIG && config.get("text_config").is_none();
    let is_known = model_type.contains("bert") || OTHER_ENCODERS.contains(&model_type);
    (is_known || fills_gaps || reads_only_images)
        && !is_set("is_decoder")
        && !is_set("is_encoder_decoder")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_configuration_in_a_folder_decides() {
        let folder = tempfile::tempdir().unwrap();
        let name = folder.path().to_str().unwrap();
        assert!(is_encoder(name).is_err());
        for (config, expected) in [
            (json!({ "model_type": "deberta-v2", "vocab_size": 9 }), true),
            (json!({ "model_type": "mpnet", "vocab_size": 9 }), true),
            (json!({ "model_type": "novel", "architectures": ["NovelForMaskedLM"] }), true),
            (json!({ "model_type": "resnet", "num_channels": 3 }), true),
            (json!({ "model_type": "bert", "is_decoder": true }), false),
            (json!({ "model_type": "llama", "vocab_size": 9 }), false),
            (json!({ "model_type": "t5", "is_encoder_decoder": true }), false),
        ] {
            std::fs::write(folder.path().join(CONFIG), config.to_string()).unwrap();
            assert_eq!(is_encoder(name).unwrap(), expected, "{config}");
        }
        let timm = json!({ "architecture": "resnet18", "num_classes": 1000 });
        std::fs::write(folder.path().join(CONFIG), timm.to_string()).unwrap();
        assert!(matches!(is_encoder(name), Err(HubError::Unsupported { .. })));
    }

    #[test]
    fn paired_encoders_are_refused_by_name_but_language_models_that_see_are_not() {
        let of_type = |name| json!({ "model_type": name, "text_config": {}, "vision_config": {} });
        let mut novel = of_type("novel");
        novel["logit_scale_init_value"] = 2.6.into();
        for (config, name) in
            [(of_type("clip"), "clip"), (of_type("siglip2"), "siglip2"), (novel, "novel")]
        {
            let error = refuse_unsupported("base", &config).unwrap_err().to_string();
            assert!(error.contains(&format!("model_type {name}")), "{error}");
        }
        refuse_unsupported("base", &of_type("gemma3")).unwrap();
    }
}
