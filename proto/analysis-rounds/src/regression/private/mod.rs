//! Regression from noisy sums: noisy Newton steps with a sandwich covariance (Avella-Medina, Bradshaw and Loh 2023),
//! repeated whitening (Biswas et al. 2020) and a privately chosen clip norm (Amin et al. 2019).
//!
//! All rounds have the same privacy cost, so the number of rounds in a phase determines that phase's share of the job's
//! privacy cost.

mod moments;
mod newton;
mod outliers;
mod person_rows;
mod remote_values;
mod sandwich;
mod stratified;
mod tail;
mod weights;

use moments::{Layout, MomentRound, Moments};
use newton::{Newton, Shares};
use weights::WeightRound;

use super::baseline::{self, Baseline, TimeRound};
use super::design::Design;
use super::extremes;
use super::fit::{Bias, Fit, Precision};
use super::scores::{self, MatrixKind, NormRound, ScoreRound, Scorer};
use super::spec::Family;
use crate::linear_algebra::Matrix;
use crate::{PublishedSum, RoundProgram, Shape};

/// The number of initial Newton rounds (`Phase::Approach`), which take full Newton steps and update the whitening
/// matrix.
const APPROACH_ROUNDS: usize = 3;

/// The numbers of pooled rounds, which are the final rounds whose results are averaged. Besides the score (the gradient
/// of the log-likelihood), `INFORMATION_ROUNDS` of them send the Fisher information, and `MEAT_ROUNDS` send the meat of
/// the sandwich covariance (the scores' outer products).
const INFORMATION_ROUNDS: usize = 7;
const MEAT_ROUNDS: usize = 2;

/// Maximum number of information rounds that take a full Newton step and are left out of the pooled average. A model
/// with large coefficients needs these extra steps to converge.
const MAX_EXTRA_STEPS: usize = 4;

/// From manifest version 15 on, this many of the extra steps may also update the whitening.
const MAX_EXTRA_WHITENINGS: usize = 2;

/// The default share of a pooled round's squared sensitivity that goes to its matrix (information or meat).
const POOLED_MATRIX_SHARE: f64 = 0.35;

/// The statistic that one round measures. `Moments` gives the inputs' means and variances, `Times` a Cox model's
/// histogram of follow-up times, and `Norms` the histogram of score norms that sets the clip norm.
#[derive(Debug, Clone, Copy)]
enum Phase {
    Moments,
    Times,
    /// A full Newton step, after which the whitening matrix is recomputed.
    Approach,
    Norms,
    /// A damped step: the `k`-th pooled round takes `1 / k` of its Newton step. The whitening and the clip norms are
    /// fixed.
    Pooled(MatrixKind),
}

fn schedule(design: &Design) -> Vec<Phase> {
    let mut phases = vec![Phase::Moments];
    if design.family == Family::Cox {
        phases.extend(vec![Phase::Times; baseline::histogram_rounds(design)]);
    }
    phases.extend(vec![Phase::Approach; APPROACH_ROUNDS]);
    phases.extend(final_phases());
    phases
}

/// Returns the phases that follow the approach.
fn final_phases() -> Vec<Phase> {
    let mut phases = vec![Phase::Norms];
    phases.extend(vec![Phase::Pooled(MatrixKind::Information); INFORMATION_ROUNDS]);
    phases.extend(vec![Phase::Pooled(MatrixKind::Meat); MEAT_ROUNDS]);
    phases
}

/// Divides a round's squared sensitivity among the matrix, the dispersion and the score, which gets the remainder.
fn shares(phase: Phase, newton: &Newton) -> Shares {
    match phase {
        Phase::Pooled(kind @ MatrixKind::Information) => {
            Shares { kind, matrix: newton.information_share, dispersion: 0.0 }
        }
        Phase::Pooled(kind) => Shares { kind, matrix: POOLED_MATRIX_SHARE, dispersion: 0.0 },
        _ => Shares {
            kind: MatrixKind::Information,
            matrix: 0.45,
            dispersion: if newton.is_dispersed { 0.05 } else { 0.0 },
        },
    }
}

/// Returns the number of rounds and the largest vector length that any round needs.
pub(super) fn shape(design: &Design) -> Shape {
    let shape = if design.cox.is_stratified {
        stratified::shape(design)
    } else {
        unstratified_shape(design)
    };
    let rounds = shape.rounds + weights::rounds(design) as u32;
    Shape { rounds, length: shape.length.max(weights::length(design)) }
}

fn unstratified_shape(design: &Design) -> Shape {
    let (baseline, histogram) = match design.family {
        Family::Cox => (baseline::MAX_INTERVALS, baseline::histogram_length(design)),
        _ => (usize::from(design.has_baseline), scores::NORM_BINS),
    };
    let counts =
        if design.methods.checks_extremes() { extremes::length(design.terms.len()) } else { 0 };
    let length = (scores::length(design.terms.len() + baseline) + counts)
        .max(Layout::new(design).length)
        .max(histogram);
    Shape { rounds: schedule(design).len() as u32, length }
}

/// Returns the number of parameters in the vectors of a model that has `size`. The subgroups of a Cox model differ in
/// their numbers of intervals. Each sends the maximum, so that the work for a row does not reveal its group.
fn sent_parameters(design: &Design, size: usize) -> usize {
    let is_padded =
        design.family == Family::Cox && !design.cox.is_stratified && design.cox.other_subgroups > 0;
    if is_padded { design.terms.len() + baseline::MAX_INTERVALS } else { size }
}

/// Newton's method, with the rounds that it has pooled so far.
struct Progress {
    newton: Newton,
    pooled: Vec<newton::Measurement>,
    extra_steps: usize,
}

impl Progress {
    fn new(newton: Newton) -> Self {
        Self { newton, pooled: Vec::new(), extra_steps: 0 }
    }

    /// Returns the computation of a round of Newton's method.
    fn round(&self, scorer: Scorer, phase: Phase) -> Box<dyn RoundProgram> {
        let newton = &self.newton;
        if matches!(phase, Phase::Norms) {
            return Box::new(NormRound::new(scorer, newton.clip_norm));
        }
        let (shares, is_pooled) = (shares(phase, newton), matches!(phase, Phase::Pooled(_)));
        Box::new(ScoreRound {
            scorer: scorer.with_leverage_limit(newton.leverage_limit(is_pooled)),
            kind: shares.kind,
            factors: newton.factors(shares),
            bounds: newton.bounds(is_pooled),
        })
    }

    /// Processes the sum of one round.
    fn advance(&mut self, design: &Design, phase: Phase, sum: &PublishedSum) {
        let Self { newton, pooled, extra_steps } = self;
        let (shares, size) = (shares(phase, newton), newton.point.parameters.len());
        let scores = || scores::without_padding(&sum.values, sent_parameters(design, size), size);
        match phase {
            Phase::Moments | Phase::Times => {}
            Phase::Approach => {
                let values = scores();
                if design.methods.checks_extremes() {
                    newton.note_extremes(&values, sum.noise);
                }
                newton.step(shares, &values, sum.noise, 1.0);
                newton.whiten();
            }
            Phase::Norms => newton.raise_clip_norm(&sum.values, sum.noise),
            Phase::Pooled(_) => {
                let measurement =
                    newton.step(shares, &scores(), sum.noise, pooled.len() as f64 + 1.0);
                // The errors of a stratified model's means are known only for the whitening that measured them.
                let may_whiten = design.methods.whitens_collinear_terms()
                    && !design.cox.is_stratified
                    && *extra_steps < MAX_EXTRA_WHITENINGS;
                if pooled.is_empty()
                    && *extra_steps < MAX_EXTRA_STEPS
                    && ((may_whiten && newton.finish_whitening())
                        || newton.has_moved_far(&measurement))
                {
                    *extra_steps += 1;
                } else {
                    pooled.push(measurement);
                }
            }
        }
    }
}

/// The state derived from the published sums once Newton's method has started.
struct State {
    moments: Moments,
    baseline: Option<Baseline>,
    progress: Progress,
}

/// Reconstructs the state from the sums published so far. Returns `None` before the first Newton round.
fn replay(design: &Design, sums: &[PublishedSum]) -> Option<State> {
    let first = sums.first()?;
    let moments = Moments::decode(design, &first.values, first.noise);
    let mut baseline =
        if design.family == Family::Cox { Some(Baseline::new(design, &sums[1..])?) } else { None };
    let events = baseline.as_ref().map_or(&[][..], |baseline| &baseline.events);
    let mut progress = Progress::new(Newton::start(design, &moments, events, first.noise));
    for (phase, sum) in schedule(design).into_iter().zip(sums) {
        progress.advance(design, phase, sum);
        if let (Phase::Approach, Some(baseline)) = (phase, &mut baseline)
            && design.methods.has_adaptive_time_bins()
        {
            let Newton { point, information, .. } = &progress.newton;
            baseline.allow_for_selection(&point.parameters, information);
        }
    }
    Some(State { moments, baseline, progress })
}

/// Returns the computation of the round that follows the `earlier` sums, or `None` after the last round.
pub(super) fn round(mut design: Design, earlier: &[PublishedSum]) -> Option<Box<dyn RoundProgram>> {
    let Some(earlier) = weights::take_sums(&mut design, earlier) else {
        return Some(Box::new(WeightRound::new(design)));
    };
    if design.cox.is_stratified {
        return stratified::round(design, earlier);
    }
    let phase = *schedule(&design).get(earlier.len())?;
    match phase {
        Phase::Moments => {
            return Some(Box::new(MomentRound { layout: Layout::new(&design), design }));
        }
        Phase::Times => {
            let (first, histograms) = earlier.split_first()?;
            let moments = Moments::decode(&design, &first.values, first.noise);
            return Some(Box::new(TimeRound::new(design, histograms, moments.rows_per_unit)));
        }
        Phase::Approach | Phase::Norms | Phase::Pooled(_) => {}
    }
    let State { baseline, progress, .. } = replay(&design, earlier)?;
    let point = &progress.newton.point;
    let point = point.padded(sent_parameters(&design, point.parameters.len()));
    Some(progress.round(Scorer::new(&design, &point, baseline.as_ref()), phase))
}

/// Computes the result from the sums of all rounds.
pub(super) fn fit(design: &mut Design, sums: &[PublishedSum]) -> Option<Fit> {
    let sums = weights::take_sums(design, sums)?;
    let design = &*design;
    if design.cox.is_stratified {
        return stratified::fit(design, sums);
    }
    let State { moments, baseline, progress } = replay(design, sums)?;
    let Progress { newton, pooled, .. } = progress;
    // In a logistic model, the rarer of the two outcomes counts as the event.
    let event_share = match design.family {
        Family::Logistic => Some(moments.outcome_mean.min(1.0 - moments.outcome_mean)),
        Family::Cox => Some(moments.outcome_mean),
        Family::Linear | Family::Poisson => None,
    };
    let events = event_share.map(|share| share * moments.units * moments.rows_per_unit);
    let counts = moments.counts(design, events);
    let mut fit = sandwich::estimate(design, &newton, &pooled, counts);
    fit.largest_levels = moments.largest_levels();
    if !design.methods.checks_extremes() {
        let estimates = fit.terms.iter_mut().skip(usize::from(design.has_intercept()));
        for (estimate, factors) in estimates.zip(&design.terms) {
            let is_lopsided =
                factors.iter().any(|factor| moments.is_lopsided(design, factor.input));
            estimate.bias = is_lopsided.then_some(Bias::Unchecked);
        }
    }
    let factors = &newton.point.standardisation.factors;
    fit.has_coarse_times = baseline.is_some_and(|baseline| baseline.is_too_coarse(&fit, factors));
    Some(fit)
}

/// Forecasts the standard errors for `units` records whose means and variances are those of [`Moments::assume`].
pub(super) fn forecast(design: &Design, units: f64, noise: f64) -> Vec<Precision> {
    let moments = Moments::assume(design, units.max(1.0));
    // For a Cox model, assume four time intervals with equally many events.
    let newton = Newton::start(
        design,
        &moments,
        &[moments.outcome_mean * moments.units / 4.0; 4],
        noise.max(1e-9),
    );
    let whitening = &newton.point.whitening;
    let information = whitening.sandwich(&newton.information);
    let unwhiten = design
        .to_original_units(&newton.point.standardisation, whitening.size())
        .times(&whitening.transpose());
    let bread = design
        .to_reported_bases(unwhiten)
        .times(&information.map_eigenvalues(|value| 1.0 / value.max(1e-9)));
    let sampling_covariance =
        bread.sandwich(&information.scaled(newton.dispersion / moments.units));
    // The round that measures the score norms typically raises the initial clip norm by a factor of 1.5.
    let score_noise = if noise > 0.0 {
        1.5 * newton.clip_norm * newton.pooled_score_noise() / moments.units
    } else {
        0.0
    };
    let noise_covariance =
        bread.sandwich(&Matrix::diagonal(whitening.size(), score_noise * score_noise));
    let precision = |(index, name)| Precision {
        name,
        sampling_error: sampling_covariance[(index, index)].sqrt(),
        noise_error: noise_covariance[(index, index)].sqrt(),
    };
    design.result_names().into_iter().enumerate().map(precision).collect()
}
