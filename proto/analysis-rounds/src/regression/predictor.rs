//! Evaluates the terms of a fitted model for a row, in the units and bases in which its coefficients are reported.

use super::design::{MAX_EXACT_TERMS, MAX_INTERACTION_ORDER, name_term};
use super::reader::Reader;
use super::spec::{Factor, Family, Regression};
use super::spline::{Cubic, reported_functions};
use crate::{AnalysisError, Context};

/// The right side of a model whose knots are all given.
#[derive(Debug, Clone)]
pub struct Predictor {
    inputs: Vec<Reader>,
    /// For each input, the functions of its spline's basis; empty for other inputs.
    splines: Vec<Vec<Cubic>>,
    /// The factors of each coefficient. The intercept has none.
    terms: Vec<Vec<Factor>>,
}

impl Predictor {
    /// Resolves a model against a context, which needs only the columns of the model's inputs.
    ///
    /// # Errors
    /// If the model is malformed or too large, lacks a knot, or does not suit the context.
    pub fn new(model: &Regression, context: &Context) -> Result<Self, AnalysisError> {
        let levels: usize = model.inputs.iter().map(|input| input.levels.len().max(1)).sum();
        if model.terms.len() > MAX_EXACT_TERMS
            || levels > 2 * MAX_INTERACTION_ORDER * MAX_EXACT_TERMS
        {
            return Err(AnalysisError(format!("a model has at most {MAX_EXACT_TERMS} terms")));
        }
        let (mut inputs, mut splines) = (Vec::new(), Vec::new());
        for input in &model.inputs {
            let reader = Reader::new(&input.quantity, &input.levels, context)?;
            splines.push(reported_functions(input, &reader, context)?);
            inputs.push(reader);
        }
        model.terms.iter().try_for_each(|term| name_term(model, term).map(drop))?;
        let has_intercept = model.intercept && model.response.family() != Family::Cox;
        let mut terms: Vec<Vec<Factor>> =
            has_intercept.then(Vec::new).into_iter().chain(model.terms.iter().cloned()).collect();
        if model.agency_effects {
            let (input, count) = (inputs.len(), context.agencies.len());
            terms.extend((1..count).map(|level| vec![Factor { input, level: Some(level) }]));
            inputs.push(Reader::for_agencies(count));
            splines.push(Vec::new());
        }
        Ok(Self { inputs, splines, terms })
    }

    /// Returns the factors of each coefficient, in the order of a fit's terms. The intercept has none, and the input of
    /// an agency's term follows the model's inputs.
    pub fn terms(&self) -> &[Vec<Factor>] {
        &self.terms
    }

    /// Returns the number of coefficients, including the intercept.
    pub fn term_count(&self) -> usize {
        self.terms.len()
    }

    /// Returns a factor's value in a row of the agency with this index, or `None` if the row's cell is unusable.
    pub fn factor(&self, factor: Factor, row: &[f64], agency: usize) -> Option<f64> {
        Some(self.factor_at(factor, self.inputs.get(factor.input)?.read(row, agency)?))
    }

    fn factor_at(&self, factor: Factor, input: f64) -> f64 {
        let Some(level) = factor.level else { return input };
        match self.splines[factor.input].get(level) {
            Some(function) => function.at(input),
            None => f64::from(input == level as f64),
        }
    }

    /// Returns the sum of the terms times their `coefficients`, or `None` if one of the row's inputs is unusable. All
    /// terms are evaluated in either case. Each input is read once, as the limit on powers and logarithms assumes.
    pub fn linear_predictor(
        &self,
        coefficients: &[f64],
        row: &[f64],
        agency: usize,
    ) -> Option<f64> {
        let inputs: Vec<_> = self.inputs.iter().map(|input| input.read(row, agency)).collect();
        let value = |factor: &Factor| {
            inputs[factor.input].map_or(f64::NAN, |input| self.factor_at(*factor, input))
        };
        let terms = self.terms.iter().map(|term| term.iter().map(value).product::<f64>());
        let sum: f64 = terms.zip(coefficients).map(|(term, coefficient)| term * coefficient).sum();
        sum.is_finite().then_some(sum)
    }
}
