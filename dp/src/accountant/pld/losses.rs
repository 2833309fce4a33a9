//! Discretises the privacy loss of one release.

use super::grid::LossGrid;
use super::mechanism::{Direction, LossMechanism};

/// Maximum number of intervals into which a continuous output is divided.
const MAX_PIECES: f64 = (1 << 19) as f64;
/// Nodes and weights of Gauss-Legendre quadrature with three points on [0, 1].
const QUADRATURE_NODES: [(f64, f64); 3] = [
    (0.112_701_665_379_258_3, 5.0 / 18.0),
    (0.5, 4.0 / 9.0),
    (0.887_298_334_620_741_7, 5.0 / 18.0),
];

/// Range of the finite losses of a release, if the two tails of the output distribution, each with a total probability
/// of at most `tail`, are left out.
pub(super) fn loss_range(mechanism: &LossMechanism, direction: Direction, tail: f64) -> (f64, f64) {
    match *mechanism {
        LossMechanism::Laplace { scale } => (-1.0 / scale, 1.0 / scale),
        LossMechanism::DiscreteLaplace { parameter, sensitivity } => {
            let max_loss = parameter * f64::from(sensitivity);
            (-max_loss, max_loss)
        }
        LossMechanism::DiscreteGaussian { sigma, sensitivity } => {
            let (s, radius) = (f64::from(sensitivity), tail_deviations(tail) * sigma + 1.0);
            let loss = |x: f64| (2.0 * x * s - s * s) / (2.0 * sigma * sigma);
            (loss((s - radius).floor()), loss((s + radius).ceil()))
        }
        _ => {
            let mixture = Mixture::new(mechanism, direction);
            let (from, to) = mixture.support(tail);
            let (a, b) = (mixture.loss(from), mixture.loss(to));
            (a.min(b), a.max(b))
        }
    }
}

/// Puts the loss of one release on a grid with the spacing `step`. The two tails of the output distribution, each with
/// a total probability of at most `tail`, are cut off: the high-loss tail counts as infinite loss and, for a continuous
/// output, the low-loss tail counts as the lowest loss on the grid.
pub(super) fn discretise(
    mechanism: &LossMechanism,
    direction: Direction,
    tail: f64,
    step: f64,
) -> LossGrid {
    let (low, high) = loss_range(mechanism, direction, tail);
    let mut grid = LossGrid::new(step, low, high);
    match *mechanism {
        LossMechanism::Laplace { scale } => {
            grid.add(1.0 / scale, 0.5);
            grid.add(-1.0 / scale, 0.5 * (-1.0 / scale).exp());
            let density = |x: f64| 0.5 / scale * ((x - 1.0) / scale).exp();
            // The quadrature uses at least 16 intervals per `scale` of the output.
            let pieces = piece_count(2.0 / scale, step).max((16.0 / scale).ceil());
            integrate(&mut grid, (0.0, 1.0), pieces, density, |x| (2.0 * x - 1.0) / scale);
        }
        LossMechanism::DiscreteLaplace { parameter: a, sensitivity } => {
            let s = f64::from(sensitivity);
            let max_loss_mass = 1.0 / (1.0 + (-a).exp());
            grid.add(a * s, max_loss_mass);
            grid.add(-a * s, max_loss_mass * (-a * s).exp());
            for x in (1..sensitivity).map(f64::from) {
                grid.add(a * (2.0 * x - s), -(-a).exp_m1() * max_loss_mass * (-a * (s - x)).exp());
            }
        }
        LossMechanism::DiscreteGaussian { sigma, sensitivity } => {
            let s = f64::from(sensitivity);
            let radius = (tail_deviations(tail) * sigma + 1.0).ceil() as i64;
            let weight = |k: i64| (-(k as f64).powi(2) / (2.0 * sigma * sigma)).exp();
            let total: f64 = (-radius..=radius).map(weight).sum();
            for k in -radius..=radius {
                let x = k as f64 + s;
                grid.add((2.0 * x * s - s * s) / (2.0 * sigma * sigma), weight(k) / total);
            }
            grid.add(f64::INFINITY, tail);
        }
        _ => {
            let mixture = Mixture::new(mechanism, direction);
            let support = mixture.support(tail);
            let z = mixture.sigma;
            let spread = (support.1 - support.0) * f64::from(mixture.group) / (z * z);
            // The quadrature uses at least 32 intervals per standard deviation of the noise.
            let pieces = piece_count(spread, step).max((support.1 - support.0) / z * 32.0);
            integrate(&mut grid, support, pieces, |x| mixture.density(x), |x| mixture.loss(x));
            grid.add(low, tail);
            grid.add(f64::INFINITY, tail);
        }
    }
    grid
}

/// Returns the number of intervals for which the loss changes by at most a third of a grid step in each. `spread`
/// bounds the change of the loss over all intervals.
fn piece_count(spread: f64, step: f64) -> f64 {
    (3.0 * spread / step).clamp(1.0, MAX_PIECES).ceil()
}

/// Returns the number of standard deviations beyond which each tail of a Gaussian has a probability of at most `tail`.
fn tail_deviations(tail: f64) -> f64 {
    (-2.0 * tail.ln()).sqrt()
}

/// Discretises the loss of a continuous output. Each interval's mass is split between the losses at its ends so that
/// the mass under both neighbouring datasets is preserved, which gives a dominating distribution. The loss must be
/// monotone.
fn integrate(
    grid: &mut LossGrid,
    (from, to): (f64, f64),
    pieces: f64,
    density: impl Fn(f64) -> f64,
    loss: impl Fn(f64) -> f64,
) {
    let width = (to - from) / pieces;
    let mut left = loss(from);
    for piece in 0..pieces as usize {
        let start = from + width * piece as f64;
        let right = loss(start + width);
        let (low, high) = (left.min(right), left.max(right));
        // `mass_deficit` is the integral of `density * (1 - e^(low - loss))`, which the split must preserve.
        let (mut mass, mut mass_deficit) = (0.0, 0.0);
        for (node, weight) in QUADRATURE_NODES {
            let x = start + width * node;
            let m = density(x) * weight * width;
            mass += m;
            mass_deficit += m * -(low - loss(x)).min(0.0).exp_m1();
        }
        let max_relative_deficit = -(low - high).exp_m1();
        let upper_mass = if max_relative_deficit > 0.0 {
            (mass_deficit / max_relative_deficit).clamp(0.0, mass)
        } else {
            mass
        };
        grid.add(high, upper_mass);
        grid.add(low, mass - upper_mass);
        left = right;
    }
}

/// The output distributions of a sampled Gaussian mechanism on neighbouring datasets: `sum_i w_i N(i, sigma^2)` if the
/// dataset contains a given set of `group` privacy units, and `N(0, sigma^2)` if it does not. `w_i` is the binomial
/// probability that `i` of these units are sampled.
struct Mixture {
    direction: Direction,
    sigma: f64,
    group: u16,
    /// (i, w_i) with positive weight.
    weights: Vec<(f64, f64)>,
}

impl Mixture {
    fn new(mechanism: &LossMechanism, direction: Direction) -> Self {
        let (q, sigma, group) = match *mechanism {
            LossMechanism::Gaussian { noise_multiplier } => (1.0, noise_multiplier, 1),
            LossMechanism::SampledGaussian { sampling_rate, noise_multiplier } => {
                (sampling_rate, noise_multiplier, 1)
            }
            LossMechanism::SampledGroup { sampling_rate, noise_multiplier, group } => {
                (sampling_rate, noise_multiplier, group)
            }
            // Unreachable, because the other mechanisms are not mixtures. These values give zero loss.
            _ => (1.0, 1.0, 0),
        };
        Self { direction, sigma, group, weights: binomial_weights(q, group) }
    }

    /// Returns the output range that omits at most `tail` probability on each side.
    fn support(&self, tail: f64) -> (f64, f64) {
        let radius = tail_deviations(tail) * self.sigma;
        let max_mean = match self.direction {
            Direction::Remove => f64::from(self.group),
            Direction::Add => 0.0,
        };
        (-radius, max_mean + radius)
    }

    fn density(&self, x: f64) -> f64 {
        let normal = |mean: f64| {
            let t = (x - mean) / self.sigma;
            (-0.5 * t * t).exp() / (self.sigma * (2.0 * std::f64::consts::PI).sqrt())
        };
        match self.direction {
            Direction::Remove => self.weights.iter().map(|(i, w)| w * normal(*i)).sum(),
            Direction::Add => normal(0.0),
        }
    }

    /// Returns the privacy loss (log likelihood ratio) at the output `x`. Extreme ratios use log-sum-exp for accuracy.
    fn loss(&self, x: f64) -> f64 {
        let component_loss = |i: f64| i * (2.0 * x - i) / (2.0 * self.sigma * self.sigma);
        let ratio_minus_one: f64 =
            self.weights.iter().map(|(i, w)| w * component_loss(*i).exp_m1()).sum();
        let loss = if ratio_minus_one > -0.5 && ratio_minus_one < 1e12 {
            ratio_minus_one.ln_1p()
        } else {
            let exponents = || self.weights.iter().map(|(i, w)| w.ln() + component_loss(*i));
            let max_exponent = exponents().fold(f64::NEG_INFINITY, f64::max);
            max_exponent + exponents().map(|e| (e - max_exponent).exp()).sum::<f64>().ln()
        };
        match self.direction {
            Direction::Remove => loss,
            Direction::Add => -loss,
        }
    }
}

/// Returns the pairs `(i, w_i)` of the binomial distribution, computed by recurrence. At sampling rate 1, all weight is
/// on `i = group`.
fn binomial_weights(q: f64, group: u16) -> Vec<(f64, f64)> {
    if q >= 1.0 {
        return vec![(f64::from(group), 1.0)];
    }
    let n = f64::from(group);
    let ln_odds = q.ln() - (-q).ln_1p();
    let mut ln_weight = n * (-q).ln_1p();
    let mut weights = Vec::with_capacity(usize::from(group) + 1);
    for i in (0..=group).map(f64::from) {
        // Weights below about `exp(-745)` underflow to zero.
        if ln_weight > -745.0 {
            weights.push((i, ln_weight.exp()));
        }
        ln_weight += ln_odds + ((n - i) / (i + 1.0)).ln();
    }
    weights
}
