//! Keeps the secret seed of each job's next sample until the node has charged an attempt that used it.
//!
//! The aggregator sees how long a node computes before it permits the upload, and an attempt that it aborts at that point
//! costs no budget. If the next attempt had a new sample, the aggregator could repeat this until the duration suggests a
//! sample that it wants, which would defeat amplification by sampling. Noise does not come from these seeds.
//!
//! The seeds belong to the engine, so they outlast a job's keys, session, slot and round. They are never stored, because
//! a restored copy could release one sample twice.

use std::collections::BTreeMap;

use rand_core::RngCore as _;
use tributary_dp::{DpError, SecretRng};
use tributary_job::JobHash;
use zeroize::Zeroizing;

use crate::engine::EngineSetup;

/// The seeds of the samples that have been drawn but not charged, by job.
#[derive(Default)]
pub(in crate::engine) struct SampleSeeds(BTreeMap<[u8; 32], Zeroizing<[u8; 32]>>);

impl SampleSeeds {
    /// Returns the generator for an attempt's sampling and rounding. It is the same until [`Self::spend`] is called.
    pub(in crate::engine) fn generator(
        &mut self,
        job: &JobHash,
        setup: &EngineSetup,
    ) -> Result<SecretRng, DpError> {
        let mut fresh = (setup.randomness)()?;
        // A simulation's aggregator chooses nothing, and its results must equal those of a simulation without masks.
        if setup.simulated {
            return Ok(fresh);
        }
        let seed = self.0.entry(job.0).or_insert_with(|| {
            let mut seed = Zeroizing::new([0; 32]);
            fresh.fill_bytes(seed.as_mut_slice());
            seed
        });
        Ok(SecretRng::danger_deterministic(**seed))
    }

    /// Erases the seed of a sample that has been charged.
    pub(in crate::engine) fn spend(&mut self, job: &JobHash) {
        if let Some(seed) = self.0.get_mut(&job.0) {
            // Removing an entry moves it, which would leave a copy behind.
            zeroize::Zeroize::zeroize(seed);
        }
        self.0.remove(&job.0);
    }

    #[cfg(test)]
    pub(in crate::engine) fn uncharged(&self, job: &JobHash) -> Option<[u8; 32]> {
        self.0.get(&job.0).map(|seed| **seed)
    }
}
