//! Estimates the transformers trainer's device memory from the model dimensions in a job.
//!
//! `cargo xtask check-hf` compares the estimate with the tensors that a forward and backward pass allocate.

use crate::family::precision::Precision;
use crate::family::transformers::Task;
use crate::spec::{DataSpec, ModelSpec};

/// Fixed memory overhead for Python and its libraries, or for a CUDA context and its workspaces.
const RUNTIME_BYTES: f64 = (1u64 << 30) as f64;

/// If one record's activations in all transformer blocks together exceed this many bytes, gradient checkpointing is on
/// by default.
const MAX_SAVED_ACTIVATION_BYTES: f64 = (4u64 << 30) as f64;

/// Bytes per weight with 4-bit NF4 quantisation: half a byte, plus one f32 scale per 64 weights.
const FOUR_BIT_BYTES: f64 = 0.5 + 4.0 / 64.0;

/// Bytes per trainable parameter: its value and two copies of its gradient in f32, plus a privacy unit's gradient and
/// the sum over units, both in f64 (3 * 4 + 2 * 8).
const BYTES_PER_TRAINED_VALUE: f64 = 28.0;

/// Memory of one process of the transformers trainer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Footprint {
    /// Bytes for the frozen base model.
    pub base_bytes: u64,
    /// Bytes for one record's activations and logits, the adapters with their gradients, and the runtime.
    pub working_bytes: u64,
    /// Whether blocks are recomputed in the backward pass.
    pub checkpointing: bool,
    /// Number of parameters of the base model.
    pub base_parameters: u64,
    /// Sequence length of one record, in tokens or image patches.
    pub positions: u32,
}

/// The model dimensions on which the estimate depends.
struct Sizes {
    parameters: u64,
    /// Number of parameters in linear layers, the only ones that 4-bit quantisation applies to.
    linear_parameters: u64,
    /// Number of transformer blocks (for the `transformers` family, only those with adapters), model width,
    /// feed-forward width and number of attention heads.
    blocks: [u32; 4],
    /// Whether each block stores its full attention matrices for the backward pass.
    dense_attention: bool,
    /// Number of logits per position: the vocabulary size, or 0 for a model with a classification head.
    logits: u32,
    positions: u32,
}

impl Sizes {
    fn new(model: &ModelSpec, data: &DataSpec) -> Option<Self> {
        let context = data.text.as_ref().map(|text| text.context);
        match model {
            ModelSpec::Pretrained(model) => {
                let network = &model.resolved.network;
                let embedding_tables = if network.tied { 1 } else { 2 };
                let embeddings =
                    embedding_tables * u64::from(network.vocabulary) * u64::from(network.width);
                Some(Self {
                    parameters: network.parameter_count(),
                    linear_parameters: network.parameter_count().saturating_sub(embeddings),
                    blocks: [network.layers, network.width, network.hidden, network.heads],
                    dense_attention: false,
                    logits: network.vocabulary,
                    positions: context?,
                })
            }
            ModelSpec::Transformers(model) => {
                let base = &model.resolved.architecture;
                // A sequence-to-sequence model has two stacks of blocks: an encoder and a decoder.
                let stacks = if base.task == Task::Seq2seq { 2 } else { 1 };
                let adapted_blocks = model.lora.blocks(base.layers).len() as u32;
                Some(Self {
                    parameters: base.parameters,
                    linear_parameters: base.linear_parameters,
                    blocks: [stacks * adapted_blocks, base.width, base.hidden, base.heads],
                    dense_attention: base.dense_attention,
                    logits: if base.task.has_head() { 0 } else { base.vocabulary },
                    positions: context.map_or(base.positions, |tokens| tokens.min(base.positions)),
                })
            }
            _ => None,
        }
    }
}

impl Footprint {
    /// Estimates the memory for a machine's precision and gradient checkpointing setting. Returns `None` for a
    /// model that the transformers trainer does not support.
    pub fn new(
        (model, data): (&ModelSpec, &DataSpec),
        precision: Precision,
        checkpointing: Option<bool>,
    ) -> Option<Self> {
        let sizes = Sizes::new(model, data)?;
        let [layers, width, hidden, heads] = sizes.blocks.map(f64::from);
        let (positions, linear_parameters) =
            (f64::from(sizes.positions), sizes.linear_parameters as f64);
        let bytes_per_value = if precision == Precision::Full { 4.0 } else { 2.0 };
        let bytes_per_weight =
            if precision == Precision::FourBit { FOUR_BIT_BYTES } else { bytes_per_value };
        let base = linear_parameters * bytes_per_weight
            + (sizes.parameters as f64 - linear_parameters) * bytes_per_value;
        // Normalisations and adapters keep their inputs in f32 at any precision.
        let attention_score_bytes = 4.0 * heads * positions * positions;
        let saved_score_bytes =
            if sizes.dense_attention { 2.0 * attention_score_bytes } else { 0.0 };
        // Per position, a block is estimated to store 14 f32 vectors of the model width and 4 of the feed-forward width
        // for the backward pass.
        let block_activation_bytes =
            4.0 * positions * (14.0 * width + 4.0 * hidden) + saved_score_bytes;
        let checkpointing =
            checkpointing.unwrap_or(layers * block_activation_bytes > MAX_SAVED_ACTIVATION_BYTES);
        let saved_activations = layers
            * if checkpointing {
                bytes_per_value * positions * width
            } else {
                block_activation_bytes
            };
        // Transient memory covers one block with its gradients, attention without a fused kernel, and the logits with
        // their gradients.
        let transient_bytes = 2.0 * block_activation_bytes
            + 3.0 * attention_score_bytes
            + 2.0 * bytes_per_value * positions * f64::from(sizes.logits);
        let trainable_count = model.parameters(data.feature_width(), data.output_width())? as f64;
        Some(Self {
            base_bytes: base as u64,
            working_bytes: (saved_activations
                + transient_bytes
                + BYTES_PER_TRAINED_VALUE * trainable_count
                + RUNTIME_BYTES) as u64,
            checkpointing,
            base_parameters: sizes.parameters,
            positions: sizes.positions,
        })
    }

    /// Returns the total estimate in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.base_bytes.saturating_add(self.working_bytes)
    }
}

#[cfg(test)]
mod tests {
    use crate::JobSpec;

    use super::*;

    fn large_job() -> JobSpec {
        let text = include_str!("../../../job-spec/src/family/transformers/llama-8b.toml");
        JobSpec::from_toml(text).unwrap()
    }

    #[test]
    fn eight_billion_parameters_at_2048_tokens_fit_into_24_gb_in_bfloat16() {
        let job = large_job();
        let footprint = |precision, checkpointing| {
            Footprint::new((&job.model, &job.data), precision, checkpointing).unwrap()
        };
        let mixed = footprint(Precision::Mixed, None);
        assert!(mixed.checkpointing && mixed.total_bytes() < 24_000_000_000, "{mixed:?}");
        // Each of the base model's parameters takes 2 bytes in bfloat16.
        assert_eq!(mixed.base_bytes, 2 * 8_030_261_248);
        assert!(footprint(Precision::FourBit, None).total_bytes() < 13_000_000_000);
        assert!(footprint(Precision::Mixed, Some(false)).total_bytes() > 40_000_000_000);
        assert!(footprint(Precision::Full, None).total_bytes() > 32_000_000_000);
    }
}
