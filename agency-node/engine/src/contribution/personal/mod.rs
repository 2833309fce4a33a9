//! Personalised tensors (`training.personal`). The agency trains the full model, but only the shared part enters the
//! vector that the agency sends. This module does only the arithmetic; the `client_state` module decides whether a
//! round's update of the personalised tensors is kept or discarded.

use std::borrow::Cow;

use tributary_job::{ModelState, OperationPlan};

use super::ContributionError;

/// Merges the shared parameters with the agency's personalised ones.
pub(crate) fn merge_parameters<'a>(
    operation: &OperationPlan,
    state: &'a ModelState,
    personal_parameters: Option<&[f32]>,
) -> Result<Cow<'a, [f32]>, ContributionError> {
    let Some(personal) = &operation.personal else { return Ok((&state.parameters).into()) };
    let merged = personal_parameters
        .and_then(|personal_parameters| personal.join(&state.parameters, personal_parameters));
    merged.map(Cow::Owned).ok_or(ContributionError::MissingPersonalTensors)
}

/// Splits trained parameters into the shared part and the personalised part, if there is one.
pub(super) fn split_parameters(
    operation: &OperationPlan,
    trained: Vec<f32>,
) -> Result<(Vec<f32>, Option<Vec<f32>>), ContributionError> {
    let Some(personal) = &operation.personal else { return Ok((trained, None)) };
    let parts = personal.split(&trained);
    let (shared, personal_parameters) = parts.ok_or(ContributionError::ModelLength)?;
    Ok((shared, Some(personal_parameters)))
}

#[cfg(test)]
mod tests;
