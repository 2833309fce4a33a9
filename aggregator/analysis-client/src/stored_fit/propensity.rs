//! Reads a stored logistic regression as the propensity model behind overlap weights.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tributary_analysis_rounds::derived::{Definition, Overlap};
use tributary_analysis_rounds::regression::Factor;
use tributary_job::query::Filter;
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
            "these coefficients were withheld: {}. Fit the model with fewer terms or a larger epsilon",
            needed.join(", ")
        );
        let coefficients = fit.terms.iter().map(|term| term.estimate.unwrap_or(0.0)).collect();
        Ok(Self {
            overlap: Overlap { model, coefficients },
            variables: fit.derived,
            filter: fit.filter,
        })
    }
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
