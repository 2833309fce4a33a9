//! Privacy-loss distributions, which have two uses. The first is *prices*: privacy costs that may be added up in a
//! privacy budget (an *account*) even if jobs are chosen adaptively. The second is a numerical *estimate* of epsilon
//! that accompanies the Renyi bound.
//!
//! The loss of one release is put on a grid so that the discretised loss dominates the true loss: every rounding goes
//! towards more loss. `filter` derives the prices for an account, with proofs, so these prices may be charged to a
//! privacy budget.
//!
//! For the estimate, releases are composed by fast Fourier transform, and epsilon is read off the composed
//! distribution. Discretisation, truncation and aliasing all push the result upwards. The result is still only an
//! estimate, for two reasons: the transform's floating-point errors are small but have no proven bound, and a
//! distributed discrete Gaussian is accounted as its continuous analogue. The estimate must never be charged: it holds
//! for releases that were all fixed before the first release was made, and is not a privacy filter for adaptively
//! chosen releases.
//!
//! This module is independent of clip norms, scales, cohorts and nodes.

mod compose;
mod filter;
mod fourier;
mod grid;
mod losses;
mod mechanism;

pub use filter::{GaussianLimit, JobLoss, Price, SampledNoise};
pub use mechanism::LossMechanism;

use crate::error::{DpError, check_range};
use mechanism::Direction;

/// The label that must accompany the estimate wherever it is displayed.
pub const PLD_LABEL: &str = "estimate";

/// Estimates epsilon at `delta` for a composition. `uses` pairs each mechanism with its number of releases. Adjacency
/// is add/remove, so the result is the larger of the epsilons for adding and for removing a privacy unit.
///
/// The result is typically 0.1 % above the true value, and every approximation errs upwards. The module documentation
/// explains why it is not a proven bound.
///
/// # Errors
/// If a parameter is outside its domain, or if the loss is too large for any grid. If the loss is too large, use the
/// Renyi bound instead.
pub fn pld_epsilon(uses: &[(LossMechanism, u32)], delta: f64) -> Result<f64, DpError> {
    check_range("delta", delta, 1e-200, 1.0 - f64::EPSILON, "between 1e-200 and 1")?;
    for (mechanism, _) in uses {
        mechanism.validate()?;
    }
    let uses = merge_gaussians(uses);
    if uses.is_empty() {
        return Ok(0.0);
    }
    let removal_epsilon = compose::epsilon(&uses, Direction::Remove, delta)?;
    if uses.iter().all(|(mechanism, _)| mechanism.is_symmetric()) {
        return Ok(removal_epsilon);
    }
    Ok(removal_epsilon.max(compose::epsilon(&uses, Direction::Add, delta)?))
}

/// Drops mechanisms with no releases, and composes the Gaussian mechanisms without sampling in closed form: the
/// precision `1/z^2` of the merged mechanism is the sum of the precisions of their releases, where `z` is the noise
/// multiplier.
fn merge_gaussians(uses: &[(LossMechanism, u32)]) -> Vec<(LossMechanism, u32)> {
    let (mut precision, mut merged) = (0.0, Vec::new());
    for (mechanism, count) in uses.iter().filter(|(_, count)| *count > 0) {
        match mechanism.as_plain_gaussian() {
            Some(z) => precision += f64::from(*count) / (z * z),
            None => merged.push((*mechanism, *count)),
        }
    }
    if precision > 0.0 {
        let noise_multiplier = 1.0 / f64::sqrt(precision);
        merged.push((LossMechanism::Gaussian { noise_multiplier }, 1));
    }
    merged
}

#[cfg(test)]
mod tests;
