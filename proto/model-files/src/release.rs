//! Opens a folder with a trained model, so that another job can build on it.
//!
//! The folder may be a signed release, an export or the results of a simulation. No signature is checked here: real
//! agencies receive the model from the aggregator, and verify it against its round certificate.

use std::path::{Path, PathBuf};

use tributary_job::spec::stage::{Content, Guarantee, Stage};
use tributary_job::spec::{DataSpec, ModelSpec};

use crate::card::{self, ModelCard};
use crate::description::{KEY_SIMULATION, ModelDescription};
use crate::export::{read_description, read_with_metadata};
use crate::merged::job_of_weights;
use crate::provenance::MODEL;
use crate::{adapted, hugging_face, peft};

/// The model of an earlier job.
#[derive(Debug, Clone, PartialEq)]
pub struct Release {
    /// The folder with its files.
    pub folder: PathBuf,
    /// The hash of the job that trained it, hex.
    pub job_hash: String,
    /// Its `[model]` and `[data]` sections.
    pub description: ModelDescription,
    /// Its parameters, in the order of the layout.
    pub parameters: Vec<f32>,
    /// Whether a simulation trained it.
    pub is_simulated: bool,
}

/// A folder holds a trained model that cannot be built on.
#[derive(Debug, thiserror::Error)]
#[error("{folder}: {problem}")]
pub struct ReleaseError {
    /// The folder.
    pub folder: PathBuf,
    /// The problem and its remedy.
    pub problem: String,
}

impl Release {
    /// Opens the model in `folder`. Returns `None` if the path is no folder, or holds no job's model, or holds a whole
    /// model that transformers loads. A job's decoder counts as such a model only if a `tokenizer.json` lies beside it.
    ///
    /// # Errors
    /// If the model file is invalid, or the folder has only an adapter in PEFT's format.
    pub fn open(folder: &Path) -> Result<Option<Self>, ReleaseError> {
        let refuse = |problem: String| ReleaseError { folder: folder.to_owned(), problem };
        let has = |name: &str| folder.join(name).is_file();
        if folder.is_file() && job_of_weights(folder).is_some() {
            return Err(refuse(format!(
                "is only the model's file: name a folder that has it as {MODEL}, with the {} that states its privacy cost and \
                 held-out records",
                card::JSON
            )));
        }
        let is_own_decoder = || {
            let description = read_description(&folder.join(MODEL));
            !has("tokenizer.json")
                && description.is_ok_and(|own| {
                    own.job.is_some() && matches!(own.model, ModelSpec::Decoder(_))
                })
        };
        if (has(hugging_face::FILE) && !is_own_decoder()) || !(has(MODEL) || has(peft::CONFIG)) {
            return Ok(None);
        }
        if !has(MODEL) {
            return Err(refuse(format!(
                "has an adapter in PEFT's format, but no {MODEL}. If Tributary trained it, name the folder of its \
                 results, export or release. Otherwise merge it into its base with PEFT's `merge_and_unload()`, save \
                 that model and its tokenizer with `save_pretrained`, and name the new folder"
            )));
        }
        let (description, file) = read_with_metadata(&folder.join(MODEL)).map_err(|error| {
            refuse(format!(
                "is neither a pretrained model, which has a {}, nor the model of a job ({error})",
                hugging_face::FILE
            ))
        })?;
        let job_hash = description.job.clone();
        Ok(Some(Self {
            folder: folder.to_owned(),
            job_hash: job_hash.ok_or_else(|| refuse(format!("{MODEL} names no job")))?,
            description,
            parameters: file.parameters,
            is_simulated: file.metadata.contains_key(KEY_SIMULATION),
        }))
    }

    /// Returns the model's stages as its card states them, oldest first. A card names no agencies, and the card of a
    /// first stage does not name its dataset. An [adapted] model has one stage, without a guarantee.
    ///
    /// # Errors
    /// If the folder lacks the card of this model.
    pub fn stages_on_card(&self) -> Result<Vec<Stage>, ReleaseError> {
        if adapted::is_adapted(&self.folder) {
            return Ok(vec![adapted::stage(&self.job_hash, &self.description.data)]);
        }
        stages_on_card(&self.folder, &self.job_hash, Some(&self.description.data))
    }
}

/// Returns the stages that trained a file of weights, oldest first. The list is empty unless the file names a job, or is
/// part of a job's model in Hugging Face's layout.
///
/// # Errors
/// If a job trained the weights, but its card is not beside them.
pub fn stages_of_weights(file: &Path) -> Result<Vec<Stage>, ReleaseError> {
    let folder = file.parent().unwrap_or(Path::new("."));
    let on_card =
        || Some(read_card(folder).filter(|_| folder.join(hugging_face::FILE).is_file())?.job_hash);
    let Some(job_hash) = job_of_weights(file).or_else(on_card) else { return Ok(Vec::new()) };
    let data = read_with_metadata(file).ok().map(|(description, _)| description.data);
    stages_on_card(folder, &job_hash, data.as_ref())
}

/// Whether a job has trained a model's base or its tensor file. `find` returns the path of the file with a SHA-256.
pub fn has_federated_base(model: &ModelSpec, find: impl Fn(&str) -> Option<PathBuf>) -> bool {
    let files = model.base_files().into_iter().flat_map(|base| base.files);
    let weights = files.filter(|file| file.is_weights()).map(|file| file.sha256.as_str());
    // Only a job's weights can lack their card.
    let is_federated =
        |file: PathBuf| !stages_of_weights(&file).is_ok_and(|stages| stages.is_empty());
    model.tensor_file().is_some_and(|file| file.origin_job().is_some())
        || weights.take(1).chain(model.base_sha256()).filter_map(find).any(is_federated)
}

fn stages_on_card(
    folder: &Path,
    job_hash: &str,
    data: Option<&DataSpec>,
) -> Result<Vec<Stage>, ReleaseError> {
    let card = read_card(folder).filter(|card| card.job_hash == job_hash);
    let card = card.ok_or_else(|| ReleaseError {
        folder: folder.to_owned(),
        problem: format!(
            "lacks this model's {}, which states its privacy cost: export the model again",
            card::JSON
        ),
    })?;
    if let Some(stages) = card.stages {
        return Ok(stages.jobs);
    }
    let privacy = card.privacy;
    Ok(vec![Stage {
        job: card.job,
        job_hash: card.job_hash,
        continues: card.training.from_job.is_some(),
        plan_epsilon: None,
        periods: Vec::new(),
        dataset: String::new(),
        content: data.map_or(Content::Records, Content::from_data),
        agencies: Vec::new(),
        mode: privacy.mode,
        guarantee: privacy.epsilon.map(|epsilon| Guarantee {
            epsilon,
            delta: privacy.delta,
            unit: privacy.unit,
            person_column: data.and_then(|data| data.person_column.clone()),
        }),
        holdout: None,
    }])
}

fn read_card(folder: &Path) -> Option<ModelCard> {
    serde_json::from_slice(&std::fs::read(folder.join(card::JSON)).ok()?).ok()
}
