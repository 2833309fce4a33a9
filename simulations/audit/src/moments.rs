//! Variance and correlation of the noise in repeated releases (published noisy sums) of one dataset.
//!
//! All estimates use differences between releases, in which the unknown true sum cancels.

use super::statistics::normal_p;

/// Running sums for the correlation of two zero-mean variables.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CorrelationSums {
    xy: f64,
    xx: f64,
    yy: f64,
    pairs: u64,
}

/// Running sums over releases.
#[derive(Debug, Clone, Default)]
pub struct Moments {
    /// Releases that are not yet accumulated. They are processed four at a time, which gives two differences that share
    /// no release.
    buffered: Vec<Vec<i64>>,
    sum_of_squares: f64,
    differences: u64,
    rounds: CorrelationSums,
    coordinates: CorrelationSums,
}

impl CorrelationSums {
    /// Accumulates a pair.
    pub fn add(&mut self, x: f64, y: f64) {
        self.xy += x * y;
        self.xx += x * x;
        self.yy += y * y;
        self.pairs += 1;
    }

    /// Returns the correlation, or NaN if either variable is always 0.
    #[must_use]
    pub fn correlation(&self) -> f64 {
        self.xy / (self.xx * self.yy).sqrt()
    }

    /// Returns the two-sided p-value for zero correlation, under which `r sqrt(n)` is approximately standard normal.
    /// Returns 0 if either variable is always 0.
    #[must_use]
    pub fn p_value(&self) -> f64 {
        normal_p(self.correlation() * (self.pairs as f64).sqrt())
    }
}

impl Moments {
    /// Accumulates a release.
    pub fn add(&mut self, release: &[i64]) {
        self.buffered.push(release.to_vec());
        let [a, b, c, d] = self.buffered.as_slice() else { return };
        let mut previous_difference: Option<f64> = None;
        for (((a, b), c), d) in a.iter().zip(b).zip(c).zip(d) {
            let (first_difference, second_difference) = ((a - b) as f64, (c - d) as f64);
            self.sum_of_squares +=
                first_difference * first_difference + second_difference * second_difference;
            self.differences += 2;
            // Correlate `a - c` with `b - d`, the same difference one round later. The two share no release, so they
            // are uncorrelated if each round's noise is independent.
            self.rounds.add((a - c) as f64, (b - d) as f64);
            if let Some(previous_difference) = previous_difference {
                self.coordinates.add(previous_difference, first_difference);
            }
            previous_difference = Some(first_difference);
        }
        self.buffered.clear();
    }

    /// Variance of the noise per coordinate, pooled over all coordinates, and the degrees of freedom it is estimated
    /// with.
    #[must_use]
    pub fn variance(&self) -> (f64, f64) {
        let degrees_of_freedom = self.differences as f64;
        // A difference of two releases has twice the variance of one release.
        (self.sum_of_squares / (2.0 * degrees_of_freedom), degrees_of_freedom)
    }

    /// Returns the correlation sums for the noise of successive rounds.
    #[must_use]
    pub fn rounds(&self) -> &CorrelationSums {
        &self.rounds
    }

    /// Returns the correlation sums for the noise of adjacent coordinates.
    #[must_use]
    pub fn coordinates(&self) -> &CorrelationSums {
        &self.coordinates
    }
}

#[cfg(test)]
mod tests {
    use tributary_dp::{DiscreteGaussian, SecretRng};

    use super::*;

    #[test]
    fn variance_and_correlations_of_known_noise() {
        let sampler = DiscreteGaussian::new(50.0).unwrap();
        let mut rng = SecretRng::danger_deterministic([1; 32]);
        let (mut independent, mut reused_across_rounds, mut same_across_coordinates) =
            (Moments::default(), Moments::default(), Moments::default());
        let mut last = Vec::new();
        for round in 0..800 {
            // `7 * j` is an arbitrary true sum of coordinate `j`, which must cancel in the differences.
            let noise: Vec<i64> = (0..40).map(|j| 7 * j + sampler.sample(&mut rng)).collect();
            independent.add(&noise);
            if round % 2 == 0 {
                last = noise.clone();
            }
            reused_across_rounds.add(&last);
            same_across_coordinates.add(&[noise[0]; 40]);
        }
        let (variance, degrees_of_freedom) = independent.variance();
        // The 800 releases give 400 differences for each of the 40 coordinates.
        assert_eq!(degrees_of_freedom, 16_000.0);
        // The true variance is 50^2, and the tolerance is five standard errors.
        assert!(
            (variance / 2500.0 - 1.0).abs() < 5.0 * (2.0 / degrees_of_freedom).sqrt(),
            "{variance}"
        );
        assert!(
            independent.rounds().p_value() > 1e-6 && independent.coordinates().p_value() > 1e-6
        );
        assert!(reused_across_rounds.rounds().p_value() < 1e-12);
        assert!(same_across_coordinates.coordinates().p_value() < 1e-12);
        assert_eq!(CorrelationSums::default().p_value(), 0.0);
    }
}
