//! Creates the trainers of a simulation.
//!
//! All virtual agencies share a pool of trainer processes, at most one per core. Each call carries all of its inputs,
//! so any process can serve any agency. For the same reason, a proxy program can forward calls to other machines.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tributary_data::Assets;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_training::compute::Device;
use tributary_training::remote::{self, Library, ProcessPool, Program, RemoteTrainer};
use tributary_training::trainers::{Machine, transformers};
use tributary_training::{Compute, Trainer, generation, trainers};

pub use tributary_training::TrainerKind;

use crate::error::SimulationError;
use crate::parallel::cores;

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

/// Sets the compute settings of all later trainers.
///
/// # Errors
/// If the requested device is not available.
pub fn configure(compute: Compute) -> Result<(), String> {
    *PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner) =
        Some(Programs { compute, ..Programs::default() });
    if compute.device == Device::Cuda {
        let machine = machine(TrainerKind::Auto);
        let has_only_python = machine.has_transformers && !machine.has_libtorch;
        program(if has_only_python { TRANSFORMERS } else { Library::Libtorch }, None)
            .ensure_running()?;
    }
    Ok(())
}

/// Ends the trainer processes that no trainer uses any more. The operating system credits a process's processor time to
/// its parent only if the parent has waited for it.
pub fn stop() {
    PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner).take();
}

/// Returns, as text, the compute settings that can change a floating-point result, even if only in its last bit.
pub(crate) fn compute_fingerprint() -> String {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    let Compute { device, precision, microbatch, .. } =
        programs.as_ref().map(|programs| programs.compute).unwrap_or_default();
    format!("{device:?} {precision:?} {microbatch:?}")
}

/// Whether trainer programs compute on a CUDA device.
pub fn uses_cuda() -> bool {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    programs.as_ref().is_some_and(|programs| trainers::has_cuda(programs.compute.device))
}

/// Describes the trainers that are available on this machine, with their compute settings.
pub fn machine(kind: TrainerKind) -> Machine {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_local = PROXY.get().is_none();
    Machine {
        kind,
        compute: programs.as_ref().map(|programs| programs.compute).unwrap_or_default(),
        has_libtorch: !is_local || remote::installed_program().is_ok(),
        has_transformers: is_local && remote::transformers_program(None).is_ok(),
        processes: None,
    }
}

/// Returns the shared process pool for a library and folder of base models, creating it on first use.
fn program(library: Library, assets: Option<&Path>) -> Arc<ProcessPool> {
    let mut programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    let programs = programs.get_or_insert_default();
    let known = programs
        .running
        .iter()
        .find(|(kind, folder, _)| (*kind, folder.as_deref()) == (library, assets));
    if let Some((.., process)) = known {
        return process.clone();
    }
    let assets = assets.map(Path::to_owned);
    let compute = programs.compute;
    let (path, count) = match library {
        Library::Libtorch => launch_settings(),
        // Every transformers process holds its own copy of the base model, so use only one on a GPU and a limited
        // number on the CPU.
        _ if trainers::has_cuda(compute.device) => (None, NonZeroUsize::MIN),
        _ => (None, cores().min(MAX_PYTHON_PROCESSES)),
    };
    let program = Program { library, path, compute, assets: assets.clone(), timeout: CALL_TIMEOUT };
    // Up to `count` agencies compute concurrently.
    let process = Arc::new(ProcessPool::new(program).with_max_processes(count));
    programs.running.push((library, assets, process.clone()));
    process
}

/// Returns the path of the proxy program, if one replaces the installed trainer, and the number of processes.
fn launch_settings() -> (Option<PathBuf>, NonZeroUsize) {
    let proxy = PROXY.get().map(|(path, count)| (Some(path.clone()), *count));
    proxy.unwrap_or_else(|| (None, cores()))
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
    if is_local && trainers::needs_libtorch_trainer(model) {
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
    make_with(kind, model, &Compute::default(), assets, true).map_err(SimulationError::Trainer)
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
    make_with(kind, model, &Compute::default(), assets, false).map_err(SimulationError::Trainer)
}

fn make_with(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    compute: &Compute,
    assets: &Assets,
    may_batch: bool,
) -> Result<Box<dyn Trainer>, String> {
    let machine = model.0.base_files().map(|_| machine(kind));
    let Some(machine) = machine.filter(|machine| machine.uses_transformers(model, None)) else {
        let mut trainer = trainers::make_trainer(kind, model, compute, assets, || {
            program(Library::Libtorch, assets.folder())
        })?;
        // A frozen base runs one record at a time in any case.
        let network = model.0.family().custom_network().filter(|network| network.base.is_none());
        trainer.allow_packing(may_batch);
        trainer.allow_batching(may_batch && network.is_some() && !has_own_microbatch());
        return Ok(trainer);
    };
    let mut network = transformers::network(model, &machine.compute, assets, None)?;
    if let Some(request) = &mut network.adapters {
        request.may_batch = may_batch && machine.compute.microbatch != Some(NonZeroUsize::MIN);
    }
    let trainer = RemoteTrainer::open_network(program(TRANSFORMERS, assets.folder()), network);
    let mut trainer = trainer.map_err(|error| error.to_string())?;
    trainer.allow_packing(may_batch);
    Ok(Box::new(trainer))
}

/// Whether the user has chosen how many rows trainers compute at a time.
fn has_own_microbatch() -> bool {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    programs.as_ref().is_some_and(|programs| programs.compute.microbatch.is_some())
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
    let compute = Compute { threads: cores(), ..Compute::default() };
    make_with(kind, model, &compute, assets, true).map_err(SimulationError::Trainer)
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
