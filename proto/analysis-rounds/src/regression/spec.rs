//! The signed specification of a regression model: response, inputs and terms. It stores no display labels: they are
//! generated from the column names and transformations.

use serde::{Deserialize, Serialize};

use super::quantity::Quantity;
use super::spline::{FittedSpline, Spline};

/// The name of the column that holds overlap weights.
pub const OVERLAP_WEIGHT: &str = "overlap_weight";

/// A regression model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Regression {
    /// The family, with the columns of the formula's left side.
    pub response: Response,
    /// The numeric and categorical inputs from which the terms are built.
    pub inputs: Vec<Input>,
    /// The columns of the design matrix without the intercept. Each is the product of its factors.
    pub terms: Vec<Vec<Factor>>,
    /// Whether there is an intercept. A Cox model has a baseline hazard instead and ignores this field.
    pub intercept: bool,
    /// The column of sampling weights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<String>,
    /// Whether every agency but the first in the job's list gets an indicator term.
    pub agency_effects: bool,
    /// What a Cox model has beyond a time, an event and terms.
    #[serde(default, skip_serializing_if = "CoxOptions::is_unused")]
    pub cox: CoxOptions,
}

/// The options of a Cox model. Each needs manifest version 14.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CoxOptions {
    /// The time after which a row is at risk. Rows whose entry is not before their exit are left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entry: Option<Quantity>,
    /// Categorical variables. Each combination of their levels has a baseline hazard of its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strata: Vec<Input>,
    /// Whether the agency is a further stratifying variable.
    pub agency_strata: bool,
    /// Whether further rounds test that the hazards are proportional.
    pub ph_test: bool,
    /// Whether the time is the length of follow-up, so that a negative value means an entry after the exit.
    pub rejects_negative_times: bool,
    /// The number of other subgroups whose sums share the rounds' vectors, and so limit the bins of time. It is not part
    /// of the specification, since [`Subgroups`](crate::subgroups::Subgroups) derives it.
    #[serde(skip)]
    pub other_subgroups: usize,
}

/// A model's family and outcome columns.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Response {
    /// Least squares.
    Linear {
        /// Any number.
        outcome: Quantity,
    },
    /// The logit link.
    Logistic {
        /// A number between 0 and 1.
        outcome: Quantity,
    },
    /// The log link.
    Poisson {
        /// A number that is not negative.
        outcome: Quantity,
        /// The time or population at risk; its logarithm is the offset.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        exposure: Option<Quantity>,
    },
    /// Proportional hazards.
    Cox {
        /// The time of the event or of censoring.
        time: Quantity,
        /// 1 for an event and 0 for censoring.
        event: Quantity,
    },
}

/// A numeric or categorical variable on the formula's right side.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Input {
    /// The source column and its transformations.
    pub quantity: Quantity,
    /// The levels of a categorical input, beginning with the reference level; empty for a numeric input. Rows with
    /// other values are excluded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub levels: Vec<String>,
    /// The spline through which a numeric input enters the model. It needs manifest version 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spline: Option<Spline>,
}

/// A numeric input, the indicator of one level of a categorical input, or one column of a spline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Factor {
    /// The index in [`Regression::inputs`].
    pub input: usize,
    /// The index in [`Input::levels`], or among a spline's columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<usize>,
}

/// The family of a model, without its columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// See [`Response::Linear`].
    Linear,
    /// See [`Response::Logistic`].
    Logistic,
    /// See [`Response::Poisson`].
    Poisson,
    /// See [`Response::Cox`].
    Cox,
}

impl Family {
    /// Returns the name that commands and JSON use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Linear => "linear",
            Self::Logistic => "logistic",
            Self::Poisson => "poisson",
            Self::Cox => "cox",
        }
    }
}

impl Response {
    /// Returns the family.
    pub fn family(&self) -> Family {
        match self {
            Self::Linear { .. } => Family::Linear,
            Self::Logistic { .. } => Family::Logistic,
            Self::Poisson { .. } => Family::Poisson,
            Self::Cox { .. } => Family::Cox,
        }
    }

    /// Returns `(event, time)` for a Cox model, `(outcome, exposure)` for a Poisson model, and otherwise
    /// `(outcome, None)`.
    pub fn quantities(&self) -> (&Quantity, Option<&Quantity>) {
        match self {
            Self::Linear { outcome } | Self::Logistic { outcome } => (outcome, None),
            Self::Poisson { outcome, exposure } => (outcome, exposure.as_ref()),
            Self::Cox { time, event } => (event, Some(time)),
        }
    }
}

impl Input {
    /// Returns the input's name in results: `age`, `log(pay)`, `ns(age)`.
    pub fn label(&self) -> String {
        let label = self.quantity.label();
        match &self.spline {
            Some(spline) => format!("{}({label})", spline.basis.name()),
            None => label,
        }
    }

    /// Returns the input as a formula writes it, with a spline's options.
    pub fn call(&self) -> String {
        let label = self.quantity.label();
        self.spline.as_ref().map_or_else(|| label.clone(), |spline| spline.call(&label))
    }
}

impl Regression {
    /// Returns the model with the knots at which it was fitted.
    pub fn with_knots(&self, splines: &[FittedSpline]) -> Self {
        let mut model = self.clone();
        for fitted in splines {
            if let Some(input) = model.inputs.get_mut(fitted.input) {
                input.spline = Some(fitted.spline.clone());
            }
        }
        model
    }

    /// Returns the model as a formula, with interactions written out.
    pub fn formula(&self) -> String {
        let label = |factor: &Factor| self.inputs.get(factor.input).map(Input::call);
        let mut parts: Vec<String> = Vec::new();
        for term in &self.terms {
            let part = term.iter().filter_map(label).collect::<Vec<_>>().join(":");
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        if parts.is_empty() {
            parts.push("1".to_owned());
        }
        let (outcome, second) = self.response.quantities();
        let mut left = outcome.label();
        let is_cox = self.response.family() == Family::Cox;
        match second.map(Quantity::label) {
            Some(time) if is_cox => {
                let entry = self.cox.entry.as_ref().map(|entry| entry.label() + ", ");
                left = format!("Surv({}{time}, {left})", entry.unwrap_or_default());
            }
            Some(exposure) => parts.push(format!("offset(log({exposure}))")),
            None => {}
        }
        parts.extend(self.cox.strata.iter().map(|input| format!("strata({})", input.label())));
        let suffix = if self.intercept || is_cox { "" } else { " - 1" };
        format!("{left} ~ {}{suffix}", parts.join(" + "))
    }
}
