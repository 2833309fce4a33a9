//! Regression from sums without noise: Newton's method with a line search, then the sandwich covariance (HC0).
//!
//! The number of rounds is fixed beforehand. Those that remain after convergence, or after an error, compute nothing
//! from the records.

mod diagnosis;
mod refinement;
mod risk_sets;
mod scaling;
mod timeline;
mod trend;

pub(super) use diagnosis::check_rank;
use risk_sets::{Evaluation, RiskRound, RiskSet};
use scaling::{MAX_SCALING_ROUNDS, Scaling, max_time_bins};
use trend::Trend;

use super::design::{Design, Standardisation};
use super::fit::Fit;
use super::scores::{self, Bounds, Factors, MatrixKind, Point, ScoreRound, Scorer};
use super::spec::Family;
use super::triangle;
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::{AnalysisError, PublishedSum, RoundProgram, Shape};

/// Maximum number of Newton rounds for a linear model. One step solves least squares; further steps only remove
/// rounding errors.
const MAX_LINEAR_STEPS: usize = 4;
/// Maximum number of Newton rounds for the other model families.
const MAX_STEPS: usize = 30;
/// Replaces [`MAX_STEPS`] for a stratified Cox model, whose vectors are long even in the rounds that compute nothing.
const MAX_STRATIFIED_STEPS: usize = 18;

/// The result of a stratified Cox model warns if its bins of time may bias a coefficient by this many standard errors.
const MAX_BINNING_BIAS: f64 = 0.25;

/// The iteration ends when the squared length of a step, in standard errors, is below this.
const TOLERANCE: f64 = 1e-8;

/// A step changes the coefficient of an indicator by at most this much, since the Newton step for a rare level can
/// overshoot greatly.
const MAX_INDICATOR_STEP: f64 = 4.0;

/// The best point so far, and the Newton step from it.
#[derive(Debug, Clone)]
struct AcceptedStep {
    point: Point,
    evaluation: Evaluation,
    risk_sets: Vec<RiskSet>,
    whitened_step: Vec<f64>,
    step: Vec<f64>,
}

/// The state of Newton's method between rounds.
struct Iteration {
    scaling: Scaling,
    /// The point of the next round, at which the model is evaluated. `risk_sets` has the risk sets that are predicted
    /// at this point.
    point: Point,
    risk_sets: Vec<RiskSet>,
    accepted: Option<AcceptedStep>,
    /// The multiplier in `point = accepted.point + step_length * accepted.step`.
    step_length: f64,
    /// The number of accepted points so far. Rounds that the line search rejects do not count.
    steps: usize,
    /// Consecutive steps that have not become shorter although the likelihood has stopped growing.
    stalled_steps: usize,
    /// The family's variance function at the outcome's mean, such as `p (1 - p)` for a logistic model. This field and
    /// `dispersion` scale the sums to about 1 per row.
    variance: f64,
    /// The mean squared residual divided by `variance`.
    dispersion: f64,
    has_converged: bool,
}

/// The phases of a fit: measuring the terms' means and variances, Newton's method, a Cox model's test of
/// proportional hazards, and the result.
enum Stage {
    Scaling(Box<Scaling>),
    Newton(Box<Iteration>),
    Trend(Box<Trend>, Fit),
    Done(Result<Fit, AnalysisError>),
}

pub(super) fn shape(design: &Design) -> Shape {
    let size = design.terms.len() + usize::from(design.has_intercept());
    let bins = if design.family == Family::Cox {
        max_time_bins(design) * risk_sets::values_per_bin(size)
    } else {
        0
    };
    let steps = match design.family {
        Family::Linear => MAX_LINEAR_STEPS,
        _ if design.cox.is_stratified => MAX_STRATIFIED_STEPS,
        _ => MAX_STEPS,
    };
    let test = if design.cox.ph_test { trend::ROUNDS } else { 0 };
    // One more round after the Newton rounds sums the outer products of the scores, for the covariance.
    Shape {
        rounds: (MAX_SCALING_ROUNDS + steps + 1 + test) as u32,
        length: (scores::length(size) + bins).max(Scaling::length(design)),
    }
}

/// Returns the round that follows the `earlier` sums, or `None` if the fit has finished or failed.
pub(super) fn round(design: &Design, earlier: &[PublishedSum]) -> Option<Box<dyn RoundProgram>> {
    match replay(design, earlier) {
        Stage::Scaling(scaling) => Some(scaling),
        Stage::Newton(iteration) => Some(iteration.program(design)),
        Stage::Trend(trend, _) => Some(trend.program(design)),
        Stage::Done(_) => None,
    }
}

pub(super) fn fit(design: &Design, sums: &[PublishedSum]) -> Result<Fit, AnalysisError> {
    match replay(design, sums) {
        Stage::Done(result) => result,
        Stage::Trend(_, fit) => Ok(fit),
        Stage::Newton(iteration) => Err(iteration.failure(design)),
        Stage::Scaling(_) => Err(diagnosis::no_convergence(design, &[])),
    }
}

/// Reconstructs the fit's current stage from the sums published so far.
fn replay(design: &Design, sums: &[PublishedSum]) -> Stage {
    let mut stage = Stage::Scaling(Box::new(Scaling::new(design)));
    for sum in sums {
        stage = match stage {
            Stage::Scaling(mut scaling) => {
                if !scaling.update(&sum.values) {
                    Stage::Scaling(scaling)
                } else if let Err(error) = diagnosis::check_moments(design, &scaling) {
                    Stage::Done(Err(error))
                } else {
                    Stage::Newton(Box::new(Iteration::start(design, *scaling)))
                }
            }
            Stage::Newton(iteration) if iteration.has_converged => {
                match (iteration.finish(design, &sum.values), iteration.into_trend(design)) {
                    (Ok(fit), Some(trend)) => Stage::Trend(Box::new(trend), fit),
                    (result, _) => Stage::Done(result),
                }
            }
            Stage::Trend(mut trend, fit) => match trend.advance(design, &sum.values) {
                None => Stage::Trend(trend, fit),
                ph_test => Stage::Done(Ok(Fit { ph_test, ..fit })),
            },
            Stage::Newton(mut iteration) => match iteration.advance(design, &sum.values) {
                Ok(()) => Stage::Newton(iteration),
                Err(error) => Stage::Done(Err(error)),
            },
            Stage::Done(_) => break,
        };
    }
    stage
}

impl Iteration {
    /// Starts Newton's method at the model without terms. With `n` terms, `scaling.moments` has the outcome at index
    /// `n`, the follow-up time or exposure at `n + 1` and the survey weight at `n + 2`.
    fn start(design: &Design, mut scaling: Scaling) -> Self {
        let count = design.terms.len();
        let (mean, spread) = scaling.moments(count);
        // `constant` is the linear predictor of the model without terms.
        let (constant, variance) = match design.family {
            Family::Linear => (mean, 1.0),
            Family::Logistic => (libm::log(mean / (1.0 - mean)), mean * (1.0 - mean)),
            Family::Poisson => (libm::log(mean / scaling.moments(count + 1).0), mean),
            Family::Cox => (0.0, mean),
        };
        let records = scaling.counts.records.unwrap_or(0.0);
        scaling.counts.events = match design.family {
            Family::Logistic => Some((records * mean.min(1.0 - mean)).round()),
            Family::Cox => Some((records * mean).round()),
            Family::Linear | Family::Poisson => None,
        };
        let scales = (0..count).map(|term| {
            let (mean, spread) = scaling.moments(term);
            let (centre, spread) =
                (if design.has_baseline { mean } else { 0.0 }, spread.unwrap_or(0.0));
            (centre, 1.0 / libm::hypot(spread, mean - centre))
        });
        let (centres, factors) = scales.unzip();
        let mut parameters = vec![0.0; count];
        parameters.extend(design.has_intercept().then_some(constant));
        let point = Point {
            standardisation: Standardisation { centres, factors },
            whitening: Matrix::diagonal(parameters.len(), 1.0 / variance.sqrt()),
            parameters,
            weight_factor: 1.0 / scaling.moments(count + 2).0,
            offset: if design.has_baseline { 0.0 } else { constant },
        };
        let squared_residual = spread.map_or(variance, |spread| {
            spread * spread + point.offset * point.offset * variance * variance
        });
        Self {
            risk_sets: scaling.timeline.as_ref().map(RiskSet::from_timeline).unwrap_or_default(),
            scaling,
            point,
            accepted: None,
            step_length: 1.0,
            steps: 0,
            stalled_steps: 0,
            variance,
            dispersion: if design.family == Family::Cox {
                1.0
            } else {
                squared_residual / variance
            },
            has_converged: false,
        }
    }

    fn records(&self) -> f64 {
        self.scaling.counts.records.unwrap_or(1.0)
    }

    fn program(&self, design: &Design) -> Box<dyn RoundProgram> {
        let kind = if self.has_converged { MatrixKind::Meat } else { MatrixKind::Information };
        // The traces of all privacy units' information matrices add up to about the number of rows times the number of
        // parameters. One unit's trace may reach 1,000 times that total before it counts as an overflow.
        let max_trace = 1000.0 * self.records() * self.point.parameters.len() as f64;
        if let Some(timeline) = &self.scaling.timeline {
            return Box::new(RiskRound::new(
                design,
                &self.point,
                timeline,
                &self.risk_sets,
                kind,
                max_trace,
            ));
        }
        let factors = Factors {
            score: 1.0 / self.dispersion.sqrt(),
            matrix: if self.has_converged { 1.0 / self.dispersion } else { 1.0 },
            dispersion: 1.0 / (self.dispersion * self.variance),
        };
        let bounds = Bounds::Exact { max_trace, loss_factor: 1.0 / self.variance };
        Box::new(ScoreRound {
            scorer: Scorer::new(design, &self.point, None),
            kind,
            factors,
            bounds,
        })
    }

    fn evaluate(&self, design: &Design, values: &[f64]) -> (Evaluation, Vec<RiskSet>) {
        let size = self.point.parameters.len();
        if design.family == Family::Cox {
            return risk_sets::evaluate(values, size, &self.risk_sets);
        }
        let (score, information) = values[scores::SCORE..].split_at(size);
        let evaluation = Evaluation {
            score: score.iter().map(|value| value * self.dispersion.sqrt()).collect(),
            information: triangle::unpack(information, size, 1.0),
            // A model without an intercept starts with a constant offset that its parameters cannot express. Ignore
            // the loss at that point, so that the first step need not improve on it.
            loss: if self.point.offset == 0.0 { values[scores::LOSS] } else { f64::MAX },
        };
        (evaluation, Vec::new())
    }

    /// Processes one round: shortens the last step if it made the fit worse, and takes a new one otherwise.
    fn advance(&mut self, design: &Design, values: &[f64]) -> Result<(), AnalysisError> {
        let (evaluation, risk_sets) = self.evaluate(design, values);
        let records = self.records();
        // Tolerate a small increase of the loss, which rounding errors can cause.
        let allowed_loss = self
            .accepted
            .as_ref()
            .map_or(f64::INFINITY, |best| best.evaluation.loss + 0.01 + 1e-9 * records);
        // The value at `OVERFLOW` counts the privacy units whose contribution would overflow; below 0.5 means none.
        let is_better = values[scores::OVERFLOW] < 0.5 && evaluation.loss <= allowed_loss;
        if !is_better {
            self.move_along(self.step_length / 4.0);
            return if self.accepted.is_some() { Ok(()) } else { Err(self.failure(design)) };
        }
        self.steps += 1;
        let information = &evaluation.information;
        if self.steps == 1 && design.cox.is_stratified {
            let standardised = self.point.whitening.invert_lower().sandwich(information);
            diagnosis::check_risk_sets(design, &standardised, records * self.variance)?;
        }
        if self.steps == 2 {
            // Check the rank at the second step. By then whitening has magnified the direction with the least
            // information, so rounding error cannot hide a rank deficiency.
            check_rank(design, &self.point.whitening.invert_lower().sandwich(information), None)?;
        }
        // If the information matrix is nearly singular, add a small ridge before factorising it.
        let ridge = Matrix::diagonal(information.size(), 1e-7 * records + 1e-4);
        let root =
            information.cholesky(1e-7).or_else(|_| information.plus(1.0, &ridge).cholesky(0.0));
        let inverse_root = root.map_err(|_| self.failure(design))?.invert_lower();
        let normalised_score = inverse_root.apply(&evaluation.score);
        let whitened_step = inverse_root.transpose().apply(&normalised_score);
        let step = self.point.whitening.transpose().apply(&whitened_step);

        // The Newton decrement is the squared length of the step in standard errors.
        let mut decrement = dot(&normalised_score, &normalised_score);
        if design.family != Family::Cox {
            self.dispersion *= (values[scores::DISPERSION] / records).max(1e-6);
            decrement /= if design.family == Family::Linear {
                self.dispersion
            } else {
                self.dispersion.max(1.0)
            };
        }
        let previous_squared_length =
            self.accepted.as_ref().map_or(f64::INFINITY, |best| dot(&best.step, &best.step));
        let is_stalled = design.family != Family::Linear
            && decrement < 1e-3
            && dot(&step, &step) > (0.5 * previous_squared_length).max(1e-10);
        self.stalled_steps = if is_stalled { self.stalled_steps + 1 } else { 0 };
        // Repeated long steps that barely improve the likelihood indicate separation.
        if self.stalled_steps == 3 {
            return Err(diagnosis::separation(design, &step));
        }
        let is_last = design.family == Family::Linear && self.steps == MAX_LINEAR_STEPS;
        self.has_converged = self.steps >= 2 && !is_stalled && (decrement < TOLERANCE || is_last);
        let length =
            if design.family == Family::Linear { 1.0 } else { self.limit_step(design, &step) };
        self.risk_sets.clone_from(&risk_sets);
        self.accepted = Some(AcceptedStep {
            point: self.point.clone(),
            evaluation,
            risk_sets,
            whitened_step,
            step,
        });
        if self.has_converged {
            return Ok(());
        }
        self.point.whitening = inverse_root.scaled(records.sqrt()).times(&self.point.whitening);
        self.point.offset = 0.0;
        self.move_along(length);
        Ok(())
    }

    /// Returns the fraction of `step` to take, so that it respects `MAX_INDICATOR_STEP` where that limit applies.
    fn limit_step(&self, design: &Design, step: &[f64]) -> f64 {
        let changes = design.terms.iter().zip(step).zip(&self.point.standardisation.factors);
        let indicators =
            changes.filter(|((term, _), _)| term.iter().all(|factor| factor.level.is_some()));
        let largest =
            indicators.map(|((_, step), factor)| (step * factor).abs()).fold(0.0, f64::max);
        // In a model with interactions or without an intercept, an indicator's true coefficient may be large.
        let is_plain = design.has_baseline && design.terms.iter().all(|term| term.len() == 1);
        if is_plain && design.family != Family::Logistic {
            (MAX_INDICATOR_STEP / largest).min(1.0)
        } else {
            1.0
        }
    }

    /// Moves the next round's point to the accepted point plus `length` times its Newton step.
    fn move_along(&mut self, length: f64) {
        if let Some(best) = &self.accepted {
            self.step_length = length;
            self.point.parameters.clone_from(&best.point.parameters);
            add_scaled(&mut self.point.parameters, length, &best.step);
            self.risk_sets = best
                .risk_sets
                .iter()
                .map(|set| set.after_step(&best.whitened_step, length))
                .collect();
        }
    }

    /// Builds the error for an iteration that cannot continue.
    fn failure(&self, design: &Design) -> AnalysisError {
        match &self.accepted {
            Some(best) if self.stalled_steps > 0 => diagnosis::separation(design, &best.step),
            Some(best) => diagnosis::no_convergence(design, &best.step),
            None => diagnosis::no_convergence(design, &[]),
        }
    }

    /// Computes the sandwich covariance from the summed outer products of the scores (the meat) and from the last
    /// Newton round, which used the same parameters.
    fn finish(&self, design: &Design, values: &[f64]) -> Result<Fit, AnalysisError> {
        let best = self.accepted.as_ref().ok_or_else(|| self.failure(design))?;
        let inverse = best.evaluation.information.inverse().ok_or_else(|| self.failure(design))?;
        let size = inverse.size();
        let meat = triangle::unpack(&values[scores::SCORE + size..], size, self.dispersion);
        let to_original_units = design.to_original_units(&best.point.standardisation, size);
        let bread = to_original_units.times(&best.point.whitening.transpose()).times(&inverse);
        let mut parameters = best.point.parameters.clone();
        add_scaled(&mut parameters, 1.0, &best.step);
        let (values, covariance) = (to_original_units.apply(&parameters), bread.sandwich(&meat));
        let mut fit = Fit::new(design, &values, &covariance, self.scaling.counts);
        if let Some(timeline) = self.scaling.timeline.as_ref().filter(|_| design.cox.is_stratified)
        {
            let shrinkage = timeline.shrinkage();
            fit.has_coarse_times = (0..size).any(|term| {
                shrinkage * values[term].abs() > MAX_BINNING_BIAS * covariance[(term, term)].sqrt()
            });
            fit.strata = timeline.stratum_counts();
        }
        Ok(fit)
    }

    /// Starts the test of proportional hazards of a finished fit, if the model asks for it.
    fn into_trend(self, design: &Design) -> Option<Trend> {
        let best = self.accepted.filter(|_| design.cox.ph_test)?;
        Some(Trend::new(self.scaling.timeline?, best.point, best.risk_sets, best.evaluation))
    }
}
