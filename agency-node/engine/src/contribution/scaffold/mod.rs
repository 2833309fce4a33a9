//! The agency's side of SCAFFOLD (Karimireddy et al. 2020, "SCAFFOLD: Stochastic controlled averaging for federated
//! learning", Algorithm 1, option II): the correction of local steps and the update of the control variate. This module
//! does only the arithmetic; the `client_state` module decides whether a round's update of the agency's control variate
//! takes effect. As in the paper, `x` is the global model, `y` the locally trained model, and `eta` the local learning
//! rate.

use tributary_job::{ModelState, OperationPlan};

use super::ContributionError;

/// The control variates at the start of a round, with the number and size of its local steps.
pub(super) struct ControlVariates<'a> {
    /// The shared control variate c, from the model state.
    shared: &'a [f32],
    /// The agency's control variate c_i.
    client: &'a [f32],
    /// The number of local steps K.
    pub(super) steps: u32,
    /// `K eta`: the number of local steps times the local learning rate.
    total_step_size: f64,
}

impl<'a> ControlVariates<'a> {
    /// Returns the control variates of a zero-based training round, or `None` if the plan does not use SCAFFOLD.
    pub(super) fn for_round(
        operation: &OperationPlan,
        round: u32,
        state: &'a ModelState,
        client: Option<&'a [f32]>,
    ) -> Result<Option<Self>, ContributionError> {
        let Some((steps, total_step_size)) =
            operation.local_steps.zip(operation.total_local_step_size(round))
        else {
            return Ok(None);
        };
        match (state.control.as_deref(), client) {
            (Some(shared), Some(client))
                if shared.len() == state.parameters.len() && client.len() == shared.len() =>
            {
                Ok(Some(Self { shared, client, steps, total_step_size }))
            }
            _ => Err(ContributionError::MissingControlVariates),
        }
    }

    /// Returns the correction `c - c_i` that is added to each step's mean gradient (Algorithm 1, line 10).
    pub(super) fn shift(&self) -> Vec<f64> {
        let pairs = self.shared.iter().zip(self.client);
        pairs.map(|(c, client)| f64::from(*c) - f64::from(*client)).collect()
    }

    /// Returns the update `x - y` of an agency without training records. Its gradient is zero, so each step applies
    /// only the correction.
    pub(super) fn update_without_records(&self) -> Vec<f64> {
        self.shift().iter().map(|shift| self.total_step_size * shift).collect()
    }

    /// Returns the c_i that applies once the agency's contribution is in a certified sum: `c_i + (x - y) / (K eta) - c`
    /// (Algorithm 1, line 12, option II). It uses the quantised `x - y`, which is `change / scale`, so that the mean of
    /// all c_i stays equal to c despite rounding and clipping.
    pub(super) fn updated_variate(&self, change: &[i64], scale: f64) -> Vec<f32> {
        let divisor = scale * self.total_step_size;
        let update = |((c, client), quantised_change): ((&f32, &f32), &i64)| {
            (f64::from(*client) - f64::from(*c) + *quantised_change as f64 / divisor) as f32
        };
        self.shared.iter().zip(self.client).zip(change).map(update).collect()
    }
}

#[cfg(test)]
mod tests;
