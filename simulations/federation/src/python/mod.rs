//! The Python process that has started a simulation, and the work that it does with the researcher's own module.
//!
//! A job's network is computed record by record, as DP-SGD and real nodes need. Where that differs from PyTorch or is impossible,
//! the Python package offers the module itself. This module decides which jobs use it. `python/src/tributary/_experiment` is the
//! other end of the [`link`].

pub(crate) mod link;
mod trainer;

use std::path::PathBuf;
use std::sync::OnceLock;

use tributary_job::JobSpec;
use tributary_job::spec::ModelSpec;

pub(crate) use trainer::ModuleTrainer;

/// What the Python package offers to do with its module. Every job of one process has the same module.
#[derive(Debug, Clone)]
pub struct ModuleOffer {
    /// Where the package answers.
    pub socket: PathBuf,
    /// Why the module should train where no noise is added, if it should.
    pub training_reason: Option<String>,
    /// Whether it should compute the loss and metrics of test sets.
    pub scores: bool,
}

static OFFER: OnceLock<ModuleOffer> = OnceLock::new();

/// Lets all later trainers of this process use the module.
pub fn accept(offer: ModuleOffer) {
    OFFER.get_or_init(|| offer);
}

/// Returns the offer, if it concerns this model.
pub(crate) fn find_offer(model: &ModelSpec) -> Option<&'static ModuleOffer> {
    OFFER.get().filter(|_| model.has_own_loss())
}

/// Whether any part of a model's training or scoring runs in Python.
pub fn takes_part_in(model: &ModelSpec) -> bool {
    find_offer(model).is_some()
}

/// Whether Python computes a model's test scores.
pub fn scores(model: &ModelSpec) -> bool {
    find_offer(model).is_some_and(|offer| offer.scores)
}

/// Whether a job's rounds train the module in Python. A job that clips or adds noise trains its network if it has one, so that
/// it shows what real nodes would do.
pub(crate) fn trains(job: &JobSpec) -> bool {
    let is_wanted = find_offer(&job.model).is_some_and(|offer| offer.training_reason.is_some());
    let is_plain = !job.privacy.mode.is_private() && !clips_records(job);
    job.model.python_module().is_some() || (is_wanted && is_plain)
}

/// Whether a job without noise clips each record's gradient, and not just to the range of the encoding.
fn clips_records(job: &JobSpec) -> bool {
    job.training.local.is_none()
        && !job.privacy.widens_clip_norm()
        && job.privacy.clip_norm < job.encoding_range()
}

/// Checks that this process can compute a job's module and metrics.
///
/// # Errors
/// If not. The message names the remedy.
pub(crate) fn check(job: &JobSpec) -> Result<(), String> {
    if let Some(refusal) = job.model.refusal_at_nodes().filter(|_| !takes_part_in(&job.model)) {
        return Err(format!(
            "{refusal}. No file can hold the Python code: repeat the call of tributary.fit or tributary.sweep with the module"
        ));
    }
    Ok(())
}

/// Refuses a clip norm that a module without steps cannot apply. The job's defaults must have been chosen.
pub(crate) fn check_clipping(job: &JobSpec) -> Result<(), String> {
    match job.model.python_module().filter(|_| clips_records(job)) {
        Some(module) => Err(format!(
            "privacy.clip_norm: clipping needs each record's own gradient, and this module has none: {}",
            module.reason
        )),
        None => Ok(()),
    }
}

/// Says what Python has done for a job, and whether real nodes could run it. A strategy has a description of its own.
pub fn describe(job: &JobSpec) -> Option<String> {
    let offer = find_offer(&job.model)?;
    if let Some(module) = job.model.python_module() {
        return Some(format!(
            "The module ran in Python, and real nodes could not run this job: {}",
            module.reason
        ));
    }
    let has_own_training = job.training.strategy.as_ref().is_some_and(|strategy| strategy.train);
    let training = offer.training_reason.as_ref().filter(|_| !has_own_training).map(|reason| {
        if trains(job) {
            format!("The module trained in Python, because {reason}.")
        } else {
            format!("The module trained as at real nodes, and not as in PyTorch: {reason}.")
        }
    });
    let nodes = match job.model.whole_metrics() {
        _ if job.training.strategy.is_some() => None,
        [] => {
            trains(job).then(|| "Real nodes could run this job, with that difference.".to_owned())
        }
        names => Some(format!(
            "Real nodes could run this job only without the metrics that are no means over records: {}.",
            names.join(", ")
        )),
    };
    let sentences = Vec::from_iter(training.into_iter().chain(nodes));
    (!sentences.is_empty()).then(|| sentences.join(" "))
}
