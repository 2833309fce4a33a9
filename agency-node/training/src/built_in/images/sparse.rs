//! Products with a sparse matrix, for the gradients of a convolution.
//!
//! The kernels are compiled for several instruction sets, one of which is chosen at run time. The order of additions
//! depends only on the sparse matrix, not on the instruction set.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use pulp::{Arch, Simd, WithSimd};

use super::sparse_matrix::SparseMatrix;
use crate::built_in::panels::{LANES, Panels};

/// `out += gradients * right`. Shapes: `gradients` `[rows, inner]`, `right` `[inner, width]`, `out` `[rows, width]`.
pub(super) fn add_product(gradients: &SparseMatrix, right: &Panels<f32>, out: &mut Panels<f32>) {
    Arch::new().dispatch(Product { gradients, right, out });
}

struct Product<'a> {
    gradients: &'a SparseMatrix,
    right: &'a Panels<f32>,
    out: &'a mut Panels<f32>,
}

impl WithSimd for Product<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        // The const generic arguments are the number of panels accumulated at once, and the number of registers that
        // one panel row fills.
        match S::F32_LANES {
            16 => self.run::<S, 10, 1>(simd),
            8 => self.run::<S, 5, 2>(simd),
            4 => self.run::<S, 2, 4>(simd),
            _ => self.run::<S, 1, LANES>(simd),
        }
    }
}

impl Product<'_> {
    #[inline(always)]
    fn run<S: Simd, const PANELS: usize, const PARTS: usize>(self, simd: S) {
        let Self { gradients, right, out } = self;
        let count = right.panel_count();
        for row in 0..gradients.rows() {
            let gradients = gradients.row(row);
            let mut first = 0;
            while first < count {
                let at = (first, row);
                first += match count - first {
                    n if n >= PANELS => {
                        accumulate_panels::<S, PANELS, PARTS>(simd, gradients, right, at, out)
                    }
                    n if n >= 2 => {
                        accumulate_panels::<S, 2, PARTS>(simd, gradients, right, at, out)
                    }
                    _ => accumulate_panels::<S, 1, PARTS>(simd, gradients, right, at, out),
                };
            }
        }
    }
}

/// Accumulates `PANELS` 16-column panels of one row of the product, starting at panel `first`, and returns `PANELS`.
/// `gradients` holds the sparse row's (column index, value) pairs, and `PARTS` is the number of SIMD registers per
/// panel row.
#[inline(always)]
fn accumulate_panels<S: Simd, const PANELS: usize, const PARTS: usize>(
    simd: S,
    gradients: &[(u32, f32)],
    right: &Panels<f32>,
    (first, row): (usize, usize),
    out: &mut Panels<f32>,
) -> usize {
    let mut sums = [[simd.splat_f32s(0.0); PARTS]; PANELS];
    let mut panels = [&[][..]; PANELS];
    for i in 0..PANELS {
        panels[i] = right.panel(first + i);
        if let Some(parts) = S::as_simd_f32s(out.lanes(first + i, row)).0.first_chunk::<PARTS>() {
            sums[i] = *parts;
        }
    }
    for entry in 0..gradients.len() {
        let (inner, gradient) = gradients[entry];
        let gradient = simd.splat_f32s(gradient);
        for i in 0..PANELS {
            let (right, _) = S::as_simd_f32s(&panels[i][inner as usize].0);
            for part in 0..PARTS {
                sums[i][part] = simd.mul_add_e_f32s(gradient, right[part], sums[i][part]);
            }
        }
    }
    for i in 0..PANELS {
        let (out, _) = S::as_mut_simd_f32s(out.lanes_mut(first + i, row));
        if let Some(out) = out.first_chunk_mut::<PARTS>() {
            *out = sums[i];
        }
    }
    PANELS
}

/// The layout of the patch that one convolution position reads. The patch consists of lines, each of which is a segment
/// of one image row.
#[derive(Debug, Clone, Copy)]
pub(super) struct PatchLines {
    /// Number of values in each line.
    pub(super) length: usize,
    /// Number of lines.
    pub(super) count: usize,
    /// Offset in values between the starts of successive lines.
    pub(super) stride: usize,
}

/// Multiplies each row of `gradients` (shape `[positions, filters]`) by `filters` (shape `[filters, inputs]`), and adds
/// the product to the patch of `image` that starts at `first(position)`.
pub(super) fn add_patches(
    gradients: &SparseMatrix,
    filters: &[f32],
    lines: PatchLines,
    first: impl Fn(usize) -> usize,
    image: &mut [f32],
) {
    Arch::new().dispatch(Patches { gradients, filters, lines, first, image });
}

struct Patches<'a, F> {
    gradients: &'a SparseMatrix,
    filters: &'a [f32],
    lines: PatchLines,
    first: F,
    image: &'a mut [f32],
}

impl<F: Fn(usize) -> usize> WithSimd for Patches<'_, F> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        let Self { gradients, filters, lines: PatchLines { length, count, stride }, first, image } =
            self;
        for position in 0..gradients.rows() {
            let (gradients, start) = (gradients.row(position), first(position));
            if gradients.is_empty() {
                continue;
            }
            for line in 0..count {
                let image = &mut image[start + line * stride..][..length];
                // The tuple holds the weights, the filter length, and the line's offset within a filter.
                let filters = (filters, count * length, line * length);
                let mut done = 0;
                while done < length {
                    let image = &mut image[done..];
                    let filters = (filters.0, filters.1, filters.2 + done);
                    done += match image.len() / S::F32_LANES {
                        10.. => add_simd_run::<S, 10>(simd, gradients, filters, image),
                        4.. => add_simd_run::<S, 4>(simd, gradients, filters, image),
                        1.. => add_simd_run::<S, 1>(simd, gradients, filters, image),
                        _ => add_remainder(gradients, filters, image),
                    };
                }
            }
        }
    }
}

/// Accumulates as many further values of a line as fill `COUNT` SIMD registers, and returns their number. The tuple
/// holds all filters' weights, the length of one filter, and the offset within a filter that corresponds to `image[0]`.
#[inline(always)]
fn add_simd_run<S: Simd, const COUNT: usize>(
    simd: S,
    gradients: &[(u32, f32)],
    (filters, inputs, first): (&[f32], usize, usize),
    image: &mut [f32],
) -> usize {
    let length = COUNT * S::F32_LANES;
    let Some(image) = S::as_mut_simd_f32s(&mut image[..length]).0.first_chunk_mut::<COUNT>() else {
        return length;
    };
    let mut sums = *image;
    for entry in 0..gradients.len() {
        let (filter, gradient) = gradients[entry];
        let filter = &filters[filter as usize * inputs + first..][..length];
        let Some(filter) = S::as_simd_f32s(filter).0.first_chunk::<COUNT>() else { break };
        let gradient = simd.splat_f32s(gradient);
        for i in 0..COUNT {
            sums[i] = simd.mul_add_e_f32s(gradient, filter[i], sums[i]);
        }
    }
    *image = sums;
    length
}

/// Accumulates the rest of a line with scalar arithmetic.
#[inline(always)]
fn add_remainder(
    gradients: &[(u32, f32)],
    (filters, inputs, first): (&[f32], usize, usize),
    image: &mut [f32],
) -> usize {
    for entry in 0..gradients.len() {
        let (filter, gradient) = gradients[entry];
        let filter = &filters[filter as usize * inputs + first..][..image.len()];
        for i in 0..image.len() {
            image[i] += gradient * filter[i];
        }
    }
    image.len()
}
