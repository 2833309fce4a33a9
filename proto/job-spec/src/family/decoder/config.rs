//! The `config.json` with which transformers loads a released decoder, as Llama (RMS normalisation) or StableLM (layer
//! normalisation). Tensor names and shapes match those architectures.

use serde_json::{Value, json};

use super::{Decoder, NormKind};
use crate::data::{TextSpec, TokenizerSpec};

pub(super) fn build_config(model: &Decoder, text: &TextSpec) -> Value {
    // A line feed begins and ends a text.
    let separator = match &text.tokenizer {
        TokenizerSpec::Bytes => Some(10),
        TokenizerSpec::Characters { characters } => characters.chars().position(|c| c == '\n'),
        TokenizerSpec::File { .. } => None,
    };
    let mut config = json!({
        "hidden_size": model.width,
        "intermediate_size": model.hidden,
        "num_hidden_layers": model.layers,
        "num_attention_heads": model.heads,
        "num_key_value_heads": model.heads,
        "head_dim": model.width / model.heads,
        "hidden_act": "silu",
        "max_position_embeddings": text.context,
        "vocab_size": text.tokenizer.vocabulary(),
        "rope_theta": model.rotary_base,
        "tie_word_embeddings": true,
        "torch_dtype": "float32",
        "use_cache": true,
        "bos_token_id": separator,
        "eos_token_id": separator,
    });
    let architecture_fields = match model.norm {
        NormKind::Rms => json!({
            "architectures": ["LlamaForCausalLM"],
            "model_type": "llama",
            "rms_norm_eps": NormKind::EPSILON,
            "attention_bias": false,
            "mlp_bias": false,
        }),
        NormKind::Layer => json!({
            "architectures": ["StableLmForCausalLM"],
            "model_type": "stablelm",
            "layer_norm_eps": NormKind::EPSILON,
            "partial_rotary_factor": 1.0,
            "use_qkv_bias": false,
            "qk_layernorm": false,
            "use_parallel_residual": false,
        }),
    };
    if let (Some(fields), Value::Object(architecture_fields)) =
        (config.as_object_mut(), architecture_fields)
    {
        fields.extend(architecture_fields);
    }
    config
}

#[cfg(test)]
mod tests {
    use super::super::tests::decoder;
    use super::*;

    #[test]
    fn normalisation_selects_llama_or_stablelm() {
        let tokenizer = TokenizerSpec::Characters { characters: "ab\n".into() };
        let text = TextSpec {
            column: "t".into(),
            context: 16,
            tokenizer,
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
        let llama = build_config(&Decoder { norm: NormKind::Rms, ..decoder(8, 2) }, &text);
        assert_eq!(llama["model_type"], "llama");
        // The vocabulary has the three listed characters and one token for all others. The line feed has index 2.
        assert_eq!((&llama["vocab_size"], &llama["bos_token_id"]), (&json!(4), &json!(2)));
        assert_eq!(build_config(&decoder(8, 2), &text)["model_type"], "stablelm");
    }
}
