//! The mechanism that a round applies to an agency's sum, with or without noise. With noise, the encoding's parameters
//! are read from the [`Release`], so they always equal those that the privacy accountant used.

use serde::{Serialize, Serializer};

use super::bits::lane_bits;
use super::release::Release;
use super::{LANE_LIMIT, RESOLUTION};
use crate::clip::MAX_TERMS;
use crate::error::{DpError, check_range};

/// The fraction by which the clamp is enlarged to allow for floating-point error in a trainer's sum. It is far above
/// the relative error of any sum of 2^26 clipped contributions. No privacy guarantee depends on this value.
const SUM_ROUNDING: f64 = 1.0 / 1024.0;

/// An agency's integers stay below 2 to this power, so that scaling and rounding in f64 lose less than one unit.
const MAX_VALUE_BITS: u32 = 50;

/// How the sum of one kind of round is protected.
#[derive(Debug, Clone, PartialEq)]
pub enum Mechanism {
    /// Noise is added, with a differential privacy guarantee.
    Private(Release),
    /// Mode `none`: secure aggregation hides a node's vector within one sum, and there is no other protection.
    Plain(Encoding),
}

/// The quantisation of a node's sum to integers, before any noise.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Encoding {
    /// Poisson sampling rate of privacy units.
    pub sampling_rate: f64,
    /// L2 bound of one unit's contribution.
    pub clip_norm: f64,
    /// The factor by which real values are multiplied before they are rounded to integers.
    pub scale: f64,
    /// The scale of the last coordinate, which counts privacy units for adaptive clipping. Absent without adaptive
    /// clipping.
    pub count_scale: Option<f64>,
    /// Bound on the absolute value of each coordinate of a node's vector, after scaling and rounding.
    pub clamp: i64,
    /// Bit width of a lane (one element of the securely aggregated vector). The sum over all nodes fits for any data.
    pub lane_bits: u8,
}

impl Mechanism {
    /// Returns the parameters of the differentially private mechanism, or `None` without noise.
    pub fn release(&self) -> Option<&Release> {
        match self {
            Self::Private(release) => Some(release),
            Self::Plain(_) => None,
        }
    }

    /// Returns the mechanism without the final rounding of compact encoding, for audits that inspect a single vector.
    #[must_use]
    pub fn unrounded(&self) -> Self {
        match self {
            Self::Private(release) if release.step.is_some() => {
                Self::Private(Release { step: None, lane_bits: 32, ..release.clone() })
            }
            other => other.clone(),
        }
    }

    /// Returns the integer encoding, which precedes any noise.
    pub fn encoding(&self) -> Encoding {
        match *self {
            Self::Private(Release {
                ref parameters, scale, count_scale, clamp, lane_bits, ..
            }) => {
                let (sampling_rate, clip_norm) = (parameters.sampling_rate, parameters.clip_norm);
                Encoding { sampling_rate, clip_norm, scale, count_scale, clamp, lane_bits }
            }
            Self::Plain(encoding) => encoding,
        }
    }
}

/// Serialises the encoding's fields alongside `release`. The masks of every round are bound to a hash of this form.
impl Serialize for Mechanism {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct SerializedMechanism<'a> {
            #[serde(flatten)]
            encoding: Encoding,
            release: Option<&'a Release>,
        }
        SerializedMechanism { encoding: self.encoding(), release: self.release() }
            .serialize(serializer)
    }
}

impl Encoding {
    /// Derives an encoding without noise. `cohort` is the number of invited nodes, and `units` the maximum number of
    /// units in a node's batch (1 to 2^26).
    ///
    /// The scale is `RESOLUTION * sqrt(dimension) / clip_norm`, as in a private release. With `finest`, it is instead
    /// the largest scale at which the sum of all units fits into 32 bits. That suits counts, which clamping would
    /// falsify, and the sums for a variance, which is a small difference of large numbers and so needs high precision.
    /// The clamp is the largest scaled coordinate that a batch's sum can reach, or the largest integer with
    /// `cohort * clamp < 2^31` if that is smaller.
    ///
    /// # Errors
    /// If a parameter is outside its domain.
    pub fn plain(
        (sampling_rate, clip_norm): (f64, f64),
        (dimension, cohort): (usize, u16),
        units: u64,
        finest: bool,
    ) -> Result<Self, DpError> {
        check_range("clip_norm", clip_norm, 1e-30, 1e30, "between 1e-30 and 1e30")?;
        if dimension == 0 || dimension > 1 << 40 {
            return Err(DpError::parameter("dimension", dimension, "between 1 and 2^40"));
        }
        if cohort == 0 {
            return Err(DpError::parameter("cohort", cohort, "at least 1"));
        }
        if units == 0 || units > MAX_TERMS {
            return Err(DpError::parameter("max_units_per_node", units, "between 1 and 2^26"));
        }
        let max_clamp = (LANE_LIMIT / f64::from(cohort)).floor();
        let scale = if finest {
            // The margin of 2 keeps `reachable`, which adds 1 and is then rounded up, within `max_clamp`.
            (max_clamp - 2.0) / (clip_norm * (1.0 + SUM_ROUNDING) * units as f64)
        } else {
            RESOLUTION * (dimension as f64).sqrt() / clip_norm
        };
        let reachable = scale * clip_norm * (1.0 + SUM_ROUNDING) * units as f64 + 1.0;
        let clamp = max_clamp.min(reachable.ceil()) as i64;
        let lane_bits = lane_bits(cohort, clamp, 0.0);
        Ok(Self { sampling_rate, clip_norm, scale, count_scale: None, clamp, lane_bits })
    }

    /// Refines a [plain](Self::plain) encoding for values that are sent in two lanes of 32 bits, as
    /// `low + high * 2^low_bits` with `|low| <= 2^(low_bits - 1)`. Returns the encoding and `low_bits`.
    ///
    /// `high` has the range of the original encoding, so its sum fits. The sum of `low` over the `cohort` is at most 2^30.
    #[must_use]
    pub fn in_two_lanes(self, cohort: u16) -> (Self, u8) {
        let cohort_bits = u32::from(cohort).next_power_of_two().ilog2();
        let high_bits = self.clamp.max(1).ilog2() + 1;
        let low_bits = (31 - cohort_bits).min(MAX_VALUE_BITS - high_bits);
        let (scale, clamp) = (self.scale * f64::from(1_u32 << low_bits), self.clamp << low_bits);
        (Self { scale, clamp, lane_bits: 32, ..self }, low_bits as u8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_sum_cannot_wrap() {
        for cohort in [1, 2, 3, 7, 100, 65_535] {
            let encoding = Encoding::plain((1.0, 1.0), (10_000, cohort), MAX_TERMS, false).unwrap();
            assert!(i64::from(cohort) * encoding.clamp < 1 << 31);
            assert!(i64::from(cohort) * (encoding.clamp + 1) >= 1 << 31);
            assert_eq!(encoding.scale, 10_000.0);
            assert_eq!(encoding.lane_bits, 32);
        }
        for (clip_norm, shape, units) in [
            (0.0, (1, 1), 1),
            (1.0, (0, 1), 1),
            (1.0, (1, 0), 1),
            (1.0, (1, 1), 0),
            (1.0, (1, 1), MAX_TERMS + 1),
        ] {
            assert!(Encoding::plain((1.0, clip_norm), shape, units, false).is_err());
        }
    }

    proptest! {
        #[test]
        fn sums_of_lane_pairs_are_exact_for_any_cohort(
            cohort in 1..=20_000_u16, share in -1.0..=1.0_f64,
        ) {
            let plain = Encoding::plain((1.0, 1e3), (4, cohort), 1, true).unwrap();
            let (Encoding { clamp, scale, .. }, bits) = plain.in_two_lanes(cohort);
            prop_assert!(clamp as f64 >= 1e3 * scale && clamp <= 1 << MAX_VALUE_BITS);
            prop_assert!(scale > 5e6);
            // Every agency sends the same values: both extremes, the largest low part, and any other.
            let values = [clamp, -clamp, 1 << (bits - 1), (share * clamp as f64) as i64];
            let lanes = crate::to_lane_pairs(&values, bits);
            let sum: Vec<u32> = lanes.iter().map(|lane| lane.wrapping_mul(cohort.into())).collect();
            let expected = values.map(|value| value * i64::from(cohort));
            prop_assert_eq!(crate::from_lane_pairs(&sum, bits), expected);
            prop_assert_eq!(crate::from_lane_pairs(&crate::to_lane_pairs(&expected, bits), bits), expected);
        }

        #[test]
        fn lane_bits_are_minimal_and_sufficient(
            dimension in 1..1_000_000_usize, cohort in 1..=u16::MAX, log_units in 0..26_u32,
        ) {
            let units = 1 << log_units;
            let plain = Encoding::plain((1.0, 0.5), (dimension, cohort), units, false).unwrap();
            let max_sum = i64::from(cohort) * plain.clamp;
            prop_assert!((8..=32).contains(&plain.lane_bits));
            prop_assert!(max_sum < 1 << (plain.lane_bits - 1));
            prop_assert!(plain.lane_bits == 8 || max_sum >= 1 << (plain.lane_bits - 2));
            // `reach` is the largest scaled coordinate that a batch can have; 100 is `RESOLUTION`.
            let reach = units as f64 * 100.0 * (dimension as f64).sqrt();
            prop_assert!(plain.clamp as f64 >= reach || max_sum + i64::from(cohort) >= 1 << 31);
            let more = (dimension, cohort.saturating_add(1));
            let more = Encoding::plain((1.0, 0.5), more, units, false);
            prop_assert!(more.unwrap().lane_bits >= plain.lane_bits);
        }
    }
}
