//! Compact encoding: a node rotates its sum, adds its noise share, and only then rounds each value to a multiple of a public
//! step. The noise makes finer precision useless, so a value needs about 10 bits instead of 32.
//!
//! The scale, the sensitivity and the noise are those of wide encoding. `docs/trust/rounding.md` proves that the sum of the
//! rounded values reveals no more than the sum of the unrounded ones, up to [`Release::tau_with`].

use super::LANE_LIMIT;
use super::bits::lane_bits;
use super::compact::Rounding;
use super::release::{Release, SLACK, kappa};
use super::tau::discrete_sum_tau;
use crate::rotation::{Rotation, nearest_integer};

/// The largest sigma of a noise share that may be rounded. A sample is below 15 sigma, so it then fits into the 32 bits in
/// which [`PreparedNoise`](crate::PreparedNoise) keeps it. A sample that had wrapped around would not cancel after rounding.
const MAX_SIGMA: f64 = (1_u64 << 27) as f64;

impl Release {
    /// Sets the step, the clamp and the lane width of compact encoding. The release stays in wide encoding if its noise or
    /// its sums are too large for 32 bits.
    pub(super) fn with_rounding(self, rounding: Rounding) -> Self {
        let parameters = &self.parameters;
        // Every attempt uses one step, which follows the smallest noise share. An odd step has no ties, and so no bias.
        let step = ((self.sigma_local / rounding.resolution).floor() as i64 - 1).max(0) | 1;
        // The sensitivity bounds the norm of one unit's contribution.
        let reachable = (self.sensitivity * self.rotated_share() * rounding.max_batch as f64 + 1.0)
            .min(LANE_LIMIT);
        // From here on, values are counted in steps. Each node's rounding adds at most half a step.
        let nodes = f64::from(parameters.cohort);
        let (needed, tail) =
            ((reachable / step as f64).ceil(), self.noise_tail / step as f64 + nodes / 2.0);
        let bits = lane_bits(parameters.cohort, needed as i64, tail);
        let available = (((1_u64 << (bits - 1)) as f64 - 1.0 - tail) / nodes).floor();
        if nodes * needed + tail >= LANE_LIMIT
            || parameters.largest_share(self.sigma_local) > MAX_SIGMA
        {
            return self;
        }
        // The clamp fills the lane, which leaves further room for a table that has grown.
        let clamp = (available.max(needed) * step as f64).min(LANE_LIMIT) as i64;
        let rounded = Self { step: Some(step), clamp, lane_bits: bits, ..self };
        Self { tau: rounded.tau_with(rounded.honest_survivors), ..rounded }
    }

    /// Bounds a coordinate of a rotated vector, as a share of the vector's norm. Such a coordinate is a sum with random signs, so
    /// Hoeffding's inequality bounds all of them except with probability 1e-6.
    pub(super) fn rotated_share(&self) -> f64 {
        let dimension = self.parameters.dimension;
        (kappa(dimension) / (Rotation::block_size(dimension) as f64).sqrt()).min(1.0)
    }

    /// Returns a bound, per coordinate, on the log-ratio between the probabilities of this release with `honest` unknown
    /// noise shares, and those of a function of a release with a single discrete Gaussian.
    pub fn tau_with(&self, honest: u16) -> f64 {
        let of_shares = discrete_sum_tau(self.sigma_local, honest);
        let Some(step) = self.step else { return of_shares };
        let sigma_in_steps = self.sigma_local / step as f64 * (1.0 - SLACK);
        (of_shares + discrete_sum_tau(sigma_in_steps, honest)) * (1.0 + SLACK)
    }

    /// Replaces each of a node's noisy values by the nearest number of steps. The values stay unchanged in wide encoding.
    ///
    /// The result is exact: values are below 2^33, so the quotient errs by less than `2^-18 / step`, whereas it is at least
    /// `1 / (2 step)` away from a tie.
    pub fn round_to_steps(&self, values: &mut [i64]) {
        let Some(step) = self.step else { return };
        let reciprocal = 1.0 / step as f64;
        values.iter_mut().for_each(|value| *value = nearest_integer(*value as f64 * reciprocal));
    }

    /// Returns the standard deviation that one node adds to a value of the sum, in integer units: that of its noise share,
    /// and in compact encoding of its rounding.
    pub fn share_deviation(&self) -> f64 {
        let Some(step) = self.step.map(|step| step as f64) else { return self.sigma_local };
        (self.sigma_local * self.sigma_local + (step * step - 1.0) / 12.0).sqrt()
    }
}

#[cfg(test)]
mod tests;
