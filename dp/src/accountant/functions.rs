//! Exponentials and logarithms that use only `+ - * /` in a fixed order, and are therefore bit-identical on every
//! processor.
//!
//! Math libraries differ in the last bit between machines. Values on which all parties must agree exactly, such as the
//! scale of a job's noise, must not depend on the machine, so the code for privacy loss distributions uses these
//! functions. The functions are accurate to a few units in the last place.

use std::f64::consts::{LN_2, LOG2_E, SQRT_2};

/// `ln 2` split into two parts. The first has enough trailing zero bits that its product with any integer up to 2^20 is
/// exact.
const LN_2_HIGH: f64 = 6.931_471_803_691_238e-1;
const LN_2_LOW: f64 = 1.908_214_929_270_587_7e-10;

/// `1 / n!` from n = 14 down to 2. For `|r| <= ln 2 / 2`, the omitted terms of the Taylor series of `e^r - 1` are below
/// 3e-19 times its first term.
const INVERSE_FACTORIALS: [f64; 13] = [
    1.0 / 87_178_291_200.0,
    1.0 / 6_227_020_800.0,
    1.0 / 479_001_600.0,
    1.0 / 39_916_800.0,
    1.0 / 3_628_800.0,
    1.0 / 362_880.0,
    1.0 / 40_320.0,
    1.0 / 5_040.0,
    1.0 / 720.0,
    1.0 / 120.0,
    1.0 / 24.0,
    1.0 / 6.0,
    1.0 / 2.0,
];

/// Mask of the mantissa bits of an `f64`.
const MANTISSA_MASK: u64 = (1 << 52) - 1;

/// `e^x`.
#[inline]
pub(crate) fn exp(x: f64) -> f64 {
    // `e^x` overflows above 709.8, and underflows to zero below -745.2.
    if x.is_nan() || x > 709.8 {
        return if x.is_nan() { x } else { f64::INFINITY };
    }
    if x < -745.2 {
        return 0.0;
    }
    // Split `x` into `power * ln 2 + remainder`. Round down manually, because `floor` is a function call on baseline
    // x86-64.
    let shifted = x * LOG2_E + 0.5;
    let power = shifted as i32 - i32::from(f64::from(shifted as i32) > shifted);
    let remainder = (x - f64::from(power) * LN_2_HIGH) - f64::from(power) * LN_2_LOW;
    // Multiply by `2^power` as two factors with half the exponent each, because near overflow and underflow `2^power`
    // itself is not a normal `f64`.
    let half = power >> 1;
    (1.0 + exp_m1_series(remainder)) * power_of_two(half) * power_of_two(power - half)
}

/// Computes `e^x - 1`, accurately even near zero.
pub(crate) fn exp_m1(x: f64) -> f64 {
    if x.abs() < LN_2 / 2.0 { exp_m1_series(x) } else { exp(x) - 1.0 }
}

/// The natural logarithm.
pub(crate) fn ln(x: f64) -> f64 {
    if x.is_nan() || x <= 0.0 || x == f64::INFINITY {
        return match x {
            0.0 => f64::NEG_INFINITY,
            x if x > 0.0 => x,
            _ => f64::NAN,
        };
    }
    // Scale subnormal numbers into the normal range.
    let (x, exponent_shift) = if x < f64::MIN_POSITIVE { (x * TWO_54, 54.0) } else { (x, 0.0) };
    let (mut exponent, mut mantissa) =
        ((x.to_bits() >> 52) as f64 - 1023.0 - exponent_shift, significand(x));
    if mantissa > SQRT_2 {
        (exponent, mantissa) = (exponent + 1.0, mantissa / 2.0);
    }
    exponent * LN_2_HIGH + (twice_atanh((mantissa - 1.0) / (mantissa + 1.0)) + exponent * LN_2_LOW)
}

/// Computes `ln(1 + x)`, accurately even near zero.
pub(crate) fn ln_1p(x: f64) -> f64 {
    // In this range, `|x / (2 + x)| <= 0.172`, as `twice_atanh` requires.
    if (-0.29..0.41).contains(&x) { twice_atanh(x / (2.0 + x)) } else { ln(1.0 + x) }
}

/// Rounds a positive number down to a power of two.
pub(crate) fn power_of_two_below(x: f64) -> f64 {
    f64::from_bits(x.to_bits() & !MANTISSA_MASK)
}

const TWO_54: f64 = (1_u64 << 54) as f64;

/// `e^r - 1` for `|r| <= ln 2 / 2`.
fn exp_m1_series(r: f64) -> f64 {
    r + r * r * INVERSE_FACTORIALS.iter().fold(0.0, |sum, factor| sum * r + factor)
}

/// `ln((1 + s) / (1 - s)) = 2 (s + s^3/3 + s^5/5 + ...)` for `|s| <= 0.172`.
fn twice_atanh(s: f64) -> f64 {
    let square = s * s;
    let higher_terms =
        (1..=11).rev().fold(0.0, |sum, n| (sum + 1.0 / f64::from(2 * n + 1)) * square);
    2.0 * s + 2.0 * s * higher_terms
}

/// Returns `2^n`. `n` must be the exponent of a normal `f64`, from -1022 to 1023.
fn power_of_two(n: i32) -> f64 {
    f64::from_bits(((n + 1023) as u64) << 52)
}

/// Returns the significand of a positive number, in [1, 2).
fn significand(x: f64) -> f64 {
    f64::from_bits((x.to_bits() & MANTISSA_MASK) | 1.0_f64.to_bits())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tolerated relative error against the platform's math library, which is accurate to one or two ULPs.
    const MAX_RELATIVE_ERROR: f64 = 6.0 * f64::EPSILON;

    fn assert_close(actual: f64, exact: f64, argument: f64) {
        assert!(
            (actual - exact).abs() <= MAX_RELATIVE_ERROR * exact.abs(),
            "{argument:e}: {actual:e} {exact:e}"
        );
    }

    #[test]
    fn results_match_the_standard_library() {
        for i in -7000_i32..7000 {
            let x = f64::from(i) / 10.007;
            assert_close(exp(x), x.exp(), x);
            for small in [x / 700.0, x * 1e-9, x * 1e-300] {
                assert_close(exp_m1(small), small.exp_m1(), small);
                assert_close(ln_1p(small.abs()), small.abs().ln_1p(), small.abs());
            }
            let large = x.exp();
            assert_close(ln(large), large.ln(), large);
            assert_close(ln_1p(large), large.ln_1p(), large);
            let negative_fraction = -f64::from(i.abs()) / 7001.0;
            assert_close(ln_1p(negative_fraction), negative_fraction.ln_1p(), negative_fraction);
        }
        for tiny in [5e-324, 1e-310, f64::MIN_POSITIVE] {
            assert_close(ln(tiny), tiny.ln(), tiny);
        }
        assert!((exp(-740.0) - (-740.0_f64).exp()).abs() <= 5e-324);
        for (x, below) in [(1.0, 1.0), (0.99, 0.5), (7.9, 4.0), (1e-3, 1.0 / 1024.0)] {
            assert_eq!(power_of_two_below(x), below);
        }
    }

    #[test]
    fn special_values_match_the_standard_library() {
        for x in [0.0, 800.0, -800.0, f64::INFINITY, f64::NEG_INFINITY] {
            assert_eq!((exp(x), exp_m1(x)), (x.exp(), x.exp_m1()), "{x}");
        }
        assert_eq!([ln(0.0), ln_1p(-1.0)], [f64::NEG_INFINITY; 2]);
        assert_eq!((ln(1.0), ln(f64::INFINITY)), (0.0, f64::INFINITY));
        assert!(
            [exp(f64::NAN), exp_m1(f64::NAN), ln(f64::NAN), ln(-1.0)].iter().all(|v| v.is_nan())
        );
    }

    /// Pins the exact bits on every processor. A change here affects values on which all parties of a job must agree.
    #[test]
    fn result_bits_are_pinned() {
        let results = [exp(1.0), exp(-0.3), exp_m1(1e-3), ln(10.0), ln_1p(0.25), ln_1p(-0.9)];
        assert_eq!(results.map(f64::to_bits), BITS);
    }

    const BITS: [u64; 6] = [
        4613303445314885482,
        4604847916870499333,
        4562256815529185082,
        4612367379483415830,
        4597207614006925857,
        13835739416338191638,
    ];

    /// Code that determines the scale of a job's noise must not call the platform's math library.
    #[test]
    fn noise_calibration_avoids_platform_math_functions() {
        for text in [
            include_str!("functions.rs"),
            include_str!("pld/filter/mod.rs"),
            include_str!("pld/filter/convolution.rs"),
            include_str!("pld/filter/normal.rs"),
            include_str!("pld/filter/price.rs"),
            include_str!("pld/filter/planned_job.rs"),
            include_str!("pld/filter/window.rs"),
        ] {
            let code = text.split("#[cfg(test)]").next().unwrap();
            for name in ["exp", "exp_m1", "exp2", "ln", "ln_1p", "log2", "powi", "powf", "mul_add"]
            {
                let call = format!(".{name}(");
                assert!(!code.contains(&call), "{call} in {}", code.lines().next().unwrap());
            }
        }
    }
}
