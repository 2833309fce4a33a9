//! Errors in computing a node's contribution to a round.

use tributary_dp::DpError;
use tributary_training::TrainerError;

/// A failure to compute a contribution. The message is never sent to the aggregator, because a trainer's error may
/// reveal details of the agency's machine.
#[derive(Debug, thiserror::Error)]
pub enum ContributionError {
    /// The trainer failed, or refused a batch.
    #[error(transparent)]
    Trainer(#[from] TrainerError),
    /// Sampling, clipping or noise failed.
    #[error(transparent)]
    Privacy(#[from] DpError),
    /// The caller passed no noise vector for a differentially private release.
    #[error("a differentially private release was given no noise")]
    MissingNoise,
    /// A differentially private release requests SCAFFOLD control variates.
    #[error(
        "a differentially private release cannot use SCAFFOLD control variates, because noise would accumulate in them"
    )]
    PrivateControlVariates,
    /// The control variates are absent or have the wrong length.
    #[error("the SCAFFOLD control variates are missing or have the wrong length")]
    MissingControlVariates,
    /// The data is grouped by person, but the privacy unit is the record.
    #[error("the job has a person_column, but its privacy unit is the record")]
    PersonsUnprotected,
    /// The privacy unit is the person, but the data has no person column.
    #[error("the privacy unit is a person, but the job names no person_column")]
    MissingPersonColumn,
    /// A fairness, direction or attribution round was requested, but the caller did not pass the job.
    #[error("a fairness round was computed without its job")]
    MissingJob,
    /// The second model of an evaluation cannot be applied.
    #[error("the compared model cannot be scored: {0}")]
    ComparedModel(String),
    /// The model state has no fairness gap between groups to attribute.
    #[error("the round needs a fairness gap between groups, but the model state has none")]
    MissingGap,
    /// The model state lacks the result of the direction round, which attribution needs.
    #[error("the round needs the result of the direction round, but the model state has none")]
    MissingGapDirection,
    /// The agency's personalised tensors are absent or have the wrong length.
    #[error("this agency's personalised tensors are missing or have the wrong length")]
    MissingPersonalTensors,
    /// The locally trained parameter vector does not have the length that the job's parameter layout requires.
    #[error("the trainer's model and the job's model have different numbers of parameters")]
    ModelLength,
    /// The trainer's gradient sums have different lengths.
    #[error("the trainer's gradient sums differ in length")]
    GradientLength,
    /// A round tried to compute a query's sums from the records, although they are computed before the round.
    #[error("a query's sums are computed before its round, not during it")]
    QueryAsRound,
    /// The vector does not have the planned length.
    #[error("the vector has {found} coordinates, but the plan requires {planned}")]
    VectorLength {
        /// The vector's length.
        found: usize,
        /// The planned length.
        planned: u32,
    },
    /// A query does not have the planned number of sums.
    #[error("there are {found} sums, but the plan requires {planned}")]
    SumCount {
        /// Number of computed sums.
        found: usize,
        /// Planned number of sums.
        planned: u32,
    },
}
