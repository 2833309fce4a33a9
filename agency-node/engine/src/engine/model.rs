//! This agency's model: the parameters that the latest certified state selects for release, merged with the agency's
//! personalised tensors if the job has any.
//!
//! The model is built from the stored state of a running or finished job. A model with personalised tensors must not
//! leave this agency, because those tensors contain no noise. This module does no file I/O.

use tributary_job::{Job, ModelState};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::description::{KEY_FROM_JOB, simulation_mark};
use tributary_model_files::export::encode_model;

use super::StoredJob;
use super::job::client_state::ClientState;
use crate::engine::error::AgencyModelError;

/// An agency's model.
pub struct AgencyModel {
    /// The job that trained the model.
    pub job: Job,
    /// The newest certified state that this agency has.
    pub state: ModelState,
    /// All parameters, in the order of [`Plan::full_layout`](tributary_job::Plan::full_layout).
    pub parameters: Vec<f32>,
    certificate: Vec<u8>,
}

impl AgencyModel {
    /// Builds the model of a simulation, which has no round certificates. `personal_parameters` holds the agency's
    /// personalised tensors.
    ///
    /// # Errors
    /// Fails if `personal_parameters` does not match the job's personalised tensors.
    pub fn from_simulation(
        job: &Job,
        state: &ModelState,
        personal_parameters: &[f32],
    ) -> Result<Self, AgencyModelError> {
        let merged = job
            .plan()
            .personal
            .as_ref()
            .and_then(|p| p.join(state.released_parameters(), personal_parameters));
        let parameters = merged.ok_or(AgencyModelError::TensorsMismatch)?;
        Ok(Self { job: job.clone(), state: state.clone(), parameters, certificate: Vec::new() })
    }

    /// Builds the model from a job's stored state.
    ///
    /// # Errors
    /// Fails if there is no certified round yet, or the agency's personalised tensors are no longer stored.
    pub fn from_stored(stored: &StoredJob) -> Result<Self, AgencyModelError> {
        let job = Job::from_canonical(&stored.manifest)?;
        let (state, certificate) =
            stored.state.as_ref().ok_or(AgencyModelError::NoCertifiedRound)?;
        let state = job.plan().read_state(state)?;
        let parameters = match &job.plan().personal {
            None => state.released_parameters().to_vec(),
            Some(personal) => {
                let bytes =
                    stored.client_state.as_deref().ok_or(AgencyModelError::TensorsMissing)?;
                let client_state = ClientState::decode(bytes, personal.personalised().total());
                let merged = client_state.and_then(|client_state| {
                    personal.join(state.released_parameters(), client_state.value())
                });
                merged.ok_or(AgencyModelError::TensorsDamaged)?
            }
        };
        Ok(Self { certificate: certificate.clone(), job, state, parameters })
    }

    /// Encodes the model as safetensors, with its provenance in the metadata.
    ///
    /// # Errors
    /// Fails if a number cannot be serialised.
    pub fn encode(&self, agency: &str) -> Result<Vec<u8>, AgencyModelError> {
        let (spec, plan, state) = (self.job.spec(), self.job.plan(), &self.state);
        let personal = plan.personal_names();
        let description = ModelDescription {
            job: Some(self.job.hash().to_string()),
            data: spec.data.without_groups(),
            model: spec.model.clone(),
            normalisation: state.normalisation.clone(),
            agency: (!personal.is_empty()).then(|| agency.to_owned()),
            personal,
        };
        let mut metadata = description.to_metadata()?;
        for (key, value) in [
            ("tributary.rounds", state.completed.to_string()),
            ("tributary.training_rounds", plan.model_selection(state).trained.to_string()),
            ("tributary.certificate", hex::encode(&self.certificate)),
        ] {
            metadata.insert(key.to_owned(), value);
        }
        if let Some(start) = &self.job.manifest().start {
            metadata.insert(KEY_FROM_JOB.to_owned(), start.job.clone());
        }
        metadata.extend(simulation_mark(&self.job));
        Ok(encode_model(plan.full_layout(), &self.parameters, &metadata)?)
    }
}
