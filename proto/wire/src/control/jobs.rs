//! Control messages that submit jobs and manage the queue.

use super::{read_notes, write_notes};
use crate::error::WireError;
use crate::fields::bounded;
use crate::limits::{MAX_JOB_BYTES, MAX_JOB_NAME_CHARS, MAX_NOTES};
use crate::text::Text;
use crate::v1;

/// A job's identifier: 1 to 160 printable ASCII characters without white space.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobName(pub(crate) String);

impl JobName {
    /// The identifier.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<v1::JobRequest> for JobName {
    type Error = WireError;

    fn try_from(m: v1::JobRequest) -> Result<Self, WireError> {
        Self::parse("job", m.job)
    }
}

impl From<JobName> for v1::JobRequest {
    fn from(m: JobName) -> Self {
        Self { job: m.0 }
    }
}

impl JobName {
    /// Checks a job's identifier.
    ///
    /// # Errors
    /// [`WireError::Length`] or [`WireError::Invalid`].
    pub fn parse(field: &'static str, job: String) -> Result<Self, WireError> {
        let found = job.len();
        let job = bounded(field, job, found, 1, MAX_JOB_NAME_CHARS)?;
        if !job.bytes().all(|b| b.is_ascii_graphic()) {
            let problem = "has white space or characters outside ASCII";
            return Err(WireError::Invalid { field, problem });
        }
        Ok(Self(job))
    }
}

/// A job file to be queued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubmitJob {
    /// The file's text, TOML.
    pub job_toml: String,
    /// A finished job whose model this job continues to train.
    pub from_job: Option<JobName>,
    /// The manifest version of the client's release.
    pub manifest_version: u32,
    /// The SQL text of a query, for display. It is empty for other jobs.
    pub sql: String,
}

impl TryFrom<v1::SubmitJobRequest> for SubmitJob {
    type Error = WireError;

    fn try_from(m: v1::SubmitJobRequest) -> Result<Self, WireError> {
        let (found, sql_bytes) = (m.job_toml.len(), m.sql.len());
        let from_job = Some(m.from_job).filter(|job| !job.is_empty());
        Ok(Self {
            manifest_version: m.manifest_version,
            sql: bounded("submit.sql", m.sql, sql_bytes, 0, MAX_JOB_BYTES)?,
            job_toml: bounded("submit.job_toml", m.job_toml, found, 1, MAX_JOB_BYTES)?,
            from_job: from_job.map(|job| JobName::parse("submit.from_job", job)).transpose()?,
        })
    }
}

impl From<SubmitJob> for v1::SubmitJobRequest {
    fn from(m: SubmitJob) -> Self {
        Self {
            job_toml: m.job_toml,
            sql: m.sql,
            from_job: m.from_job.map(|job| job.0).unwrap_or_default(),
            manifest_version: m.manifest_version,
        }
    }
}

/// The reply to a job submission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubmissionReply {
    /// The new job's identifier.
    pub job: JobName,
    /// Notes for the submitter.
    pub notes: Vec<Text>,
    /// Notes on the defaults that the aggregator chose.
    pub default_notes: Vec<Text>,
    /// The codes of `default_notes`, and then those of `notes`.
    pub note_codes: Vec<Text>,
}

impl TryFrom<v1::SubmitJobReply> for SubmissionReply {
    type Error = WireError;

    fn try_from(m: v1::SubmitJobReply) -> Result<Self, WireError> {
        let notes = read_notes("submitted.notes", m.notes)?;
        let default_notes = read_notes("submitted.default_notes", m.default_notes)?;
        Ok(Self {
            job: JobName::parse("submitted.job", m.job)?,
            notes,
            default_notes,
            note_codes: m.note_codes.iter().take(2 * MAX_NOTES).map(Text::clipped).collect(),
        })
    }
}

impl From<SubmissionReply> for v1::SubmitJobReply {
    fn from(m: SubmissionReply) -> Self {
        Self {
            job: m.job.0,
            notes: write_notes(m.notes),
            note_codes: write_notes(m.note_codes),
            default_notes: write_notes(m.default_notes),
        }
    }
}

/// A request to put a job on hold, lift its hold, prioritise it, or hide a finished job from listings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArrangeJob {
    /// The job.
    pub job: JobName,
    /// The action to apply.
    pub arrangement: JobAction,
}

impl TryFrom<v1::ArrangeJobRequest> for ArrangeJob {
    type Error = WireError;

    fn try_from(m: v1::ArrangeJobRequest) -> Result<Self, WireError> {
        Ok(Self {
            job: JobName::parse("arrange.job", m.job)?,
            arrangement: JobAction::parse("arrange.arrangement", m.arrangement)?,
        })
    }
}

impl From<ArrangeJob> for v1::ArrangeJobRequest {
    fn from(m: ArrangeJob) -> Self {
        Self { job: m.job.0, arrangement: m.arrangement.to_wire() }
    }
}

/// An action on a queued or finished job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobAction {
    /// Keep the job waiting until [`Self::Release`] lifts the hold.
    Hold,
    /// Let a held job be scheduled again.
    Release,
    /// Move the job to the front of the queue.
    First,
    /// Hide a finished job from listings.
    Retire,
    /// Resume a job without the records that it lacks, because their count has collapsed or their agencies are missing.
    AcceptFewerRecords,
}

impl JobAction {
    /// All variants, in schema order.
    pub const ALL: [Self; 5] =
        [Self::Hold, Self::Release, Self::First, Self::Retire, Self::AcceptFewerRecords];
}
