//! The models that a user asks to evaluate, and what their files state about them. This module plans no job.

use std::path::Path;

use anyhow::{Context as _, Result};
use tributary_job::period::Period;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::card::{self, ModelCard, Stages};
use tributary_model_files::release::Release;
use tributary_value::terminal::printable;

/// A model to evaluate.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// Its name, as the user gave it.
    pub name: String,
    /// Its name on the model hub, or the absolute path of its folder.
    pub base: String,
    /// The job that trained it, unless it is a pretrained model.
    pub trained: Option<Trained>,
}

/// What an earlier job's files state about its model.
#[derive(Debug, Clone)]
pub struct Trained {
    /// The hash of its job, hex.
    pub job_hash: String,
    /// How it reads records.
    pub data: DataSpec,
    /// Its family and base.
    pub model: ModelSpec,
    /// The share of records that it held out from training, if its card states one.
    pub holdout: Option<f64>,
    /// Its stages, if it has several.
    pub stages: Option<Stages>,
    /// Whether its job read the evaluated dataset. Its files do not state this, so the caller sets it if it can find out.
    pub has_read_dataset: Option<bool>,
    /// Whether a simulation trained it.
    pub is_simulated: bool,
}

impl Candidate {
    /// Describes the model that the user calls `name`. `base` is its name on the hub, or its folder.
    ///
    /// # Errors
    /// If the folder holds a trained model that cannot be read.
    pub fn open(name: &str, base: &str) -> Result<Self> {
        let release = Release::open(Path::new(base))?;
        let Some(folder) = Path::new(base).canonicalize().ok().filter(|path| path.is_dir()) else {
            return Ok(Self { name: printable(name), base: base.to_owned(), trained: None });
        };
        let is_own =
            |card: &ModelCard| release.as_ref().is_some_and(|own| own.job_hash == card.job_hash);
        let card = read_card(&folder).ok().filter(is_own);
        let trained = release.map(|release| Trained {
            job_hash: release.job_hash,
            data: release.description.data,
            model: release.description.model,
            holdout: card.as_ref().and_then(|card| card.training.holdout),
            stages: card.and_then(|card| card.stages),
            has_read_dataset: None,
            is_simulated: release.is_simulated,
        });
        Ok(Self { name: printable(name), base: folder.to_string_lossy().into_owned(), trained })
    }

    /// Whether this is the pretrained model that `other` tuned.
    pub(super) fn is_base_of(&self, other: &Self) -> bool {
        let tuned = other.trained.as_ref().filter(|trained| trained.data.is_language_model());
        let base = tuned.and_then(|trained| trained.model.base_files());
        let is_own_name = |name: &String| {
            let folder = Path::new(name).canonicalize();
            *name == self.base || folder.is_ok_and(|folder| folder == Path::new(&self.base))
        };
        self.trained.is_none() && base.is_some_and(|base| is_own_name(base.name))
    }

    /// Returns the number of records or persons that its job counted in the dataset, if that job read these periods of it at this
    /// many agencies. Agencies declare no counts by period, so nothing else tells a period's size.
    #[must_use]
    pub fn counted_units(&self, periods: &[Period], agencies: usize) -> Option<f64> {
        self.trained.as_ref().filter(|trained| trained.has_read_dataset == Some(true))?;
        let card = read_card(Path::new(&self.base)).ok()?;
        let is_alike = card.silos.periods == periods && card.silos.agencies as usize == agencies;
        Some(card.row_account?.used.count).filter(|units| is_alike && *units > 0.0)
    }
}

/// Reads the model card in a folder.
///
/// # Errors
/// If it is missing or unreadable.
pub fn read_card(folder: &Path) -> Result<ModelCard> {
    let path = folder.join(card::JSON);
    let read = || Ok::<_, anyhow::Error>(serde_json::from_str(&std::fs::read_to_string(&path)?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}
