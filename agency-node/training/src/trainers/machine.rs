//! Selects the trainer that a machine uses for a model, and estimates the main memory that training needs.

use std::num::NonZeroUsize;
use std::path::Path;

use tributary_job::family::Memory;
use tributary_job::plan::Footprint;
use tributary_job::spec::{DataSpec, ModelSpec};

use super::TrainerKind;
use super::transformers::model_types;
use crate::compute::{Compute, Precision, has_cuda};

/// Main memory of one transformers trainer process whose model is on a GPU: Python, CUDA's libraries, and tensors that
/// are being copied to or from the GPU.
const HOST_BYTES_PER_GPU: u64 = 4 << 30;

/// A machine's settings for training. They are not part of any job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Machine {
    /// Which trainers may be used.
    pub kind: TrainerKind,
    /// Device, precision and threads.
    pub compute: Compute,
    /// Whether the libtorch trainer is installed.
    pub has_libtorch: bool,
    /// Whether the transformers trainer is installed.
    pub has_transformers: bool,
    /// Number of transformers trainer processes per job. `None` means one per GPU, or a single process if training runs
    /// on the CPU.
    pub processes: Option<NonZeroUsize>,
}

impl Default for Machine {
    /// Returns the settings of a machine that trains on one CPU thread and has the libtorch trainer installed.
    fn default() -> Self {
        let (kind, compute) = (TrainerKind::Auto, Compute::default());
        Self { kind, compute, has_libtorch: true, has_transformers: false, processes: None }
    }
}

impl Machine {
    /// Whether the transformers trainer trains this model. `allowed_types` lists the model types that it may train;
    /// `None` for all.
    pub fn uses_transformers(
        &self,
        (model, data): (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> bool {
        let ModelSpec::Pretrained(decoder) = model else {
            return matches!(model, ModelSpec::Transformers(_))
                && self.kind != TrainerKind::Reference;
        };
        let needs_transformers = !self.has_libtorch
            || self.compute.precision == Precision::FourBit
            || decoder.prefers_transformers(data);
        let is_wanted = match self.kind {
            TrainerKind::Reference => false,
            TrainerKind::Auto => self.has_transformers && needs_transformers,
            TrainerKind::Transformers => true,
        };
        is_wanted && !model_types(model, allowed_types).is_empty()
    }

    /// Estimates the main memory needed to train a model. A GPU's memory is checked by the trainer, before the job is
    /// accepted.
    pub fn memory(
        &self,
        (model, data): (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> Memory {
        let family_memory = model.family().memory(data);
        let on_gpu = has_cuda(self.compute.device);
        let footprint =
            Footprint::new((model, data), self.compute.precision, self.compute.checkpointing);
        let Some(footprint) =
            footprint.filter(|_| self.uses_transformers((model, data), allowed_types))
        else {
            return family_memory;
        };
        let bytes_per_process = if on_gpu { HOST_BYTES_PER_GPU } else { footprint.total_bytes() };
        let processes =
            self.processes.map_or_else(|| if on_gpu { gpu_count() } else { 1 }, NonZeroUsize::get)
                as u64;
        Memory {
            // No memory is counted per microbatch, because `frozen` is set to the whole main memory of the trainer
            // processes, including any activations.
            microbatch: Some(0),
            frozen: bytes_per_process.saturating_mul(processes),
            ..family_memory
        }
    }
}

/// Counts the GPUs that have a device file, returning at least 1. A process may see only some of them.
fn gpu_count() -> usize {
    (0..64).filter(|number| Path::new(&format!("/dev/nvidia{number}")).exists()).count().max(1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_job::family::Pretrained;
    use tributary_job::family::pretrained::{DecoderNetwork, Resolved};

    use super::*;
    use crate::compute::Device;

    fn large_job() -> tributary_job::JobSpec {
        let text = include_str!("../../../../proto/job/src/family/transformers/llama-8b.toml");
        tributary_job::JobSpec::from_toml(text).unwrap()
    }

    #[test]
    fn libtorch_is_the_default_for_small_base_models() {
        let job = large_job();
        let ModelSpec::Transformers(large) = &job.model else { panic!() };
        let decoder = |width: u32| {
            let config = json!({"model_type": "qwen2", "hidden_size": width, "num_attention_heads": 4,
                "num_hidden_layers": 28, "intermediate_size": 4 * width, "vocab_size": 1000, "max_position_embeddings": 4096});
            let resolved = Resolved {
                network: DecoderNetwork::from_config(&config).unwrap(),
                ..Resolved::default()
            };
            ModelSpec::Pretrained(Pretrained {
                base: "b".into(),
                lora: large.lora.clone(),
                microbatch: None,
                resolved,
            })
        };
        // A decoder of width 4096 exceeds `LARGE_BASE_MODEL_PARAMETERS`, and one of width 512 does not.
        let with_both_trainers = Machine { has_transformers: true, ..Machine::default() };
        let uses_transformers = |machine: Machine, width, allowed_types: &str| {
            machine
                .uses_transformers((&decoder(width), &job.data), Some(&[allowed_types.to_owned()]))
        };
        assert!(
            !uses_transformers(with_both_trainers, 512, "qwen2")
                && uses_transformers(with_both_trainers, 4096, "qwen2")
        );
        assert!(
            !uses_transformers(Machine::default(), 4096, "qwen2"),
            "the transformers trainer is not installed"
        );
        assert!(uses_transformers(
            Machine { has_libtorch: false, ..with_both_trainers },
            512,
            "qwen2"
        ));
        let preferred = Machine { kind: TrainerKind::Transformers, ..with_both_trainers };
        assert!(uses_transformers(preferred, 512, "qwen2"));
        assert!(
            !uses_transformers(preferred, 512, "llama"),
            "the policy does not allow the model type"
        );
        let reference = Machine { kind: TrainerKind::Reference, ..with_both_trainers };
        assert!(!reference.uses_transformers((&job.model, &job.data), None));
    }

    #[test]
    fn main_memory_follows_device_precision_and_processes() {
        let job = large_job();
        let gib = |device, precision, processes| {
            let compute = Compute { device, precision, ..Compute::default() };
            let machine =
                Machine { compute, processes: NonZeroUsize::new(processes), ..Machine::default() };
            machine.memory((&job.model, &job.data), None).frozen >> 30
        };
        // The base model has 8 billion parameters, of 4 bytes each in full precision and 2 in mixed precision.
        assert!(gib(Device::Cpu, Precision::Full, 1) > 32);
        assert!((16..23).contains(&gib(Device::Cpu, Precision::Mixed, 1)));
        // Each of the two GPU processes needs `HOST_BYTES_PER_GPU`.
        assert_eq!(gib(Device::Cuda, Precision::Full, 2), 8);
    }
}
