//! The f32 matrix product used by the forward and backward passes.
//!
//! Each element is accumulated over the inner dimension in a fixed order, so a row's result is bit-identical at any
//! position and in any batch. The kernel is compiled for each instruction set and selected at run time. The last digits
//! differ between CPUs with and without fused multiply-add.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use pulp::{Arch, Simd, WithSimd};

use super::panels::{LANES, Lanes, Panels};

/// Number of rows of the right operand that stay in the CPU cache during one loop over the left operand.
const INNER_BLOCK: usize = 16 * LANES;

/// An elementwise operation applied to the finished product.
#[derive(Clone, Copy)]
pub(super) enum Epilogue<'a> {
    Identity,
    /// ReLU. NaN propagates, so that a non-finite record is detected.
    Relu,
    /// The backward pass of ReLU: zero wherever the given forward output is zero.
    ReluBackward(&'a Panels<f32>),
}

/// The position of a right operand in the larger matrix of which it is a block. Both numbers are multiples of `LANES`.
#[derive(Clone, Copy, Default)]
pub(super) struct BlockOrigin {
    pub(super) row: usize,
    pub(super) column: usize,
}

/// Computes `start + left * right` for the first `rows` rows, where `start` is an optional bias row of `width` values.
/// The shapes are `[rows, inner]` for `left`, `[inner, width]` for `right` and `[rows, width]` for `out`.
pub(super) fn product(
    left: &Panels<f32>,
    right: &Panels<f32>,
    start: Option<&Panels<f32>>,
    epilogue: Epilogue<'_>,
    rows: usize,
    out: &mut Panels<f32>,
) {
    block_product(left, (right, BlockOrigin::default()), start, epilogue, rows, out);
}

/// Computes the terms of [`product`] that involve one block of the right operand. The blocks of the same columns must
/// follow each other from top to bottom, and only the last one may have an epilogue. The result is then bit-identical.
pub(super) fn block_product(
    left: &Panels<f32>,
    (right, origin): (&Panels<f32>, BlockOrigin),
    start: Option<&Panels<f32>>,
    epilogue: Epilogue<'_>,
    rows: usize,
    out: &mut Panels<f32>,
) {
    let accumulates = origin.row > 0;
    Arch::new().dispatch(Product { left, right, origin, start, accumulates, epilogue, rows, out });
}

/// `out += left * right`, with the shapes of [`product`].
pub(super) fn add_product(left: &Panels<f32>, right: &Panels<f32>, out: &mut Panels<f32>) {
    let (epilogue, rows) = (Epilogue::Identity, out.rows());
    Arch::new().dispatch(Product {
        left,
        right,
        origin: BlockOrigin::default(),
        start: None,
        accumulates: true,
        epilogue,
        rows,
        out,
    });
}

/// Applies `epilogue` to the first `rows` rows of `out`, without computing a product.
pub(super) fn finish_rows(epilogue: Epilogue<'_>, rows: usize, out: &mut Panels<f32>) {
    struct Finish<'a>(Epilogue<'a>, usize, &'a mut Panels<f32>);
    impl WithSimd for Finish<'_> {
        type Output = ();

        #[inline(always)]
        fn with_simd<S: Simd>(self, simd: S) {
            for panel_index in 0..self.2.panel_count() {
                apply_epilogue(
                    simd,
                    self.0,
                    panel_index,
                    &mut self.2.panel_mut(panel_index)[..self.1],
                );
            }
        }
    }
    Arch::new().dispatch(Finish(epilogue, rows, out));
}

struct Product<'a> {
    left: &'a Panels<f32>,
    right: &'a Panels<f32>,
    origin: BlockOrigin,
    start: Option<&'a Panels<f32>>,
    /// Whether the product is added to `out` instead of overwriting it.
    accumulates: bool,
    epilogue: Epilogue<'a>,
    rows: usize,
    out: &'a mut Panels<f32>,
}

impl WithSimd for Product<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        // The const generic arguments are the number of output rows that are held in registers at once (a tile), and
        // the number of SIMD registers per 16-column panel row.
        match S::F32_LANES {
            16 => self.run::<S, 16, 1>(simd),
            8 => self.run::<S, 6, 2>(simd),
            4 => self.run::<S, 6, 4>(simd),
            _ => self.run::<S, 2, LANES>(simd),
        }
    }
}

impl Product<'_> {
    #[inline(always)]
    fn run<S: Simd, const ROWS: usize, const PARTS: usize>(self, simd: S) {
        let Self { left, right, origin, start, accumulates, epilogue, rows, out } = self;
        let (inner, first_panel) = (right.rows(), origin.column / LANES);
        for first in (0..inner).step_by(INNER_BLOCK) {
            let end = inner.min(first + INNER_BLOCK);
            for panel_index in first_panel..out.panel_count().min(first_panel + right.panel_count())
            {
                let right = &right.panel(panel_index - first_panel)[first..end];
                let out = &mut out.panel_mut(panel_index)[..rows];
                let start = start.map_or([0.0; LANES], |start| start.panel(panel_index)[0].0);
                let start = (first == 0 && !accumulates).then_some(&start);
                let mut row = 0;
                while row < rows {
                    let out = &mut out[row..];
                    let left = (left, (origin.row + first) / LANES, row);
                    row += match out.len() {
                        n if n >= ROWS => tile::<S, ROWS, PARTS>(simd, left, right, start, out),
                        // The speed of each sum is limited by instruction latency, so a tile of one row takes as long
                        // as a tile of eight. Cover the remaining rows with few tiles.
                        14.. if ROWS > 14 => tile::<S, 14, PARTS>(simd, left, right, start, out),
                        12.. if ROWS > 12 => tile::<S, 12, PARTS>(simd, left, right, start, out),
                        10.. if ROWS > 10 => tile::<S, 10, PARTS>(simd, left, right, start, out),
                        8.. if ROWS > 8 => tile::<S, 8, PARTS>(simd, left, right, start, out),
                        6.. if ROWS > 6 => tile::<S, 6, PARTS>(simd, left, right, start, out),
                        4.. => tile::<S, 4, PARTS>(simd, left, right, start, out),
                        2.. => tile::<S, 2, PARTS>(simd, left, right, start, out),
                        _ => tile::<S, 1, PARTS>(simd, left, right, start, out),
                    };
                }
                if end == inner {
                    apply_epilogue(simd, epilogue, panel_index, out);
                }
            }
        }
    }
}

/// Computes `ROWS` rows of one 16-column output panel and returns `ROWS`. Sums begin at `start` if it is given, and
/// otherwise at the values in `out`. `first` and `row` are the first panel and row to read from `left`.
#[inline(always)]
fn tile<S: Simd, const ROWS: usize, const PARTS: usize>(
    simd: S,
    (left, first, row): (&Panels<f32>, usize, usize),
    right: &[Lanes<f32>],
    start: Option<&[f32; LANES]>,
    out: &mut [Lanes<f32>],
) -> usize {
    let mut sums = [[simd.splat_f32s(0.0); PARTS]; ROWS];
    for i in 0..ROWS {
        sums[i] = load_registers::<S, PARTS>(simd, start.unwrap_or(&out[i].0));
    }
    let full_panels = right.len() / LANES;
    for panel_index in 0..full_panels {
        let left = left.panel(first + panel_index)[row..].first_chunk::<ROWS>();
        let right = right[panel_index * LANES..].first_chunk::<LANES>();
        let (Some(left), Some(right)) = (left, right) else { break };
        for lane in 0..LANES {
            add_outer_product(simd, &mut sums, left, lane, &right[lane]);
        }
    }
    let rest = &right[full_panels * LANES..];
    if !rest.is_empty()
        && let Some(left) = left.panel(first + full_panels)[row..].first_chunk::<ROWS>()
    {
        for lane in 0..rest.len() {
            add_outer_product(simd, &mut sums, left, lane % LANES, &rest[lane]);
        }
    }
    for i in 0..ROWS {
        if let Some(out) = S::as_mut_simd_f32s(&mut out[i].0).0.first_chunk_mut::<PARTS>() {
            *out = sums[i];
        }
    }
    ROWS
}

/// Adds the outer product of one column of `left` and the row `right` to `sums`.
#[inline(always)]
fn add_outer_product<S: Simd, const ROWS: usize, const PARTS: usize>(
    simd: S,
    sums: &mut [[S::f32s; PARTS]; ROWS],
    left: &[Lanes<f32>; ROWS],
    lane: usize,
    right: &Lanes<f32>,
) {
    let right = load_registers::<S, PARTS>(simd, &right.0);
    for i in 0..ROWS {
        let left = simd.splat_f32s(left[i].0[lane]);
        for part in 0..PARTS {
            sums[i][part] = simd.mul_add_e_f32s(left, right[part], sums[i][part]);
        }
    }
}

#[inline(always)]
fn load_registers<S: Simd, const PARTS: usize>(simd: S, lanes: &[f32; LANES]) -> [S::f32s; PARTS] {
    match S::as_simd_f32s(lanes).0.first_chunk::<PARTS>() {
        Some(parts) => *parts,
        None => [simd.splat_f32s(0.0); PARTS],
    }
}

/// Applies the epilogue to one panel.
#[inline(always)]
fn apply_epilogue<S: Simd>(
    simd: S,
    epilogue: Epilogue<'_>,
    panel_index: usize,
    out: &mut [Lanes<f32>],
) {
    let zero = simd.splat_f32s(0.0);
    match epilogue {
        Epilogue::Identity => {}
        Epilogue::Relu => {
            for row in 0..out.len() {
                let (out, _) = S::as_mut_simd_f32s(&mut out[row].0);
                for part in 0..out.len() {
                    let negative = simd.less_than_or_equal_f32s(out[part], zero);
                    out[part] = simd.select_f32s(negative, zero, out[part]);
                }
            }
        }
        Epilogue::ReluBackward(outputs) => {
            let outputs = &outputs.panel(panel_index)[..out.len()];
            for row in 0..out.len() {
                let (outputs, _) = S::as_simd_f32s(&outputs[row].0);
                let (out, _) = S::as_mut_simd_f32s(&mut out[row].0);
                for part in 0..out.len() {
                    let is_inactive = simd.equal_f32s(outputs[part], zero);
                    out[part] = simd.select_f32s(is_inactive, zero, out[part]);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(count: usize, salt: usize) -> Vec<f32> {
        (0..count).map(|i| ((i + 7) as f32 * (0.7 + salt as f32)).sin() * 3.0).collect()
    }

    fn matrix(values: &[f32], rows: usize, width: usize) -> Panels<f32> {
        let mut out = Panels::new(rows, width);
        out.fill(values);
        out
    }

    fn rows(panels: &Panels<f32>, count: usize, width: usize) -> Vec<f32> {
        let mut out = vec![0.0; count * width];
        out.chunks_mut(width).enumerate().for_each(|(i, row)| panels.read_row(i, row));
        out
    }

    #[test]
    fn product_matches_a_naive_loop_at_tile_boundaries() {
        for count in [1, 3, 4, 5, 8, 11, 12, 15, 16, 17, 23, 64, 65, 85] {
            for (inner, width) in
                [(1, 1), (7, 8), (8, 9), (9, 7), (16, 17), (17, 16), (33, 31), (48, 1), (300, 2)]
            {
                let (left, right) = (values(count * inner, 1), values(inner * width, 2));
                let start = values(width, 3);
                let mut out = Panels::new(count + 1, width);
                out.fill(&vec![5.0; (count + 1) * width]);
                let (a, b) = (matrix(&left, count, inner), matrix(&right, inner, width));
                let bias_row = matrix(&start, 1, width);
                product(&a, &b, Some(&bias_row), Epilogue::Identity, count, &mut out);
                let found = rows(&out, count + 1, width);
                for (i, found) in found[..count * width].iter().enumerate() {
                    let (row, column) = (&left[i / width * inner..][..inner], i % width);
                    let products = row.iter().zip(right[column..].iter().step_by(width));
                    let sum: f64 = products.map(|(x, y)| f64::from(*x) * f64::from(*y)).sum();
                    let expected = sum + f64::from(start[column]);
                    assert!((f64::from(*found) - expected).abs() < 1e-3, "{found} {expected}");
                }
                assert_eq!(
                    found[count * width..],
                    vec![5.0; width],
                    "rows beyond `count` must be unchanged"
                );
            }
        }
    }

    #[test]
    fn relu_propagates_nan_and_its_backward_pass_treats_a_nan_output_as_active() {
        let one = matrix(&[1.0], 1, 1);
        let values = [-1.0, -0.0, 0.0, 2.0, f32::NAN];
        let left = matrix(&values, 5, 1);
        let mut out = Panels::new(5, 1);
        product(&left, &one, None, Epilogue::Relu, 5, &mut out);
        let found = rows(&out, 5, 1);
        assert!(found[..4] == [0.0, 0.0, 0.0, 2.0] && found[4].is_nan());
        let outputs = matrix(&[0.0, 3.0, -0.0, f32::NAN, 0.0], 5, 1);
        product(&left, &one, None, Epilogue::ReluBackward(&outputs), 5, &mut out);
        assert_eq!(rows(&out, 5, 1), [0.0, 0.0, 0.0, 2.0, 0.0]);
    }

    /// The sensitivity bound relies on a row's result being bit-identical at every position in the batch.
    #[test]
    fn row_result_is_bit_identical_at_every_position() {
        for (inner, width) in [(1, 9), (8, 1), (9, 17), (17, 7), (85, 64), (270, 8)] {
            let (row, right) = (values(inner, 4), matrix(&values(inner * width, 5), inner, width));
            let mut alone = Panels::new(1, width);
            product(&matrix(&row, 1, inner), &right, None, Epilogue::Identity, 1, &mut alone);
            let alone = rows(&alone, 1, width);
            for count in [2, 5, 6, 8, 12, 14, 16, 27, 64, 90] {
                let mut out = Panels::new(count, width);
                product(
                    &matrix(&row.repeat(count), count, inner),
                    &right,
                    None,
                    Epilogue::Identity,
                    count,
                    &mut out,
                );
                assert!(rows(&out, count, width).chunks(width).all(|found| found == alone));
                let mut others = values(count * inner, 6);
                others[..inner].fill(f32::NAN);
                others[(count - 1) * inner..].copy_from_slice(&row);
                product(
                    &matrix(&others, count, inner),
                    &right,
                    None,
                    Epilogue::Identity,
                    count,
                    &mut out,
                );
                assert_eq!(rows(&out, count, width)[(count - 1) * width..], alone);
            }
        }
    }
}
