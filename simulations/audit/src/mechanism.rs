//! The audited interface, which turns one node's records into its vector before masking.
//!
//! The audit reaches a mechanism only through this trait. It passes in the plan that the accountant assumes, and tests
//! whether the mechanism follows that plan.

use tributary_data::Dataset;
use tributary_dp::DiscreteGaussian;
use tributary_engine::engine::audit;
use tributary_job::{ModelState, OperationPlan};
use tributary_secagg::Lanes;
use tributary_training::Trainer;

use tributary_federation::error::SimulationError;

/// One node's inputs to one release.
#[derive(Debug)]
pub struct MechanismCall<'a> {
    /// The plan of the release.
    pub operation: &'a OperationPlan,
    /// The node's records.
    pub data: &'a Dataset,
    /// The shared model state.
    pub state: &'a ModelState,
    /// Sampler of the planned noise share; `None` when noise is disabled to examine rounding.
    pub noise: Option<&'a DiscreteGaussian>,
    /// Seed of the node's randomness.
    pub seed: Seed,
}

/// Computes one node's contribution.
pub trait Mechanism {
    /// Returns the mechanism's name for the report.
    fn name(&self) -> String;

    /// Returns the node's vector before masking, with `vector_len` lanes (integers modulo a power of two).
    ///
    /// # Errors
    /// [`SimulationError::Trainer`] if the mechanism cannot compute the vector.
    fn vector(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
    ) -> Result<Lanes, SimulationError>;
}

/// Identifies the randomness of one node in one release (one noisy sum). Any two different `Seed`s give different
/// ChaCha20 keys, so an audit's releases are independent and reproducible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed {
    /// Seed of the audit.
    pub audit: u64,
    /// The random stream. Each check of the audit has its own.
    pub stream: u32,
    /// The neighbouring dataset: 0 without the canary, 1 with it.
    pub neighbour: u32,
    /// Index of the repetition.
    pub round: u64,
    /// Index of the node.
    pub node: u32,
}

impl Seed {
    /// Returns the ChaCha20 key for this seed.
    #[must_use]
    pub fn key(&self) -> [u8; 32] {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&self.audit.to_le_bytes());
        key[8..12].copy_from_slice(&self.stream.to_le_bytes());
        key[12..16].copy_from_slice(&self.neighbour.to_le_bytes());
        key[16..24].copy_from_slice(&self.round.to_le_bytes());
        key[24..28].copy_from_slice(&self.node.to_le_bytes());
        key
    }
}

/// The pipeline of the agency node, as every round uses it.
#[derive(Debug, Clone, Copy, Default)]
pub struct NodePipeline;

impl Mechanism for NodePipeline {
    fn name(&self) -> String {
        "the node's pipeline".into()
    }

    fn vector(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
    ) -> Result<Lanes, SimulationError> {
        let key = call.seed.key();
        audit::vector(call.operation, call.data, trainer, call.state, call.noise, key)
            .map_err(|error| SimulationError::Trainer(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_field_affects_the_key() {
        let seed = Seed { audit: 1, stream: 1, neighbour: 1, round: 1, node: 1 };
        let others = [
            Seed { audit: 2, ..seed },
            Seed { stream: 2, ..seed },
            Seed { neighbour: 2, ..seed },
            Seed { round: 2, ..seed },
            Seed { node: 2, ..seed },
        ];
        assert!(others.iter().all(|s| s.key() != seed.key()));
    }
}
