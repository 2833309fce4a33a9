//! One metric of a model card. This module does not know which metrics a model has.

use serde::{Deserialize, Serialize};
use tributary_job::evaluation::Interval;

/// One metric with its confidence intervals.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Figure {
    /// The metric's name. Classifiers: `accuracy`, `log_loss`, `auc`, `calibration_error`. Language models: `accuracy`,
    /// `bits_per_token`, `perplexity`, `exact_match`. Time-to-event models: `log_loss`, `concordance`.
    /// Models that predict the features of an unlabelled table: `mean_squared_error` or their own `loss`, that name
    /// followed by `_of_a_constant`, and their own metrics.
    /// Numeric labels: `mean_squared_error`, `r_squared`, `mean_absolute_error`. Count labels: `explained_deviance`,
    /// `mean_poisson_deviance`, `mean_absolute_error`.
    pub name: String,
    /// The metric's unit.
    pub unit: String,
    /// The estimate with its pointwise 95 % interval.
    pub interval: Interval,
    /// The estimate with an interval that holds simultaneously for all evaluations, and so remains valid after
    /// selection.
    pub among_all: Interval,
    /// The method used to compute the interval.
    pub method: String,
}

/// Builds a metric from its pointwise and simultaneous intervals.
pub(super) fn figure(
    name: &str,
    unit: &str,
    method: &str,
    (interval, among_all): (Interval, Interval),
) -> Figure {
    Figure { name: name.into(), unit: unit.into(), interval, among_all, method: method.into() }
}
