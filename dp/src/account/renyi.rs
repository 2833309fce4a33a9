//! Budget limits at a single Renyi order, and the part of delta reserved for non-noise terms (failure probabilities,
//! and the distance of the real noise and masks from ideal ones).
//!
//! Accounting at an order fixed in advance remains a valid privacy filter when later jobs are chosen adaptively
//! (Feldman and Zrnic 2021).

use crate::accountant::functions::exp;
use crate::accountant::orders;
use crate::assumptions::{CRYPTO_ADVANTAGE, MASKING_FAILURE};

/// Candidate shares of delta to withhold from the conversion to (epsilon, delta). The smallest that covers the
/// non-noise terms of [`SUPPORTED_JOBS`] jobs is used. Even withholding half of delta costs only `ln 2 / (order - 1)`
/// in epsilon.
const RESERVED_SHARES: [f64; 4] = [1e-3, 1e-2, 1e-1, 0.5];

/// The minimum share of delta withheld from conversion.
pub const MIN_RESERVED_SHARE: f64 = RESERVED_SHARES[0];

/// Number of jobs whose non-noise terms the reserved delta must cover.
const SUPPORTED_JOBS: f64 = 100.0;

/// Returns the share of the reserved delta that non-noise terms consume. A value above 1 means that the reserved delta
/// is too small. `additive` is the sum of failure probabilities. `distance`, between the real and ideal distributions,
/// is multiplied by `1 + e^epsilon`.
pub(super) fn delta_share(epsilon: f64, reserved_delta: f64, additive: f64, distance: f64) -> f64 {
    let used = (1.0 + exp(epsilon)) * distance + additive;
    // Round up, so that floating-point error cannot understate the share.
    used * (1.0 + 1e-12) / reserved_delta.next_down()
}

/// Returns the smallest share of `delta` in `RESERVED_SHARES` that covers the non-noise terms of `SUPPORTED_JOBS` jobs.
pub(super) fn reserved_share(epsilon: f64, delta: f64) -> Option<f64> {
    let (additive, distance) =
        (SUPPORTED_JOBS * MASKING_FAILURE, SUPPORTED_JOBS * CRYPTO_ADVANTAGE);
    RESERVED_SHARES
        .into_iter()
        .find(|reserved| delta_share(epsilon, delta * reserved, additive, distance) <= 1.0)
}

/// The part of delta that is used in the conversion from Renyi divergence to (epsilon, delta), rounded down.
pub(super) fn spendable_delta(delta: f64, share_reserved: f64) -> f64 {
    (delta * (1.0 - share_reserved)).next_down()
}

/// Returns the term that converting from Renyi order `a` to (epsilon, delta) adds: `ln((a-1)/a) - (ln delta + ln
/// a)/(a-1)` (Canonne, Kamath, Steinke 2020, Proposition 12).
pub fn conversion_cost(order: u32, delta: f64) -> f64 {
    let a = f64::from(order);
    ((a - 1.0) / a).ln() - (delta.ln() + a.ln()) / (a - 1.0)
}

/// Returns the order that leaves the most budget for a Gaussian mechanism. That mechanism's Renyi divergence is
/// proportional to the order `a`, so the best order maximises `(epsilon - conversion_cost(a, delta)) / a`.
pub fn best_order(epsilon: f64, delta: f64) -> Option<u32> {
    if !(epsilon.is_finite() && delta > 0.0 && delta < 1.0) {
        return None;
    }
    let capacity = |a: u32| (epsilon - conversion_cost(a, delta)) / f64::from(a);
    let best = orders().iter().copied().max_by(|a, b| capacity(*a).total_cmp(&capacity(*b)))?;
    (capacity(best) > 0.0).then_some(best)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn best_order_maximises_the_spendable_budget() {
        let order = best_order(4.0, 1e-6).unwrap();
        let capacity = |a: u32| (4.0 - conversion_cost(a, 1e-6)) / f64::from(a);
        assert!(orders().iter().all(|other| capacity(*other) <= capacity(order)));
        assert!(best_order(1e-9, 1e-6).is_none() && best_order(f64::NAN, 1e-6).is_none());
    }
}
