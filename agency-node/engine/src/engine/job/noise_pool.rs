//! Noise for the next attempt, drawn between rounds.
//!
//! How long drawing takes depends a little on what is drawn. So it is done outside rounds and not between
//! a round's start and this node's `Ready`. What the same call has to say (the answer to an offer, say)
//! is carried out after it and shows the time of the whole vector, nothing of a part. Only an attempt that begins without a vector in reserve (the one
//! after a resume with another state, say) draws on the spot. Without noise the vector itself is what the next attempt
//! of the round needs: it is kept here until the round is over. Knows no records and no masks.

use tributary_dp::{PreparedNoise, SecretRng};
use tributary_job::{Operation, OperationPlan};

use super::cached_vector::CachedVector;
use super::{ActiveJob, Noise};

/// What is there for the next attempt. Up to four bytes a parameter stay in memory between rounds.
#[derive(Debug, Default)]
pub(in crate::engine) struct NoisePool {
    /// At most one vector of noise. It leaves by value and the place is empty then: no vector can be used
    /// twice, and a vector of one attempt not in another.
    noise: Option<(Operation, PreparedNoise)>,
    /// The vector of a round without noise, which goes again as it is.
    cached: Option<CachedVector>,
}

impl NoisePool {
    /// Draws what the operation needs, unless it is there.
    fn fill(
        &mut self,
        operation: &OperationPlan,
        noise: &Noise,
        randomness: impl Fn() -> Result<SecretRng, String>,
    ) -> Result<(), String> {
        if !self.fits(operation) {
            self.noise = None;
            if let Some(sampler) = noise.get(&operation.operation) {
                let vector = sampler.prepare(operation.vector_len as usize, &mut randomness()?);
                self.noise = Some((operation.operation, vector));
            }
        }
        Ok(())
    }

    fn fits(&self, operation: &OperationPlan) -> bool {
        self.noise.as_ref().is_some_and(|(kind, vector)| {
            *kind == operation.operation && vector.len() == operation.vector_len as usize
        })
    }

    /// The noise for one attempt; `None` if the operation has none. Afterwards none is in reserve.
    pub(in crate::engine) fn take(
        &mut self,
        operation: &OperationPlan,
        noise: &Noise,
        randomness: impl Fn() -> Result<SecretRng, String>,
    ) -> Result<Option<PreparedNoise>, String> {
        self.fill(operation, noise, randomness)?;
        Ok(self.noise.take().map(|(_, vector)| vector))
    }

    /// Keeps the vector of a round without noise.
    pub(in crate::engine) fn cache(&mut self, vector: CachedVector) {
        self.cached = Some(vector);
    }

    /// The vector that was made of this seed and this version of the dataset, if there is one.
    pub(in crate::engine) fn cached(
        &self,
        seed: &[u8; 32],
        dataset: &str,
    ) -> Option<&CachedVector> {
        self.cached.as_ref().filter(|cached| cached.seed == *seed && cached.dataset == dataset)
    }

    /// Forgets the vector of a round that is over, where so many are.
    fn forget(&mut self, completed: u32) {
        _ = self.cached.take_if(|cached| cached.round != completed);
    }
}

impl ActiveJob {
    /// Between rounds: makes sure that there is noise for the next attempt. Without randomness there
    /// is none, which that attempt then reports.
    pub(in crate::engine) fn prepare_noise(
        &mut self,
        randomness: impl Fn() -> Result<SecretRng, String>,
    ) {
        self.noise_pool.forget(self.state.completed);
        if self.running.is_some() {
            return;
        }
        let next = self.job.plan().next(&self.state);
        let filled = next.map(|next| self.noise_pool.fill(next, &self.noise, randomness));
        if let Some(Err(problem)) = filled {
            tracing::warn!("no noise in reserve: {problem}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use tributary_dp::{DiscreteGaussian, Encoding, Mechanism};
    use tributary_secagg::NodeSet;

    use crate::fixtures::{Federation, JOB, job_without_noise};
    use tributary_job::Version;

    fn operation(operation: Operation, len: u32) -> OperationPlan {
        OperationPlan {
            operation,
            vector_len: len,
            mechanism: Mechanism::Plain(Encoding::plain((1.0, 1.0), (1, 1), 1, false).unwrap()),
            max_records: 1,
            unit: tributary_dp::Unit::Record,
            local: None,
            room: None,
            rotation_key: None,
            attempts: 1,
            local_steps: None,
            version: Version::NEWEST,
            personal: None,
            holdout: 0.0,
            counts_once: false,
        }
    }

    fn noise() -> Noise {
        let sampler = |kind| (kind, DiscreteGaussian::new(1e6).unwrap());
        Noise::from([Operation::Statistics, Operation::Training].map(sampler))
    }

    fn values(vector: Option<PreparedNoise>, len: usize) -> Vec<i64> {
        let mut values = vec![0; len];
        vector.unwrap().add_to(&mut values).unwrap();
        values
    }

    #[test]
    fn every_attempt_gets_noise_of_its_own() {
        let (noise, training) = (noise(), operation(Operation::Training, 50));
        let drawn = Cell::new(0);
        let randomness = || {
            drawn.set(drawn.get() + 1);
            SecretRng::from_os().map_err(|e| e.to_string())
        };
        let mut noise_pool = NoisePool::default();
        noise_pool.fill(&training, &noise, randomness).unwrap();
        noise_pool.fill(&training, &noise, randomness).unwrap();
        assert_eq!(drawn.get(), 1);
        let first = noise_pool.take(&training, &noise, randomness).unwrap();
        assert_eq!(drawn.get(), 1);
        // The place is empty: the next one is drawn.
        let second = noise_pool.take(&training, &noise, randomness).unwrap();
        assert_eq!(drawn.get(), 2);
        assert_ne!(values(first, 50), values(second, 50));
    }

    #[test]
    fn noise_for_another_kind_of_round_is_thrown_away() {
        let noise = noise();
        let randomness = || SecretRng::from_os().map_err(|e| e.to_string());
        let mut noise_pool = NoisePool::default();
        noise_pool.fill(&operation(Operation::Statistics, 4), &noise, randomness).unwrap();
        for (kind, len) in [(Operation::Training, 4), (Operation::Training, 9)] {
            let wanted = operation(kind, len);
            assert!(!noise_pool.fits(&wanted));
            noise_pool.fill(&wanted, &noise, randomness).unwrap();
            assert!(noise_pool.fits(&wanted));
        }
        let broken = || Err("no entropy".to_owned());
        let statistics = operation(Operation::Statistics, 4);
        assert!(noise_pool.take(&statistics, &noise, broken).is_err());
        // What did not fit is gone, not kept for later.
        assert!(noise_pool.noise.is_none());
        assert!(noise_pool.take(&statistics, &Noise::new(), broken).unwrap().is_none());
    }

    #[test]
    fn a_vector_without_noise_is_kept_until_its_round_is_over() {
        let (seed, lanes) = ([7; 32], zeroize::Zeroizing::new(vec![1, 2]));
        let (dataset, name) = ("v1".to_owned(), "n".to_owned());
        let mut noise_pool = NoisePool::default();
        noise_pool.cache(CachedVector { seed, round: 3, dataset, lanes, client_state: None, name });
        noise_pool.forget(3);
        assert!(noise_pool.cached(&seed, "v1").is_some());
        assert!(
            noise_pool.cached(&seed, "v2").is_none() && noise_pool.cached(&[8; 32], "v1").is_none()
        );
        assert!(!format!("{noise_pool:?}").contains("[1, 2]"));
        noise_pool.forget(4);
        assert!(noise_pool.cached(&seed, "v1").is_none());
    }

    fn in_reserve(federation: &Federation) -> Vec<bool> {
        federation.engines.iter().map(|e| e.job().unwrap().noise_pool.noise.is_some()).collect()
    }

    #[test]
    fn it_is_there_before_a_round_opens_and_used_up_in_it() {
        let mut federation = Federation::new(JOB).accepted();
        assert_eq!(in_reserve(&federation), [true; 5]);
        let facts = federation.agree(1);
        assert_eq!(in_reserve(&federation), [true; 5]);
        // The attempt ends with the sum open and no certificate: it still runs, its noise is gone.
        federation.attempt(0, &facts, NodeSet::full(5));
        assert_eq!(in_reserve(&federation), [false; 5]);
        (0..5).for_each(|i| federation.restart(i));
        assert_eq!(in_reserve(&federation), [true; 5]);
        let exact = Federation::new(&job_without_noise()).accepted();
        assert_eq!(in_reserve(&exact), [false; 5]);
    }
}
