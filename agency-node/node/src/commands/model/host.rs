//! The assets, trainer and mappings with which a node applies a model: the ones that its jobs use.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Once, PoisonError};

use tributary_arguments::DeviceOption;
use tributary_data::Assets;
use tributary_data::periods::PeriodFilter;
use tributary_data::records::SelectedRecords;
use tributary_inference::{Host, InferenceError, ReadSource, Rows};
use tributary_job::Job;
use tributary_job::period::{self, Period};
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_messages::{note, warning};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::reading::ReadingRules;
use tributary_training::Trainer;

use super::other_table;
use crate::commands::support::context::CommandContext;
use crate::data_dir::DataDir;
use crate::state::storage::DatasetRow;
use crate::trainers::Trainers;

/// A node that applies a model.
pub(super) struct NodeHost<'a> {
    context: &'a CommandContext,
    trainers: Trainers,
    /// The dataset as which every table is read.
    dataset: Option<&'a DatasetRow>,
    /// The periods to which the dataset itself is restricted.
    filter: Option<PeriodFilter>,
    /// Names the device when the first trainer is created.
    announcement: Once,
    /// The extracts that have been compared with the dataset. A command may read each several times, but reports on it once.
    reported: Mutex<BTreeSet<PathBuf>>,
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
        let (announcement, reported) = (Once::new(), Mutex::default());
        Self { context, trainers, dataset, filter: None, announcement, reported }
    }

    /// Reads the dataset itself as `job` has read it, unless the user has named a `table`.
    pub(super) fn with_records_of(self, job: Option<&Job>, table: Option<&Path>) -> Self {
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
            "only the job's periods are read ({periods}); name {path} as DATA to read all periods"
        )
        .emit();
        Self { filter: Some(filter), ..self }
    }

    /// Reads only some open periods of the dataset itself, if any are given.
    pub(super) fn with_periods(self, periods: &[Period]) -> Self {
        let open = self.dataset.and_then(|dataset| self.context.ledger.open_filter(&dataset.name));
        let open = open.filter(|_| !periods.is_empty());
        Self { filter: open.map(|open| PeriodFilter { periods: periods.to_vec(), ..open }), ..self }
    }

    /// Returns the periods of the dataset that are read, or none if all are.
    pub(super) fn periods(&self) -> &[Period] {
        self.filter.as_ref().map_or(&[], |filter| &filter.periods)
    }

    /// Returns the restriction to those periods.
    pub(super) fn filter(&self) -> Option<&PeriodFilter> {
        self.filter.as_ref()
    }

    fn records(
        &self,
        dataset: &DatasetRow,
        (path, rows): (&Path, Rows),
        spec: &DataSpec,
    ) -> Result<SelectedRecords, InferenceError> {
        if path != Path::new(&dataset.path) {
            let mut extract = rows.select(&other_table::open(dataset, path, spec)?)?;
            if rows == Rows::Records {
                self.omit_outdated(&mut extract, &dataset.name);
            }
            return Ok(extract);
        }
        // Unlike an extract, the dataset itself must have its key, or its deleted records would be read.
        if rows == Rows::Records || self.filter.is_some() {
            let records = self.context.records_in(&dataset.name, self.filter.as_ref());
            return records.map_err(InferenceError::Data);
        }
        rows.select(&self.context.records(&dataset.name).map_err(InferenceError::Data)?)
    }

    /// Applies the dataset's later versions and deletions to an extract, and says what that changes.
    fn omit_outdated(&self, extract: &mut SelectedRecords, dataset: &str) {
        if !extract.mapping().has_versions() {
            return;
        }
        let whole = if self.context.withdrawn.contains(dataset) {
            Err(format!("{dataset} has been withdrawn"))
        } else {
            self.context.records(dataset)
        };
        let outdated = whole
            .and_then(|whole| extract.omit_outdated(&whole).map_err(|error| error.to_string()));
        let path = extract.path().display();
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        match outdated {
            _ if !reported.insert(extract.path().to_owned()) => {}
            Ok(0) => {}
            Ok(count) => note!(
                "model_use",
                "records of {path} that {dataset} has since deleted or replaced are left out: {count}"
            )
            .emit(),
            Err(error) => warning!(
                "model_use",
                "{path} may have records that {dataset} has since deleted, which cannot be checked: {error}"
            )
            .emit(),
        }
    }
}

impl Host for NodeHost<'_> {
    fn ask(&self, question: &str, choices: &[String]) -> Option<usize> {
        tributary_process::prompt::choose(question, choices)
    }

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
        table: (&Path, Rows),
        (_, spec): (&ModelSpec, &DataSpec),
        _: Option<&ReadingRules>,
        read: &mut ReadSource<'_>,
    ) -> Result<(), InferenceError> {
        let no_dataset = || InferenceError::Settings("this command reads no dataset".to_owned());
        read(&self.records(self.dataset.ok_or_else(no_dataset)?, table, spec)?)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::commands::Cli;
    use crate::fixtures::{enrolled_data_dir, steward};

    #[tokio::test(flavor = "multi_thread")]
    async fn an_export_that_has_lost_its_key_can_only_be_predicted() {
        let (root, dir) = enrolled_data_dir();
        std::fs::write(dir.path().join("policy.toml"), steward::POLICY).unwrap();
        let (table, mapping) = (root.path().join("d.csv"), root.path().join("mapping.toml"));
        std::fs::write(&table, "id,x\na,1\na,2\nb,3\n").unwrap();
        std::fs::write(&mapping, "key = { column = 'id', repeats = 'versions' }").unwrap();
        let line = format!(
            "agency-node dataset add d --no-person --path {} --mapping {} --data-dir {}",
            table.display(),
            mapping.display(),
            dir.path().display()
        );
        Box::pin(Cli::parse_from(line.split(' ')).run()).await.unwrap();
        let context = CommandContext::from_dir(dir.clone()).await.unwrap();
        let dataset = context.storage.datasets().await.unwrap().remove(0);
        let host = NodeHost::new(&dir, &context, Some(&dataset), DeviceOption::default());
        let read =
            |rows| host.records(&dataset, (Path::new(&dataset.path), rows), &DataSpec::default());
        read(Rows::Records).unwrap();
        std::fs::write(&table, "renamed,x\na,1\na,2\nb,3\n").unwrap();
        assert!(read(Rows::Records).unwrap_err().to_string().contains("\"id\""));
        read(Rows::All).unwrap();
    }
}
