//! Creates a node's trainers, which compute gradients, and describes them to the operator.
//!
//! Small models train in this process. Others use a separate executable: the libtorch trainer (the "trainer program")
//! or the Python transformers trainer. Each job that uses such an executable gets its own process, which ends with the
//! job. This module does not link libtorch.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tributary_arguments::DeviceOption;
use tributary_data::Assets;
use tributary_job::spec::{DataSpec, ModelSpec, TokenizerSpec};
use tributary_job::{Job, JobSpec};
use tributary_training::compute::Device;
use tributary_training::remote::{
    Library, PROGRAM, ProcessPool, Program, RemoteTrainer, SplitTrainer, TRANSFORMERS_PROGRAM,
    TrainerStatus, transformers_program,
};
use tributary_training::trainers::text_head::{self, CacheScope};
use tributary_training::trainers::{Machine, Runtimes, transformers};
use tributary_training::{Compute, Trainer, TrainerKind, trainers};

use crate::engine::{MakeTrainerError, TrainerFactory, TrainerResult};
use crate::policy::Policy;
use crate::trial::WorstCase;
use crate::trial::speed::store_seconds_per_row;

/// File in the data directory in which the daemon records the trainer program's device and model families, for
/// `status`.
const TRAINER_INFO_FILE: &str = "trainer.txt";

/// A node's trainer configuration.
#[derive(Debug, Clone)]
pub struct Trainers {
    /// The permitted kind of trainer.
    pub kind: TrainerKind,
    /// The launch settings of the trainer program.
    pub program: Program,
    /// Path of the transformers trainer, if it is not in the directory of this executable.
    pub transformers_program: Option<PathBuf>,
    /// Number of transformers trainer processes per job. The default is one per GPU.
    pub processes: Option<NonZeroUsize>,
    /// The policy's limit on main memory, which limits the default number of processes.
    pub max_memory_mib: u64,
    /// The node's data directory.
    pub data_dir: PathBuf,
}

/// The result of starting the trainers that a policy needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The threads, and the device and sandbox of each trainer program.
    pub description: String,
    /// The trainer programs that lack a part of their sandbox.
    pub unconfined: Vec<Unconfined>,
}

/// A trainer program that lacks a part of its sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unconfined {
    program: &'static str,
    gap: &'static str,
}

impl Unconfined {
    fn find(program: &'static str, status: &TrainerStatus) -> Option<Self> {
        status.sandbox_gap().map(|gap| Self { program, gap })
    }

    /// Describes the gap and its consequence under a policy.
    pub fn describe(&self, policy: &Policy) -> String {
        let Self { program, gap } = self;
        let consequence = if policy.require_sandbox {
            "Jobs that need it are refused: use Linux 5.13 or newer, with kernel and container settings that allow \
             Landlock and seccomp, or accept the risk with `require_sandbox = false` in the policy"
        } else {
            "The policy allows this, because it does not set `require_sandbox`"
        };
        format!("{program} runs without its sandbox: {gap}. {consequence}")
    }
}

impl Trainers {
    /// Returns the factory that creates each of `agency`'s trainers. A model that is slow to load must pass its trial.
    /// The others take the same memory for every record.
    pub fn factory(self, agency: String) -> TrainerFactory {
        Arc::new(move |job, policy| {
            let JobSpec { model, data, .. } = job.spec();
            if trainers::is_slow_to_open(model, self.program.compute.device) {
                self.create_and_try(job, job.declared_by(&agency), policy)
            } else {
                self.create_trainer(model, data, policy)
            }
        })
    }

    /// The settings on which the choice of a trainer and estimates of memory depend.
    pub fn machine(&self) -> Machine {
        let runtimes =
            Runtimes { libtorch: self.program.clone(), transformers: self.transformers() };
        Machine {
            processes: self.processes,
            max_memory_mib: self.max_memory_mib,
            ..Machine::new(self.kind, runtimes)
        }
    }

    /// Replaces the device of `node.toml`, if a command's user has chosen one.
    pub fn with_device(mut self, device: DeviceOption) -> Self {
        self.program.compute.device = device.chosen().unwrap_or(self.program.compute.device);
        self
    }

    fn transformers(&self) -> Program {
        let (library, path) = (Library::Transformers { gpu: 0 }, self.transformers_program.clone());
        Program { library, path, ..self.program.clone() }
    }

    /// Returns the node's asset store after checking that it holds the job's tokenizer and base model files.
    pub fn assets_for(
        &self,
        model: &ModelSpec,
        data: &DataSpec,
    ) -> Result<Assets, MakeTrainerError> {
        let assets = self.program.assets.as_ref().map_or_else(Assets::none, Assets::new);
        for (file_kind, sha256) in required_assets(model, data) {
            assets
                .find(file_kind, sha256)
                .map_err(|error| MakeTrainerError::MissingFile(error.to_string()))?;
        }
        Ok(assets)
    }

    /// Loads a model of one of the `allowed` types in the transformers trainer.
    pub fn open_transformers(
        &self,
        model: (&ModelSpec, &DataSpec),
        assets: &Assets,
        allowed: &[String],
    ) -> Result<(SplitTrainer<RemoteTrainer>, TrainerStatus), String> {
        let network = transformers::network(model, &self.program.compute, assets, Some(allowed))?;
        transformers::open(&self.transformers(), self.machine().processes_for(model.0), &network)
    }

    /// Returns the settings for a second trial, if the transformers trainer may have chosen batches that do not fit.
    pub fn without_batches(&self, job: &Job, policy: &Policy) -> Option<Self> {
        let (mut single, model) = (self.clone(), (&job.spec().model, &job.spec().data));
        let earlier = single.program.compute.microbatch.replace(NonZeroUsize::MIN);
        let has_batches = earlier != Some(NonZeroUsize::MIN)
            && self.machine().uses_transformers(model, Some(policy.allowed_model_types()));
        has_batches.then_some(single)
    }

    fn create_and_try(&self, job: &Job, declared_records: u64, policy: &Policy) -> TrainerResult {
        let mut trainer = self.create_trainer(&job.spec().model, &job.spec().data, policy)?;
        let outcome = WorstCase::new(job, declared_records, policy).impose(trainer.as_mut(), None);
        if let Err(error) = &outcome
            && let Some(single) = self.without_batches(job, policy)
        {
            tracing::warn!("trying one record at a time, because {error}");
            drop(trainer);
            return single.create_and_try(job, declared_records, policy);
        }
        let seconds = outcome?;
        tracing::info!(
            "the job's largest batches fit, and a record of full length takes {seconds:.4} s"
        );
        if let Err(error) = store_seconds_per_row(&self.data_dir, job, seconds) {
            tracing::warn!("the measured speed cannot be stored: {error}");
        }
        Ok(trainer)
    }

    /// Creates a trainer without a trial, which suffices if its failures stay at the agency.
    pub fn create_trainer(
        &self,
        model: &ModelSpec,
        data: &DataSpec,
        policy: &Policy,
    ) -> TrainerResult {
        let (assets, allowed) = (self.assets_for(model, data)?, policy.allowed_model_types());
        let with_head = |trainer: Box<dyn Trainer>| {
            text_head::attach(trainer, (model, data), &assets, CacheScope::Trainer)
                .map_err(MakeTrainerError::Factory)
        };
        if self.machine().uses_transformers((model, data), Some(allowed)) {
            let opened = self.open_transformers((model, data), &assets, allowed);
            let (trainer, status) = opened.map_err(MakeTrainerError::Factory)?;
            record_device(&self.data_dir, model.policy_name(), &status);
            check_sandbox(TRANSFORMERS_PROGRAM, &status, policy)?;
            tracing::info!("{TRANSFORMERS_PROGRAM} trains this job {}", describe_runtime(&status));
            return with_head(Box::new(trainer));
        }
        let process = Arc::new(ProcessPool::new(self.program.clone()));
        let compute = &self.machine().compute_for((model, data), Some(allowed));
        // Image models and adapters need the trainer program only on a CUDA device.
        let uses_program = Cell::new(false);
        let trainer = trainers::make_trainer(self.kind, (model, data), compute, &assets, || {
            uses_program.set(true);
            process.clone()
        })
        .map_err(MakeTrainerError::Factory)?;
        if uses_program.get() {
            let status = process.ensure_running().map_err(MakeTrainerError::Factory)?;
            record_device(&self.data_dir, model.policy_name(), &status);
            check_sandbox(PROGRAM, &status, policy)?;
            tracing::info!("{PROGRAM} trains this job {}", describe_runtime(&status));
        }
        with_head(trainer)
    }

    /// Returns whether the node must refuse to start if its trainer program does not work. An operator who requests
    /// CUDA should not discover during a job that the GPU is missing. If neither the trainer program nor the
    /// transformers trainer is installed, the node starts and trains only the models that need neither program.
    pub fn required_at_start(&self) -> bool {
        let Machine { has_libtorch, has_transformers, .. } = self.machine();
        self.program.compute.device == Device::Cuda && (has_libtorch || has_transformers)
    }

    /// Describes the devices on which the policy's model families would train, starting the trainer program if one of
    /// those families needs it.
    ///
    /// # Errors
    /// Fails if a required trainer cannot be started. The message includes the remedy.
    pub fn probe_devices(&self, policy: &Policy) -> Result<Probe, String> {
        // The device record belongs to the daemon, which may be running.
        self.describe(policy, true, &|_, _| {})
    }

    /// As [`Self::probe_devices`], for the daemon's start. Importing PyTorch can take a minute, so the transformers
    /// trainer is only asked for its runtime, unless `required_at_start` is true.
    ///
    /// # Errors
    /// As [`Self::probe_devices`].
    pub fn probe_devices_at_start(&self, policy: &Policy) -> Result<Probe, String> {
        // Remove the trainer's device record from an earlier start of the daemon, which may be outdated.
        let _ = std::fs::remove_file(self.data_dir.join(TRAINER_INFO_FILE));
        let record =
            |name: &str, status: &TrainerStatus| record_device(&self.data_dir, name, status);
        self.describe(policy, self.required_at_start(), &record)
    }

    fn describe(
        &self,
        policy: &Policy,
        starts_python: bool,
        record: &dyn Fn(&str, &TrainerStatus),
    ) -> Result<Probe, String> {
        let Compute { threads, .. } = self.program.compute;
        let thread_summary =
            format!("{threads} thread{}", if threads.get() == 1 { "" } else { "s" });
        let allowed_families = |device| {
            let mut families = trainers::libtorch_families(self.kind, device);
            families.retain(|family| policy.model_families.iter().any(|allowed| allowed == family));
            families
        };
        // The program is asked for its devices only if the policy allows a model that it could train.
        let mut families = allowed_families(Device::Cuda);
        if !families.is_empty() {
            families = allowed_families(self.program.device());
        }
        let (mut descriptions, mut unconfined) = (vec![thread_summary], Vec::new());
        let types = policy.allowed_model_types();
        let allows_types = !types.is_empty() && self.kind != TrainerKind::Reference;
        // A policy may allow more trainers than the machine has, unless `node.toml` asks for this one.
        let is_optional = self.kind == TrainerKind::Auto
            && self.transformers_program.is_none()
            && self.program.is_installed();
        if allows_types && is_optional && !self.transformers().is_installed() {
            descriptions.push("the transformers trainer is not installed".to_owned());
        } else if allows_types {
            let runtime_text = if starts_python {
                let status = ProcessPool::new(self.transformers()).ensure_running()?;
                record("transformers", &status);
                unconfined.extend(Unconfined::find(TRANSFORMERS_PROGRAM, &status));
                describe_runtime(&status)
            } else {
                let path = transformers_program(self.transformers_program.as_deref())?;
                // Ask now, so that the engine does not wait for the answer when it checks a job.
                match self.transformers().runtime() {
                    Ok(runtime) => format!(
                        "{} (PyTorch {}, GPUs: {})",
                        path.display(),
                        runtime.version,
                        runtime.gpus
                    ),
                    Err(problem) => format!("{} ({problem})", path.display()),
                }
            };
            descriptions
                .push(format!("the transformers trainer {runtime_text}: {}", types.join(", ")));
            // If the libtorch trainer does not work or lacks the GPU, other trainers serve the three families below.
            let is_replaced = || {
                self.program.runtime().is_err()
                    || (self.program.gpu_problem().is_some()
                        && self.transformers().device() == Device::Cuda)
            };
            if !families.is_empty() && is_replaced() {
                families.retain(|family| !["pretrained", "cnn", "encoder"].contains(family));
            }
        }
        if !families.is_empty() {
            let status = ProcessPool::new(self.program.clone()).ensure_running()?;
            let families = families.join(", ");
            record(&families, &status);
            unconfined.extend(Unconfined::find(PROGRAM, &status));
            descriptions
                .push(format!("the libtorch trainer {}: {families}", describe_runtime(&status)));
        }
        Ok(Probe { description: descriptions.join("; "), unconfined })
    }
}

/// Refuses a trainer that lacks a part of its sandbox, if the policy requires it. The trainer has no record yet.
fn check_sandbox(
    program: &'static str,
    status: &TrainerStatus,
    policy: &Policy,
) -> Result<(), MakeTrainerError> {
    let Some(unconfined) = Unconfined::find(program, status) else { return Ok(()) };
    if policy.require_sandbox {
        return Err(MakeTrainerError::Factory(unconfined.describe(policy)));
    }
    tracing::warn!("{}", unconfined.describe(policy));
    Ok(())
}

/// Returns the kind and SHA-256 of each file that a job expects in the node's `assets`.
fn required_assets<'a>(model: &'a ModelSpec, data: &'a DataSpec) -> Vec<(&'static str, &'a str)> {
    let base: Vec<&String> = match model {
        ModelSpec::Encoder(model) => model.base.iter().collect(),
        ModelSpec::Graph(model) => model.base.iter().map(|base| &base.file.sha256).collect(),
        _ => {
            model.base_files().iter().flat_map(|base| base.files).map(|file| &file.sha256).collect()
        }
    };
    let tokenizer = match data.text.as_ref().map(|text| &text.tokenizer) {
        Some(TokenizerSpec::File { sha256, .. }) => Some(("tokenizer", sha256.as_str())),
        _ => None,
    };
    tokenizer
        .into_iter()
        .chain(base.into_iter().map(|sha256| ("base model", sha256.as_str())))
        .collect()
}

/// Describes a trainer's device and sandbox.
pub fn describe_runtime(TrainerStatus { device, sandbox, .. }: &TrainerStatus) -> String {
    format!("on {device}, with {sandbox}")
}

/// Records the device of these model families, for display only. Families that were recorded earlier are kept if they
/// have the same device.
fn record_device(data_dir: &Path, families: &str, status: &TrainerStatus) {
    let runtime_text = format!("{}: ", describe_runtime(status));
    let recorded_families = recorded_device(data_dir).and_then(|recorded_families| {
        Some(recorded_families.strip_prefix(&runtime_text)?.to_owned())
    });
    let families = match recorded_families {
        Some(recorded_families)
            if recorded_families.split(", ").any(|family| family == families) =>
        {
            return;
        }
        Some(recorded_families) => format!("{recorded_families}, {families}"),
        None => families.to_owned(),
    };
    // Remove the file first: if another user owns it, it can be removed but not overwritten.
    let file = data_dir.join(TRAINER_INFO_FILE);
    let _ = std::fs::remove_file(&file);
    let _ = std::fs::write(file, runtime_text + &families);
}

/// Returns the trainer's last recorded device, sandbox and model families, if the data directory has the file that
/// stores them.
pub fn recorded_device(data_dir: &Path) -> Option<String> {
    std::fs::read_to_string(data_dir.join(TRAINER_INFO_FILE)).ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn trainers(kind: TrainerKind, device: Device, folder: &Path) -> Trainers {
        let program = Program {
            library: Library::Libtorch,
            path: Some("/no/such/program".into()),
            compute: Compute { device, ..Compute::default() },
            assets: None,
            secrets: Vec::new(),
            timeout: Duration::from_secs(1),
        };
        let transformers_program = Some("/no/such/python".into());
        Trainers {
            kind,
            program,
            transformers_program,
            processes: None,
            max_memory_mib: 8192,
            data_dir: folder.to_owned(),
        }
    }

    #[test]
    fn a_policy_can_forbid_a_trainer_that_lacks_any_part_of_its_sandbox() {
        for (sandbox, missing) in [
            ("no network, no other programs, file access limited to base models", None),
            (
                "no network, no other programs, file access limited only by user permissions",
                Some("Landlock"),
            ),
            (
                "file access limited to base models; network and other programs are not restricted",
                Some("seccomp"),
            ),
            ("", Some("Landlock")),
        ] {
            let status = TrainerStatus { sandbox: sandbox.into(), ..TrainerStatus::default() };
            let check = |require_sandbox| {
                let policy = Policy { require_sandbox, ..crate::fixtures::policy() };
                check_sandbox(PROGRAM, &status, &policy).err().map(|error| error.to_string())
            };
            assert_eq!(check(false), None);
            assert_eq!(check(true).is_some(), missing.is_some(), "{sandbox}");
            assert!(check(true).unwrap_or_default().contains(missing.unwrap_or_default()));
        }
    }

    #[test]
    fn only_custom_networks_need_the_trainer_program() {
        let folder = tempfile::tempdir().unwrap();
        let factory =
            trainers(TrainerKind::Auto, Device::Cpu, folder.path()).factory("north".into());
        let spec = JobSpec::from_toml(crate::fixtures::JOB).unwrap();
        let open_trainer = |model: &str| {
            let spec = JobSpec { model: serde_json::from_str(model).unwrap(), ..spec.clone() };
            factory(
                &crate::fixtures::Federation::new(&spec.to_full_toml().unwrap()).job,
                &crate::fixtures::policy(),
            )
        };
        let small = open_trainer(r#"{"family": "mlp", "hidden": [3]}"#);
        assert!(small.is_ok());
        let shape = [1, spec.data.input_width()];
        let graph = serde_json::json!({"family": "graph", "inputs": [{"shape": shape}],
            "steps": [{"op": "linear", "x": 0, "weight": "head.weight"}],
            "tensors": [{"name": "head.weight", "shape": shape, "initial": {"uniform": 0.3}}]});
        let problem = open_trainer(&graph.to_string()).err().unwrap().to_string();
        assert!(problem.contains("/no/such/program"), "{problem}");
    }

    #[test]
    fn image_models_probe_the_trainer_program_only_with_cuda() {
        let folder = tempfile::tempdir().unwrap();
        let probe = |kind, device, family: &str| {
            let model_families = vec!["mlp".to_owned(), family.to_owned()];
            let policy = Policy { model_families, ..crate::fixtures::policy() };
            trainers(kind, device, folder.path())
                .probe_devices(&policy)
                .map(|probe| probe.description)
        };
        for family in ["cnn", "encoder"] {
            let problem = probe(TrainerKind::Auto, Device::Cuda, family).unwrap_err();
            assert!(problem.contains("/no/such/program"), "{problem}");
            for (kind, device) in
                [(TrainerKind::Auto, Device::Cpu), (TrainerKind::Reference, Device::Cuda)]
            {
                assert_eq!(probe(kind, device, family).unwrap(), "1 thread");
            }
        }
        assert_eq!(probe(TrainerKind::Auto, Device::Cuda, "cox").unwrap(), "1 thread");
    }

    #[test]
    fn missing_or_broken_trainer_program_falls_back_to_the_cpu() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("program");
        for is_installed in [false, true] {
            if is_installed {
                std::fs::write(&program, "").unwrap();
            }
            let trainers_on = |device| {
                let mut trainer_config = trainers(TrainerKind::Auto, device, folder.path());
                trainer_config.program.path = Some(program.clone());
                trainer_config
            };
            assert_eq!(trainers_on(Device::Auto).program.device(), Device::Cpu);
            assert_eq!(trainers_on(Device::Cuda).program.device(), Device::Cuda);
            assert_eq!(trainers_on(Device::Cuda).required_at_start(), is_installed);
            assert!(!trainers_on(Device::Auto).required_at_start());
        }
    }

    #[test]
    fn only_the_daemons_start_replaces_the_device_record() {
        let folder = tempfile::tempdir().unwrap();
        let status = TrainerStatus { device: "a GPU".into(), sandbox: "none".into(), gpus: 1 };
        record_device(folder.path(), "cnn", &status);
        let trainers = trainers(TrainerKind::Reference, Device::Cpu, folder.path());
        trainers.probe_devices(&crate::fixtures::policy()).unwrap();
        assert!(recorded_device(folder.path()).unwrap().contains("a GPU"));
        trainers.probe_devices_at_start(&crate::fixtures::policy()).unwrap();
        assert_eq!(recorded_device(folder.path()), None);
    }

    #[test]
    fn families_on_the_same_device_are_recorded_together() {
        let folder = tempfile::tempdir().unwrap();
        let record_and_read = |families: &str, device: &str| {
            let status =
                TrainerStatus { device: device.into(), sandbox: "no network".into(), gpus: 0 };
            record_device(folder.path(), families, &status);
            recorded_device(folder.path()).unwrap()
        };
        let cuda = "CUDA device 0";
        record_and_read("cnn, graph", cuda);
        assert_eq!(record_and_read("graph", cuda), "on CUDA device 0, with no network: cnn, graph");
        let all = "on CUDA device 0, with no network: cnn, graph, decoder";
        assert_eq!(record_and_read("decoder", cuda), all);
        assert_eq!(record_and_read("graph", "the CPU"), "on the CPU, with no network: graph");
    }
}
