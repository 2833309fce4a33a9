//! Chooses the sampling table for a requested sigma, and bounds the samples' total variation distance from the discrete
//! Gaussian.

use crate::error::{DpError, check_range};

/// Largest sigma for which a sample is a single draw from the table.
const SINGLE_TABLE_MAX: f64 = 1024.0;

/// Smoothing parameter. It limits the stride k of a two-draw sample `x1 + k * x2`: `1 + k^2 <= sigma / SMOOTHING`. With
/// this value, combining the draws adds less than 2^-128 to the total variation distance (derived in `mod.rs`).
const SMOOTHING: f64 = 2.13;

/// The extent of a table on each side of zero, as a multiple of the table's sigma. It is chosen so that
/// `exp(-13.4^2 / 2) < 2^-129`.
const RADIUS_IN_SIGMAS: f64 = 13.4;

/// The structure of a sampler: one table draw `x1` if the stride is 0, and otherwise `x1 + stride * x2` from two draws.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Layout {
    /// The requested sigma. The samples' actual sigma is equal to it, or larger by a rounding error.
    pub sigma: f64,
    /// The exact sigma of the distribution in the table.
    pub table_sigma: f64,
    /// The factor k of the second draw, or 0 if there is only one draw.
    pub stride: i64,
    /// A bound on the total variation distance of one sample from the discrete Gaussian.
    pub total_variation: f64,
}

impl Layout {
    /// The layout for a sigma.
    pub fn new(sigma: f64) -> Result<Self, DpError> {
        let high = 2.0_f64.powi(28);
        check_range("sigma", sigma, 0.5, high, "between 0.5 and 2^28")?;
        if sigma <= SINGLE_TABLE_MAX {
            let total_variation = table_variation(sigma);
            return Ok(Self { sigma, table_sigma: sigma, stride: 0, total_variation });
        }
        let stride = (sigma / SMOOTHING - 1.0).sqrt().floor();
        let root = (1.0 + stride * stride).sqrt();
        // With the stride k, `1 + k^2` is exact, and the square root and the division are correctly rounded. Raising
        // the result by four units in the last place therefore ensures `(1 + k^2) table_sigma^2 >= sigma^2`.
        let table_sigma = sigma / root * (1.0 + 4.0 * f64::EPSILON);
        let total_variation = 2.0 * table_variation(table_sigma) + ULP_128;
        Ok(Self { sigma, table_sigma, stride: stride as i64, total_variation })
    }
}

/// Returns the number of table entries on each side of zero.
pub(super) fn table_radius(table_sigma: f64) -> u32 {
    (RADIUS_IN_SIGMAS * table_sigma).ceil() as u32 + 2
}

/// 2^-128.
const ULP_128: f64 = 1.0 / (18_446_744_073_709_551_616.0 * 18_446_744_073_709_551_616.0);

/// A conservative bound on the total variation distance of one table draw from the discrete Gaussian: half the sum of
/// the errors in all probabilities. The errors are 2^-128 per table entry, 2^-127 for the sample value 0, and the mass
/// of the omitted tails.
fn table_variation(table_sigma: f64) -> f64 {
    (2.0 * f64::from(table_radius(table_sigma)) + 8.0) * ULP_128
}

#[cfg(test)]
mod tests {
    use super::*;
    use dashu_ratio::RBig;
    use proptest::prelude::*;

    fn exact(v: f64) -> RBig {
        RBig::try_from(v).unwrap()
    }

    #[test]
    fn total_variation_is_negligible_for_a_large_job() {
        assert_eq!(ULP_128, 2.0_f64.powi(-128));
        for sigma in [0.5, 1.0, 1024.0, 1025.0, 8000.0, 1e5, 2.0_f64.powi(28)] {
            let layout = Layout::new(sigma).unwrap();
            // The factor 1e11 is the number of noise samples in a large job: a million coordinates, a thousand rounds
            // and a hundred nodes.
            assert!(layout.total_variation * 1e11 < 1e-21, "{sigma}: {layout:?}");
        }
        assert!(Layout::new(8000.0).unwrap().table_sigma < 200.0);
        for sigma in [0.4, f64::NAN, f64::INFINITY, 1e9] {
            assert!(Layout::new(sigma).is_err());
        }
    }

    proptest! {
        #[test]
        fn realised_sigma_is_never_smaller(log_sigma in 10.01..28.0_f64) {
            let sigma = 2.0_f64.powf(log_sigma);
            let layout = Layout::new(sigma).unwrap();
            let factor = RBig::from(1 + layout.stride * layout.stride);
            let realised = &factor * exact(layout.table_sigma) * exact(layout.table_sigma);
            let requested = exact(sigma) * exact(sigma);
            prop_assert!(realised >= requested);
            prop_assert!(realised <= requested * exact(1.0 + 1e-14));
            // Check the smoothing condition `1 + k^2 <= sigma / SMOOTHING` in exact arithmetic.
            prop_assert!(factor * exact(SMOOTHING) <= exact(sigma));
        }
    }
}
