//! The `tributary model lineage` command, which shows the provenance of a model or query result, or the uses of a
//! dataset.

use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use serde_json::Value;
use tributary_arguments::{Output, Wait};
use tributary_control_plane::models::lineage::{DatasetUses, LineageReport, text};
use tributary_control_plane::text::sanitize_json;
use tributary_daemon::waiting::{Progress, wait_until};
use tributary_model_files::export::read_description;
use tributary_model_files::merged::merged_job;
use tributary_model_files::provenance::sha256;
use tributary_wire::control::{CatalogueSearch, JobName, LineageSubject};

use crate::target::TargetArgs;

/// Show the provenance of a model or query result, or the uses of a dataset.
#[derive(Debug, Args)]
pub struct LineageArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The file of an exported model, or a job's identifier or hash.
    #[arg(value_name = "MODEL|JOB", required_unless_present = "dataset")]
    what: Option<String>,
    /// Instead of showing provenance, list the models and query results that used this dataset, and their recipients.
    /// Give the agency and the dataset's name, as in nih/flights. With --wait, first wait until the aggregator has
    /// recorded the dataset's withdrawal.
    #[arg(long, value_name = "AGENCY/NAME", conflicts_with = "what")]
    dataset: Option<String>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    wait: Wait,
}

impl LineageArgs {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let Self { target, what: model_or_job, dataset, output, wait } = self;
        // A merged model names its job, but is not a file that the aggregator exported.
        let model_or_job = model_or_job
            .as_ref()
            .map(|name| merged_job(Path::new(name)).unwrap_or_else(|| name.clone()));
        let file = model_or_job.as_deref().map(Path::new).filter(|path| path.is_file());
        let subject = match (&model_or_job, dataset) {
            (_, Some(dataset)) => match CatalogueSearch::parse_dataset(&dataset) {
                Ok(CatalogueSearch::Dataset(agency, dataset)) => {
                    LineageSubject::Dataset(agency, dataset)
                }
                _ => bail!("specify the dataset as AGENCY/DATASET, as in nih/flights"),
            },
            (Some(model_or_job), None) => match file {
                Some(file) => LineageSubject::JobHash(read_job_hash(file)?),
                None => parse_job_reference(model_or_job)?,
            },
            (None, None) => bail!("specify a model file or a job"),
        };
        let is_dataset = matches!(subject, LineageSubject::Dataset(..));
        ensure!(
            is_dataset || !wait.is_requested(),
            "--wait needs --dataset here; `tributary job status --wait JOB` waits for a job"
        );
        let mut client = target.open().await?;
        wait_until(wait, async || {
            let uses: DatasetUses = serde_json::from_str(&client.lineage(subject.clone()).await?)?;
            let pending = || Progress::Pending("the agency has reported no withdrawal".to_owned());
            Ok(uses.withdrawn.map_or_else(pending, |_| Progress::Done))
        })
        .await?;
        let mut lineage_json: Value = serde_json::from_str(&client.lineage(subject).await?)?;
        sanitize_json(&mut lineage_json);
        if output.is_json() {
            println!("{}", serde_json::to_string_pretty(&lineage_json)?);
        } else if is_dataset {
            print!("{}", text::format_uses(&serde_json::from_value::<DatasetUses>(lineage_json)?));
        } else {
            let report: LineageReport = serde_json::from_value(lineage_json)?;
            print!("{}", text::format_lineage(&report));
            if let Some(file) = file {
                let content = std::fs::read(file);
                let content = content.with_context(|| format!("reading {}", file.display()))?;
                let hash = sha256(&content);
                let matches_export = report.given.iter().any(|export| export.sha256 == hash);
                let verdict = if matches_export {
                    // This phrase states that the model file is identical to one that the aggregator exported. Scripts
                    // match this wording.
                    "is as it was given out"
                } else {
                    "is NOT among the exported files: it was changed, or predates the logging of exports"
                };
                println!("\n{} {verdict}", file.display());
            }
        }
        Ok(())
    }
}

/// Parses a job's hash or identifier.
fn parse_job_reference(model_or_job: &str) -> anyhow::Result<LineageSubject> {
    let mut hash = [0; 32];
    if hex::decode_to_slice(model_or_job, &mut hash).is_ok() {
        return Ok(LineageSubject::JobHash(hash));
    }
    let job = JobName::parse("job", model_or_job.to_owned());
    Ok(LineageSubject::Job(job.with_context(|| {
        format!("{model_or_job} is neither a file nor a job's identifier or hash")
    })?))
}

/// Reads the job hash from a model file's metadata.
fn read_job_hash(file: &Path) -> anyhow::Result<[u8; 32]> {
    let path_text = file.display();
    // The error's message already includes its cause.
    let description = read_description(file)
        .map_err(|error| anyhow!("{path_text} is not an exported model file ({error})"))?;
    let job = description.job.with_context(|| {
        format!(
            "{path_text} has no job hash in its metadata: it is a baseline, not an exported model"
        )
    })?;
    let mut hash = [0; 32];
    hex::decode_to_slice(&job, &mut hash)
        .with_context(|| format!("{path_text}: the job hash in its metadata is invalid"))?;
    Ok(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_and_an_identifier_are_told_apart() {
        let hash = "1f".repeat(32);
        assert_eq!(parse_job_reference(&hash).unwrap(), LineageSubject::JobHash([0x1f; 32]));
        let job = JobName::parse("job", "flights-1f2e3d4c".to_owned()).unwrap();
        assert_eq!(parse_job_reference("flights-1f2e3d4c").unwrap(), LineageSubject::Job(job));
        assert!(parse_job_reference("no such file").is_err());
    }

    #[test]
    fn non_model_file_error_states_its_cause_once() {
        let dir = tempfile::tempdir().unwrap();
        let table = dir.path().join("table.csv");
        std::fs::write(&table, "age,stay,returned\n1,2,yes\n").unwrap();
        let message = format!("{:#}", read_job_hash(&table).unwrap_err());
        assert!(message.contains("table.csv is not an exported model file"), "{message}");
        // The CSV file's first eight bytes are read as a safetensors header length, which is too large.
        assert_eq!(message.matches("too large").count(), 1, "{message}");
    }
}
