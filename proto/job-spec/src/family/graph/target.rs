//! Regression and autoencoder targets, for custom networks that predict a record's features instead of a label.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::shapes::element_count;
use super::{Graph, InputKind, size};
use crate::data::{DataSpec, FeatureSpec};
use crate::validation::SpecError;

/// The values that a network is trained to predict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The network's own inputs: an autoencoder.
    Inputs,
    /// The features of `data.features` that follow those which the network's inputs consume: a regression with one or
    /// more outputs.
    Features,
}

impl Graph {
    /// Returns the number of feature values that the inputs consume, without any targets; `None` on overflow.
    pub fn input_len(&self) -> Option<u64> {
        let mut inputs = self.inputs.iter().filter(|input| !input.target);
        inputs.try_fold(0u64, |total, input| total.checked_add(size(&input.shape)?))
    }

    /// Checks that the target is numeric and that the output has the same number of elements.
    pub(super) fn check_target(
        &self,
        target: Target,
        data: &DataSpec,
        output_shape: &[u64],
    ) -> Result<(), SpecError> {
        let width = data.input_width() as u64;
        let target_len = match target {
            Target::Inputs => {
                self.check_inputs_are_numeric()?;
                width
            }
            Target::Features => {
                let input_len = self.input_len().unwrap_or(u64::MAX);
                check_no_category(data, input_len)?;
                width.saturating_sub(input_len)
            }
        };
        if element_count(output_shape) == Some(target_len) {
            return Ok(());
        }
        let problem = format!(
            "the last step has output shape {output_shape:?}, but the output must have one number per target \
             ({target_len} in total), in any shape"
        );
        Err(SpecError::new("model.steps", problem))
    }

    fn check_inputs_are_numeric(&self) -> Result<(), SpecError> {
        let index_input = self.inputs.iter().position(|input| input.kind == InputKind::Index);
        let Some(number) = index_input else { return Ok(()) };
        let problem = format!(
            "input {number} holds embedding indices, which cannot be a regression target: with `target = \"inputs\"` \
             use a one-hot numeric input instead, which reads a feature of the kind \"category\""
        );
        Err(SpecError::new("model.inputs", problem))
    }
}

/// Checks that the target features, which follow the first `input_len` values of a record's encoded feature vector,
/// include no categorical column.
fn check_no_category(data: &DataSpec, input_len: u64) -> Result<(), SpecError> {
    let mut end = 0u64;
    for feature in &data.features {
        end = end.saturating_add(feature.width() as u64);
        if let FeatureSpec::Category { column, .. } = feature
            && end > input_len
        {
            let problem = format!(
                "{column} is categorical, and cannot be a regression target: make it an input of the network, or \
                 the label of a separate job"
            );
            return Err(SpecError::new("data.features", problem));
        }
    }
    Ok(())
}
