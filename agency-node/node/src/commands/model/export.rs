//! The `tributary node model export` command, which writes a job's release or, failing that, the state of its last round
//! at this node.
//!
//! Exported models are readable only by their owner, because personalised tensors are trained on this agency's records
//! without noise.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_arguments::Wait;
use tributary_catalogue::DatasetCard;
use tributary_files::{create_folder, if_exists, save};
use tributary_job::Job;
use tributary_messages::warning;
use tributary_model_files::bundle::{self, DOCUMENTS, Form};
use tributary_model_files::export::read_metadata;
use tributary_model_files::hugging_face::write_config;
use tributary_model_files::provenance::{MODEL, SIGNATURE};
use tributary_model_files::reading::ReadingRules;
use tributary_model_files::tensor_file;
use tributary_process::streams::{self, Destination};

use super::adaptation::ADAPTED;
use super::chosen::ModelArgument;
use super::held::{self, HeldJob, RecallOption};
use super::{access, apply};
use crate::commands::DataDirArg;
use crate::commands::support::context;
use crate::commands::support::names::JobArgument;
use crate::data_dir::DataDir;
use crate::state::releases::Files;
use crate::state::storage::Storage;

#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, clap::Args)]
pub struct Export {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    job: JobArgument,
    /// A file, for the model with its card and privacy statement beside it. Or a folder, which exists or ends
    /// in `/`, for the whole signed release. Or `-`, which writes the model and the files beside it to standard output as a
    /// tar archive.
    #[arg(long, default_value = "model.safetensors", default_value_if("merged", "true", "merged"))]
    out: PathBuf,
    /// Merge a tuned language model into its base, in an empty or new folder [default: merged] that transformers loads
    /// without PEFT. JOB may also be an adapted model: JOB+adapted, or its folder.
    #[arg(long, conflicts_with = "working_state")]
    merged: bool,
    /// Write the state of the job's last round at this node instead of the release. It may be unfinished or have failed
    /// its fairness gate (the job's limits on differences between groups), and it has no card.
    #[arg(long, conflicts_with_all = ["wait", "timeout"])]
    working_state: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    recall: RecallOption,
}

impl Export {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let destination = Destination::open(&self.out, (!self.merged).then_some(MODEL))?;
        self.export_to(&destination).await?;
        Ok(destination.finish()?)
    }

    async fn export_to(self, destination: &Destination) -> anyhow::Result<()> {
        let (dir, out) = (self.dir.open()?, destination.path());
        let storage = dir.storage_unchecked().await?;
        access::check_writable_folder(out)?;
        if self.merged {
            let model = ModelArgument { job: self.job.as_str().to_owned(), recall: self.recall };
            return apply::export_merged(&dir, &storage, (&model, self.wait), destination).await;
        }
        ensure!(
            !self.job.as_str().ends_with(ADAPTED),
            "an adaptation is no part of a release: write one into a folder with `tributary node model adapt JOB --out DIR`"
        );
        // Earlier releases write a file under any other name, with or without an extension.
        let is_folder = out.is_dir() || out.as_os_str().as_encoded_bytes().ends_with(b"/");
        let held = if self.working_state {
            ensure!(!is_folder, "a working state is one file: give --out FILE.safetensors");
            held::find(&dir, &storage, self.job.as_str()).await?
        } else {
            held::find_delivered(&dir, &storage, self.job.as_str(), self.wait).await?
        };
        self.recall.check(held.listed.as_ref())?;
        ensure!(!held.manifest.is_empty(), "{}", held.describe_missing_release());
        if is_folder {
            return export_signed(&dir, &storage, &held, out).await;
        }
        if held.has_release() && !self.working_state {
            export_model(&dir, &storage, &held, destination).await?;
        } else {
            export_state(&dir, &storage, &held.hash, destination, self.working_state).await?;
        }
        Ok(held.listed.map_or(Ok(()), |release| release.save_beside(out))?)
    }
}

/// Copies the signed release into the folder `out`.
async fn export_signed(
    dir: &DataDir,
    storage: &Storage,
    held: &HeldJob,
    out: &Path,
) -> anyhow::Result<()> {
    let (release, files) = held.open_release(dir)?;
    check_replaceable(out, &files)?;
    let outcome = format!("the signed release of job {}", held.hash);
    context::audit_command(storage, "model export", &outcome).await?;
    create_folder(out)?;
    // Write the signature last, so that an interrupted export fails verification.
    let (signature, others): (Vec<_>, Vec<_>) =
        files.iter().partition(|(name, _)| *name == SIGNATURE);
    for (name, content) in others.into_iter().chain(signature) {
        save(&out.join(name), content, true)?;
    }
    println!("{}: job {}, {}", out.display(), held.identifier, held.status());
    if !release.job.plan().personal_names().is_empty() {
        println!(
            "it has the shared parameters only; `--out FILE.safetensors` adds this agency's personalised tensors"
        );
    }
    warn_of_mapping(storage, &release.job, &out.join(MODEL)).await
}

/// Checks that `folder` holds nothing that the release's signature would not cover.
fn check_replaceable(folder: &Path, files: &Files) -> anyhow::Result<()> {
    let entries = if_exists(std::fs::read_dir(folder));
    for entry in entries.with_context(|| folder.display().to_string())?.into_iter().flatten() {
        ensure!(
            files.contains_key(&*entry?.file_name().to_string_lossy()),
            "{} already contains files, which the signature would not cover: specify a new folder",
            folder.display()
        );
    }
    Ok(())
}

/// Writes the released model to a file, with this agency's personalised tensors if the job has any.
async fn export_model(
    dir: &DataDir,
    storage: &Storage,
    held: &HeldJob,
    destination: &Destination,
) -> anyhow::Result<()> {
    let out = destination.path();
    let (release, mut files) = held.open_release(dir)?;
    let personalised = release.personalise(dir, storage, &files).await;
    let personalised = personalised
        .context("`--out FOLDER/` writes the release, which has the shared parameters only")?;
    let model = personalised.or_else(|| files.remove(MODEL)).unwrap_or_default();
    write_model(storage, &release.job, &model, out).await?;
    for (name, content) in files
        .iter()
        .filter(|(name, _)| DOCUMENTS.contains(&name.as_str()) || *name == tensor_file::FILE)
    {
        save(&out.with_file_name(name), content, false)?;
    }
    for warning in bundle::export(out, Form::Files, out)? {
        warning!("model_export", "{warning}").emit();
    }
    streams::report(format!(
        "{destination}: the model of job {} with its card and privacy statement, from {}",
        held.identifier,
        held.status()
    ));
    warn_of_personalised_tensors(&release.job);
    warn_of_mapping(storage, &release.job, out).await
}

/// Writes the state of the job's last round at this node to a file. Once the job has ended, a state that is not
/// its result needs `is_requested`.
async fn export_state(
    dir: &DataDir,
    storage: &Storage,
    job: &str,
    destination: &Destination,
    is_requested: bool,
) -> anyhow::Result<()> {
    let out = destination.path();
    let (held, model) = held::load(dir, storage, job).await?;
    if let Some(warning) = &model.warning {
        ensure!(
            is_requested || held.is_running,
            "{}. What this node holds is {warning}. To export that anyway, add --working-state",
            held.describe_missing_release()
        );
    }
    // Without a release, a node knows only its own card.
    let card = storage.cards().await?.remove(&model.job.spec().dataset);
    let card = card.and_then(|text| DatasetCard::from_canonical(&text).ok());
    let rules =
        card.map(|card| ReadingRules::from_cards(&model.job.spec().data, &[card.codebook()]));
    let bytes = model.encode(&dir.config()?.agency, rules.as_ref()).map_err(anyhow::Error::msg)?;
    write_model(storage, &model.job, &bytes, out).await?;
    write_config(out, &model.job.spec().model, &model.job.spec().data)?;
    warn_of_mapping(storage, &model.job, out).await?;
    let (identifier, rounds) = (&held.identifier, model.state.completed);
    match &model.warning {
        Some(warning) => {
            streams::report(format!("warning: {destination} is {warning} (job {identifier})"))
        }
        None => streams::report(format!(
            "{destination}: the model of job {identifier} after its {rounds} certified rounds"
        )),
    }
    if !held.has_release() {
        streams::report(format!(
            "it has no card or privacy statement, because {}",
            held.describe_missing_release()
        ));
    }
    warn_of_personalised_tensors(&model.job);
    Ok(())
}

async fn write_model(storage: &Storage, job: &Job, model: &[u8], out: &Path) -> anyhow::Result<()> {
    // In audit events, "own tensors" are the agency's personalised tensors.
    let contents = if job.plan().personal_names().is_empty() {
        "shared parameters only"
    } else {
        "with this agency's own tensors"
    };
    // Write the audit event before the file, so that every export is recorded.
    let outcome = format!("the model of job {}, {contents}", job.hash());
    context::audit_command(storage, "model export", &outcome).await?;
    save(out, model, true).with_context(|| format!("writing {}", out.display()))
}

/// Warns that an exported model misreads this agency's own table, if jobs read that table through rules that the
/// file `model` lacks.
async fn warn_of_mapping(storage: &Storage, job: &Job, model: &Path) -> anyhow::Result<()> {
    let rules = ReadingRules::from_metadata(&read_metadata(model)?)?;
    let has_card_rules = rules.is_some_and(|rules| rules.differing.is_empty());
    let (spec, datasets) = (job.spec(), storage.datasets().await?);
    let dataset = datasets.iter().find(|dataset| dataset.name == spec.dataset);
    let is_translated = dataset.and_then(|dataset| dataset.records().ok()).is_some_and(|records| {
        let mapping = records.mapping();
        mapping.columns().next().is_some()
            || !mapping.missing().is_empty()
            || !(has_card_rules || mapping.card_rules().is_empty())
    });
    if is_translated && !spec.data.is_language_model() {
        warning!(
            "model_export",
            "the model expects the codebook's names, codes and units, but the dataset {} has a mapping or \
             coded values: predict your own tables with `tributary node model predict`, which translates them",
            spec.dataset
        ).emit();
    }
    Ok(())
}

fn warn_of_personalised_tensors(job: &Job) {
    let names = job.plan().personal_names();
    if !names.is_empty() {
        streams::report(format!(
            "with this agency's own tensors: the personalised tensors {} never left this agency and contain no noise: \
             do not pass the file on",
            names.join(", ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use tributary_model_files::export::read_with_metadata;

    use crate::commands::Cli;
    use crate::engine::{AgencyModel, StateChange};
    use crate::fixtures::certified::{self, certify, federation_with_keys, open};
    use crate::fixtures::{enrolled_data_dir, stored_jobs};
    use crate::state::storage::DurableStore as _;

    /// The exported file contains all tensors and is readable only by its owner.
    #[tokio::test]
    async fn export_includes_personalised_tensors_until_they_are_deleted() {
        let job = certified::job()
            .replace("scaffold = true\n", "")
            .replace("rounds = 3", "rounds = 3\npersonal = [\"layers.0.bias\"]");
        let (mut federation, facts) = federation_with_keys(&job);
        let mut attempt = open(&mut federation, &facts, None);
        certify(&mut federation, &mut attempt);
        let stored = stored_jobs(&federation.persisted[0]).remove(0);
        let all_parameters = AgencyModel::from_stored(&stored).unwrap().parameters;
        let (entry, outcome) = (None, "stopped".to_owned());
        let job = federation.job.hash().to_string();
        federation.persisted[0].push(StateChange::Ended {
            entry,
            job,
            outcome,
            keeps_tensors: true,
        });
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        for state_change in &federation.persisted[0] {
            storage.persist(state_change).await.unwrap();
        }
        let path = dir.path().join("own.safetensors");
        let run = |command: &str| {
            let (dir, out) = (dir.path().to_str().unwrap(), path.to_str().unwrap());
            let mut arguments = vec!["agency-node", "model"];
            arguments.extend(command.split(' ').chain(["--data-dir", dir, "--job", "toy"]));
            if command.starts_with("export") {
                arguments.extend(["--out", out]);
            }
            Cli::try_parse_from(arguments).unwrap().run()
        };
        let problem = run("export").await.unwrap_err().to_string();
        assert!(problem.contains("after round 1 of 3") && !path.exists(), "{problem}");
        run("export --working-state").await.unwrap();
        let (description, file) = read_with_metadata(&path).unwrap();
        assert_eq!(file.parameters, all_parameters);
        assert!(file.metadata["tributary.working_state"].contains("after round 1 of 3"));
        assert_eq!(description.agency.as_deref(), Some("a"));
        assert_eq!(description.personal, ["layers.0.bias"]);
        assert_eq!(description.job, Some(federation.job.hash().to_string()));
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        run("forget").await.unwrap();
        let problem = run("export --working-state").await.unwrap_err().to_string();
        assert!(problem.contains("no longer stored"), "{problem}");
        let audit_log = storage.audit_lines().await.unwrap().join("\n");
        assert!(
            audit_log.contains("model export") && audit_log.contains("model forget"),
            "{audit_log}"
        );
    }
}
