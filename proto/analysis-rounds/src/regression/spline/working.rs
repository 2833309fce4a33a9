//! The basis in which a spline is fitted. Its columns are uncorrelated and have a variance of 1.
//!
//! The columns of the reported bases are nearly collinear. A noisy fit starts from the guess that its inputs are
//! independent, limits each coefficient's step by itself, and looks for remote values one term at a time. All of this
//! holds in the working basis, which spans the same functions, so the fitted curve is the same.

use super::cubic::Cubic;
use super::distribution::Distribution;
use super::spec::Basis;
use crate::linear_algebra::{Matrix, add_scaled};

/// Each knot gets a share of the records within these limits, so that the columns are independent even where the histogram
/// shows no records. With noise, it gets as many as the noise can hide.
const MIN_KNOT_SHARE: f64 = 1e-7;
const MAX_KNOT_SHARE: f64 = 0.01;

/// The positions within a bin that represent it: the nodes of two-point Gaussian quadrature.
const BIN_POINTS: [f64; 2] = [0.211_324_865_405_187, 0.788_675_134_594_813];

/// The columns of a spline during the fit.
pub(super) struct WorkingBasis {
    pub columns: Vec<Cubic>,
    pub means: Vec<f64>,
    /// Row `k` combines the reported basis functions into column `k`. It adds no constant, which would change a model
    /// that lacks an intercept or an interaction's margin.
    pub combinations: Matrix,
}

impl WorkingBasis {
    /// `noise` is that of the distribution's counts. Returns `None` if the knots are too uneven to compute with.
    pub fn new(
        basis: Basis,
        knots: &[f64],
        distribution: &Distribution,
        noise: f64,
    ) -> Option<Self> {
        let reported = basis.values(knots);
        let combine = |combinations: &Matrix| -> Vec<Cubic> {
            let column = |index: usize| {
                let mut values = vec![0.0; knots.len()];
                for (weight, function) in combinations.row(index).iter().zip(&reported) {
                    add_scaled(&mut values, *weight, function);
                }
                Cubic::through(knots, &values)
            };
            (0..reported.len()).map(column).collect()
        };
        let [low, median, high] = super::knots::PERCENTILES.map(|at| distribution.quantile(at));
        let separated = separate_tails(&basis.functions(knots), high - median >= median - low);
        let hidden = (noise / distribution.total()).clamp(MIN_KNOT_SHARE, MAX_KNOT_SHARE);
        // The boundary knots of `ns` are often given far beyond all records.
        let is_remote =
            |index: usize| basis == Basis::Ns && (index == 0 || index + 1 == knots.len());
        let share = |(index, knot): (usize, &f64)| {
            (*knot, if is_remote(index) { MIN_KNOT_SHARE } else { hidden })
        };
        let (means, covariance) =
            moments(&combine(&separated), distribution, knots.iter().enumerate().map(share));
        let whitening = covariance.cholesky(1e-14).ok()?.invert_lower();
        let combinations = whitening.times(&separated);
        Some(Self { columns: combine(&combinations), means: whitening.apply(&means), combinations })
    }
}

/// Returns combinations of `functions` in which only the last has a slope in the longer tail, and only the last two have
/// one in the other. Whitening in that order keeps this property. The remote values of a tail then belong to one column,
/// whose coefficient is the curve's slope there, as for a linear term.
fn separate_tails(functions: &[Cubic], has_upper_tail: bool) -> Matrix {
    let size = functions.len();
    // Each row has a combination's weights, and then its two outer slopes.
    let row = |(index, function): (usize, &Cubic)| {
        (0..size).map(|other| f64::from(other == index)).chain(function.outer_slopes()).collect()
    };
    let mut rows: Vec<Vec<f64>> = functions.iter().enumerate().map(row).collect();
    let slopes = if has_upper_tail { [size + 1, size] } else { [size, size + 1] };
    for (last, slope) in (0..size).rev().zip(slopes) {
        let by_slope =
            |a: &usize, b: &usize| rows[*a][slope].abs().total_cmp(&rows[*b][slope].abs());
        let steepest = (0..=last).max_by(by_slope).unwrap_or(last);
        rows.swap(steepest, last);
        let pivot = rows[last].clone();
        for row in &mut rows[..last] {
            let factor = -row[slope] / pivot[slope];
            add_scaled(row, factor, &pivot);
        }
    }
    Matrix::from_fn(size, |a, b| rows[a][b])
}

/// Returns the means and the covariance of `columns` under the distribution and further points, each with its share.
fn moments(
    columns: &[Cubic],
    distribution: &Distribution,
    further: impl Iterator<Item = (f64, f64)>,
) -> (Vec<f64>, Matrix) {
    let bins = distribution.edges.windows(2).zip(distribution.counts());
    let points = bins.filter(|(_, count)| *count > 0.0).flat_map(|(edges, count)| {
        let weight = count / distribution.total() / BIN_POINTS.len() as f64;
        BIN_POINTS.map(|share| (edges[0] + share * (edges[1] - edges[0]), weight))
    });
    let points = points.chain(further);
    let (rows, weights): (Vec<Vec<f64>>, Vec<f64>) = points
        .map(|(point, weight)| (columns.iter().map(|column| column.at(point)).collect(), weight))
        .unzip();
    let total: f64 = weights.iter().sum();
    let mut means = vec![0.0; columns.len()];
    rows.iter().zip(&weights).for_each(|(row, weight)| add_scaled(&mut means, weight / total, row));
    let covariance = Matrix::from_fn(columns.len(), |a, b| {
        let products = rows.iter().map(|row| (row[a] - means[a]) * (row[b] - means[b]));
        products.zip(&weights).map(|(product, weight)| product * weight / total).sum()
    });
    (means, covariance)
}
