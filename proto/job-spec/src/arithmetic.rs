//! Elementary functions that give the same bits on every processor, for state that all parties must compute
//! identically.

/// The natural logarithm of a positive, finite number, using only `+ - * /`: range reduction by powers of two, then the
/// series of `2 artanh((x - 1) / (x + 1))`.
pub fn ln(mut number: f64) -> f64 {
    let mut halvings = 0.0;
    while number > 1.5 {
        (number, halvings) = (number / 2.0, halvings + 1.0);
    }
    while number < 0.75 {
        (number, halvings) = (number * 2.0, halvings - 1.0);
    }
    let ratio = (number - 1.0) / (number + 1.0);
    let (mut power, mut sum) = (ratio, 0.0);
    for odd in (1..40).step_by(2) {
        sum += power / f64::from(odd);
        power *= ratio * ratio;
    }
    2.0 * sum + halvings * std::f64::consts::LN_2
}

/// The logarithm of a ratio of noisy sums. The ratio is limited to `[1e-9, 1e9]`, and counts as 1 if it is not a number.
pub fn ln_ratio(numerator: f64, denominator: f64) -> f64 {
    let ratio = numerator / denominator;
    if ratio.is_nan() { 0.0 } else { ln(ratio.clamp(1e-9, 1e9)) }
}

/// Computes `base^exponent` by repeated squaring, which gives the same bits on every platform.
pub fn power(base: f64, mut exponent: u32) -> f64 {
    let (mut square, mut out) = (base, 1.0);
    while exponent > 0 {
        if exponent % 2 == 1 {
            out *= square;
        }
        square *= square;
        exponent /= 2;
    }
    out
}

/// Returns the L2 norm of two values.
pub fn hypotenuse(first: f64, second: f64) -> f64 {
    (first * first + second * second).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ln_matches_the_standard_library() {
        for number in [1e-3, 0.2, 0.74, 0.75, 1.0, 1.4, 1.6, 3.0, 199.0] {
            assert!((ln(number) - number.ln()).abs() < 1e-12, "{number}");
        }
    }

    #[test]
    fn every_ratio_has_a_finite_logarithm() {
        for (a, b) in [(0.0, 0.0), (1.0, 0.0), (-1.0, 2.0), (f64::NAN, 1.0), (f64::INFINITY, 1.0)] {
            // The ratio is clamped, so the magnitude is at most ln(1e9), which is about 20.7.
            assert!(ln_ratio(a, b).abs() < 21.0, "{a} / {b}");
        }
    }
}
