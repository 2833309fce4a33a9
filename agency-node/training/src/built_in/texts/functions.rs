//! Vectorised GELU, softmax and layer normalisation, with their derivatives.
//!
//! The kernels are compiled for several instruction sets, one of which is chosen at run time. Each row's result is
//! bitwise independent of other rows. Matrices are stored in panels of `LANES` columns each. The last panel is padded
//! to that width.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use pulp::{Arch, Simd, WithSimd};

use crate::built_in::panels::{LANES, Panels};

/// A SIMD kernel with its arguments.
enum Kernel<'a> {
    Gelu(&'a mut Panels<f32>, &'a mut Panels<f32>),
    Softmax(&'a mut Panels<f32>),
    SoftmaxBackward(&'a Panels<f32>, &'a mut Panels<f32>),
    Multiply(&'a mut Panels<f32>, &'a Panels<f32>),
    Scale(&'a mut Panels<f32>, f32),
    Normalise(&'a Norm, &'a mut Panels<f32>, &'a mut NormState),
    NormBackward(&'a Norm, &'a NormState, &'a mut Panels<f32>),
}

impl WithSimd for Kernel<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        match self {
            Self::Gelu(values, derivatives) => gelu_rows(simd, values, derivatives),
            Self::Softmax(values) => softmax_rows(simd, values),
            Self::SoftmaxBackward(probabilities, gradient) => {
                softmax_backward_rows(simd, probabilities, gradient)
            }
            Self::Multiply(values, by) => multiply_rows(simd, values, by),
            Self::Scale(values, factor) => scale_rows(simd, values, factor),
            Self::Normalise(norm, values, state) => norm.forward_rows(simd, values, state),
            Self::NormBackward(norm, state, gradient) => norm.backward_rows(simd, state, gradient),
        }
    }
}

/// Replaces each number by its GELU, `x P(X <= x)` for a standard normal X, and writes the derivative into
/// `derivatives`.
pub(super) fn gelu(values: &mut Panels<f32>, derivatives: &mut Panels<f32>) {
    Arch::new().dispatch(Kernel::Gelu(values, derivatives));
}

/// Replaces each row by its softmax.
pub(super) fn softmax(values: &mut Panels<f32>) {
    Arch::new().dispatch(Kernel::Softmax(values));
}

/// Backpropagates through a softmax with output s: replaces each gradient row g with `s (g - g . s)`.
pub(super) fn softmax_backward(probabilities: &Panels<f32>, gradient: &mut Panels<f32>) {
    Arch::new().dispatch(Kernel::SoftmaxBackward(probabilities, gradient));
}

/// Multiplies element by element, in place.
pub(super) fn multiply(values: &mut Panels<f32>, by: &Panels<f32>) {
    Arch::new().dispatch(Kernel::Multiply(values, by));
}

/// `exp(x)` with a relative error below 3e-7 for x from -87 to 88; x is clamped to these bounds. NaN stays NaN.
///
/// The method is that of `expf` in the Cephes library: with `x = n ln 2 + r` for an integer n, the result is `2^n`
/// times a polynomial in r.
#[inline(always)]
fn exp<S: Simd>(simd: S, x: S::f32s) -> S::f32s {
    // Adding 1.5 * 2^23 rounds a value to an integer, which ends up in the low bits of the mantissa.
    const ROUND: f32 = 12_582_912.0;
    let splat = |value| simd.splat_f32s(value);
    let (low, high) = (splat(-87.0), splat(88.0));
    let x = simd.select_f32s(simd.less_than_f32s(x, low), low, x);
    let x = simd.select_f32s(simd.less_than_f32s(high, x), high, x);
    let rounded = simd.mul_add_e_f32s(x, splat(std::f32::consts::LOG2_E), splat(ROUND));
    let power = simd.sub_f32s(rounded, splat(ROUND));
    // Subtract `power * ln 2`, with ln 2 split into two constants for accuracy.
    let remainder = simd.mul_add_e_f32s(power, splat(-0.693_359_4), x);
    let remainder = simd.mul_add_e_f32s(power, splat(2.121_944_4e-4), remainder);
    let mut sum = splat(1.987_569_1e-4);
    for coefficient in [1.398_199_9e-3, 8.333_452e-3, 4.166_579_6e-2, 1.666_666_5e-1, 0.5] {
        sum = simd.mul_add_e_f32s(sum, remainder, splat(coefficient));
    }
    let sum = simd.mul_add_e_f32s(simd.mul_f32s(sum, remainder), remainder, remainder);
    // Build `2^power` by writing `power + 127` into the exponent field of an f32.
    let bits = simd.transmute_u32s_f32s(rounded);
    let exponent = simd.splat_u32s(127u32.wrapping_sub(ROUND.to_bits()));
    let bits = simd.wrapping_dyn_shl_u32s(simd.add_u32s(bits, exponent), simd.splat_u32s(23));
    simd.mul_f32s(simd.add_f32s(sum, splat(1.0)), simd.transmute_f32s_u32s(bits))
}

/// Computes GELU and its derivative. The error function is approximated by Abramowitz and Stegun's formula 7.1.26, with
/// an error below 1.5e-7.
#[inline(always)]
fn gelu_rows<S: Simd>(simd: S, values: &mut Panels<f32>, derivatives: &mut Panels<f32>) {
    let splat = |value| simd.splat_f32s(value);
    for panel in 0..values.panel_count() {
        for row in 0..values.rows() {
            let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
            let (derivatives, _) = S::as_mut_simd_f32s(derivatives.lanes_mut(panel, row));
            for part in 0..numbers.len() {
                let x = numbers[part];
                let erf_argument =
                    simd.mul_f32s(simd.abs_f32s(x), splat(std::f32::consts::FRAC_1_SQRT_2));
                let t = simd.mul_add_e_f32s(erf_argument, splat(0.327_591_1), splat(1.0));
                let t = simd.div_f32s(splat(1.0), t);
                let mut sum = splat(1.061_405_4);
                for coefficient in [-1.453_152, 1.421_413_8, -0.284_496_74, 0.254_829_6, 0.0] {
                    sum = simd.mul_add_e_f32s(sum, t, splat(coefficient));
                }
                let gaussian = exp(simd, simd.mul_f32s(simd.neg_f32s(erf_argument), erf_argument));
                let tail = simd.mul_f32s(simd.mul_f32s(sum, gaussian), splat(0.5));
                let negative = simd.less_than_f32s(x, splat(0.0));
                let cdf = simd.select_f32s(negative, tail, simd.sub_f32s(splat(1.0), tail));
                numbers[part] = simd.mul_f32s(x, cdf);
                // The normal density is `exp(-x^2 / 2) / sqrt(2 pi)`.
                let density = simd.mul_f32s(gaussian, splat(0.398_942_3));
                derivatives[part] = simd.mul_add_e_f32s(x, density, cdf);
            }
        }
    }
}

#[inline(always)]
fn softmax_rows<S: Simd>(simd: S, values: &mut Panels<f32>) {
    let (count, width) = (values.panel_count(), values.width());
    for row in 0..values.rows() {
        // Exclude the padding lanes of the last panel.
        let padding = &mut values.lanes_mut(count - 1, row)[width - (count - 1) * LANES..];
        padding.fill(f32::NEG_INFINITY);
        let mut maxima = [f32::NEG_INFINITY; LANES];
        for panel in 0..count {
            let (numbers, _) = S::as_simd_f32s(values.lanes(panel, row));
            let (maxima, _) = S::as_mut_simd_f32s(&mut maxima);
            for part in 0..maxima.len() {
                let is_greater = simd.less_than_f32s(maxima[part], numbers[part]);
                maxima[part] = simd.select_f32s(is_greater, numbers[part], maxima[part]);
            }
        }
        let mut largest = f32::NEG_INFINITY;
        for lane in 0..LANES {
            largest = if maxima[lane] > largest { maxima[lane] } else { largest };
        }
        let (largest, mut sums) = (simd.splat_f32s(largest), [0.0; LANES]);
        for panel in 0..count {
            let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
            let (sums, _) = S::as_mut_simd_f32s(&mut sums);
            for part in 0..numbers.len() {
                numbers[part] = exp(simd, simd.sub_f32s(numbers[part], largest));
                sums[part] = simd.add_f32s(sums[part], numbers[part]);
            }
        }
        values.lanes_mut(count - 1, row)[width - (count - 1) * LANES..].fill(0.0);
        let factor = simd.splat_f32s(1.0 / sum_lanes(&sums));
        for panel in 0..count {
            let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
            for part in 0..numbers.len() {
                numbers[part] = simd.mul_f32s(numbers[part], factor);
            }
        }
    }
}

#[inline(always)]
fn softmax_backward_rows<S: Simd>(
    simd: S,
    probabilities: &Panels<f32>,
    gradient: &mut Panels<f32>,
) {
    for row in 0..probabilities.rows() {
        let mut sums = [0.0; LANES];
        for panel in 0..probabilities.panel_count() {
            let (probabilities, _) = S::as_simd_f32s(probabilities.lanes(panel, row));
            let (derivatives, _) = S::as_simd_f32s(gradient.lanes(panel, row));
            let (sums, _) = S::as_mut_simd_f32s(&mut sums);
            for part in 0..sums.len() {
                sums[part] =
                    simd.mul_add_e_f32s(probabilities[part], derivatives[part], sums[part]);
            }
        }
        let mean = simd.splat_f32s(sum_lanes(&sums));
        for panel in 0..probabilities.panel_count() {
            let (probabilities, _) = S::as_simd_f32s(probabilities.lanes(panel, row));
            let (derivatives, _) = S::as_mut_simd_f32s(gradient.lanes_mut(panel, row));
            for part in 0..derivatives.len() {
                derivatives[part] =
                    simd.mul_f32s(probabilities[part], simd.sub_f32s(derivatives[part], mean));
            }
        }
    }
}

/// Multiplies all numbers by a factor.
pub(super) fn scale(values: &mut Panels<f32>, factor: f32) {
    Arch::new().dispatch(Kernel::Scale(values, factor));
}

#[inline(always)]
fn scale_rows<S: Simd>(simd: S, values: &mut Panels<f32>, factor: f32) {
    let factor = simd.splat_f32s(factor);
    for panel in 0..values.panel_count() {
        for row in 0..values.rows() {
            let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
            for part in 0..numbers.len() {
                numbers[part] = simd.mul_f32s(numbers[part], factor);
            }
        }
    }
}

#[inline(always)]
fn multiply_rows<S: Simd>(simd: S, values: &mut Panels<f32>, by: &Panels<f32>) {
    for panel in 0..values.panel_count() {
        for row in 0..values.rows() {
            let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
            let (by, _) = S::as_simd_f32s(by.lanes(panel, row));
            for part in 0..numbers.len() {
                numbers[part] = simd.mul_f32s(numbers[part], by[part]);
            }
        }
    }
}

/// Layer normalisation of each row: zero mean and unit variance, then scale and shift.
pub(super) struct Norm {
    /// The scale, shift and column mask, one row each. The mask is 1 in the matrix's real columns and 0 in the columns
    /// that pad the last panel.
    weight: Panels<f32>,
    bias: Panels<f32>,
    column_mask: Panels<f32>,
    /// Added to the variance before the square root.
    epsilon: f32,
}

/// State saved for the backward pass: the normalised rows, and the inverse standard deviation of each.
#[derive(Default)]
pub(super) struct NormState {
    normalised: Panels<f32>,
    inverse_std: Vec<f32>,
}

impl Norm {
    pub(super) fn new(weight: &[f32], bias: &[f32], epsilon: f32) -> Self {
        let as_row = |values: &[f32]| {
            let mut row = Panels::new(1, values.len());
            row.fill(values);
            row
        };
        let column_mask = as_row(&vec![1.0; weight.len()]);
        Self { weight: as_row(weight), bias: as_row(bias), column_mask, epsilon }
    }

    pub(super) fn forward(&self, values: &mut Panels<f32>, state: &mut NormState) {
        Arch::new().dispatch(Kernel::Normalise(self, values, state));
    }

    /// Replaces the output gradient with the input gradient.
    pub(super) fn backward(&self, state: &NormState, gradient: &mut Panels<f32>) {
        Arch::new().dispatch(Kernel::NormBackward(self, state, gradient));
    }

    #[inline(always)]
    fn forward_rows<S: Simd>(&self, simd: S, values: &mut Panels<f32>, state: &mut NormState) {
        let (rows, count, width) = (values.rows(), values.panel_count(), values.width() as f32);
        state.normalised.resize(rows, values.width());
        state.inverse_std.clear();
        for row in 0..rows {
            let mut sums = [0.0; LANES];
            for panel in 0..count {
                let (numbers, _) = S::as_simd_f32s(values.lanes(panel, row));
                let (sums, _) = S::as_mut_simd_f32s(&mut sums);
                for part in 0..sums.len() {
                    sums[part] = simd.add_f32s(sums[part], numbers[part]);
                }
            }
            let (mean, mut squares) = (simd.splat_f32s(sum_lanes(&sums) / width), [0.0; LANES]);
            for panel in 0..count {
                let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
                let (column_mask, _) = S::as_simd_f32s(self.column_mask.lanes(panel, 0));
                let (squares, _) = S::as_mut_simd_f32s(&mut squares);
                for part in 0..squares.len() {
                    let centred =
                        simd.mul_f32s(simd.sub_f32s(numbers[part], mean), column_mask[part]);
                    squares[part] = simd.mul_add_e_f32s(centred, centred, squares[part]);
                    numbers[part] = centred;
                }
            }
            let inverse_std = 1.0 / (sum_lanes(&squares) / width + self.epsilon).sqrt();
            state.inverse_std.push(inverse_std);
            let inverse_std = simd.splat_f32s(inverse_std);
            for panel in 0..count {
                let (numbers, _) = S::as_mut_simd_f32s(values.lanes_mut(panel, row));
                let (normalised, _) = S::as_mut_simd_f32s(state.normalised.lanes_mut(panel, row));
                let (weight, _) = S::as_simd_f32s(self.weight.lanes(panel, 0));
                let (bias, _) = S::as_simd_f32s(self.bias.lanes(panel, 0));
                for part in 0..numbers.len() {
                    normalised[part] = simd.mul_f32s(numbers[part], inverse_std);
                    numbers[part] = simd.mul_add_e_f32s(normalised[part], weight[part], bias[part]);
                }
            }
        }
    }

    #[inline(always)]
    fn backward_rows<S: Simd>(&self, simd: S, state: &NormState, gradient: &mut Panels<f32>) {
        // With n the normalised row and g the output gradient times the scale, the input gradient is
        // `(g - mean(g) - n mean(g n)) * inverse_std`.
        let (count, width) = (gradient.panel_count(), gradient.width() as f32);
        for row in 0..gradient.rows() {
            let (mut sums, mut products) = ([0.0; LANES], [0.0; LANES]);
            for panel in 0..count {
                let (derivatives, _) = S::as_mut_simd_f32s(gradient.lanes_mut(panel, row));
                let (normalised, _) = S::as_simd_f32s(state.normalised.lanes(panel, row));
                let (weight, _) = S::as_simd_f32s(self.weight.lanes(panel, 0));
                let (sums, _) = S::as_mut_simd_f32s(&mut sums);
                let (products, _) = S::as_mut_simd_f32s(&mut products);
                for part in 0..derivatives.len() {
                    derivatives[part] = simd.mul_f32s(derivatives[part], weight[part]);
                    sums[part] = simd.add_f32s(sums[part], derivatives[part]);
                    products[part] =
                        simd.mul_add_e_f32s(derivatives[part], normalised[part], products[part]);
                }
            }
            let mean = simd.splat_f32s(sum_lanes(&sums) / width);
            let negated_mean_product = simd.splat_f32s(-sum_lanes(&products) / width);
            let inverse_std = simd.splat_f32s(state.inverse_std[row]);
            for panel in 0..count {
                let (derivatives, _) = S::as_mut_simd_f32s(gradient.lanes_mut(panel, row));
                let (normalised, _) = S::as_simd_f32s(state.normalised.lanes(panel, row));
                let (column_mask, _) = S::as_simd_f32s(self.column_mask.lanes(panel, 0));
                for part in 0..derivatives.len() {
                    let derivative = simd.sub_f32s(derivatives[part], mean);
                    let derivative =
                        simd.mul_add_e_f32s(normalised[part], negated_mean_product, derivative);
                    derivatives[part] =
                        simd.mul_f32s(simd.mul_f32s(derivative, inverse_std), column_mask[part]);
                }
            }
        }
    }
}

/// Sums the lanes pairwise, in the same order for every instruction set.
#[inline(always)]
fn sum_lanes(lanes: &[f32; LANES]) -> f32 {
    let mut lanes = *lanes;
    for half in [8, 4, 2, 1] {
        for lane in 0..half {
            lanes[lane] += lanes[lane + half];
        }
    }
    lanes[0]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(values: &[f32]) -> Panels<f32> {
        let mut out = Panels::new(1, values.len());
        out.fill(values);
        out
    }

    fn read(matrix: &Panels<f32>) -> Vec<f64> {
        let mut out = vec![0.0; matrix.width()];
        matrix.read_row(0, &mut out);
        out.into_iter().map(f64::from).collect()
    }

    #[test]
    fn simd_exp_is_within_its_relative_error_bound() {
        /// Applies `exp` with this machine's instruction set.
        struct Exp<'a>(&'a mut [f32]);
        impl WithSimd for Exp<'_> {
            type Output = ();

            fn with_simd<S: Simd>(self, simd: S) {
                let (numbers, _) = S::as_mut_simd_f32s(self.0);
                numbers.iter_mut().for_each(|x| *x = exp(simd, *x));
            }
        }
        // The length is a multiple of every SIMD register width.
        let values: Vec<f32> = (-8700..8788).map(|i| i as f32 * 0.01).collect();
        assert_eq!(values.len() % LANES, 0);
        let mut found = values.clone();
        Arch::new().dispatch(Exp(&mut found));
        for (x, found) in values.iter().zip(found) {
            let (found, expected) = (f64::from(found), f64::from(*x).exp());
            assert!((found / expected - 1.0).abs() < 3e-7, "{x}: {found} {expected}");
        }
        let mut special_values = [f32::NAN, f32::NEG_INFINITY].repeat(LANES);
        Arch::new().dispatch(Exp(&mut special_values));
        assert!(special_values[0].is_nan() && special_values[1] < 1e-37);
    }

    #[test]
    fn derivatives_match_finite_differences() {
        let values: Vec<f32> = (0..37).map(|i| (i as f32 * 0.7).sin() * 4.0).collect();
        let (mut found, mut derivatives) = (row(&values), Panels::new(1, 37));
        gelu(&mut found, &mut derivatives);
        // Integrate the standard normal density from -12 to `x` with Simpson's rule.
        let cdf = |x: f64| {
            let step = (x + 12.0) / 2000.0;
            let gaussian = |i: usize| (-0.5 * (-12.0 + i as f64 * step).powi(2)).exp();
            let weigh = |i: usize| if i % 2 == 1 { 4.0 } else { 2.0 };
            let inner: f64 = (1..2000).map(|i| weigh(i) * gaussian(i)).sum();
            (gaussian(0) + inner + gaussian(2000)) * step
                / 3.0
                / (2.0 * std::f64::consts::PI).sqrt()
        };
        for ((x, found), slope) in values.iter().zip(read(&found)).zip(read(&derivatives)) {
            let x = f64::from(*x);
            assert!((found - x * cdf(x)).abs() < 1e-6, "{x}: {found}");
            let expected = ((x + 1e-4) * cdf(x + 1e-4) - (x - 1e-4) * cdf(x - 1e-4)) / 2e-4;
            assert!((slope - expected).abs() < 1e-5, "{x}: {slope} {expected}");
        }
        // Check softmax and layer normalisation against finite differences of a weighted sum of their outputs.
        let weights = row(&values.iter().map(|v| v.cos()).collect::<Vec<_>>());
        let norm = Norm::new(&[1.5; 37], &[0.25; 37], 1e-12);
        type Function<'a> = &'a dyn Fn(&mut Panels<f32>) -> NormState;
        let apply_softmax: Function<'_> = &|values| {
            softmax(values);
            NormState::default()
        };
        let apply_norm: Function<'_> = &|values| {
            let mut state = NormState::default();
            norm.forward(values, &mut state);
            state
        };
        for (case, function) in [apply_softmax, apply_norm].into_iter().enumerate() {
            let (mut outputs, mut gradient) = (row(&values), weights.clone());
            let state = function(&mut outputs);
            match case {
                0 => softmax_backward(&outputs, &mut gradient),
                _ => norm.backward(&state, &mut gradient),
            }
            for (at, slope) in read(&gradient).into_iter().enumerate().step_by(5) {
                let perturbed_loss = |by: f32| {
                    let mut values = values.clone();
                    values[at] += by;
                    let mut outputs = row(&values);
                    function(&mut outputs);
                    read(&outputs).iter().zip(read(&weights)).map(|(a, b)| a * b).sum::<f64>()
                };
                let expected = (perturbed_loss(0.01) - perturbed_loss(-0.01)) / 0.02;
                assert!((slope - expected).abs() < 2e-4, "{case}, {at}: {slope} {expected}");
            }
        }
    }
}
