//! The model that a command applies: a job's release, or a model file such as the result of an adaptation.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::NamedTempFile;
use tributary_arguments::Wait;
use tributary_inference::{HeldOut, unfinished_warning};
use tributary_job::Job;
use tributary_job::period::{self, Period};
use tributary_job::spec::stage::Content;
use tributary_messages::warning;
use tributary_model_files::export::read_description;
use tributary_model_files::provenance::MODEL;
use tributary_model_files::release_list::Release;

use super::{access, held};
use crate::budget_ledger::BudgetEntry;
use crate::commands::lineage;
use crate::commands::support::context::CommandContext;
use crate::consent::studies::read_card;
use crate::data_dir::DataDir;
use crate::datasets::records::Kind;
use crate::datasets::split_origin;
use crate::state::storage::{DatasetRow, Storage};

/// The argument that names a model.
#[derive(Debug, clap::Args)]
pub struct ModelArgument {
    /// NAME@VERSION, or the job's identifier, its name or a prefix of its hash. The folder of an adapted or exported model is accepted too.
    #[arg(value_name = "JOB")]
    pub(super) job: String,
    #[command(flatten)]
    pub(super) recall: held::RecallOption,
}

/// A model file that is ready to use.
pub(super) struct ChosenModel {
    file: PathBuf,
    /// The release with this agency's personalised tensors, if the job has any. Only this user can read the file.
    personalised: Option<NamedTempFile>,
    /// The job, if the user has named one.
    job: Option<Job>,
    /// NAME@VERSION if the model is listed, and otherwise what the user has called it.
    name: String,
    description: String,
}

impl ChosenModel {
    /// Finds the model of the job that `argument` names or, if there is no such job, the model at that path. Warns if it
    /// is unfinished, and checks its state in the list of releases.
    pub(super) async fn find(
        dir: &DataDir,
        storage: &Storage,
        argument: &ModelArgument,
        wait: Wait,
    ) -> anyhow::Result<Self> {
        let model = Self::locate(dir, storage, argument, wait).await?;
        if let Some(warning) = unfinished_warning(&model.file) {
            warning!("model_choice", "{warning}").emit();
        }
        Ok(model)
    }

    async fn locate(
        dir: &DataDir,
        storage: &Storage,
        ModelArgument { job: argument, recall }: &ModelArgument,
        wait: Wait,
    ) -> anyhow::Result<Self> {
        let path = Path::new(argument);
        if path.exists() && held::find(dir, storage, argument).await.is_err() {
            let file = if path.is_dir() { path.join(MODEL) } else { path.to_owned() };
            access::check_readable(&file, "let that user read it")?;
            // A pipe can be read only once.
            if file.is_file()
                && let Some(hash) = read_description(&file).ok().and_then(|model| model.job)
            {
                recall.check(dir.release_list()?.find(&hash))?;
            }
            let description = "the model in a local file".to_owned();
            return Ok(Self {
                file,
                personalised: None,
                job: None,
                name: argument.clone(),
                description,
            });
        }
        let held = held::find_delivered(dir, storage, argument, wait).await?;
        recall.check(held.listed.as_ref())?;
        let (release, files) = held.open_release(dir)?;
        let mut personalised = None;
        if let Some(model) = release.personalise(dir, storage, &files).await? {
            let copy = NamedTempFile::new().context("cannot create a temporary file")?;
            std::fs::write(&copy, model).context("cannot write a temporary file")?;
            personalised = Some(copy);
        }
        Ok(Self {
            file: release.folder.join(MODEL),
            personalised,
            job: Some(release.job),
            name: held.listed.as_ref().map_or_else(|| argument.clone(), Release::address),
            description: format!("the model of job {}", held.hash),
        })
    }

    pub(super) fn file(&self) -> &Path {
        self.personalised.as_ref().map_or(self.file.as_path(), NamedTempFile::path)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn job(&self) -> Option<&Job> {
        self.job.as_ref()
    }

    pub(super) fn dataset(&self) -> Option<&str> {
        self.job.as_ref().map(|job| job.spec().dataset.as_str())
    }

    /// Returns the records of `table` that no stage of the model has trained on, or the reason why they are unknown. The table
    /// is read for these `periods`, or whole if there are none. `salt` is the node's.
    pub(super) async fn find_held_out<'a>(
        &self,
        context: &CommandContext,
        (table, dataset): (&Path, &DatasetRow),
        periods: &[Period],
        salt: &'a [u8],
    ) -> anyhow::Result<Result<HeldOut<'a>, String>> {
        let Some(job) = &self.job else {
            return Ok(Err(
                "a model file, unlike a job, does not say which records were held out".to_owned()
            ));
        };
        let mut stages = job.stages()?;
        for stage in stages.iter_mut().filter(|stage| stage.dataset == dataset.name) {
            // A job that names no periods has read those that were open here, which only the ledger knows.
            if !period::may_share_records(context.ledger.periods_of_job(&stage.job_hash), periods) {
                stage.content = Content::Nothing;
            }
        }
        let mut rule = match HeldOut::new(job.spec(), &stages, &context.config.agency, salt) {
            Ok(rule) if rule.has_all() && rule.warnings.is_empty() => return Ok(Ok(rule)),
            _ if job.spec().dataset != dataset.name => {
                return Ok(Err(format!("the job did not read the dataset {}", dataset.name)));
            }
            Ok(rule) => rule,
            Err(reason) => return Ok(Err(reason)),
        };
        let data = &job.spec().data;
        if (data.key_column.is_some() && has_same_split(context, dataset, salt, &rule.jobs).await?)
            || has_same_table(context, (table, dataset), &rule.jobs).await?
        {
            return Ok(Ok(rule));
        }
        Ok(match (&data.key_column, &data.person_column) {
            (Some(key), _) => Err(format!(
                "the confirmation of the key {key}, the SQL that selects it or the node's secret has changed since \
                 the training, so other records may be held out"
            )),
            (None, Some(person)) => {
                rule.warnings.push(format!(
                    "The job had no confirmed key, and this table may differ from the one that it read. If the \
                     identifiers in {person} have changed, the shared model's scores are too good: name other records \
                     with --test."
                ));
                Ok(rule)
            }
            (None, None) => Err(
                "the job has no key or person column, and this table may differ from the one that it read".to_owned(),
            ),
        })
    }

    /// Describes the model for the audit log.
    pub(super) fn description(&self) -> &str {
        &self.description
    }
}

/// Whether the key is confirmed, and all charges of `jobs` name its present split.
async fn has_same_split(
    context: &CommandContext,
    dataset: &DatasetRow,
    salt: &[u8],
    jobs: &[String],
) -> anyhow::Result<bool> {
    let card = read_card(&context.cards, &dataset.name).ok().flatten();
    let Some((Some(key), confirmation)) = card.map(|card| (card.key, card.key_confirmation)) else {
        return Ok(false);
    };
    let origin = split_origin::find(context.storage.dir(), dataset, salt, &key);
    let is_present = |(own, digest): (&str, &str)| own == confirmation && origin.matches(digest);
    let entries = context.storage.ledger_entries().await?;
    Ok(entries.iter().all(|entry| match BudgetEntry::from_body(&entry.body) {
        Ok(BudgetEntry::Charged { charge, .. }) if jobs.contains(&charge.job) => {
            charge.table.split_once(':').is_none_or(is_present)
        }
        _ => true,
    }))
}

/// Whether all `jobs` have read exactly this table. The version of a database does not follow its rows.
async fn has_same_table(
    context: &CommandContext,
    (table, dataset): (&Path, &DatasetRow),
    jobs: &[String],
) -> anyhow::Result<bool> {
    let is_registered_file = Kind::parse(&dataset.source.kind) != Ok(Kind::Postgres)
        && table.canonicalize().ok() == Path::new(&dataset.path).canonicalize().ok();
    let version = context.version(&dataset.name).unwrap_or_default();
    for job in jobs {
        if !is_registered_file || !lineage::has_read_only(&context.storage, job, &version).await? {
            return Ok(false);
        }
    }
    Ok(true)
}
