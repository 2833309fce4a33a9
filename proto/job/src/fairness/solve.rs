//! Solves symmetric linear systems by Cholesky decomposition, in a fixed order so that all parties get bit-identical
//! results.
//!
//! A matrix is given as its upper triangle: each row starts at the diagonal.

/// The Cholesky factor U of a matrix `U^T U`.
pub(super) struct Cholesky(Vec<Vec<f64>>);

impl Cholesky {
    /// Factorises a matrix with `ridge` added to its diagonal; `None` if the resulting matrix is not positive definite.
    pub(super) fn factorise(matrix: &[Vec<f64>], ridge: f64) -> Option<Self> {
        let mut rows = matrix.to_vec();
        for i in 0..rows.len() {
            let (done, rest) = rows.split_at_mut_checked(i + 1)?;
            let row = done.last_mut()?;
            let diagonal = *row.first()? + ridge;
            if !(diagonal.is_finite() && diagonal > 0.0) {
                return None;
            }
            let root = diagonal.sqrt();
            row.iter_mut().for_each(|value| *value /= root);
            *row.first_mut()? = root;
            for (k, later_row) in rest.iter_mut().enumerate() {
                let others = row.get(k + 1..)?;
                let factor = *others.first()?;
                later_row
                    .iter_mut()
                    .zip(others)
                    .for_each(|(target, entry)| *target -= factor * entry);
            }
        }
        Some(Self(rows))
    }

    /// Solves `U^T U x = rhs` for x: first `U^T y = rhs`, then `U x = y`.
    pub(super) fn solve(&self, rhs: &[f64]) -> Option<Vec<f64>> {
        let mut x = rhs.to_vec();
        for (i, row) in self.0.iter().enumerate() {
            let (done, rest) = x.split_at_mut_checked(i + 1)?;
            let (value, (diagonal, others)) = (done.last_mut()?, row.split_first()?);
            *value /= diagonal;
            rest.iter_mut().zip(others).for_each(|(target, entry)| *target -= entry * *value);
        }
        for (i, row) in self.0.iter().enumerate().rev() {
            let (done, rest) = x.split_at_mut_checked(i + 1)?;
            let (value, (diagonal, others)) = (done.last_mut()?, row.split_first()?);
            let partial_sum: f64 = others.iter().zip(rest.iter()).map(|(entry, x)| entry * x).sum();
            *value = (*value - partial_sum) / diagonal;
        }
        x.iter().all(|value| value.is_finite()).then_some(x)
    }
}

/// The product of a matrix with x.
pub(super) fn product(matrix: &[Vec<f64>], x: &[f64]) -> Vec<f64> {
    let mut out = vec![0.0; x.len()];
    for (i, row) in matrix.iter().enumerate() {
        for (j, value) in (i..x.len()).zip(row) {
            out[i] += value * x[j];
            if j > i {
                out[j] += value * x[i];
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cholesky_solves_a_known_system_and_rejects_singular_ones() {
        let assert_close = |found: &[f64], expected: [f64; 3]| {
            assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-12), "{found:?}");
        };
        // [[4, 2, 0], [2, 5, 4], [0, 4, 9]]
        let matrix = [vec![4.0, 2.0, 0.0], vec![5.0, 4.0], vec![9.0]];
        assert_close(&product(&matrix, &[1.0, 2.0, 3.0]), [8.0, 24.0, 35.0]);
        let solved =
            |ridge, rhs: &[f64]| Cholesky::factorise(&matrix, ridge).unwrap().solve(rhs).unwrap();
        assert_close(&solved(0.0, &[8.0, 24.0, 35.0]), [1.0, 2.0, 3.0]);
        assert_close(&solved(1.0, &[9.0, 26.0, 38.0]), [1.0, 2.0, 3.0]);
        let singular = [vec![1.0, 1.0], vec![1.0]];
        assert!(
            Cholesky::factorise(&singular, 0.0).is_none()
                && Cholesky::factorise(&singular, 0.1).is_some()
        );
        assert!(Cholesky::factorise(&[vec![f64::NAN]], 1.0).is_none());
    }
}
