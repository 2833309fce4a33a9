//! Checks whether a model needs a label. The check uses the model families, which import the module `spec::data`, so
//! placing the check in that module would create a cycle.

use crate::spec::data::{DataSpec, NO_LABEL};
use crate::spec::{ModelSpec, SpecError};

impl DataSpec {
    /// Checks that a job on an unlabelled table has a model that predicts features instead of a label, such as an
    /// autoencoder.
    pub(crate) fn check_label_for(&self, model: &ModelSpec) -> Result<(), SpecError> {
        if !self.targets_are_features() || model.family().targets_are_features() {
            return Ok(());
        }
        let problem = match model.family().custom_network() {
            Some(_) => format!("{NO_LABEL}; to predict numeric features, set `model.target`"),
            None => NO_LABEL.to_owned(),
        };
        Err(SpecError::new("data.label", problem))
    }
}
