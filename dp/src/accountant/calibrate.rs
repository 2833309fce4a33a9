//! Finds the smallest noise multiplier that meets a target epsilon.

use super::convert::epsilon;
use super::curve::RdpCurve;
use super::gaussian::subsampled_gaussian;
pub use super::gaussian::{MAX_NOISE_MULTIPLIER, MIN_NOISE_MULTIPLIER};
use crate::error::{DpError, check_range};

/// Relative width at which the bisection stops.
const BISECTION_TOLERANCE: f64 = 1e-7;

/// Returns the smallest noise multiplier z, rounded upwards, at which `fixed` plus `steps` releases at sampling rate
/// `q` cost at most `target_epsilon` at `delta`.
///
/// `fixed` is the Renyi DP curve of the job's releases whose noise does not depend on z, such as the release of the
/// feature statistics; `correction`, which is also independent of z, is what each of the `steps` releases costs in
/// addition to its subsampled Gaussian cost ([`discrete_correction`](super::discrete_correction), or [`RdpCurve::zero`]
/// with wide or compact encoding). The returned z is checked: its epsilon is at most the target.
///
/// # Errors
/// If a parameter is outside its domain, or [`DpError::Unreachable`] if even a very large z does not
/// meet the target because `fixed` alone exceeds it.
pub fn calibrate(
    target_epsilon: f64,
    delta: f64,
    fixed: &RdpCurve,
    steps: u32,
    q: f64,
    correction: &RdpCurve,
) -> Result<f64, DpError> {
    check_range("target_epsilon", target_epsilon, 1e-6, 1e6, "between 1e-6 and 1e6")?;
    if steps == 0 {
        return Err(DpError::parameter("steps", steps, "at least 1"));
    }
    let cost = |z: f64| -> Result<f64, DpError> {
        let step = &subsampled_gaussian(q, z)? + correction;
        Ok(epsilon(&(fixed + &step.times(steps)), delta)?.epsilon)
    };
    let mut high = 1.0;
    while cost(high)? > target_epsilon {
        high *= 2.0;
        if high > 1e6 {
            let floor = cost(high)?;
            return Err(DpError::Unreachable { target: target_epsilon, delta, floor });
        }
    }
    let mut low = high / 2.0;
    while high > 2.0 * MIN_NOISE_MULTIPLIER && cost(low)? <= target_epsilon {
        high = low;
        low /= 2.0;
    }
    while high - low > BISECTION_TOLERANCE * high {
        let middle = low + (high - low) / 2.0;
        if cost(middle)? <= target_epsilon {
            high = middle;
        } else {
            low = middle;
        }
    }
    Ok(high)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calibration_matches_reference_noise_multipliers() {
        // Each case is a target epsilon and its noise multiplier, rounded to two decimals, for 200 steps at sampling
        // rate 0.1.
        for (target, expected) in [(1.0, 6.59), (2.0, 3.58), (4.0, 2.05), (8.0, 1.28)] {
            let zero_curve = RdpCurve::zero();
            let z = calibrate(target, 1e-6, &zero_curve, 200, 0.1, &zero_curve).unwrap();
            assert!((z - expected).abs() < 0.0051, "epsilon {target}: z = {z}");
            let epsilon_at = |z| {
                let curve = subsampled_gaussian(0.1, z).unwrap().times(200);
                epsilon(&curve, 1e-6).unwrap().epsilon
            };
            assert!(epsilon_at(z) <= target);
            assert!(
                epsilon_at(z * (1.0 - 2e-7)) > target,
                "a smaller noise multiplier also meets the target"
            );
        }
    }

    #[test]
    fn additional_releases_with_fixed_noise_raise_the_calibrated_noise() {
        let zero_curve = RdpCurve::zero();
        let statistics = subsampled_gaussian(1.0, 10.0).unwrap();
        let z_without_statistics =
            calibrate(2.0, 1e-6, &zero_curve, 200, 0.1, &zero_curve).unwrap();
        let z_with_statistics = calibrate(2.0, 1e-6, &statistics, 200, 0.1, &zero_curve).unwrap();
        assert!(z_with_statistics > z_without_statistics * 1.01);
        // One unsampled release at noise multiplier 1 alone costs an epsilon above 5, so the target of 2 is
        // unreachable.
        let expensive = subsampled_gaussian(1.0, 1.0).unwrap();
        let refused = calibrate(2.0, 1e-6, &expensive, 200, 0.1, &zero_curve);
        assert!(matches!(refused, Err(DpError::Unreachable { floor, .. }) if floor > 5.0));
        assert!(calibrate(2.0, 1e-6, &zero_curve, 0, 0.1, &zero_curve).is_err());
        assert!(calibrate(f64::NAN, 1e-6, &zero_curve, 1, 0.1, &zero_curve).is_err());
    }
}
