//! The policy for the transformers trainer. That trainer runs far more third-party code on records than the others do,
//! so a policy must allow it explicitly and list each model type that it may load.

use tributary_job::Job;
use tributary_job::family::transformers::NAME;
use tributary_job::spec::ModelSpec;
use tributary_wire::session::RefusalCode;

use super::{Policy, PolicyError, Refusal};

impl Policy {
    /// The model types that the transformers trainer may load; none unless the policy allows that trainer.
    pub fn allowed_model_types(&self) -> &[String] {
        if self.allows_transformers() { &self.transformers_model_types } else { &[] }
    }

    fn allows_transformers(&self) -> bool {
        self.model_families.iter().any(|family| family == NAME)
    }

    /// Rejects a policy that allows the transformers trainer but lists no model type.
    pub(super) fn check_model_types(&self) -> Result<(), PolicyError> {
        if self.allows_transformers() && self.transformers_model_types.is_empty() {
            return Err(PolicyError::NoModelTypes);
        }
        Ok(())
    }

    /// Refuses a transformers job whose model type the policy does not allow.
    pub(super) fn check_model_type(&self, job: &Job) -> Result<(), Refusal> {
        let ModelSpec::Transformers(model) = &job.spec().model else { return Ok(()) };
        let model_type = &model.resolved.architecture.model_type;
        if self.allowed_model_types().contains(model_type) {
            return Ok(());
        }
        let text = format!("model type {model_type} is not in transformers_model_types");
        Err(Refusal::new(RefusalCode::PolicyOperation, text))
    }
}
