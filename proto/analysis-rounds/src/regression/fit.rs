//! The result of a regression, in the columns' original, unstandardised units.

use super::design::Design;
use super::reliability::{Reliability, Withheld};
use super::spline::FittedSpline;
use crate::linear_algebra::{Matrix, dot};

/// Estimates with their covariance, which includes both sampling error and privacy noise.
#[derive(Debug, Clone, PartialEq)]
pub struct Fit {
    /// The terms, beginning with the intercept if there is one.
    pub terms: Vec<Estimate>,
    /// The sandwich covariance, in the order of `terms`.
    pub covariance: Matrix,
    /// What decides whether a combination of the terms may be shown; `None` without noise, where all may be.
    pub reliability: Option<Reliability>,
    /// For each input of a noisy fit, its most frequent level if it is categorical.
    pub largest_levels: Vec<Option<usize>>,
    /// How much data the model used.
    pub counts: Counts,
    /// Whether the clip norm was raised considerably, which widens the confidence intervals, to
    /// allow for outliers that the noise may hide.
    pub has_long_tail: bool,
    /// Whether the bins of follow-up time of a Cox model are so coarse that they may bias a coefficient.
    pub has_coarse_times: bool,
    /// The knots of each spline.
    pub splines: Vec<FittedSpline>,
    /// The strata of a stratified Cox model, in the order of [`CoxOptions::stratum_names`](super::CoxOptions::stratum_names).
    pub strata: Vec<Stratum>,
    /// The test of proportional hazards, if the model asks for it.
    pub ph_test: Option<ScoreTest>,
}

/// The size of one stratum of a Cox model.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Stratum {
    /// The number of usable rows; `None` if the sums are noisy.
    pub records: Option<f64>,
    /// The number of events. With noise, they are weighted by the sampling weights, scaled to a mean of 1.
    pub events: f64,
    /// The weight of the stratum's events in the fit. It is below 1 where they are few in relation to the noise.
    pub weight: f64,
}

/// The score for adding each term's product with a function of time to a Cox model, and its covariance if the hazards are
/// proportional. The terms' scales, and the basis of a spline's columns, are arbitrary.
#[derive(Debug, Clone, PartialEq)]
pub struct ScoreTest {
    pub(super) score: Vec<f64>,
    pub(super) covariance: Matrix,
    /// Whether the covariance comes from the units' scores, and not from the model's information.
    pub is_robust: bool,
}

impl ScoreTest {
    /// Returns the statistic of the terms with these indices, which has a chi-square distribution with one degree of
    /// freedom for each. Returns `None` if their scores have no variance, as when all events are at one time.
    pub fn statistic(&self, terms: &[usize]) -> Option<f64> {
        let score = terms.iter().map(|term| self.score.get(*term).copied());
        let score: Vec<f64> = score.collect::<Option<_>>()?;
        let covariance = Matrix::from_fn(terms.len(), |a, b| self.covariance[(terms[a], terms[b])]);
        let whitened = covariance.cholesky(1e-10).ok()?.invert_lower().apply(&score);
        Some(dot(&whitened, &whitened)).filter(|value| value.is_finite() && !terms.is_empty())
    }
}

/// One coefficient, on the scale of the linear predictor.
#[derive(Debug, Clone, PartialEq)]
pub struct Estimate {
    /// The term's name.
    pub name: String,
    /// The estimated coefficient.
    pub value: f64,
    /// Why the value and its covariances must not be shown, or `None` if they may be.
    pub withheld: Option<Withheld>,
    /// Why the limit on a privacy unit's contribution may have biased the value, or `None` if there is no sign of that.
    pub bias: Option<Bias>,
}

/// Why a term's estimate may be biased.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bias {
    /// Outliers were found and clipped. The covariance includes a rough estimate of their effect.
    Outliers,
    /// The outcome's bounds admit outliers that are too few to be found, but large enough to dominate the estimate.
    WideBounds,
    /// Like [`Self::WideBounds`], for the bounds of the sampling weights.
    WideWeights,
    /// A term has a long tail whose rows got less weight, which matters unless its effect is linear throughout. The
    /// covariance includes a rough estimate of the difference.
    ExtremeValues,
    /// The term has a rare or skewed numeric input, which the computations before manifest version 14 clip unchecked.
    Unchecked,
}

/// Counts of the data that a model used. They are noisy unless the sums are exact.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Counts {
    /// The number of privacy units with at least one usable row.
    pub units: f64,
    /// The number of usable rows. `None` if the sums are noisy and the privacy unit is a person.
    pub records: Option<f64>,
    /// The number of excluded rows. With noisy sums and person-level privacy, the number of persons without a usable
    /// row.
    pub left_out: f64,
    /// The number of events in a Cox model, or the count of the rarer outcome in a logistic model.
    pub events: Option<f64>,
}

/// The expected standard errors of one term, forecast from assumptions without reading any data.
#[derive(Debug, Clone, PartialEq)]
pub struct Precision {
    /// The term's name.
    pub name: String,
    /// The standard error without noise.
    pub sampling_error: f64,
    /// The standard deviation of the estimate that is due to the privacy noise alone.
    pub noise_error: f64,
}

impl Fit {
    /// Creates a fit from the leading `values`, which are the coefficients. The remaining values (in a Cox model)
    /// belong to the baseline hazard.
    pub(super) fn new(
        design: &Design,
        values: &[f64],
        covariance: &Matrix,
        counts: Counts,
    ) -> Self {
        let estimate = |(name, value): (String, &f64)| Estimate {
            name,
            value: *value,
            withheld: None,
            bias: None,
        };
        let terms: Vec<Estimate> =
            design.result_names().into_iter().zip(values).map(estimate).collect();
        let covariance = Matrix::from_fn(terms.len(), |a, b| covariance[(a, b)]);
        Self {
            terms,
            covariance,
            reliability: None,
            largest_levels: Vec::new(),
            counts,
            has_long_tail: false,
            has_coarse_times: false,
            splines: Vec::new(),
            strata: Vec::new(),
            ph_test: None,
        }
    }

    /// Marks the terms whose own coefficients must be withheld.
    pub(super) fn judge_terms(&mut self) {
        let Some(reliability) = &self.reliability else { return };
        let identity = Matrix::diagonal(self.terms.len(), 1.0);
        for (index, term) in self.terms.iter_mut().enumerate() {
            let standard_error = self.covariance[(index, index)].sqrt();
            term.withheld = reliability.judge(identity.row(index), standard_error);
        }
    }
}
