//! The assets, trainer and mappings with which a node applies a model: the ones that its jobs use.

use std::path::Path;
use std::sync::Once;

use tributary_arguments::DeviceOption;
use tributary_data::Assets;
use tributary_data::records::{self, Records};
use tributary_data::source::survey::Expectation;
use tributary_inference::{Host, InferenceError, ReadSource, records_with_detected_format};
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::{Job, period};
use tributary_messages::note;
use tributary_model_files::description::ModelDescription;
use tributary_model_files::reading::ReadingRules;
use tributary_training::Trainer;

use crate::commands::support::context::CommandContext;
use crate::data_dir::DataDir;
use crate::datasets::records::Kind;
use crate::state::storage::DatasetRow;
use crate::trainers::Trainers;

/// A node that applies a model.
pub(super) struct NodeHost<'a> {
    context: &'a CommandContext,
    trainers: Trainers,
    /// The dataset as which every table is read.
    dataset: Option<&'a DatasetRow>,
    /// The job to whose periods the dataset itself is restricted.
    job: Option<&'a Job>,
    /// Names the device when the first trainer is created.
    announcement: Once,
}

impl<'a> NodeHost<'a> {
    pub(super) fn new(
        dir: &DataDir,
        context: &'a CommandContext,
        dataset: Option<&'a DatasetRow>,
        device: DeviceOption,
    ) -> Self {
        let trainers = dir
            .trainers(&context.config, context.config.trainer, &context.policy)
            .with_device(device);
        Self { context, trainers, dataset, job: None, announcement: Once::new() }
    }

    /// Reads the dataset itself as `job` has read it, unless the user has named a `table`.
    pub(super) fn with_records_of(self, job: Option<&'a Job>, table: Option<&Path>) -> Self {
        let Some((job, dataset)) = job.zip(self.dataset).filter(|_| table.is_none()) else {
            return self;
        };
        let filter = self.context.ledger.past_period_filter(job);
        let Some(filter) = filter.filter(|_| job.spec().dataset == dataset.name) else {
            return self;
        };
        let (periods, path) = (period::list(&filter.periods), &dataset.path);
        note!(
            "model_use",
            "only the job's periods are read ({periods}); name {path} as DATA to read all records"
        )
        .emit();
        Self { job: Some(job), ..self }
    }

    fn records(
        &self,
        dataset: &DatasetRow,
        path: &Path,
        spec: &DataSpec,
    ) -> Result<Records, InferenceError> {
        let source = &dataset.source;
        if path == Path::new(&dataset.path) {
            let records = match self.job {
                Some(job) => self.context.records_of(job),
                None => self.context.records(&dataset.name),
            };
            return records.map_err(InferenceError::Data);
        }
        if Kind::parse(&source.kind) == Ok(Kind::Postgres) {
            // A database has no file format, so that of its extract is detected.
            let mapping = (source.mapping.as_deref().unwrap_or_default(), &source.card_rules);
            let model = (spec, &Expectation::default());
            return records_with_detected_format(path, &records::Source::File, mapping, model);
        }
        let records = source.records(path).map(Records::in_any_layout);
        let records = records.map_err(InferenceError::Data)?;
        if let Some(column) = records.find_contradicted_column(spec) {
            return Err(InferenceError::Data(format!(
                "{}: column {column:?} has another decimal mark or order of day and month than the dataset {}, so cells such \
                 as 1.234 or 3/4/2024 would be misread: export the file in the dataset's format",
                path.display(),
                dataset.name
            )));
        }
        Ok(records)
    }
}

impl Host for NodeHost<'_> {
    fn find_assets(&self, model: &ModelDescription) -> Result<Assets, InferenceError> {
        self.trainers.assets_for(&model.model, &model.data).map_err(|error| {
            InferenceError::Settings(format!(
                "{error}; `tributary node model fetch` installs a base model"
            ))
        })
    }

    fn create_trainer(
        &self,
        model: &ModelDescription,
        _: &Assets,
    ) -> Result<Box<dyn Trainer>, InferenceError> {
        let allowed = Some(self.context.policy.allowed_model_types());
        if let Some(text) = self.trainers.machine().describe((&model.model, &model.data), allowed) {
            self.announcement.call_once(|| note!("device", "{text}").emit());
        }
        let trainer = self.trainers.create_trainer(&model.model, &model.data, &self.context.policy);
        trainer.map_err(|error| InferenceError::Trainer(error.to_string()))
    }

    fn read_table(
        &self,
        path: &Path,
        (_, spec): (&ModelSpec, &DataSpec),
        _: Option<&ReadingRules>,
        read: &mut ReadSource<'_>,
    ) -> Result<(), InferenceError> {
        let no_dataset = || InferenceError::Settings("this command reads no dataset".to_owned());
        read(&self.records(self.dataset.ok_or_else(no_dataset)?, path, spec)?)
    }
}
