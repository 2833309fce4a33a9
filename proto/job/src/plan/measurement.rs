//! Measurements: training rounds that learn a fact about the records instead of taking a step.
//!
//! Calibration, tail and centring rounds have the sampling rate, clip norm, vector length and noise of any training
//! round, so the accountant, the ledger and the protocol do not distinguish them. This module decides which rounds
//! measure, what their sums change, and what an agency is told about them. It does not access records.

use super::Plan;
use crate::calibration::{ScoreStatistic, Statistic};
use crate::model::centring::Centring;
use crate::model::state::ModelState;

/// What a training round sums instead of the gradients of the current model.
#[derive(Debug, Clone, PartialEq)]
pub enum Measurement {
    /// A statistic of the model's scores, which calibrates the model or shows the tails of its residuals.
    Scores(ScoreStatistic),
    /// The embeddings, whose mean centres the inputs of later rounds.
    Embeddings(Centring),
}

impl Plan {
    /// Returns the measurement of a training round (counted from 0) that starts from `state`; `None` for an ordinary
    /// round.
    #[must_use]
    pub fn measurement(&self, training_round: u32, state: &ModelState) -> Option<Measurement> {
        let scores = ScoreStatistic::new(
            self.calibration(),
            self.tail_rounds.as_ref(),
            training_round,
            state,
        );
        let centring = self.main.centring.filter(|centring| centring.is_measuring(state));
        scores.map(Measurement::Scores).or(centring.map(Measurement::Embeddings))
    }

    /// Whether some training rounds measure the tails of the label's residuals.
    #[must_use]
    pub fn measures_tails(&self) -> bool {
        self.tail_rounds.is_some()
    }

    /// Returns what the job's measurements disclose, as clauses in the order of their rounds.
    #[must_use]
    pub fn describe_measurements(&self) -> Vec<&'static str> {
        let embeddings =
            self.main.centring.map(|_| "the first rounds sum the embeddings, to centre them");
        let scores = if self.measures_tails() {
            Some(
                "some rounds sum labels and prediction errors, to calibrate the model and to measure what clipping removes",
            )
        } else {
            self.calibration()
                .map(|_| "the last rounds sum labels and prediction errors to calibrate the model")
        };
        embeddings.into_iter().chain(scores).collect()
    }

    /// Whether any training round is a measurement.
    pub(crate) fn has_measurements(&self) -> bool {
        self.calibration.is_some() || self.measures_tails() || self.main.centring.is_some()
    }
}

impl Measurement {
    /// Records the published sum in the next state. The sum and its noise's standard deviation are in clip norms.
    pub(crate) fn apply(
        &self,
        plan: &Plan,
        training_round: u32,
        sum: impl Iterator<Item = f64>,
        noise: f64,
        next: &mut ModelState,
    ) {
        match self {
            Self::Embeddings(centring) => {
                centring.accumulate(&sum.collect::<Vec<_>>(), noise, next)
            }
            Self::Scores(scores) => {
                let sums: Vec<f64> = sum.take(scores.coordinates()).collect();
                let tails =
                    plan.tail_rounds.as_ref().filter(|_| scores.statistic == Statistic::Tails);
                if let Some(tails) = tails {
                    tails.apply(training_round, &sums, noise, plan.forest_grower.as_ref(), next);
                } else if let Some(calibration) = plan.calibration() {
                    calibration.apply(training_round, &sums, noise, next);
                }
            }
        }
        next.completed += 1;
    }
}
