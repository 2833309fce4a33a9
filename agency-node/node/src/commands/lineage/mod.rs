//! The `tributary node lineage` command, which uses the node's audit log and dataset registrations to show this
//! agency's inputs to a job.
//!
//! The report is confidential to the agency, because it names files and mappings that no other party knows.

mod audit_history;

use std::fmt;

use serde::Serialize;
use tributary_arguments::Output;
use tributary_daemon::process::ErrorCode;
use tributary_messages::warning;

use self::audit_history::{JobPeriod, RecordedJob};
use super::DataDirArg;
use crate::commands::support::context::find_request;
use crate::commands::support::names::{JobArgument, is_identifier};
use crate::data_dir::DataDir;
use crate::datasets::version::VersionTracker;
use crate::state::storage::{DatasetRow, Storage, WithdrawnRow};

/// Show which dataset, file, mapping, dataset card and approval a job used at this node, and how many rounds were
/// charged to the privacy budget.
#[derive(Debug, clap::Args)]
pub struct Lineage {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    job: JobArgument,
    #[command(flatten)]
    output: Output,
}

/// This agency's inputs to a job.
#[derive(Debug, Serialize)]
struct Report {
    #[serde(flatten)]
    job: RecordedJob,
    /// The job's identifier, if this node still has its manifest.
    identifier: Option<String>,
    /// The dataset as it is registered now.
    registered: Option<Registration>,
    /// The time at which the dataset was withdrawn, in RFC 3339 format.
    withdrawn: Option<String>,
}

/// A registered dataset.
#[derive(Debug, Serialize)]
struct Registration {
    path: String,
    /// Description of the file format.
    format: String,
    /// Text of the mapping.
    mapping: Option<String>,
    /// The dataset's current version.
    dataset_version: Option<String>,
    /// The error, if the dataset cannot be read.
    problem: Option<String>,
}

impl Lineage {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let report = report(&self.dir.open()?, self.job.as_str()).await?;
        if self.output.is_json() {
            println!("{}", serde_json::to_string_pretty(&report)?)
        } else {
            print!("{report}")
        }
        Ok(())
    }
}

/// Returns the dataset version that a job last used, or `None` if the audit log does not record it.
pub(super) async fn last_dataset_version(
    storage: &Storage,
    job: &str,
) -> anyhow::Result<Option<String>> {
    let job = find_recorded_job(storage, job).await?;
    Ok(job.and_then(|mut job| job.parts.pop()).map(|period| period.dataset_version))
}

/// Whether the audit log shows that a job has read this dataset version, and no other.
pub(super) async fn has_read_only(
    storage: &Storage,
    job: &str,
    version: &str,
) -> anyhow::Result<bool> {
    let periods = find_recorded_job(storage, job).await?.map(|job| job.parts).unwrap_or_default();
    Ok(!periods.is_empty() && periods.iter().all(|period| period.dataset_version == version))
}

/// Finds a job by hash prefix in the audit log. Only lines that contain the prefix or record a dataset event are read.
async fn find_recorded_job(storage: &Storage, prefix: &str) -> anyhow::Result<Option<RecordedJob>> {
    audit_history::find(
        &storage.audit_lines_with(&[prefix, crate::state::audit::DATASET_EVENT_MARKER]).await?,
        prefix,
    )
}

async fn report(dir: &DataDir, prefix: &str) -> anyhow::Result<Report> {
    let storage = dir.storage_unchecked().await?;
    if let Err(error) = storage.check_audit().await {
        warning!("lineage", "{error}").emit();
    }
    let hash = if is_identifier(prefix) {
        find_request(&storage, prefix).await?.job
    } else {
        prefix.to_owned()
    };
    let job = find_recorded_job(&storage, &hash).await?;
    let job = job.ok_or_else(|| {
        ErrorCode::UnknownJob.error(format!(
            "no job whose hash begins with {prefix:?} was accepted here; `tributary node study list --all` lists the \
             jobs that were offered"
        ))
    })?;
    let datasets = storage.datasets().await?;
    let row = datasets.iter().find(|row| row.name == job.dataset);
    let salt = storage.salt().await?;
    let registered = row.map(|row| Registration::from_row(row, &salt));
    let withdrawn = storage.withdrawn().await?.get(&job.dataset).map(WithdrawnRow::since);
    let identifier = storage.job_identifier(&job.job).await?;
    Ok(Report { job, identifier, registered, withdrawn })
}

impl Registration {
    fn from_row(row: &DatasetRow, salt: &[u8]) -> Self {
        let version = VersionTracker::for_dataset(row, salt).current();
        Self {
            path: row.path.clone(),
            format: row.records().map_or_else(|problem| problem, |r| r.description()),
            mapping: row.source.mapping.clone(),
            problem: version.as_ref().err().cloned(),
            dataset_version: version.ok(),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordedJob { job, name, dataset, mode, epsilon, parts, ended } = &self.job;
        let epsilon = epsilon.map(|epsilon| format!(", epsilon {epsilon:.3}")).unwrap_or_default();
        let name = self.identifier.as_ref().unwrap_or(name);
        writeln!(f, "job {name}, mode {mode}{epsilon}\n  hash {job}")?;
        let since = self.withdrawn.as_ref().map(|since| format!(", withdrawn since {since}"));
        writeln!(f, "dataset {dataset}{}", since.unwrap_or_default())?;
        if let Some(registered) = &self.registered {
            writeln!(f, "  file {} ({})", registered.path, registered.format)?;
            if let Some(problem) = &registered.problem {
                writeln!(f, "  cannot be read now: {problem}")?;
            }
        }
        for period in parts {
            let to = period.to.as_deref().unwrap_or("now");
            writeln!(f, "from {} to {to}: version {}", period.from, period.dataset_version)?;
            writeln!(f, "  {}", self.describe_changes(period))?;
            writeln!(f, "  {}", period.grounds)?;
            if let Some(statement) = &period.statement {
                let study = statement.study.as_ref().map(|study| format!(", study {study}"));
                let (card, study) =
                    (statement.card.as_deref().unwrap_or("none"), study.unwrap_or_default());
                writeln!(f, "  card {card}{study}")?;
                writeln!(f, "  stated to others as version {}", statement.dataset_version)?;
            }
            let (rounds, attempts) = (period.rounds_charged, period.attempts_charged);
            writeln!(f, "  {rounds} rounds charged, in {attempts} attempts")?;
        }
        match ended {
            Some(ended) => writeln!(f, "ended at {}: {}", ended.at, ended.outcome)?,
            None => writeln!(f, "in progress")?,
        }
        let mapping = self.registered.as_ref().and_then(|registered| registered.mapping.as_ref());
        match mapping {
            Some(mapping) => {
                writeln!(f, "current mapping")?;
                mapping.trim().lines().try_for_each(|line| writeln!(f, "  {line}"))
            }
            None => Ok(()),
        }
    }
}

impl Report {
    /// Describes whether the dataset's file and mapping differ from the version that the job used during `period`.
    fn describe_changes(&self, period: &JobPeriod) -> String {
        let current_version =
            self.registered.as_ref().and_then(|file| file.dataset_version.as_ref());
        match (current_version, &period.changed) {
            (Some(current_version), _) if *current_version == period.dataset_version => {
                "file and mapping are unchanged".to_owned()
            }
            (_, Some(changed)) => format!("file or mapping changed at {changed}"),
            (Some(_), None) => "file or mapping has changed since this version".to_owned(),
            (None, None) => "it is unknown whether file and mapping have changed".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests;
