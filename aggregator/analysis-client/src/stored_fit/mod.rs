//! A fitted regression as `regress --format json` prints it, and what follows from its coefficients and covariance alone:
//! contrasts, joint tests and curves. None of these reads a record or spends privacy budget.
//!
//! The stored covariance is the one behind the printed intervals, so it includes the noise and the allowances for
//! clipping.

pub(crate) mod against_largest;
#[cfg(test)]
mod agreement_tests;
mod command;
mod comparison;
mod contrast;
mod curve;
mod hypothesis;
pub(crate) mod propensity;
pub(crate) mod splines;
#[cfg(test)]
mod tests;
mod wald;

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_analysis_rounds::linear_algebra::{Matrix, dot};
use tributary_analysis_rounds::regression::{Fit, Predictor, Regression, Reliability};
use tributary_analysis_rounds::{Context, Methods, Variable, VariableKind};
use tributary_job::query::Filter;

pub use self::command::ContrastArgs;
use crate::Variables;
use crate::estimates::{Estimate, describe_withheld};

/// The fields of a regression's JSON from which further results are computed. Other fields are ignored.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct StoredFit {
    pub formula: String,
    /// Such as "odds ratio"; `None` for a linear model.
    pub ratio_name: Option<String>,
    /// The coefficients, beginning with the intercept if there is one.
    pub terms: Vec<StoredTerm>,
    /// The entries of withheld terms are `None`.
    pub covariance: Vec<Vec<Option<f64>>>,
    /// `None` without noise, and in the results of releases before 0.6.0.
    unjudged: Option<Unjudged>,
    /// The model with all of its knots; `None` in the results of release 0.4.0.
    pub model: Option<Regression>,
    #[serde(default)]
    pub columns: Vec<StoredColumn>,
    /// The derived variables among the columns, and those that they use.
    #[serde(flatten)]
    variables: Variables,
    /// The condition of `--where`, if there was one.
    filter: Option<Filter>,
    #[serde(default)]
    splines: Vec<StoredSpline>,
    #[serde(default)]
    pub agencies: Vec<String>,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    notes: Vec<String>,
}

/// All coefficients of a noisy fit, including unreliable ones, with what decides which of their combinations may be shown.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Unjudged {
    values: Vec<f64>,
    covariance: Matrix,
    reliability: Reliability,
}

/// One coefficient.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct StoredTerm {
    pub term: String,
    /// `None` if the term is withheld.
    pub estimate: Option<f64>,
    pub bias: Option<String>,
}

/// A column that the model reads, with its public bounds or values.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum StoredColumn {
    Number { name: String, min: f64, max: f64 },
    Category { name: String, values: Vec<String> },
}

/// Where the records of a spline's input are.
#[derive(Debug, Clone, Deserialize)]
struct StoredSpline {
    /// The label of the input.
    term: String,
    /// The 1st, 50th and 99th percentile.
    percentiles: [f64; 3],
}

impl Unjudged {
    /// Returns `None` for a fit without noise, and for one with an infinite number, which JSON cannot hold.
    pub fn from_fit(fit: &Fit) -> Option<Self> {
        let values = fit.terms.iter().map(|term| term.value).collect();
        let (covariance, reliability) = (fit.covariance.clone(), fit.reliability.clone()?);
        serde_json::from_value(serde_json::json!(Self { values, covariance, reliability })).ok()
    }

    fn has_size(&self, size: usize) -> bool {
        self.values.len() == size
            && self.covariance.size() == size
            && self.reliability.has_size(size)
    }
}

impl StoredColumn {
    pub fn from_variable(Variable { name, kind }: Variable) -> Self {
        match kind {
            VariableKind::Number { min, max } => Self::Number { name, min, max },
            VariableKind::Category { values } => Self::Category { name, values },
        }
    }

    pub fn to_variable(&self) -> Variable {
        match self.clone() {
            Self::Number { name, min, max } => {
                Variable { name, kind: VariableKind::Number { min, max } }
            }
            Self::Category { name, values } => {
                Variable { name, kind: VariableKind::Category { values } }
            }
        }
    }

    pub fn name(&self) -> &str {
        let (Self::Number { name, .. } | Self::Category { name, .. }) = self;
        name
    }
}

impl StoredFit {
    /// Reads a file with one fit.
    pub fn read(path: &Path) -> Result<Self> {
        Self::read_group(path, None)
    }

    /// Reads a file with one fit, or the fit of one `group` from a file of subgroups.
    fn read_group(path: &Path, group: Option<&str>) -> Result<Self> {
        let read = || -> Result<Self> {
            let json = serde_json::from_slice(&std::fs::read(path)?)
                .context("the file is not JSON; write it with `tributary regress --format json`")?;
            Self::from_json(&select_group(json, group)?)
        };
        read().with_context(|| format!("cannot use the fit in {}", path.display()))
    }

    /// Takes the fit from the JSON of a regression.
    pub fn from_json(json: &Value) -> Result<Self> {
        ensure!(
            json.get("terms").is_some() && json.get("covariance").is_some(),
            "this is not a fitted regression; write one with `tributary regress --format json`, without --plan"
        );
        let fit = Self::deserialize(json).context("the fit is damaged")?;
        let size = fit.terms.len();
        ensure!(
            fit.covariance.len() == size
                && fit.covariance.iter().all(|row| row.len() == size)
                && fit.unjudged.as_ref().is_none_or(|own| own.has_size(size)),
            "the fit is damaged: its covariance does not match its terms"
        );
        Ok(fit)
    }

    /// Returns the model.
    pub fn model(&self) -> Result<&Regression> {
        self.model.as_ref().context(
            "this fit was stored by release 0.4.0 or earlier, and has only the names of its terms. Print it again, which \
             is free: `tributary regress --job ID --format json`",
        )
    }

    /// Returns the model's terms as functions of a row, which has a cell for each of `columns`.
    fn predictor(&self) -> Result<Predictor> {
        let context = Context {
            variables: self.columns.iter().map(StoredColumn::to_variable).collect(),
            agencies: self.agencies.clone(),
            records_per_person: None,
            is_exact: true,
            methods: Methods::Version14,
        };
        let predictor = Predictor::new(self.model()?, &context).context("the fit is damaged")?;
        ensure!(
            predictor.term_count() == self.terms.len(),
            "the fit is damaged: its model does not match its terms"
        );
        Ok(predictor)
    }

    fn is_ratio(&self) -> bool {
        self.ratio_name.is_some()
    }

    /// Returns what a contrast is called in a table's heading.
    fn contrast_name(&self) -> &str {
        self.ratio_name.as_deref().unwrap_or("difference")
    }

    /// Estimates a linear combination of the coefficients, which has a weight for each term.
    pub fn combine(&self, name: String, weights: &[f64]) -> Estimate {
        let rows = [weights.to_vec()];
        let result = self.withheld(&rows).map_or(Ok(()), Err).and_then(|()| {
            let (value, variance) = (self.value(weights), self.covariance_of(weights, weights));
            let is_valid = value.is_finite() && (0.0..f64::INFINITY).contains(&variance);
            is_valid.then(|| (value, variance.sqrt())).ok_or_else(|| wald::NO_COVARIANCE.to_owned())
        });
        Estimate { name, result, bias: self.bias(&rows) }
    }

    fn value(&self, weights: &[f64]) -> f64 {
        if let Some(unjudged) = &self.unjudged {
            return dot(weights, &unjudged.values);
        }
        let terms = self.terms.iter().zip(weights);
        terms.map(|(term, weight)| weight * term.estimate.unwrap_or(0.0)).sum()
    }

    /// Returns the covariance of two linear combinations; NaN if it needs an entry that is withheld.
    fn covariance_of(&self, left: &[f64], right: &[f64]) -> f64 {
        if let Some(unjudged) = &self.unjudged {
            return dot(left, &unjudged.covariance.apply(right));
        }
        let used = |weights: &[f64]| -> Vec<(usize, f64)> {
            weights.iter().copied().enumerate().filter(|(_, weight)| *weight != 0.0).collect()
        };
        let right = used(right);
        let row = |(a, weight): (usize, f64)| {
            let entry = |b: usize| self.covariance[a][b].unwrap_or(f64::NAN);
            weight * right.iter().map(|(b, other)| other * entry(*b)).sum::<f64>()
        };
        used(left).into_iter().map(row).sum()
    }

    /// Returns the terms that have a weight in one of the combinations.
    fn used_terms<'a>(&'a self, rows: &'a [Vec<f64>]) -> impl Iterator<Item = &'a StoredTerm> {
        let is_used = |(index, _): &(usize, &StoredTerm)| rows.iter().any(|row| row[*index] != 0.0);
        self.terms.iter().enumerate().filter(is_used).map(|(_, term)| term)
    }

    /// Returns why one of the combinations has no estimate. Without the unjudged coefficients, any that depends on a
    /// withheld term has none.
    fn withheld(&self, rows: &[Vec<f64>]) -> Option<String> {
        if let Some(Unjudged { reliability, .. }) = &self.unjudged {
            let judge =
                |row: &Vec<f64>| reliability.judge(row, self.covariance_of(row, row).sqrt());
            return rows.iter().find_map(judge).map(describe_withheld);
        }
        let withheld = self.used_terms(rows).filter(|term| term.estimate.is_none());
        let names: Vec<&str> = withheld.map(|term| term.term.as_str()).collect();
        (!names.is_empty()).then(|| format!("it depends on withheld terms: {}", names.join(", ")))
    }

    /// Returns a possible bias of a term on which the combinations depend.
    fn bias(&self, rows: &[Vec<f64>]) -> Option<String> {
        self.used_terms(rows).find_map(|term| term.bias.clone())
    }

    /// Returns the combination that selects one term.
    fn unit_weights(&self, term: usize) -> Vec<f64> {
        (0..self.terms.len()).map(|index| f64::from(index == term)).collect()
    }

    fn term_names(&self) -> String {
        self.terms.iter().map(|term| term.term.as_str()).collect::<Vec<_>>().join(", ")
    }
}

/// Returns the JSON of a plain fit as it is, and that of subgroups with the fields of the chosen group.
fn select_group(mut json: Value, group: Option<&str>) -> Result<Value> {
    let groups =
        json.get("groups").and_then(Value::as_array).filter(|_| json["analysis"] == "subgroups");
    let Some(groups) = groups.filter(|_| json.get("covariance").is_none()) else {
        ensure!(group.is_none(), "it has no subgroups; leave out --group");
        return Ok(json);
    };
    let Some(chosen) = groups.iter().find(|own| group.is_some() && own["group"].as_str() == group)
    else {
        let names: Vec<&str> = groups.iter().filter_map(|own| own["group"].as_str()).collect();
        bail!("it has a fit for each subgroup; choose one with --group: {}", names.join("; "));
    };
    if let Some(error) = chosen["error"].as_str() {
        bail!("this subgroup has no fit: {error}");
    }
    let own = chosen.as_object().cloned().unwrap_or_default();
    json.as_object_mut().into_iter().for_each(|fields| fields.extend(own.clone()));
    Ok(json)
}
