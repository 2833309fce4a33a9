//! The noise pool, which samples the next attempt's noise between rounds.
//!
//! Sampling time depends slightly on the sampled values. To avoid a timing side channel, noise is never sampled between
//! a node's commit message and its `Ready` message in secure aggregation. The pool assumes that the next attempt's
//! noise is calibrated for the same number of survivors as the last attempt's noise. An attempt that needs different
//! noise, or finds the pool empty after the job has resumed, samples its noise before the node sends its commit
//! message. Either way, the timing of the next message reveals only the total sampling time of the whole vector. If the
//! vector consists of a single count, that total is the time to draw one noise value, but those few nanoseconds are
//! negligible beside the time of the commit's cryptography.
//!
//! In a round without noise, the pool instead caches the node's contribution vector until the round is over. This
//! module neither reads records nor computes masks.

use tributary_dp::{DiscreteGaussian, DpError, PreparedNoise, SecretRng};
use tributary_job::{AttemptKind, Operation, OperationPlan};
use tributary_secagg::mask::Keystream;

use super::ActiveJob;
use super::cached_vector::CachedVector;

/// The noise or cached vector for the next attempt. Up to four bytes per parameter stay in memory between rounds.
#[derive(Debug, Default)]
pub(in crate::engine) struct NoisePool {
    /// At most one noise vector. It is moved out when used, so it can never be used twice.
    noise: Option<(NoiseKey, PreparedNoise)>,
    /// The number of survivors for which noise was last calibrated. Attempts whose noise does not depend on that number
    /// leave it unchanged.
    last_survivors: Option<u16>,
    /// Held only so that the precomputed tables of the job's usual noise samplers stay cached.
    pub(in crate::engine) usual_samplers: Vec<DiscreteGaussian>,
    /// Held only so that the precomputed table of the most recent sampler stays cached.
    last_sampler: Option<DiscreteGaussian>,
    /// The vector of a round without noise, which every further attempt of that round resends unchanged.
    cached: Option<CachedVector>,
}

/// The parameters of a noise vector: the kind of round, the vector's length, and the noise's standard deviation as
/// `f64::to_bits` encodes it.
type NoiseKey = (Operation, u32, Option<u64>);

fn noise_key(operation: &OperationPlan) -> NoiseKey {
    let sigma = operation.release().map(|release| release.sigma_local.to_bits());
    (operation.operation, operation.vector_len, sigma)
}

/// Draws one attempt's noise from the AES stream of a fresh key.
pub(in crate::engine) fn draw_noise(
    sampler: &DiscreteGaussian,
    operation: &OperationPlan,
    mut rng: SecretRng,
) -> PreparedNoise {
    sampler.prepare(operation.vector_len as usize, &mut Keystream::new(&mut rng))
}

impl NoisePool {
    pub(in crate::engine) fn new(samplers: Vec<DiscreteGaussian>) -> Self {
        Self { usual_samplers: samplers, ..Self::default() }
    }

    /// Samples the noise for an attempt with this plan, unless the pool already has it.
    pub(in crate::engine) fn fill(
        &mut self,
        operation: &OperationPlan,
        randomness: impl Fn() -> Result<SecretRng, DpError>,
    ) -> Result<(), DpError> {
        if self.has_noise_for(operation) {
            return Ok(());
        }
        self.noise = None;
        let Some(release) = operation.release() else { return Ok(()) };
        let sampler = release.sampler()?;
        let vector = draw_noise(&sampler, operation, randomness()?);
        self.noise = Some((noise_key(operation), vector));
        self.last_sampler = Some(sampler);
        if release.parameters.fallback_survivors.is_some() {
            self.last_survivors = Some(release.parameters.min_survivors);
        }
        Ok(())
    }

    fn has_noise_for(&self, operation: &OperationPlan) -> bool {
        self.noise.as_ref().is_some_and(|(drawn_for, _)| *drawn_for == noise_key(operation))
    }

    /// Takes the noise for one attempt and leaves the pool empty. Returns `None` if the operation has no noise.
    pub(in crate::engine) fn take(
        &mut self,
        operation: &OperationPlan,
        randomness: impl Fn() -> Result<SecretRng, DpError>,
    ) -> Result<Option<PreparedNoise>, DpError> {
        self.fill(operation, randomness)?;
        Ok(self.noise.take().map(|(_, vector)| vector))
    }

    /// Keeps the vector of a round without noise.
    pub(in crate::engine) fn cache(&mut self, vector: CachedVector) {
        self.cached = Some(vector);
    }

    /// Returns the cached vector if it was computed from this seed and, if one is given, from this dataset version.
    pub(in crate::engine) fn cached(
        &self,
        seed: &[u8; 32],
        dataset_version: Option<&str>,
    ) -> Option<&CachedVector> {
        self.cached.as_ref().filter(|cached| {
            cached.seed == *seed
                && dataset_version.is_none_or(|version| cached.dataset_version == version)
        })
    }

    /// Drops the cached vector once its round is completed. `completed` is the number of completed rounds, and
    /// therefore the index of the current round.
    fn drop_stale_vector(&mut self, completed: u32) {
        _ = self.cached.take_if(|cached| cached.round != completed);
    }
}

impl ActiveJob {
    /// Fills the noise pool between rounds. If no randomness is available, the next attempt reports the failure.
    pub(in crate::engine) fn prepare_noise(
        &mut self,
        randomness: impl Fn() -> Result<SecretRng, DpError>,
    ) {
        self.noise_pool.drop_stale_vector(self.state.completed);
        if self.running.is_some() {
            return;
        }
        let plan = self.job.plan();
        let Some(next) = plan.next(&self.state) else { return };
        let survivors = self.noise_pool.last_survivors.unwrap_or(plan.thresholds.n);
        let expected = next.for_attempt(AttemptKind::WholeCohort, survivors.into());
        if let Err(problem) = self.noise_pool.fill(&expected, randomness) {
            tracing::warn!("cannot fill the noise pool: {problem}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::collections::BTreeSet;
    use tributary_secagg::NodeSet;

    use crate::fixtures::{Federation, JOB, job_without_noise};

    fn operation(kind: Operation, vector_len: u32) -> OperationPlan {
        let job = Federation::new(JOB).job;
        OperationPlan { vector_len, ..job.plan().for_operation(kind).unwrap().clone() }
    }

    fn values(vector: Option<PreparedNoise>, len: usize) -> Vec<i64> {
        let encoding = tributary_dp::Encoding::plain((1.0, 1.0), (len, 1), 1, false).unwrap();
        let mut rng = SecretRng::danger_deterministic([0; 32]);
        let zeros =
            tributary_dp::sum::BoundedSum::zeros(len).quantise(&encoding, 1.0, None, &mut rng);
        vector.unwrap().add_to(zeros).unwrap()
    }

    #[test]
    fn every_attempt_gets_noise_of_its_own() {
        let training = operation(Operation::Training, 50);
        let draw_count = Cell::new(0);
        let randomness = || {
            draw_count.set(draw_count.get() + 1);
            SecretRng::from_os()
        };
        let mut noise_pool = NoisePool::default();
        noise_pool.fill(&training, randomness).unwrap();
        noise_pool.fill(&training, randomness).unwrap();
        assert_eq!(draw_count.get(), 1);
        let first = noise_pool.take(&training, randomness).unwrap();
        assert_eq!(draw_count.get(), 1);
        // The pool is empty, so new noise is sampled.
        let second = noise_pool.take(&training, randomness).unwrap();
        assert_eq!(draw_count.get(), 2);
        assert_ne!(values(first, 50), values(second, 50));
    }

    #[test]
    fn noise_from_aes_has_the_planned_variance_and_never_repeats() {
        let training = operation(Operation::Training, 20_000);
        let sampler = training.release().unwrap().sampler().unwrap();
        let rng = SecretRng::danger_deterministic([6; 32]);
        let noise = values(Some(draw_noise(&sampler, &training, rng)), 20_000);
        let variance = noise.iter().map(|v| (*v as f64).powi(2)).sum::<f64>() / 20_000.0;
        assert!((variance / sampler.sigma().powi(2) - 1.0).abs() < 0.05, "{variance}");
        assert_eq!(BTreeSet::from_iter(noise.windows(16)).len(), noise.len() - 15);
    }

    #[test]
    fn noise_for_another_kind_of_round_is_thrown_away() {
        let randomness = SecretRng::from_os;
        let mut noise_pool = NoisePool::default();
        noise_pool.fill(&operation(Operation::Statistics, 4), randomness).unwrap();
        for (kind, len) in [(Operation::Training, 4), (Operation::Training, 9)] {
            let requested = operation(kind, len);
            assert!(!noise_pool.has_noise_for(&requested));
            noise_pool.fill(&requested, randomness).unwrap();
            assert!(noise_pool.has_noise_for(&requested));
        }
        let failing_randomness = || Err(DpError::Randomness("no entropy".to_owned()));
        let statistics = operation(Operation::Statistics, 4);
        assert!(noise_pool.take(&statistics, failing_randomness).is_err());
        // The noise for the training round was discarded, although sampling new noise failed.
        assert!(noise_pool.noise.is_none());
        assert!(
            noise_pool.take(&statistics.without_noise(), failing_randomness).unwrap().is_none()
        );
    }

    #[test]
    fn noise_for_the_whole_cohort_is_not_used_in_a_tolerant_attempt() {
        let whole_cohort_plan = operation(Operation::Training, 20_000);
        let dropout_tolerant_plan = whole_cohort_plan.for_attempt(AttemptKind::Tolerant, 5);
        let randomness = || Ok(SecretRng::danger_deterministic([3; 32]));
        let mut noise_pool = NoisePool::default();
        noise_pool.fill(&whole_cohort_plan, randomness).unwrap();
        let samples = values(noise_pool.take(&dropout_tolerant_plan, randomness).unwrap(), 20_000);
        let variance = samples.iter().map(|v| (*v as f64).powi(2)).sum::<f64>() / 20_000.0;
        // With five agencies and one colluder, a dropout-tolerant attempt spreads the noise over three honest shares
        // instead of four.
        let ratio = variance / whole_cohort_plan.release().unwrap().sigma_local.powi(2);
        assert!((ratio - 4.0 / 3.0).abs() < 0.05, "{ratio}");
    }

    #[test]
    fn a_vector_without_noise_is_kept_until_its_round_is_over() {
        let (seed, lanes) = ([7; 32], zeroize::Zeroizing::new(vec![1, 2]));
        let (dataset_version, digest) = ("v1".to_owned(), "n".to_owned());
        let mut noise_pool = NoisePool::default();
        noise_pool.cache(CachedVector {
            seed,
            round: 3,
            dataset_version,
            lanes,
            client_state: None,
            digest,
        });
        noise_pool.drop_stale_vector(3);
        assert!(noise_pool.cached(&seed, Some("v1")).is_some());
        assert!(
            noise_pool.cached(&seed, Some("v2")).is_none()
                && noise_pool.cached(&[8; 32], Some("v1")).is_none()
        );
        // The debug output must not reveal the vector.
        assert!(!format!("{noise_pool:?}").contains("[1, 2]"));
        noise_pool.drop_stale_vector(4);
        assert!(noise_pool.cached(&seed, Some("v1")).is_none());
    }

    fn has_pooled_noise(federation: &Federation) -> Vec<bool> {
        federation.engines.iter().map(|e| e.job().unwrap().noise_pool.noise.is_some()).collect()
    }

    #[test]
    fn noise_is_sampled_before_a_round_and_consumed_by_it() {
        let mut federation = Federation::new(JOB).accepted();
        assert_eq!(has_pooled_noise(&federation), [true; 5]);
        let epoch_facts = federation.agree_keys(1);
        assert_eq!(has_pooled_noise(&federation), [true; 5]);
        // The sum is unmasked but not certified, so the attempt is still running and its noise is consumed.
        federation.attempt(0, &epoch_facts, NodeSet::full(5));
        assert_eq!(has_pooled_noise(&federation), [false; 5]);
        (0..5).for_each(|i| federation.restart(i));
        assert_eq!(has_pooled_noise(&federation), [true; 5]);
        let noise_free = Federation::new(&job_without_noise()).accepted();
        assert_eq!(has_pooled_noise(&noise_free), [false; 5]);
    }
}
