//! Converts a bounded sum to integers, and adds noise to them if the bound is within the plan's clip norm.

use zeroize::Zeroize as _;

use super::BoundedSum;
use crate::error::DpError;
use crate::mechanism::Encoding;
use crate::noise::PreparedNoise;
use crate::quantise::{quantise, quantise_in_place};
use crate::rng::SecretRng;
use crate::rotation::Rotation;

/// Relative amount by which a bound may exceed the clip norm, for [`Bound::inclusive`](super::Bound::inclusive) and the
/// rounding of derived bounds. A job's `float_error` is 2.5e-4, of which summation needs at most 2.45e-4.
const TOLERANCE: f64 = 1e-7;

/// A sum in integer units, before noise.
pub struct QuantisedSum {
    pub(super) values: Vec<i64>,
    pub(super) is_within_sensitivity: bool,
}

impl BoundedSum {
    /// Rotates, scales, clamps and rounds the sum. With adaptive clipping, its count follows the values. `scale` is that
    /// of the round, which adaptive clipping changes in inverse proportion to the clip norm.
    pub fn quantise(
        mut self,
        encoding: &Encoding,
        scale: f64,
        rotation: Option<Rotation>,
        rng: &mut SecretRng,
    ) -> QuantisedSum {
        let is_within_sensitivity = self.fits(encoding, scale);
        if let Some(rotation) = rotation {
            // The count is rotated too, because all units add to it and it would otherwise set the width of every lane.
            if let Some(count_scale) = encoding.count_scale {
                self.values.reserve_exact(1);
                self.values.push(self.centred_count * (count_scale / scale));
            }
            rotation.forward(&mut self.values);
            let values = quantise_in_place(self.values, scale, encoding.clamp, rng);
            return QuantisedSum { values, is_within_sensitivity };
        }
        let mut values = quantise_in_place(self.values, scale, encoding.clamp, rng);
        if let Some(count_scale) = encoding.count_scale {
            // The vector would otherwise double its capacity.
            values.reserve_exact(1);
            values.extend(quantise(&[self.centred_count], count_scale, encoding.clamp, rng));
        }
        QuantisedSum { values, is_within_sensitivity }
    }

    /// Scales, clamps and rounds the sum of an analysis. If `reports_capping`, the last value is replaced by the largest
    /// amount that the clamp cuts from another.
    ///
    /// That adds no sensitivity. If a unit moves a sum by `d`, it moves the clamped sum by `a` and the amount cut by `b`,
    /// where `|a| + |b| = |d|`, so `a^2 + b^2 <= d^2`. The largest amount moves by at most the largest `|b|`.
    pub fn quantise_analysis(
        mut self,
        encoding: &Encoding,
        reports_capping: bool,
        rng: &mut SecretRng,
    ) -> QuantisedSum {
        if let Some((last, sums)) = self.values.split_last_mut().filter(|_| reports_capping) {
            let cap = encoding.clamp as f64 / encoding.scale;
            *last = sums.iter().fold(0.0, |most: f64, sum| most.max(sum.abs() - cap));
        }
        let values = quantise(&self.values, encoding.scale, encoding.clamp, rng);
        self.values.zeroize();
        QuantisedSum { values, is_within_sensitivity: self.fits(encoding, encoding.scale) }
    }

    fn fits(&self, encoding: &Encoding, scale: f64) -> bool {
        self.bound * scale.abs() <= encoding.clip_norm * encoding.scale * (1.0 + TOLERANCE)
    }
}

impl QuantisedSum {
    /// Returns the integers of a round that has no noise.
    pub fn without_noise(self) -> Vec<i64> {
        self.values
    }
}

impl PreparedNoise {
    /// Adds the noise, modulo 2^32, to a sum of the same length, and consumes both.
    ///
    /// # Errors
    /// If the lengths differ, or one privacy unit could move the sum by more than the planned sensitivity.
    pub fn add_to(self, mut sum: QuantisedSum) -> Result<Vec<i64>, DpError> {
        if !sum.is_within_sensitivity {
            return Err(DpError::Unbounded);
        }
        self.add_to_values(&mut sum.values)?;
        Ok(sum.values)
    }
}
