//! Sums of outer products, which form the weight gradients.
//!
//! Products are accumulated in f32, in the order of the input rows.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use pulp::{Arch, Simd, WithSimd};

use super::panels::{LANES, Lanes, Panels};

/// Calls [`add_products`] with the instruction set detected at run time.
pub(super) fn accumulate(
    left: &Panels<f32>,
    right: &Panels<f32>,
    rows: usize,
    out: &mut Panels<f32>,
) {
    struct Add<'a>(&'a Panels<f32>, &'a Panels<f32>, usize, &'a mut Panels<f32>);
    impl WithSimd for Add<'_> {
        type Output = ();

        #[inline(always)]
        fn with_simd<S: Simd>(self, simd: S) {
            add_products(simd, self.0, self.1, self.2, self.3);
        }
    }
    Arch::new().dispatch(Add(left, right, rows, out));
}

/// `out += left^T right` over the first `rows` rows: left `[rows, n]`, right `[rows, m]`, out `[n, m]`.
#[inline(always)]
pub(super) fn add_products<S: Simd>(
    simd: S,
    left: &Panels<f32>,
    right: &Panels<f32>,
    rows: usize,
    out: &mut Panels<f32>,
) {
    for panel_index in 0..out.panel_count() {
        let (right, out) = (&right.panel(panel_index)[..rows], out.panel_mut(panel_index));
        let mut row = 0;
        while row < rows {
            let right = &right[row..];
            // Choose how many records to accumulate at once from the SIMD width and the number of remaining rows.
            row += match (S::F32_LANES, right.len()) {
                (16, 8..) => accumulate_rows::<S, 8, 1>(simd, (left, row), right, out),
                (16, 4..) => accumulate_rows::<S, 4, 1>(simd, (left, row), right, out),
                (16, _) => accumulate_rows::<S, 1, 1>(simd, (left, row), right, out),
                (8, 5..) => accumulate_rows::<S, 5, 2>(simd, (left, row), right, out),
                (8, 2..) => accumulate_rows::<S, 2, 2>(simd, (left, row), right, out),
                (8, _) => accumulate_rows::<S, 1, 2>(simd, (left, row), right, out),
                (4, 2..) => accumulate_rows::<S, 2, 4>(simd, (left, row), right, out),
                (4, _) => accumulate_rows::<S, 1, 4>(simd, (left, row), right, out),
                _ => accumulate_rows::<S, 1, LANES>(simd, (left, row), right, out),
            };
        }
    }
}

/// Accumulates `ROWS` records into one 16-column panel of the output and returns `ROWS`. Their rows of `right` stay in
/// registers. `PARTS` is the number of SIMD registers per panel row.
#[inline(always)]
fn accumulate_rows<S: Simd, const ROWS: usize, const PARTS: usize>(
    simd: S,
    (left, row): (&Panels<f32>, usize),
    right: &[Lanes<f32>],
    out: &mut [Lanes<f32>],
) -> usize {
    let mut values = [[simd.splat_f32s(0.0); PARTS]; ROWS];
    for i in 0..ROWS {
        if let Some(parts) = S::as_simd_f32s(&right[i].0).0.first_chunk::<PARTS>() {
            values[i] = *parts;
        }
    }
    for (panel, out) in out.chunks_mut(LANES).enumerate() {
        let Some(left) = left.panel(panel)[row..].first_chunk::<ROWS>() else { break };
        for lane in 0..out.len() {
            let (sums, _) = S::as_mut_simd_f32s(&mut out[lane].0);
            let Some(sums) = sums.first_chunk_mut::<PARTS>() else { break };
            let mut updated = *sums;
            for i in 0..ROWS {
                let factor = simd.splat_f32s(left[i].0[lane % LANES]);
                for part in 0..PARTS {
                    updated[part] = simd.mul_add_e_f32s(factor, values[i][part], updated[part]);
                }
            }
            *sums = updated;
        }
    }
    ROWS
}
