//! The model of the job in `[compared_with]`. Every party verifies that job's manifest, certificate and state as it does a
//! predecessor's, and puts the model into the new job's first state. This module does no I/O.

use super::{
    Predecessor, StartError, StartModel, check_continuation, comparable_model, verify_certificate,
};
use crate::job::Job;
use crate::manifest::{JobHash, Manifest};
use crate::spec::{ComparedSpec, JobSpec, ModelSpec};

/// Returns the section with which a job that evaluates the model `own` also scores `other`, the model of the job with the
/// hash `job`. Returns `None` if that would need a second base model or a second trainer program.
#[must_use]
pub fn describe_compared(job: &str, other: &ModelSpec, own: &ModelSpec) -> Option<ComparedSpec> {
    let network = |model: &ModelSpec| {
        let mut model = model.clone();
        // Training has replaced the starting values. Only frozen tensors are still read from the file.
        if !model.carries_base() {
            model.set_tensor_file(None);
        }
        comparable_model(&model, model.tunes_language_model())
    };
    let model = other.is_self_contained().then(|| other.clone());
    (model.is_some() || network(other) == network(own)).then(|| ComparedSpec {
        job: job.to_owned(),
        state_hash: None,
        model,
    })
}

/// Names the state of the job `compared` that this certificate certifies, so that nodes accept no other.
///
/// # Errors
/// If no quorum of that job's roster has signed the certificate.
pub fn pin_compared(
    section: &mut ComparedSpec,
    compared: &Job,
    certificate: &[u8],
) -> Result<(), StartError> {
    section.state_hash = Some(verify_certificate(compared, certificate)?.state_hash.to_string());
    Ok(())
}

/// Returns the job that would evaluate only the model of `compared`, on this job's records. Whatever forbids that job
/// forbids this one too.
///
/// # Errors
/// If `[compared_with]` does not describe that job's model.
pub fn for_compared_model(spec: &JobSpec, compared: &Job) -> Result<JobSpec, StartError> {
    let (hash, model) = (compared.hash().to_string(), &compared.spec().model);
    let expected = describe_compared(&hash, model, &spec.model);
    let stated = spec.compared_with.clone().map(|own| ComparedSpec { state_hash: None, ..own });
    if expected.is_none() || expected != stated {
        return Err(StartError(format!(
            "[compared_with] does not describe the model of job {hash}"
        )));
    }
    Ok(JobSpec { model: model.clone(), from_job: Some(hash), compared_with: None, ..spec.clone() })
}

impl Predecessor {
    /// Verifies the canonical manifest and state certificate of the job that `new` names in `[compared_with]`.
    ///
    /// # Errors
    /// If they belong to another job, no quorum of that job's roster has signed the certificate, or that job's model cannot
    /// be evaluated on the new job's records.
    pub fn verify_compared(
        new: &Manifest,
        manifest: &[u8],
        certificate: &[u8],
    ) -> Result<Self, StartError> {
        let named = new.spec.compared_with.as_ref().map(|compared| compared.job.as_str());
        if named != Some(JobHash::from_canonical(manifest).to_string().as_str()) {
            let problem = "the supplied manifest is not that of the job in [compared_with]";
            return Err(StartError(problem.to_owned()));
        }
        let text = std::str::from_utf8(manifest).map_err(|e| StartError(e.to_string()))?;
        let job = Job::from_canonical(text)?;
        check_continuation(job.manifest(), &for_compared_model(&new.spec, &job)?)?;
        let state = verify_certificate(&job, certificate)?.state_hash;
        let pinned = new.spec.compared_with.as_ref().and_then(|own| own.state_hash.as_ref());
        if pinned != Some(&state.to_string()) {
            let problem = "the certificate is not for the state that [compared_with] names";
            return Err(StartError(problem.to_owned()));
        }
        Ok(Self { job, state, rounds: None, continuation: None })
    }
}

impl StartModel {
    /// Adds the model of the job in `[compared_with]`.
    #[must_use]
    pub fn compared_with(self, other: &Self) -> Self {
        Self { compared: other.values().collect(), ..self }
    }
}
