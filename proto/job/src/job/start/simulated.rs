//! The starting model of a simulation that builds on a release. A release has parameters, but no certified state, so the
//! simulation's manifest pins the parameters themselves. Real jobs never start in this way.

use super::{StartError, StartModel};
use crate::job::Job;
use crate::manifest::Start;
use crate::model::state::Normalisation;

impl StartModel {
    /// Encodes the parameters, the means, the inverse standard deviations and any compared model as little-endian 32-bit
    /// floats.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.values().chain(self.compared.iter().copied()).flat_map(f32::to_le_bytes).collect()
    }

    /// Returns the parameters, the means and the inverse standard deviations.
    pub(super) fn values(&self) -> impl Iterator<Item = f32> {
        let Normalisation { mean, inverse_sd } = &self.normalisation;
        self.parameters.iter().chain(mean).chain(inverse_sd).copied()
    }
}

impl StartModel {
    /// Creates a simulation's reference to the released model of the job with this hash.
    #[must_use]
    pub fn to_simulated_start(&self, job: &str) -> Start {
        Start::new(job.to_owned(), hash(&self.encode()))
    }
}

impl Job {
    /// Whether this is a simulation that starts from released parameters instead of a certified state.
    #[must_use]
    pub fn simulates_later_stage(&self) -> bool {
        self.manifest().is_simulated() && self.spec().from_job.is_some()
    }

    /// Decodes the starting model of such a simulation.
    ///
    /// # Errors
    /// If the job is of another kind, or `bytes` are not the model that its manifest pins.
    pub fn read_simulated_start(&self, bytes: &[u8]) -> Result<StartModel, StartError> {
        let start = self.manifest().start.as_ref().filter(|_| self.simulates_later_stage());
        if start.is_none_or(|start| start.state_hash != hash(bytes)) {
            return Err(StartError("the supplied parameters are not those of the manifest".into()));
        }
        let (bytes, compared) = match self.spec().compared_with {
            Some(_) => self.plan().split_compared(bytes).map_err(|e| StartError(e.to_string()))?,
            None => (bytes, Vec::new()),
        };
        let mut parameters: Vec<f32> =
            bytes.as_chunks().0.iter().map(|value| f32::from_le_bytes(*value)).collect();
        let count = self.initial_state().normalisation.mean.len();
        let mut take_last = || parameters.split_off(parameters.len().saturating_sub(count));
        let (inverse_sd, mean) = (take_last(), take_last());
        Ok(StartModel {
            parameters,
            normalisation: Normalisation { mean, inverse_sd },
            state: None,
            compared,
        })
    }
}

fn hash(encoded_model: &[u8]) -> String {
    tributary_secagg::hash("tributary/start-model/v1", &[encoded_model]).to_string()
}
