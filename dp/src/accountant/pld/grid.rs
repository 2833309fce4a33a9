//! A privacy-loss distribution on an equidistant grid. It dominates the distribution that it discretises: its delta is
//! at least as large at every epsilon.

/// Masses at the losses `(first + i) * step`, and at infinity.
#[derive(Debug, Clone)]
pub(super) struct LossGrid {
    /// The grid spacing, in nats.
    pub step: f64,
    /// Grid index of the first entry.
    pub first: i64,
    /// Mass at each grid point.
    pub mass: Vec<f64>,
    /// Mass at infinite loss.
    pub infinity: f64,
}

impl LossGrid {
    /// An empty grid that holds losses in `[low, high]`.
    pub fn new(step: f64, low: f64, high: f64) -> Self {
        let first = (low / step).floor() as i64 - 1;
        let last = (high / step).ceil() as i64 + 1;
        let length = usize::try_from(last - first + 1).unwrap_or(1);
        Self { step, first, mass: vec![0.0; length], infinity: 0.0 }
    }

    /// Adds mass `m` at the loss `l`. It is split into `a` and `b` at the adjacent grid points `l1` and `l2`, so that
    /// the mass under both neighbouring datasets is preserved (`m = a + b` and `m e^-l = a e^-l1 + b e^-l2`). The
    /// result dominates the original, because `e^-l` is spread while its mean is kept (Doroshenko, Ghazi, Kamath,
    /// Kumar, Manurangsi, "Connect the dots", 2022).
    pub fn add(&mut self, loss: f64, mass: f64) {
        if loss == f64::INFINITY {
            self.infinity += mass;
            return;
        }
        let below = (loss / self.step).floor();
        let offset = (loss - below * self.step).max(0.0);
        let upper_mass = mass * ((-offset).exp_m1() / (-self.step).exp_m1()).clamp(0.0, 1.0);
        let index = below as i64 - self.first;
        match usize::try_from(index) {
            Ok(i) if i + 1 < self.mass.len() => {
                self.mass[i] += mass - upper_mass;
                self.mass[i + 1] += upper_mass;
            }
            // Mass below the grid is rounded up to its first point. Mass above the grid counts as infinite loss.
            Err(_) => self.mass[0] += mass,
            Ok(_) => self.infinity += mass,
        }
    }

    /// Largest finite loss with nonzero mass.
    pub fn max_finite_loss(&self) -> f64 {
        let last = self.mass.iter().rposition(|m| *m > 0.0).unwrap_or(0);
        (self.first + last as i64) as f64 * self.step
    }

    /// Returns the logarithm of the finite losses' moment generating function at `theta`, and its first two
    /// derivatives.
    pub fn cumulant(&self, theta: f64) -> [f64; 3] {
        let loss = |i: usize| (self.first + i as i64) as f64 * self.step;
        let nonzero_masses = || self.mass.iter().enumerate().filter(|(_, m)| **m > 0.0);
        let exponent = |i: usize, m: f64| m.ln() + theta * loss(i);
        let max_exponent =
            nonzero_masses().map(|(i, m)| exponent(i, *m)).fold(f64::NEG_INFINITY, f64::max);
        let (mut sum, mut first_moment) = (0.0, 0.0);
        for (i, m) in nonzero_masses() {
            let weight = (exponent(i, *m) - max_exponent).exp();
            sum += weight;
            first_moment += weight * loss(i);
        }
        let mean = first_moment / sum;
        let square = |(i, m): (usize, &f64)| {
            (exponent(i, *m) - max_exponent).exp() * (loss(i) - mean) * (loss(i) - mean)
        };
        let variance = nonzero_masses().map(square).sum::<f64>() / sum;
        [max_exponent + sum.ln(), mean, variance]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discretisation_preserves_mass_and_dominates() {
        let mut grid = LossGrid::new(0.25, -1.0, 1.0);
        // Pairs of (loss, mass).
        let atoms = [(-0.9, 0.2), (0.0, 0.3), (0.61, 0.5)];
        atoms.iter().for_each(|(loss, mass)| grid.add(*loss, *mass));
        let loss_at = |i: usize| (grid.first + i as i64) as f64 * grid.step;
        let mass: f64 = grid.mass.iter().sum();
        let neighbour_mass: f64 =
            grid.mass.iter().enumerate().map(|(i, m)| m * (-loss_at(i)).exp()).sum();
        let expected: f64 = atoms.iter().map(|(l, m)| m * (-l).exp()).sum();
        assert!((mass - 1.0).abs() < 1e-15 && (neighbour_mass - expected).abs() < 1e-15);
        for epsilon in [-0.8_f64, -0.1, 0.0, 0.3, 0.6, 0.62] {
            let divergence_term = |l: f64, m: f64| m * (1.0 - (epsilon - l).exp()).max(0.0);
            let exact: f64 = atoms.iter().map(|(l, m)| divergence_term(*l, *m)).sum();
            let discretised: f64 =
                grid.mass.iter().enumerate().map(|(i, m)| divergence_term(loss_at(i), *m)).sum();
            assert!(discretised >= exact - 1e-15, "at {epsilon}: {discretised} < {exact}");
        }
        // The first grid point above the largest loss, 0.61, is 0.75.
        assert!(grid.max_finite_loss() < 0.76);
        grid.add(f64::INFINITY, 0.1);
        grid.add(7.0, 0.1);
        assert!((grid.infinity - 0.2).abs() < 1e-15);
    }

    #[test]
    fn cumulants_of_a_coin() {
        let mut grid = LossGrid::new(1.0, -1.0, 1.0);
        grid.add(-1.0, 0.5);
        grid.add(1.0, 0.5);
        let [k, mean, variance] = grid.cumulant(0.7);
        assert!((k - 0.7_f64.cosh().ln()).abs() < 1e-14);
        assert!((mean - 0.7_f64.tanh()).abs() < 1e-14);
        assert!((variance - (1.0 - 0.7_f64.tanh().powi(2))).abs() < 1e-14);
    }
}
