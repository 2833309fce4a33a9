//! Spline terms: natural cubic splines with given knots, or with knots at quantiles of the data.
//!
//! A fit with splines begins with rounds of histograms (`histogram`). They give the open knots (`knots`) and a
//! well-conditioned basis (`working`), whose columns the remaining rounds treat as ordinary numeric inputs. The result is
//! then converted to the basis that the formula names (`basis`).

mod basis;
mod cubic;
mod distribution;
mod histogram;
mod input;
mod knots;
mod round;
mod spec;
#[cfg(test)]
mod tests;
mod working;

pub(super) use cubic::Cubic;
pub use distribution::shortest_decimal;
pub(super) use input::{SplineInput, reported_functions};
pub use spec::{Basis, FittedSpline, MAX_KNOTS, Spline};
