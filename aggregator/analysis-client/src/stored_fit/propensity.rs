//! Reads a stored logistic regression as the propensity model behind overlap weights.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tributary_analysis_rounds::derived::{Definition, Overlap};
use tributary_analysis_rounds::regression::Factor;

use super::StoredFit;

/// The model of `--overlap`.
pub(crate) struct Propensity {
    pub overlap: Overlap,
    /// The derived variables with which it was fitted.
    pub variables: Vec<Definition>,
    /// Remarks on how the weights differ from those of the fit.
    pub notes: Vec<String>,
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
        let (mut rare_levels, mut others) = (Vec::new(), Vec::new());
        for (term, factors) in fit.terms.iter().zip(fit.predictor()?.terms()) {
            // A coefficient of 0 merges a level with its reference. For any other term it would shift all probabilities.
            let is_indicator = !factors.is_empty() && factors.iter().all(is_level);
            let withheld = if is_indicator { &mut rare_levels } else { &mut others };
            withheld.extend(term.estimate.is_none().then_some(term.term.as_str()));
        }
        ensure!(
            others.is_empty(),
            "these coefficients were withheld: {}. Fit the model with fewer terms or a larger epsilon",
            others.join(", ")
        );
        let note = (!rare_levels.is_empty()).then(|| {
            format!(
                "The propensity model withheld {}. The weights treat such rows like those of the reference level, and \
                 do not balance them.",
                rare_levels.join(", ")
            )
        });
        let coefficients = fit.terms.iter().map(|term| term.estimate.unwrap_or(0.0)).collect();
        Ok(Self {
            overlap: Overlap { model, coefficients },
            variables: fit.derived,
            notes: note.into_iter().collect(),
        })
    }
}
