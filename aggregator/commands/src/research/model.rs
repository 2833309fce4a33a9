//! The `tributary model` command, which lists, exports, promotes and recalls models, and records fairness waivers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use tributary_arguments::Output;
use tributary_control_plane::models::releases::MAX_NAMED_COLUMNS;
use tributary_control_plane::models::transfer::file_receiver::check_empty_folder;
use tributary_messages::{Diagnostic, Level, note, warning};
use tributary_model_files::bundle::{self, Form};
use tributary_model_files::merged::{self, TunedModel};
use tributary_model_files::provenance::MODEL;
use tributary_model_files::release_list::{CURRENT, Change, Release};
use tributary_process::streams::{self, Destination};
use tributary_value::terminal::align_columns;

use crate::client::Client;
use crate::output::print_json;
use crate::target::TargetArgs;

/// Export models, as unsigned files or as signed releases.
#[derive(Debug, Subcommand)]
pub enum Model {
    /// List the released models with their versions, dates, quality and states.
    List {
        /// The output format.
        #[command(flatten)]
        output: Output,
    },
    /// Make a version the one that NAME@current names at every agency. Only an operator may do this.
    ///
    /// After a promotion, newer versions of that name do not become current until they are promoted too. To roll back,
    /// promote an earlier version.
    Promote {
        /// NAME@VERSION, the job's identifier, or a prefix of its hash (8 digits or more).
        model: String,
    },
    /// Recall a release and every model that builds on it, and notify their holders. Only an operator may do this.
    ///
    /// The aggregator and the nodes then refuse to export or apply these models, and unfinished jobs that build on them
    /// are cancelled. Exported copies cannot be taken back, and a recall cannot be undone.
    Recall {
        /// NAME@VERSION, the job's identifier, or a prefix of its hash (8 digits or more).
        model: String,
        /// The reason, which every holder sees: one line of at most 256 characters.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Export a job's model as safetensors, with its model card and the files that other software needs to load it.
    ///
    /// The provenance is in the safetensors file's metadata. The model comes from the latest round whose result the
    /// agencies signed, or from the round with the best evaluation if the job sets `evaluation.keep = "best"`.
    Export {
        /// NAME@VERSION, the job's identifier, or a prefix of its hash (8 digits or more). With --merged, it may also be the path of
        /// a results folder or of a model file.
        job: String,
        /// The output file or, with --merged, an empty or new folder [default with --merged: merged]. `-` writes the
        /// files to standard output as a tar archive.
        #[arg(
            long,
            default_value = "model.safetensors",
            default_value_if("merged", "true", "merged")
        )]
        out: PathBuf,
        /// Merge a tuned language model into its base model. transformers loads the resulting folder without PEFT.
        #[arg(long)]
        merged: bool,
        /// The folder with the base model's files [default: the pinned base model, which is downloaded if necessary].
        #[arg(long, value_name = "DIR", requires = "merged")]
        base: Option<PathBuf>,
    },
    /// Write a signed release into a folder: the exported files, their provenance in standard formats, and a signature
    /// over both.
    Release {
        /// NAME@VERSION, the job's identifier, or a prefix of its hash (8 digits or more).
        job: String,
        /// The output folder, which must be empty or not exist yet. `-` writes the files to standard output as a tar archive.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Allow the export of a model that failed its job's fairness gate (the limits on differences between groups), or
    /// whose fairness was never measured.
    ///
    /// Only an operator who did not submit the job may run this command. The reason and the operator's name appear in
    /// the model card, the signed release and the audit log. A waiver cannot be withdrawn.
    Waive {
        /// The job's identifier, or a prefix of its hash (8 digits or more).
        job: String,
        /// The justification for the waiver: one line of at most 256 characters.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
}

impl Model {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        match self {
            Self::List { output } => list(target, output).await,
            Self::Promote { model } => promote(target, model).await,
            Self::Recall { model, reason } => recall(target, model, reason).await,
            Self::Export { job, out, merged: true, base } => {
                export_merged(target, &job, base, Destination::open(&out, None)?).await
            }
            Self::Export { job, out, .. } => {
                export(target, &job, Destination::open(&out, Some(MODEL))?).await
            }
            Self::Release { job, out } => {
                release(target, &job, Destination::open(&out, None)?).await
            }
            Self::Waive { job, reason } => {
                target.open().await?.waive(&job, &reason).await?;
                println!(
                    "the model of {job} may be exported; its model card states who granted the waiver, and why"
                );
                Ok(())
            }
        }
    }
}

async fn list(target: &TargetArgs, output: Output) -> anyhow::Result<()> {
    let releases = target.open().await?.releases("").await?;
    let releases = releases
        .context("the aggregator's software keeps no list of releases: use `tributary job list`")?;
    if output.is_json() {
        return print_json(&releases.iter().map(Release::to_report).collect::<Vec<_>>());
    }
    let mut rows = vec![["model", "date", "quality", "job", "state"].map(str::to_owned).to_vec()];
    for release in releases {
        let state = release.describe_state();
        rows.push(vec![release.address(), release.date, release.quality, release.job, state]);
    }
    align_columns(&rows, |_| false).iter().for_each(|line| println!("{line}"));
    Ok(())
}

async fn promote(target: &TargetArgs, model: String) -> anyhow::Result<()> {
    let mut client = target.open().await?;
    let before = client.releases("").await?.unwrap_or_default();
    let versions = client.promote(model).await?;
    let current = versions.iter().find(|release| release.is_current());
    let current =
        current.context("the version was recalled meanwhile: see `tributary model list`")?;
    let (name, address) = (&current.name, current.address());
    match find_current(&before, name).filter(|earlier| earlier.hash != current.hash) {
        Some(earlier) => {
            println!("{name}{CURRENT} is now {address} instead of {}", earlier.address());
            warn_of_changes(&mut client, earlier, current).await?;
        }
        None => println!("{name}{CURRENT} is {address} until the next promotion or its recall"),
    }
    if current.needs_attention() {
        warning!("release_state", "{current}").emit();
    }
    Ok(())
}

async fn recall(target: &TargetArgs, model: String, reason: String) -> anyhow::Result<()> {
    let mut client = target.open().await?;
    let before = client.releases("").await?.unwrap_or_default();
    let recalled = client.recall(model.clone(), reason).await?;
    for release in &recalled {
        println!("{} is {}", release.address(), release.describe_state());
    }
    for name in recalled.iter().map(|release| &release.name).collect::<BTreeSet<_>>() {
        match client.releases(&format!("{name}{CURRENT}")).await?.unwrap_or_default().first() {
            Some(current) => {
                println!("{name}{CURRENT} is {}", current.address());
                if let Some(earlier) = find_current(&before, name) {
                    warn_of_changes(&mut client, earlier, current).await?;
                }
            }
            None => {
                println!("no version of {name} is current; `tributary model promote` chooses one")
            }
        }
    }
    println!(
        "Holders are notified, except nodes of release 0.6.0 or earlier. Exported copies cannot be taken back: \
         `tributary model lineage {model}` lists who received one."
    );
    Ok(())
}

fn find_current<'a>(releases: &'a [Release], name: &str) -> Option<&'a Release> {
    releases.iter().find(|release| release.name == name && release.is_current())
}

/// Says what the agencies' batches lose now that `current` has replaced `earlier`.
async fn warn_of_changes(
    client: &mut Client,
    earlier: &Release,
    current: &Release,
) -> anyhow::Result<()> {
    let earlier = client.with_column_names(earlier).await?;
    for change in client.with_column_names(current).await?.find_changes(&earlier) {
        let (address, text) = (current.address(), change.describe(MAX_NAMED_COLUMNS));
        if change == Change::Meaning {
            warning!("other_target", "with {address}, {text}").emit();
        } else {
            warning!("other_outputs", "with {address}, {text}").emit();
        }
    }
    Ok(())
}

/// Prints the state of an exported model, and records it beside `file`.
async fn report_state(client: &mut Client, job: &str, file: Option<&Path>) -> anyhow::Result<()> {
    for release in client.releases(job).await?.unwrap_or_default() {
        let level = Level::warning_if(release.needs_attention());
        Diagnostic::new(level, "release_state", release.to_string()).emit();
        file.map(|file| release.save_beside(file)).transpose()?;
    }
    Ok(())
}

async fn export(target: &TargetArgs, job: &str, destination: Destination) -> anyhow::Result<()> {
    let out = destination.path();
    // Check the output path first, so that the audit log records no export that cannot be saved.
    check_output_path(out)?;
    let mut client = target.open().await?;
    warn(&client.fetch_model(job).await?.save_model(out).await?);
    report_state(&mut client, job, Some(out)).await?;
    streams::report(format!("{destination}: the certified model of {job}"));
    Ok(destination.finish()?)
}

async fn export_merged(
    target: &TargetArgs,
    job: &str,
    base: Option<PathBuf>,
    destination: Destination,
) -> anyhow::Result<()> {
    let out = destination.path();
    merged::check_output_folder(out)?;
    let local = [Path::new(job).join(MODEL), job.into()].into_iter().find(|path| path.is_file());
    let download = tempfile::tempdir().context("cannot create a temporary folder")?;
    let file = match local {
        Some(file) => {
            note!("local_base", "merging the local file {}", file.display()).emit();
            file
        }
        None => {
            let file = download.path().join(MODEL);
            let mut client = target.open().await?;
            client.fetch_model(job).await?.save_model(&file).await?;
            report_state(&mut client, job, None).await?;
            file
        }
    };
    let model = TunedModel::open(&file)?;
    let base = base.map_or_else(|| find_base(&model), Ok)?;
    warn(&bundle::export(&file, Form::Merged { base: &base }, out)?);
    streams::report(format!(
        "{destination}: the model of {job}, merged into {}",
        model.base()?.name
    ));
    Ok(destination.finish()?)
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| warning!("model_export", "{warning}").emit());
}

/// Returns the folder of the base model at its pinned commit, and downloads it if necessary.
fn find_base(model: &TunedModel) -> anyhow::Result<PathBuf> {
    let base = model.base()?;
    let (name, store) =
        ((base.name.as_str(), base.revision.as_deref()), tributary_hub_client::download_folder());
    let found = tributary_hub_client::find_whole(name, &store, &|_| Ok(()), &mut |text| {
        note!("download", "{text}").emit()
    });
    Ok(found
        .context("the base model is not available; --base names a folder with its files")?
        .folder)
}

/// Checks that `file` is not a folder and that its parent exists.
fn check_output_path(file: &Path) -> anyhow::Result<()> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder_exists = folder.is_none_or(Path::is_dir);
    ensure!(
        folder_exists,
        "{}: there is no such folder; create this file's parent folder first",
        file.display()
    );
    ensure!(!file.is_dir(), "{} is a folder: specify a file path", file.display());
    Ok(())
}

async fn release(target: &TargetArgs, job: &str, destination: Destination) -> anyhow::Result<()> {
    let out = destination.path();
    // Check the output folder first, so that the audit log records no export that cannot be saved.
    check_empty_folder(out)?;
    let mut client = target.open().await?;
    client.fetch_signed_release(job).await?.save_signed_release(out).await?;
    report_state(&mut client, job, None).await?;
    streams::report(format!(
        "{destination}: the signed release of {job}; `tributary model verify` checks it"
    ));
    Ok(destination.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_output_path_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        for valid_path in [dir.path().join("model.safetensors"), "model.safetensors".into()] {
            check_output_path(&valid_path).unwrap();
        }
        for (out, expected_text) in
            [("none/model.safetensors", "no such folder"), ("", "specify a file path")]
        {
            let message = check_output_path(&dir.path().join(out)).unwrap_err().to_string();
            assert!(message.contains(expected_text), "{message}");
        }
    }
}
