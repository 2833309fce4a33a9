//! Errors in computing a node's contribution to a round.

use tributary_data::sums::ClipNormError;
use tributary_dp::DpError;
use tributary_training::TrainerError;

/// A failure to compute a contribution. The text stays at the agency: a trainer's message may name anything on its
/// machine.
#[derive(Debug, thiserror::Error)]
pub enum ContributionError {
    /// The trainer failed, or refused a batch.
    #[error(transparent)]
    Trainer(#[from] TrainerError),
    /// Sampling, clipping or noise failed.
    #[error(transparent)]
    Privacy(#[from] DpError),
    /// The plan's clip norm cannot be used.
    #[error(transparent)]
    ClipNorm(#[from] ClipNormError),
    /// A private release was given no noise.
    #[error("a private release without its noise")]
    MissingNoise,
    /// A private release asks for control variates.
    #[error("a private release with control variates, in which its noise would add up")]
    PrivateControlVariates,
    /// The control variates are absent or have the wrong length.
    #[error("a round of SCAFFOLD without its control variates")]
    MissingControlVariates,
    /// The data has persons, and the release protects single records.
    #[error("the job names persons, but its release protects single records")]
    PersonsUnprotected,
    /// The release protects persons, and the data has none.
    #[error("the unit is a person, but the job names no person_column")]
    MissingPersonColumn,
    /// A round that compares groups was given no job.
    #[error("a round that compares groups, without its job")]
    MissingJob,
    /// The state has no gap between groups to explain.
    #[error("the round needs a gap between groups, but the state has none")]
    MissingGap,
    /// The state lacks the gap's direction.
    #[error("the round needs the gap's direction, but the state has none")]
    MissingGapDirection,
    /// The agency's personal tensors are absent or do not fit.
    #[error("a round without this agency's own tensors")]
    MissingPersonalTensors,
    /// The trained model does not fit the job's layout.
    #[error("the trainer's model and the job's model differ in length")]
    ModelLength,
    /// The trainer's gradient sums have different lengths.
    #[error("the trainer's sums differ in length")]
    GradientLength,
    /// A query was treated as a round over records.
    #[error("a query's sums are computed before its round, not during it")]
    QueryAsRound,
    /// The vector does not have the planned length.
    #[error("the vector has {found} coordinates, but the plan requires {planned}")]
    VectorLength {
        /// Coordinates of the vector.
        found: usize,
        /// Coordinates in the plan.
        planned: u32,
    },
    /// A query does not have the planned number of sums.
    #[error("there are {found} sums, but the plan requires {planned}")]
    SumCount {
        /// Sums that were counted.
        found: usize,
        /// Sums in the plan.
        planned: u32,
    },
}
