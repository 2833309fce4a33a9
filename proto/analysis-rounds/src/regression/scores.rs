//! The rounds of Newton's method for generalised linear and piecewise exponential models.
//!
//! A row has standardised terms `u` (followed by a 1 if the model has an intercept or, in a Cox model, by one indicator
//! per interval of the baseline hazard), a weight `w`, a residual `r` and a variance `v`. With the whitening matrix
//! `W`, a unit's score is `g = Σ w r W u` and its information is `Σ w v (W u)(W u)'`, both summed over its rows before
//! any clipping. Its meat, the middle factor of the sandwich covariance, is `g g'`. A unit is a record or a person.

use super::baseline::{Baseline, Centring, Interval};
use super::design::{Design, Observation, Standardisation};
use super::extremes::Extremes;
use super::leverage::{ExtremeTerm, LeverageLimit};
use super::spec::Family;
use super::triangle::{self, LowerTriangle};
use crate::linear_algebra::{Matrix, add_scaled, dot, sum_squares};
use crate::{Contribution, RoundProgram, Unit};

/// The index, in a round's vector, of the sum of squared residuals.
pub(super) const DISPERSION: usize = 0;
/// The index of the negative log-likelihood. Only rounds without noise send it.
pub(super) const LOSS: usize = 1;
/// The index of the number of units whose contribution would overflow the sum. Only rounds without noise send it.
pub(super) const OVERFLOW: usize = 2;
/// The index at which the score vector starts. The packed matrix follows the score.
pub(super) const SCORE: usize = 3;

/// The number of bins in the histogram of the scores' norms.
pub(super) const NORM_BINS: usize = 21;

/// A unit's squared Pearson residual is clipped to this multiple of the current dispersion.
pub(super) const DISPERSION_CLIP: f64 = 9.0;

/// The logarithm of a row's relative hazard in a noisy Cox model is capped at this, to prevent overflow.
pub(super) const MAX_LOG_RISK: f64 = 30.0;

/// Returns the length of a round's vector for `size` parameters.
pub(super) fn length(size: usize) -> usize {
    SCORE + size + triangle::length(size)
}

/// Removes from a round's vector for `sent` parameters the values of all but the first `size`, which
/// [`Point::padded`] has appended.
pub(super) fn without_padding(values: &[f64], sent: usize, size: usize) -> Vec<f64> {
    let in_matrix = (0..sent).flat_map(|row| (row..sent).map(|column| column < size));
    let mut is_kept = (0..SCORE + sent).map(|index| index < SCORE + size).chain(in_matrix);
    values.iter().copied().filter(|_| is_kept.next().unwrap_or(true)).collect()
}

/// Returns the upper end of a histogram bin of score norms, as a multiple of the clip norm. The ends start at 1/4 and
/// grow by a factor of `sqrt(2)`.
pub(super) fn norm_bin_end(bin: usize) -> f64 {
    libm::exp2((bin as f64 - 4.0) / 2.0)
}

/// The matrix that a round sends beside the score.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MatrixKind {
    Information,
    Meat,
}

/// Scale factors for the parts of a round's vector. In a round with noise, each factor times its part's clip norm is
/// the square root of that part's share of the squared sensitivity, and the shares sum to 1.
#[derive(Debug, Clone, Copy)]
pub(super) struct Factors {
    pub score: f64,
    pub matrix: f64,
    pub dispersion: f64,
}

/// How a unit's contribution is bounded.
#[derive(Debug, Clone, Copy)]
pub(super) enum Bounds {
    /// The score's norm is clipped to `score`, and the information's trace to `trace`. `dispersion` is the current
    /// estimate of the dispersion, to which [`DISPERSION_CLIP`] is relative. `extremes` names the counts that
    /// follow the matrix, if there are any.
    Clipped { score: f64, trace: f64, dispersion: f64, extremes: Option<Extremes> },
    /// Nothing is clipped. A unit whose information matrix has a trace above `max_trace` contributes only to the
    /// overflow count, so that the sum stays in range.
    Exact { max_trace: f64, loss_factor: f64 },
}

/// The point at which a round evaluates the model.
#[derive(Debug, Clone)]
pub(super) struct Point {
    pub standardisation: Standardisation,
    /// The coefficients of the terms, followed by the intercept (if any) or by each interval's log baseline hazard.
    pub parameters: Vec<f64>,
    /// `W`, lower triangular.
    pub whitening: Matrix,
    /// The reciprocal of the mean of the rows' observation weights.
    pub weight_factor: f64,
    /// A constant in the linear predictor that initialises models without an intercept. The first Newton step absorbs
    /// it into the coefficients, and later rounds use an offset of 0.
    pub offset: f64,
}

impl Point {
    /// Appends parameters that no row uses, up to `size` in all. Their score and information are 0.
    pub fn padded(&self, size: usize) -> Self {
        let own = self.parameters.len();
        let mut parameters = self.parameters.clone();
        parameters.resize(size, 0.0);
        let whitening = Matrix::from_fn(size, |row, column| {
            if row.max(column) < own { self.whitening[(row, column)] } else { 0.0 }
        });
        Self { parameters, whitening, ..self.clone() }
    }
}

/// Computes the units' scores at one point.
pub(super) struct Scorer {
    design: Design,
    point: Point,
    whitening: LowerTriangle,
    baseline: Option<Baseline>,
    /// The risk sets of a stratified Cox model, which has an intercept instead of a `baseline`.
    centring: Option<Centring>,
    /// The intervals of the `baseline` at this point.
    intervals: Vec<Interval>,
    leverage_limit: Option<LeverageLimit>,
}

/// A unit's sums other than its score and information.
#[derive(Default)]
struct Totals {
    residual: f64,
    squared_residual: f64,
    variance: f64,
    trace: f64,
    loss: f64,
    /// The usable rows, and those of them that the limit on leverage has given less weight.
    rows: u64,
    limited_rows: u64,
    extreme: ExtremeTerm,
    /// The norm that the score would have without the limit on leverage.
    unlimited_norm: f64,
    /// The multiple of the clip norm that an ordinary row with the unit's largest weight would have.
    weight_ratio: f64,
}

impl Scorer {
    pub fn new(design: &Design, point: &Point, baseline: Option<&Baseline>) -> Self {
        let intervals = baseline.map(|baseline| {
            Interval::all(&baseline.widths, &point.parameters, design.terms.len(), &point.whitening)
        });
        Self {
            design: design.clone(),
            point: point.clone(),
            whitening: LowerTriangle::new(&point.whitening),
            baseline: baseline.cloned(),
            centring: None,
            intervals: intervals.unwrap_or_default(),
            leverage_limit: None,
        }
    }

    /// Gives less weight to the rows that exceed the limit.
    pub fn with_leverage_limit(self, leverage_limit: Option<LeverageLimit>) -> Self {
        Self { leverage_limit, ..self }
    }

    /// Centres the rows' terms on the risk sets of a stratified Cox model.
    pub fn with_centring(self, centring: Centring) -> Self {
        Self { centring: Some(centring), ..self }
    }

    fn size(&self) -> usize {
        self.point.parameters.len()
    }

    fn scratch_length(&self) -> usize {
        self.design.inputs.len() + 4 * self.size()
    }

    /// Adds the unit's score to `score`, and `factor` times its information to `information`. Pass an empty
    /// `information` to skip that matrix.
    #[inline]
    fn add_unit(
        &self,
        unit: Unit<'_>,
        scratch: &mut [f64],
        unit_score: &mut [f64],
        information: &mut [f64],
        factor: f64,
        with_loss: bool,
    ) -> Totals {
        let (inputs, scratch) = scratch.split_at_mut(self.design.inputs.len());
        let (terms, scratch) = scratch.split_at_mut(self.size());
        let (whitened, scratch) = scratch.split_at_mut(self.size());
        let (row_score, removed_score) = scratch.split_at_mut(self.size());
        let term_count = self.design.terms.len();
        // The intervals' indicators are added after the whitening.
        let terms = if self.baseline.is_some() { &mut terms[..term_count] } else { terms };
        let mut totals = Totals::default();
        for row in unit.rows() {
            let Some(observation) = self.design.read(row, unit.agency, inputs) else {
                // The formula decides which rows are usable, so an unusable row must take about as long as a usable one.
                // It does the same matrix arithmetic, which adds zeros.
                self.whitening.apply(terms, whitened);
                std::hint::black_box(&mut *whitened).fill(0.0);
                triangle::add_outer(information, std::hint::black_box(0.0), whitened);
                continue;
            };
            self.design.encode(inputs, &self.point.standardisation, terms);
            if let Some(intercept) = terms.get_mut(term_count) {
                *intercept = 1.0;
            }
            let predictor = dot(terms, &self.point.parameters) + self.point.offset;
            let weight = observation.weight * self.point.weight_factor;
            self.whitening.apply(terms, whitened);
            let centring = self.centring.as_ref().map(|centring| {
                let span = centring.axis.span(observation);
                centring.centre_at_entry(span, whitened);
                (centring, span)
            });
            let (mut row_factor, mut information_factor) = (1.0, 1.0);
            if let Some(limit) = &self.leverage_limit {
                limit.track_extreme(whitened, &mut totals.extreme);
                row_factor = limit.row_factor(weight, whitened);
                totals.weight_ratio = totals.weight_ratio.max(weight * limit.clip_ratio_per_weight);
                information_factor = if limit.applies_to_information { row_factor } else { 1.0 };
            }
            let factor = factor * information_factor;
            let score = if row_factor < 1.0 { &mut *row_score } else { &mut *unit_score };
            let (residual, variance) = if let Some(baseline) = &self.baseline {
                // Cox model: over the intervals in which a record is at risk, `W u` varies only in its last entries.
                // The record's information is that of their mean, plus their scatter around it. The predictor is capped
                // to prevent overflow.
                let (last, width) = baseline.locate(observation);
                let exposure = self.intervals[last].exposure(width);
                let (event, risk) =
                    (weight * observation.outcome, weight * libm::exp(predictor.min(MAX_LOG_RISK)));
                exposure.add_mean(&mut whitened[term_count..]);
                exposure.add_scatter(information, factor * risk);
                totals.trace += information_factor * risk * exposure.scatter_trace();
                exposure.add_deviation(&mut score[term_count..], event);
                let expected = risk * exposure.cumulative_hazard;
                (event - expected, expected)
            } else if let Some((centring, span)) = centring {
                // The information is that of the mean centred terms, plus that of their trend over the row's time.
                let (event, trend) = (weight * observation.outcome, &mut *terms);
                let exposure = centring.centre_on_exposure(span, event, whitened, score, trend);
                let expected = weight * libm::exp(predictor.min(MAX_LOG_RISK)) * exposure.hazard;
                triangle::add_outer(information, factor * expected, trend);
                totals.trace += information_factor * expected * sum_squares(trend);
                totals.limited_rows += u64::from(!centring.uses(span.stratum));
                // A unit without exposure has a Pearson residual of 0, and not 0 / 0.
                (event * exposure.event_weight - expected, expected.max(1e-100))
            } else {
                let (mean, variance) =
                    mean_and_variance(self.design.family, predictor, observation);
                if with_loss {
                    totals.loss += weight * loss(self.design.family, predictor, mean, observation);
                }
                (
                    weight * (observation.outcome - mean + variance * self.point.offset),
                    weight * variance,
                )
            };
            add_scaled(score, residual, whitened);
            triangle::add_outer(information, factor * variance, whitened);
            totals.trace += information_factor * variance * sum_squares(whitened);
            totals.residual += residual;
            totals.squared_residual += residual * residual;
            totals.variance += variance;
            totals.rows += 1;
            totals.limited_rows += u64::from(row_factor < 1.0);
            if row_factor < 1.0 {
                add_scaled(unit_score, row_factor, row_score);
                add_scaled(removed_score, 1.0 - row_factor, row_score);
                row_score.fill(0.0);
            }
        }
        add_scaled(removed_score, 1.0, unit_score);
        totals.unlimited_norm = sum_squares(removed_score).sqrt();
        totals
    }
}

/// Returns the outcome's mean and variance at a linear predictor. The exponent is capped to prevent overflow.
#[inline]
fn mean_and_variance(family: Family, predictor: f64, observation: Observation) -> (f64, f64) {
    match family {
        Family::Linear => (predictor, 1.0),
        Family::Logistic => {
            let smaller_odds = libm::exp(-predictor.abs());
            let larger_probability = 1.0 / (1.0 + smaller_odds);
            (
                if predictor > 0.0 {
                    larger_probability
                } else {
                    smaller_odds * larger_probability
                },
                smaller_odds * larger_probability * larger_probability,
            )
        }
        Family::Poisson | Family::Cox => {
            let mean = observation.duration * libm::exp(predictor.min(200.0));
            (mean, mean)
        }
    }
}

/// Returns the negative log-likelihood up to a constant. Least squares needs no line search, so its loss is left at 0.
#[inline]
fn loss(family: Family, predictor: f64, mean: f64, observation: Observation) -> f64 {
    match family {
        Family::Linear => 0.0,
        Family::Logistic => {
            predictor.max(0.0) - libm::log(mean.max(1.0 - mean)) - observation.outcome * predictor
        }
        Family::Poisson | Family::Cox => mean - observation.outcome * predictor,
    }
}

/// The round that sends the score and one matrix.
pub(super) struct ScoreRound {
    pub scorer: Scorer,
    pub kind: MatrixKind,
    pub factors: Factors,
    pub bounds: Bounds,
}

impl RoundProgram for ScoreRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let size = self.scorer.size();
        let (values, scratch) = out.dense(length(size), self.scorer.scratch_length());
        let Some((header, rest)) = values.split_at_mut_checked(SCORE) else { return };
        let Some((score, matrix)) = rest.split_at_mut_checked(size) else { return };
        let information = if self.kind == MatrixKind::Information { &mut *matrix } else { &mut [] };
        let is_exact = matches!(self.bounds, Bounds::Exact { .. });
        let totals =
            self.scorer.add_unit(unit, scratch, score, information, self.factors.matrix, is_exact);
        let mut clip_factor = 1.0;
        match self.bounds {
            _ if totals.rows == 0 => return,
            Bounds::Clipped { score: clip_norm, trace, dispersion, extremes } => {
                clip_factor = clip_norm / sum_squares(score).sqrt().max(clip_norm);
                if totals.trace > trace {
                    matrix.iter_mut().for_each(|value| *value *= trace / totals.trace);
                }
                let weight = extremes.map_or(1.0, |counts| counts.unit_weight(totals.extreme));
                if weight < 1.0 {
                    clip_factor *= weight;
                    matrix.iter_mut().for_each(|value| *value *= weight);
                }
                let pearson = totals.residual * totals.residual / (totals.variance * dispersion);
                header[DISPERSION] = self.factors.dispersion * pearson.min(DISPERSION_CLIP);
            }
            Bounds::Exact { max_trace, loss_factor } if totals.trace <= max_trace => {
                header[DISPERSION] = self.factors.dispersion * totals.squared_residual;
                header[LOSS] = loss_factor * totals.loss;
            }
            Bounds::Exact { .. } => {
                values.fill(0.0);
                values[OVERFLOW] = 1.0;
                return;
            }
        }
        if self.kind == MatrixKind::Meat {
            triangle::add_outer(matrix, self.factors.matrix * clip_factor * clip_factor, score);
        }
        score.iter_mut().for_each(|value| *value *= self.factors.score * clip_factor);
        out.note_clipped(if clip_factor < 1.0 { totals.rows } else { totals.limited_rows });
        if let Bounds::Clipped { score: clip_norm, extremes: Some(extremes), .. } = self.bounds {
            let clip_ratio = (totals.unlimited_norm / clip_norm).max(totals.weight_ratio);
            extremes.count(totals.extreme, clip_ratio, length(size), out);
        }
    }
}

/// The round that measures a histogram of the units' score norms.
pub(super) struct NormRound {
    scorer: Scorer,
    /// The upper ends of all bins except the last, which is unbounded.
    ends: Vec<f64>,
}

impl NormRound {
    pub fn new(scorer: Scorer, clip_norm: f64) -> Self {
        Self { scorer, ends: (0..NORM_BINS - 1).map(|bin| clip_norm * norm_bin_end(bin)).collect() }
    }
}

impl RoundProgram for NormRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let size = self.scorer.size();
        let (score, scratch) =
            out.dense(0, size + self.scorer.scratch_length()).1.split_at_mut(size);
        let totals = self.scorer.add_unit(unit, scratch, score, &mut [], 0.0, false);
        if totals.rows > 0 {
            out.add(self.ends.partition_point(|end| *end < totals.unlimited_norm), 1.0);
        }
    }
}
