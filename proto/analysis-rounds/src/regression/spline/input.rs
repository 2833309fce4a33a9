//! A spline within a design: its columns among the design's inputs, and the conversion of their coefficients to the
//! reported basis.

use super::cubic::Cubic;
use super::distribution::Distribution;
use super::knots::{self, PERCENTILES};
use super::spec::{FittedSpline, Spline};
use super::working::WorkingBasis;
use crate::linear_algebra::Matrix;
use crate::regression::design::Design;
use crate::regression::fit::Fit;
use crate::regression::reader::Reader;
use crate::regression::spec::{Factor, Input, Regression};
use crate::{AnalysisError, Context};

/// Maximum number of splines in a model.
const MAX_SPLINES: usize = 16;

/// A spline of a design.
#[derive(Debug, Clone)]
pub(in crate::regression) struct SplineInput {
    /// The specification in the job.
    pub(super) requested: Spline,
    /// Reads the value of which the columns are functions.
    pub(super) variable: Reader,
    /// The public range of that value.
    pub(super) range: (f64, f64),
    /// The indices of the columns in [`Design::inputs`]. The first is the input's index in the model.
    columns: Vec<usize>,
    /// The range of each column over the plausible values of the input; empty until noisy rounds have measured those.
    plausible_ranges: Vec<(f64, f64)>,
    fitted: FittedSpline,
    /// See [`WorkingBasis::combinations`].
    combinations: Matrix,
}

/// Returns the functions of the reported basis, or none for an input that is not a spline. `variable` reads the input.
pub(in crate::regression) fn reported_functions(
    input: &Input,
    variable: &Reader,
    context: &Context,
) -> Result<Vec<Cubic>, AnalysisError> {
    let Some(spline) = &input.spline else { return Ok(Vec::new()) };
    checked_range(input, spline, variable, context)?;
    let knots = spline.knots().ok_or_else(|| {
        AnalysisError(format!("{}: a fitted model must give every knot", input.label()))
    })?;
    Ok(spline.basis.functions(&knots))
}

/// Validates a spline, and returns the public range of its variable.
fn checked_range(
    input: &Input,
    spline: &Spline,
    variable: &Reader,
    context: &Context,
) -> Result<(f64, f64), AnalysisError> {
    let fail = |problem: &str| AnalysisError(format!("{}: {problem}", input.label()));
    if !input.levels.is_empty() {
        return Err(fail("a spline needs a numeric column, not a categorical one"));
    }
    let range = variable.range_with_small_logarithms(context);
    spline.check(range).map_err(|problem| fail(&problem))?;
    Ok(range)
}

impl SplineInput {
    /// Places the knots for a distribution, and writes the readers of the columns into the design's `inputs`. Changes
    /// nothing, and returns `None`, if the distribution gives no usable basis. `noise` is that of its counts, or `None` if they
    /// are exact.
    pub(super) fn place(
        &mut self,
        distribution: &Distribution,
        noise: Option<f64>,
        inputs: &mut [Reader],
    ) -> Option<()> {
        let knots = knots::choose(&self.requested, distribution, self.range, noise.is_none())?;
        let working = WorkingBasis::new(
            self.requested.basis,
            &knots.values,
            distribution,
            noise.unwrap_or(0.0),
        )?;
        let measured = noise.filter(|noise| *noise > 0.0);
        let plausible = measured.map(|noise| distribution.plausible_range(self.range, noise));
        let plausible_ranges: Option<Vec<_>> =
            working.columns.iter().map(|column| column.range(plausible?)).collect();
        let readers = working.columns.into_iter().zip(working.means).map(|(column, mean)| {
            let range = column.range(self.range)?;
            self.variable.with_spline_column(column, range, mean)
        });
        for (index, reader) in self.columns.iter().zip(readers.collect::<Option<Vec<_>>>()?) {
            inputs[*index] = reader;
        }
        self.fitted.spline = Spline::from_knots(self.requested.basis, &knots.values);
        self.fitted.has_moved_knots = knots.have_moved;
        self.fitted.percentiles =
            PERCENTILES.map(|share| distribution.quantile(share).min(self.range.1));
        self.combinations = working.combinations;
        self.plausible_ranges = plausible_ranges.unwrap_or_default();
        Some(())
    }

    /// Returns the distribution that stands in for the data until they are measured. Given knots show where the records
    /// are better than the bounds do.
    fn assume_distribution(&self) -> Distribution {
        let (low, high) = self.range;
        Distribution::assume(match self.requested.given_knots()[..] {
            [first, .., last] => {
                let margin = (last - first) / 2.0;
                ((first - margin).max(low), (last + margin).min(high))
            }
            _ => self.range,
        })
    }
}

impl Design {
    /// Gives each column of the model's splines a numeric input of its own. The knots are provisional until
    /// [`Self::place_knots`] is called.
    pub(in crate::regression) fn expand_splines(
        &mut self,
        model: &Regression,
        context: &Context,
    ) -> Result<(), AnalysisError> {
        for (index, input) in model.inputs.iter().enumerate() {
            let Some(requested) = &input.spline else { continue };
            if self.splines.len() == MAX_SPLINES {
                return Err(AnalysisError(format!(
                    "a model can have at most {MAX_SPLINES} splines"
                )));
            }
            let (variable, count) = (self.inputs[index].clone(), requested.column_count());
            let range = checked_range(input, requested, &variable, context)?;
            let columns: Vec<usize> =
                [index].into_iter().chain(self.inputs.len()..).take(count).collect();
            self.inputs.extend(vec![variable.clone(); count - 1]);
            for factor in self.terms.iter_mut().flatten().filter(|factor| factor.input == index) {
                *factor = Factor { input: columns[factor.level.unwrap_or(0)], level: None };
            }
            let fitted = FittedSpline {
                input: index,
                spline: requested.clone(),
                has_moved_knots: false,
                percentiles: [0.0; 3],
            };
            let (requested, combinations) = (requested.clone(), Matrix::diagonal(count, 1.0));
            let mut spline = SplineInput {
                requested,
                variable,
                range,
                columns,
                plausible_ranges: Vec::new(),
                fitted,
                combinations,
            };
            spline.place(&spline.assume_distribution(), Some(0.0), &mut self.inputs).ok_or_else(|| {
                AnalysisError(format!(
                    "{}: the knots are too close together; use fewer knots, or knots that are further apart",
                    input.label()
                ))
            })?;
            self.splines.push(spline);
        }
        let is_complete = |term: &Vec<Factor>| {
            let splines = term.iter().filter_map(|factor| self.spline_column(factor));
            let siblings = self.terms.iter().filter(|other| self.mixing(term, other).is_some());
            siblings.count() == splines.map(|(spline, _)| spline.columns.len()).product::<usize>()
        };
        if self.splines.is_empty() || self.terms.iter().all(is_complete) {
            return Ok(());
        }
        Err(AnalysisError("a model must have all columns of a spline, or none".to_owned()))
    }

    /// Converts `rows`, whose leading rows belong to the coefficients of the working bases, to the reported bases.
    pub(in crate::regression) fn to_reported_bases(&self, rows: Matrix) -> Matrix {
        if self.splines.is_empty() { rows } else { self.basis_change(rows.size()).times(&rows) }
    }

    /// Converts a fit to the reported bases. Each reported coefficient depends on all working coefficients of its spline,
    /// so if one of these may be biased, that applies to the whole spline.
    pub(in crate::regression) fn report_splines(&self, mut fit: Fit) -> Fit {
        if self.splines.is_empty() {
            return fit;
        }
        let (change, first) =
            (self.basis_change(fit.terms.len()), usize::from(self.has_intercept()));
        let working = fit.terms.split_off(first);
        for (index, term) in self.terms.iter().enumerate() {
            let siblings = || {
                let others = self.terms.iter().zip(&working);
                others.filter_map(|(other, estimate)| Some((self.mixing(other, term)?, estimate)))
            };
            let mut estimate = working[index].clone();
            estimate.value = siblings().map(|(weight, other)| weight * other.value).sum();
            estimate.bias = siblings().find_map(|(_, other)| other.bias);
            fit.terms.push(estimate);
        }
        fit.covariance = change.sandwich(&fit.covariance);
        fit.reliability = fit.reliability.map(|working| working.mapped(&change, change.size()));
        fit.judge_terms();
        fit.splines = self.splines.iter().map(|spline| spline.fitted.clone()).collect();
        fit
    }

    /// Returns the matrix that maps `size` parameters, in the order of [`Self::result_names`], from the working bases to
    /// the reported ones.
    fn basis_change(&self, size: usize) -> Matrix {
        let term = |index: usize| self.terms.get(index.checked_sub(self.has_intercept().into())?);
        Matrix::from_fn(size, |reported, working| match (term(working), term(reported)) {
            (Some(working), Some(reported)) => self.mixing(working, reported).unwrap_or(0.0),
            _ => f64::from(reported == working),
        })
    }

    /// Returns the weight of the `reported` term in the `working` term, or `None` unless the two differ only in the
    /// columns of their splines.
    fn mixing(&self, working: &[Factor], reported: &[Factor]) -> Option<f64> {
        let weight = |(a, b): (&Factor, &Factor)| match self.spline_column(a) {
            Some((spline, row)) => {
                let column = spline.columns.iter().position(|input| *input == b.input)?;
                Some(spline.combinations[(row, column)])
            }
            None => (a == b).then_some(1.0),
        };
        (working.len() == reported.len())
            .then(|| working.iter().zip(reported).map(weight).product())?
    }

    /// Whether one of a term's factors is a column of a spline.
    pub(in crate::regression) fn has_spline(&self, term: &[Factor]) -> bool {
        term.iter().any(|factor| self.spline_column(factor).is_some())
    }

    /// Returns the range of a factor over its input's plausible values, if it is a column of a spline that was measured.
    pub(in crate::regression) fn plausible_spline_range(
        &self,
        factor: &Factor,
    ) -> Option<(f64, f64)> {
        let (spline, column) = self.spline_column(factor)?;
        spline.plausible_ranges.get(column).copied()
    }

    /// Returns the spline of which a factor is a column, and the column's number.
    fn spline_column(&self, factor: &Factor) -> Option<(&SplineInput, usize)> {
        self.splines.iter().find_map(|spline| {
            Some((spline, spline.columns.iter().position(|input| *input == factor.input)?))
        })
    }
}
