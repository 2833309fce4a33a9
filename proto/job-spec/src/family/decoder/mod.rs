//! The decoder family: causal language models. Trainers implement the computation.

mod config;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::transformer::{DEFAULT_MICROBATCH, check_memory, microbatch_bytes};
use super::{Export, Family, Memory, TrainedBy, check_all_bounded};
use crate::data::DataSpec;
use crate::family::layout::{Initial, ParameterLayout};
use crate::serde_defaults::{is_default, is_number, number};
use crate::validation::{SpecError, require};

/// A causal language model: pre-norm transformer blocks with rotary positions (Su et al. 2021), a gated feed-forward
/// part (SwiGLU, Shazeer 2020) and tied input and output embeddings. Tensors are named as in Hugging Face's Llama
/// (`norm = "rms"`) or StableLM (`"layer"`). The context length and vocabulary are set in `data.text`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Decoder {
    /// Number of transformer blocks.
    pub layers: u32,
    /// Width of the residual stream; a multiple of `heads`.
    pub width: u32,
    /// Number of attention heads, each of even width.
    pub heads: u32,
    /// Inner width of the feed-forward part.
    pub hidden: u32,
    /// The type of normalisation layer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub norm: NormKind,
    /// Base frequency (theta) of the rotary position embeddings.
    #[serde(default = "default_rotary_base", skip_serializing_if = "is_default_rotary_base")]
    pub rotary_base: f64,
    /// Number of token sequences (windows) per microbatch. It bounds a node's memory use regardless of the batch size.
    #[serde(
        default = "number::<DEFAULT_MICROBATCH>",
        skip_serializing_if = "is_number::<DEFAULT_MICROBATCH>"
    )]
    pub microbatch: u32,
}

/// Normalisation of a transformer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NormKind {
    /// RMSNorm (Zhang and Sennrich 2019), with a learned scale.
    #[default]
    Rms,
    /// LayerNorm (Ba et al. 2016), with a learned scale and shift.
    Layer,
}

impl NormKind {
    /// The stabilising constant added to the variance in both RMSNorm and LayerNorm.
    pub const EPSILON: f64 = 1e-5;

    /// Returns the number of tensors, each of shape `[width]`, in one normalisation layer.
    fn tensor_count(self) -> u64 {
        match self {
            Self::Rms => 1,
            Self::Layer => 2,
        }
    }
}

fn default_rotary_base() -> f64 {
    10_000.0
}

fn is_default_rotary_base(rotary_base: &f64) -> bool {
    *rotary_base == default_rotary_base()
}

impl Family for Decoder {
    fn name(&self) -> &'static str {
        "decoder"
    }

    fn validate(&self) -> Result<(), SpecError> {
        let Self { width, heads, .. } = *self;
        let mut errors = check_all_bounded([
            ("model.layers", self.layers, 96),
            ("model.width", width, 16_384),
            ("model.heads", heads, 256),
            ("model.hidden", self.hidden, 65_536),
            ("model.microbatch", self.microbatch, 256),
        ]);
        // This check is a closure so that it runs only after `heads` is known to be nonzero.
        let has_even_head_width =
            || width.is_multiple_of(heads) && (width / heads).is_multiple_of(2);
        if errors.is_empty() && !has_even_head_width() {
            let problem = format!(
                "model.width ({width}) divided by the number of heads ({heads}) must be an even whole number"
            );
            errors.report("model.heads", problem);
        }
        let base_in_range = (100.0..=1e9).contains(&self.rotary_base);
        errors.require(base_in_range, "model.rotary_base", "must be between 100 and 1e9");
        errors.into_result()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        let Some(text) = &data.text else {
            let problem = "a language model reads text: specify the column";
            return Err(SpecError::new("data.text", problem));
        };
        let problem = "a decoder is trained to predict the next token; leave the label out";
        require(!data.has_label(), "data.label", problem)?;
        check_memory(self.microbatch, text.context, text.tokenizer.vocabulary())
    }

    fn parameters(&self, _: u64, vocabulary_size: u64) -> Option<u64> {
        let (layers, width) = (u64::from(self.layers), u64::from(self.width));
        // A block has four attention projections, three feed-forward projections and two normalisation layers.
        let attention = width.checked_mul(width)?.checked_mul(4)?;
        let feed_forward = width.checked_mul(u64::from(self.hidden))?.checked_mul(3)?;
        let norms = width.checked_mul(self.norm.tensor_count())?;
        let block = attention.checked_add(feed_forward)?.checked_add(2 * norms)?;
        let blocks = block.checked_mul(layers)?;
        vocabulary_size.checked_mul(width)?.checked_add(blocks)?.checked_add(norms)
    }

    /// Tensors are in forward order, named as in Hugging Face's Llama and StableLM. The output projection is tied to
    /// the embedding.
    ///
    /// Projections into the residual stream are initialised smaller by a factor of `sqrt(2 * layers)`, so that the
    /// stream's scale stays constant with depth (Radford et al. 2019, section 2.3).
    fn layout(&self, _: usize, vocabulary_size: usize) -> ParameterLayout {
        let (width, hidden, norm) = (self.width as usize, self.hidden as usize, self.norm);
        let mut layout = ParameterLayout::empty();
        let depth_factor = 2 * self.layers as usize;
        let push_weight = |layout: &mut ParameterLayout,
                           name: String,
                           out: usize,
                           fan_in: usize,
                           fan_in_factor| {
            let (name, initial) = (format!("{name}.weight"), Initial::Uniform);
            layout.push(name, vec![out, fan_in], fan_in * fan_in_factor, initial);
        };
        push_weight(&mut layout, "model.embed_tokens".into(), vocabulary_size, width, 1);
        for i in 0..self.layers {
            let name = |part: &str| format!("model.layers.{i}.{part}");
            push_norm(&mut layout, name("input_layernorm"), width, norm);
            for part in ["q_proj", "k_proj", "v_proj"] {
                push_weight(&mut layout, name(&format!("self_attn.{part}")), width, width, 1);
            }
            push_weight(&mut layout, name("self_attn.o_proj"), width, width, depth_factor);
            push_norm(&mut layout, name("post_attention_layernorm"), width, norm);
            push_weight(&mut layout, name("mlp.gate_proj"), hidden, width, 1);
            push_weight(&mut layout, name("mlp.up_proj"), hidden, width, 1);
            push_weight(&mut layout, name("mlp.down_proj"), width, hidden, depth_factor);
        }
        push_norm(&mut layout, "model.norm".into(), width, norm);
        layout
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Libtorch
    }

    fn memory(&self, data: &DataSpec) -> Memory {
        let sizes = [self.layers, self.width, self.hidden, self.microbatch];
        // The fraction of predicted positions is 1, because a decoder predicts a token at every position.
        Memory::from_microbatch(microbatch_bytes(sizes, 1.0, data))
    }

    fn describe(&self, _: usize) -> String {
        let Self { layers, width, heads, .. } = self;
        format!(
            "language model: a transformer of {layers} blocks of width {width} with {heads} heads; it \
             can repeat texts that it was trained on"
        )
    }

    fn export(&self, data: &DataSpec) -> Export<'_> {
        match &data.text {
            Some(text) => Export::Transformers(config::build_config(self, text)),
            None => Export::Tensors,
        }
    }
}

fn push_norm(layout: &mut ParameterLayout, name: String, width: usize, norm: NormKind) {
    layout.push(format!("{name}.weight"), vec![width], width, Initial::Constant(1.0));
    if norm == NormKind::Layer {
        layout.push(format!("{name}.bias"), vec![width], width, Initial::Constant(0.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn decoder(width: u32, heads: u32) -> Decoder {
        Decoder {
            layers: 2,
            width,
            heads,
            hidden: 12,
            norm: NormKind::Layer,
            rotary_base: 1e4,
            microbatch: 16,
        }
    }

    #[test]
    fn heads_must_divide_the_width_into_even_parts() {
        assert!(decoder(8, 2).validate().is_ok());
        for (width, heads, field) in [
            (8, 3, "model.heads"),
            (6, 2, "model.heads"),
            (0, 1, "model.width"),
            (8, 0, "model.heads"),
        ] {
            assert_eq!(decoder(width, heads).validate().unwrap_err().field, field);
        }
        let invalid = Decoder { rotary_base: f64::NAN, ..decoder(8, 2) };
        assert_eq!(invalid.validate().unwrap_err().field, "model.rotary_base");
    }

    #[test]
    fn parameter_count_is_none_on_overflow() {
        let largest = Decoder { layers: u32::MAX, hidden: u32::MAX, ..decoder(u32::MAX, 1) };
        assert_eq!(largest.parameters(1, u64::MAX), None);
    }

    #[test]
    fn layout_has_hugging_face_names_and_the_expected_size() {
        for (norm, tensors_per_norm) in [(NormKind::Rms, 1), (NormKind::Layer, 2)] {
            let model = Decoder { norm, ..decoder(8, 2) };
            // The vocabulary has 13 tokens. A decoder ignores the input width, 17.
            let layout = model.layout(17, 13);
            let names: Vec<_> = layout.tensors().iter().map(|t| t.name.as_str()).collect();
            assert_eq!(names[0], "model.embed_tokens.weight");
            assert!(names.contains(&"model.layers.1.mlp.gate_proj.weight"));
            assert!(names.contains(&"model.layers.0.self_attn.o_proj.weight"));
            assert_eq!(names.contains(&"model.norm.bias"), norm == NormKind::Layer);
            assert!(
                !names.contains(&"lm_head.weight"),
                "the output projection must share the embedding's weights"
            );
            // The terms are the embedding, two blocks and the final normalisation. A block has four 8 x 8 attention
            // matrices, three 8 x 12 feed-forward matrices and two normalisation layers.
            let expected =
                13 * 8 + 2 * (4 * 64 + 3 * 96 + 2 * tensors_per_norm * 8) + tensors_per_norm * 8;
            assert_eq!(layout.total(), expected);
            assert_eq!(model.parameters(17, 13), Some(expected as u64));
            let values = layout.initial_parameters(1);
            assert_eq!(values.len(), layout.total());
            for tensor in layout.tensors() {
                let tensor_values = &values[tensor.offset..tensor.offset + tensor.len()];
                match tensor.name.as_str() {
                    name if name.ends_with("norm.weight") => {
                        assert!(tensor_values.iter().all(|v| *v == 1.0))
                    }
                    name if name.ends_with(".bias") => {
                        assert!(tensor_values.iter().all(|v| *v == 0.0))
                    }
                    _ => {
                        let bound = 1.0 / (tensor.fan_in as f32).sqrt();
                        let largest = tensor_values.iter().fold(0.0f32, |m, v| m.max(v.abs()));
                        assert!(largest <= bound && largest > 0.8 * bound, "{}", tensor.name);
                    }
                }
            }
        }
    }
}
