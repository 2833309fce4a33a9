//! Locates the initial weights of a researcher's own network. `tributary.export` wrote the hash of the weights file
//! into the job.

use std::path::{Path, PathBuf};

use toml::Table;
use tributary_federation::conditions::base_release::{stages_of_weights, tensor_file};
use tributary_hub_client::{Client, cached_file, is_model_name};
use tributary_job::WrittenJob;
use tributary_job::family::graph::{GraphBase, TensorFile};

/// Returns the job's `model.base` table, which identifies the initial weights of a researcher's own network. Returns
/// `None` for other models, and for an invalid section, which the job parser reports.
pub(super) fn base(job: &Table) -> Option<GraphBase> {
    let base = job.get("model")?.get("base")?;
    base.is_table().then(|| base.clone().try_into().ok()).flatten()
}

/// Returns the folder of the job's tensor file, if that file is its base.
pub(super) fn carried_folder(job: &Table, base: &GraphBase, job_folder: &Path) -> Option<PathBuf> {
    let carried: TensorFile = job.get("model")?.get("tensor_file")?.clone().try_into().ok()?;
    (carried.file == base.file).then(|| tensor_file::find_folder(&carried, job_folder))
}

/// Finds and checks the tensor file of the job file `path`. If a job is its origin, lists the stages of that job's model,
/// which the export has saved beside the file.
pub fn resolve_tensors(job: &mut WrittenJob, path: &Path) -> Result<(), String> {
    tensor_file::locate(&mut job.model, path);
    let bytes = tensor_file::read(&job.model).map_err(|error| error.to_string())?;
    let Some((carried, bytes)) = job.model.tensor_file().zip(bytes) else { return Ok(()) };
    let (Some(hash), Some(folder)) = (carried.origin_job(), &carried.folder) else { return Ok(()) };
    let file = Path::new(folder).join(format!("model-of-job-{hash:.12}/model.safetensors"));
    let model = std::fs::read(&file).map_err(|error| {
        format!("{}: {error}: export the model of the tensors' origin to this file", file.display())
    })?;
    let frozen = std::fs::read(file.with_file_name(tensor_file::FILE)).ok();
    tensor_file::check_origin(&bytes, &model, frozen.as_deref())
        .map_err(|error| error.to_string())?;
    job.base_stages = stages_of_weights(&file).map_err(|error| error.to_string())?;
    Ok(())
}

/// Returns the folder with the weights file: a local folder, a folder in the Hugging Face Hub's cache, or the folder
/// into which this function downloads the file.
///
/// # Errors
/// If the file is unavailable. The message gives the remedy.
pub(super) fn folder(
    base: &GraphBase,
    job_folder: &Path,
    on_note: &mut dyn FnMut(&str),
) -> Result<PathBuf, String> {
    let (name, file) = (&base.name, &base.file);
    let local_folders = [job_folder.join(name), PathBuf::from(name)];
    if let Some(folder) = local_folders.into_iter().find(|folder| folder.join(&file.name).is_file())
    {
        return Ok(folder);
    }
    let Some(revision) = base.revision.as_deref().filter(|_| is_model_name(name)) else {
        return Err(format!(
            "model.base: there is no {} in {name}, which is not a model on the hub: put the file in that folder",
            file.name
        ));
    };
    if let Some(folder) =
        cached_file(name, revision, &file.name).and_then(|path| path.parent().map(Path::to_owned))
    {
        return Ok(folder);
    }
    let folder =
        tributary_hub_client::download_folder().join(name.replace('/', "--")).join(revision);
    let to_message = |error: &dyn std::fmt::Display| format!("model.base: {error}");
    std::fs::create_dir_all(&folder).map_err(|e| to_message(&e))?;
    let destination = folder.join(&file.name);
    if !destination.is_file() {
        let size_and_hash = Some((file.bytes, file.sha256.as_str()));
        let client = Client::from_env().map_err(|e| to_message(&e))?;
        client
            .fetch((name, revision, &file.name), &destination, size_and_hash, on_note)
            .map_err(|e| to_message(&e))?;
    }
    Ok(folder)
}
