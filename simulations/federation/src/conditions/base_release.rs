//! The released model from which a simulated later stage starts.
//!
//! A simulation takes the release's parameters and stages on trust. This module does not read job files.

use std::fmt;
use std::path::{Path, PathBuf};

use tributary_evidence::RunDir;
use tributary_job::{Job, Start, StartModel};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::release::Release;

pub use tributary_model_files::merged::{job_of_weights, merged_job};
pub use tributary_model_files::release::stages_of_weights;
pub use tributary_model_files::tensor_file;

/// A release, prepared for a simulation.
#[derive(Clone, PartialEq)]
pub struct BaseRelease {
    /// The folder with its files.
    pub folder: PathBuf,
    /// Its `[model]` and `[data]` sections.
    pub description: ModelDescription,
    /// Whether a simulation trained it.
    pub is_simulated: bool,
    /// The reference to it in the simulation's manifest.
    pub start: Start,
    /// Its parameters.
    pub model: StartModel,
}

impl BaseRelease {
    /// Opens the release in `folder`; `None` as in [`Release::open`].
    ///
    /// # Errors
    /// If the model or its card cannot be read. The message gives the remedy.
    pub fn open(folder: &Path) -> Result<Option<Self>, String> {
        let Some(release) = Release::open(folder).map_err(|e| e.to_string())? else {
            return Ok(None);
        };
        // Unlike the card, the manifest names each stage's dataset and held-out records.
        let manifest = RunDir::find(folder).and_then(|run| run.read_manifest()).ok();
        let job = manifest.and_then(|text| Job::from_canonical(text.trim_end()).ok());
        let mut stages = match job.filter(|job| job.hash().to_string() == release.job_hash) {
            Some(job) => job.stages().map_err(|e| e.to_string())?,
            None => release.stages_on_card().map_err(|e| e.to_string())?,
        };
        // A simulation may divide the same rows among agencies of other names, so every stage counts for every agency.
        for stage in &mut stages {
            stage.agencies.clear();
        }
        let Release { folder, job_hash, description, parameters, is_simulated } = release;
        if !parameters.iter().all(|value| value.is_finite()) {
            let problem = "its training diverged: repeat it with a lower learning rate";
            return Err(format!("{}: {problem}", folder.display()));
        }
        let model = StartModel {
            parameters,
            normalisation: description.normalisation.clone(),
            state: None,
            compared: Vec::new(),
        };
        let start = model.to_simulated_start(&job_hash).with_stages(stages);
        Ok(Some(Self { folder, description, is_simulated, start, model }))
    }

    /// Adds the release that the job's `[compared_with]` names.
    #[must_use]
    pub fn compared_with(self, other: &Self) -> Self {
        let model = self.model.compared_with(&other.model);
        let start = model.to_simulated_start(&self.start.job).with_stages(self.start.stages);
        Self { start, model, ..self }
    }
}

/// Prints only the reference, which identifies the parameters. The keys of saved rounds contain this text.
impl fmt::Debug for BaseRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.start.fmt(f)
    }
}
