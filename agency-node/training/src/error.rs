//! The errors of trainers.

use tributary_data::sums::{ClipNormError, MAX_RECORDS, MICROBATCH};

/// An error from a trainer call.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum TrainerError {
    /// The parameter vector has the wrong length for the model.
    #[error("trainer: {found} parameters given, but this model has {expected}")]
    ParameterLength {
        /// Number of parameters that the model has.
        expected: usize,
        /// Number of parameters that the caller passed.
        found: usize,
    },
    /// The row width differs from the model's input width.
    #[error("trainer: each row has {found} inputs, but this model takes {expected}")]
    FeatureWidth {
        /// Inputs of the model.
        expected: usize,
        /// Width of the rows.
        found: usize,
    },
    /// The length of a feature buffer is not a multiple of the row width.
    #[error("trainer: {values} feature values are not a whole number of rows of width {width}")]
    RaggedRows {
        /// Values in the buffer.
        values: usize,
        /// Claimed width.
        width: usize,
    },
    /// Rows and labels differ in number.
    #[error("trainer: {rows} rows with {labels} labels; every row needs one label")]
    LabelCount {
        /// Number of rows.
        rows: usize,
        /// Number of labels.
        labels: usize,
    },
    /// The privacy units' row counts do not partition the batch's rows.
    #[error(
        "trainer: {units} privacy units do not divide {rows} rows into groups of 1 to {} rows",
        MICROBATCH
    )]
    Units {
        /// Number of rows.
        rows: usize,
        /// Number of units.
        units: usize,
    },
    /// The clip norm is not usable.
    #[error("trainer: {0}")]
    ClipNorm(ClipNormError),
    /// The call has more records than the bound on the sum's floating-point error (`float_error`) covers.
    #[error(
        "trainer: {found} records in one call, but the rounding error bound covers at most {MAX_RECORDS}"
    )]
    TooManyRecords {
        /// Records given.
        found: usize,
    },
    /// An unclipped gradient is not finite.
    #[error("trainer: the gradient is not finite: the model has diverged, lower the learning rate")]
    NonFinite,
    /// The trainer returned scores for another number of rows than it was given.
    #[error("the trainer did not return one score for each row; please report this fault")]
    ScoreCount,
    /// The trainer does not support the operation for this model.
    #[error("trainer {trainer}: cannot {what} with this model")]
    Unsupported {
        /// [`Trainer::name`](crate::Trainer::name) of the implementation.
        trainer: &'static str,
        /// The requested operation, as a verb phrase.
        what: &'static str,
    },
    /// The arguments of [`Batch::with_draws`](crate::Batch::with_draws) do not fit.
    #[error("the positions or the padding of a batch do not match its rows or its trainer")]
    Positions,
    /// The tensor library failed.
    #[error("trainer {trainer}: {message}")]
    Backend {
        /// [`Trainer::name`](crate::Trainer::name) of the implementation.
        trainer: &'static str,
        /// The library's error message.
        message: String,
    },
}
