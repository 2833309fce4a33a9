//! Computes epsilon, the number of steps (composed releases) or the sampling rate from the other privacy parameters.
//! For the noise multiplier, see [`calibrate`](super::calibrate). Results are conservative: epsilon is rounded upwards,
//! and the steps and sampling rate downwards.

use super::convert::{Epsilon, epsilon};
use super::curve::RdpCurve;
use super::gaussian::subsampled_gaussian;
use crate::error::{DpError, check_range};

/// Relative width at which a bisection stops.
const BISECTION_TOLERANCE: f64 = 1e-7;
/// Lower end of the search for a sampling rate.
const MIN_SAMPLING_RATE: f64 = 1e-9;

/// Epsilon, rounded upwards, of `fixed` plus `steps` releases at sampling rate `q` and noise multiplier `z`: the
/// inverse of [`calibrate`](super::calibrate). `fixed` is the Renyi DP curve of the job's other releases. `correction`
/// is added to each step's subsampled Gaussian curve: it is a result of `discrete_correction`, or the zero curve if the
/// noise needs no such correction.
///
/// # Errors
/// If a parameter is outside its domain.
pub fn epsilon_for_noise(
    z: f64,
    delta: f64,
    fixed: &RdpCurve,
    steps: u32,
    q: f64,
    correction: &RdpCurve,
) -> Result<Epsilon, DpError> {
    let step = &subsampled_gaussian(q, z)? + correction;
    epsilon(&(fixed + &step.times(steps)), delta)
}

/// Returns the maximum number of steps that cost at most `target_epsilon` together with `fixed`, or 0 if not even one
/// fits. The result is capped at `u32::MAX`.
///
/// # Errors
/// If a parameter is outside its domain.
pub fn max_steps(
    target_epsilon: f64,
    delta: f64,
    fixed: &RdpCurve,
    q: f64,
    z: f64,
    correction: &RdpCurve,
) -> Result<u32, DpError> {
    check_range("target_epsilon", target_epsilon, 1e-6, 1e6, "between 1e-6 and 1e6")?;
    let step = &subsampled_gaussian(q, z)? + correction;
    let fits = |steps: u32| -> Result<bool, DpError> {
        Ok(epsilon(&(fixed + &step.times(steps)), delta)?.epsilon <= target_epsilon)
    };
    if !fits(0)? {
        return Ok(0);
    }
    // Invariant: `low` fits, `high` does not.
    let (mut low, mut high) = (0_u32, 1_u32);
    while fits(high)? {
        low = high;
        if high == u32::MAX {
            return Ok(high);
        }
        high = high.saturating_mul(2);
    }
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if fits(middle)? { low = middle } else { high = middle }
    }
    Ok(low)
}

/// The largest sampling rate, rounded downwards, at which `steps` releases with noise multiplier `z`
/// cost at most `target_epsilon` together with `fixed`.
///
/// # Errors
/// If a parameter is outside its domain, or [`DpError::Unreachable`] if even a sampling rate of 1e-9
/// costs more.
pub fn max_sampling_rate(
    target_epsilon: f64,
    delta: f64,
    fixed: &RdpCurve,
    steps: u32,
    z: f64,
    correction: &RdpCurve,
) -> Result<f64, DpError> {
    check_range("target_epsilon", target_epsilon, 1e-6, 1e6, "between 1e-6 and 1e6")?;
    let cost = |q: f64| Ok(epsilon_for_noise(z, delta, fixed, steps, q, correction)?.epsilon);
    if cost(1.0)? <= target_epsilon {
        return Ok(1.0);
    }
    let floor = cost(MIN_SAMPLING_RATE)?;
    if floor > target_epsilon {
        return Err(DpError::Unreachable { target: target_epsilon, delta, floor });
    }
    // Bisect geometrically, because rates span nine orders of magnitude.
    let (mut low, mut high) = (MIN_SAMPLING_RATE, 1.0_f64);
    while high > low * (1.0 + BISECTION_TOLERANCE) {
        let middle = (low * high).sqrt();
        if cost(middle)? <= target_epsilon { low = middle } else { high = middle }
    }
    Ok(low)
}

#[cfg(test)]
mod tests {
    use super::super::calibrate::calibrate;
    use super::*;

    #[test]
    fn solvers_return_the_tightest_feasible_value() {
        let zero_curve = RdpCurve::zero();
        let (delta, q, steps) = (1e-6, 0.1, 200);
        for target in [0.5, 2.0, 8.0] {
            let z = calibrate(target, delta, &zero_curve, steps, q, &zero_curve).unwrap();
            let achieved_epsilon =
                epsilon_for_noise(z, delta, &zero_curve, steps, q, &zero_curve).unwrap().epsilon;
            assert!(
                achieved_epsilon <= target && achieved_epsilon > target * (1.0 - 1e-5),
                "{achieved_epsilon}"
            );
            assert_eq!(max_steps(target, delta, &zero_curve, q, z, &zero_curve).unwrap(), steps);
            let rate =
                max_sampling_rate(target, delta, &zero_curve, steps, z, &zero_curve).unwrap();
            assert!((rate / q - 1.0).abs() < 1e-4 && rate >= q * (1.0 - 1e-6), "{rate}");
            let cost = |q| {
                epsilon_for_noise(z, delta, &zero_curve, steps, q, &zero_curve).unwrap().epsilon
            };
            assert!(cost(rate) <= target && cost(rate * (1.0 + 3e-7)) > target);
        }
    }

    #[test]
    fn solvers_include_fixed_cost_and_handle_extremes() {
        let zero_curve = RdpCurve::zero();
        let statistics = subsampled_gaussian(1.0, 10.0).unwrap();
        let steps_given = |fixed| max_steps(2.0, 1e-6, fixed, 0.1, 4.0, &zero_curve).unwrap();
        assert!(
            steps_given(&statistics) < steps_given(&zero_curve) && steps_given(&statistics) > 0
        );
        let spent = subsampled_gaussian(1.0, 0.5).unwrap();
        assert_eq!(steps_given(&spent), 0);
        assert_eq!(max_steps(9.0, 1e-6, &zero_curve, 1e-9, 1e9, &zero_curve).unwrap(), u32::MAX);
        assert_eq!(max_sampling_rate(9.0, 1e-6, &zero_curve, 1, 50.0, &zero_curve).unwrap(), 1.0);
        let refused = max_sampling_rate(2.0, 1e-6, &spent, 1, 50.0, &zero_curve);
        assert!(matches!(refused, Err(DpError::Unreachable { .. })));
        assert!(max_steps(f64::NAN, 1e-6, &zero_curve, 0.1, 1.0, &zero_curve).is_err());
        assert!(max_steps(1.0, 2.0, &zero_curve, 0.1, 1.0, &zero_curve).is_err());
        assert!(max_sampling_rate(1.0, 1e-6, &zero_curve, 5, 0.0, &zero_curve).is_err());
    }
}
