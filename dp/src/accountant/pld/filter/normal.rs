//! Hockey-stick divergences of the budget account's reference mechanism: a Gaussian mechanism whose privacy loss also
//! has rare finite jumps and, more rarely, is infinite (see the parent module).
//!
//! This module is independent of releases and grids. Every value has error bounds.

use std::f64::consts::{FRAC_1_SQRT_2, PI};

use super::GaussianLimit;
use crate::accountant::functions::{exp, exp_m1, ln};

/// Allowance for rounding in a hockey-stick divergence, relative to the first of its two terms (`Tails::first_tail`).
/// Measured against 40-digit arithmetic, the error is below 2e-13 wherever that tail is above 1e-290.
const RELATIVE_ERROR: f64 = 1e-12;

/// The spacing h of the points of the trapezoidal rule in `scaled_tail`.
const SPACING: f64 = 0.5;

/// `t^2` and `e^-(t^2)` at the points `t = h (k + 1/2)`; at the first omitted point, `e^-(t^2)` is below 2e-20.
const POINTS: [(f64, f64); 13] = [
    (0.0625, 0.9394130628134758),
    (0.5625, 0.569782824730923),
    (1.5625, 0.2096113871510978),
    (3.0625, 0.04677062238395898),
    (5.0625, 0.006329715427485747),
    (7.5625, 0.0005195746821548384),
    (10.5625, 2.586810022265412e-5),
    (14.0625, 7.811489408304491e-7),
    (18.0625, 1.4307241918567688e-8),
    (22.5625, 1.5893910094516368e-10),
    (27.5625, 1.0709232382508077e-12),
    (33.0625, 4.37661850287085e-15),
    (39.0625, 1.0848552640429378e-17),
];

/// A value that is known to lie between two numbers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Bounds {
    pub low: f64,
    pub high: f64,
}

/// Bounds the hockey-stick divergence of a Gaussian mechanism, `G(e) = Q(e/mu - mu/2) - exp(e) Q(e/mu + mu/2)` with Q
/// the upper tail of the normal distribution (Balle and Wang, "Improving the Gaussian mechanism for differential
/// privacy", 2018, theorem 8). For `mu` = 0, this is the divergence of releasing nothing.
pub(super) fn hockey_stick(mu: f64, epsilon: f64) -> Bounds {
    Tails::new(mu, epsilon).difference()
}

/// The two tail terms whose difference is a Gaussian hockey-stick divergence.
struct Tails {
    /// The argument `x = e/mu - mu/2` of the first tail, where e is epsilon. The following fields hold `exp(-x^2/2)`,
    /// `Q(x)` and `exp(e) Q(e/mu + mu/2)`.
    near: f64,
    density: f64,
    first_tail: f64,
    second_tail: f64,
}

impl Tails {
    fn new(mu: f64, epsilon: f64) -> Self {
        if mu <= 0.0 {
            let first_tail = if epsilon < 0.0 { 1.0 } else { 0.0 };
            let second_tail = first_tail * exp(epsilon.min(0.0));
            return Self { near: f64::INFINITY, density: 0.0, first_tail, second_tail };
        }
        let (near, far) = (epsilon / mu - mu / 2.0, epsilon / mu + mu / 2.0);
        let density = exp(-near * near / 2.0);
        let outer_tail = density * scaled_tail(near.abs());
        // exp(e) times the density at `far` is the density at `near`. Using the latter avoids overflow.
        let second_tail =
            if far >= 0.0 { density * scaled_tail(far) } else { exp(epsilon) * normal_tail(far) };
        Self {
            near,
            density,
            first_tail: if near < 0.0 { 1.0 - outer_tail } else { outer_tail },
            second_tail,
        }
    }

    fn difference(&self) -> Bounds {
        let (value, error) = (self.first_tail - self.second_tail, RELATIVE_ERROR * self.first_tail);
        Bounds { low: (value - error).max(0.0), high: (value + error).min(1.0) }
    }
}

/// The privacy profile F (delta as a function of epsilon e) of the parent module's reference mechanism at `mu^2 = s`.
///
/// Let G be the Gaussian mechanism's privacy profile, X the excess that one jump adds to G, d the decay rate, n the
/// number of jumps, and a the probability of at least one jump. Several jumps add at least as much as one, so without
/// infinite losses F is at least `G + a X`. For several jumps, the hockey-stick divergence is below the probability of
/// a loss above e, which Chernoff's inequality bounds by `m^n exp(t (t+1) s / 2 - t e)`, where m is the moment
/// generating function of a jump at `t = 3/4 d`.
///
/// A jump l has the density `exp(-d l)` for `l > 0` and `exp((d+1) l)` otherwise, times `d (d+1) / (2d+1)`, which is
/// the same for both neighbouring datasets. A jump adds `exp(-d e) / (2d+1)` to the curve of releasing nothing
/// (`exp((d+1) e) / (2d+1)` for `e < 0`), and X is the mean of this function at `u = e - L`, where L is the Gaussian
/// loss. For `u < 0` the function is at most `exp(u) / (2d+1)`, so those losses contribute between 0 and G's second
/// tail term divided by `2d+1`.
pub(super) struct PrivacyProfile {
    mu: f64,
    decay: f64,
    /// The logarithm of the Gaussian loss's moment generating function at d: `d (d+1) s / 2`.
    growth: f64,
    /// Probability of at least one jump.
    jump_probability: f64,
    /// An upper bound on the probability of several jumps.
    multi_jump_probability: f64,
    /// The logarithm of the ratio of the Chernoff bound at e = 0 to `multi_jump_probability`.
    chernoff: f64,
    /// Probability of an infinite loss, which is the limit of the curve for large e.
    pub infinite_mass: f64,
}

impl PrivacyProfile {
    /// Returns the profile at `s = amount`. Per unit of s, `limit.leak` is the rate of jumps and `limit.failure` the
    /// rate of infinite losses.
    pub fn new(limit: &GaussianLimit, amount: f64) -> Self {
        let GaussianLimit { decay, .. } = *limit;
        let (rate, t) = (limit.leak * amount, 0.75 * decay);
        // This is m, the moment generating function of a jump at t.
        let moment = 4.0 * (decay + 1.0) / (1.75 * decay + 1.0);
        Self {
            mu: amount.max(0.0).sqrt(),
            decay,
            growth: decay * (decay + 1.0) / 2.0 * amount,
            jump_probability: -exp_m1(-rate),
            multi_jump_probability: rate * rate / 2.0,
            chernoff: 2.0 * ln(moment) + moment * rate + t * (t + 1.0) / 2.0 * amount,
            infinite_mass: -exp_m1(-limit.failure * amount),
        }
    }

    pub fn at(&self, epsilon: f64) -> Bounds {
        let tails = Tails::new(self.mu, epsilon);
        let excess = self.jump_excess_bounds(&tails, epsilon);
        let multi_jump_bound = self.multi_jump_probability
            * exp((self.chernoff - 0.75 * self.decay * epsilon).min(0.0));
        let Bounds { low, high } = tails.difference();
        let with_infinite_loss =
            |divergence: f64| divergence + (1.0 - divergence) * self.infinite_mass;
        Bounds {
            low: with_infinite_loss(low + self.jump_probability * excess.low)
                * (1.0 - RELATIVE_ERROR),
            high: with_infinite_loss(
                (high + self.jump_probability * excess.high + multi_jump_bound).min(1.0),
            ) * (1.0 + RELATIVE_ERROR),
        }
    }

    /// Returns an upper bound on X, the amount that one jump adds to the Gaussian mechanism's privacy profile.
    pub fn jump_excess(&self, epsilon: f64) -> f64 {
        self.jump_excess_bounds(&Tails::new(self.mu, epsilon), epsilon).high
    }

    fn jump_excess_bounds(&self, tails: &Tails, epsilon: f64) -> Bounds {
        let normaliser = 2.0 * self.decay + 1.0;
        if self.mu == 0.0 {
            let exact = exp((-self.decay * epsilon).min((self.decay + 1.0) * epsilon));
            return Bounds { low: exact / normaliser, high: exact / normaliser };
        }
        let tail_argument = self.decay * self.mu - tails.near;
        let positive_part = if tail_argument >= 0.0 {
            tails.density * scaled_tail(tail_argument)
        } else {
            exp(self.growth - self.decay * epsilon) * normal_tail(tail_argument)
        };
        Bounds {
            low: positive_part / normaliser,
            high: (positive_part + tails.second_tail) / normaliser,
        }
    }
}

/// Probability that a standard normal number is above `x`.
fn normal_tail(x: f64) -> f64 {
    let outer_tail = exp(-x * x / 2.0) * scaled_tail(x.abs());
    if x < 0.0 { 1.0 - outer_tail } else { outer_tail }
}

/// `exp(x^2/2) Q(x)` for `x >= 0`, by the trapezoidal rule at `POINTS`. The relative error is below `2 exp(-(pi/h)^2)`
/// = 2e-17 (Hunter and Regan, "A note on the evaluation of the complementary error function", 1972).
fn scaled_tail(x: f64) -> f64 {
    let a = x * FRAC_1_SQRT_2;
    let square = a * a;
    let sum: f64 = POINTS.iter().map(|(t_squared, weight)| weight / (t_squared + square)).sum();
    let rule = SPACING * a / PI * sum;
    // Correct for the poles of the integrand when they lie within `pi / h` of the real axis.
    if a < PI / SPACING {
        return rule + exp(square) / (exp(2.0 * PI / SPACING * a) + 1.0);
    }
    rule
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pairs of `(x, Q(x))` from 40-digit arithmetic.
    const TAILS: [(f64, f64); 11] = [
        (0.0, 0.5),
        (0.5, 0.3085375387259869),
        (1.0, 0.15865525393145705),
        (2.0, 0.02275013194817921),
        (3.0, 0.0013498980316300946),
        (5.0, 2.866515718791939e-7),
        (8.0, 6.220960574271784e-16),
        (9.0, 1.1285884059538405e-19),
        (20.0, 2.7536241186062337e-89),
        (37.0, 5.725571222524577e-300),
        (-1.0, 0.8413447460685429),
    ];

    const LIMIT: GaussianLimit =
        GaussianLimit { mu_squared: 2.0, failure: 1e-3, leak: 0.05, decay: 3.0 };

    #[test]
    fn tails_are_those_of_the_normal_distribution() {
        for (x, exact) in TAILS {
            assert!(
                (normal_tail(x) / exact - 1.0).abs() < RELATIVE_ERROR,
                "{x}: {}",
                normal_tail(x)
            );
        }
    }

    /// The mean of a curve over the loss `N(s/2, s)`.
    fn mean_over_gaussian_loss(s: f64, curve: impl Fn(f64) -> f64) -> f64 {
        let term = |i: i32| {
            let z = f64::from(i) * 1e-3;
            let density = (-z * z / 2.0).exp() / (2.0 * PI).sqrt();
            density * 1e-3 * curve(s / 2.0 + s.sqrt() * z)
        };
        (-10_000..=10_000).map(term).sum()
    }

    /// The mean of a curve over the privacy loss of one jump with decay rate `d`.
    fn mean_over_jump(d: f64, curve: impl Fn(f64) -> f64) -> f64 {
        let term = |i: i32| {
            let loss = (f64::from(i) + 0.5) * 1e-3;
            let density = (-d * loss).min((d + 1.0) * loss).exp() * d * (d + 1.0) / (2.0 * d + 1.0);
            density * 1e-3 * curve(loss)
        };
        (-12_000..12_000).map(term).sum()
    }

    #[test]
    fn jump_excess_bounds_contain_the_numerical_integral() {
        for epsilon in [-1.0, 0.0, 0.7, 2.5] {
            let gaussian_curve = |e: f64| hockey_stick(0.8_f64.sqrt(), e).high;
            let exact = mean_over_jump(3.0, |loss| gaussian_curve(epsilon - loss))
                - gaussian_curve(epsilon);
            let profile = PrivacyProfile::new(&LIMIT, 0.8);
            let Bounds { low, high } =
                profile.jump_excess_bounds(&Tails::new(profile.mu, epsilon), epsilon);
            assert!(low <= exact + 1e-7 && exact <= high + 1e-7, "{epsilon}: {low} {exact} {high}");
            assert!(epsilon < 2.0 || low > 0.7 * high, "{epsilon}: {low} {high}");
        }
    }

    #[test]
    fn composed_profiles_equal_the_profile_at_the_summed_mu_squared() {
        let (first, second) = (0.3, 0.8);
        let (rate, d) = (LIMIT.leak * first, LIMIT.decay);
        let infinite_mass = PrivacyProfile::new(&LIMIT, first).infinite_mass;
        let [low, high] = [|b: Bounds| b.low, |b: Bounds| b.high];
        for epsilon in [0.0, 0.7, 2.5] {
            // Compose with the first amount's Gaussian noise and zero or one jump. The tolerance covers several jumps.
            let composed = |pick_bound: fn(Bounds) -> f64| {
                let second_profile = |e: f64| pick_bound(PrivacyProfile::new(&LIMIT, second).at(e));
                let no_jump = mean_over_gaussian_loss(first, |loss| second_profile(epsilon - loss));
                let one_jump = mean_over_jump(d, |jump| {
                    let z =
                        |z: f64| second_profile(epsilon - jump - first / 2.0 - first.sqrt() * z);
                    // Gaussian quadrature with three points.
                    (z(-3_f64.sqrt()) + 4.0 * z(0.0) + z(3_f64.sqrt())) / 6.0
                });
                let finite_loss_delta = (-rate).exp() * (no_jump + rate * one_jump);
                infinite_mass + (1.0 - infinite_mass) * finite_loss_delta
            };
            let profile_of_sum = PrivacyProfile::new(&LIMIT, first + second).at(epsilon);
            assert!(
                composed(low) <= profile_of_sum.high + 1e-4,
                "{epsilon}: {} {profile_of_sum:?}",
                composed(low)
            );
            assert!(
                composed(high) + rate * rate >= profile_of_sum.low - 1e-4,
                "{epsilon}: {profile_of_sum:?}"
            );
            assert!(
                profile_of_sum.high - profile_of_sum.low < 0.01,
                "{epsilon}: {profile_of_sum:?}"
            );
        }
    }

    #[test]
    fn profile_is_monotone_with_correct_limits() {
        assert_eq!(hockey_stick(0.0, 1.0).high, 0.0);
        assert!((hockey_stick(0.0, -1.0).low - (1.0 - (-1.0_f64).exp())).abs() < 1e-12);
        assert_eq!(PrivacyProfile::new(&LIMIT, 0.0).at(1.0).high, 0.0);
        let (profile, mut last) = (PrivacyProfile::new(&LIMIT, 2.0), 1.1);
        for epsilon in (-400..400).map(|i| f64::from(i) / 4.0) {
            let Bounds { low, high } = hockey_stick(2_f64.sqrt(), epsilon);
            assert!((0.0..=1.0).contains(&low) && low <= high, "{epsilon}");
            let Bounds { low, high } = profile.at(epsilon);
            assert!(low <= high && high <= last, "{epsilon}");
            last = high;
        }
        assert!(hockey_stick(30.0, 1e4).high < 1e-200);
        assert!((last / profile.infinite_mass - 1.0).abs() < 1e-9);
    }
}
