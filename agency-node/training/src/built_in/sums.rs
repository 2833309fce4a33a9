//! Sums of weighted gradients over records, in f64.
//!
//! A layer's sum is `sum_i (f_i g_i) a_i^T`, where record `i` has clip factor `f_i`, output gradient `g_i` and input
//! `a_i`. Per-record gradients are never materialised. Each microbatch is summed from zero and then added to the total,
//! as [`float_error`](crate::float_error()) assumes. Coordinates are summed independently, so their assignment to
//! threads does not affect the result.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use pulp::{Arch, Simd, WithSimd};

use super::panels::{LANES, Lanes, Panels};
use crate::batch::MICROBATCH;
use crate::numerics::mlp::LinearShape;

/// Number of a layer's adjacent input features in a strip, which fills one 512-bit register or two 256-bit registers.
pub(super) const WIDTH: usize = 8;
/// Number of strips that are processed together, chosen with `ROWS` to fit the L1 cache.
const CHUNK: usize = 4;
/// Number of microbatch rows (records) that are processed together.
const ROWS: usize = 64;

/// One f64 value for each of `WIDTH` adjacent input features.
#[derive(Debug, Clone, Copy)]
#[repr(align(64))]
pub(super) struct Strip([f64; WIDTH]);

/// One strip of a layer's inputs for every row of a microbatch.
pub(super) type Column = [Strip; MICROBATCH];

/// The adjacent columns of a layer's summed weight gradients that one thread adds to.
pub(super) struct SumPartition<'a> {
    pub(super) layer: usize,
    /// Index of the first input strip in these columns.
    first: usize,
    /// The columns' values for each output.
    outputs: Vec<&'a mut [f64]>,
}

/// Allocates one thread's scratch buffer.
pub(super) fn scratch() -> Vec<Column> {
    vec![[Strip([0.0; WIDTH]); MICROBATCH]; CHUNK]
}

/// Splits the columns of a layer's sum, `[outputs, inputs]` row major, into at most `count` nearly equal parts.
pub(super) fn partitions<'a>(
    layer: usize,
    shape: &LinearShape,
    sum: &'a mut [f64],
    count: usize,
) -> Vec<SumPartition<'a>> {
    let strips = shape.inputs.div_ceil(WIDTH);
    let strips_per_part = strips.div_ceil(count.max(1)).max(1);
    let part = |first| SumPartition { layer, first, outputs: Vec::with_capacity(shape.outputs) };
    let mut parts: Vec<_> = (0..strips).step_by(strips_per_part).map(part).collect();
    for row in sum.chunks_exact_mut(shape.inputs.max(1)) {
        for (part, columns) in parts.iter_mut().zip(row.chunks_mut(strips_per_part * WIDTH)) {
            part.outputs.push(columns);
        }
    }
    parts
}

impl SumPartition<'_> {
    /// Adds `weighted^T inputs` over the first `rows` rows: `weighted` has the output gradients times the records' clip
    /// factors, `[rows, outputs]`, and `inputs` is `[rows, inputs]`.
    pub(super) fn add(
        &mut self,
        inputs: &Panels<f32>,
        weighted: &Panels<f64>,
        rows: usize,
        scratch: &mut [Column],
    ) {
        Arch::new().dispatch(Outer { partition: self, inputs, weighted, rows, scratch });
    }
}

/// The SIMD kernel of `SumPartition::add`, which sums the outer products of weighted gradients and inputs.
struct Outer<'a, 'b> {
    partition: &'a mut SumPartition<'b>,
    inputs: &'a Panels<f32>,
    weighted: &'a Panels<f64>,
    rows: usize,
    scratch: &'a mut [Column],
}

impl WithSimd for Outer<'_, '_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        // The const generic arguments are the outputs per register tile and the registers per strip.
        match S::F64_LANES {
            8 => self.run::<S, 16, 1>(simd),
            4 => self.run::<S, 6, 2>(simd),
            2 => self.run::<S, 6, 4>(simd),
            _ => self.run::<S, 2, WIDTH>(simd),
        }
    }
}

impl Outer<'_, '_> {
    #[inline(always)]
    fn run<S: Simd, const OUTPUTS: usize, const PARTS: usize>(self, simd: S) {
        let Self { partition, inputs, weighted, rows, scratch } = self;
        let outputs = partition.outputs.len();
        let all_strips = partition.outputs.first().map_or(0, |sums| sums.len().div_ceil(WIDTH));
        for chunk in 0..all_strips.div_ceil(CHUNK) {
            let strips = CHUNK.min(all_strips - chunk * CHUNK);
            for strip in 0..strips {
                let index = partition.first + chunk * CHUNK + strip;
                widen(simd, inputs, index, &mut scratch[strip][..rows]);
            }
            for index in 0..weighted.panel_count() {
                let weighted = weighted.panel(index);
                let first = index * LANES;
                let count = LANES.min(outputs - first);
                let mut microbatch_sums = [[Strip([0.0; WIDTH]); LANES]; CHUNK];
                for start in (0..rows).step_by(ROWS) {
                    let end = rows.min(start + ROWS);
                    for strip in 0..strips {
                        let (left, right) = (&weighted[start..end], &scratch[strip][start..end]);
                        let mut first_output = 0;
                        while first_output < count {
                            let microbatch_sums = &mut microbatch_sums[strip][first_output..count];
                            first_output += match microbatch_sums.len() {
                                n if n >= OUTPUTS => tile::<S, OUTPUTS, PARTS>(
                                    simd,
                                    left,
                                    first_output,
                                    right,
                                    microbatch_sums,
                                ),
                                n if n >= 4 => tile::<S, 4, PARTS>(
                                    simd,
                                    left,
                                    first_output,
                                    right,
                                    microbatch_sums,
                                ),
                                _ => tile::<S, 1, PARTS>(
                                    simd,
                                    left,
                                    first_output,
                                    right,
                                    microbatch_sums,
                                ),
                            };
                        }
                    }
                }
                for i in 0..count {
                    let sums = &mut partition.outputs[first + i][chunk * CHUNK * WIDTH..];
                    for strip in 0..strips {
                        add_strip(simd, &microbatch_sums[strip][i], &mut sums[strip * WIDTH..]);
                    }
                }
            }
        }
    }
}

/// Adds a strip to the start of `sums`, which is shorter than the strip at a layer's last inputs.
#[inline(always)]
fn add_strip<S: Simd>(simd: S, strip: &Strip, sums: &mut [f64]) {
    if let Some(sums) = sums.first_chunk_mut::<WIDTH>() {
        let ((sums, _), (terms, _)) = (S::as_mut_simd_f64s(sums), S::as_simd_f64s(&strip.0));
        for part in 0..sums.len() {
            sums[part] = simd.add_f64s(sums[part], terms[part]);
        }
    } else {
        for i in 0..sums.len() {
            sums[i] += strip.0[i];
        }
    }
}

/// Converts every row of one input strip to f64.
#[inline(always)]
fn widen<S: Simd>(simd: S, inputs: &Panels<f32>, strip: usize, out: &mut [Strip]) {
    let (panel, first) = (inputs.panel(strip * WIDTH / LANES), strip * WIDTH % LANES);
    for row in 0..out.len().min(panel.len()) {
        let Some(values) = panel[row].0[first..].first_chunk::<WIDTH>() else { break };
        store_wide(simd, values, 1.0, &mut out[row].0);
    }
}

/// Converts values to f64 and multiplies them by `factor`. The explicit SIMD multiplication keeps the compiler from
/// vectorising across rows with slow gather instructions.
#[inline(always)]
pub(super) fn store_wide<S: Simd>(
    simd: S,
    values: &[f32; WIDTH],
    factor: f64,
    out: &mut [f64; WIDTH],
) {
    let mut wide = [0.0; WIDTH];
    for i in 0..WIDTH {
        wide[i] = f64::from(values[i]);
    }
    let ((wide, _), (out, _)) = (S::as_simd_f64s(&wide), S::as_mut_simd_f64s(out));
    for part in 0..out.len() {
        out[part] = simd.mul_f64s(wide[part], simd.splat_f64s(factor));
    }
}

/// Accumulates the products of one input strip with the weighted gradients of `OUTPUTS` outputs, starting at
/// `first_output`, and returns `OUTPUTS`.
#[inline(always)]
fn tile<S: Simd, const OUTPUTS: usize, const PARTS: usize>(
    simd: S,
    weighted: &[Lanes<f64>],
    first_output: usize,
    strip: &[Strip],
    out: &mut [Strip],
) -> usize {
    let mut sums = [[simd.splat_f64s(0.0); PARTS]; OUTPUTS];
    for i in 0..OUTPUTS {
        if let Some(out) = S::as_simd_f64s(&out[i].0).0.first_chunk::<PARTS>() {
            sums[i] = *out;
        }
    }
    for row in 0..strip.len().min(weighted.len()) {
        let Some(weighted) = weighted[row].0[first_output..].first_chunk::<OUTPUTS>() else {
            break;
        };
        let (strip, _) = S::as_simd_f64s(&strip[row].0);
        for i in 0..OUTPUTS {
            let weighted = simd.splat_f64s(weighted[i]);
            for part in 0..PARTS {
                sums[i][part] = simd.mul_add_e_f64s(weighted, strip[part], sums[i][part]);
            }
        }
    }
    for i in 0..OUTPUTS {
        if let Some(out) = S::as_mut_simd_f64s(&mut out[i].0).0.first_chunk_mut::<PARTS>() {
            *out = sums[i];
        }
    }
    OUTPUTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layer_sum_matches_outer_products_for_any_size_and_thread_count() {
        let value = |i: usize| (i as f32 * 0.7).sin() * 3.0;
        for (inputs, outputs) in
            [(1, 1), (7, 8), (8, 7), (9, 17), (17, 9), (33, 16), (40, 5), (85, 1)]
        {
            for rows in [1, 2, 17, 66, 130] {
                let a: Vec<f32> = (0..rows * inputs).map(value).collect();
                let g: Vec<f64> = (0..rows * outputs).map(|i| f64::from(value(i + 9))).collect();
                let mut expected = vec![0.0; inputs * outputs];
                for (a, g) in a.chunks(inputs).zip(g.chunks(outputs)) {
                    for (i, sum) in expected.iter_mut().enumerate() {
                        // The factor is 2 because the microbatch is added twice below.
                        *sum += 2.0 * g[i / inputs] * f64::from(a[i % inputs]);
                    }
                }
                let (mut left, mut right) = (Panels::new(140, inputs), Panels::new(140, outputs));
                // The buffer's rows after the first `rows` keep these NaNs, which must not affect the sum.
                left.fill(&vec![f32::NAN; 140 * inputs]);
                left.fill(&a);
                right.fill(&g);
                let shape = LinearShape { inputs, outputs, weight: 0..0, bias: 0..0 };
                let found = |threads| {
                    let mut sum = vec![0.0; inputs * outputs];
                    let mut scratch = scratch();
                    for mut partition in partitions(0, &shape, &mut sum, threads) {
                        partition.add(&left, &right, rows, &mut scratch);
                        partition.add(&left, &right, rows, &mut scratch);
                    }
                    sum
                };
                let single_threaded = found(1);
                for (found, expected) in single_threaded.iter().zip(&expected) {
                    assert!((found - expected).abs() < 1e-11, "{found} {expected}");
                }
                assert!([2, 3, 7, 64].iter().all(|threads| found(*threads) == single_threaded));
            }
        }
    }
}
