//! The model that a command applies: a job's release, its adaptation, or a model file.
//!
//! Every argument is resolved to its release here, so that a recall reaches all copies and adaptations of a model.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::NamedTempFile;
use tributary_arguments::Wait;
use tributary_inference::{HeldOut, unfinished_warning};
use tributary_job::Job;
use tributary_job::period::{self, Period};
use tributary_job::spec::stage::Content;
use tributary_messages::warning;
use tributary_model_files::adapted::released_job;
use tributary_model_files::description::KEY_ADAPTED;
use tributary_model_files::export::read_metadata;
use tributary_model_files::provenance::MODEL;
use tributary_model_files::release_list::Release;

use super::adaptation::{ADAPTED, Adaptation};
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
    /// NAME@VERSION, or the job's identifier, its name or a prefix of its hash. With `+adapted` at its end, it names the
    /// adaptation that this node keeps of that model. The folder of an adapted or exported model is accepted too.
    #[arg(value_name = "JOB")]
    pub(super) job: String,
    #[command(flatten)]
    pub(super) recall: held::RecallOption,
}

/// A model file that is ready to use.
pub(super) struct ChosenModel {
    file: PathBuf,
    /// What is read in place of `file`: the release with this agency's personalised tensors, or the content of a pipe. Only
    /// this user can read it.
    copy: Option<NamedTempFile>,
    /// The job, if the user has named its shared model.
    job: Option<Job>,
    /// The release that the model is, or was adapted from, if that is listed.
    listed: Option<Release>,
    /// The model's folder and basis, if this node has adapted it.
    adaptation: Option<Adaptation>,
    /// NAME@VERSION if the model is listed, and otherwise what the user has called it.
    name: String,
    description: String,
}

impl ChosenModel {
    /// Finds the model of the job that `argument` names or, if there is no such job, the model at that path. Checks the state
    /// of its release, and warns if it is unfinished, or an adaptation that predates a deletion.
    pub(super) async fn find(
        dir: &DataDir,
        storage: &Storage,
        argument: &ModelArgument,
        wait: Wait,
    ) -> anyhow::Result<Self> {
        let name = argument.job.as_str();
        let model = if Path::new(name).exists() && !Self::is_held(dir, storage, name).await {
            Self::from_path(dir, storage, argument).await?
        } else {
            Self::from_job(dir, storage, argument, wait).await?
        };
        if let Some(warning) = unfinished_warning(&model.file) {
            warning!("model_choice", "{warning}").emit();
        }
        if let Some(adaptation) = &model.adaptation {
            let context = CommandContext::load_quietly(dir).await?;
            for change in adaptation.find_changes(&context).await? {
                warning!("outdated_adaptation", "{}", change.describe(&model.name)).emit();
            }
        }
        Ok(model)
    }

    /// Whether `argument` names a job of this node, or that job's adaptation.
    pub(super) async fn is_held(dir: &DataDir, storage: &Storage, argument: &str) -> bool {
        held::find(dir, storage, argument.strip_suffix(ADAPTED).unwrap_or(argument)).await.is_ok()
    }

    async fn from_path(
        dir: &DataDir,
        storage: &Storage,
        ModelArgument { job: argument, recall }: &ModelArgument,
    ) -> anyhow::Result<Self> {
        let path = Path::new(argument);
        let file = if path.is_dir() { path.join(MODEL) } else { path.to_owned() };
        let copy = if file.is_file() || !file.exists() {
            access::check_readable(&file, "let that user read it")?;
            None
        } else {
            // A pipe can be read only once.
            let content = std::fs::read(&file);
            Some(write_temporary(&content.with_context(|| format!("cannot read {argument}"))?)?)
        };
        // The command that applies the file reports if it is no model.
        let metadata = read_metadata(copy.as_ref().map_or(file.as_path(), NamedTempFile::path));
        let (metadata, list) = (metadata.unwrap_or_default(), dir.release_list()?);
        let listed = released_job(&metadata).and_then(|hash| list.find(hash)).cloned();
        recall.check(listed.as_ref())?;
        let adaptation = match file.parent().filter(|_| metadata.contains_key(KEY_ADAPTED)) {
            Some(folder) => Adaptation::find_in(folder, storage).await?,
            None => None,
        };
        let (name, description) = (argument.clone(), "the model in a local file".to_owned());
        Ok(Self { file, copy, job: None, listed, adaptation, name, description })
    }

    async fn from_job(
        dir: &DataDir,
        storage: &Storage,
        ModelArgument { job: argument, recall }: &ModelArgument,
        wait: Wait,
    ) -> anyhow::Result<Self> {
        let adapted = argument.strip_suffix(ADAPTED);
        let held = held::find_delivered(dir, storage, adapted.unwrap_or(argument), wait).await?;
        recall.check(held.listed.as_ref())?;
        let description = format!("the model of job {}", held.hash);
        if adapted.is_some() {
            let adaptation = Adaptation::require_kept(dir, storage, &held).await?;
            return Ok(Self {
                file: adaptation.folder.join(MODEL),
                copy: None,
                job: None,
                name: format!("{}{ADAPTED}", held.name()),
                listed: held.listed,
                adaptation: Some(adaptation),
                description: format!("the adaptation of {description}"),
            });
        }
        let (release, files) = held.open_release(dir)?;
        let personalised = release.personalise(dir, storage, &files).await?;
        Ok(Self {
            file: release.folder.join(MODEL),
            copy: personalised.as_deref().map(write_temporary).transpose()?,
            job: Some(release.job),
            name: held.listed.as_ref().map_or_else(|| argument.clone(), Release::address),
            listed: held.listed,
            adaptation: None,
            description,
        })
    }

    pub(super) fn file(&self) -> &Path {
        self.copy.as_ref().map_or(self.file.as_path(), NamedTempFile::path)
    }

    pub(super) fn listed(&self) -> Option<&Release> {
        self.listed.as_ref()
    }

    pub(super) fn adaptation(&self) -> Option<&Adaptation> {
        self.adaptation.as_ref()
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn job(&self) -> Option<&Job> {
        self.job.as_ref()
    }

    pub(super) fn dataset(&self) -> Option<&str> {
        let adapted_to =
            self.adaptation.as_ref().map(|adaptation| adaptation.basis.dataset.as_str());
        self.job.as_ref().map(|job| job.spec().dataset.as_str()).or(adapted_to)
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
            let reason = if self.adaptation.is_some() {
                "an adapted model may have learned from the records that its job held out"
            } else {
                "a model file, unlike a job, does not say which records were held out"
            };
            return Ok(Err(reason.to_owned()));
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

fn write_temporary(content: &[u8]) -> anyhow::Result<NamedTempFile> {
    let copy = NamedTempFile::new().context("cannot create a temporary file")?;
    std::fs::write(&copy, content).context("cannot write a temporary file")?;
    Ok(copy)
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
