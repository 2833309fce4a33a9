//! Cohort sampling and random dropouts.
//!
//! Every draw depends only on the scenario's seed and the round. This module is independent of records and sums.

use rand_chacha::ChaCha20Rng;
use serde::Deserialize;
use statrs::distribution::{Binomial, DiscreteCDF};
use tributary_job::spec::{OptimiserKind, PrivacyMode};
use tributary_job::{JobSpec, Operation, Plan};

use crate::draws::{stream, uniform, uniform_below};

/// Limit on a job's expected number of failed rounds. A round fails if dropouts leave too few survivors.
const MAX_EXPECTED_FAILED_ROUNDS: f64 = 1e-3;

/// Minimum adaptivity constant `tau` of a server optimiser.
const MIN_TAU: f32 = 1e-9;

/// The `[participation]` section of a scenario. By default, every agency participates in every round.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Participation {
    /// Number of agencies sampled for each round (McMahan et al. 2017, "Communication-efficient learning of deep
    /// networks from decentralized data", Algorithm 1). The default is all agencies.
    pub cohort: Option<usize>,
    /// Probability that a cohort member drops out during a round.
    pub drop_out: f64,
}

impl Participation {
    /// Returns a round's cohort in roster order, sampled from the agencies that have not `crashed`. The random numbers
    /// depend only on the seed and the round.
    #[must_use]
    pub fn cohort(&self, agencies: usize, crashed: &[usize], round: u32, seed: u64) -> Vec<usize> {
        let mut present = vec![true; agencies];
        for agency in crashed {
            present.get_mut(*agency).into_iter().for_each(|present| *present = false);
        }
        let available = (0..agencies).filter(|agency| present[*agency]);
        let mut remaining = available.clone().count();
        let mut still_needed = self.cohort.unwrap_or(remaining).min(remaining);
        if still_needed == remaining {
            return available.collect();
        }
        // Selection sampling (Knuth, The Art of Computer Programming, 3.4.2, Algorithm S).
        let mut rng = stream(seed, "cohort", &[u64::from(round)]);
        let taken = available.filter(|_| {
            let is_taken = uniform_below(&mut rng, remaining) < still_needed;
            remaining -= 1;
            still_needed -= usize::from(is_taken);
            is_taken
        });
        taken.collect()
    }

    /// Returns the cohort members that drop out during a round. At least one member survives.
    #[must_use]
    pub fn dropouts(&self, cohort: &[usize], round: u32, seed: u64) -> Vec<usize> {
        if self.drop_out <= 0.0 {
            return Vec::new();
        }
        let mut rng = stream(seed, "lost", &[u64::from(round)]);
        let is_lost = |rng: &mut ChaCha20Rng| uniform(rng) < self.drop_out;
        let mut dropped: Vec<usize> =
            cohort.iter().copied().filter(|_| is_lost(&mut rng)).collect();
        if dropped.len() == cohort.len() {
            dropped.pop();
        }
        dropped
    }

    /// Returns the participation in a round of this kind. A named algorithm samples and loses agencies only in training, because
    /// statistics from a few of them would standardise every agency's inputs wrongly.
    #[must_use]
    pub fn in_round(&self, job: &JobSpec, operation: Operation) -> Self {
        if job.training.exact_mean && !operation.is_training() {
            Self::default()
        } else {
            self.clone()
        }
    }

    /// Returns whether every agency participates in every round.
    #[must_use]
    pub fn is_full(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the cohort size for a roster of `agencies`.
    #[must_use]
    pub fn cohort_size(&self, agencies: usize) -> usize {
        self.cohort.unwrap_or(agencies).min(agencies)
    }

    /// Validates the section against a job.
    ///
    /// # Errors
    /// If a setting is invalid or, in a private mode, too few agencies would survive for a sum to be unmasked.
    pub fn check(&self, job: &JobSpec) -> Result<(), String> {
        let agencies = job.agencies.len();
        if let Some(cohort) = self.cohort.filter(|cohort| !(3..=agencies).contains(cohort)) {
            return Err(format!(
                "participation.cohort: {cohort}: between 3 and {agencies} agencies are required"
            ));
        }
        if !(0.0..=0.9).contains(&self.drop_out) {
            return Err("participation.drop_out: must be a probability between 0 and 0.9".into());
        }
        if self.is_full() || !job.privacy.mode.is_private() {
            return Ok(());
        }
        self.check_survivors(job)
    }

    /// Checks that, with high probability, all rounds reach `u_min` survivors, the number for which the noise is
    /// calibrated.
    fn check_survivors(&self, job: &JobSpec) -> Result<(), String> {
        let (agencies, mode) = (job.agencies.len(), job.privacy.mode);
        // Thresholds do not depend on record counts, so 1000 is a placeholder. If planning fails, the error is reported
        // once the records have been counted.
        let Ok(plan) = Plan::expected(job, &vec![1000; agencies], false) else { return Ok(()) };
        let (min_survivors, cohort_size) =
            (usize::from(plan.thresholds.u_min), self.cohort_size(agencies));
        let advice = match mode {
            PrivacyMode::Central => "this mode needs every agency's noise share".to_owned(),
            _ => format!(
                "select more agencies, or raise `dropout_fraction` under [secure_aggregation] of the job, which adds \
                 noise and can bring the minimum down to {} agencies",
                plan.thresholds.quorum
            ),
        };
        let mode = mode.name();
        // A cohort smaller than `u_min` fails even without dropouts.
        let Some(tolerated_dropouts) = cohort_size.checked_sub(min_survivors) else {
            return Err(format!(
                "participation.cohort: {cohort_size} agencies are selected, but mode {mode:?} needs at least \
                 {min_survivors} to unmask a sum: {advice}"
            ));
        };
        let dropout_distribution =
            Binomial::new(self.drop_out, cohort_size as u64).map_err(|e| e.to_string())?;
        let failure_rate = dropout_distribution.sf(tolerated_dropouts as u64);
        if failure_rate * f64::from(job.training.rounds) > MAX_EXPECTED_FAILED_ROUNDS {
            let failure_rate = if failure_rate > 0.5 {
                "most rounds".to_owned()
            } else {
                format!("one round in {:.0}", 1.0 / failure_rate)
            };
            return Err(format!(
                "participation.drop_out: fewer than {min_survivors} of {cohort_size} agencies would be left in \
                 {failure_rate}, too few for mode {mode:?} to unmask the sum: {advice}"
            ));
        }
        Ok(())
    }

    /// Rescales the server's learning rates, or the `tau` of an adaptive server optimiser, so that the server's step
    /// uses the mean over the cohort. This is needed because the server divides the sum by the number of agencies in
    /// the whole roster, or by their total record count, unless the job has `training.exact_mean`.
    pub(crate) fn average_over_cohort(&self, job: &mut JobSpec) {
        let (agencies, cohort_size) = (job.agencies.len(), self.cohort_size(job.agencies.len()));
        if cohort_size == agencies || job.training.exact_mean {
            return;
        }
        let share = cohort_size as f32 / agencies as f32;
        let training = &mut job.training;
        match &mut training.server {
            // A sum over only the cohort scales the gradient by `share`. Scaling `tau` by the same factor leaves the
            // adaptive optimiser's step unchanged.
            Some(rule) => rule.tau = (rule.tau * share).max(MIN_TAU),
            // Adam's step size does not scale with the gradient.
            None if training.optimiser == OptimiserKind::Adam => {}
            None => {
                training.learning_rate /= share;
                training.final_learning_rate =
                    training.final_learning_rate.map(|rate| rate / share);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::model::server_rule::ServerRule;

    use super::*;

    fn job(agencies: usize) -> JobSpec {
        let mut job = JobSpec::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        job.agencies = (0..agencies).map(|at| format!("a{at}")).collect();
        job
    }

    fn with_cohort(cohort: Option<usize>, drop_out: f64) -> Participation {
        Participation { cohort, drop_out }
    }

    #[test]
    fn cohort_is_sampled_uniformly_each_round() {
        let sampled = with_cohort(Some(5), 0.0);
        // Each agency is expected in 2000 * 5 / 20 = 500 cohorts.
        let mut times_selected = [0; 20];
        for round in 0..2000 {
            let cohort = sampled.cohort(20, &[], round, 7);
            assert!(cohort.len() == 5 && cohort.is_sorted_by(|a, b| a < b), "{cohort:?}");
            cohort.iter().for_each(|agency| times_selected[*agency] += 1);
        }
        assert!(
            times_selected.iter().all(|rounds| (400..600).contains(rounds)),
            "{times_selected:?}"
        );
        assert_eq!(sampled.cohort(20, &[], 3, 7), sampled.cohort(20, &[], 3, 7));
        assert_ne!(sampled.cohort(20, &[], 3, 7), sampled.cohort(20, &[], 3, 8));
    }

    #[test]
    fn cohort_excludes_crashed_agencies() {
        assert_eq!(Participation::default().cohort(5, &[1, 9], 0, 1), [0, 2, 3, 4]);
        assert!(
            (0..50).all(|round| !with_cohort(Some(3), 0.0).cohort(5, &[1], round, 1).contains(&1))
        );
        assert_eq!(with_cohort(Some(4), 0.0).cohort(5, &[0, 1], 0, 1), [2, 3, 4]);
    }

    #[test]
    fn dropouts_occur_at_the_configured_rate() {
        let cohort: Vec<usize> = (10..60).collect();
        let dropped = |round| with_cohort(None, 0.1).dropouts(&cohort, round, 5);
        let total_dropouts: usize = (0..400).map(|round| dropped(round).len()).sum();
        assert!((1800..2200).contains(&total_dropouts), "{total_dropouts} of 20000");
        assert!(
            dropped(1).iter().all(|agency| cohort.contains(agency)) && dropped(1) == dropped(1)
        );
        assert!(with_cohort(None, 0.0).dropouts(&cohort, 1, 5).is_empty());
        assert!((0..200).all(|round| with_cohort(None, 0.9).dropouts(&[1, 2], round, 5).len() < 2));
    }

    #[test]
    fn private_mode_rejects_settings_with_too_few_survivors() {
        // With the toy job's settings, a fifth of 100 agencies may drop out, and the quorum is 61.
        assert_eq!(with_cohort(Some(80), 0.0).check(&job(100)), Ok(()));
        let error = with_cohort(Some(50), 0.0).check(&job(100)).unwrap_err();
        assert!(
            error.contains("needs at least 80 to unmask a sum") && error.contains("down to 61"),
            "{error}"
        );
        let error = with_cohort(None, 0.2).check(&job(100)).unwrap_err();
        assert!(error.contains("drop_out") && error.contains("fewer than 80"), "{error}");
        let error = with_cohort(Some(80), 0.1).check(&job(100)).unwrap_err();
        assert!(
            error.contains("fewer than 80 of 80 agencies would be left in most rounds"),
            "{error}"
        );
        let mut tolerant_job = job(100);
        tolerant_job.secure_aggregation.dropout_fraction = 0.39;
        assert_eq!(with_cohort(None, 0.1).check(&tolerant_job), Ok(()));
        tolerant_job.privacy.mode = PrivacyMode::None;
        tolerant_job.privacy.epsilon = None;
        assert_eq!(with_cohort(Some(3), 0.5).check(&tolerant_job), Ok(()));
        for (invalid, expected) in [
            (with_cohort(Some(2), 0.0), "participation.cohort: 2: between 3 and 100"),
            (with_cohort(Some(101), 0.0), "participation.cohort"),
            (with_cohort(None, 1.0), "participation.drop_out"),
            (with_cohort(None, f64::NAN), "participation.drop_out"),
        ] {
            assert!(invalid.check(&tolerant_job).unwrap_err().contains(expected));
        }
    }

    #[test]
    fn learning_rates_or_tau_are_rescaled_to_average_over_the_cohort() {
        // The toy job's initial and final learning rates, 1.0 and 0.3, are divided by the cohort's share of 5 / 20.
        let mut sgd = job(20);
        with_cohort(Some(5), 0.0).average_over_cohort(&mut sgd);
        assert_eq!(
            (sgd.training.learning_rate, sgd.training.final_learning_rate),
            (4.0, Some(1.2))
        );
        let mut unchanged = job(20);
        with_cohort(None, 0.1).average_over_cohort(&mut unchanged);
        assert_eq!(unchanged, job(20));
        // Adam's step size does not scale with the gradient, so its learning rate needs no rescaling.
        let mut adam = job(20);
        adam.training.optimiser = OptimiserKind::Adam;
        let before = adam.clone();
        with_cohort(Some(5), 0.0).average_over_cohort(&mut adam);
        assert_eq!(adam, before);
        let rule: ServerRule = toml::from_str("rule = \"yogi\"\ntau = 0.01").unwrap();
        adam.training.server = Some(rule);
        with_cohort(Some(5), 0.0).average_over_cohort(&mut adam);
        assert_eq!(adam.training.server.map(|rule| rule.tau), Some(0.0025));
        assert_eq!(adam.training.learning_rate, 1.0);
    }
}
