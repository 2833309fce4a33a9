//! The `tributary model fairness` command, which shows a model's fairness metrics and writes a repair job.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Subcommand;
use serde_json::Value;
use tributary_arguments::Output;
use tributary_control_plane::models::fairness::gate::blocked_model_advice;
use tributary_control_plane::models::fairness::repair::write_repair_job;
use tributary_control_plane::text::sanitize_json;
use tributary_model_files::card::Fairness;
use tributary_store::JobState;

use crate::target::TargetArgs;

/// Show a model's fairness metrics by group, and write a job file that reduces the differences between groups.
#[derive(Debug, Subcommand)]
pub enum FairnessCommand {
    /// Show each criterion of the job's fairness gate (its limits on differences between groups), the metrics of every
    /// group and, if the job requested it, each agency's estimated influence on the differences.
    Show {
        /// The job's identifier, or a prefix of its hash (8 digits or more).
        job: String,
        #[command(flatten)]
        output: Output,
    },
    /// Write a copy of the job file with a `[repair]` section. Training then omits records so that all groups have the
    /// same fraction of positive labels. The repair is based on the label counts per group that the original job
    /// measured for its fairness check.
    Repair {
        /// The job's identifier, or a prefix of its hash (8 digits or more).
        job: String,
        /// The job file to create. Default: standard output.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

/// A job's fairness results and its job file.
struct JobFairness {
    /// The same results as `fairness`, in the sanitised JSON form that `--json` prints.
    json: Value,
    fairness: Fairness,
    specification: String,
}

impl FairnessCommand {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        match self {
            Self::Show { job, output } => {
                let results = JobFairness::fetch(target, &job).await?;
                if output.is_json() {
                    println!("{}", serde_json::to_string_pretty(&results.json)?);
                    return Ok(());
                }
                print!("{}", results.fairness);
                if let Some(advice) = blocked_model_advice(&job, &results.fairness) {
                    println!("\n{advice}");
                }
                Ok(())
            }
            Self::Repair { job, out } => {
                let JobFairness { fairness, specification, .. } =
                    JobFairness::fetch(target, &job).await?;
                let text = write_repair_job(&job, &specification, &fairness)?;
                match out {
                    None => print!("{text}"),
                    Some(path) => {
                        write_new(&path, &text)?;
                        println!("{}", path.display());
                    }
                }
                Ok(())
            }
        }
    }
}

impl JobFairness {
    async fn fetch(target: &TargetArgs, job: &str) -> anyhow::Result<Self> {
        let status = target.open().await?.status(job).await?;
        ensure!(
            status.archived_at.is_none(),
            "job {job} is archived: an operator can restore it with `tributary job unarchive`"
        );
        ensure!(
            status.fairness.is_some() || status.lost_objects.is_empty(),
            "job {job} has data missing from the object store: ask an operator to run `tributary aggregator store check`"
        );
        let is_finished = matches!(status.state, JobState::Done | JobState::Failed);
        ensure!(
            is_finished,
            "job {job} is {}: fairness results are available once the model is trained, if the job file has a \
             [fairness] section",
            status.state
        );
        let mut json = status.fairness.with_context(|| {
            format!(
                "job {job} has no fairness results: the job file has no [fairness] section, or only the requester of \
                 its study may see them"
            )
        })?;
        sanitize_json(&mut json);
        let fairness = serde_json::from_value::<Fairness>(json.clone());
        let parse_hint = "cannot parse the aggregator's fairness results: is its software newer?";
        let fairness = fairness.context(parse_hint)?;
        Ok(Self { json, fairness, specification: status.specification.unwrap_or_default() })
    }
}

/// Writes a new file. Fails if it exists, so that a user's job file is never overwritten.
fn write_new(path: &Path, text: &str) -> anyhow::Result<()> {
    let file = File::create_new(path);
    let mut file = file.with_context(|| {
        format!("cannot create {} (the file must not exist yet)", path.display())
    })?;
    file.write_all(text.as_bytes()).with_context(|| format!("writing {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_file_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.toml");
        write_new(&path, "one").unwrap();
        let error = write_new(&path, "two").unwrap_err().to_string();
        assert!(error.contains("the file must not exist yet"), "{error}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "one");
    }
}
