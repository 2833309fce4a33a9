//! Creates the trainers of a simulation.
//!
//! All virtual agencies share a pool of trainer processes, at most one per core or one on a GPU.
//! Each call carries all of its inputs,
//! so any process can serve any agency. For the same reason, a proxy program can forward calls to other machines.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tributary_data::Assets;
use tributary_job::JobSpec;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_training::compute::Device;
use tributary_training::remote::{self, Library, ProcessPool, Program, RemoteTrainer};
use tributary_training::trainers::text_head::{self, CacheScope};
use tributary_training::trainers::{Machine, Runtimes, transformers};
use tributary_training::{Compute, Trainer, generation, trainers};

pub use tributary_training::TrainerKind;

use crate::error::SimulationError;
use crate::parallel::cores;
use crate::python::{self, ModuleTrainer};

/// Timeout of one call to a trainer process. It can be this long because the user can interrupt a simulation that
/// hangs.
const CALL_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Maximum number of transformers trainer processes on the CPU.
const MAX_PYTHON_PROCESSES: NonZeroUsize = NonZeroUsize::MIN.saturating_add(3);

/// Selects the trainer that is built on Hugging Face transformers. If it runs on a GPU, it uses the first one.
const TRANSFORMERS: Library = Library::Transformers { gpu: 0 };

/// The compute settings and the running trainer processes.
#[derive(Debug, Default)]
struct Programs {
    compute: Compute,
    /// Each entry is a library, a folder of base models, and the process pool for that pair.
    running: Vec<(Library, Option<PathBuf>, Arc<ProcessPool>)>,
    /// Tells the user which device computes a model.
    on_device: Option<fn(&str)>,
    /// What `on_device` has already been told.
    announced: Vec<String>,
}

static PROGRAMS: Mutex<Option<Programs>> = Mutex::new(None);

/// The proxy program that replaces the trainer program, and its number of concurrent instances.
static PROXY: OnceLock<(PathBuf, NonZeroUsize)> = OnceLock::new();

/// Uses `program`, which forwards calls to other machines, for all later trainers, with `count` concurrent instances.
pub fn use_proxy(program: &Path, count: NonZeroUsize) {
    PROXY.get_or_init(|| (program.to_owned(), count));
}

/// Returns how many trainers may run concurrently for a model: the number of proxy instances if a proxy forwards the
/// model's calls to other machines, and otherwise the core count.
pub fn concurrency(model: &ModelSpec) -> NonZeroUsize {
    match PROXY.get() {
        Some((_, count)) if trainers::needs_libtorch_trainer(model) => *count,
        _ => cores(),
    }
}

/// Sets the compute settings of all later trainers. `on_device` is told once about each device and trainer that is used.
///
/// # Errors
/// If the requested device is not available.
pub fn configure(compute: Compute, on_device: fn(&str)) -> Result<(), String> {
    *PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner) =
        Some(Programs { compute, on_device: Some(on_device), ..Programs::default() });
    if compute.device != Device::Cuda {
        return Ok(());
    }
    // It suffices that one of the two trainers finds a GPU.
    let problems = [Library::Libtorch, TRANSFORMERS]
        .into_iter()
        .map(|library| launch_settings(library).gpu_problem());
    match problems.collect::<Option<Vec<_>>>() {
        Some(problems) => Err(format!(
            "device \"cuda\" is not available, so choose \"auto\" or fix one of these:\n  {}",
            problems.join("\n  ")
        )),
        None => Ok(()),
    }
}

/// Ends the trainer processes that no trainer uses any more. The operating system credits a process's processor time to
/// its parent only if the parent has waited for it.
pub fn stop() {
    PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner).take();
}

/// Returns, as text, the compute settings that can change a floating-point result, even if only in its last bit.
pub(crate) fn compute_fingerprint() -> String {
    let Compute { device, precision, microbatch, .. } = configured_compute();
    format!("{device:?} {precision:?} {microbatch:?}")
}

fn configured_compute() -> Compute {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    programs.as_ref().map(|programs| programs.compute).unwrap_or_default()
}

/// Whether a model is computed on a GPU.
pub fn uses_gpu(kind: TrainerKind, model: (&ModelSpec, &DataSpec)) -> bool {
    machine(kind).compute_for(model, None).device == Device::Cuda
}

/// Describes the trainers that are available on this machine, with their compute settings.
pub fn machine(kind: TrainerKind) -> Machine {
    let [libtorch, transformers] = [Library::Libtorch, TRANSFORMERS].map(launch_settings);
    Machine::new(kind, Runtimes { libtorch, transformers })
}

/// Returns the shared process pool for a library and folder of base models, creating it on first use.
fn program(library: Library, assets: Option<&Path>) -> Arc<ProcessPool> {
    let assets = assets.map(Path::to_owned);
    let program = Program { assets: assets.clone(), ..launch_settings(library) };
    let uses_gpu = program.device() == Device::Cuda;
    let mut programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    let running = &mut programs.get_or_insert_default().running;
    let known = running.iter().find(|(kind, folder, _)| *kind == library && *folder == assets);
    if let Some((.., process)) = known {
        return process.clone();
    }
    if uses_gpu {
        // End the processes that no trainer uses, which still hold the bases of earlier models.
        running.retain(|(.., process)| Arc::strong_count(process) > 1);
    }
    // Up to `count` agencies compute concurrently, and every process holds its own copy of the base model.
    let count = match (program.library, PROXY.get()) {
        (Library::Proxy, Some((_, count))) => *count,
        _ if uses_gpu => NonZeroUsize::MIN,
        (Library::Transformers { .. }, _) => cores().min(MAX_PYTHON_PROCESSES),
        _ => cores(),
    };
    let process = Arc::new(ProcessPool::new(program).with_max_processes(count));
    running.push((library, assets, process.clone()));
    process
}

/// Returns the settings of a trainer program, or of the proxy that replaces it.
fn launch_settings(library: Library) -> Program {
    remote::inherit_environment();
    let (library, path) = match PROXY.get() {
        Some((path, _)) if library == Library::Libtorch => (Library::Proxy, Some(path.clone())),
        _ => (library, None),
    };
    Program {
        library,
        path,
        compute: configured_compute(),
        assets: None,
        secrets: Vec::new(),
        timeout: CALL_TIMEOUT,
    }
}

/// Tells the user where a model is computed, unless that has been said.
fn announce(machine: &Machine, model: (&ModelSpec, &DataSpec)) {
    let Some(text) = machine.describe(model, None) else { return };
    let mut programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(Programs { on_device: Some(on_device), announced, .. }) = programs.as_mut()
        && !announced.contains(&text)
    {
        on_device(&text);
        announced.push(text);
    }
}

/// Checks that this machine has the program that a model needs, without starting it.
///
/// # Errors
/// If the program is missing. The message names the searched locations and how to obtain it.
pub fn check(kind: TrainerKind, (model, data): (&ModelSpec, &DataSpec)) -> Result<(), String> {
    if machine(kind).uses_transformers((model, data), None) {
        return remote::transformers_program(None).map(drop);
    }
    let is_local = kind != TrainerKind::Reference && PROXY.get().is_none();
    if is_local && model.python_module().is_none() && trainers::needs_libtorch_trainer(model) {
        return remote::installed_program().map(drop);
    }
    Ok(())
}

/// Creates a trainer for a model and its data. `assets` must contain the base model, if there is one.
///
/// # Errors
/// If this machine or the chosen kind of trainer does not support the model.
pub fn make(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    // Agencies run in parallel, with one thread each.
    make_with_module(kind, model, NonZeroUsize::MIN, assets)
}

/// Like [`make`], for the agencies of a job's rounds. The researcher's module takes part only if it may train this job.
pub(crate) fn make_for_rounds(
    kind: TrainerKind,
    job: &JobSpec,
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    let model = (&job.model, &job.data);
    if python::trains(job) {
        make(kind, model, assets)
    } else {
        make_without_module(kind, model, assets)
    }
}

/// Like [`make`], but the job's own network computes everything.
///
/// # Errors
/// As [`make`].
pub fn make_without_module(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    make_with(kind, model, NonZeroUsize::MIN, assets, true).map_err(SimulationError::Trainer)
}

/// Creates the trainer of a model's network, and joins it with the module that Python offers, if any.
fn make_with_module(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    threads: NonZeroUsize,
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    let make_network =
        || make_with(kind, model, threads, assets, true).map_err(SimulationError::Trainer);
    let Some(offer) = python::find_offer(model.0) else { return make_network() };
    let network = model.0.python_module().is_none().then(make_network).transpose()?;
    Ok(Box::new(ModuleTrainer::open(offer, model, network)?))
}

/// Like [`make`], but the trainer keeps records apart exactly as a node's does.
///
/// # Errors
/// As [`make`].
pub fn make_as_node(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    make_with(kind, model, NonZeroUsize::MIN, assets, false).map_err(SimulationError::Trainer)
}

fn make_with(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    threads: NonZeroUsize,
    assets: &Assets,
    may_batch: bool,
) -> Result<Box<dyn Trainer>, String> {
    if let Some(module) = model.0.python_module() {
        return Err(format!(
            "this model runs only as a PyTorch module: load it with tributary.load(module, FOLDER), and call that module. Its \
             export has failed: {}",
            module.reason
        ));
    }
    let machine = machine(kind);
    announce(&machine, model);
    if !machine.uses_transformers(model, None) {
        let compute = &Compute { threads, ..machine.compute_for(model, None) };
        let mut trainer = trainers::make_trainer(kind, model, compute, assets, || {
            program(Library::Libtorch, assets.folder())
        })?;
        // A frozen base runs one record at a time in any case.
        let network = model.0.family().custom_network().filter(|network| network.base.is_none());
        trainer.allow_packing(may_batch);
        trainer.allow_batching(may_batch && network.is_some() && compute.microbatch.is_none());
        return text_head::attach(trainer, model, assets, CacheScope::Process);
    }
    let mut network = transformers::network(model, &machine.compute, assets, None)?;
    if let Some(request) = &mut network.adapters {
        request.may_batch = may_batch && machine.compute.microbatch != Some(NonZeroUsize::MIN);
    }
    let trainer = RemoteTrainer::open_network(program(TRANSFORMERS, assets.folder()), network);
    let mut trainer = trainer.map_err(|error| error.to_string())?;
    trainer.allow_packing(may_batch);
    text_head::attach(Box::new(trainer), model, assets, CacheScope::Process)
}

/// Creates a trainer that uses all cores. The results of the built-in trainer do not depend on the thread count.
///
/// # Errors
/// As [`make`].
pub fn make_multithreaded(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    make_with_module(kind, model, cores(), assets)
}

/// Returns whether the trainer program was built, so that tests can be skipped without it.
///
/// # Panics
/// If the program is missing and `TRIBUTARY_REQUIRE_TRAINER` is set.
pub fn trainer_is_built() -> bool {
    let problem = match remote::installed_program() {
        Ok(_) => return true,
        Err(problem) => problem,
    };
    assert!(std::env::var_os("TRIBUTARY_REQUIRE_TRAINER").is_none(), "{problem}");
    println!("skipped: {problem}");
    false
}

/// Lets trainer processes use all cores during `work`, which should be the only computation running. The lowest bits of
/// these processes' results depend on the core count.
pub fn with_all_cores<T>(work: impl FnOnce() -> T) -> T {
    remote::with_threads(cores(), work)
}

/// Generates `count` texts with a trained decoder model. Each text has the model's context length and uses the token
/// `first` as its prompt, and `choose` picks each token from the logits.
///
/// # Errors
/// If the model is not a decoder, or libtorch is unavailable.
pub fn generate_texts(
    model: &ModelDescription,
    parameters: &[f32],
    (first, count): (u32, usize),
    choose: impl FnMut(&[f32]) -> u32,
) -> Result<Vec<Vec<u32>>, SimulationError> {
    let inputs = model.data.input_width();
    let mut trainer = make(TrainerKind::Auto, (&model.model, &model.data), &Assets::none())?;
    let texts = (first, count, inputs.saturating_sub(1).max(1));
    Ok(generation::generate_texts(trainer.as_mut(), parameters, texts, choose)?)
}
