//! Sensitivity checks of the evaluation that scores each text or person under a language model and its base.
//!
//! Texts are planted in a small table, and the shift of the agency's vector is compared with the planned sensitivity. The
//! sensitivity must hold for any model, so the scores come from a trainer that reports the most extreme ones.

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_job::evaluation::ScoredModels;
use tributary_job::{OperationPlan, WrittenJob};
use tributary_training::trainer::{ClippedSum, TokenLosses};
use tributary_training::{Batch, Rows, Trainer, TrainerError};

use super::own_rounds::{Node, Shifts, add_checks, job_with_roster};
use super::records::norm;
use super::report::Report;

/// A job that evaluates a language model on half of the records.
const JOB: &str = r#"
name = "scored"
description = "A small job for the privacy audit."
agencies = ["a", "b", "c", "d", "e"]
dataset = "texts"
model = { family = "decoder", width = 8, layers = 1, heads = 2, hidden = 8 }
training = { rounds = 0 }
privacy = { mode = "record", epsilon = 1.0, delta = 1e-6 }
evaluation = { holdout = 0.5, per_record = true }

[data.text]
column = "text"
context = 16
tokenizer = { kind = "bytes" }
"#;

/// The declared records of the job's agencies.
const DECLARED: [u64; 5] = [200; 5];

/// Number of texts in the table without planted ones.
const TABLE_TEXTS: usize = 24;

/// Number of planted texts or persons, enough for some of the held-out ones to get the most extreme scores.
const PLANTED_UNITS: usize = 96;

/// Minimum fraction of the sensitivity that a planted unit must reach. A smaller shift means that planting failed.
const MIN_SHIFT: f64 = 0.8;

/// Audits the evaluation of answers, documents and persons' answers, and adds the checks to the report as
/// `rounds.scores-NAME`.
///
/// # Errors
/// If the audit cannot run. A failed check is recorded in the report and is not an error.
pub fn add_scored_texts(report: &mut Report) -> Result<(), SimulationError> {
    let answers = format!("{JOB}prompt = \"{{who}}: \"\n");
    let persons = format!("{JOB}prompt = \"Say: \"\n[data]\nperson_column = \"who\"\n")
        .replace("\"record\"", "\"person\"");
    let mut shifts = Shifts::new();
    for (name, job) in
        [("answers", answers.as_str()), ("documents", JOB), ("persons", persons.as_str())]
    {
        shifts.insert(format!("scores-{name}"), largest_shift(job, report.seed)?);
    }
    add_checks(report, shifts, Some(MIN_SHIFT));
    Ok(())
}

/// Returns the largest shift that a planted unit causes, as a fraction of the sensitivity.
fn largest_shift(job: &str, seed: u64) -> Result<f64, SimulationError> {
    let spec = WrittenJob::from_toml(job).map_err(SimulationError::settings)?;
    let job = job_with_roster(spec.resolve(&DECLARED), &DECLARED)?;
    let planned =
        OperationPlan { per_record: Some(ScoredModels::ModelAndBase), ..job.plan().main().clone() };
    let sensitivity = planned.release().map_or(0.0, |release| release.sensitivity);
    let (state, data) = (job.initial_state(), &job.spec().data);
    let mut node = Node { job: &job, trainer: Box::new(ExtremeScores), seed };
    let mut vector = |table: &str| {
        let table = Dataset::read_csv(table.as_bytes(), data);
        node.vector(
            &planned,
            &table.map_err(|error| SimulationError::Data(error.to_string()))?,
            &state,
        )
    };
    let mut table = String::from("who,text\n");
    (0..TABLE_TEXTS).for_each(|at| _ = writeln!(table, "p{at},text {at}"));
    // All vectors have the same seed, so their noise cancels in the difference.
    let (before, mut largest) = (vector(&table)?, 0.0_f64);
    for unit in 0..PLANTED_UNITS {
        // Every fourth unit has many windows or rows.
        let repeats = if unit % 4 == 0 { 20 } else { 1 };
        let row = format!("new{unit},{}\n", format!("planted {unit}").repeat(repeats));
        let rows = row.repeat(if data.person_column.is_some() { repeats } else { 1 });
        let after = vector(&format!("{table}{rows}"))?;
        let shift: Vec<f64> = after.iter().zip(&before).map(|(a, b)| (a - b) as f64).collect();
        largest = largest.max(norm(&shift) / sensitivity);
    }
    Ok(largest)
}

/// A trainer that gives each window the best or the worst score, depending on a hash of the window and the model.
struct ExtremeScores;

impl ExtremeScores {
    fn unsupported<T>(&self) -> Result<T, TrainerError> {
        Err(TrainerError::Unsupported { trainer: self.name(), what: "train or predict" })
    }
}

impl Trainer for ExtremeScores {
    fn name(&self) -> &'static str {
        "audit"
    }

    fn dimension(&self) -> usize {
        0
    }

    fn outputs(&self) -> usize {
        0
    }

    fn clipped_gradient_sum(
        &mut self,
        _: &[f32],
        _: &Batch<'_>,
        _: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.unsupported()
    }

    fn gradient_sum(&mut self, _: &[f32], _: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        self.unsupported()
    }

    fn predict(&mut self, _: &[f32], _: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.unsupported()
    }

    fn window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let is_base = parameters.iter().all(|parameter| *parameter == 0.0);
        let score = |window: &[f32]| {
            let mut hasher = DefaultHasher::new();
            is_base.hash(&mut hasher);
            window.iter().for_each(|token| token.to_bits().hash(&mut hasher));
            let (nats, correct) = match hasher.finish() % 4 {
                0 => (f64::NAN, 0),
                1 => (1e9, 0),
                2 => (-1e9, 1000),
                _ => (0.0, 8),
            };
            TokenLosses { nats, tokens: 8, correct }
        };
        Ok(windows.values().chunks(windows.width()).map(score).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planted_document_nearly_reaches_the_sensitivity() {
        let shift = largest_shift(JOB, 1).unwrap();
        assert!((MIN_SHIFT..=1.0).contains(&shift), "{shift}");
    }
}
