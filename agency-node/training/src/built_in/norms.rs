//! Squared gradient norms of records and privacy units in f64, computed from each layer's inputs `a` and output
//! gradients `g`.
//!
//! Each record is one matrix row. The terms of every inner product of two rows are added in a fixed order, so results
//! are bitwise independent of a unit's position in the batch. The product of two f32 values is exact in f64, with or
//! without fused multiply-add.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use std::ops::Range;

use pulp::{Arch, Simd, WithSimd};

use super::panels::{LANES, Panels};

/// Number of rows processed together. Matrices need this many padding rows, whose contents are ignored.
pub(super) const ROW_BLOCK: usize = 8;

/// Number of f64 partial sums per row, which fill one 512-bit register.
const PARTS: usize = 8;

/// Adds each record's squared gradient norm for one linear layer with bias, `|g|^2 (|a|^2 + 1)` (Goodfellow
/// 2015), to `out`.
pub(super) fn add_squared_norms(inputs: &Panels<f32>, gradients: &Panels<f32>, out: &mut [f64]) {
    Arch::new().dispatch(RecordNorms { inputs, gradients, out });
}

/// Squared norm of a unit's summed gradient for one linear layer with bias: `sum_ij (g_i . g_j)(a_i . a_j + 1)`. The
/// result may be negative because of rounding. Its error is within the margin that
/// [`ClipNorm::factor_of_sum`](crate::numerics::clipping::ClipNorm::factor_of_sum) allows for.
pub(super) fn squared_sum(
    inputs: &Panels<f32>,
    gradients: &Panels<f32>,
    unit: Range<usize>,
) -> f64 {
    Arch::new().dispatch(UnitNorm { inputs, gradients, unit })
}

struct RecordNorms<'a> {
    inputs: &'a Panels<f32>,
    gradients: &'a Panels<f32>,
    out: &'a mut [f64],
}

struct UnitNorm<'a> {
    inputs: &'a Panels<f32>,
    gradients: &'a Panels<f32>,
    unit: Range<usize>,
}

impl WithSimd for RecordNorms<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        for first in (0..self.out.len()).step_by(ROW_BLOCK) {
            let a = dots(simd, self.inputs, first, None);
            let g = dots(simd, self.gradients, first, None);
            let out = &mut self.out[first..];
            for row in 0..out.len().min(ROW_BLOCK) {
                out[row] += g[row] * (a[row] + 1.0);
            }
        }
    }
}

impl WithSimd for UnitNorm<'_> {
    type Output = f64;

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) -> f64 {
        let mut total = 0.0;
        for i in self.unit.clone() {
            for first in (self.unit.start..=i).step_by(ROW_BLOCK) {
                let a = dots(simd, self.inputs, first, Some(i));
                let g = dots(simd, self.gradients, first, Some(i));
                for j in 0..ROW_BLOCK.min(i + 1 - first) {
                    let multiplicity = if first + j == i { 1.0 } else { 2.0 };
                    total += multiplicity * g[j] * (a[j] + 1.0);
                }
            }
        }
        total
    }
}

/// For each row in `first..first + ROW_BLOCK`, returns its inner product with row `other`, or with itself if `other` is
/// `None`.
#[inline(always)]
fn dots<S: Simd>(
    simd: S,
    values: &Panels<f32>,
    first: usize,
    other: Option<usize>,
) -> [f64; ROW_BLOCK] {
    // Each row uses only as many of its SIMD vectors in `sums` as the instruction set `S` needs to hold `PARTS` f64
    // values.
    let mut sums = [[simd.splat_f64s(0.0); PARTS]; ROW_BLOCK];
    for panel_index in 0..values.panel_count() {
        let panel = values.panel(panel_index);
        let Some(rows) = panel[first..].first_chunk::<ROW_BLOCK>() else { break };
        for row in 0..ROW_BLOCK {
            let (x, y) = (&rows[row].0, &panel[other.unwrap_or(first + row)].0);
            for half in 0..LANES / PARTS {
                let (mut wide_x, mut wide_y) = ([0.0; PARTS], [0.0; PARTS]);
                for lane in 0..PARTS {
                    wide_x[lane] = f64::from(x[half * PARTS + lane]);
                    wide_y[lane] = f64::from(y[half * PARTS + lane]);
                }
                let ((x, _), (y, _)) = (S::as_simd_f64s(&wide_x), S::as_simd_f64s(&wide_y));
                for part in 0..x.len() {
                    sums[row][part] = simd.mul_add_e_f64s(x[part], y[part], sums[row][part]);
                }
            }
        }
    }
    let mut out = [0.0; ROW_BLOCK];
    for row in 0..ROW_BLOCK {
        let mut sum = sums[row][0];
        for part in 1..PARTS / S::F64_LANES {
            sum = simd.add_f64s(sum, sums[row][part]);
        }
        out[row] = simd.reduce_sum_f64s(sum);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn pairwise_products_give_the_norm_of_the_summed_gradient(
            values in proptest::collection::vec(-4.0f32..4.0, 12 * (19 + 3)),
            start in 0usize..12,
        ) {
            // There are 12 records, each with 19 layer inputs (20 with the bias's constant 1) and 3 output gradients.
            let (a, g) = values.split_at(12 * 19);
            let (mut inputs, mut gradients) =
                (Panels::new(12 + ROW_BLOCK, 19), Panels::new(12 + ROW_BLOCK, 3));
            for (matrix, values) in [(&mut inputs, a), (&mut gradients, g)] {
                // Padding rows must not affect the result.
                matrix.fill(&vec![f32::NAN; (12 + ROW_BLOCK) * values.len() / 12]);
                matrix.fill(values);
            }
            let (mut sum, mut last_squared_norm) = ([0.0f64; 3 * 20], 0.0);
            for i in start..12 {
                last_squared_norm = 0.0;
                for (o, g) in g[i * 3..][..3].iter().enumerate() {
                    let row = a[i * 19..][..19].iter().chain([&1.0]);
                    for (s, a) in sum[o * 20..].iter_mut().zip(row) {
                        *s += f64::from(*g) * f64::from(*a);
                        last_squared_norm += (f64::from(*g) * f64::from(*a)).powi(2);
                    }
                }
            }
            let expected: f64 = sum.iter().map(|s| s * s).sum();
            let found = squared_sum(&inputs, &gradients, start..12);
            prop_assert!((found - expected).abs() <= 1e-12 * (1.0 + expected), "{found} {expected}");
            let mut norms = [1.0; 12];
            add_squared_norms(&inputs, &gradients, &mut norms);
            prop_assert!((norms[11] - 1.0 - last_squared_norm).abs() <= 1e-12 * (1.0 + last_squared_norm));
        }
    }

    #[test]
    fn norm_is_bit_identical_at_every_row_position() {
        let row: Vec<f32> = (0..37).map(|i| (i as f32 * 0.7).sin()).collect();
        let mut matrix = Panels::new(40 + ROW_BLOCK, row.len());
        matrix.fill(&row.repeat(40));
        let mut norms = [0.0; 40];
        add_squared_norms(&matrix, &matrix, &mut norms);
        assert!(norms[0] > 0.0 && norms.iter().all(|norm| *norm == norms[0]));
        let unit = squared_sum(&matrix, &matrix, 0..9);
        assert!((1..31).all(|start| squared_sum(&matrix, &matrix, start..start + 9) == unit));
    }
}
