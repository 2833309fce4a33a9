//! Derives the job settings of a BERT-style encoder from its `config.json`.
//!
//! The job identifies the base model by the SHA-256 of its weights file. The
//! parent module handles decoders.

use serde_json::Value as Json;
use toml::{Table, Value};
use tributary_data::assets::file_sha256;
use tributary_hub_client::{CONFIG, Model, WEIGHTS, list_weight_files};
use tributary_job::family::{EncoderKind, Origin};

/// For each dimension of the architecture, its setting name in a job, and its names in the `config.json` of BERT and of
/// DistilBERT.
const SIZES: [(&str, [&str; 2]); 6] = [
    ("layers", ["num_hidden_layers", "n_layers"]),
    ("width", ["hidden_size", "dim"]),
    ("heads", ["num_attention_heads", "n_heads"]),
    ("hidden", ["intermediate_size", "hidden_dim"]),
    ("vocabulary", ["vocab_size", "vocab_size"]),
    ("positions", ["max_position_embeddings", "max_position_embeddings"]),
];

/// Returns the encoder's kind, or `None` if the model is not a supported encoder.
pub(super) fn kind(config: &Json) -> Option<EncoderKind> {
    match config.get("model_type")?.as_str()? {
        "bert" => Some(EncoderKind::Bert),
        "roberta" | "xlm-roberta" | "camembert" => Some(EncoderKind::Roberta),
        "distilbert" => Some(EncoderKind::Distilbert),
        _ => None,
    }
}

/// Rejects configurations that the built-in encoder does not implement.
pub(super) fn check(kind: EncoderKind, config: &Json) -> Result<(), String> {
    for (field, supported) in
        [("hidden_act", "gelu"), ("activation", "gelu"), ("position_embedding_type", "absolute")]
    {
        match config.get(field).and_then(Json::as_str) {
            Some(found) if found != supported => {
                return Err(format!(
                    "the base model's {field} is {found:?}; supported: {supported:?}"
                ));
            }
            _ => {}
        }
    }
    let check_number = |field: &str, supported: f64| match config.get(field).and_then(Json::as_f64)
    {
        Some(found) if found != supported => {
            Err(format!("the base model's {field} is {found}; supported: {supported}"))
        }
        _ => Ok(()),
    };
    check_number("layer_norm_eps", kind.epsilon())?;
    match kind {
        EncoderKind::Roberta => {
            // RoBERTa gives a text's first token the position `pad_token_id + 1`, and skips the lower positions.
            check_number("pad_token_id", f64::from(kind.skipped_positions()) - 1.0)?;
            check_number("type_vocab_size", f64::from(kind.token_types()))
        }
        EncoderKind::Bert => check_number("type_vocab_size", f64::from(kind.token_types())),
        EncoderKind::Distilbert => Ok(()),
    }
}

/// Sets the default trainable parameters: adapters on the last transformer block, which take a few seconds per round to
/// train, or only the classification head if `head_only` is set. `head_only` is set for jobs with differential privacy,
/// except those that classify text pairs. With 2,700 texts at epsilon 4, the AUC is 0.1 higher with the head alone than
/// with adapters (`simulations/scenarios/tuning/labels.toml`).
pub(super) fn set_default_adapters(section: &mut Table, head_only: bool) {
    let default_lora =
        || Table::from_iter([("layers".to_owned(), i64::from(!head_only).into())]).into();
    section.entry("lora").or_insert_with(default_lora);
}

/// Completes a job's `model` section, and returns a description of the base.
pub(super) fn complete_encoder(
    section: &mut Table,
    model: &Model,
    (kind, config): (EncoderKind, &Json),
    name: &str,
) -> Result<String, String> {
    check(kind, config)?;
    let names = list_weight_files(&model.folder).map_err(|error| error.to_string())?;
    if names != [WEIGHTS] {
        return Err("the encoder's weights are in several files; only a single file is supported"
            .to_owned());
    }
    let file = model.folder.join(WEIGHTS);
    let sha256 = file_sha256(&file).map_err(|error| error.to_string())?;
    let bytes = file.metadata().map_err(|error| format!("{}: {error}", file.display()))?.len();
    for (job_key, config_keys) in SIZES {
        let size = config_keys.iter().find_map(|field| config.get(*field)?.as_i64());
        let size = size.ok_or_else(|| format!("the base model's {} is missing", config_keys[0]))?;
        let skipped = if job_key == "positions" { i64::from(kind.skipped_positions()) } else { 0 };
        match section.get(job_key).and_then(Value::as_integer) {
            Some(stated) if stated != size - skipped => {
                let size = size - skipped;
                return Err(format!("model.{job_key} is {stated}, but the base model has {size}"));
            }
            _ => section.insert(job_key.into(), (size - skipped).into()),
        };
    }
    super::adapters::fill_classifier(section)?;
    section.insert("family".into(), "encoder".into());
    section.insert("base".into(), sha256.into());
    let stringify_error =
        |value: Result<Value, toml::ser::Error>| value.map_err(|error| error.to_string());
    if !kind.is_bert() {
        section.insert("kind".into(), stringify_error(Value::try_from(kind))?);
    }
    // Record an origin only for a model that came from the Hugging Face hub, since a local folder may have the same
    // name as an unrelated hub model.
    if let Some(revision) = &model.revision {
        let (revision, licence) = (Some(revision.clone()), model.licence.clone());
        // The job states the architecture itself, so training does not read the configuration.
        let mut companions = vec![super::public_file(model, CONFIG.to_owned())?];
        companions.extend(super::companion_files(model)?);
        let origin = Origin { name: name.to_owned(), revision, licence, bytes, companions };
        section.insert("origin".into(), stringify_error(Value::try_from(origin))?);
    }
    Ok(format!("an encoder for labelled texts, {} MB", bytes / 1_000_000))
}
