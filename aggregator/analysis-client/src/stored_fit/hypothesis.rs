//! Turns the text of a joint test, such as `stage`, `age:sex` or `nonlinear(age)`, into linear combinations of a fit's
//! coefficients.

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::regression::{Factor, Input, Regression};

use super::StoredFit;
use super::comparison::AGENCY;
use super::wald::Test;
use crate::expression::text::{is_name, split, unquote};

impl StoredFit {
    /// Tests the terms that a text names. Several parts are joined by `+`.
    pub(super) fn test_named(&self, text: &str) -> Result<Test> {
        let parts = split(text, "+").into_iter().map(|part| self.hypothesis(part));
        let rows = match self.hypothesis(text.trim()) {
            // A level's name may contain a plus sign.
            Ok(rows) => rows,
            Err(_) => parts.collect::<Result<Vec<_>>>()?.concat(),
        };
        Ok(self.test(text.trim().to_owned(), &rows))
    }

    /// Tests each column, each spline's nonlinearity and each interaction.
    pub(super) fn test_all(&self) -> Result<Vec<Test>> {
        let (model, predictor) = (self.model()?, self.predictor()?);
        let column = |factor: &Factor| {
            model.inputs.get(factor.input).map_or(AGENCY, |input| &input.quantity.column)
        };
        let mut effects: Vec<Vec<&str>> = Vec::new();
        let singles = predictor.terms().iter().flatten().map(|factor| vec![column(factor)]);
        let products = predictor.terms().iter().filter(|term| term.len() > 1);
        for effect in singles.chain(products.map(|term| term.iter().map(column).collect())) {
            if !effects.contains(&effect) {
                effects.push(effect);
            }
        }
        let mut tests = Vec::new();
        for effect in effects {
            tests.push(self.test(effect.join(":"), &self.terms_with(model, &effect)?));
            let is_own = |input: &Input| effect == [input.quantity.column.as_str()];
            for (index, _) in model.inputs.iter().enumerate().filter(|(_, input)| is_own(input)) {
                tests.extend(self.test_nonlinearity(index)?);
            }
        }
        Ok(tests)
    }

    /// Tests whether the spline that is this input is a straight line; `None` if the input can only be one.
    pub(super) fn test_nonlinearity(&self, input: usize) -> Result<Option<Test>> {
        let rows = self.bends(input)?;
        let name = format!("nonlinear({})", self.model()?.inputs[input].quantity.label());
        Ok((!rows.is_empty()).then(|| self.test(name, &rows)))
    }

    fn hypothesis(&self, text: &str) -> Result<Vec<Vec<f64>>> {
        let term = self.terms.iter().position(|term| term.term == unquote(text));
        if let (None, Some(term)) = (&self.model, term) {
            return Ok(vec![self.unit_weights(term)]);
        }
        let model = self.model()?;
        if let Some(name) = text.strip_prefix("nonlinear(").and_then(|rest| rest.strip_suffix(')'))
        {
            let inputs = model.inputs.iter().enumerate().filter(|(_, input)| denotes(name, input));
            let rows =
                inputs.map(|(index, _)| self.bends(index)).collect::<Result<Vec<_>>>()?.concat();
            ensure!(
                !rows.is_empty(),
                "{text}: the model has no spline of {name} with more than one term; fit one, as in ns({name}, df=3)"
            );
            return Ok(rows);
        }
        let rows = self.terms_with(model, &split(text, ":"))?;
        match term {
            _ if !rows.is_empty() => Ok(rows),
            Some(term) => Ok(vec![self.unit_weights(term)]),
            None => bail!(
                "{text:?} is not a column, an interaction or a term of the model; its terms are: {}",
                self.term_names()
            ),
        }
    }

    /// Selects each term that has a factor for every one of the names, including interactions with further factors and
    /// the variables that are derived from a named column.
    fn terms_with(&self, model: &Regression, names: &[&str]) -> Result<Vec<Vec<f64>>> {
        let is_named = |factor: &Factor, name: &str| match model.inputs.get(factor.input) {
            Some(input) => {
                let sources = self.variables.sources_of(&input.quantity.column);
                denotes(name, input) || sources.iter().any(|source| is_name(name, source))
            }
            None => is_name(name, AGENCY),
        };
        let has_all = |term: &[Factor]| {
            term.len() >= names.len()
                && names.iter().all(|name| term.iter().any(|factor| is_named(factor, name)))
        };
        let predictor = self.predictor()?;
        let terms = predictor.terms().iter().enumerate().filter(|(_, term)| has_all(term));
        Ok(terms.map(|(index, _)| self.unit_weights(index)).collect())
    }

    /// Returns the combinations that are 0 if an input's spline is a straight line, also within each interaction.
    fn bends(&self, input: usize) -> Result<Vec<Vec<f64>>> {
        let predictor = self.predictor()?;
        let spline = self.model()?.inputs[input].spline.as_ref();
        let bends = spline.and_then(|spline| spline.bends()).unwrap_or_default();
        // Each term's column of the spline, and its other factors.
        let divide = |term: &Vec<Factor>| {
            let column = term.iter().find(|factor| factor.input == input)?.level?;
            let others: Vec<Factor> =
                term.iter().copied().filter(|other| other.input != input).collect();
            Some((column, others))
        };
        let terms: Vec<Option<(usize, Vec<Factor>)>> =
            predictor.terms().iter().map(divide).collect();
        let mut rows = Vec::new();
        for (_, others) in terms.iter().flatten().filter(|(column, _)| *column == 0) {
            for bend in &bends {
                let weight = |term: &Option<(usize, Vec<Factor>)>| match term {
                    Some((column, own)) if own == others => bend[*column],
                    _ => 0.0,
                };
                rows.push(terms.iter().map(weight).collect());
            }
        }
        Ok(rows)
    }
}

/// Whether a name is an input's column, its quantity or its label, such as `pay`, `log(pay)` or `ns(log(pay))`.
fn denotes(name: &str, input: &Input) -> bool {
    [input.quantity.column.clone(), input.quantity.label(), input.label()]
        .iter()
        .any(|own| is_name(name, own))
}
