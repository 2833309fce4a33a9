//! `tributary evaluate`: decides which jobs evaluate a list of models on a dataset, and prints their comparison.
//!
//! Each job evaluates one model and trains nothing. It may score a second model in pairs with its own, which then needs no
//! job: the first model in the list, or its own pretrained base. All jobs read the same records. The caller runs the jobs, locally or at real agencies.

mod candidate;
mod dataset;
mod job_files;
mod options;
mod output;
mod pairing;
mod planning;
mod reading;
mod records;
#[cfg(test)]
mod tests;

use tributary_job::spec::DataSpec;

pub use self::candidate::{Candidate, Trained, read_card};
pub use self::dataset::{EvaluatedDataset, text_columns};
pub use self::job_files::JOB_NAME;
pub use self::options::EvaluateArgs;
pub use self::output::FinishedJob;
pub use self::pairing::{Compared, Forecast};
pub use self::reading::DraftTuning;

/// The job that evaluates one model.
#[derive(Debug, Clone)]
pub struct PlannedJob {
    /// The model.
    pub candidate: Candidate,
    /// How the job reads records.
    pub data: DataSpec,
    /// The share of records that it reads.
    pub holdout: f64,
    /// The model of an earlier job that it scores too.
    pub compared: Option<Compared>,
}

/// The jobs that evaluate a list of models.
#[derive(Debug, Clone)]
pub struct Evaluation {
    /// The jobs, of which there is at least one.
    pub jobs: Vec<PlannedJob>,
    /// The models in the user's order.
    rows: Vec<Row>,
    epsilon: Option<f64>,
    /// Which records are used.
    notes: Vec<String>,
    /// The margins to expect.
    forecasts: Vec<Forecast>,
    /// What limits the meaning of the results.
    pub warnings: Vec<String>,
    /// The reasons for which the results are withheld, besides those that the jobs' row accounts give.
    pub doubts: Vec<String>,
}

/// Where a model's results come from.
#[derive(Debug, Clone)]
struct Row {
    name: String,
    /// The index of the job.
    job: usize,
    /// Whether the model is the second one that the job scores.
    is_base: bool,
}
