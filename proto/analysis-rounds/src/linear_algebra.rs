//! Small dense square matrices. Every function performs its floating-point operations in a fixed order, so all parties
//! compute the same bits.
//!
//! No linear algebra library is used, because such libraries choose their kernels by processor, which changes the
//! rounding. Operands must have matching sizes.

use std::ops::{Index, IndexMut};

use serde::{Deserialize, Serialize};

/// Jacobi's method converges quadratically and needs about ten sweeps; the limit only matters for values that are not finite.
const MAX_SWEEPS: usize = 30;

/// A square matrix, indexed by `(row, column)`. It is stored as the list of its entries, row by row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Vec<f64>", into = "Vec<f64>")]
pub struct Matrix {
    size: usize,
    values: Vec<f64>,
}

/// Returns the inner product of two vectors.
pub fn dot(left: &[f64], right: &[f64]) -> f64 {
    left.iter().zip(right).map(|(a, b)| a * b).sum()
}

pub(crate) use tributary_dp::sum::sum_squares;

/// Adds `factor * source` to `target`.
#[inline]
pub fn add_scaled(target: &mut [f64], factor: f64, source: &[f64]) {
    for (value, addend) in target.iter_mut().zip(source) {
        *value += factor * addend;
    }
}

impl Matrix {
    /// Creates a matrix from a function of row and column.
    pub fn from_fn(size: usize, mut entry: impl FnMut(usize, usize) -> f64) -> Self {
        let values = (0..size * size).map(|index| entry(index / size, index % size)).collect();
        Self { size, values }
    }

    /// Creates the identity matrix times `value`.
    pub fn diagonal(size: usize, value: f64) -> Self {
        Self::from_fn(size, |row, column| if row == column { value } else { 0.0 })
    }

    /// Returns the number of rows.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns one row.
    pub fn row(&self, row: usize) -> &[f64] {
        &self.values[row * self.size..(row + 1) * self.size]
    }

    /// Returns the sum of the diagonal.
    pub fn trace(&self) -> f64 {
        (0..self.size).map(|index| self[(index, index)]).sum()
    }

    /// Returns the sum of the squared entries.
    pub fn squared_norm(&self) -> f64 {
        dot(&self.values, &self.values)
    }

    /// Returns the transpose.
    pub fn transpose(&self) -> Self {
        Self::from_fn(self.size, |row, column| self[(column, row)])
    }

    /// Returns `factor * self`.
    pub fn scaled(&self, factor: f64) -> Self {
        Self { size: self.size, values: self.values.iter().map(|value| factor * value).collect() }
    }

    /// Returns `self + factor * other`.
    pub fn plus(&self, factor: f64, other: &Self) -> Self {
        let mut sum = self.clone();
        add_scaled(&mut sum.values, factor, &other.values);
        sum
    }

    /// Returns `self * vector`.
    pub fn apply(&self, vector: &[f64]) -> Vec<f64> {
        (0..self.size).map(|row| dot(self.row(row), vector)).collect()
    }

    /// Returns `self * other`.
    pub fn times(&self, other: &Self) -> Self {
        let mut product = Self::diagonal(self.size, 0.0);
        for (index, row) in product.values.chunks_exact_mut(self.size.max(1)).enumerate() {
            for (inner, factor) in self.row(index).iter().enumerate() {
                add_scaled(row, *factor, other.row(inner));
            }
        }
        product
    }

    /// Returns `self * inner * self'` for a symmetric `inner`, where `'` denotes the transpose. The result is exactly
    /// symmetric.
    pub fn sandwich(&self, inner: &Self) -> Self {
        let left = self.times(inner);
        Self::from_fn(self.size, |a, b| dot(left.row(a.max(b)), self.row(a.min(b))))
    }

    /// Returns the lower triangular `L` with `L L' = self`, for a symmetric matrix.
    ///
    /// # Errors
    /// The index of the first linearly dependent row, whose pivot is at most `tolerance` times its diagonal entry.
    pub fn cholesky(&self, tolerance: f64) -> Result<Self, usize> {
        let mut lower = Self::diagonal(self.size, 0.0);
        for row in 0..self.size {
            for column in 0..=row {
                let partial_sum = dot(&lower.row(row)[..column], lower.row(column));
                let residual = self[(row, column)] - partial_sum;
                lower[(row, column)] = if column < row {
                    residual / lower[(column, column)]
                } else if residual > 0.0 && residual > tolerance * self[(row, row)] {
                    residual.sqrt()
                } else {
                    return Err(row);
                };
            }
        }
        Ok(lower)
    }

    /// Returns the inverse of a lower triangular matrix.
    pub fn invert_lower(&self) -> Self {
        let mut inverse = Self::diagonal(self.size, 0.0);
        for row in 0..self.size {
            for column in 0..=row {
                let partial_sum: f64 =
                    (column..row).map(|k| self[(row, k)] * inverse[(k, column)]).sum();
                inverse[(row, column)] =
                    (f64::from(row == column) - partial_sum) / self[(row, row)];
            }
        }
        inverse
    }

    /// Returns the inverse of a symmetric matrix, or `None` if it is not positive definite.
    pub fn inverse(&self) -> Option<Self> {
        let inverse_cholesky = self.cholesky(0.0).ok()?.invert_lower();
        Some(inverse_cholesky.transpose().times(&inverse_cholesky))
    }

    /// Returns this symmetric matrix with `function` applied to each eigenvalue and the eigenvectors unchanged. The
    /// eigenvalues are found by cyclic Jacobi rotations (Golub and Van Loan, Matrix Computations, section 8.5).
    pub fn map_eigenvalues(&self, function: impl Fn(f64) -> f64) -> Self {
        let size = self.size;
        let (mut rotated, mut vectors) = (self.clone(), Self::diagonal(size, 1.0));
        for _ in 0..MAX_SWEEPS {
            let mut has_rotated = false;
            for (a, b) in (0..size).flat_map(|a| (a + 1..size).map(move |b| (a, b))) {
                if rotated[(a, b)].abs() > 1e-16 * (rotated[(a, a)].abs() + rotated[(b, b)].abs()) {
                    let ratio = (rotated[(b, b)] - rotated[(a, a)]) / (2.0 * rotated[(a, b)]);
                    let tangent = ratio.signum() / (ratio.abs() + (1.0 + ratio * ratio).sqrt());
                    let cosine = 1.0 / (1.0 + tangent * tangent).sqrt();
                    let sine = tangent * cosine;
                    for k in 0..size {
                        rotated.rotate((a, k), (b, k), cosine, sine);
                    }
                    for k in 0..size {
                        rotated.rotate((k, a), (k, b), cosine, sine);
                        vectors.rotate((k, a), (k, b), cosine, sine);
                    }
                    (rotated[(a, b)], rotated[(b, a)], has_rotated) = (0.0, 0.0, true);
                }
            }
            if !has_rotated {
                break;
            }
        }
        let mapped =
            Self::from_fn(size, |a, b| if a == b { function(rotated[(a, a)]) } else { 0.0 });
        vectors.sandwich(&mapped)
    }

    /// Applies a plane rotation to two entries, each given as `(row, column)`.
    fn rotate(&mut self, first: (usize, usize), second: (usize, usize), cosine: f64, sine: f64) {
        let (x, y) = (self[first], self[second]);
        (self[first], self[second]) = (cosine * x - sine * y, sine * x + cosine * y);
    }
}

impl TryFrom<Vec<f64>> for Matrix {
    type Error = &'static str;

    fn try_from(values: Vec<f64>) -> Result<Self, Self::Error> {
        let size = values.len().isqrt();
        (size * size == values.len())
            .then_some(Self { size, values })
            .ok_or("a matrix is not square")
    }
}

impl From<Matrix> for Vec<f64> {
    fn from(matrix: Matrix) -> Self {
        matrix.values
    }
}

impl Index<(usize, usize)> for Matrix {
    type Output = f64;

    fn index(&self, (row, column): (usize, usize)) -> &f64 {
        &self.values[row * self.size + column]
    }
}

impl IndexMut<(usize, usize)> for Matrix {
    fn index_mut(&mut self, (row, column): (usize, usize)) -> &mut f64 {
        &mut self.values[row * self.size + column]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cholesky_and_eigenvalue_methods_both_invert_a_hilbert_matrix() {
        let hilbert = Matrix::from_fn(5, |a, b| 1.0 / (a + b + 1) as f64);
        for inverse in [hilbert.inverse().unwrap(), hilbert.map_eigenvalues(|value| 1.0 / value)] {
            let error = inverse.times(&hilbert).plus(-1.0, &Matrix::diagonal(5, 1.0));
            assert!(error.squared_norm() < 1e-18, "{error:?}");
            // The last entry of the exact inverse of the 5 x 5 Hilbert matrix is 44,100.
            assert!((inverse[(4, 4)] - 44100.0).abs() < 1e-4);
        }
    }

    #[test]
    fn cholesky_names_the_first_dependent_row() {
        let rows = [[1.0, 0.0, 2.0], [0.0, 1.0, 1.0], [1.0, 1.0, 3.0], [5.0, 0.0, 0.0]];
        assert_eq!(Matrix::from_fn(4, |a, b| dot(&rows[a], &rows[b])).cholesky(1e-12), Err(2));
        assert_eq!(Matrix::diagonal(2, f64::NAN).inverse(), None);
    }
}
