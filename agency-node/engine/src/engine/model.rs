//! This agency's model: the parameters that the latest certified state selects for release, merged with the agency's
//! personalised tensors if the job has any.
//!
//! The model is built from the stored state of a running or finished job. A model with personalised tensors must not
//! leave this agency, because those tensors contain no noise. This module does no file I/O.

use tributary_job::fairness::Verdict;
use tributary_job::{Job, ModelState};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::{decode_model, encode_model};
use tributary_model_files::reading::ReadingRules;

use super::StoredJob;
use super::job::client_state::ClientState;
use crate::engine::error::AgencyModelError;

/// Metadata key of the warning in a model that is not its job's result.
const KEY_WORKING_STATE: &str = "tributary.working_state";

/// An agency's model.
pub struct AgencyModel {
    /// The job that trained the model.
    pub job: Job,
    /// The newest certified state that this agency has.
    pub state: ModelState,
    /// All parameters, in the order of [`Plan::full_layout`](tributary_job::Plan::full_layout).
    pub parameters: Vec<f32>,
    /// What this model is, if it is not its job's result: it is unfinished, or has not passed the job's fairness gate.
    pub warning: Option<String>,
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
        let (job, state) = (job.clone(), state.clone());
        Ok(Self { job, state, parameters, warning: None, certificate: Vec::new() })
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
        let parameters = join_own_tensors(&job, state.released_parameters(), Some(stored))?;
        let warning = describe_working_state(&job, &state);
        Ok(Self { certificate: certificate.clone(), job, state, parameters, warning })
    }

    /// Encodes the model as safetensors, with its provenance and the reading `rules` in the metadata.
    ///
    /// # Errors
    /// Fails if a number cannot be serialised.
    pub fn encode(
        &self,
        agency: &str,
        rules: Option<&ReadingRules>,
    ) -> Result<Vec<u8>, AgencyModelError> {
        let (plan, state) = (self.job.plan(), &self.state);
        let mut description = ModelDescription::from_job(&self.job, &state.normalisation);
        description.agency = (!description.personal.is_empty()).then(|| agency.to_owned());
        let mut metadata = description.to_metadata_of(&self.job, state)?;
        for (key, value) in [
            ("tributary.rounds", state.completed.to_string()),
            ("tributary.training_rounds", plan.model_selection(state).trained.to_string()),
            ("tributary.certificate", hex::encode(&self.certificate)),
        ] {
            metadata.insert(key.to_owned(), value);
        }
        metadata.extend(rules.map(ReadingRules::to_entry));
        metadata.extend(self.warning.clone().map(|text| (KEY_WORKING_STATE.to_owned(), text)));
        Ok(encode_model(plan.full_layout(), &self.parameters, &metadata)?)
    }
}

/// Adds this agency's personalised tensors to the model file of a job's release.
///
/// # Errors
/// Fails if the file is not a model of `job`, or the tensors are no longer stored.
pub fn personalise_release(
    job: &Job,
    released: &[u8],
    stored: Option<&StoredJob>,
    agency: &str,
) -> Result<Vec<u8>, AgencyModelError> {
    let mut file = decode_model(released, &job.plan().layout)?;
    let parameters = join_own_tensors(job, &file.parameters, stored)?;
    let shared = ModelDescription::from_metadata(&file.metadata)?;
    let description = ModelDescription { agency: Some(agency.to_owned()), ..shared };
    file.metadata.extend(description.to_metadata()?);
    Ok(encode_model(job.plan().full_layout(), &parameters, &file.metadata)?)
}

fn join_own_tensors(
    job: &Job,
    shared: &[f32],
    stored: Option<&StoredJob>,
) -> Result<Vec<f32>, AgencyModelError> {
    let Some(personal) = &job.plan().personal else { return Ok(shared.to_vec()) };
    let bytes = stored.and_then(|stored| stored.client_state.as_deref());
    let bytes = bytes.ok_or(AgencyModelError::TensorsMissing)?;
    let client_state = ClientState::decode(bytes, personal.personalised().total());
    let merged = client_state.and_then(|client_state| personal.join(shared, client_state.value()));
    merged.ok_or(AgencyModelError::TensorsDamaged)
}

fn describe_working_state(job: &Job, state: &ModelState) -> Option<String> {
    let (rounds, planned) = (state.completed, job.plan().rounds);
    let gate = match job.spec().fairness.as_ref().map(|_| job.fairness(state)) {
        None => None,
        Some(Some(checked)) if checked.verdict == Verdict::Pass => None,
        Some(Some(_)) => Some("did not pass its job's fairness gate"),
        Some(None) => Some("has not been checked against its job's fairness gate"),
    };
    let gate = gate.map(|gate| format!("a model that {gate}, and must not be passed on"));
    if job.plan().next(state).is_none() {
        return gate;
    }
    let gate = gate.map(|gate| format!("; it is {gate}")).unwrap_or_default();
    Some(format!("the working state after round {rounds} of {planned}, not the final model{gate}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::groups::{Table, federation, job, states};

    #[test]
    fn only_a_final_state_that_passed_its_gate_has_no_warning() {
        let warnings_for = |table| {
            let federation = federation(&job(""), [table; 5]);
            let states = states(&federation);
            [&states[1], states.last().unwrap()]
                .map(|state| describe_working_state(&federation.job, state).unwrap_or_default())
        };
        // The feature is independent of sex in the first table, whose model passes the gate, and correlated with sex in
        // the second.
        let ([early, fair], [_, unfair]) =
            (warnings_for(Table::Independent), warnings_for(Table::Correlated));
        assert!(
            early.contains("not the final model") && early.contains("not been checked"),
            "{early}"
        );
        assert_eq!(fair, "");
        assert!(unfair.contains("did not pass its job's fairness gate"), "{unfair}");
    }
}
