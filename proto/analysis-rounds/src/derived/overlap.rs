//! Overlap weights (Li, Morgan and Zaslavsky, "Balancing Covariates via Propensity Score Weighting", JASA 2018): each
//! row is weighted by its probability of the treatment that it did not get.
//!
//! The propensity model is an earlier published result, and a weight is between 0 and 1 whatever its coefficients are.
//! An analysis therefore has the sensitivity that it has with any weight column of those bounds.

use serde::{Deserialize, Serialize};

use super::Value;
use crate::regression::{Predictor, Quantity, Reader, Regression, Response};
use crate::{AnalysisError, Context, Method};

/// A fitted logistic model of the treatment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Overlap {
    /// The model, with all its knots.
    pub model: Regression,
    /// Its coefficients, the intercept first.
    pub coefficients: Vec<f64>,
}

/// Computes the weights of rows.
#[derive(Debug, Clone)]
pub struct OverlapReader {
    treatment: Reader,
    predictor: Predictor,
    coefficients: Vec<f64>,
}

impl Overlap {
    /// Returns the treatment, which is 0 or 1.
    pub fn treatment(&self) -> &Quantity {
        self.model.response.quantities().0
    }

    /// Returns the columns of the treatment and the covariates.
    pub fn columns(&self) -> Vec<String> {
        self.model.columns()
    }

    /// Checks that the model is one from which weights can be computed.
    ///
    /// # Errors
    /// If it is not logistic, or has weights or agency effects.
    pub fn check_model(model: &Regression) -> Result<(), AnalysisError> {
        let problem = match model.response {
            Response::Logistic { .. } if model.agency_effects => {
                "must not have agency effects; use a column that names the site instead"
            }
            Response::Logistic { .. } if model.weight.is_some() => "must be fitted without weights",
            Response::Logistic { .. } => return Ok(()),
            _ => "must be a logistic regression of the treatment",
        };
        Err(AnalysisError(format!("the propensity model {problem}")))
    }

    /// Resolves the model against a context whose variables are [`Self::columns`].
    ///
    /// # Errors
    /// If the model is malformed, or does not suit the columns.
    pub fn reader(&self, context: &Context) -> Result<OverlapReader, AnalysisError> {
        Self::check_model(&self.model)?;
        let predictor = Predictor::new(&self.model, context)?;
        if self.coefficients.len() != predictor.term_count()
            || !self.coefficients.iter().all(|coefficient| coefficient.is_finite())
        {
            let problem = "the propensity model needs one finite coefficient for each term";
            return Err(AnalysisError(problem.to_owned()));
        }
        let treatment = Reader::new(self.treatment(), &[], context)?;
        Ok(OverlapReader { treatment, predictor, coefficients: self.coefficients.clone() })
    }
}

impl OverlapReader {
    /// Returns the weight of a row that is encoded as [`VariableKind`](crate::VariableKind) describes.
    pub fn weight(&self, row: &[f64]) -> Value {
        let treated = self.treatment.read(row, 0).filter(|value| *value == 0.0 || *value == 1.0);
        let log_odds = self.predictor.linear_predictor(&self.coefficients, row, 0);
        // The log odds of the treatment that the row did get. The limit keeps the weight positive, so that every
        // analysis uses the row.
        let own = (2.0 * treated.unwrap_or(1.0) - 1.0) * log_odds.unwrap_or(1.5);
        let weight = Value::from_number(1.0 / (1.0 + libm::exp(own.clamp(-100.0, 100.0))));
        let has_missing = row.iter().fold(false, |any, cell| any | cell.is_nan());
        match (treated.and(log_odds), has_missing) {
            (Some(_), _) => weight,
            (None, true) => Value::MISSING,
            (None, false) => Value::UNDEFINED,
        }
    }
}
