//! Estimates the transformers trainer's device memory from a job's public sizes.
//!
//! `python/tests/test_transformers_trainer.py` compares the estimate with the tensors that a pass allocates.

use tributary_job::family::transformers::Task;
use tributary_job::spec::{DataSpec, ModelSpec};

use crate::compute::{Compute, Precision};

/// Python and its libraries, or a CUDA context and its workspaces.
const RUNTIME_BYTES: f64 = (1u64 << 30) as f64;

/// Blocks are recomputed in the backward pass if their activations would take more than this.
const MAX_KEPT_ACTIVATIONS: f64 = (4u64 << 30) as f64;

/// NF4 takes half a byte, and an f32 scale for every 64 values.
const FOUR_BIT_BYTES: f64 = 0.5 + 4.0 / 64.0;

/// A trained value in f32, its gradient twice in f32, and a unit's gradient and the sum in f64.
const BYTES_PER_TRAINED_VALUE: f64 = 28.0;

/// Memory of one process of the transformers trainer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Footprint {
    /// The frozen base.
    pub base_bytes: u64,
    /// Activations and logits of one record, the adapters with their gradients, and the runtime.
    pub working_bytes: u64,
    /// Whether blocks are recomputed in the backward pass.
    pub checkpointing: bool,
    /// Parameters of the base.
    pub base_parameters: u64,
    /// Positions of one record: its tokens, or the patches of an image.
    pub positions: u32,
}

/// The model dimensions on which the estimate depends.
struct Sizes {
    parameters: u64,
    linear_parameters: u64,
    /// Blocks, their width and inner width, and attention heads.
    blocks: [u32; 4],
    dense_attention: bool,
    logits: u32,
    positions: u32,
}

impl Sizes {
    fn new(model: &ModelSpec, data: &DataSpec) -> Option<Self> {
        let context = data.text.as_ref().map(|text| text.context);
        match model {
            ModelSpec::Pretrained(model) => {
                let network = &model.resolved.network;
                let tables = if network.tied { 1 } else { 2 };
                let embeddings = tables * u64::from(network.vocabulary) * u64::from(network.width);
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
                let stacks = if base.task == Task::Seq2seq { 2 } else { 1 };
                let trained = model.lora.blocks(base.layers).len() as u32;
                Some(Self {
                    parameters: base.parameters,
                    linear_parameters: base.linear_parameters,
                    blocks: [stacks * trained, base.width, base.hidden, base.heads],
                    dense_attention: base.dense_attention,
                    logits: if base.task.has_head() { 0 } else { base.vocabulary },
                    positions: context.unwrap_or(base.positions),
                })
            }
            _ => None,
        }
    }
}

impl Footprint {
    /// The estimate for a precision and a choice of checkpointing; `None` for a model that this trainer does not serve.
    pub fn new((model, data): (&ModelSpec, &DataSpec), compute: &Compute) -> Option<Self> {
        let sizes = Sizes::new(model, data)?;
        let [layers, width, hidden, heads] = sizes.blocks.map(f64::from);
        let (positions, linear) = (f64::from(sizes.positions), sizes.linear_parameters as f64);
        let bytes_per_value = if compute.precision == Precision::Full { 4.0 } else { 2.0 };
        let bytes_per_weight =
            if compute.precision == Precision::FourBit { FOUR_BIT_BYTES } else { bytes_per_value };
        let base = linear * bytes_per_weight + (sizes.parameters as f64 - linear) * bytes_per_value;
        // Normalisations and adapters keep their inputs in f32 at any precision.
        let scores = 4.0 * heads * positions * positions;
        let kept_scores = if sizes.dense_attention { 2.0 * scores } else { 0.0 };
        let block = 4.0 * positions * (14.0 * width + 4.0 * hidden) + kept_scores;
        let checkpointing = compute.checkpointing.unwrap_or(layers * block > MAX_KEPT_ACTIVATIONS);
        let saved_activations =
            layers * if checkpointing { bytes_per_value * positions * width } else { block };
        // One block with its gradients, attention without a fused kernel, and the logits with their gradients.
        let transient = 2.0 * block
            + 3.0 * scores
            + 2.0 * bytes_per_value * positions * f64::from(sizes.logits);
        let trained = model.parameters(data.input_width(), data.output_width())? as f64;
        Some(Self {
            base_bytes: base as u64,
            working_bytes: (saved_activations
                + transient
                + BYTES_PER_TRAINED_VALUE * trained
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
pub(super) mod tests {
    use tributary_job::JobSpec;

    use super::*;

    pub(in crate::trainers) fn large_job() -> JobSpec {
        let text = include_str!("../../../../proto/job/src/family/transformers/llama-8b.toml");
        JobSpec::from_toml(text).unwrap()
    }

    #[test]
    fn eight_billion_parameters_at_2048_tokens_fit_into_24_gb_in_bfloat16() {
        let job = large_job();
        let plan = |precision, checkpointing| {
            let compute = Compute { precision, checkpointing, ..Compute::default() };
            Footprint::new((&job.model, &job.data), &compute).unwrap()
        };
        let mixed = plan(Precision::Mixed, None);
        assert!(mixed.checkpointing && mixed.total_bytes() < 24_000_000_000, "{mixed:?}");
        assert_eq!(mixed.base_bytes, 2 * 8_030_261_248);
        assert!(plan(Precision::FourBit, None).total_bytes() < 13_000_000_000);
        assert!(plan(Precision::Mixed, Some(false)).total_bytes() > 40_000_000_000);
        assert!(plan(Precision::Full, None).total_bytes() > 32_000_000_000);
    }
}
