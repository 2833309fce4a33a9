//! The state of the noisy Newton iteration: the current parameters, the running estimate of the Fisher information, and
//! the clip norms.
//!
//! A unit is a privacy unit. The meat is the mean outer product of the scores, as in the sandwich covariance. Pooled
//! rounds are the final rounds, whose results are averaged. A rare level is a category that few records have. The
//! baseline is the intercept, or a Cox model's baseline hazard.

use super::moments::Moments;
use super::tail::{Tail, VISIBLE_COUNT};
use super::{INFORMATION_ROUNDS, MEAT_ROUNDS, POOLED_MATRIX_SHARE};
use crate::Methods;
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::design::Design;
use crate::regression::extremes::{self, Extremes, ORDINARY_DEVIATIONS};
use crate::regression::leverage::LeverageLimit;
use crate::regression::scores::{self, Bounds, Factors, MatrixKind, Point};
use crate::regression::spec::{Factor, Family};
use crate::regression::triangle;

/// One step changes the linear predictor of a nonlinear model by at most this much, as a root mean square.
const MAX_PREDICTOR_STEP: f64 = 1.5;

/// From manifest version 14 on, one step changes a single term's part of the linear predictor by at most this much, among
/// the records that inform the term. A rare term barely affects the root mean square, so it could overshoot far.
const MAX_TERM_STEP: f64 = 2.0;

/// If a step exceeds the noise and changes the linear predictor by more than this, it began too far from the solution,
/// and its round is not pooled. See [`Newton::has_moved_far`].
const MAX_POOLED_STEP: f64 = 0.3;

/// The clip norm rises until the estimated bias from clipping is at most this many standard errors. These standard
/// errors assume the default shares of the squared sensitivity, and are up to 11 % smaller with a lower
/// [`Newton::information_share`].
const MAX_CLIPPING_BIAS: f64 = 1.5;

/// The smallest share of a pooled round's squared sensitivity that goes to the information matrix. Where noise
/// dominates the score, the share is lowered towards this value, as long as the noise of the pooled whitened
/// information stays below [`MAX_INFORMATION_NOISE`].
const MIN_INFORMATION_SHARE: f64 = 0.12;

/// The largest accepted standard deviation of the noise in the whitened information matrix, assuming that all
/// information rounds are pooled. Except for rare levels, the whitened information is close to the identity matrix.
const MAX_INFORMATION_NOISE: f64 = 0.025;

/// The result reports a long tail if the tail raises the clip norm by more than this factor.
const LONG_TAIL_FACTOR: f64 = 1.5;

/// Replaces [`LONG_TAIL_FACTOR`] from manifest version 14 on, where the pooled rounds count the outliers that remain.
const CHECKED_LONG_TAIL_FACTOR: f64 = 3.0;

/// The largest plausible score is that of a unit whose outcome is at its bound, and whose term vector has this multiple
/// of the typical norm.
const TAIL_LEVERAGE: f64 = 1.25;

/// From manifest version 14 on, this replaces [`VISIBLE_COUNT`] for a bin that follows an empty one. Noise alone passes the
/// lower threshold in one of 300 fits, and then raises the clip norm up to 300 times. The pooled rounds count the outliers
/// that this threshold misses.
const VISIBLE_ISOLATED_COUNT: f64 = 4.5;

/// A term's extreme values count only if they number more than this multiple of the noise's standard deviation.
const VISIBLE_EXTREMES: f64 = 4.0;

/// Like [`VISIBLE_EXTREMES`], for the mean of two rounds' counts, which only shows that a term has a tail.
const VISIBLE_TAIL: f64 = 3.0;

/// The ridge of a term's extreme values, relative to that of a rare level. It is weaker, because the clip norm ends up
/// well above the typical norm, and the limit on leverage covers the rest.
const EXTREMES_RIDGE: f64 = 0.4;

/// Replaces [`EXTREMES_RIDGE`] for a spline's column. The column of a tail has most of its information in extreme values,
/// so a stronger ridge would leave so little of it that the spline is withheld.
const SPLINE_RIDGE: f64 = 0.08;

/// From manifest version 15 on, a term also gets [`SPLINE_RIDGE`] if the earlier terms leave less than this share of its
/// variance unexplained, as a column does for its square.
const COLLINEAR_SHARE: f64 = 0.25;

/// From manifest version 15 on, the ridge of rare levels has this share of its full strength, so that their information
/// stands out more from the noise. The clip norm ends up above the typical norm, and the limit on leverage covers the rest.
const LEVEL_RIDGE: f64 = 0.6;

/// From manifest version 15 on, a term's extreme values are measured again if the share of its variance that the earlier
/// terms leave unexplained falls by more than this factor. The first round takes a column and its square to be
/// independent, so the distances that it finds are many times too large.
const MAX_UNEXPLAINED_FALL: f64 = 4.0;

/// The whitening is unfinished if a round lowers a term's standard deviation, given the earlier terms, by this factor.
const MAX_SPREAD_FALL: f64 = 1.5;

/// The limit on leverage leaves room for residuals of this many standard deviations, and at least for one event.
const RESIDUAL_DEVIATIONS: f64 = 2.0;

/// If persons have unequal numbers of rows, the bound on the trace rises with that inequality, as long as the standard
/// deviation of the noise in the pooled whitened information stays below this.
const MAX_INFORMATION_NOISE_FOR_PERSONS: f64 = 0.06;

/// The largest plausible score of a person has this multiple of the number of rows that a random row's person has.
const TAIL_ROWS_FACTOR: f64 = 2.0;

/// The shares of one round's squared sensitivity. The score gets the rest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shares {
    pub kind: MatrixKind,
    pub matrix: f64,
    pub dispersion: f64,
}

/// The means per unit that one round has published, in whitened coordinates, with the standard deviations of their noise.
#[derive(Debug, Clone)]
pub(super) struct Measurement {
    pub parameters: Vec<f64>,
    pub kind: MatrixKind,
    pub score: Vec<f64>,
    pub score_noise: f64,
    pub matrix: Matrix,
    pub matrix_noise: f64,
    /// The round's counts of extreme units as they were published, and the standard deviation of their noise.
    pub extremes: Vec<f64>,
    pub noise: f64,
}

/// The state of the iteration. `ridge` regularises the information matrix before whitening. If two terms contain
/// indicators of the same category levels, their entry is the mean of their product over the rows with those levels.
/// The entries of the baseline's parameters are 0. `cell_products` is like `ridge`, but treats
/// binary numeric inputs as indicators too. `trace_clip` bounds the trace of one unit's information matrix.
#[derive(Debug, Clone)]
pub(super) struct Newton {
    pub point: Point,
    family: Family,
    methods: Methods,
    /// Whether the baseline has a parameter for each interval of time. A stratified Cox model has an intercept instead.
    has_intervals: bool,
    /// Whether the scores may vary more than the model predicts: with overdispersion, weights or clusters.
    pub is_dispersed: bool,
    /// The estimated number of privacy units.
    pub units: f64,
    /// The standard deviation of the noise in the round that measured the moments. The clip norms are chosen from this
    /// value.
    noise: f64,
    /// The information per unit, in standardised coordinates.
    pub information: Matrix,
    /// The inverse of the whitening matrix.
    root: Matrix,
    ridge: Matrix,
    cell_products: Matrix,
    /// The ridge of the terms' extreme values, in the units of `ridge`.
    extremes_ridge: Matrix,
    /// For each term, the strength of that ridge in the whitening.
    ridge_factors: Vec<f64>,
    term_count: usize,
    /// For each term with a numeric factor, its largest values that are frequent enough to be seen, as a distance in
    /// standardised coordinates given the terms before it; 0 if it has no extreme values.
    extreme_distances: Vec<Option<f64>>,
    /// For each term, the share of its variance that the terms before it leave unexplained, in the present whitening.
    unexplained_shares: Vec<f64>,
    /// For each term, the last two counts of its nearest extreme values. The first round's count is dropped, because
    /// that round only guesses the term's spread.
    nearest_extremes: Vec<[f64; 2]>,
    /// The mean of the variance function, summed over a unit's rows.
    pub variance: f64,
    pub dispersion: f64,
    /// The distance from the outcome's mean to the farther of its bounds.
    outcome_reach: f64,
    /// The largest total weight of a unit's rows, with weights scaled so that their mean is 1.
    max_weight: f64,
    /// The upper bound of one row's sampling weight, on the same scale; `None` without weights.
    weight_bound: Option<f64>,
    /// The weight, on the same scale, up to which a row with typical terms must keep its full weight; 0 if there is none.
    kept_weight: f64,
    /// Whether the units with an event are known to have smaller weights than others.
    has_light_events: bool,
    pub clip_norm: f64,
    /// A conservative estimate of the total by which the units' score norms exceed the final clip norm.
    pub clipped_excess: f64,
    pub has_long_tail: bool,
    /// The information's share of the squared sensitivity of a pooled round. The score gets the rest.
    pub information_share: f64,
    pub trace_clip: f64,
}

impl Newton {
    /// Starts from the model without terms. `interval_events` has the events of a Cox model by interval.
    pub fn start(design: &Design, moments: &Moments, interval_events: &[f64], noise: f64) -> Self {
        let mean = moments.outcome_mean;
        let (constant, variances) = match design.family {
            Family::Linear => (mean, vec![1.0]),
            Family::Logistic => (libm::log(mean / (1.0 - mean)), vec![mean * (1.0 - mean)]),
            Family::Poisson => (libm::log(mean / moments.exposure_mean), vec![mean]),
            Family::Cox => {
                (0.0, interval_events.iter().map(|events| events / moments.units).collect())
            }
        };
        let variance = variances.iter().sum::<f64>() * moments.rows_per_unit;
        let terms = moments.guess_terms(design);
        let term_count = design.terms.len();
        let size = term_count + if design.has_baseline { variances.len() } else { 0 };
        let information = Matrix::from_fn(size, |a, b| match a.max(b).checked_sub(term_count) {
            None => variance * terms.second[(a, b)],
            Some(interval) => f64::from(a == b) * variances[interval] * moments.rows_per_unit,
        });
        let mut parameters = vec![0.0; size];
        if design.has_baseline {
            parameters[term_count..].fill(constant);
        } else {
            // Without an intercept, start from the linear combination of terms that best approximates the constant
            // predictor by least squares.
            let inverse = terms.second.map_eigenvalues(|value| 1.0 / value.max(1e-6));
            add_scaled(&mut parameters, constant, &inverse.apply(&terms.means));
        }
        let information_noise = noise / (INFORMATION_ROUNDS as f64 * POOLED_MATRIX_SHARE).sqrt();
        let twice_size = 2.0 * size as f64;
        // Heuristic: at least twice the typical trace of a whitened unit, which is `size`, and more if there are many
        // units relative to the noise.
        let trace_clip =
            twice_size.max((0.2 * twice_size.sqrt() * moments.units / information_noise).sqrt());
        let affordable_trace =
            MAX_INFORMATION_NOISE_FOR_PERSONS * moments.units / information_noise;
        let mut max_rows = f64::from(design.records_per_person.unwrap_or(1));
        if design.methods.counts_person_rows() {
            max_rows =
                max_rows.min(TAIL_ROWS_FACTOR * moments.rows_per_unit * moments.row_inequality);
        }
        let weight_bound =
            design.weight.as_ref().map(|weight| weight.range.1 / moments.weight_mean);
        let kept_weight = design.kept_weight / moments.weight_mean;
        let is_numeric = |term: &Vec<Factor>| term.iter().any(|factor| factor.level.is_none());
        let identity = Matrix::diagonal(size, 1.0);
        let pad = |matrix: &Matrix| {
            Matrix::from_fn(size, |a, b| if a.max(b) < term_count { matrix[(a, b)] } else { 0.0 })
        };
        let mut newton = Self {
            point: Point {
                standardisation: terms.standardisation,
                parameters,
                whitening: identity.clone(),
                weight_factor: 1.0 / moments.weight_mean,
                offset: 0.0,
            },
            family: design.family,
            methods: design.methods,
            has_intervals: design.family == Family::Cox && !design.cox.is_stratified,
            is_dispersed: matches!(design.family, Family::Linear | Family::Poisson)
                || design.weight.is_some()
                || design.records_per_person.is_some(),
            units: moments.units,
            noise,
            information,
            root: identity,
            ridge: pad(&terms.ridge),
            cell_products: pad(&terms.cell_products),
            extremes_ridge: Matrix::diagonal(size, 0.0),
            ridge_factors: design
                .terms
                .iter()
                .map(|term| if design.has_spline(term) { SPLINE_RIDGE } else { EXTREMES_RIDGE })
                .collect(),
            term_count,
            extreme_distances: design
                .terms
                .iter()
                .map(|term| is_numeric(term).then_some(0.0))
                .collect(),
            unexplained_shares: vec![0.0; term_count],
            nearest_extremes: vec![[0.0; 2]; term_count],
            variance,
            dispersion: moments.outcome_variance,
            outcome_reach: (mean - design.outcome.range.0).max(design.outcome.range.1 - mean),
            max_weight: max_rows * weight_bound.unwrap_or(1.0),
            weight_bound,
            kept_weight,
            has_light_events: design.event_weight < moments.weight_mean,
            clip_norm: 1.0,
            clipped_excess: 0.0,
            has_long_tail: false,
            information_share: POOLED_MATRIX_SHARE,
            trace_clip: trace_clip
                .max((twice_size * moments.row_inequality.max(kept_weight)).min(affordable_trace)),
        };
        newton.whiten();
        newton
    }

    fn size(&self) -> f64 {
        self.point.parameters.len() as f64
    }

    /// Returns the standard deviation of the noise in the pooled score, for a clip norm of 1 and one unit.
    pub fn pooled_score_noise(&self) -> f64 {
        self.noise
            / ((INFORMATION_ROUNDS + MEAT_ROUNDS) as f64 * (1.0 - POOLED_MATRIX_SHARE)).sqrt()
    }

    /// Chooses the clip norm and the whitening matrix from the current estimate of the Fisher information.
    pub fn whiten(&mut self) {
        let size = self.size();
        let is_unbounded = matches!(self.family, Family::Linear | Family::Poisson);
        // Both values are per coordinate of the whitened score: `spread` is two standard deviations for an unbounded
        // outcome, and `event_score` is the size that one event (a residual of 1) causes.
        let spread = if is_unbounded { 2.0 * self.dispersion.sqrt() } else { 0.0 };
        let event_score =
            if self.family == Family::Linear { 0.0 } else { 1.0 / self.variance.sqrt() };
        let typical_norm = size.sqrt() * (spread + event_score).max(self.dispersion.sqrt());
        // A clip norm up to the value computed here costs little: it widens the confidence intervals by at most about 4
        // %, and the standard deviation of the noise in the whitened meat is at most 3 % of the dispersion, which is
        // the expected size of its diagonal entries.
        let meat_noise = self.noise / (MEAT_ROUNDS as f64 * POOLED_MATRIX_SHARE).sqrt();
        let low_cost_norm = (0.3 / self.pooled_score_noise()).min((0.03 / meat_noise).sqrt())
            * (self.units * self.dispersion).sqrt();
        self.clip_norm = typical_norm.max(low_cost_norm);
        // The ridge keeps the records of a rare level below the clipping bounds of both the score and the trace.
        // Its strength is the larger of the values that these two bounds require.
        let ratio = typical_norm / self.clip_norm;
        let strength = self.variance * (2.0 / self.trace_clip).max(ratio * ratio / size);
        let level_ridge = if self.methods.balances_level_ridge() { LEVEL_RIDGE } else { 1.0 };
        let mut target = self.information.plus(level_ridge * strength, &self.ridge);
        for index in 0..target.size() {
            target[(index, index)] *= 1.0 + 1e-12;
        }
        let Ok(mut root) = target.cholesky(0.0) else { return };
        // A term's extreme values get a ridge along their own whitened coordinate. A ridge on the term itself would
        // also shrink its differences from correlated terms.
        self.extremes_ridge = Matrix::diagonal(root.size(), 0.0);
        for (term, distance) in self.extreme_distances.iter_mut().enumerate() {
            let share = root[(term, term)] * root[(term, term)] / target[(term, term)];
            let previous = std::mem::replace(&mut self.unexplained_shares[term], share);
            if self.methods.whitens_collinear_terms() && previous > MAX_UNEXPLAINED_FALL * share {
                *distance = distance.map(|_| 0.0);
            }
            let whitened = distance.unwrap_or(0.0) / root[(term, term)];
            let ordinary = ORDINARY_DEVIATIONS * ORDINARY_DEVIATIONS / self.variance;
            let excess = whitened * whitened - ordinary;
            if excess > 0.0 {
                let column = Matrix::from_fn(root.size(), |a, b| root[(a, term)] * root[(b, term)]);
                self.extremes_ridge = self.extremes_ridge.plus(EXTREMES_RIDGE * excess, &column);
                let is_collinear =
                    self.methods.whitens_collinear_terms() && share < COLLINEAR_SHARE;
                let ridge = if is_collinear { SPLINE_RIDGE } else { self.ridge_factors[term] };
                let factor = (1.0 + ridge * strength * excess).sqrt();
                (term..root.size()).for_each(|row| root[(row, term)] *= factor);
            }
        }
        self.point.whitening = root.invert_lower();
        self.root = root;
    }

    /// Whitens again at the same clip norm if the approach has left a term's spread far too large, and returns whether
    /// it did. Noise limits what each round can correct, so nearly collinear terms, such as a column and its square,
    /// can need more rounds.
    pub fn finish_whitening(&mut self) -> bool {
        let mut next = self.clone();
        next.whiten();
        let has_shrunk = |term| self.root[(term, term)] > MAX_SPREAD_FALL * next.root[(term, term)];
        // The baseline counts too, because noise in the means leaves such terms nearly collinear with it.
        let is_needed = (0..self.root.size()).any(has_shrunk);
        if is_needed {
            *self = Self { clip_norm: self.clip_norm, ..next };
        }
        is_needed
    }

    /// Returns the factor from a whitened term to standard deviations, by which a round judges extreme values.
    fn deviation_factor(&self) -> f64 {
        self.variance.sqrt()
    }

    /// Records the extreme values that a round has counted. Call this before the round's [`Self::step`].
    pub fn note_extremes(&mut self, values: &[f64], noise: f64) {
        let counts = &values[scores::length(self.point.parameters.len())..];
        let (min_count, factor) = (VISIBLE_EXTREMES * noise, self.deviation_factor());
        for (term, distance) in self.extreme_distances.iter_mut().enumerate() {
            let [_, previous] = self.nearest_extremes[term];
            self.nearest_extremes[term] = [previous, extremes::nearest_bin(counts, term)];
            if let Some(distance) = distance
                && let Some(deviations) = extremes::decode_distance(counts, term, min_count)
            {
                *distance = distance.max(deviations / factor * self.root[(term, term)]);
            }
        }
    }

    /// Returns the largest leverage at which an ordinary residual is not clipped. Before the pooled rounds, the clip
    /// norm is still low, so it leaves room for an event only.
    fn max_leverage(&self, is_pooled: bool) -> f64 {
        let event = f64::from(self.family != Family::Linear);
        let spread = RESIDUAL_DEVIATIONS * (self.dispersion * self.variance).sqrt();
        self.clip_norm / if is_pooled { event.max(spread) } else { event }
    }

    /// Returns the number of standard deviations beyond which a term's value gets less weight in the pooled rounds.
    pub fn deviation_limit(&self) -> f64 {
        (self.max_leverage(true) * self.deviation_factor()).max(ORDINARY_DEVIATIONS)
    }

    /// Returns the change of a term's standardised value that changes its whitened value by one standard deviation, or
    /// `None` for a product of indicators.
    pub fn deviation(&self, term: usize) -> Option<f64> {
        self.extreme_distances[term].map(|_| self.root[(term, term)] / self.deviation_factor())
    }

    /// Returns the number of standard deviations up to which the first rounds have seen a term's tail; 0 if they have
    /// seen none.
    pub fn visible_tail(&self, term: usize) -> f64 {
        let distance = self.extreme_distances[term].zip(self.deviation(term));
        let distance = distance.map_or(0.0, |(distance, deviation)| distance / deviation);
        let is_seen = distance > 0.0
            || self.tail_units(term) > VISIBLE_TAIL * self.noise / std::f64::consts::SQRT_2;
        if is_seen { distance.max(extremes::NEAREST_DISTANCE) } else { 0.0 }
    }

    /// Returns the approximate number of units in a term's tail.
    pub fn tail_units(&self, term: usize) -> f64 {
        (self.nearest_extremes[term].iter().sum::<f64>() / 2.0).max(0.0)
    }

    /// Returns the limit that keeps the rows with ordinary residuals from being clipped; `None` before manifest version
    /// 14.
    pub fn leverage_limit(&self, is_pooled: bool) -> Option<LeverageLimit> {
        let intervals = self.point.parameters.len() - self.term_count;
        let factor = |distance: &Option<f64>| distance.map_or(0.0, |_| self.deviation_factor());
        let ordinary_norm = RESIDUAL_DEVIATIONS * (self.dispersion * self.size()).sqrt();
        self.methods.checks_extremes().then(|| LeverageLimit {
            clip_ratio_per_weight: self
                .weight_bound
                .map_or(0.0, |_| ordinary_norm / self.clip_norm),
            max_leverage: self.max_leverage(is_pooled),
            min_weight: if is_pooled && self.has_light_events { self.kept_weight } else { 0.0 },
            baseline_squared_norm: f64::from(self.has_intervals) * intervals as f64 / self.variance,
            applies_to_information: is_pooled,
            deviation_factors: self.extreme_distances.iter().map(factor).collect(),
        })
    }

    /// Returns the largest plausible norm of a score. See [`TAIL_LEVERAGE`].
    pub fn largest_norm(&self) -> f64 {
        TAIL_LEVERAGE * (self.size() / self.variance).sqrt() * self.outcome_reach * self.max_weight
    }

    /// Returns the number of standard errors by which the estimates move if a single row, with typical terms and an
    /// outcome at its bound, is clipped.
    pub fn bias_of_one_row_at_bound(&self) -> f64 {
        self.bias_of_one_score(self.outcome_reach / self.variance.sqrt())
    }

    /// Like [`Self::bias_of_one_row_at_bound`], for a row with an ordinary residual and a sampling weight at its bound.
    pub fn bias_of_one_weight_at_bound(&self) -> f64 {
        let residual = RESIDUAL_DEVIATIONS * self.dispersion.sqrt();
        self.weight_bound.map_or(0.0, |weight| self.bias_of_one_score(weight * residual))
    }

    /// `score` is the size of each coordinate of the clipped row's whitened score.
    fn bias_of_one_score(&self, score: f64) -> f64 {
        let loss = score - self.clip_norm / self.size().sqrt();
        let sampling_error = (self.units * self.dispersion).sqrt();
        loss.max(0.0) / libm::hypot(sampling_error, self.clip_norm * self.pooled_score_noise())
    }

    /// Raises the clip norm beyond the last significant bin in the histogram of score norms, so that few units are
    /// clipped.
    pub fn raise_clip_norm(&mut self, histogram: &[f64], noise: f64) {
        let bins = &histogram[..scores::NORM_BINS];
        let tail = Tail::fit(bins, noise, self.clip_norm, self.largest_norm());
        let is_visible = |bin: &usize| {
            let is_isolated = self.methods.checks_extremes() && bins[bin - 1] <= 2.0 * noise;
            bins[*bin] > noise * if is_isolated { VISIBLE_ISOLATED_COUNT } else { VISIBLE_COUNT }
        };
        let mut last = (1..bins.len()).rfind(is_visible).unwrap_or(0);
        // Include the next bin too if its count passes the weaker threshold of 1.5 noise standard deviations.
        last += usize::from(bins.get(last + 1).is_some_and(|count| *count > 1.5 * noise));
        let last_bin_end = self.clip_norm * scores::norm_bin_end(last);
        // An unbounded outcome can have a tail that is too thin to show in the histogram, and clipping it causes bias.
        // The clip norm then gets a wider margin above the last significant bin, as long as the noise stays near the
        // sampling error.
        let wide_margin = match self.family {
            Family::Linear => 1.6,
            Family::Poisson => 1.45,
            Family::Logistic | Family::Cox => 0.0,
        };
        // At this clip norm, the noise equals the sampling error.
        let break_even = (self.units * self.dispersion).sqrt() / self.pooled_score_noise();
        self.clip_norm = self
            .clip_norm
            .max(1.2 * last_bin_end)
            .max((1.1 * break_even).min(wide_margin * last_bin_end));
        if self.family == Family::Linear {
            // If the outcome's bounds admit scores of over three times the clip norm, clipping ten such records can
            // bias a coefficient by a standard error. The noisy histogram cannot rule them out, so raise the clip
            // norm: the confidence intervals become wider but keep their coverage.
            let norm_at_bound = self.size().sqrt() * self.outcome_reach;
            let conservative_norm =
                (1.8 * break_even).min(2.3 * last_bin_end).min(norm_at_bound / 3.0);
            self.clip_norm = self.clip_norm.max(conservative_norm);
        }
        // The limit on leverage must not cap the weights that occur: see the module `weights`.
        let kept_leverage = self.kept_weight * (self.size() / self.variance).sqrt();
        self.clip_norm *= (kept_leverage / self.max_leverage(true)).max(1.0);
        if let Some(tail) = tail.filter(|_| self.is_dispersed) {
            self.cover_tail(&tail, break_even);
        }
        // With a clip norm this large, the score's noise exceeds 1.5 times its sampling error and dominates the
        // confidence intervals. Reduce the information matrix's share of the sensitivity in favour of the score.
        if self.is_dispersed && self.clip_norm > 1.5 * break_even {
            let ratio = self.noise * self.trace_clip / (self.units * MAX_INFORMATION_NOISE);
            let sufficient_share =
                POOLED_MATRIX_SHARE.min(ratio * ratio / INFORMATION_ROUNDS as f64);
            self.information_share = sufficient_share.max(MIN_INFORMATION_SHARE);
        }
    }

    /// Raises the clip norm until the bias that the tail predicts is at most [`MAX_CLIPPING_BIAS`] standard errors.
    fn cover_tail(&mut self, tail: &Tail, break_even: f64) {
        let initial = self.clip_norm;
        // 200 increases of 5 % can raise the clip norm by a factor of 17,000, which only corrupt sums require.
        for _ in 0..200 {
            self.clipped_excess = tail.excess(self.clip_norm);
            let standard_error =
                self.pooled_score_noise() * libm::hypot(self.clip_norm, break_even);
            if self.clipped_excess <= MAX_CLIPPING_BIAS * standard_error {
                break;
            }
            self.clip_norm *= 1.05;
        }
        let factor = if self.methods.checks_extremes() {
            CHECKED_LONG_TAIL_FACTOR
        } else {
            LONG_TAIL_FACTOR
        };
        self.has_long_tail = self.clip_norm > factor * initial;
    }

    /// Returns a round's clip norms, and what the round counts.
    pub fn bounds(&self, is_pooled: bool) -> Bounds {
        let extremes = if is_pooled {
            Extremes::Outliers { limit: self.deviation_limit() }
        } else {
            Extremes::Distances
        };
        Bounds::Clipped {
            score: self.clip_norm,
            trace: self.trace_clip,
            dispersion: self.dispersion,
            extremes: self.methods.checks_extremes().then_some(extremes),
        }
    }

    /// Returns the factors that scale a unit's clipped score, matrix and dispersion to their shares of a squared
    /// sensitivity of 1.
    pub fn factors(&self, shares: Shares) -> Factors {
        let matrix_clip = match shares.kind {
            MatrixKind::Information => self.trace_clip,
            MatrixKind::Meat => self.clip_norm * self.clip_norm,
        };
        Factors {
            score: (1.0 - shares.matrix - shares.dispersion).sqrt() / self.clip_norm,
            matrix: shares.matrix.sqrt() / matrix_clip,
            dispersion: shares.dispersion.sqrt() / scores::DISPERSION_CLIP,
        }
    }

    /// Decodes a round's published sum and takes `1 / divisor` of its Newton step.
    pub fn step(
        &mut self,
        shares: Shares,
        values: &[f64],
        noise: f64,
        divisor: f64,
    ) -> Measurement {
        let (size, factors) = (self.point.parameters.len(), self.factors(shares));
        let (score, matrix) = values[scores::SCORE..].split_at(size);
        let measurement = Measurement {
            parameters: self.point.parameters.clone(),
            kind: shares.kind,
            score: score.iter().map(|value| value / (factors.score * self.units)).collect(),
            score_noise: noise / (factors.score * self.units),
            matrix: triangle::unpack(matrix, size, 1.0 / (factors.matrix * self.units)),
            matrix_noise: noise / (factors.matrix * self.units),
            extremes: values[scores::length(size)..].to_vec(),
            noise,
        };
        if shares.dispersion > 0.0 {
            let ratio =
                values[scores::DISPERSION].max(2.0 * noise) / (factors.dispersion * self.units);
            let min_dispersion =
                if self.family == Family::Linear { f64::MIN_POSITIVE } else { 1.0 };
            self.dispersion = (self.dispersion * ratio.max(0.01)).max(min_dispersion);
        }
        let mut information = self.point.whitening.sandwich(&self.information);
        let mut information_noise = noise * self.trace_clip / (shares.matrix.sqrt() * self.units);
        if shares.kind == MatrixKind::Information {
            information_noise = measurement.matrix_noise;
            let prior = if self.methods.whitens_collinear_terms() {
                with_clear_falls(&measurement.matrix, &information, information_noise)
            } else {
                information.clone()
            };
            let observed = shrink(&measurement.matrix, &prior, information_noise);
            information = information.scaled(1.0 - 1.0 / divisor).plus(1.0 / divisor, &observed);
        }
        let floor = self.eigenvalue_floor(information_noise);
        let step =
            information.map_eigenvalues(|value| 1.0 / value.max(floor)).apply(&measurement.score);
        let mut length = 1.0 / divisor;
        if self.family != Family::Linear {
            length = length.min(MAX_PREDICTOR_STEP * (self.variance / dot(&step, &step)).sqrt());
        }
        let mut step = self.point.whitening.transpose().apply(&step);
        if self.methods.limits_term_steps() {
            let scales = self.curvature_scales();
            for (change, scale) in step.iter_mut().zip(scales).take(self.term_count) {
                *change *= (MAX_TERM_STEP / (length * scale * change.abs())).min(1.0);
            }
        }
        add_scaled(&mut self.point.parameters, length, &step);
        self.information =
            self.root.sandwich(&information.map_eigenvalues(|value| value.max(floor / 4.0)));
        if size > self.term_count {
            let baseline: f64 =
                (self.term_count..size).map(|index| self.information[(index, index)]).sum();
            self.variance = baseline.max(self.variance / 4.0);
        }
        measurement
    }

    /// Returns the floor to which a Newton step raises smaller eigenvalues of the whitened information.
    fn eigenvalue_floor(&self, information_noise: f64) -> f64 {
        (information_noise * (self.size() / 2.0).sqrt()).clamp(1e-9, 0.5)
    }

    /// Returns a scale for each parameter. It approximates the root mean square change of the linear predictor when the
    /// parameter changes by 1 and the others compensate as far as they can. For an indicator, the mean is over the
    /// records that have its level. The scale is about 1 for an indicator; for a numeric term it is the standard
    /// deviation given the other terms, or more if the term has extreme values. When the linear predictor changes by
    /// `d`, the Fisher information changes by a factor of up to `exp(d)`. The scales are 0 for least squares.
    fn curvature_scales(&self) -> Vec<f64> {
        let curvature = self.curvature();
        let scale = |index| curvature.as_ref().map_or(0.0, |own| 1.0 / own[(index, index)].sqrt());
        (0..self.point.parameters.len()).map(scale).collect()
    }

    /// Returns the matrix whose quadratic form is the inverse squared scale of a combination of the parameters, or
    /// `None` for least squares, whose information is constant.
    pub fn curvature(&self) -> Option<Matrix> {
        (self.family != Family::Linear).then(|| {
            let metric = self.cell_products.plus(1.0 / self.variance, &self.information);
            metric.plus(1.0, &self.extremes_ridge).map_eigenvalues(|value| 1.0 / value.max(1e-12))
        })
    }

    /// Whether the Newton step from this measurement shows that a nonlinear model had not converged: for some term, the
    /// step exceeded five noise standard deviations, or exceeded three and also changed the linear predictor by more
    /// than `MAX_POOLED_STEP`.
    pub fn has_moved_far(&self, from: &Measurement) -> bool {
        if self.family == Family::Linear {
            return false;
        }
        let (whitening, floor) = (&self.point.whitening, self.eigenvalue_floor(from.matrix_noise));
        let inverse =
            whitening.sandwich(&self.information).map_eigenvalues(|value| 1.0 / value.max(floor));
        // As in the sandwich covariance, `bread` maps the whitened score to the change of the parameters.
        let bread = whitening.transpose().times(&inverse);
        let scales = self.curvature_scales();
        (0..self.term_count).any(|term| {
            let step = (self.point.parameters[term] - from.parameters[term]).abs();
            let noise = from.score_noise * dot(bread.row(term), bread.row(term)).sqrt();
            step > noise * if step * scales[term] > MAX_POOLED_STEP { 3.0 } else { 5.0 }
        })
    }
}

/// Lowers `prior` in the directions in which `observed` is smaller than noise explains. In a large matrix, [`shrink`]
/// would take most of a change in a single direction for noise.
fn with_clear_falls(observed: &Matrix, prior: &Matrix, noise: f64) -> Matrix {
    // The eigenvalues of the noise reach `noise * sqrt(2 size)`, and it pushes any beyond that edge further out.
    let edge = 1.1 * noise * (2.0 * observed.size() as f64).sqrt();
    let fall = |value: f64| if value < -edge { value - edge * edge / (4.0 * value) } else { 0.0 };
    prior.plus(1.0, &observed.plus(-1.0, prior).map_eigenvalues(fall))
}

/// James-Stein shrinkage: moves from `prior` towards `observed` by the share of their distance that noise does not
/// explain.
pub(super) fn shrink(observed: &Matrix, prior: &Matrix, noise: f64) -> Matrix {
    let difference = observed.plus(-1.0, prior);
    let explained =
        noise * noise * triangle::length(observed.size()) as f64 / difference.squared_norm();
    prior.plus((1.0 - explained).max(0.0), &difference)
}
