//! Decides whether a linear combination of a noisy fit's coefficients may be shown. A coefficient, a contrast, a point
//! of a curve and a restriction of a joint test are all such combinations.
//!
//! Every quantity is a linear or quadratic form of the combination's weights. The verdict on an effect therefore does
//! not depend on the reference levels, the centring or the spline basis in which the model is written.

use serde::{Deserialize, Serialize};

use crate::linear_algebra::{Matrix, dot};

/// A combination is withheld if the noise in its Fisher information exceeds this fraction of that information.
const MAX_RELATIVE_NOISE: f64 = 0.25;

/// A combination is withheld if more than this share of its information is noise in the means of a Cox model's risk
/// sets, as for a term that is constant within strata.
const MAX_SPURIOUS_SHARE: f64 = 0.3;

/// A combination is withheld if its estimate from the later half of the pooled rounds differs from the estimate from
/// all of them by more than this many standard errors.
const MAX_DRIFT: f64 = 4.5;

/// A combination is withheld if the final Newton step changes its contribution to the linear predictor by more than
/// this. If it perfectly separates the outcomes, every step changes that contribution by about 1.
const MAX_FINAL_STEP: f64 = 0.5;

/// Why a combination has no trustworthy estimate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withheld {
    /// The noise in its Fisher information is large in relation to that information.
    NoiseDominates,
    /// The estimate was still moving in the last rounds.
    NotConverged,
}

/// What the verdicts need. Vectors and matrices have an entry for each coefficient. Stored fits contain this type.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reliability {
    /// The inverse of the mean information of a privacy unit.
    pub(super) inverse_information: Matrix,
    /// The covariance that noise with a variance of 1 in the whitened score would cause.
    pub(super) noise_response: Matrix,
    /// The standard deviations of the noise in the whitened information and score.
    pub(super) information_noise: f64,
    pub(super) score_noise: f64,
    /// The whitened information that is only noise in the means of the risk sets.
    pub(super) spurious_information: f64,
    /// The squared change of the coefficients that changes the linear predictor of the records that inform them by 1.
    /// It is `None` for least squares, whose information does not depend on the coefficients.
    pub(super) curvature: Option<Matrix>,
    /// The estimates from the later half of the pooled rounds, minus those from all of them.
    pub(super) drift: Vec<f64>,
    pub(super) final_step: Vec<f64>,
    /// The mean outer product of the distances between the pooled rounds' coefficients and the estimates.
    pub(super) scatter: Matrix,
}

impl Reliability {
    /// Returns why the combination with these weights and this standard error must not be shown, or `None` if it may be.
    /// There must be a weight for each coefficient.
    pub fn judge(&self, weights: &[f64], standard_error: f64) -> Option<Withheld> {
        if weights.iter().all(|weight| *weight == 0.0) {
            return None;
        }
        let form = |matrix: &Matrix| dot(weights, &matrix.apply(weights));
        // The scale converts a change in the combination to a change in the linear predictor.
        let scale = self.curvature.as_ref().map_or(0.0, |matrix| 1.0 / form(matrix).sqrt());
        let noise_error = self.score_noise * form(&self.noise_response).sqrt();
        let information = form(&self.inverse_information) / form(&self.noise_response);
        // Noise can move a rare level's coefficient to a point where its Fisher information is overestimated by the
        // factor `inflation`.
        let inflation = libm::exp(scale * noise_error);
        let is_informed = inflation * self.information_noise < MAX_RELATIVE_NOISE * information
            && self.spurious_information <= MAX_SPURIOUS_SHARE * information;
        if !is_informed {
            return Some(Withheld::NoiseDominates);
        }
        // The step must be short enough to be explained by noise, or at most a tenth of a standard error. The error of a
        // Newton step is about half its square, and must stay below half a standard error. The same error arises in
        // each pooled round that was far from the estimate.
        let final_step = scale * dot(weights, &self.final_step).abs();
        let has_converged = dot(weights, &self.drift).abs() < MAX_DRIFT * standard_error
            && final_step <= scale * (MAX_DRIFT * noise_error).max(0.1 * standard_error)
            && final_step < MAX_FINAL_STEP
            && final_step * final_step <= scale * standard_error
            && scale * form(&self.scatter) / 2.0 <= standard_error;
        (!has_converged).then_some(Withheld::NotConverged)
    }

    /// Whether every vector and matrix suits a fit with this many coefficients.
    pub fn has_size(&self, size: usize) -> bool {
        let matrices = [&self.inverse_information, &self.noise_response, &self.scatter];
        matrices.into_iter().chain(&self.curvature).all(|matrix| matrix.size() == size)
            && self.drift.len() == size
            && self.final_step.len() == size
    }

    /// Makes noise dominate every combination that contains a coefficient.
    pub(super) fn exclude(&mut self, term: usize) {
        self.noise_response[(term, term)] *= 1e30;
    }

    /// Converts to the coefficients that the first `size` rows of `map` combine from the present ones.
    pub(super) fn mapped(&self, map: &Matrix, size: usize) -> Self {
        let vector = |vector: &[f64]| map.apply(vector)[..size].to_vec();
        let matrix = |matrix: &Matrix| {
            let whole = map.sandwich(matrix);
            Matrix::from_fn(size, |a, b| whole[(a, b)])
        };
        Self {
            inverse_information: matrix(&self.inverse_information),
            noise_response: matrix(&self.noise_response),
            curvature: self.curvature.as_ref().map(matrix),
            drift: vector(&self.drift),
            final_step: vector(&self.final_step),
            scatter: matrix(&self.scatter),
            ..*self
        }
    }
}
