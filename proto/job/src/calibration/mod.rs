//! Recalibration: the last training rounds of a private job fit a scale and a shift of the model's scores.
//!
//! Gradient clipping shortens the gradients of the rare class more than those of the common class, so a trained model
//! underestimates the probability of the rare class. Noise and short training make the model overconfident or
//! underconfident. The correction is `scale * score + shift[output]`: Platt scaling (Platt 1999, "Probabilistic outputs
//! for support vector machines"), and with several classes temperature scaling with a bias per class.
//!
//! Each of several tasks has its own correction. Their statistics follow each other in one vector, divided by the root of their
//! number, so a record's vector keeps a norm of at most 1 whichever labels it has.
//!
//! The privacy accountant, the budget ledger and the protocol treat a calibration round as a training round: it has the
//! same sampling rate, clip norm, vector length and noise. Only each record's contribution differs ([`Statistic`]). The
//! parameters stay fixed until the last round folds the correction into the output layer, so a released model's scores
//! need no post-processing. An empty round (one whose attempt failed, so that it has no sum) leaves the correction
//! unchanged. This module does not access records.

mod fit;
mod output_layer;
mod tail_rounds;
mod tails;

use crate::model::state::ModelState;
use crate::spec::JobSpec;
use crate::spec::training::calibration::check_support;

pub use crate::family::layout::OutputLayer;
pub use crate::spec::training::calibration::Response;
pub use fit::Adjustment;
use fit::Fit;
pub use tail_rounds::MeanCheck;
pub(crate) use tail_rounds::TailRounds;
pub use tails::{TAIL_LEN, add_residual};

/// Weight of the residual in a [`Statistic::Slope`] round.
pub const SLOPE_WEIGHT: f64 = 0.9;

/// Weight of that residual's derivative. `SLOPE_WEIGHT^2 + DERIVATIVE_WEIGHT^2 < 1`, so a record's vector has an L2
/// norm below 1.
pub const DERIVATIVE_WEIGHT: f64 = 0.43;

/// Factor applied to the derivative before it is clamped to between 0 and 1. Before this factor is applied, the
/// derivative is below 0.3 for nearly all records.
pub const DERIVATIVE_GAIN: f64 = 3.0;

/// Residuals of a continuous target are divided by this many standard deviations and then clipped to a magnitude of 1.
pub const NUMBER_RANGE: f64 = 4.0;

/// One record's contribution in a calibration round, in units of the clip norm. Each vector has an L2 norm of at
/// most 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Statistic {
    /// Label totals. With classes, a record adds 1 to its class's total. Otherwise there is one total, to which a
    /// record adds 1 (continuous target), `min(count, 1)` (count target) or its event indicator (time to an event).
    Totals,
    /// Prediction minus label for each output, divided by [`Response::residual_bound`].
    Residuals,
    /// Two values: the residual of the output that is furthest above its centre (the best constant model's score), and
    /// that residual's derivative with respect to the logarithm of the scale. With one output, the residual is
    /// multiplied by the sign of `score - centre`.
    Slope,
    /// The histogram of a tail round: see [`add_residual`].
    Tails,
}

/// What a calibration or tail round computes from each record's scores and label.
#[derive(Debug, Clone, PartialEq)]
pub struct ScoreStatistic {
    /// The model's tasks, in the order of their scores. A single label is one task.
    pub tasks: Vec<TaskScores>,
    /// The statistic that the round sums.
    pub statistic: Statistic,
    /// The factor on the residual of a numeric or count label. In a tail round it converts the residual to standard
    /// deviations. In a calibration round it is at most 1, and widens the range in which the residual is not clipped.
    pub residual_factor: f64,
}

/// How the scores of one task are read.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskScores {
    /// The type of response that the scores predict.
    pub response: Response,
    /// The scale and shifts to apply to the scores, as fitted by earlier calibration rounds.
    pub adjustment: Adjustment,
}

impl ScoreStatistic {
    pub(crate) fn new(
        calibration: Option<&Calibration>,
        tails: Option<&TailRounds>,
        training_round: u32,
        state: &ModelState,
    ) -> Option<Self> {
        if let Some(tails) = tails.filter(|tails| tails.contains(training_round)) {
            let adjustment = Adjustment { scale: 1.0, shifts: vec![0.0], centres: vec![0.0] };
            return Some(Self {
                tasks: vec![TaskScores { response: tails.response, adjustment }],
                statistic: Statistic::Tails,
                residual_factor: tails.deviations_per_unit,
            });
        }
        let calibration = calibration?;
        let statistic = calibration.statistic(training_round, state)?;
        let residual_factor = tails.map_or(1.0, |tails| {
            let is_number = tails.response == Response::Number;
            let usual_clip = if is_number { NUMBER_RANGE } else { tails.deviations_per_unit };
            usual_clip / tails.calibration_clip(state).max(usual_clip)
        });
        let fits = calibration.responses.iter().zip(calibration.fits(training_round, state));
        let tasks = fits.map(|(response, fit)| TaskScores {
            response: *response,
            adjustment: fit.adjustment(),
        });
        Some(Self { tasks: tasks.collect(), statistic, residual_factor })
    }

    /// Returns the number of coordinates that the round uses at the start of the training vector. The others are zero.
    #[must_use]
    pub fn coordinates(&self) -> usize {
        self.tasks.iter().map(|task| self.coordinates_of(task)).sum()
    }

    /// Returns the number of those coordinates that belong to a task.
    #[must_use]
    pub fn coordinates_of(&self, task: &TaskScores) -> usize {
        if self.statistic == Statistic::Tails { TAIL_LEN } else { task.response.coordinates() }
    }

    /// Returns the factor on each task's statistic.
    #[must_use]
    pub fn task_weight(&self) -> f64 {
        task_weight(self.tasks.len())
    }
}

fn task_weight(tasks: usize) -> f64 {
    1.0 / (tasks as f64).sqrt()
}

/// The calibration rounds of a job.
#[derive(Debug, Clone, PartialEq)]
pub struct Calibration {
    /// The response of each task.
    responses: Vec<Response>,
    /// The index of the first calibration round among the training rounds, counted from 0.
    first_round: u32,
    rounds: u32,
    output_layer: OutputLayer,
    /// Whether training clipped the totals of persons, whose rows the calibration rounds weigh equally.
    weighs_rows: bool,
}

impl Calibration {
    /// The calibration of a valid job; `None` if it has no such rounds.
    pub(crate) fn from_job(spec: &JobSpec) -> Option<Self> {
        let rounds = Some(spec.training.calibration_rounds).filter(|rounds| *rounds > 0)?;
        let (responses, output_layer) = check_support(spec).ok()?;
        let weighs_rows = spec.counts_rows() && spec.data.person_column.is_some();
        let first_round = spec.training.rounds.saturating_sub(rounds);
        Some(Self { responses, first_round, rounds, output_layer, weighs_rows })
    }

    /// Returns the statistic for a training round (counted from 0) that starts from `state`; `None` for an ordinary
    /// round. The other statistics need the label totals, so the totals are measured again if the round that should
    /// have measured them was empty.
    #[must_use]
    pub fn statistic(&self, training_round: u32, state: &ModelState) -> Option<Statistic> {
        let scheduled = self.scheduled_statistic(training_round)?;
        Some(if self.has_totals(training_round, state) { scheduled } else { Statistic::Totals })
    }

    /// Returns the statistic for a training round, assuming no empty rounds.
    ///
    /// Scale and shift are correlated, so they are fitted in alternate rounds (Gauss-Seidel). The shift comes first
    /// because its initial error may be large, and is fitted throughout the second half of the calibration rounds
    /// because the mean prediction matters most.
    pub(crate) fn scheduled_statistic(&self, training_round: u32) -> Option<Statistic> {
        Some(match training_round.checked_sub(self.first_round)? {
            0 => Statistic::Totals,
            round if round % 2 == 0 && round <= self.rounds / 2 => Statistic::Slope,
            _ => Statistic::Residuals,
        })
    }

    /// Applies the sum of a calibration round. `noise` is the standard deviation of the noise in `sums`. Both are in
    /// units of the clip norm. Between rounds the fit is kept in the optimiser's momentum buffer, which training no
    /// longer needs.
    pub(crate) fn apply(
        &self,
        training_round: u32,
        sums: &[f64],
        noise: f64,
        state: &mut ModelState,
    ) {
        let Some(statistic) = self.statistic(training_round, state) else { return };
        let (mut fits, weight) =
            (self.fits(training_round, state), task_weight(self.responses.len()));
        let mut sums = sums.iter().map(|sum| sum / weight);
        for (fit, response) in fits.iter_mut().zip(&self.responses) {
            let own: Vec<f64> = sums.by_ref().take(response.coordinates()).collect();
            fit.update(statistic, &own, noise / weight);
        }
        self.store_or_apply(&fits, training_round, state);
    }

    /// Handles an empty training round, which leaves the fit unchanged. If it is the last calibration round, any fit so
    /// far is folded into the model.
    pub(crate) fn skip(&self, training_round: u32, state: &mut ModelState) {
        if self.has_totals(training_round, state) {
            self.store_or_apply(&self.fits(training_round, state), training_round, state);
        } else if training_round >= self.first_round {
            state.momentum.fill(0.0);
        }
    }

    /// Whether the label totals have been measured. The momentum buffer then stores a fit, whose first number is its
    /// positive scale.
    fn has_totals(&self, training_round: u32, state: &ModelState) -> bool {
        training_round > self.first_round && state.momentum.first().is_some_and(|v| *v > 0.0)
    }

    /// Stores the fit for the next round, or folds it into the model after the last.
    fn store_or_apply(&self, fits: &[Fit], training_round: u32, state: &mut ModelState) {
        state.momentum.fill(0.0);
        let (mut stored, mut output) = (&mut state.momentum[..], 0);
        for (fit, response) in fits.iter().zip(&self.responses) {
            if training_round + 1 < self.first_round + self.rounds {
                fit.store(stored.split_off_mut(..response.stored_len()).unwrap_or_default());
            } else if fits.len() == 1 {
                output_layer::adjust(&self.output_layer, &fit.adjustment(), &mut state.parameters);
            } else {
                let own = self.output_layer.select(output..output + response.outputs());
                output_layer::adjust(&own, &fit.adjustment(), &mut state.parameters);
            }
            output += response.outputs();
        }
    }

    /// Returns each task's fit from the calibration rounds before `training_round`.
    fn fits(&self, training_round: u32, state: &ModelState) -> Vec<Fit> {
        let (has_totals, mut stored) =
            (self.has_totals(training_round, state), &state.momentum[..]);
        let fit = |response: &Response| {
            if has_totals {
                let (own, rest) = stored.split_at(response.stored_len());
                stored = rest;
                return Fit::load(*response, own);
            }
            let fit = Fit::new(*response, self.output_layer.is_forest());
            if self.weighs_rows { fit.for_clipped_persons() } else { fit }
        };
        self.responses.iter().map(fit).collect()
    }
}

#[cfg(test)]
mod tests;
