//! The design matrix of a model: checks the model against the job's `Context` (its columns and agencies, and whether
//! the job adds noise), and encodes one row at a time.

use super::cox::CoxDesign;
use super::quantity::Quantity;
use super::reader::Reader;
use super::spec::{Factor, Family, Regression};
use super::spline::SplineInput;
use crate::linear_algebra::Matrix;
use crate::weight_floor::WeightFloor;
use crate::{AnalysisError, Context, Methods};

/// Maximum number of terms of a model with noise, besides the intercept.
pub const MAX_NOISY_TERMS: usize = 60;

/// Maximum number of terms of a model without noise, besides the intercept.
pub const MAX_EXACT_TERMS: usize = 100;

/// Maximum number of factors in one interaction.
pub const MAX_INTERACTION_ORDER: usize = 4;

/// The name of the intercept in results.
pub const INTERCEPT: &str = "(Intercept)";

/// A validated regression model that encodes rows as design matrix rows. `names` has one name for each of `terms`.
#[derive(Debug, Clone)]
pub(super) struct Design {
    pub family: Family,
    /// The model's inputs, the agency if it has terms, and then the second and later columns of each spline.
    pub inputs: Vec<Reader>,
    pub splines: Vec<SplineInput>,
    pub terms: Vec<Vec<Factor>>,
    pub names: Vec<String>,
    pub outcome: Reader,
    /// The exposure of a Poisson model, or the follow-up time of a Cox model.
    pub duration: Option<Reader>,
    pub weight: Option<Reader>,
    weight_floor: WeightFloor,
    /// The weight up to which a noisy fit must not cap a row with typical terms; 0 until a round has measured it.
    pub kept_weight: f64,
    /// The largest weight that is frequent among the units with an event; infinite unless a round has measured it.
    pub event_weight: f64,
    pub cox: CoxDesign,
    /// Whether an intercept or a baseline hazard absorbs the terms' means.
    pub has_baseline: bool,
    pub records_per_person: Option<u32>,
    pub methods: Methods,
}

/// The outcome, duration and weight of a usable row. Duration and weight are 1 in a model without them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Observation {
    pub outcome: f64,
    pub duration: f64,
    pub weight: f64,
    /// The time after which the row is at risk, which is minus infinity in a model without entry times.
    pub entry: f64,
    pub stratum: usize,
}

/// The coordinates in which a model is fitted: term `j` is `(value - centres[j]) * factors[j]`.
#[derive(Debug, Clone)]
pub(super) struct Standardisation {
    pub centres: Vec<f64>,
    pub factors: Vec<f64>,
}

impl Design {
    pub fn new(model: &Regression, context: &Context) -> Result<Self, AnalysisError> {
        let fail = |problem: String| Err(AnalysisError(problem));
        let family = model.response.family();
        let has_baseline = model.intercept || family == Family::Cox;
        let agency_terms =
            if model.agency_effects { context.agencies.len().saturating_sub(1) } else { 0 };
        let count = model.terms.len() + agency_terms;
        let limit = if context.is_exact { MAX_EXACT_TERMS } else { MAX_NOISY_TERMS };
        let levels: usize = model.inputs.iter().map(|input| input.levels.len().max(1)).sum();
        if count > limit || levels > 2 * MAX_INTERACTION_ORDER * limit {
            return fail(format!(
                "the model has {count} terms; at most {MAX_NOISY_TERMS} are possible with noise and {MAX_EXACT_TERMS} \
                 without. Remove interactions, or categorical columns that have many levels"
            ));
        }
        if count == 0 && (family == Family::Cox || !model.intercept) {
            return fail("the model has no term to estimate; add one to the right of ~".to_owned());
        }
        if model.agency_effects && !has_baseline {
            return fail(
                "agency effects need an intercept; remove `- 1` from the formula".to_owned(),
            );
        }
        let inputs =
            model.inputs.iter().map(|input| Reader::new(&input.quantity, &input.levels, context));
        let mut inputs = inputs.collect::<Result<Vec<_>, _>>()?;
        let mut terms = model.terms.clone();
        let mut names =
            terms.iter().map(|term| name_term(model, term)).collect::<Result<Vec<_>, _>>()?;
        // Reject inputs that no term uses. The first round would release their moments, although the formula that a
        // data steward reads does not show them.
        let is_used = |input: usize| terms.iter().flatten().any(|factor| factor.input == input);
        if let Some((_, input)) =
            model.inputs.iter().enumerate().find(|(index, _)| !is_used(*index))
        {
            return fail(format!("no term uses the input {}; remove it", input.quantity.label()));
        }
        if model.agency_effects {
            for (level, agency) in context.agencies.iter().enumerate().skip(1) {
                terms.push(vec![Factor { input: inputs.len(), level: Some(level) }]);
                names.push(format!("agency={agency}"));
            }
            inputs.push(Reader::for_agencies(context.agencies.len()));
        }
        if let Some((_, name)) =
            names.iter().enumerate().find(|(index, name)| names[..*index].contains(name))
        {
            return fail(format!("the model has the term {name} twice; remove one"));
        }
        let number = |quantity: &Quantity| Reader::new(quantity, &[], context);
        let (outcome, duration) = model.response.quantities();
        let mut duration = duration.map(number).transpose()?;
        let cox = CoxDesign::new(model, context, duration.as_mut())?;
        let mut design = Self {
            family,
            inputs,
            splines: Vec::new(),
            terms,
            names,
            outcome: number(outcome)?,
            duration,
            cox,
            weight: model
                .weight
                .as_deref()
                .map(|column| number(&Quantity::from_column(column)))
                .transpose()?,
            kept_weight: 0.0,
            event_weight: f64::INFINITY,
            weight_floor: WeightFloor::default(),
            has_baseline,
            records_per_person: context.records_per_person,
            methods: context.methods,
        };
        if let Some(weight) = &design.weight {
            design.weight_floor = WeightFloor::new(weight.range.1, context);
        }
        design.expand_splines(model, context)?;
        design.check_ranges(&outcome.label())?;
        Ok(design)
    }

    fn check_ranges(&self, outcome: &str) -> Result<(), AnalysisError> {
        let (low, high) = self.outcome.range;
        let is_never_positive =
            |reader: &Option<Reader>| reader.as_ref().is_some_and(|reader| reader.range.1 <= 0.0);
        let problem = match self.family {
            Family::Logistic | Family::Cox if low < 0.0 || high > 1.0 => format!(
                "{outcome} must be 0 or 1, but its bounds are {low} and {high}; write a comparison such as I({outcome} > {low})"
            ),
            Family::Poisson if high <= 0.0 => {
                format!("{outcome} must be a count, but it is never positive")
            }
            Family::Poisson if is_never_positive(&self.duration) => {
                "the exposure is never positive".to_owned()
            }
            _ if is_never_positive(&self.weight) => "the weight is never positive".to_owned(),
            _ => return Ok(()),
        };
        Err(AnalysisError(problem))
    }

    /// Reads a row's inputs into `inputs`. Returns `None` for a row that the model leaves out.
    #[inline]
    pub fn read(&self, row: &[f64], agency: usize, inputs: &mut [f64]) -> Option<Observation> {
        for (value, reader) in inputs.iter_mut().zip(&self.inputs) {
            *value = reader.read(row, agency)?;
        }
        let optional = |reader: &Option<Reader>| {
            reader.as_ref().map_or(Some(1.0), |reader| reader.read(row, agency))
        };
        let outcome = self.outcome.read(row, agency)?;
        let (duration, weight) = (optional(&self.duration)?, optional(&self.weight)?);
        let (entry, stratum) =
            (self.cox.read_entry(row, agency)?, self.cox.read_stratum(row, agency)?);
        let is_valid = match self.family {
            Family::Poisson => outcome >= 0.0 && duration > 0.0,
            Family::Cox => {
                (outcome == 0.0 || outcome == 1.0) && self.cox.is_in_order(entry, duration)
            }
            Family::Linear | Family::Logistic => true,
        };
        (is_valid && weight > 0.0).then_some(Observation {
            outcome,
            duration,
            weight: self.weight_floor.raise(weight),
            entry,
            stratum,
        })
    }

    /// Computes a row's standardised terms from its `inputs`, and writes them to `terms`.
    #[inline]
    pub fn encode(&self, inputs: &[f64], standardisation: &Standardisation, terms: &mut [f64]) {
        let scales = standardisation.centres.iter().zip(&standardisation.factors);
        for ((value, term), (centre, scale)) in terms.iter_mut().zip(&self.terms).zip(scales) {
            let factors = term.iter().map(|factor| match factor.level {
                Some(level) => f64::from(inputs[factor.input] == level as f64),
                None => inputs[factor.input],
            });
            *value = (factors.product::<f64>() - centre) * scale;
        }
    }

    /// Returns the smallest and the largest value of a term that its inputs' public ranges allow.
    pub fn term_range(&self, term: &[Factor]) -> (f64, f64) {
        multiply_ranges(term.iter().map(|factor| self.factor_range(factor)))
    }

    /// Like [`Self::term_range`], but a spline's column reaches only as far as the measured tails of its input suggest.
    pub fn plausible_term_range(&self, term: &[Factor]) -> (f64, f64) {
        multiply_ranges(term.iter().map(|factor| {
            self.plausible_spline_range(factor).unwrap_or_else(|| self.factor_range(factor))
        }))
    }

    fn factor_range(&self, factor: &Factor) -> (f64, f64) {
        if factor.level.is_some() { (0.0, 1.0) } else { self.inputs[factor.input].range }
    }

    /// Whether the reported coefficients include an intercept.
    pub fn has_intercept(&self) -> bool {
        self.has_baseline && self.family != Family::Cox
    }

    /// Returns the names of the reported coefficients, the intercept first.
    pub fn result_names(&self) -> Vec<String> {
        let intercept = self.has_intercept().then(|| INTERCEPT.to_owned());
        intercept.into_iter().chain(self.names.iter().cloned()).collect()
    }

    /// Returns the matrix that maps `size` fitted parameters (the terms' coefficients, then the intercept or the
    /// baseline hazard) to coefficients in the columns' original units. The rows are in the order of `result_names`,
    /// and any further rows are zero.
    pub fn to_original_units(&self, standardisation: &Standardisation, size: usize) -> Matrix {
        let (term_count, first_term_row) = (self.terms.len(), usize::from(self.has_intercept()));
        let mut map = Matrix::diagonal(size, 0.0);
        for (term, (centre, factor)) in
            standardisation.centres.iter().zip(&standardisation.factors).enumerate()
        {
            map[(first_term_row + term, term)] = *factor;
            if self.has_intercept() {
                map[(0, term)] = -centre * factor;
            }
        }
        if self.has_intercept() {
            map[(0, term_count)] = 1.0;
        }
        map
    }
}

/// Returns the range of a product of numbers within these ranges.
fn multiply_ranges(ranges: impl Iterator<Item = (f64, f64)>) -> (f64, f64) {
    ranges.fold((1.0, 1.0), |(low, high), (min, max)| {
        let products = [low * min, low * max, high * min, high * max].into_iter();
        (products.clone().fold(f64::MAX, f64::min), products.fold(f64::MIN, f64::max))
    })
}

/// Checks a term's indices and returns its name, such as `age:sex=female`.
pub(super) fn name_term(model: &Regression, term: &[Factor]) -> Result<String, AnalysisError> {
    let name = |(position, factor): (usize, &Factor)| {
        let input = model.inputs.get(factor.input)?;
        let is_repeated = term[..position].iter().any(|earlier| earlier.input == factor.input);
        match factor.level {
            _ if is_repeated => None,
            column if input.spline.is_some() => {
                let count = input.spline.as_ref()?.column_count();
                Some(format!("{}{}", input.label(), column.filter(|column| *column < count)? + 1))
            }
            Some(level) => Some(format!("{}={}", input.quantity.label(), input.levels.get(level)?)),
            None => input.levels.is_empty().then(|| input.quantity.label()),
        }
    };
    if !(1..=MAX_INTERACTION_ORDER).contains(&term.len()) {
        return Err(AnalysisError(format!(
            "a term must have between 1 and {MAX_INTERACTION_ORDER} factors"
        )));
    }
    let names: Option<Vec<String>> = term.iter().enumerate().map(name).collect();
    let unknown = || {
        AnalysisError(
            "a term repeats an input, or names an input or level that the model lacks".to_owned(),
        )
    };
    Ok(names.ok_or_else(unknown)?.join(":"))
}
