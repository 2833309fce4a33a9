//! The weights from which a sweep's seeds start a custom network.
//!
//! A module may be pretrained, so its weights are never drawn anew. Seeds that share them do not show how much the
//! initialisation matters, and an interval over such seeds would be too narrow.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use tributary_federation::error::{SimulationError, read_text};
use tributary_job::family::graph::{GraphInitial, GraphTensor};
use tributary_job::spec::ModelSpec;
use tributary_model_files::tensor_file;

/// What a reader of the results must know if a row's seeds share their start.
pub const SHARED_START_NOTE: &str = "all seeds start from the same weights, so the results have no intervals. In Python, pass \
    a function that builds the module as `model`, and each seed calls it";

/// Reads the network that the Python package has exported for each seed. Paths are relative to `folder`.
pub fn load_networks(
    paths: &BTreeMap<String, PathBuf>,
    folder: &Path,
) -> Result<BTreeMap<String, ModelSpec>, SimulationError> {
    #[derive(Deserialize)]
    struct NetworkFile {
        model: ModelSpec,
    }
    let load = |(seed, path): (&String, &PathBuf)| {
        let path = folder.join(path);
        let read = tributary_settings::read::<NetworkFile>(&read_text(&path)?);
        let invalid = |problem: String| SimulationError::Job { path: path.clone(), problem };
        let NetworkFile { mut model } = read.map_err(|error| invalid(error.to_string()))?;
        tensor_file::locate(&mut model, &path);
        Ok((seed.clone(), model))
    };
    paths.iter().map(load).collect()
}

/// Identifies a custom network's starting weights, unless the job's seed draws some of them.
pub fn fixed_start(model: &ModelSpec) -> Option<[Option<&str>; 2]> {
    let (network, file) = (model.family().custom_network()?, model.tensor_file());
    let is_fixed = |tensor: &GraphTensor| {
        matches!(tensor.initial, GraphInitial::Fill(_) | GraphInitial::Values(_))
            || file.is_some_and(|file| file.trained.contains(&tensor.name))
    };
    network.tensors.iter().all(is_fixed).then(|| model.start_hashes())
}
