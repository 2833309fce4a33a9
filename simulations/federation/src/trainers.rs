//! Where a simulation's trainers come from.
//!
//! All virtual agencies share a few trainer programs, one for each core at most: a call carries all that its
//! answer depends on, so any of them can answer any agency. So can programs on other machines, to which somebody else
//! passes the calls on.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tributary_data::Assets;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_training::compute::Device;
use tributary_training::remote::{self, Library, Process, Program, RemoteTrainer};
use tributary_training::trainers::{Machine, transformers};
use tributary_training::{Compute, Trainer, trainers, writing};

pub use tributary_training::TrainerKind;

use crate::error::SimulationError;
use crate::parallel::cores;

/// Longest time for one call; whoever watches can stop a simulation by hand.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);

/// Processes of the transformers trainer on the CPU.
const MAX_PYTHON_PROCESSES: NonZeroUsize = NonZeroUsize::MIN.saturating_add(3);

/// A simulation uses the first GPU.
const TRANSFORMERS: Library = Library::Transformers { gpu: 0 };

/// What trainer programs may use, and those that run.
#[derive(Debug, Default)]
struct Programs {
    compute: Compute,
    /// By their kind and their folder of base models.
    running: Vec<(Library, Option<PathBuf>, Arc<Process>)>,
}

static PROGRAMS: Mutex<Option<Programs>> = Mutex::new(None);

/// What is started in the place of the trainer program, and how many of them work at a time.
static ELSEWHERE: OnceLock<(PathBuf, NonZeroUsize)> = OnceLock::new();

/// Has another program started for every trainer from now on, and lets so many work at a time: it passes calls on to
/// other machines.
pub fn train_elsewhere(program: &Path, count: NonZeroUsize) {
    ELSEWHERE.get_or_init(|| (program.to_owned(), count));
}

/// Trainers of a model that work at a time: as many as there are cores, or as other machines have room for.
pub fn at_once(model: &ModelSpec) -> NonZeroUsize {
    match ELSEWHERE.get() {
        Some((_, count)) if trainers::needs_program(model) => *count,
        _ => cores(),
    }
}

/// Chooses what trainer programs compute with, for every trainer from now on.
///
/// # Errors
/// A device that was asked for by name and is not there.
pub fn configure(compute: Compute) -> Result<(), String> {
    *PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner) =
        Some(Programs { compute, ..Programs::default() });
    if compute.device == Device::Cuda {
        let machine = machine(TrainerKind::Auto);
        let has_only_python = machine.has_transformers && !machine.has_libtorch;
        program(if has_only_python { TRANSFORMERS } else { Library::Libtorch }, None).running()?;
    }
    Ok(())
}

/// What of this machine changes the bits of a result.
pub(crate) fn computed_with() -> String {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    let Compute { device, precision, microbatch, .. } =
        programs.as_ref().map(|programs| programs.compute).unwrap_or_default();
    format!("{device:?} {precision:?} {microbatch:?}")
}

/// Whether trainer programs compute on a CUDA device.
pub fn on_device() -> bool {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    programs.as_ref().is_some_and(|programs| trainers::has_cuda(programs.compute.device))
}

/// This machine's trainers, and what they were configured to use.
pub fn machine(kind: TrainerKind) -> Machine {
    let programs = PROGRAMS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_here = ELSEWHERE.get().is_none();
    Machine {
        kind,
        compute: programs.as_ref().map(|programs| programs.compute).unwrap_or_default(),
        has_libtorch: !is_here || remote::installed().is_ok(),
        has_transformers: is_here && remote::transformers_program(None).is_ok(),
        processes: None,
    }
}

/// The program for the next trainer.
fn program(library: Library, assets: Option<&Path>) -> Arc<Process> {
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
        Library::Libtorch => started(),
        // Every process holds a copy of the base.
        _ if trainers::has_cuda(compute.device) => (None, NonZeroUsize::MIN),
        _ => (None, cores().min(MAX_PYTHON_PROCESSES)),
    };
    let program = Program { library, path, compute, assets: assets.clone(), patience: PATIENCE };
    // As many agencies are at work at a time.
    let process = Arc::new(Process::new(program).side_by_side(count));
    programs.running.push((library, assets, process.clone()));
    process
}

/// What is started for a trainer, if not the program beside this one, and how many of them.
fn started() -> (Option<PathBuf>, NonZeroUsize) {
    let elsewhere = ELSEWHERE.get().map(|(path, count)| (Some(path.clone()), *count));
    elsewhere.unwrap_or_else(|| (None, cores()))
}

/// Checks that this machine has the program that a model needs, without starting it.
///
/// # Errors
/// Where it was looked for, and where it comes from.
pub fn check(kind: TrainerKind, (model, data): (&ModelSpec, &DataSpec)) -> Result<(), String> {
    if machine(kind).uses_transformers((model, data), None) {
        return remote::transformers_program(None).map(drop);
    }
    let is_here = kind != TrainerKind::Reference && ELSEWHERE.get().is_none();
    if is_here && trainers::needs_program(model) {
        return remote::installed().map(drop);
    }
    Ok(())
}

/// A trainer for a model of such data, whose base is among the assets if it has one.
///
/// # Errors
/// What the model needs and this machine or this choice does not have.
pub fn make(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    // Agencies work side by side, each with one thread.
    make_with(kind, model, &Compute::default(), assets).map_err(SimulationError::Trainer)
}

fn make_with(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    compute: &Compute,
    assets: &Assets,
) -> Result<Box<dyn Trainer>, String> {
    let machine = model.0.base_files().map(|_| machine(kind));
    let Some(machine) = machine.filter(|machine| machine.uses_transformers(model, None)) else {
        return trainers::make(kind, model, compute, assets, || {
            program(Library::Libtorch, assets.folder())
        });
    };
    let network = transformers::network(model, &machine.compute, assets, None)?;
    let trainer = RemoteTrainer::open_network(program(TRANSFORMERS, assets.folder()), network);
    Ok(Box::new(trainer.map_err(|error| error.to_string())?))
}

/// The same for whoever has the machine to himself. In plain Rust the number of threads changes no bit.
///
/// # Errors
/// As [`make`].
pub fn make_alone(
    kind: TrainerKind,
    model: (&ModelSpec, &DataSpec),
    assets: &Assets,
) -> Result<Box<dyn Trainer>, SimulationError> {
    let compute = Compute { threads: cores(), ..Compute::default() };
    make_with(kind, model, &compute, assets).map_err(SimulationError::Trainer)
}

/// For tests: whether the trainer program was built. Where `TRIBUTARY_REQUIRE_TRAINER` is set it has to be.
///
/// # Panics
/// If it has to be and was not.
pub fn program_is_built() -> bool {
    let problem = match remote::installed() {
        Ok(_) => return true,
        Err(problem) => problem,
    };
    assert!(std::env::var_os("TRIBUTARY_REQUIRE_TRAINER").is_none(), "{problem}");
    println!("skipped: {problem}");
    false
}

/// Lets trainers use all cores while `work` has the machine to itself. The last bits of what they compute depend
/// on how many there are.
pub fn with_all_cores<T>(work: impl FnOnce() -> T) -> T {
    remote::with_threads(cores(), work)
}

/// Lets a released decoder write `count` texts of a context's length, each after the token `first`, from logits
/// by `choose`.
///
/// # Errors
/// Another family of models, or a machine without libtorch.
pub fn write(
    model: &ModelDescription,
    parameters: &[f32],
    (first, count): (u32, usize),
    choose: impl FnMut(&[f32]) -> u32,
) -> Result<Vec<Vec<u32>>, SimulationError> {
    let inputs = model.data.input_width();
    let mut trainer = make(TrainerKind::Auto, (&model.model, &model.data), &Assets::none())?;
    let texts = (first, count, inputs.saturating_sub(1).max(1));
    Ok(writing::write(trainer.as_mut(), parameters, texts, choose)?)
}
