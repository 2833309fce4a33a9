//! Evaluation rounds: the counts that agencies compute on held-out records, their schedule, and the resulting metrics.
//!
//! Only the noisy sum over all agencies is revealed. Each record adds its loss to the last coordinate, and:
//!
//! - for a classifier, 1 to the count of the bin that contains its predicted probability;
//! - for a time-to-event model, 1 to the count of its period of follow-up and its predicted risk;
//! - for a language model, the fractions of the context window that were predicted wrongly and correctly;
//! - for a custom network with numeric targets (`model.target`, used instead of a label), 1 to the record count; from
//!   manifest version 15, it has the vector of [`NetworkScoring`];
//! - for a numeric or count label, four fractions that sum to 1 and encode the error (`regression_contribution`).
//!
//! With `evaluation.per_record`, a language model has the vector of [`unit_vector`] instead. A model with several
//! targets has that of [`TaskCounts`]. An evaluation of two models continues as [`Pairing`] describes, unless the vector
//! of [`unit_vector`] holds both.
//!
//! The holdout split is derived from the values that the job reads from each record, so this job never trains on
//! held-out records. A job that reads other columns holds out different records. This module accesses neither records
//! nor trainers.

mod auc;
mod bins;
mod calibration;
mod calibration_sum;
mod concordance;
mod counts;
mod difference;
mod interval;
mod network;
mod per_record;
mod person_rows;
mod quality;
mod regression;
mod stopping;
mod tasks;

use crate::spec::JobSpec;
use crate::spec::evaluation::EvaluationKind;
use crate::version::Version;

pub use crate::spec::evaluation::{EvaluationSpec, Keep, LOSS_CAP, Metric, StoppingSpec};
pub(crate) use auc::smoothed_auc;
pub use bins::Bins;
pub use calibration::{CURVE_BINS, Calibration, Comparison, LossComparison, Mean, PredictionKind};
pub use difference::{
    DIFFERENCE_LEN, Pairing, difference_vector, mean_difference, mean_of_all_differences,
};
pub(crate) use interval::z_score_with;
pub use interval::{EvaluationMetrics, Interval, Reading, SumProperties, optimism, z_score};
pub use network::{NetworkResults, NetworkScoring};
pub use per_record::{
    PER_RECORD_LEN, PairedIntervals, RowScore, ScoreSums, ScoredModels, ScoredRow, unit_vector,
};
pub(crate) use person_rows::take_variance_factor;
pub use person_rows::{measures_person_rows, person_rows_value};
pub use quality::Quality;
pub use regression::{RegressionMetrics, regression_contribution};
pub use stopping::{SelectionRules, StoppingState};
pub use tasks::{TaskCounts, TaskResults};

/// Maximum L2 norm of one record's contribution: 1 in a bin, and at most 1 (its loss divided by [`LOSS_CAP`]) in the
/// last coordinate.
pub const RECORD_NORM: f64 = std::f64::consts::SQRT_2;

/// Length of a language model's evaluation vector: wrong tokens, correct tokens and loss. For networks with numeric
/// targets, the three coordinates are the record count, a constant 0 and the loss.
pub const TOKENS_LEN: usize = 3;

/// Length of the evaluation vector for numeric and count labels: see [`Bins::Regression`].
pub const REGRESSION_LEN: usize = 5;

/// Display name of the `log_loss` field for models with numeric targets.
pub const SQUARED_ERROR: &str = "mean squared error";

/// Display name of a custom network's own loss.
pub const OWN_LOSS: &str = "loss";

/// Display name of the loss for count models.
pub const DEVIANCE: &str = "mean Poisson deviance";

/// Display name of the main regression metric, the coefficient of determination.
pub const R_SQUARED: &str = "R\u{b2}";

/// Display name of the main metric for counts: the relative reduction in Poisson deviance, compared with predicting a
/// constant rate.
pub const EXPLAINED_DEVIANCE: &str = "explained deviance";

/// Returns the evaluation vector's length: two counts per bin plus the loss, [`TOKENS_LEN`] for language models, or
/// [`REGRESSION_LEN`] for numeric and count labels. A job that [measures its persons' rows](measures_person_rows) has
/// one more value. The values that a [`Pairing`] appends are not counted.
pub fn vector_len(settings: &EvaluationSpec, spec: &JobSpec, version: Version) -> usize {
    metrics_len(settings, spec, version) + usize::from(measures_person_rows(spec, version))
}

fn metrics_len(settings: &EvaluationSpec, spec: &JobSpec, version: Version) -> usize {
    if settings.is_per_record() {
        return PER_RECORD_LEN;
    }
    if let Some(scoring) = NetworkScoring::for_rounds(spec, version) {
        return scoring.vector_len();
    }
    if let Some(counts) = TaskCounts::for_job(spec) {
        return counts.vector_len();
    }
    if spec.data.label.is_number() {
        return REGRESSION_LEN;
    }
    if !EvaluationKind::from_data(&spec.data).has_bins() {
        return TOKENS_LEN;
    }
    let private = spec.privacy.mode.is_private();
    Bins::from_spec(spec, version).count(settings.bins, private) as usize * 2 + 1
}
