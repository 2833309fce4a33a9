//! Exact integer encoding: sums of integers, for counts and for values that are rounded one by one.
//!
//! A privacy unit contributes integers, scaled by `steps`, the number of grid steps between 0 and 1. A count adds
//! `steps`, and a value within [-1, 1] is rounded individually to one of the two multiples of `1 / steps` around it. No
//! sum is rounded and none is a floating-point number, so the sensitivity has neither the wide encoding's `sqrt(d)`
//! term for rounding d coordinates nor a term for floating-point error: it is `D = steps * clip_norm`, where
//! `clip_norm` bounds the L2 norm of one unit's contribution before it is multiplied by `steps`.
//!
//! # Why it is private
//!
//! Let one dataset have a unit that the other lacks, and let an adversary see the randomness of every rounding in
//! addition to the noisy sum; an adversary that does not see it learns less. Each value is rounded with its own
//! randomness, whose distribution is the same for both datasets. Given that randomness the two sums differ by exactly
//! what the one unit adds: integers of L2 norm at most D, because [`Grid::round`] never leaves `[-steps, steps]`,
//! whatever the value. For two discrete Gaussians whose centres differ by an integer vector of norm D, the Renyi
//! divergence is the one that the privacy accountant assumes, in both directions (see `accountant/gaussian.rs`). As
//! this holds for every outcome of the randomness, it holds for the joint distribution, and for an adversary that sees
//! only the sum.
//!
//! The clamping of a node's sums comes before the noise and never increases the distance between two integers; the
//! reduction modulo 2^b (for lanes of b bits) comes after the noise. Neither therefore affects the argument, but an
//! answer is wrong if either changes a value.

use rand_core::RngCore;

use super::LANE_LIMIT;
use super::bits::lane_bits;
use super::parameters::ReleaseParameters;
use super::release::{MIN_SIGMA_LOCAL, Release, SLACK, kappa};
use super::tau::discrete_sum_tau;
use crate::error::DpError;

/// Maximum number of steps between 0 and 1 in a private release. At this number, 2^20, one step is far smaller than the
/// noise.
const MAX_PRIVATE_STEPS: f64 = 1_048_576.0;

/// Maximum sigma that the noise sampler supports, 2^28.
const MAX_SIGMA: f64 = 268_435_456.0;

/// Maximum number of steps at which the products and remainders in [`Grid::round`] are accurate enough to be useful.
const MAX_GRID_STEPS: u64 = 1 << 48;

/// The multiples of `1 / steps` that values are rounded to, as whole numbers of steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grid(u64);

impl Grid {
    /// Returns the finest grid on which a sum fits into 64 bits. `values` is the number of terms in the sum. Used for
    /// sums without noise.
    pub fn finest(values: u64) -> Self {
        let max_steps = (1_u64 << 62) / values.max(1);
        let steps: u64 = if max_steps == 0 { 1 } else { 1 << max_steps.ilog2() };
        Self(steps.min(MAX_GRID_STEPS))
    }

    /// Returns the number of steps between 0 and 1, which is the amount that a count adds.
    pub fn steps(self) -> i64 {
        self.0 as i64
    }

    /// Stochastically rounds a value to one of the two adjacent integer step counts, without bias (to 2^-32 of a step).
    /// The value is clamped to [-1, 1], and NaN becomes 0. The amount of randomness drawn does not depend on the value.
    #[inline]
    pub fn round<R: RngCore + ?Sized>(self, value: f64, rng: &mut R) -> i64 {
        let steps = self.0 as f64;
        let uniform = f64::from(rng.next_u32()) / 4_294_967_296.0;
        // `steps` is a power of two, so the product is exact.
        let exact = if value.is_nan() { 0.0 } else { value.clamp(-1.0, 1.0) * steps };
        let below = exact.floor();
        let rounded = below as i64 + i64::from(uniform < exact - below);
        rounded.clamp(-self.steps(), self.steps())
    }
}

impl Release {
    /// Returns the grid to which values are rounded before summation, or `None` unless the encoding is exact.
    pub fn grid(&self) -> Option<Grid> {
        self.parameters.exact.then_some(Grid(self.scale as u64))
    }

    /// Clamps a node's sums of whole numbers, shape `[d]`. The node's noise share must be added afterwards.
    pub fn clamp_sums(&self, sums: &mut [i64]) {
        sums.iter_mut().for_each(|sum| *sum = (*sum).clamp(-self.clamp, self.clamp));
    }
}

/// Checks that the parameters other than `exact` are compatible with exact encoding.
pub(super) fn check(p: &ReleaseParameters) -> Result<(), DpError> {
    if p.compact.is_some() || p.count_noise.is_some() || p.sampling_rate < 1.0 {
        let requirement =
            "false with compact encoding, adaptive clipping or a sampling rate below 1";
        return Err(DpError::parameter("exact", true, requirement));
    }
    if p.max_units_per_node == 0 || p.max_units_per_node as f64 > LANE_LIMIT {
        let requirement = "between 1 and 2^31 - 1";
        return Err(DpError::parameter("max_units_per_node", p.max_units_per_node, requirement));
    }
    Ok(())
}

/// Derives a release in exact encoding. The number of steps is the largest power of two at which
/// `cohort * max_units_per_node * steps`, plus the bound on the summed noise, fits into 31 bits. A node may have more
/// rows than `max_units_per_node`, but each of its sums is limited to `[-clamp, clamp]`.
pub(super) fn derive(p: &ReleaseParameters) -> Result<Release, DpError> {
    let honest_survivors = p.honest_survivors()?;
    let (n, rows) = (f64::from(p.cohort), p.max_units_per_node as f64);
    // Returns the sensitivity, one node's noise sigma, and the bound on the summed noise. `SLACK` allows for
    // floating-point rounding, and `kappa` is the number of standard deviations that the noise in any coordinate
    // exceeds with probability at most 1e-6.
    let noise = |steps: f64| {
        let sensitivity = steps * p.clip_norm * (1.0 + SLACK);
        let share = p.noise_multiplier * sensitivity / f64::from(honest_survivors).sqrt();
        let sigma_local = (share * (1.0 + SLACK)).max(MIN_SIGMA_LOCAL);
        (sensitivity, sigma_local, kappa(p.dimension) * p.largest_share(sigma_local) * n.sqrt())
    };
    let fits = |steps: f64| {
        let (_, sigma_local, tail) = noise(steps);
        n * steps * rows + tail <= LANE_LIMIT && p.largest_share(sigma_local) <= MAX_SIGMA
    };
    let mut steps = MAX_PRIVATE_STEPS;
    while steps > 1.0 && !fits(steps) {
        steps /= 2.0;
    }
    let (sensitivity, sigma_local, noise_tail) = noise(steps);
    let clamp = ((LANE_LIMIT - noise_tail) / n).floor() as i64;
    if !fits(steps) {
        let needed = p.max_units_per_node as i64;
        return Err(DpError::LanesOverflow { cohort: p.cohort, clamp: clamp.max(0), needed });
    }
    Ok(Release {
        parameters: p.clone(),
        scale: steps,
        count_scale: None,
        sensitivity,
        sigma_local,
        honest_survivors,
        clamp,
        tau: discrete_sum_tau(sigma_local, honest_survivors),
        noise_tail,
        lane_bits: lane_bits(p.cohort, clamp, noise_tail),
        step: None,
    })
}

#[cfg(test)]
mod tests;
