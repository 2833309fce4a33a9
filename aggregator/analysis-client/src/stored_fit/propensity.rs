//! Reads a stored logistic regression as the propensity model behind overlap weights.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::{Definition, Overlap};
use tributary_analysis_rounds::regression::{Factor, Regression};
use tributary_job::query::{Filter, QuerySpec};
use tributary_value::terminal::printable;

use super::StoredFit;

/// The model of `--overlap`.
pub(crate) struct Propensity {
    pub overlap: Overlap,
    /// The derived variables with which it was fitted.
    pub variables: Vec<Definition>,
    /// The condition that selected its rows.
    pub filter: Option<Filter>,
}

impl Propensity {
    pub fn read(path: &Path) -> Result<Self> {
        let fit = StoredFit::read(path)?;
        Self::from_fit(fit)
            .with_context(|| format!("cannot compute overlap weights from {}", path.display()))
    }

    fn from_fit(fit: StoredFit) -> Result<Self> {
        let model = fit.model()?.clone();
        Overlap::check_model(&model)?;
        let is_level = |factor: &Factor| {
            model.inputs.get(factor.input).is_some_and(|input| !input.levels.is_empty())
        };
        let predictor = fit.predictor()?;
        // A coefficient of 0 merges a level with its reference. For any other term it would shift all probabilities.
        let needed = fit.terms.iter().zip(predictor.terms()).filter(|(term, factors)| {
            term.estimate.is_none() && (factors.is_empty() || !factors.iter().all(is_level))
        });
        let needed: Vec<&str> = needed.map(|(term, _)| term.term.as_str()).collect();
        ensure!(
            needed.is_empty(),
            "these coefficients were withheld: {}. Fit the model with frequent reference levels, fewer terms or a larger epsilon",
            needed.join(", ")
        );
        let coefficients = fit.terms.iter().map(|term| term.estimate.unwrap_or(0.0)).collect();
        Ok(Self {
            overlap: Overlap { model, coefficients },
            variables: fit.variables.definitions,
            filter: fit.filter,
        })
    }
}

/// Returns a warning about subgroups within which overlap weights need not balance the covariates. The weights balance
/// the propensity model's terms, so a covariate is balanced in a subgroup only if the model has their product.
pub(crate) fn warn_about_subgroups(query: &QuerySpec) -> Option<String> {
    let (overlap, analysis) = (query.derived.overlap.as_ref()?, query.analysis.as_ref()?);
    let groups = match analysis {
        Analysis::Subgroups(subgroups) => &subgroups.by,
        Analysis::Survival(survival) => &survival.groups,
        Analysis::Rates(rates) => &rates.groups,
        _ => return None,
    };
    let model = &overlap.model;
    let mut subgroups = groups.iter().filter(|group| group.column != overlap.treatment().column);
    subgroups.find_map(|group| {
        let is_other = |factor: &Factor| {
            model
                .inputs
                .get(factor.input)
                .is_some_and(|input| input.quantity.column != group.column)
        };
        let (terms, products): (Vec<_>, Vec<_>) =
            model.terms.iter().cloned().partition(|term| term.iter().all(is_other));
        let has_product = |term: &Vec<Factor>| {
            products.iter().any(|product| term.iter().all(|factor| product.contains(factor)))
        };
        let is_balanced = terms.iter().all(has_product);
        let (label, formula) = (group.label(), Regression { terms, ..model.clone() }.formula());
        let (treatment, covariates) = formula.split_once(" ~ ").filter(|_| !is_balanced)?;
        let factor = if group.numbers.len() > 2 { format!("C({label})") } else { label.clone() };
        Some(printable(&format!(
            "The overlap weights need not balance the treatments within the subgroups of \
             {label}, whose comparisons may therefore be confounded. Fit the propensity model \
             as {treatment} ~ ({covariates}) * {factor}"
        )))
    })
}

/// Returns a warning about the levels whose coefficients were withheld, and are therefore 0.
pub(crate) fn warn_about_withheld_levels(
    Overlap { model, coefficients }: &Overlap,
) -> Option<String> {
    let level = |factor: &Factor| {
        let input = model.inputs.get(factor.input)?;
        Some(format!("{}={}", input.label(), input.levels.get(factor.level?)?))
    };
    let terms = model.terms.iter().zip(coefficients.iter().skip(usize::from(model.intercept)));
    let withheld = terms.filter(|(_, coefficient)| **coefficient == 0.0);
    let names = withheld.filter_map(|(term, _)| term.iter().map(level).collect::<Option<Vec<_>>>());
    let names: Vec<String> = names.map(|factors| printable(&factors.join(":"))).collect();
    (!names.is_empty()).then(|| {
        format!(
            "The propensity model has no coefficient for {}. The weights treat such rows like those of the reference \
             level, and do not balance them.",
            names.join(", ")
        )
    })
}
