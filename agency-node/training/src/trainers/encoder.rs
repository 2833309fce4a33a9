//! Describes a job of the family `encoder` to the transformers trainer. Such a job states its architecture itself, and a
//! node has only the base model's weights.

use serde_json::{Value, json};
use tributary_job::family::pretrained::AdaptedLinearLayer;
use tributary_job::family::{Encoder, EncoderKind, LoraSpec};

/// Returns the Hugging Face model type of an architecture.
pub(super) fn model_type(kind: EncoderKind) -> &'static str {
    match kind {
        EncoderKind::Bert => "bert",
        EncoderKind::Roberta => "roberta",
        EncoderKind::Distilbert => "distilbert",
    }
}

/// Returns the `config.json` with which transformers computes what the built-in trainer does.
pub(super) fn config(model: &Encoder) -> Value {
    let kind = model.kind;
    let [layers, width, heads, hidden] = match kind {
        EncoderKind::Distilbert => ["n_layers", "dim", "n_heads", "hidden_dim"],
        _ => ["num_hidden_layers", "hidden_size", "num_attention_heads", "intermediate_size"],
    };
    json!({
        "model_type": model_type(kind),
        layers: model.layers,
        width: model.width,
        heads: model.heads,
        hidden: model.hidden,
        "vocab_size": model.vocabulary,
        "max_position_embeddings": model.positions + kind.skipped_positions(),
        "type_vocab_size": kind.token_types(),
        "layer_norm_eps": kind.epsilon(),
    })
}

/// Returns the layers with adapters, in the order of the job's parameters.
pub(super) fn adapted_layers(model: &Encoder, lora: &LoraSpec) -> Vec<AdaptedLinearLayer> {
    let mut layers = Vec::new();
    for block in lora.blocks(model.layers) {
        for target in &lora.targets {
            let (name, inputs, outputs) =
                target.linear_layer(model.width as usize, model.hidden as usize);
            let name = model.kind.name(&format!("encoder.layer.{block}.{name}"));
            layers.push(AdaptedLinearLayer { name, inputs, outputs });
        }
    }
    layers
}
