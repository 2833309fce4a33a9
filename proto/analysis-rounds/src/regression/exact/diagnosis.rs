//! Explains why an exact (noise-free) regression cannot be fitted, naming the terms at fault.

use super::scaling::Scaling;
use crate::AnalysisError;
use crate::linear_algebra::Matrix;
use crate::regression::design::Design;
use crate::regression::spec::Family;

/// A term is collinear if the terms before it explain all but this share of its variance.
const COLLINEAR_TOLERANCE: f64 = 2e-13;

/// Like [`COLLINEAR_TOLERANCE`], within risk sets, whose sums are differences and so have larger rounding errors.
const RISK_SET_TOLERANCE: f64 = 1e-11;

/// Checks that there are enough rows, and that the outcome and every term vary.
pub(super) fn check_moments(design: &Design, scaling: &Scaling) -> Result<(), AnalysisError> {
    let (term_count, counts) = (design.terms.len(), scaling.counts);
    if counts.units <= design.result_names().len() as f64 {
        let unit = if design.records_per_person.is_some() { "persons" } else { "rows" };
        let order = if design.cox.entry.is_some() {
            ", or because they do not enter before their exit"
        } else {
            ""
        };
        return Err(AnalysisError(format!(
            "the model has {} coefficients but only {} usable {unit}; {} rows were left out for a missing or invalid \
             value{order}. Check the filter, or use fewer columns",
            design.result_names().len(),
            counts.units,
            counts.left_out
        )));
    }
    // The outcome's column follows the terms. A Cox model can be fitted with a constant event indicator of 1, but not
    // of 0.
    let (outcome_mean, outcome_deviation) = scaling.moments(term_count);
    if outcome_deviation.is_none() && (design.family != Family::Cox || outcome_mean < 0.5) {
        let problem = if design.family == Family::Cox {
            "no usable row has an event"
        } else {
            "the outcome is the same in all usable rows"
        };
        return Err(AnalysisError(format!(
            "{problem}, so there is nothing to estimate; check the left side of ~ and the filter"
        )));
    }
    let is_constant = |term: &usize| match scaling.moments(*term) {
        (mean, None) => design.has_baseline || mean.abs() < 1e-12,
        _ => false,
    };
    let has_levels = |term: &usize| design.terms[*term].iter().any(|factor| factor.level.is_some());
    let (empty, constant): (Vec<usize>, Vec<usize>) = (0..term_count)
        .filter(is_constant)
        .partition(|term| has_levels(term) && scaling.moments(*term).0.abs() < 1e-12);
    if !empty.is_empty() {
        return Err(AnalysisError(format!(
            "no usable row has {}. Remove the term, or list the levels that occur, as in C(column, levels=c(\"a\", \"b\"))",
            format_term_names(design, &empty)
        )));
    }
    if !constant.is_empty() {
        return Err(AnalysisError(format!(
            "{}: constant in all usable rows, and so collinear with the intercept; remove it from the formula",
            format_term_names(design, &constant)
        )));
    }
    Ok(())
}

/// Checks that the terms of a stratified Cox model vary among the rows that are at risk together. `information` is in
/// standardised coordinates.
pub(super) fn check_risk_sets(
    design: &Design,
    information: &Matrix,
    events: f64,
) -> Result<(), AnalysisError> {
    let is_constant = |term: &usize| information[(*term, *term)] <= RISK_SET_TOLERANCE * events;
    let constant: Vec<usize> = (0..design.terms.len()).filter(is_constant).collect();
    if constant.is_empty() {
        return check_rank(design, information, Some(RISK_SET_TOLERANCE));
    }
    Err(AnalysisError(format!(
        "{}: the same in all rows of a stratum that are at risk at one time, so the baseline hazards absorb the \
         effect; remove it from the formula",
        format_term_names(design, &constant)
    )))
}

/// Checks the rank of an information matrix in standardised coordinates, whose last parameter may be the intercept.
pub(in crate::regression) fn check_rank(
    design: &Design,
    information: &Matrix,
    tolerance: Option<f64>,
) -> Result<(), AnalysisError> {
    let (size, count) = (information.size(), design.terms.len());
    // The intercept goes first, so that the parameter reported as linearly dependent on earlier ones is a term, not the
    // intercept.
    let order: Vec<usize> = (count..size).chain(0..count).collect();
    let leading = |size: usize| Matrix::from_fn(size, |a, b| information[(order[a], order[b])]);
    let Err(position) = leading(size).cholesky(tolerance.unwrap_or(COLLINEAR_TOLERANCE)) else {
        return Ok(());
    };
    let dependent = order[position];
    let column: Vec<f64> =
        order[..position].iter().map(|other| information[(*other, dependent)]).collect();
    // These are the coefficients of the dependent term as a linear combination of the earlier ones.
    let weights =
        leading(position).inverse().map(|inverse| inverse.apply(&column)).unwrap_or_default();
    let is_involved = |(other, weight): &(&usize, f64)| {
        **other < count
            && weight * weight * information[(**other, **other)]
                > 1e-10 * information[(dependent, dependent)]
    };
    let others: Vec<usize> =
        order.iter().zip(weights).filter(is_involved).map(|(other, _)| *other).collect();
    let name = format_term_names(design, &[dependent]);
    if others.is_empty() {
        return Err(AnalysisError(format!(
            "{name} is constant, and so collinear with the intercept; remove it from the formula"
        )));
    }
    let only_input = |term: &usize| match design.terms.get(*term).map(Vec::as_slice) {
        Some([factor]) => Some(factor.input),
        _ => None,
    };
    let is_one_category = only_input(&dependent).is_some()
        && others.iter().all(|term| only_input(term) == only_input(&dependent));
    let remedy = if is_one_category {
        "no usable row has the reference level. List the levels that occur, as in C(column, levels=c(\"a\", \"b\"))"
    } else {
        "their effects cannot be told apart. Remove one of them"
    };
    Err(AnalysisError(format!(
        "{name} is collinear with {}: {remedy}",
        format_term_names(design, &others)
    )))
}

/// Returns the error for estimates that grow without bound in the direction of `step`, a Newton step in standardised
/// coordinates.
pub(super) fn separation(design: &Design, step: &[f64]) -> AnalysisError {
    let consequence = match design.family {
        Family::Logistic => "the outcome is predicted perfectly in some or all rows",
        Family::Cox => "some rows have no event, or have their events before all other rows",
        Family::Linear | Family::Poisson => "the outcome is 0 in all rows of some group",
    };
    AnalysisError(format!(
        "separation by {}: {consequence}, so the estimates are infinite. Remove the term, merge rare levels or exclude these rows",
        moving_terms(design, step)
    ))
}

/// Returns the error for a fit that did not converge within its rounds.
pub(super) fn no_convergence(design: &Design, step: &[f64]) -> AnalysisError {
    AnalysisError(format!(
        "the fit did not converge; the estimates of {} were still changing. Look for separation, extreme values or nearly \
         collinear terms",
        moving_terms(design, step)
    ))
}

/// Names the terms whose change in `step` is at least 5 % of the largest change.
fn moving_terms(design: &Design, step: &[f64]) -> String {
    let sizes = || step.iter().take(design.terms.len()).map(|value| value.abs());
    let largest = sizes().fold(0.0, f64::max);
    let moving: Vec<usize> = sizes()
        .enumerate()
        .filter(|(_, size)| *size >= 0.05 * largest)
        .map(|(term, _)| term)
        .collect();
    if moving.is_empty() { "the model".to_owned() } else { format_term_names(design, &moving) }
}

fn format_term_names(design: &Design, terms: &[usize]) -> String {
    let name =
        |term: &usize| design.names.get(*term).map_or(crate::regression::INTERCEPT, String::as_str);
    terms.iter().map(name).collect::<Vec<_>>().join(", ")
}
