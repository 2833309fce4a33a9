//! The architecture of a GPT-2 or Llama style decoder, parsed from its `config.json`.
//!
//! It includes everything that tensor shapes do not reveal (heads, positions, normalisation epsilon), because a wrong
//! value would silently compute a different model. An unsupported setting is rejected with an error that names it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::serde_defaults::is_default;

/// The block architecture and tensor naming.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DecoderKind {
    /// As GPT-2 (Radford et al. 2019): learned positions, layer normalisation, one fused linear layer for query, key
    /// and value.
    Gpt2,
    /// As Llama (Touvron et al. 2023): rotary positions, root-mean-square normalisation, a gated feed-forward part. Mistral,
    /// Qwen2, Qwen3 and SmolLM2 are of this kind.
    #[default]
    Llama,
}

/// The scaling of rotary positions for longer contexts.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum RotaryScaling {
    /// All frequencies are scaled equally.
    Linear {
        /// The number by which position indices are divided.
        factor: f64,
    },
    /// Wavelength-dependent scaling, as in Llama 3.
    Llama3 {
        /// The divisor of the low frequencies (long wavelengths).
        factor: f64,
        /// A frequency is divided by `factor` if its wavelength exceeds `original_positions / low_frequency_factor`.
        low_frequency_factor: f64,
        /// A frequency is unchanged if its wavelength is below `original_positions / high_frequency_factor`.
        high_frequency_factor: f64,
        /// The context length with which the model was originally trained.
        original_positions: u32,
    },
}

/// The architecture of a pretrained decoder.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DecoderNetwork {
    /// The block architecture.
    pub kind: DecoderKind,
    /// Number of transformer blocks.
    pub layers: u32,
    /// Width of the residual stream.
    pub width: u32,
    /// Number of attention heads.
    pub heads: u32,
    /// Number of key and value heads, each shared by a group of query heads.
    pub key_value_heads: u32,
    /// Width of a head.
    pub head_width: u32,
    /// Inner width of the feed-forward part.
    pub hidden: u32,
    /// Vocabulary size.
    pub vocabulary: u32,
    /// Maximum context length in tokens.
    pub positions: u32,
    /// The normalisation epsilon.
    pub epsilon: f64,
    /// Whether the output projection is tied to the embedding.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tied: bool,
    /// Whether query, key and value have a bias.
    #[serde(default, skip_serializing_if = "is_default")]
    pub query_bias: bool,
    /// Whether attention's output has a bias.
    #[serde(default, skip_serializing_if = "is_default")]
    pub output_bias: bool,
    /// Whether the feed-forward part has biases.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hidden_bias: bool,
    /// Whether queries and keys are normalised head by head.
    #[serde(default, skip_serializing_if = "is_default")]
    pub head_norm: bool,
    /// Base frequency (theta) of the rotary position embeddings; absent if the model has learned position embeddings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotary_base: Option<f64>,
    /// The scaling of the rotary positions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotary_scaling: Option<RotaryScaling>,
}

impl DecoderNetwork {
    /// Reads the `config.json` of a model in the format of the Hugging Face `transformers` library.
    ///
    /// # Errors
    /// If a setting is unsupported or missing.
    pub fn from_config(config: &Value) -> Result<Self, String> {
        let config = Config(config);
        let kind = config.0.get("model_type").and_then(Value::as_str).unwrap_or_default();
        let network = match kind {
            "gpt2" => parse_gpt2(&config)?,
            "llama" | "mistral" | "qwen2" | "qwen3" => parse_llama(&config, kind)?,
            other => {
                return Err(format!(
                    "model_type is {other:?}; adapters for text generation support gpt2, llama, mistral, qwen2 and qwen3"
                ));
            }
        };
        network.check().map(|()| network)
    }

    /// Checks that the dimensions are in range and consistent.
    pub(super) fn check(&self) -> Result<(), String> {
        let Self { width, heads, key_value_heads, head_width, .. } = *self;
        for (name, value, max) in [
            ("layers", self.layers, 256),
            ("width", width, 16_384),
            ("heads", heads, 256),
            ("key_value_heads", key_value_heads, heads),
            ("head_width", head_width, 1024),
            ("hidden", self.hidden, 65_536),
            ("vocabulary", self.vocabulary, crate::data::MAX_VOCABULARY),
            ("positions", self.positions, 1 << 24),
        ] {
            if !(1..=max).contains(&value) {
                return Err(format!("{name} is {value}: must be between 1 and {max}"));
            }
        }
        if !heads.is_multiple_of(key_value_heads) {
            return Err(format!(
                "{heads} attention heads are not divisible by {key_value_heads} key-value heads"
            ));
        }
        if self.kind == DecoderKind::Gpt2
            && (heads * head_width != width || heads != key_value_heads)
        {
            return Err(format!(
                "GPT-2 needs its {heads} heads of width {head_width} to add up to the width {width}, each with its own keys and values"
            ));
        }
        if self.rotary_base.is_some() && !head_width.is_multiple_of(2) {
            return Err(format!("rotary positions need an even head width, not {head_width}"));
        }
        if self.epsilon > 0.0 && self.epsilon < 1.0 {
            Ok(())
        } else {
            Err(format!("the normalisation epsilon is {}: must be between 0 and 1", self.epsilon))
        }
    }

    /// Returns the values of `model_type` that are consistent with this architecture.
    pub fn model_types(&self) -> &'static [&'static str] {
        match self.kind {
            DecoderKind::Gpt2 => &["gpt2"],
            DecoderKind::Llama if self.head_norm => &["qwen3"],
            DecoderKind::Llama if self.query_bias && !self.output_bias => &["qwen2"],
            DecoderKind::Llama => &["llama", "mistral"],
        }
    }

    /// Returns the approximate number of parameters.
    pub fn parameter_count(&self) -> u64 {
        let Self { layers, width, heads, key_value_heads, head_width, hidden, .. } = *self;
        let [layers, width, heads, kv_heads, head_size, hidden, vocabulary, positions] = [
            layers,
            width,
            heads,
            key_value_heads,
            head_width,
            hidden,
            self.vocabulary,
            self.positions,
        ]
        .map(u64::from);
        let (attention, feed_forward_layers) = (
            2 * width * head_size * (heads + kv_heads),
            match self.kind {
                DecoderKind::Gpt2 => 2,
                DecoderKind::Llama => 3,
            },
        );
        // `8 * width + 2 * hidden` approximates the biases and normalisation weights, which are only about a
        // thousandth of all parameters.
        let block = attention + feed_forward_layers * width * hidden + 8 * width + 2 * hidden;
        let learned_positions = if self.rotary_base.is_none() { positions } else { 0 };
        let embedding_tables = if self.tied { 1 } else { 2 };
        layers
            .saturating_mul(block)
            .saturating_add(width * (embedding_tables * vocabulary + learned_positions))
    }
}

/// Typed access to the fields of a `config.json`.
struct Config<'a>(&'a Value);

impl Config<'_> {
    fn value(&self, field: &str) -> Option<&Value> {
        self.0.get(field).filter(|value| !value.is_null())
    }

    fn size(&self, field: &str) -> Result<u32, String> {
        let value = self.value(field).ok_or_else(|| format!("{field} is missing"))?;
        let size = value.as_u64().and_then(|size| u32::try_from(size).ok());
        size.ok_or_else(|| format!("{field} is {value}, which is not a valid size"))
    }

    fn size_or(&self, field: &str, default: u32) -> Result<u32, String> {
        if self.value(field).is_some() { self.size(field) } else { Ok(default) }
    }

    fn number(&self, field: &str, default: f64) -> f64 {
        self.value(field).and_then(Value::as_f64).unwrap_or(default)
    }

    fn flag(&self, field: &str, default: bool) -> bool {
        self.value(field).and_then(Value::as_bool).unwrap_or(default)
    }

    /// Rejects any value of `field` that is not in `known`. A missing field is accepted.
    fn require_one_of(&self, field: &str, known: &[&str]) -> Result<(), String> {
        match self.value(field).map(|value| value.as_str().unwrap_or_default()) {
            Some(found) if !known.contains(&found) => {
                Err(format!("{field} is {found:?}; supported: {}", known.join(", ")))
            }
            _ => Ok(()),
        }
    }
}

fn parse_gpt2(config: &Config<'_>) -> Result<DecoderNetwork, String> {
    config.require_one_of("activation_function", &["gelu_new", "gelu_pytorch_tanh"])?;
    for (field, default) in [
        ("scale_attn_weights", true),
        ("scale_attn_by_inverse_layer_idx", false),
        ("add_cross_attention", false),
    ] {
        if config.flag(field, default) != default {
            return Err(format!("{field} is {}, which is not supported", !default));
        }
    }
    let (width, heads) = (config.size("n_embd")?, config.size("n_head")?);
    Ok(DecoderNetwork {
        kind: DecoderKind::Gpt2,
        layers: config.size("n_layer")?,
        width,
        heads,
        key_value_heads: heads,
        head_width: width / heads.max(1),
        hidden: config.size_or("n_inner", width.saturating_mul(4))?,
        vocabulary: config.size("vocab_size")?,
        positions: config.size("n_positions")?,
        epsilon: config.number("layer_norm_epsilon", 1e-5),
        tied: config.flag("tie_word_embeddings", true),
        query_bias: true,
        output_bias: true,
        hidden_bias: true,
        ..DecoderNetwork::default()
    })
}

fn parse_llama(config: &Config<'_>, kind: &str) -> Result<DecoderNetwork, String> {
    config.require_one_of("hidden_act", &["silu"])?;
    let (width, heads) = (config.size("hidden_size")?, config.size("num_attention_heads")?);
    let positions = config.size("max_position_embeddings")?;
    // Qwen configurations set `sliding_window` even when sliding-window attention is disabled.
    // Where a window applies, the context length is capped at it, so that full attention gives the same result.
    let has_sliding_window = !kind.starts_with("qwen") || config.flag("use_sliding_window", false);
    let window =
        if has_sliding_window { config.size_or("sliding_window", positions)? } else { positions };
    // Newer `config.json` files keep all rotary position settings in a separate section.
    let section = config.value("rope_parameters").or_else(|| config.value("rope_scaling"));
    let base = section.and_then(|section| section.get("rope_theta")).and_then(Value::as_f64);
    let bias = config.flag("attention_bias", false);
    Ok(DecoderNetwork {
        kind: DecoderKind::Llama,
        layers: config.size("num_hidden_layers")?,
        width,
        heads,
        key_value_heads: config.size_or("num_key_value_heads", heads)?,
        head_width: config.size_or("head_dim", width / heads.max(1))?,
        hidden: config.size("intermediate_size")?,
        vocabulary: config.size("vocab_size")?,
        positions: positions.min(window),
        epsilon: config.number("rms_norm_eps", 1e-6),
        tied: config.flag("tie_word_embeddings", false),
        query_bias: bias || kind == "qwen2",
        output_bias: bias && kind != "qwen2",
        hidden_bias: config.flag("mlp_bias", false),
        head_norm: kind == "qwen3",
        rotary_base: Some(base.unwrap_or_else(|| config.number("rope_theta", 10_000.0))),
        rotary_scaling: section.map(parse_rotary_scaling).transpose()?.flatten(),
    })
}

fn parse_rotary_scaling(section: &Value) -> Result<Option<RotaryScaling>, String> {
    let section = Config(section);
    let number = |field: &str| {
        let value = section.value(field).and_then(Value::as_f64);
        value.ok_or_else(|| format!("{field} of the rotary positions is missing"))
    };
    let kind = section.value("rope_type").or_else(|| section.value("type"));
    Ok(match kind.and_then(Value::as_str).unwrap_or("default") {
        "default" => None,
        "linear" => Some(RotaryScaling::Linear { factor: number("factor")? }),
        "llama3" => Some(RotaryScaling::Llama3 {
            factor: number("factor")?,
            low_frequency_factor: number("low_freq_factor")?,
            high_frequency_factor: number("high_freq_factor")?,
            original_positions: section.size("original_max_position_embeddings")?,
        }),
        other => {
            return Err(format!(
                "the rotary position scaling is {other:?}; only linear and llama3 are supported"
            ));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn old_and_new_configs_parse_and_unsupported_settings_are_named() {
        let gpt2 = json!({"model_type": "gpt2", "n_embd": 768, "n_head": 12, "n_layer": 6, "n_positions": 1024,
            "vocab_size": 50257, "layer_norm_epsilon": 1e-5, "activation_function": "gelu_new", "n_inner": null});
        let found = DecoderNetwork::from_config(&gpt2).unwrap();
        assert_eq!((found.heads, found.head_width, found.hidden, found.tied), (12, 64, 3072, true));
        // DistilGPT-2 has just under 82 million parameters, according to its model card.
        assert_eq!(found.parameter_count() / 1_000_000, 81);
        // These are the dimensions of SmolLM2-135M, which has about 134.5 million parameters.
        let llama = json!({"model_type": "llama", "hidden_size": 576, "num_attention_heads": 9, "num_key_value_heads": 3,
            "num_hidden_layers": 30, "intermediate_size": 1536, "vocab_size": 49152, "max_position_embeddings": 8192,
            "rms_norm_eps": 1e-5, "rope_theta": 100000, "tie_word_embeddings": true, "hidden_act": "silu"});
        let found = DecoderNetwork::from_config(&llama).unwrap();
        assert_eq!(
            (found.head_width, found.rotary_base, found.parameter_count() / 1_000_000),
            (64, Some(1e5), 134)
        );
        let parse_with = |field: &str, value: Value| {
            let mut other = llama.clone();
            other[field] = value;
            DecoderNetwork::from_config(&other)
        };
        let newer =
            parse_with("rope_parameters", json!({"rope_theta": 5e5, "rope_type": "default"}))
                .unwrap();
        assert_eq!((newer.rotary_base, newer.rotary_scaling), (Some(5e5), None));
        assert_eq!(parse_with("sliding_window", json!(4096)).unwrap().positions, 4096);
        for (field, value, expected) in [
            ("model_type", json!("mamba"), "mamba"),
            ("hidden_act", json!("relu"), "hidden_act is \"relu\""),
            ("num_attention_heads", json!(10), "10 attention heads are not divisible by 3"),
            ("vocab_size", json!("many"), "vocab_size"),
            ("rope_scaling", json!({"rope_type": "yarn", "factor": 4.0}), "yarn"),
            ("hidden_size", Value::Null, "hidden_size is missing"),
        ] {
            let error = parse_with(field, value).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
