//! Selects the trainer and the device that a machine uses for a model, and estimates the main memory that training needs.
//!
//! A trainer program is asked for its runtime only if the answer matters for the model.

use std::num::NonZeroUsize;

use tributary_job::family::{Memory, TrainedBy};
use tributary_job::plan::Footprint;
use tributary_job::spec::{DataSpec, ModelSpec};

use super::transformers::model_types;
use super::{TrainerKind, needs_libtorch_trainer};
use crate::compute::{Compute, Device, Precision};
use crate::remote::{Library, Program};

/// Main memory of one transformers trainer process whose model is on a GPU: Python, CUDA's libraries, and tensors that
/// are being copied to or from the GPU.
const HOST_BYTES_PER_GPU: u64 = 4 << 30;

/// The part of the memory limit that the default number of processes leaves for a job's records and vectors.
const RESERVED_BYTES: u64 = 2 << 30;

/// A machine's settings for training. They are not part of any job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    /// Which trainers may be used.
    pub kind: TrainerKind,
    /// Device, precision and threads.
    pub compute: Compute,
    /// Whether the libtorch trainer is installed.
    pub has_libtorch: bool,
    /// Whether the transformers trainer is installed.
    pub has_transformers: bool,
    /// The programs that report the devices. Without them, the device `auto` is the CPU.
    pub runtimes: Option<Box<Runtimes>>,
    /// Number of transformers trainer processes per job. `None` means one per GPU as far as `max_memory_mib` allows, or a
    /// single process if training runs on the CPU.
    pub processes: Option<NonZeroUsize>,
    /// The limit on a job's main memory.
    pub max_memory_mib: u64,
}

/// A machine's trainer programs, each of which may have its own PyTorch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runtimes {
    /// The libtorch trainer.
    pub libtorch: Program,
    /// The transformers trainer.
    pub transformers: Program,
}

impl Default for Machine {
    /// Returns the settings of a machine that trains on one CPU thread and has the libtorch trainer installed.
    fn default() -> Self {
        let (kind, compute) = (TrainerKind::Auto, Compute::default());
        Self {
            kind,
            compute,
            has_libtorch: true,
            has_transformers: false,
            runtimes: None,
            processes: None,
            max_memory_mib: u64::MAX,
        }
    }
}

impl Machine {
    /// Returns a machine with these programs and their compute settings, without starting them.
    pub fn new(kind: TrainerKind, runtimes: Runtimes) -> Self {
        let Runtimes { libtorch, transformers } = &runtimes;
        let (compute, has_libtorch) = (libtorch.compute, libtorch.is_installed());
        let has_transformers = libtorch.library != Library::Proxy && transformers.is_installed();
        Self {
            kind,
            compute,
            has_libtorch,
            has_transformers,
            runtimes: Some(Box::new(runtimes)),
            ..Self::default()
        }
    }

    /// Whether the transformers trainer trains this model. `allowed_types` lists the model types that it may train;
    /// `None` for all.
    pub fn uses_transformers(
        &self,
        (model, data): (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> bool {
        match model {
            _ if self.kind == TrainerKind::Reference => false,
            ModelSpec::Transformers(_) => true,
            _ if model_types(model, allowed_types).is_empty() => false,
            ModelSpec::Pretrained(_) if self.kind == TrainerKind::Transformers => true,
            _ if !self.has_transformers => false,
            ModelSpec::Pretrained(decoder) => {
                !self.has_libtorch
                    || self.compute.precision == Precision::FourBit
                    || decoder.prefers_transformers(data)
                    || self.usable_gpus() > 0
                    || self.only_transformers_works()
            }
            _ => self.usable_gpus() > 0,
        }
    }

    /// Returns the compute settings for a model, with the CPU or a GPU as the device.
    pub fn compute_for(
        &self,
        model: (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> Compute {
        let program = self.program(model, allowed_types);
        let is_gpu = self.can_use_gpu(model.0)
            && program.map_or(self.compute.device, Program::device) == Device::Cuda;
        Compute { device: if is_gpu { Device::Cuda } else { Device::Cpu }, ..self.compute }
    }

    /// Says which device and trainer compute a model. Returns `None` for a model that always runs on the CPU, unless a GPU
    /// was requested.
    pub fn describe(
        &self,
        model: (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> Option<String> {
        const BUILT_IN: &str = "computing on the CPU with the built-in trainer";
        let Some(program) = self.program(model, allowed_types) else {
            return (self.compute.device == Device::Cuda)
                .then(|| format!("{BUILT_IN}, which uses no GPU"));
        };
        let is_gpu = program.device() == Device::Cuda;
        let device = if is_gpu { "a GPU" } else { "the CPU" };
        let text = match program.library {
            Library::Transformers { .. } => {
                format!("computing on {device} with the transformers trainer")
            }
            _ if !is_gpu && !needs_libtorch_trainer(model.0) => BUILT_IN.to_owned(),
            Library::Libtorch => format!("computing on {device} with the libtorch trainer"),
            Library::Proxy => "computing on the devices of the cluster's workers".to_owned(),
        };
        Some(match program.gpu_problem() {
            // A model that needs no PyTorch is often run without it.
            Some(_) if text == BUILT_IN && program.find_gpus().is_err() => {
                format!("{text} (a GPU needs PyTorch; `--device cuda` shows what is missing)")
            }
            Some(problem) => format!("{text} ({problem})"),
            None => text,
        })
    }

    /// Returns the number of processes with which the transformers trainer trains a model.
    pub fn processes_for(&self, model: &ModelSpec) -> NonZeroUsize {
        let lora = match model {
            ModelSpec::Transformers(model) => Some(&model.lora),
            ModelSpec::Encoder(model) => model.lora.as_ref(),
            _ => None,
        };
        // Without adapted layers, the frozen base model's outputs are cached. Use one process, so that the node can fill
        // the cache in the order of the dataset's records, which keeps a round's duration from revealing which records were
        // sampled.
        if lora.is_some_and(|lora| lora.layers == Some(0)) {
            return NonZeroUsize::MIN;
        }
        self.processes
            .or_else(|| NonZeroUsize::new(self.usable_gpus()))
            .unwrap_or(NonZeroUsize::MIN)
    }

    /// Estimates the main memory needed to train a model. A GPU's memory is tried out before the job is accepted.
    pub fn memory(
        &self,
        (model, data): (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> Memory {
        let family_memory = model.family().memory(data);
        if !self.uses_transformers((model, data), allowed_types) {
            return family_memory;
        }
        let Compute { device, precision, checkpointing, .. } =
            self.compute_for((model, data), allowed_types);
        let bytes_per_process = match Footprint::new((model, data), precision, checkpointing) {
            Some(footprint) if device == Device::Cpu => footprint.total_bytes(),
            _ => HOST_BYTES_PER_GPU,
        };
        Memory {
            // No memory is counted per microbatch, because `frozen` is set to the whole main memory of the trainer
            // processes, including any activations.
            microbatch: Some(0),
            frozen: bytes_per_process.saturating_mul(self.processes_for(model).get() as u64),
            ..family_memory
        }
    }

    fn can_use_gpu(&self, model: &ModelSpec) -> bool {
        use TrainedBy::{Images, Libtorch, Texts, Transformers};
        self.kind != TrainerKind::Reference
            && matches!(model.family().trained_by(), Images(_) | Texts(_) | Libtorch | Transformers)
    }

    /// Returns the program that computes a model, or would do so on a GPU.
    fn program(
        &self,
        model: (&ModelSpec, &DataSpec),
        allowed_types: Option<&[String]>,
    ) -> Option<&Program> {
        let runtimes = self.runtimes.as_deref().filter(|_| self.can_use_gpu(model.0))?;
        Some(if self.uses_transformers(model, allowed_types) {
            &runtimes.transformers
        } else {
            &runtimes.libtorch
        })
    }

    /// Counts the GPUs that the transformers trainer finds, as far as the memory limit allows a process for each.
    fn usable_gpus(&self) -> usize {
        let runtimes = self.runtimes.as_deref().filter(|_| self.compute.device != Device::Cpu);
        let runtime = runtimes.and_then(|runtimes| runtimes.transformers.runtime().ok());
        let bytes = self.max_memory_mib.saturating_mul(1 << 20).saturating_sub(RESERVED_BYTES);
        let limit = usize::try_from(bytes / HOST_BYTES_PER_GPU).unwrap_or(usize::MAX);
        runtime.map_or(0, |runtime| runtime.gpus.min(limit))
    }

    /// Whether only the transformers trainer accepts its PyTorch. The libtorch trainer needs one particular version.
    fn only_transformers_works(&self) -> bool {
        self.runtimes.as_deref().is_some_and(|runtimes| {
            runtimes.libtorch.runtime().is_err() && runtimes.transformers.runtime().is_ok()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_job::family::Pretrained;
    use tributary_job::family::pretrained::{DecoderNetwork, Resolved};

    use super::*;

    fn large_job() -> tributary_job::JobSpec {
        let text = include_str!("../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
        tributary_job::JobSpec::from_toml(text).unwrap()
    }

    fn decoder(width: u32) -> ModelSpec {
        let job = large_job();
        let ModelSpec::Transformers(large) = &job.model else { panic!() };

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
    }

    /// Returns a machine whose libtorch and transformers trainers report these numbers of GPUs, or else fail. A program
    /// that is asked creates the file `asked` in the folder.
    fn machine_with(gpus: [Option<usize>; 2]) -> (Machine, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let program = |name: &str, library, gpus: Option<usize>| {
            let (path, answer) =
                (folder.path().join(name), json!({"version": "2.13", "gpus": gpus}));
            let script =
                format!("#!/bin/sh\n: > '{}/asked'\necho '{answer}'\n", folder.path().display());
            // A file that any thread of this process holds open for writing cannot be executed.
            let mut write = std::process::Command::new("sh");
            write.args(["-c", r#"printf %s "$1" > "$0" && chmod +x "$0""#]).arg(&path).arg(script);
            assert!(write.status().unwrap().success());
            let compute = Compute { device: Device::Auto, ..Compute::default() };
            Program {
                library,
                path: Some(path),
                compute,
                assets: None,
                secrets: Vec::new(),
                timeout: std::time::Duration::from_secs(600),
            }
        };
        let libtorch = program("libtorch", Library::Libtorch, gpus[0]);
        let transformers = program("python", Library::Transformers { gpu: 0 }, gpus[1]);
        (Machine::new(TrainerKind::Auto, Runtimes { libtorch, transformers }), folder)
    }

    #[test]
    fn trainer_and_device_follow_the_answers_and_the_policy() {
        use Device::{Cpu, Cuda};
        let encoder = json!({"family": "encoder", "base": "0", "layers": 1, "width": 8, "heads": 2, "hidden": 8,
            "vocabulary": 9, "positions": 9, "lora": {"rank": 1, "alpha": 1.0, "targets": ["query"]}});
        let models: [ModelSpec; 2] =
            [decoder(512), serde_json::from_str(&encoder.to_string()).unwrap()];
        let (data, types) = (large_job().data, ["qwen2", "bert"].map(String::from));
        for (gpus, allowed, expected) in [
            ([Some(1), Some(1)], &types[..], [(true, Cuda); 2]),
            ([Some(0), Some(1)], &types[..], [(true, Cuda); 2]),
            ([Some(1), Some(1)], &types[..1], [(true, Cuda), (false, Cuda)]),
            ([Some(1), Some(0)], &types[..], [(false, Cuda); 2]),
            ([Some(1), None], &types[..], [(false, Cuda); 2]),
            ([Some(0), Some(0)], &types[..], [(false, Cpu); 2]),
            ([None, Some(0)], &types[..], [(true, Cpu), (false, Cpu)]),
            ([None, None], &types[..], [(false, Cpu); 2]),
        ] {
            let (machine, _folder) = machine_with(gpus);
            let found = models.each_ref().map(|model| {
                let device = machine.compute_for((model, &data), Some(allowed)).device;
                (machine.uses_transformers((model, &data), Some(allowed)), device)
            });
            assert_eq!(found, expected, "{gpus:?} {allowed:?}");
        }
    }

    #[test]
    fn processes_follow_the_allotted_gpus_within_the_memory_limit() {
        let (model, data) = (decoder(64), large_job().data);
        // With 4 GiB, the libtorch trainer takes the job.
        for (gpus, limit_gib, expected_gib) in
            [(1, 64, 4), (4, 64, 16), (4, 10, 8), (4, 8, 4), (4, 4, 0)]
        {
            let (mut machine, _folder) = machine_with([Some(gpus); 2]);
            machine.max_memory_mib = limit_gib << 10;
            assert_eq!(machine.memory((&model, &data), None).frozen >> 30, expected_gib);
        }
    }

    #[test]
    fn no_program_is_asked_for_a_model_without_pytorch() {
        let ((machine, folder), job) = (machine_with([Some(1); 2]), large_job());
        let mlp = ModelSpec::Mlp(tributary_job::family::Mlp { hidden: vec![3] });
        let model = (&mlp, &job.data);
        assert_eq!(machine.compute_for(model, None).device, Device::Cpu);
        assert_eq!((machine.memory(model, None).frozen, machine.describe(model, None)), (0, None));
        assert!(!folder.path().join("asked").exists());
        let text = machine.describe((&job.model, &job.data), None).unwrap();
        assert_eq!(text, "computing on a GPU with the transformers trainer");
        assert!(folder.path().join("asked").exists());
    }

    #[test]
    fn libtorch_is_the_default_for_small_base_models() {
        let job = large_job();
        // A decoder of width 4096 exceeds `LARGE_BASE_MODEL_PARAMETERS`, and one of width 512 does not.
        let with_both_trainers = Machine { has_transformers: true, ..Machine::default() };
        let uses_transformers = |machine: &Machine, width, allowed_types: &str| {
            machine
                .uses_transformers((&decoder(width), &job.data), Some(&[allowed_types.to_owned()]))
        };
        assert!(
            !uses_transformers(&with_both_trainers, 512, "qwen2")
                && uses_transformers(&with_both_trainers, 4096, "qwen2")
        );
        assert!(
            !uses_transformers(&Machine::default(), 4096, "qwen2"),
            "the transformers trainer is not installed"
        );
        assert!(uses_transformers(
            &Machine { has_libtorch: false, ..with_both_trainers.clone() },
            512,
            "qwen2"
        ));
        let preferred = Machine { kind: TrainerKind::Transformers, ..with_both_trainers.clone() };
        assert!(uses_transformers(&preferred, 512, "qwen2"));
        assert!(
            !uses_transformers(&preferred, 512, "llama"),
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
