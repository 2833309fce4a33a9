//! Finds what an agency could start from without the federation: public weights, and none that a job has trained.

use std::path::Path;

use tributary_data::Assets;
use tributary_job::family::graph::TensorOrigin;
use tributary_model_files::description::ModelDescription;
use tributary_model_files::tensor_file;

use crate::error::InferenceError;

/// The folder of an export or a run that has the job's evidence.
const EVIDENCE: &str = "run";

/// Returns the initial parameters of a custom network whose tensor file has starting values. That file is among the assets,
/// beside the model's file at `path`, or in its evidence. Without it, the values are drawn anew, with a warning.
pub(super) fn find_carried(
    (path, model): (&Path, &ModelDescription),
    assets: &Assets,
    seed: u64,
    warnings: &mut Vec<String>,
) -> Result<Option<Vec<f32>>, InferenceError> {
    let Some(carried) = model.model.tensor_file().filter(|file| !file.trained.is_empty()) else {
        return Ok(None);
    };
    let folder = path.parent().unwrap_or(Path::new("."));
    let beside = [folder.join("."), folder.join(EVIDENCE)].map(Assets::new);
    let find = |assets: &Assets| assets.find("tensor file", &carried.file.sha256).ok();
    let Some(file) = [assets].into_iter().chain(&beside).find_map(find) else {
        if carried.origin == Some(TensorOrigin::Public) {
            warnings.push(format!(
                "\"alone\" lacks the public starting values of the shared model, so the gain is overstated: put the job's \
                 file {} beside the model.",
                carried.file.name
            ));
        }
        return Ok(None);
    };
    let bytes = std::fs::read(&file).map_err(|error| InferenceError::file(&file, error))?;
    let layout = model.layout();
    let mut parameters = layout.initial_parameters(seed);
    tensor_file::write_starting_values((&model.model, &layout), &bytes, &mut parameters)
        .map_err(|error| InferenceError::file(&file, error))?;
    Ok(Some(parameters))
}
