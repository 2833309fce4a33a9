//! The functions through which a driver gives the engine a dataset. Except for `version` and `split_origin`, the engine calls
//! them only in a [`Task`](super::Task), so they may take hours.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tributary_data::dataset::RowStore;
use tributary_data::periods::PeriodFilter;
use tributary_data::{DataError, Dataset};
use tributary_dp::SecretRng;
use tributary_job::query::{Grid, QuerySpec};
use tributary_job::spec::DataSpec;
use tributary_job::{Job, JobHash, Placement};
use tributary_training::trainer::FrozenEncoder;
use tributary_wire::session::{RefusalCode, RefusalDetail};

use crate::consent::VersionError;
use crate::engine::admission::deferral::{Deferral, Obstacle, schema_mismatch};
use crate::policy::Refusal;

/// A registered dataset. A reader that is given a [`PeriodFilter`] must use no row outside its periods.
#[derive(Clone)]
pub struct DatasetSource {
    /// The declared, public record count.
    pub declared_records: u64,
    /// Loads the rows for a job. The result determines the reply to the aggregator, so no cell value may cause a
    /// failure ([`Dataset::load_tolerant`]). The error text stays at the agency.
    pub load: DatasetLoader,
    /// Encodes the loaded texts. Without it, the trainer encodes them during the rounds, as in a simulation.
    pub prepare_features: Option<FeaturePreparer>,
    /// Computes a query's sums over the whole table. As with `load`, no cell value may cause a failure.
    pub compute_sums: QuerySumComputer,
    /// Reads the rows that a statistical analysis uses. As with `load`, no cell value may cause a failure.
    pub read_analysis: AnalysisReader,
    /// Returns the version of the source at its last inspection. It must return promptly.
    pub version: DatasetVersion,
    /// Waits until `version` is as recent as required.
    pub inspect: Arc<dyn Fn(Recency) + Send + Sync>,
    /// Whether the rows come from a database, whose version does not change with them.
    pub is_database: bool,
    /// Returns the origin of the split by the given key column.
    pub split_origin: Arc<dyn Fn(&str) -> SplitOrigin + Send + Sync>,
}

/// Digests of what decides a record's side of the split besides its key: the node's secret and, for a database, the SQL that selects
/// the key. They depend on no row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SplitOrigin {
    /// The digest that new charges name.
    pub current: String,
    /// Other digests of the same split, which earlier charges may name.
    pub equivalent: Vec<String>,
}

impl SplitOrigin {
    /// Whether a charge that names `digest` was made under this split.
    pub fn matches(&self, digest: &str) -> bool {
        self.current == digest || self.equivalent.iter().any(|other| other == digest)
    }
}

/// What identifies a source at one time. Only `registration` may leave the agency.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceVersion {
    /// A keyed digest of the source's bytes and of how they are read, to which approvals and the audit log refer.
    pub content: String,
    /// A keyed digest of how the source is read, which depends on no record. Source statements name it.
    pub registration: String,
    /// Changes whenever the source is written, even with the same bytes. A job then reads it again, so that what the node
    /// does next cannot show whether a record has changed.
    pub stamp: u64,
}

/// How recent the inspection of a source must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recency {
    /// It begins after the request, as before and after a reading.
    Now,
    /// It suffices for a round: as `Now`, except that a large folder is inspected at intervals.
    Round,
}

/// Computes a query's sums as integer multiples of the quantisation step (`Grid`). The `&[String]` argument lists the
/// hidden columns, which are treated as if the table lacked them.
pub type QuerySumComputer = Arc<
    dyn Fn(
            &QuerySpec,
            &[String],
            Grid,
            &mut SecretRng,
            Option<&PeriodFilter>,
        ) -> Result<Vec<i64>, DatasetProblem>
        + Send
        + Sync,
>;

/// Reads the rows of an analysis. The `&[String]` argument lists the hidden columns, which must not be read.
pub type AnalysisReader = Arc<
    dyn Fn(
            &QuerySpec,
            &[String],
            &mut SecretRng,
            Option<&PeriodFilter>,
        ) -> Result<tributary_job::analyses::Table, DatasetProblem>
        + Send
        + Sync,
>;

/// Returns a dataset's current version.
pub type DatasetVersion = Arc<dyn Fn() -> Result<SourceVersion, VersionError> + Send + Sync>;

/// Loads a dataset's rows according to a job's data specification.
pub type DatasetLoader = Arc<dyn Fn(&Preparation) -> Result<Dataset, DatasetProblem> + Send + Sync>;

/// Returns the result of [`Dataset::write_frozen_features`], or `None` if the node has no room for it.
pub type FeaturePreparer = Arc<
    dyn Fn(&Preparation, FeatureRequest<'_>) -> Result<Option<Arc<dyn RowStore>>, DatasetProblem>
        + Send
        + Sync,
>;

/// Which records a job needs, and where they may go. Nothing here depends on a record.
pub struct Preparation {
    /// The job.
    pub job: Job,
    /// How this agency reads its table for the job.
    pub data: DataSpec,
    /// The periods of its reservation.
    pub periods: Option<PeriodFilter>,
    /// The place with which the job was admitted.
    pub placement: Placement,
    /// The bytes that each job on disk has reserved there, including this one.
    pub reservations: Vec<(JobHash, u64)>,
    /// Whether the policy leaves enough memory for the job's records, together with all their frozen features.
    pub fits_memory: bool,
    /// The signals between the engine and the load.
    pub flags: Arc<LoadFlags>,
}

/// The state of a load, which several threads share.
#[derive(Debug, Default)]
pub struct LoadFlags {
    /// The engine no longer waits for the result.
    pub is_cancelled: AtomicBool,
    /// The policy's hours have ended, so the encoding must wait.
    pub is_suspended: AtomicBool,
    /// The load has done its work.
    pub has_ended: AtomicBool,
}

/// The texts whose frozen features are needed.
pub struct FeatureRequest<'a> {
    /// The texts.
    pub data: &'a Dataset,
    /// The version of the dataset from which they were read.
    pub version: &'a SourceVersion,
    /// The job's encoder.
    pub encoder: &'a mut dyn FrozenEncoder,
    /// The features of the job's previous reading.
    pub earlier: Option<Arc<dyn RowStore>>,
}

/// A failure to read a dataset for a job. The message stays at the agency, because it may contain a path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatasetProblem {
    /// No job can currently read the dataset.
    #[error("{0}")]
    Unreadable(String),
    /// The dataset does not match the job's specification, for example because it lacks a column.
    #[error("{0}")]
    SchemaMismatch(String),
    /// The store of prepared records has failed. The job waits for as long as that lasts.
    #[error("{0}")]
    Unprepared(String),
    /// The list of first periods has failed. The job waits for as long as that lasts.
    #[error("{0}")]
    FirstPeriods(String),
    /// The trainer cannot encode the texts.
    #[error("{0}")]
    Unencoded(String),
}

impl From<String> for DatasetProblem {
    fn from(text: String) -> Self {
        Self::SchemaMismatch(text)
    }
}

impl From<DataError> for DatasetProblem {
    fn from(error: DataError) -> Self {
        let text = error.to_string();
        match error {
            // An empty file or one in the wrong format is unusable for every job, whichever columns the job needs.
            DataError::Io { .. }
            | DataError::Database(_)
            | DataError::Empty
            | DataError::PartLacksColumn { .. }
            | DataError::Malformed(_) => Self::Unreadable(text),
            DataError::Storage(_) => Self::Unprepared(text),
            DataError::FirstMonths(_) => Self::FirstPeriods(text),
            _ => Self::SchemaMismatch(text),
        }
    }
}

impl From<DatasetProblem> for Deferral {
    fn from(problem: DatasetProblem) -> Self {
        let unreadable =
            || Refusal::with_detail(RefusalCode::SchemaMismatch, RefusalDetail::DatasetUnreadable);
        let (public, obstacle, local) = match problem {
            DatasetProblem::Unreadable(local) => (unreadable(), Obstacle::Table, local),
            DatasetProblem::Unencoded(local) => (unreadable(), Obstacle::Trainer, local),
            DatasetProblem::SchemaMismatch(local) => (schema_mismatch(), Obstacle::Table, local),
            DatasetProblem::Unprepared(local) => return Self::for_operator(Obstacle::Store, local),
            DatasetProblem::FirstPeriods(local) => {
                return Self::for_operator(Obstacle::FirstPeriods, local);
            }
        };
        Self { local, obstacle: Some(obstacle), ..public.into() }
    }
}
