//! How far a fit without noise may lie from a fit that gives less weight to the remote values of a numeric term.
//!
//! The two agree if the term's effect is linear throughout. The effect of a skewed column usually levels off, and its
//! remote values then pull a fit without noise towards 0, by up to their share of the term's information. They are too few
//! for their outcomes to be measured, so the allowance is an estimate from their number and the term's public bounds.
//! A spline's column is nearly constant except in one tail, so it has remote values even if its input is normal. Its reach
//! therefore comes from the measured tails of the input.

use super::newton::Newton;
use crate::account::Count;
use crate::regression::design::{Design, Standardisation};
use crate::regression::extremes::ORDINARY_DEVIATIONS;
use crate::regression::spec::Family;

/// A count of remote units is taken as it is if it exceeds this many standard deviations of its noise.
const FOUND_DEVIATIONS: f64 = 3.0;

/// If the term has a visible tail, a smaller count is raised by this many standard deviations of its noise.
const HIDDEN_DEVIATIONS: f64 = 0.5;

/// Hidden remote units are plausible up to this multiple of the visible tail's length. Beyond it, their number falls like
/// that of a Pareto distribution with the index `TAIL_INDEX`.
const PLAUSIBLE_LENGTH: f64 = 2.0;
const TAIL_INDEX: f64 = 3.0;

/// A tail is extrapolated to at most this multiple of its visible length.
const MAX_LENGTH: f64 = 4.0;

/// The information that a typical remote unit loses is at most this multiple of that of a unit at the limit.
const MAX_LOST_INFORMATION: f64 = 3.0;

/// A remote unit's fitted rate, and with it its information, is assumed to be at most this multiple of the mean.
const MAX_RELATIVE_RATE: f64 = 10.0;

/// The allowance is this part of the change that would result if the remote values had no further effect at all.
const LEVELLING: f64 = 0.5;

/// Returns the allowance for a term with `remote` units, as a mean whitened score. `information` is the term's pooled,
/// whitened information.
pub(super) fn loss(
    design: &Design,
    newton: &Newton,
    term: usize,
    remote: Count,
    information: f64,
) -> f64 {
    let Some(deviation) = newton.deviation(term) else { return 0.0 };
    let Standardisation { centres, factors } = &newton.point.standardisation;
    // The tail is assumed to point towards the farther bound. Distances are in standard deviations.
    let farther_end = |(low, high): (f64, f64)| {
        let [below, above] =
            [low, high].map(|bound| (bound - centres[term]) * factors[term] / deviation);
        if above > -below { above } else { below }
    };
    let farther = farther_end(design.term_range(&design.terms[term]));
    let plausible = farther_end(design.plausible_term_range(&design.terms[term]));
    let reach = plausible.abs().max(newton.visible_tail(term)).min(farther.abs());
    let limit = newton.deviation_limit();
    let slope = newton.point.parameters[term] * deviation;

    let units = if remote.count > FOUND_DEVIATIONS * remote.sd {
        remote.count
    } else {
        let length = PLAUSIBLE_LENGTH * newton.visible_tail(term) / limit;
        libm::pow(length.min(1.0), TAIL_INDEX)
            * (remote.count.max(0.0) + HIDDEN_DEVIATIONS * remote.sd)
    };
    let relative_rate = match design.family {
        Family::Linear | Family::Logistic => 1.0,
        Family::Poisson | Family::Cox => {
            libm::exp(slope * limit.copysign(farther)).clamp(1.0, MAX_RELATIVE_RATE)
        }
    };
    // A unit at a distance `d` loses `d (d - limit)` of its information. Most units lie well within the bound.
    let per_unit =
        (reach * (reach - limit) / 4.0).min(MAX_LOST_INFORMATION * limit * limit).max(0.0);
    let mut lost = units * per_unit * relative_rate / newton.units;
    if design.family == Family::Linear {
        lost = lost.max(clipped_information(newton, term, slope, reach) / newton.units);
    }
    LEVELLING * slope * newton.variance.sqrt() * information * lost / (lost + information)
}

/// Returns the information that clipping removes from the tail of a linear model's term. If a strong effect levels off,
/// the residuals grow with the distance, so that units well within the limit on leverage are clipped.
fn clipped_information(newton: &Newton, term: usize, slope: f64, reach: f64) -> f64 {
    let residual_per_deviation = LEVELLING * slope.abs() / newton.variance.sqrt();
    let start = (newton.clip_norm / residual_per_deviation).sqrt().max(ORDINARY_DEVIATIONS);
    let end = reach.min(MAX_LENGTH * newton.visible_tail(term));
    if end <= start {
        return 0.0;
    }
    // The integral of `d^2 - start^2` from `start` to `end`, over a Pareto density with the index 3.
    let ratio = start / end;
    let integral = (2.0 - 3.0 * ratio + ratio * ratio * ratio) / start;
    newton.tail_units(term) * libm::pow(ORDINARY_DEVIATIONS, 3.0) * integral
}
