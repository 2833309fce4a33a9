//! Pools (averages) the measurements of the last Newton rounds into estimates and a covariance that covers both
//! sampling error and noise.
//!
//! With the pooled parameters θ, score g, information J and meat M (the mean outer product of the scores), and the
//! whitening matrix W: the estimate is `θ + W' J⁻¹ g`, and its covariance is
//! `W' J⁻¹ (M / n + noise of g + noise of J in that step + squared clipping bias) J⁻¹ W`. Here n is the number of
//! privacy units, "that step" is the final Newton step `J⁻¹ g`, and each "noise" is a covariance matrix.

use super::newton::{Measurement, Newton, shrink};
use super::outliers::Outliers;
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::design::Design;
use crate::regression::fit::{Bias, Counts, Fit};
use crate::regression::reliability::Reliability;
use crate::regression::scores::MatrixKind;

/// A term is reported as biased if the allowances for outliers and remote values exceed this share of its variance.
const MAX_OUTLIER_SHARE: f64 = 0.5;

/// The mean whitened information of the pooled rounds, its inverse, and the standard deviation of its noise.
pub(super) struct PooledInformation {
    pub matrix: Matrix,
    pub inverse: Matrix,
    pub noise: f64,
}

impl PooledInformation {
    pub fn new(pooled: &[Measurement], size: usize) -> Self {
        let (matrix, noise) = pool_matrices(pooled, MatrixKind::Information, size);
        // The eigenvalue of a direction with almost no Fisher information is raised to this floor. The floor must be low
        // enough that the terms in that direction are still withheld.
        let floor = (noise * (size as f64 / 2.0).sqrt().min(3.0)).max(1e-9);
        let matrix = matrix.map_eigenvalues(|value| value.max(floor));
        Self { inverse: matrix.map_eigenvalues(|value| 1.0 / value.max(floor)), matrix, noise }
    }
}

/// Computes the coefficients and their covariance, and marks the terms whose estimates must be withheld.
pub(super) fn estimate(
    design: &Design,
    newton: &Newton,
    pooled: &[Measurement],
    counts: Counts,
) -> Fit {
    let size = newton.point.parameters.len();
    let PooledInformation { matrix: information, inverse, noise: information_noise } =
        PooledInformation::new(pooled, size);
    let (meat, meat_noise) = pool_matrices(pooled, MatrixKind::Meat, size);
    let to_original_units = design.to_original_units(&newton.point.standardisation, size);
    let whitening = newton.point.whitening.transpose();
    let solve = |rounds: &[Measurement]| {
        let step = inverse.apply(&average(rounds.iter().map(|round| &round.score), size));
        let mut parameters = average(rounds.iter().map(|round| &round.parameters), size);
        add_scaled(&mut parameters, 1.0, &whitening.apply(&step));
        (parameters, step)
    };
    let (parameters, step) = solve(pooled);
    let (mut drift, _) = solve(&pooled[pooled.len() / 2..]);
    add_scaled(&mut drift, -1.0, &parameters);

    let dispersion = if newton.is_dispersed {
        (meat.trace() / information.trace()).max(newton.dispersion)
    } else {
        1.0
    };
    let meat = shrink(&meat, &information.scaled(dispersion), meat_noise)
        .map_eigenvalues(|value| value.max(0.0));
    let rounds = pooled.len() as f64;
    let score_variance =
        pooled.iter().map(|round| round.score_noise * round.score_noise).sum::<f64>()
            / (rounds * rounds);
    let (information_variance, squared_step) =
        (information_noise * information_noise / 2.0, dot(&step, &step));
    let noise = Matrix::from_fn(size, |a, b| {
        f64::from(a == b) * (score_variance + information_variance * squared_step)
            + information_variance * step[a] * step[b]
    });
    // The bread is the covariance's outer factor, `W' J⁻¹`, converted to the columns' original units.
    let bread = to_original_units.times(&whitening).times(&inverse);
    // The direction of the clipping bias is unknown, so its square is divided evenly among all directions.
    let bias = newton.clipped_excess / newton.units;
    let squared_bias = Matrix::diagonal(size, bias * bias / size as f64);
    let mut covariance =
        bread.sandwich(&noise.plus(1.0 / newton.units, &meat).plus(1.0, &squared_bias));
    let mut biases = vec![None; size];
    if design.methods.checks_extremes() {
        let outliers = Outliers::estimate(design, newton, pooled, &information);
        let [for_outliers, for_tails] =
            [&outliers.squared_loss, &outliers.squared_tail_loss].map(|loss| bread.sandwich(loss));
        covariance = covariance.plus(1.0, &for_outliers).plus(1.0, &for_tails);
        for (index, bias) in biases.iter_mut().enumerate() {
            let own = (index, index);
            *bias = if for_outliers[own] + for_tails[own] <= MAX_OUTLIER_SHARE * covariance[own] {
                outliers.hidden
            } else if for_outliers[own] > for_tails[own] {
                Some(Bias::Outliers)
            } else {
                Some(Bias::ExtremeValues)
            };
        }
    }

    // Before manifest version 14, the pooled rounds' distances from the estimate do not count.
    let scatter = Matrix::from_fn(size, |a, b| {
        let product = |round: &Measurement| {
            (round.parameters[a] - parameters[a]) * (round.parameters[b] - parameters[b])
        };
        f64::from(design.methods.measures_round_scatter()) * pooled.iter().map(product).sum::<f64>()
            / rounds
    });
    let reliability = Reliability {
        inverse_information: whitening.sandwich(&inverse),
        noise_response: whitening.sandwich(&inverse.times(&inverse)),
        information_noise,
        score_noise: (noise.trace() / size as f64).sqrt(),
        spurious_information: 0.0,
        curvature: newton.curvature(),
        drift,
        final_step: whitening.apply(&step),
        scatter,
    };
    let mut fit = Fit::new(design, &to_original_units.apply(&parameters), &covariance, counts);
    fit.terms.iter_mut().zip(biases).for_each(|(term, bias)| term.bias = bias);
    fit.has_long_tail = newton.has_long_tail;
    fit.reliability = Some(reliability.mapped(&to_original_units, fit.terms.len()));
    fit.judge_terms();
    fit
}

fn average<'a>(vectors: impl ExactSizeIterator<Item = &'a Vec<f64>>, size: usize) -> Vec<f64> {
    let (mut mean, share) = (vec![0.0; size], 1.0 / vectors.len() as f64);
    vectors.for_each(|vector| add_scaled(&mut mean, share, vector));
    mean
}

/// Returns the mean of the matrices of one kind, and the standard deviation of the noise in that mean.
fn pool_matrices(pooled: &[Measurement], kind: MatrixKind, size: usize) -> (Matrix, f64) {
    let rounds = || pooled.iter().filter(|round| round.kind == kind);
    let share = 1.0 / rounds().count() as f64;
    let mean =
        rounds().fold(Matrix::diagonal(size, 0.0), |sum, round| sum.plus(share, &round.matrix));
    (
        mean,
        share * rounds().map(|round| round.matrix_noise * round.matrix_noise).sum::<f64>().sqrt(),
    )
}
