//! Lower bounds on epsilon from one run with many canaries.
//!
//! Each of m canaries (planted records) is included in the mechanism's input with probability 1/2. An adversary sees
//! the result and guesses the membership of as many canaries as it chooses. `guesses` is the number of guesses, and
//! `correct` the number of right ones. A private mechanism bounds the success of every such adversary. This module uses
//! only m, `guesses` and `correct`.

use statrs::distribution::{Binomial, Discrete, DiscreteCDF};

use super::statistics::{gaussian_epsilon, normal_cdf, normal_quantile};

/// Upper limit of the searches for epsilon and for the Gaussian parameter `mu`.
const MAX_EPSILON: f64 = 30.0;

/// Number of bisection steps.
const BISECTION_STEPS: u32 = 50;

/// The outcome of an adversary's guesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Score {
    /// Number of canaries, m.
    pub canaries: u64,
    /// Number of canaries whose membership was guessed.
    pub guesses: u64,
    /// Guesses that are right.
    pub correct: u64,
}

/// Returns a lower bound on epsilon at `delta` that is wrong with probability at most `significance`. It is the largest
/// epsilon that this score refutes, or 0 if it refutes none.
///
/// Steinke, Nasr, Jagielski, "Privacy auditing with one (1) training run" (2023), theorem 5.2: the probability of at
/// least `v` correct guesses is at most `P(W >= v) + 2 m delta max_i P(v - i <= W < v) / i`, where `W` is binomial with
/// `guesses` trials and success probability `e^eps / (1 + e^eps)`.
#[must_use]
pub fn epsilon_lower_bound(score: Score, delta: f64, significance: f64) -> f64 {
    largest_refuted(MAX_EPSILON, |epsilon| tail_probability(score, epsilon, delta) < significance)
}

/// Like [`epsilon_lower_bound`], but for mechanisms with a Gaussian trade-off function. Returns the largest `mu` (the
/// mean shift divided by the standard deviation) that this score refutes.
///
/// Mahloujifar, Melis, Chaudhuri, "Auditing f-differential privacy in one run" (2024), algorithm 3. The bound is
/// tighter than the one for arbitrary mechanisms, but holds only for Gaussian ones.
#[must_use]
pub fn gaussian_lower_bound(score: Score, significance: f64) -> f64 {
    largest_refuted(MAX_EPSILON, |mu| gaussian_refuted(score, mu, significance))
}

/// [`gaussian_lower_bound`] as epsilon at `delta`.
#[must_use]
pub fn gaussian_epsilon_lower_bound(score: Score, delta: f64, significance: f64) -> f64 {
    // The second argument is the sampling rate: 1 means no subsampling.
    gaussian_epsilon(gaussian_lower_bound(score, significance), 1.0, delta)
}

/// Bounds the probability of at least this many correct guesses under (epsilon, delta)-DP.
fn tail_probability(score: Score, epsilon: f64, delta: f64) -> f64 {
    let Score { canaries, guesses, correct } = score;
    let Ok(binomial) = Binomial::new(1.0 / (1.0 + (-epsilon).exp()), guesses) else { return 1.0 };
    let binomial_tail = correct.checked_sub(1).map_or(1.0, |below| binomial.sf(below));
    let (mut sum, mut max_mean_pmf) = (0.0, 0.0_f64);
    if delta > 0.0 {
        for i in 1..=correct {
            sum += binomial.pmf(correct - i);
            max_mean_pmf = max_mean_pmf.max(sum / i as f64);
        }
    }
    (binomial_tail + 2.0 * canaries as f64 * delta * max_mean_pmf).min(1.0)
}

/// Returns whether the observed number of correct guesses has a probability of at most `significance` under a Gaussian
/// trade-off function with `mu`. `correct_mass` and `wrong_mass` bound the probability that one canary is guessed
/// correctly or wrongly while at least `i` guesses are correct. The recursion runs from the observed count down to 0.
fn gaussian_refuted(score: Score, mu: f64, significance: f64) -> bool {
    let (m, guesses, correct) = (score.canaries as f64, score.guesses as f64, score.correct as f64);
    if score.correct > score.guesses || score.guesses > score.canaries || score.guesses == 0 {
        return false;
    }
    let mut wrong_mass = significance * (guesses - correct) / m;
    let mut correct_mass = significance * correct / m;
    for i in (0..score.correct).rev() {
        let i = i as f64;
        let next = wrong_mass.max(min_false_alarm_rate(correct_mass, mu));
        correct_mass += i / (guesses - i) * (next - wrong_mass);
        wrong_mass = next;
    }
    correct_mass + wrong_mass >= guesses / m
}

/// Returns the smallest false alarm rate at which a Gaussian test with shift `mu` reaches `power`.
fn min_false_alarm_rate(power: f64, mu: f64) -> f64 {
    if power <= 0.0 {
        return 0.0;
    }
    if power >= 1.0 {
        return 1.0;
    }
    normal_cdf(normal_quantile(power) - mu)
}

/// Returns the largest refuted value up to `limit`, or 0 if there is none. If `refuted` is true for a value, it must be
/// true for all smaller values.
fn largest_refuted(limit: f64, refuted: impl Fn(f64) -> bool) -> f64 {
    let (mut low, mut high) = (0.0, limit);
    for _ in 0..BISECTION_STEPS {
        let middle = f64::midpoint(low, high);
        if refuted(middle) { low = middle } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    fn score(canaries: u64, guesses: u64, correct: u64) -> Score {
        Score { canaries, guesses, correct }
    }

    /// Known results at significance 0.05. Each row has the numbers of canaries, guesses and correct guesses, a delta,
    /// the lower bound on epsilon at that delta, and the bound for Gaussian mechanisms at delta 1e-5.
    const KNOWN: [(u64, u64, u64, f64, f64, f64); 4] = [
        (100, 100, 80, 0.0, 0.958392, 2.130338),
        (1000, 200, 190, 1e-5, 2.393618, 3.916106),
        (1000, 1000, 700, 1e-5, 0.73174, 1.371983),
        (200, 20, 20, 1e-6, 1.822092, 2.892103),
    ];

    #[test]
    fn one_run_bounds_match_known_values() {
        for (canaries, guesses, correct, delta, expected, gaussian) in KNOWN {
            let bound = epsilon_lower_bound(score(canaries, guesses, correct), delta, 0.05);
            assert!((bound - expected).abs() < 1e-4, "{canaries} {guesses} {correct}: {bound}");
            let bound = gaussian_epsilon_lower_bound(score(canaries, guesses, correct), 1e-5, 0.05);
            assert!((bound - gaussian).abs() < 1e-4, "{canaries} {guesses} {correct}: {bound}");
        }
    }

    #[test]
    fn one_run_bounds_match_the_reference_table() {
        let text = include_str!("../tests/reference.csv");
        let mut rows = 0;
        for line in text.lines().skip(1) {
            let fields: Vec<f64> = line.split(',').map(|v| v.parse().unwrap()).collect();
            let [m, guesses, correct, delta, significance, expected, gaussian] = fields[..] else {
                panic!("{line}")
            };
            let s = score(m as u64, guesses as u64, correct as u64);
            let bound = epsilon_lower_bound(s, delta, significance);
            assert!((bound - expected).abs() < 1e-4, "{line}: {bound}");
            // The reference file's Gaussian bound is always at delta 1e-5, whatever the row's delta.
            let bound = gaussian_epsilon_lower_bound(s, 1e-5, significance);
            assert!((bound - gaussian).abs() < 1e-4, "{line}: {bound}");
            rows += 1;
        }
        assert!(rows >= 10, "{rows} rows");
    }

    #[test]
    fn bound_is_zero_at_chance_and_grows_with_correct_guesses() {
        for delta in [0.0, 1e-5] {
            assert!(epsilon_lower_bound(score(1000, 1000, 510), delta, 0.05) < 1e-9);
            assert!(epsilon_lower_bound(score(1000, 100, 0), delta, 0.05) < 1e-9);
            let bounds: Vec<f64> =
                (60..=100).map(|v| epsilon_lower_bound(score(1000, 100, v), delta, 0.05)).collect();
            assert!(bounds.windows(2).all(|w| w[0] <= w[1]));
        }
        assert!(gaussian_lower_bound(score(1000, 1000, 510), 0.05) < 1e-9);
        assert!(
            epsilon_lower_bound(score(1000, 100, 95), 1e-3, 0.05)
                < epsilon_lower_bound(score(1000, 100, 95), 1e-5, 0.05)
        );
    }
}
