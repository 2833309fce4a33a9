//! The `tributary node model predict`, `generate` and `adapt` commands, and `export --merged`.
//!
//! They share their code and options with the researcher's commands of the same names. They use no network and spend no
//! budget, and their results stay at the agency.

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tokio::task::block_in_place;
use tributary_arguments::{DeviceOption, Output, Wait};
use tributary_inference::prediction::STANDARD_OUTPUT;
use tributary_inference::{adapt, generate, prediction};
use tributary_messages::{note, warning};
use tributary_model_files::bundle::{self, Form};
use tributary_model_files::merged::{self, TunedModel};
use tributary_process::streams::{self, Destination};

use super::access;
use super::chosen::{ChosenModel, ModelArgument};
use super::host::NodeHost;
use super::keeping::{self, Place};
use crate::commands::DataDirArg;
use crate::commands::support::context::{self, CommandContext, find_dataset};
use crate::data_dir::DataDir;
use crate::state::storage::{DatasetRow, Storage};

/// The arguments of `model predict`.
#[derive(Debug, clap::Args)]
pub struct Predict {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    model: ModelArgument,
    /// A table or folder with the dataset's columns, in any format; a .toml file with a PostgreSQL connection and
    /// query; or `-` for standard input. It needs no label column [default: the dataset itself].
    #[arg(value_name = "TABLE")]
    table: Option<PathBuf>,
    #[command(flatten)]
    dataset: DatasetOption,
    #[command(flatten)]
    request: prediction::Request,
    #[command(flatten)]
    device: DeviceOption,
}

/// The arguments of `model generate`.
#[derive(Debug, clap::Args)]
pub struct Generate {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    model: ModelArgument,
    #[command(flatten)]
    request: generate::Request,
    #[command(flatten)]
    device: DeviceOption,
}

/// The arguments of `model adapt`.
#[derive(Debug, clap::Args)]
pub struct Adapt {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    model: ModelArgument,
    /// A table or folder in the layout of the dataset, or `-` for standard input [default: the dataset; if it is
    /// divided into periods (see `dataset period`), only those that the job used].
    #[arg(value_name = "DATA")]
    table: Option<PathBuf>,
    #[command(flatten)]
    dataset: DatasetOption,
    #[command(flatten)]
    request: adapt::Request,
    #[command(flatten)]
    device: DeviceOption,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, clap::Args)]
pub(super) struct DatasetOption {
    /// The registered dataset whose mapping and format apply [default: the job's].
    #[arg(long, value_name = "NAME")]
    dataset: Option<String>,
}

impl Predict {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (dir, request) = (self.dir.open()?, &self.request);
        let context = CommandContext::open(&self.dir).await?;
        let model = ChosenModel::find(&dir, &context.storage, &self.model, Wait::default()).await?;
        let dataset = self.dataset.find(&context, &model)?;
        access::check_not_withdrawn(&context, (self.table.as_deref(), dataset), &[]).await?;
        let table = access::Table::open(self.table.as_deref(), dataset)?;
        let is_file = request.out.as_os_str() != STANDARD_OUTPUT;
        if is_file {
            access::check_writable(&request.out, "use `--out -` and redirect the output")?;
        }
        audit(&context, "model predict", &model, dataset).await?;
        let host = NodeHost::new(&dir, &context, Some(dataset), self.device);
        let report =
            block_in_place(|| prediction::run(&host, model.file(), table.path(), request))?;
        let list = dir.release_list()?;
        let version = report.job.as_ref().and_then(|hash| Some(list.find(hash)?.address()));
        report.notes(version).iter().for_each(|text| note!("predicted", "{text}").emit());
        warn(&report.warnings);
        if is_file {
            println!("results    {}", request.out.display());
        }
        Ok(())
    }
}

impl Generate {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (dir, context) = (self.dir.open()?, CommandContext::open(&self.dir).await?);
        let model = ChosenModel::find(&dir, &context.storage, &self.model, Wait::default()).await?;
        let host = NodeHost::new(&dir, &context, None, self.device);
        // Opening a pipe to try it would end its writer.
        let is_file =
            |path: &&Path| !streams::is_stream(path) && (path.is_file() || !path.exists());
        if let Some(path) = self.request.prompt.file.as_deref().filter(is_file) {
            access::check_readable(path, "name `-` and redirect the input")?;
        }
        let texts = block_in_place(|| generate::run(&host, model.file(), &self.request))?;
        warn(&texts.warnings);
        println!("{texts}");
        Ok(())
    }
}

impl Adapt {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (dir, request) = (self.dir.open()?, &self.request);
        let context = CommandContext::open(&self.dir).await?;
        let model = ChosenModel::find(&dir, &context.storage, &self.model, Wait::default()).await?;
        let dataset = self.dataset.find(&context, &model)?;
        let others: Vec<&Path> =
            request.validation.iter().chain(&request.test).map(PathBuf::as_path).collect();
        access::check_not_withdrawn(&context, (self.table.as_deref(), dataset), &others).await?;
        let table = access::Table::open(self.table.as_deref(), dataset)?;
        for path in &others {
            access::check_readable(path, "let that user read it")?;
        }
        let place = Place::choose((&dir, &context), (&model, dataset), request).await?;
        let request = &adapt::Request { out: Some(place.folder().to_owned()), ..request.clone() };
        let salt = context.storage.salt().await?;
        let held_out = model.find_held_out(&context, (table.path(), dataset), &[], &salt).await?;
        let data = (table.path(), held_out.as_ref().map_err(String::as_str));
        audit(&context, "model adapt", &model, dataset).await?;
        let host = NodeHost::new(&dir, &context, Some(dataset), self.device)
            .with_records_of(model.job(), self.table.as_deref());
        let paths = [&others[..], &[table.path()]].concat();
        let basis =
            keeping::note_basis(&context, (dataset, host.filter()), &paths, (&model, request))
                .await?;
        let card = block_in_place(|| adapt::run(&host, model.file(), data, request, &show_status));
        show_status("");
        let card = card?;
        let name = place.finish((&dir, &context), &model, basis).await?;
        warn(card.warnings());
        if let (adapt::Card::Language(_), None, Err(reason)) = (&card, &request.test, &held_out) {
            warn(&[adapt::describe_seen_texts(reason)]);
        }
        print!("{}", card.format(&name, self.output.is_json())?);
        Ok(())
    }
}

/// Merges a tuned language model into its base from the node's assets, in the new folder `out`.
pub(super) async fn export_merged(
    dir: &DataDir,
    storage: &Storage,
    (argument, wait): (&ModelArgument, Wait),
    destination: &Destination,
) -> anyhow::Result<()> {
    let out = destination.path();
    merged::check_output_folder(out)?;
    let model = ChosenModel::find(dir, storage, argument, wait).await?;
    let base = TunedModel::open(model.file())?.base()?.name.clone();
    let assets = dir.assets();
    let form = Form::Merged { base: assets.folder().context("this node has no assets")? };
    // Write the audit event before the files, so that every export is recorded.
    let outcome = format!("{}, merged into its base", model.description());
    context::audit_command(storage, "model export", &outcome).await?;
    // The card of an adapted model describes the agency's texts.
    tributary_files::create_folder(out)?;
    warn(&block_in_place(|| bundle::export(model.file(), form, out))?);
    streams::report(format!("{destination}: the model of {}, merged into {base}", argument.job));
    Ok(())
}

impl DatasetOption {
    pub(super) fn find<'a>(
        &self,
        context: &'a CommandContext,
        model: &ChosenModel,
    ) -> anyhow::Result<&'a DatasetRow> {
        let name = self.dataset.as_deref().or(model.dataset());
        let name = name.context("name the dataset whose mapping applies, with --dataset")?;
        find_dataset(&context.datasets, name)
    }
}

pub(super) async fn audit(
    context: &CommandContext,
    command: &str,
    model: &ChosenModel,
    dataset: &DatasetRow,
) -> anyhow::Result<()> {
    let outcome = format!("{}, with the mapping of {}", model.description(), dataset.name);
    context::audit_command(&context.storage, command, &outcome).await
}

/// Replaces the current line of a terminal with `text`.
pub(super) fn show_status(text: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K{text}");
    }
}

pub(super) fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| warning!("model_use", "{warning}").emit());
}
