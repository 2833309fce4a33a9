//! The assets, trainer and tables of a researcher's machine.

use std::path::Path;

use tributary_data::Assets;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_inference::{Host, InferenceError, ReadSource, Rows};
use tributary_job::family::Origin;
use tributary_job::family::pretrained::BaseFiles;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::reading::ReadingRules;
use tributary_pinning::base_folder;
use tributary_results::results_folder::{self, RunFolder};
use tributary_training::Trainer;

use super::errors::to_inference_error;
use super::tables::AppliedModel;
use super::tables::TableOptions;

/// A machine on which the user names the model's file and the tables.
pub(super) struct Workstation<'a> {
    /// The model's file.
    pub model: &'a Path,
    /// The folder of assets that the user has named.
    pub assets: Option<&'a Path>,
    pub trainer: TrainerKind,
    pub tables: &'a TableOptions,
}

impl Workstation<'_> {
    fn model_folder(&self) -> &Path {
        let folder = self.model.parent().filter(|folder| !folder.as_os_str().is_empty());
        folder.unwrap_or(Path::new("."))
    }
}

impl Host for Workstation<'_> {
    fn ask(&self, question: &str, choices: &[String]) -> Option<usize> {
        tributary_process::prompt::choose(question, choices)
    }

    fn find_assets(&self, model: &ModelDescription) -> Result<Assets, InferenceError> {
        let known = self.assets.map(Path::to_owned);
        let known =
            known.or_else(|| model.model.carries_base().then(|| self.model_folder().to_owned()));
        let known = known.or_else(|| results_folder::assets(self.model_folder()));
        Ok(Assets::new(match (known, base_model(&model.model)) {
            (Some(folder), _) => folder,
            (None, Some(base)) => base_folder(base).map_err(InferenceError::Settings)?,
            (None, None) => self.model_folder().to_owned(),
        }))
    }

    fn create_trainer(
        &self,
        model: &ModelDescription,
        assets: &Assets,
    ) -> Result<Box<dyn Trainer>, InferenceError> {
        trainers::make(self.trainer, (&model.model, &model.data), assets)
            .map_err(to_inference_error)
    }

    fn read_table(
        &self,
        (path, rows): (&Path, Rows),
        (model, spec): (&ModelSpec, &DataSpec),
        rules: Option<&ReadingRules>,
        read: &mut ReadSource<'_>,
    ) -> Result<(), InferenceError> {
        self.tables.read(
            path,
            rows,
            AppliedModel { folder: self.model_folder(), rules, model, spec },
            read,
        )
    }

    fn record_assets(&self, folder: &Path, assets: &Assets) -> Result<(), InferenceError> {
        let recorded = RunFolder::open(folder).and_then(|folder| folder.record_assets(assets));
        recorded.map_err(to_inference_error)
    }
}

/// Returns the base model, if the model's description says where to find it.
fn base_model(model: &ModelSpec) -> Option<BaseFiles<'_>> {
    let ModelSpec::Encoder(encoder) = model else { return model.base_files() };
    let Origin { name, revision, licence, .. } = encoder.origin.as_ref()?;
    Some(BaseFiles { name, revision, licence, files: &[] })
}
