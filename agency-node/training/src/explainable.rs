//! Models whose logit is a weighted sum of known inputs, so that influence functions can estimate how training records
//! affect a prediction.

use tributary_job::family::Trees;
use tributary_job::spec::{DataSpec, ModelSpec};

use crate::batch::Rows;
use crate::built_in::{LastLayer, last_layer};
use crate::numerics::mlp::MlpShape;
use crate::trainer::TrainerError;
use crate::trees::last_splits;

/// The structure of a model with a linear last layer, without its parameters.
#[derive(Debug, Clone)]
pub enum ExplainableModel<'a> {
    /// A fully connected network, for which influence is computed over the last layer's parameters only.
    Network(MlpShape),
    /// Boosted trees, approximated by a linear model over indicators of the branch that a record takes at each of the
    /// most recent splits.
    Trees(&'a Trees, &'a DataSpec),
}

impl<'a> ExplainableModel<'a> {
    /// Describes a job's model, whose family must have a [last layer](tributary_job::family::Family::last_layer).
    #[must_use]
    pub fn new(model: &'a ModelSpec, data: &'a DataSpec) -> Self {
        match model.family().forest() {
            Some(trees) => Self::Trees(trees, data),
            None => Self::Network(MlpShape::new(model, data.input_width(), data.output_width())),
        }
    }

    /// Returns the last layer's inputs and the model's prediction for each row.
    ///
    /// # Errors
    /// Parameters or features of the wrong length, too many records, or a model with several logits.
    pub fn compute_last_layer(
        &self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<LastLayer, TrainerError> {
        match self {
            Self::Network(shape) => last_layer(shape, parameters, features),
            Self::Trees(trees, data) => last_splits((trees, data), parameters, features),
        }
    }
}
