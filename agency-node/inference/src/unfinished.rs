//! Recognises a model that is not the result of a finished job, or was not current when it was exported.

use std::path::Path;

use tributary_model_files::adapted::released_job;
use tributary_model_files::card::{self, ModelCard};
use tributary_model_files::export::{read_metadata, read_with_metadata};
use tributary_model_files::release_list::Release;

/// Returns a warning if the model file at `path` is a node's working state, or if its card, which lies beside it, shows
/// that the job was cancelled or has failed. Early stopping finishes a job.
///
/// A file that cannot be read gives no warning, because the command that applies it reports that.
#[must_use]
pub fn unfinished_warning(path: &Path) -> Option<String> {
    // A pipe can be read only once.
    if !path.is_file() {
        return None;
    }
    let (model, file) = read_with_metadata(path).ok()?;
    if let Some(state) = file.metadata.get("tributary.working_state") {
        return Some(format!("this model is {}", state.replace(char::is_control, " ")));
    }
    let card = std::fs::read(path.with_file_name(card::JSON)).ok()?;
    let ModelCard { job_hash, training, .. } = serde_json::from_slice(&card).ok()?;
    let (run, planned) = (training.rounds_run, training.rounds_planned);
    (model.job == Some(job_hash) && run < planned && !training.stopped_early).then(|| {
        format!(
            "this model is from an unfinished job, which ran {run} of its {planned} training rounds"
        )
    })
}

/// Returns a warning if the files beside the model at `path` say that it, or the model that it was adapted from, is recalled,
/// superseded or affected by a withdrawal. They know nothing of what happened after the export.
#[must_use]
pub fn exported_state_warning(path: &Path) -> Option<String> {
    if !path.is_file() {
        return None;
    }
    let metadata = read_metadata(path).ok()?;
    let hash = released_job(&metadata)?;
    if let Some(release) = Release::read_beside(path, hash) {
        return Some(format!("as of its export, {release}"));
    }
    let card = std::fs::read(path.with_file_name(card::JSON)).ok()?;
    let ModelCard { job_hash, origin, .. } = serde_json::from_slice(&card).ok()?;
    (job_hash == hash && !origin?.withdrawn.is_empty())
        .then(|| "this model is affected by a withdrawal of data: see its card".to_owned())
}
