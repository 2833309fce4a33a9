//! The mechanism of one release: scale, sensitivity, noise and clamp (the bound on each quantised coordinate), all
//! derived from public parameters. This module is independent of data, rounds and budgets.

mod bits;
mod compact;
mod encoding;
mod exact;
mod parameters;
mod release;
mod rounding;
mod stored_compact;
mod survivors;
mod tau;

pub use compact::{Compact, Rounding, sample_size_bound};
pub use encoding::{Encoding, Mechanism};
pub use exact::Grid;
pub use parameters::{NoiseScope, ReleaseParameters};
pub use release::Release;
pub use tau::discrete_sum_tau;

use crate::error::DpError;

/// Number of quantisation steps in `clip_norm / sqrt(d)`, the root-mean-square coordinate of a clipped contribution
/// with `d` coordinates, in wide and compact encoding. With `scale = 100 sqrt(d) / clip_norm`, rounding adds 1 % to the
/// sensitivity.
pub(crate) const RESOLUTION: f64 = 100.0;

/// Largest absolute value of a sum in signed 32-bit lanes.
pub(crate) const LANE_LIMIT: f64 = 2_147_483_647.0;

/// Smallest useful clamp, in quantisation steps: sixteen times the root-mean-square coordinate of one clipped
/// contribution.
pub(crate) const MIN_CLAMP: i64 = 1600;

/// Returns an error for the first `(field, stated, derived)` whose numbers differ.
fn compare(fields: &[(&str, f64, f64)]) -> Result<(), DpError> {
    match fields.iter().find(|(_, stated, derived)| stated != derived) {
        None => Ok(()),
        Some((field, stated, derived)) => Err(DpError::Mismatch {
            field: (*field).to_owned(),
            stated: stated.to_string(),
            derived: derived.to_string(),
        }),
    }
}
