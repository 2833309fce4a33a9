//! Control messages for job results: file transfer, lineage (provenance) and waivers of the fairness gate.

use super::catalogue::CatalogueSearch;
use super::jobs::JobName;
use crate::error::WireError;
use crate::fields::{array, bounded};
use crate::limits::{MAX_FILE_CHUNK_BYTES, MAX_PATH_CHARS};
use crate::names::{AgencyName, DatasetName};
use crate::text::Text;
use crate::v1;

/// A piece of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileChunk {
    /// The relative path, with `/` as separator. Each component has 1 to 64 characters from `a-z`, `0-9`, `.`, `-` and
    /// `_`, and does not begin with a dot. A chunk with a new path starts a new file.
    pub path: String,
    /// The next bytes of the file.
    pub data: Vec<u8>,
    /// Total size of all files in the response. `None` in every chunk after the first, and also in the first if the
    /// aggregator does not report the size.
    pub total_bytes: Option<u64>,
}

impl TryFrom<v1::FileChunk> for FileChunk {
    type Error = WireError;

    fn try_from(m: v1::FileChunk) -> Result<Self, WireError> {
        let field = "file.path";
        let found = m.path.len();
        let path = bounded(field, m.path, found, 1, MAX_PATH_CHARS)?;
        // The Hub prescribes the name of a release's README.
        if path != "README.md" && !path.split('/').all(is_file_name) {
            // Prevent path traversal when the receiver writes the file.
            let problem = "is not a plain relative path";
            return Err(WireError::Invalid { field, problem });
        }
        let found = m.data.len();
        Ok(Self {
            path,
            data: bounded("file.data", m.data, found, 0, MAX_FILE_CHUNK_BYTES)?,
            total_bytes: Some(m.total_bytes).filter(|bytes| *bytes > 0),
        })
    }
}

impl From<FileChunk> for v1::FileChunk {
    fn from(m: FileChunk) -> Self {
        Self { path: m.path, data: m.data, total_bytes: m.total_bytes.unwrap_or_default() }
    }
}

fn is_file_name(part: &str) -> bool {
    let allowed =
        |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'-' | b'_');
    (1..=64).contains(&part.len()) && !part.starts_with('.') && part.bytes().all(allowed)
}

/// The subject of a lineage request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineageSubject {
    /// A job's model or query result, by the job's identifier.
    Job(JobName),
    /// A job's model or query result, by the job hash that released models contain.
    JobHash([u8; 32]),
    /// All models and query results that used this agency's dataset. Written as `nih/flights`.
    Dataset(AgencyName, DatasetName),
}

impl TryFrom<v1::LineageRequest> for LineageSubject {
    type Error = WireError;

    fn try_from(m: v1::LineageRequest) -> Result<Self, WireError> {
        match (m.job.is_empty(), m.job_hash.is_empty(), m.dataset.is_empty()) {
            (false, true, true) => Ok(Self::Job(JobName::parse("lineage.job", m.job)?)),
            (true, false, true) => Ok(Self::JobHash(array("lineage.job_hash", &m.job_hash)?)),
            (true, true, false) => match CatalogueSearch::parse_dataset(&m.dataset) {
                Ok(CatalogueSearch::Dataset(agency, dataset)) => Ok(Self::Dataset(agency, dataset)),
                _ => {
                    let problem = "must have the form agency/dataset, as in nih/flights";
                    Err(WireError::Invalid { field: "lineage.dataset", problem })
                }
            },
            _ => {
                // The error message puts the field's name, `lineage.job`, before this text.
                let problem = "or job_hash or dataset must be set (exactly one of them)";
                Err(WireError::Invalid { field: "lineage.job", problem })
            }
        }
    }
}

impl From<LineageSubject> for v1::LineageRequest {
    fn from(subject: LineageSubject) -> Self {
        match subject {
            LineageSubject::Job(job) => Self { job: job.0, ..Self::default() },
            LineageSubject::JobHash(hash) => Self { job_hash: hash.to_vec(), ..Self::default() },
            LineageSubject::Dataset(agency, dataset) => {
                Self { dataset: format!("{agency}/{dataset}"), ..Self::default() }
            }
        }
    }
}

/// A request for a waiver, which permits releasing a model that failed its job's fairness gate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaiveModel {
    /// The job.
    pub job: JobName,
    /// The justification, which must not be empty.
    pub reason: Text,
}

impl TryFrom<v1::WaiveModelRequest> for WaiveModel {
    type Error = WireError;

    fn try_from(m: v1::WaiveModelRequest) -> Result<Self, WireError> {
        let (field, job) = ("waive.reason", JobName::parse("waive.job", m.job)?);
        let reason = Text::parse(field, m.reason)?;
        if reason.as_str().trim().is_empty() {
            return Err(WireError::Invalid { field, problem: "is empty" });
        }
        Ok(Self { job, reason })
    }
}

impl From<WaiveModel> for v1::WaiveModelRequest {
    fn from(m: WaiveModel) -> Self {
        Self { job: m.job.0, reason: m.reason.into_string() }
    }
}
