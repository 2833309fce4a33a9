//! The hot loops of private training: sums of outer products, and weighted sums.
//!
//! Each result depends only on its arguments. The loops use fixed-size arrays, so that a tile stays in registers. The
//! loops are compiled for each instruction set and selected at run time. This module knows nothing of tensors or
//! privacy units.
//!
//! The innermost loops count indices. Without full optimisation of all crates, `zip` and `array::map` may be calls into
//! another crate's unoptimised copy, which makes a kernel several times slower.

#![allow(clippy::needless_range_loop, reason = "see the module comment")]

use pulp::Arch;

/// Number of rows of a [`Tile`]. With `COLUMNS` columns, one tile fills twelve SIMD registers of 256 bits, or six
/// of 512.
pub(crate) const ROWS: usize = 6;
pub(crate) const COLUMNS: usize = 16;
/// Number of tile rows that fit in registers as f64.
const F64_TILE_ROWS: usize = 3;
/// Columns of a tile in f64.
pub(crate) const F64_TILE_COLUMNS: usize = 8;
/// Number of right-factor panels (see `pack`) that stay in the CPU cache during one loop over the left factor.
const CACHED_PANELS: usize = 16;

/// A block of a matrix. Matrices are stored as zero-padded tiles in column-major tile order.
pub(crate) type Tile = [[f32; COLUMNS]; ROWS];

/// Number of tiles of a matrix.
pub(crate) fn tiles(rows: usize, columns: usize) -> usize {
    rows.div_ceil(ROWS) * columns.div_ceil(COLUMNS)
}

/// Repacks rows of `width` values into panels of `N` columns: all rows of the first `N` columns, then of the next `N`.
/// The last panel is padded with zeros. `convert` receives each value with its row index.
pub(crate) fn pack<T: Copy + Default, const N: usize>(
    values: &[f32],
    width: usize,
    panels: &mut Vec<[T; N]>,
    convert: impl Fn(usize, f32) -> T,
) {
    let rows = values.len() / width.max(1);
    panels.resize(rows * width.div_ceil(N), [T::default(); N]);
    for (row_index, row) in values.chunks_exact(width.max(1)).enumerate() {
        let (full_chunks, rest) = row.as_chunks::<N>();
        let mut targets = panels.iter_mut().skip(row_index).step_by(rows);
        for (part, target) in full_chunks.iter().zip(&mut targets) {
            for at in 0..N {
                target[at] = convert(row_index, part[at]);
            }
        }
        if let (false, Some(target)) = (rest.is_empty(), targets.next()) {
            *target = [T::default(); N];
            for at in 0..rest.len() {
                target[at] = convert(row_index, rest[at]);
            }
        }
    }
}

/// As [`pack`], for a matrix of `rows` rows that is stored column by column.
pub(crate) fn pack_columns<const N: usize>(
    values: &[f32],
    rows: usize,
    panels: &mut Vec<[f32; N]>,
) {
    let rows = rows.max(1);
    panels.clear();
    panels.resize(rows * (values.len() / rows).div_ceil(N), [0.0; N]);
    for (index, column) in values.chunks_exact(rows).enumerate() {
        let panel = &mut panels[index / N * rows..][..rows];
        for row in 0..rows {
            panel[row][index % N] = column[row];
        }
    }
}

/// Appends the tiles of `sum_t left_t right_t^T` to `out`. The `terms` outer products are added in order, in f32.
/// `left` and `right` are panels from `pack`, with one row per term `t`.
pub(crate) fn outer_sums(
    left: &[[f32; ROWS]],
    right: &[[f32; COLUMNS]],
    terms: usize,
    out: &mut Vec<Tile>,
) {
    let terms = terms.max(1);
    out.reserve(left.len() / terms * (right.len() / terms));
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            for right in right.chunks_exact(terms) {
                for left in left.chunks_exact(terms) {
                    out.push(outer_product_tile(left, right, multiply_add));
                }
            }
        },
    );
}

/// As [`outer_sums`], but adds the result to one unit's matrix of `columns` columns, row major.
pub(crate) fn add_unit_outer_sums(
    left: &[[f32; ROWS]],
    right: &[[f32; COLUMNS]],
    terms: usize,
    sum: &mut [f32],
    columns: usize,
) {
    let (terms, columns) = (terms.max(1), columns.max(1));
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            for (left, sum) in left.chunks_exact(terms).zip(sum.chunks_mut(ROWS * columns)) {
                let rows = sum.len() / columns;
                for (panel, right) in right.chunks_exact(terms).enumerate() {
                    let tile: Tile = outer_product_tile(left, right, multiply_add);
                    for row in 0..rows.min(ROWS) {
                        let sum = &mut sum[row * columns + panel * COLUMNS..(row + 1) * columns];
                        if let Some(sum) = sum.first_chunk_mut::<COLUMNS>() {
                            for at in 0..COLUMNS {
                                sum[at] += tile[row][at];
                            }
                        } else {
                            for at in 0..sum.len() {
                                sum[at] += tile[row][at];
                            }
                        }
                    }
                }
            }
        },
    );
}

/// As [`outer_sums`], where element `i` of `left_t` is `image[starts[t] + elements[i]]`.
pub(crate) fn window_sums(
    image: &[f32],
    starts: &[usize],
    elements: &[usize],
    right: &[[f32; COLUMNS]],
    out: &mut Vec<Tile>,
) {
    let span = starts.iter().max().map_or(0, |start| start + 1);
    let zeros = vec![0.0; span];
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            for right in right.chunks_exact(starts.len().max(1)) {
                for elements in elements.chunks(ROWS) {
                    let mut rows = [&zeros[..span]; ROWS];
                    for row in 0..ROWS {
                        if row < elements.len() {
                            rows[row] = &image[elements[row]..][..span];
                        }
                    }
                    let mut sums = [[0.0; COLUMNS]; ROWS];
                    for term in 0..starts.len().min(right.len()) {
                        let (start, right) = (starts[term], &right[term]);
                        for row in 0..ROWS {
                            let left = rows[row][start];
                            for column in 0..COLUMNS {
                                sums[row][column] =
                                    multiply_add.apply(left, right[column], sums[row][column]);
                            }
                        }
                    }
                    out.push(sums);
                }
            }
        },
    );
}

/// Adds `sum_t left_t right_t^T` to a matrix of `columns` columns, row major, in f64.
pub(crate) fn add_outer_sums(
    left: &[[f64; ROWS]],
    right: &[[f64; F64_TILE_COLUMNS]],
    terms: usize,
    sum: &mut [f64],
    columns: usize,
) {
    let terms = terms.max(1);
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            // The innermost loop moves along the rows of `sum`, so that the CPU can prefetch them.
            for (chunk, right) in right.chunks(CACHED_PANELS * terms).enumerate() {
                let rows = sum.chunks_mut(ROWS * columns.max(1));
                for (left, sum) in left.chunks_exact(terms).zip(rows) {
                    for (panel, right) in right.chunks_exact(terms).enumerate() {
                        let column = (chunk * CACHED_PANELS + panel) * F64_TILE_COLUMNS;
                        add_tile(
                            &outer_product_tile(left, right, multiply_add),
                            sum,
                            columns,
                            column,
                        );
                    }
                }
            }
        },
    );
}

/// Adds `sum_u weight_u matrix_u` to a matrix of `columns` columns, row major, in f64. `matrices` holds the tiles of
/// one matrix `u` after another.
pub(crate) fn add_weighted(matrices: &[Tile], weights: &[f64], sum: &mut [f64], columns: usize) {
    // A part is `F64_TILE_ROWS` rows of one tile.
    let (parts, _) =
        matrices.as_flattened().as_flattened().as_chunks::<{ F64_TILE_ROWS * COLUMNS }>();
    let parts_per_matrix = (parts.len() / weights.len().max(1)).max(1);
    let parts_per_column =
        sum.len().div_ceil(columns.max(1)).div_ceil(ROWS).max(1) * (ROWS / F64_TILE_ROWS);
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            for part_index in 0..parts_per_matrix {
                let (row, column) = (
                    part_index % parts_per_column * F64_TILE_ROWS,
                    part_index / parts_per_column * COLUMNS,
                );
                let Some(sum) = sum.get_mut(row * columns..) else { continue };
                let mut total = [0.0; F64_TILE_ROWS * COLUMNS];
                for (values, weight) in
                    parts.iter().skip(part_index).step_by(parts_per_matrix).zip(weights)
                {
                    for at in 0..total.len() {
                        total[at] = multiply_add.apply(*weight, f64::from(values[at]), total[at]);
                    }
                }
                add_tile(total.as_chunks::<COLUMNS>().0, sum, columns, column);
            }
        },
    );
}

/// Adds `weight * values` to `sum`, element by element, in f64.
pub(crate) fn add_row(values: &[f32], weight: f64, sum: &mut [f64]) {
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            for (sum, value) in sum.iter_mut().zip(values) {
                *sum = multiply_add.apply(weight, f64::from(*value), *sum);
            }
        },
    );
}

/// Splits `values` into rows as long as `sum`, and adds each row to `sum` in f64.
pub(crate) fn add_rows(values: &[f32], sum: &mut [f64]) {
    dispatch_simd(
        #[inline(always)]
        |_| {
            for row in values.chunks_exact(sum.len().max(1)) {
                for at in 0..sum.len().min(row.len()) {
                    sum[at] += f64::from(row[at]);
                }
            }
        },
    );
}

/// The sum of squares in f64, where a square of an f32 is exact.
pub(crate) fn squared_norm(values: &[f32]) -> f64 {
    dispatch_simd(
        #[inline(always)]
        |multiply_add| {
            let (full_chunks, rest) = values.as_chunks::<32>();
            let mut sums = [0.0; 32];
            for values in full_chunks {
                for at in 0..sums.len() {
                    let value = f64::from(values[at]);
                    sums[at] = multiply_add.apply(value, value, sums[at]);
                }
            }
            let rest: f64 = rest.iter().map(|v| f64::from(*v) * f64::from(*v)).sum();
            rest + sums.iter().sum::<f64>()
        },
    )
}

/// Whether the CPU has fused multiply-add. Without it, `mul_add` is a slow library call.
#[derive(Clone, Copy)]
struct Fused(bool);

/// A floating-point type that the kernels support.
trait Real: Copy + Default + std::ops::Mul<Output = Self> + std::ops::Add<Output = Self> {
    /// Returns `self * factor + summand` with a single rounding.
    fn fused(self, factor: Self, summand: Self) -> Self;
}

impl Real for f32 {
    #[inline(always)]
    fn fused(self, factor: Self, summand: Self) -> Self {
        self.mul_add(factor, summand)
    }
}

impl Real for f64 {
    #[inline(always)]
    fn fused(self, factor: Self, summand: Self) -> Self {
        self.mul_add(factor, summand)
    }
}

impl Fused {
    /// `a * b + c`.
    #[inline(always)]
    fn apply<T: Real>(self, a: T, b: T, c: T) -> T {
        if self.0 { a.fused(b, c) } else { a * b + c }
    }
}

/// Runs a loop with the best available instruction set.
#[inline(always)]
fn dispatch_simd<O>(run: impl FnOnce(Fused) -> O) -> O {
    match Arch::new() {
        arch @ Arch::Scalar => arch.dispatch(
            #[inline(always)]
            || run(Fused(false)),
        ),
        arch => arch.dispatch(
            #[inline(always)]
            || run(Fused(true)),
        ),
    }
}

#[inline(always)]
fn outer_product_tile<T: Real, const R: usize, const C: usize>(
    left: &[[T; R]],
    right: &[[T; C]],
    multiply_add: Fused,
) -> [[T; C]; R] {
    let mut sums = [[T::default(); C]; R];
    for term in 0..left.len().min(right.len()) {
        let (left, right) = (&left[term], &right[term]);
        for row in 0..R {
            for column in 0..C {
                sums[row][column] = multiply_add.apply(left[row], right[column], sums[row][column]);
            }
        }
    }
    sums
}

/// Adds the part of a tile that lies within the matrix; `sum` is the matrix from the row in which the tile starts.
#[inline(always)]
fn add_tile<const C: usize>(tile: &[[f64; C]], sum: &mut [f64], columns: usize, column: usize) {
    for (row, tile) in sum.chunks_exact_mut(columns.max(1)).zip(tile) {
        match row[column..].first_chunk_mut::<C>() {
            Some(row) => row.iter_mut().zip(tile).for_each(|(sum, v)| *sum += v),
            None => row[column..].iter_mut().zip(tile).for_each(|(sum, v)| *sum += v),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn values(count: usize, salt: u64) -> Vec<f32> {
        let value = |i| (((i as u64 + 7) * (2 * salt + 1)) as f32 * 0.7).sin() * 3.0;
        (0..count).map(value).collect()
    }

    /// `sum_t left_t right_t^T`, in row-major order, computed directly from the definition.
    fn naive_outer_sums(left: &[f32], rows: usize, right: &[f32], columns: usize) -> Vec<f64> {
        let mut sum = vec![0.0; rows * columns];
        for (left, right) in left.chunks(rows).zip(right.chunks(columns)) {
            for (i, sum) in sum.iter_mut().enumerate() {
                *sum += f64::from(left[i / columns]) * f64::from(right[i % columns]);
            }
        }
        sum
    }

    fn tiled_outer_sums(
        left: &[f32],
        rows: usize,
        right: &[f32],
        columns: usize,
        terms: usize,
    ) -> Vec<Tile> {
        let (mut lefts, mut rights) = (Vec::new(), Vec::new());
        pack(left, rows, &mut lefts, |_, v| v);
        pack(right, columns, &mut rights, |_, v| v);
        let by_column = (0..columns).flat_map(|at| right.iter().skip(at).step_by(columns));
        let mut from_columns = vec![[f32::NAN; COLUMNS]; 3];
        pack_columns(&by_column.copied().collect::<Vec<_>>(), terms, &mut from_columns);
        assert_eq!(from_columns, rights);
        let mut out = Vec::new();
        outer_sums(&lefts, &rights, terms, &mut out);
        assert_eq!(out.len(), tiles(rows, columns));
        out
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn sums_of_outer_products_are_those_of_a_plain_loop(
            terms in 1usize..40, rows in 1usize..40, columns in 1usize..40, salt in 0u64..99,
        ) {
            let units = 3;
            let left = values(units * terms * rows, salt);
            let right = values(units * terms * columns, salt + 1);
            let weights = [0.5, 0.0, 1.25];
            // The sums start at 1, to check that the kernel adds to its output instead of overwriting it.
            let (mut sum, mut wanted) = (vec![1.0; rows * columns], vec![1.0; rows * columns]);
            let mut matrices = Vec::new();
            for (unit, weight) in weights.iter().enumerate() {
                let left = &left[unit * terms * rows..][..terms * rows];
                let right = &right[unit * terms * columns..][..terms * columns];
                let exact = naive_outer_sums(left, rows, right, columns);
                wanted.iter_mut().zip(&exact).for_each(|(sum, v)| *sum += weight * v);
                let unit_tiles = tiled_outer_sums(left, rows, right, columns, terms);
                // Clipping needs the norm of the very matrix that is added, so the padding must be zero. The exact
                // matrix is no reference for that norm: where terms cancel, f32 has a large relative error.
                let squared = squared_norm(unit_tiles.as_flattened().as_flattened());
                let mut added = vec![0.0; rows * columns];
                add_weighted(&unit_tiles, &[1.0], &mut added, columns);
                let of_added: f64 = added.iter().map(|v| v * v).sum();
                prop_assert!((squared - of_added).abs() <= 1e-12 * of_added, "{squared} {of_added}");
                for (found, wanted) in added.iter().zip(&exact) {
                    prop_assert!((found - wanted).abs() < 1e-4, "{found} {wanted}");
                }
                matrices.extend(unit_tiles);
            }
            add_weighted(&matrices, &weights, &mut sum, columns);
            for (found, wanted) in sum.iter().zip(&wanted) {
                prop_assert!((found - wanted).abs() < 1e-4, "{found} {wanted}");
            }
            // Check the path for units with a single outer product, which works in f64 and never rounds to f32.
            let (mut lefts, mut rights) = (Vec::new(), Vec::new());
            pack(&left, rows, &mut lefts, |_, v| f64::from(v));
            pack(&right, columns, &mut rights, |_, v| f64::from(v));
            let mut sum = vec![0.0; rows * columns];
            add_outer_sums(&lefts, &rights, units * terms, &mut sum, columns);
            for (found, wanted) in sum.iter().zip(naive_outer_sums(&left, rows, &right, columns)) {
                prop_assert!((found - wanted).abs() < 1e-11, "{found} {wanted}");
            }
        }
    }

    /// The sensitivity bound relies on this: a privacy unit's gradient matrix is bit-identical wherever its inputs lie
    /// in memory, and its computed norm is the norm of the values that are added to the sum.
    #[test]
    fn unit_matrix_is_bit_identical_at_any_alignment() {
        let (terms, rows, columns) = (33, 20, 37);
        let (left, right) = (values(terms * rows, 1), values(terms * columns, 2));
        let unshifted = tiled_outer_sums(&left, rows, &right, columns, terms);
        for offset in 1..9 {
            // Shift the inputs in memory to change their alignment.
            let shift = |values: &[f32]| [&vec![f32::NAN; offset], values].concat();
            let (left, right) = (shift(&left), shift(&right));
            let shifted = tiled_outer_sums(&left[offset..], rows, &right[offset..], columns, terms);
            let bits = |all: &[Tile]| -> Vec<u32> {
                all.as_flattened().as_flattened().iter().map(|v| v.to_bits()).collect()
            };
            assert_eq!(bits(&unshifted), bits(&shifted));
            let norms =
                [&unshifted, &shifted].map(|m| squared_norm(m.as_flattened().as_flattened()));
            assert_eq!(norms[0].to_bits(), norms[1].to_bits());
        }
        let mut sum = vec![0.0; rows * columns];
        add_weighted(&unshifted, &[1.0], &mut sum, columns);
        let exact: f64 = sum.iter().map(|v| v * v).sum();
        let found = squared_norm(unshifted.as_flattened().as_flattened());
        assert!((found / exact - 1.0).abs() < 1e-13);
    }
}
