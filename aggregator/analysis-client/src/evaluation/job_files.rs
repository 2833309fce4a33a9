//! Writes the job files of an evaluation, and divides its epsilon among them. This module reads no model.

use anyhow::Result;
use toml::{Table, Value};
use tributary_job::spec::{DataSpec, LabelValues, epsilon_per_evaluation};

use super::{Evaluation, PlannedJob};

/// The name of every job that evaluates a model. At real agencies, a hash of the job follows it.
pub const JOB_NAME: &str = "evaluate";

impl Evaluation {
    /// Returns each job's epsilon, with which all jobs together cost the requested epsilon.
    #[must_use]
    pub fn epsilon_per_job(&self, delta: f64) -> Option<f64> {
        self.epsilon.map(|epsilon| epsilon_per_evaluation(epsilon, delta, self.jobs.len()))
    }

    /// Generates the job files, which need pinning. `frame` has the keys and sections that all of them share:
    /// `agencies`, `dataset`, and any of `project`, `study` and `[secure_aggregation]`.
    ///
    /// # Errors
    /// If `frame` is not TOML.
    pub fn job_files(&self, frame: &str, delta: f64) -> Result<Vec<String>> {
        let epsilon = self.epsilon_per_job(delta);
        let file = |job: &PlannedJob| -> Result<String> {
            let mode = if job.data.person_column.is_some() { "person" } else { "record" };
            let privacy = epsilon.map_or("mode = \"none\"".to_owned(), |epsilon| {
                format!("mode = \"{mode}\"\nepsilon = {epsilon:?}\ndelta = {delta:e}")
            });
            let per_record = if job.data.is_language_model() { "per_record = true" } else { "" };
            let mut file: Table = toml::from_str(&format!(
                "name = \"{JOB_NAME}\"\ndescription = \"Evaluates a model without training it.\"\n{frame}\n\
                 [model]\nbase = {}\n[training]\nrounds = 0\n[privacy]\n{privacy}\n\
                 [evaluation]\nholdout = {:?}\n{per_record}\n",
                Value::from(job.candidate.base.as_str()),
                job.holdout
            ))?;
            let score_unlisted = matches!(job.data.label.values, LabelValues::Classes(_));
            let data = DataSpec { row_account: true, score_unlisted, ..job.data.clone() };
            file.insert("data".into(), Value::try_from(data)?);
            if let Some(compared) = &job.compared {
                file.insert("compared_with".into(), Value::try_from(&compared.section)?);
            }
            Ok(toml::to_string(&file)?)
        };
        self.jobs.iter().map(file).collect()
    }
}
