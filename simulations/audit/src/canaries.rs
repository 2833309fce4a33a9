//! The one-run audit: includes each of many canaries (planted records) in one release by a fair coin flip, then guesses
//! which were included.
//!
//! The release uses a synthetic linear model, the probe model, in which every canary has its own gradient coordinate.
//! The guesses use the release's noisy sum, and never the coin flips that decided inclusion.

use rand_core::RngCore as _;
use tributary_federation::error::SimulationError;

use super::CONFIDENCE;
use super::one_run::{Score, epsilon_lower_bound, gaussian_epsilon_lower_bound};
use super::records::Record;
use super::report::Check;
use super::runner::{Runner, Stream};
use super::setting::audit_rng;
use super::statistics::normal_cdf;

/// Candidate fractions of the canaries whose inclusion is guessed. One fraction is chosen before the release is made.
const GUESS_FRACTIONS: [f64; 8] = [0.02, 0.05, 0.1, 0.2, 0.3, 0.5, 0.75, 1.0];

impl Runner<'_> {
    /// Computes two lower bounds on epsilon, one following Steinke et al. (2023, theorem 5.2) and one that assumes a
    /// Gaussian mechanism, and checks that neither exceeds the accountant's epsilon.
    pub(super) fn one_run(&mut self, checks: &mut Vec<Check>) -> Result<(), SimulationError> {
        let canaries = self.effort.canaries;
        (self.progress)("one run", 0, 1);
        let noise_multiplier = self.subject.release().parameters.noise_multiplier;
        let delta = self.subject.job().privacy.delta;
        // The probe model has one input feature per canary, and the sampling rate is 1.
        let mut setting = self.subject.probe_setting(canaries, canaries, 1.0, noise_multiplier)?;
        let mut rng = audit_rng(self.seed, Stream::OneRun as u32);
        let (mut records, mut included, mut signs) = (Vec::new(), Vec::new(), Vec::new());
        for canary in 0..canaries {
            let coins = rng.next_u32();
            let (is_in, has_positive_label) = (coins & 1 == 1, coins & 2 == 2);
            if is_in {
                records.push(Record::for_probe(canaries, canary, 1.0, has_positive_label));
            }
            included.push(is_in);
            // Record the sign of the canary's gradient, which is (p - label) times the input, for a predicted
            // probability p.
            signs.push(if has_positive_label { -1.0 } else { 1.0 });
        }
        let nodes = [setting.dataset(&records)?];
        let seed = self.seed(Stream::OneRun, 0, 0);
        let release = setting.release_sum(self.mechanism, &nodes, seed)?;
        let release = setting.unrotate(&release);
        let mut scores: Vec<(f64, bool)> = release
            .iter()
            .zip(&signs)
            .zip(&included)
            .map(|((value, sign), is_in)| (value * sign, *is_in))
            .collect();
        scores.sort_by(|a, b| a.0.total_cmp(&b.0));
        let significance = 1.0 - CONFIDENCE;
        let per_side = guesses_on_each_side(canaries, 1.0 / noise_multiplier, delta, significance);
        let correctly_excluded = scores.iter().take(per_side).filter(|(_, is_in)| !is_in).count();
        let correctly_included =
            scores.iter().rev().take(per_side).filter(|(_, is_in)| *is_in).count();
        let score = Score {
            canaries: canaries as u64,
            guesses: 2 * per_side as u64,
            correct: (correctly_excluded + correctly_included) as u64,
        };
        let accounted_epsilon = setting.accounted_epsilon(delta)?;
        checks.push(Check::within(
            "one-run.epsilon",
            epsilon_lower_bound(score, delta, significance),
            None,
            Some(accounted_epsilon),
            format!(
                "lower bound on epsilon at delta {delta:e}: {} of {} guesses right, {} canaries",
                score.correct, score.guesses, score.canaries
            ),
        ));
        checks.push(Check::within(
            "one-run.gaussian",
            gaussian_epsilon_lower_bound(score, delta, significance),
            None,
            Some(accounted_epsilon),
            "lower bound from the same guesses, assuming a Gaussian mechanism",
        ));
        Ok(())
    }
}

/// Returns the number k such that the k highest-scoring canaries are guessed to be included and the k lowest-scoring to
/// be excluded. This is the candidate number that gives the largest lower bound on epsilon if the scores of included
/// and excluded canaries are Gaussian with means `mu` standard deviations apart. It depends on the plan, never on a
/// release.
fn guesses_on_each_side(canaries: usize, mu: f64, delta: f64, significance: f64) -> usize {
    // The largest bound so far, and the number of guesses per side that gives it.
    let mut best = (-1.0, canaries / 2);
    for share in GUESS_FRACTIONS {
        let per_side = ((canaries as f64 * share / 2.0) as usize).max(1);
        let guesses = 2 * per_side as u64;
        let correct = (guesses as f64 * accuracy(share / 2.0, mu)).floor() as u64;
        let score = Score { canaries: canaries as u64, guesses, correct };
        let bound = epsilon_lower_bound(score, delta, significance);
        if bound > best.0 {
            best = (bound, per_side);
        }
    }
    best.1
}

/// Returns the expected fraction of included canaries among the top `share` of scores.
fn accuracy(share: f64, mu: f64) -> f64 {
    // Returns the fraction of all canaries that score above `threshold`, and the fraction of included canaries among
    // these high scorers.
    let above = |threshold: f64| {
        let (excluded_tail, included_tail) = (normal_cdf(-threshold), normal_cdf(mu - threshold));
        (
            f64::midpoint(excluded_tail, included_tail),
            included_tail / (excluded_tail + included_tail),
        )
    };
    // Bisect for the threshold that a fraction `share` of the scores exceeds.
    let (mut low, mut high) = (-10.0, 10.0 + mu);
    for _ in 0..60 {
        let middle = f64::midpoint(low, high);
        if above(middle).0 > share { low = middle } else { high = middle }
    }
    above(low).1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_guesses_where_the_noise_is_small_and_many_where_it_is_large() {
        assert!((accuracy(0.5, 1.0) - normal_cdf(0.5)).abs() < 1e-9);
        assert!(accuracy(0.01, 1.0) > accuracy(0.1, 1.0));
        let (high_noise_guesses, low_noise_guesses) = (
            guesses_on_each_side(1000, 0.2, 1e-6, 0.05),
            guesses_on_each_side(1000, 2.0, 1e-6, 0.05),
        );
        assert!(
            high_noise_guesses > low_noise_guesses
                && low_noise_guesses >= 10
                && high_noise_guesses <= 500,
            "{high_noise_guesses} {low_noise_guesses}"
        );
    }
}
