//! The agency's side of SCAFFOLD (Karimireddy et al. 2020, "SCAFFOLD: Stochastic controlled averaging for federated
//! learning", Algorithm 1, option II): the correction of local steps and the update of the control variate. This module
//! does only the arithmetic; `client_state` decides whether a round takes effect.

use tributary_job::{ModelState, OperationPlan};

use super::ContributionError;

/// The control variates that a round starts from, and its steps.
pub(super) struct ControlVariates<'a> {
    /// The shared control variate c, from the state.
    shared: &'a [f32],
    /// The agency's control variate c_i.
    own: &'a [f32],
    /// The number of local steps K.
    pub(super) steps: u32,
    /// K times the agencies' learning rate.
    distance: f64,
}

impl<'a> ControlVariates<'a> {
    /// Returns the control variates of a zero-based training round, or `None` if the plan does not use SCAFFOLD.
    pub(super) fn for_round(
        operation: &OperationPlan,
        round: u32,
        state: &'a ModelState,
        own: Option<&'a [f32]>,
    ) -> Result<Option<Self>, ContributionError> {
        let Some((steps, distance)) = operation.local_steps.zip(operation.local_distance(round))
        else {
            return Ok(None);
        };
        match (state.control.as_deref(), own) {
            (Some(shared), Some(own))
                if shared.len() == state.parameters.len() && own.len() == shared.len() =>
            {
                Ok(Some(Self { shared, own, steps, distance }))
            }
            _ => Err(ContributionError::MissingControlVariates),
        }
    }

    /// Returns the correction `c - c_i` that is added to each step's mean gradient (line 10).
    pub(super) fn shift(&self) -> Vec<f64> {
        let pairs = self.shared.iter().zip(self.own);
        pairs.map(|(c, own)| f64::from(*c) - f64::from(*own)).collect()
    }

    /// The change `x - y` of an agency without a record to learn from: its gradient is zero, its steps
    /// are the correction alone.
    pub(super) fn update_without_records(&self) -> Vec<f64> {
        self.shift().iter().map(|shift| self.distance * shift).collect()
    }

    /// Returns the c_i that applies once the vector is in a certified sum: `c_i + (x - y) / (K eta) - c` (line 12,
    /// option II). It uses the quantised `x - y`, so that rounding and clipping keep the mean of all c_i equal to c.
    pub(super) fn updated_variate(&self, change: &[i64], scale: f64) -> Vec<f32> {
        let divisor = scale * self.distance;
        let update = |((c, own), quantised_change): ((&f32, &f32), &i64)| {
            (f64::from(*own) - f64::from(*c) + *quantised_change as f64 / divisor) as f32
        };
        self.shared.iter().zip(self.own).zip(change).map(update).collect()
    }
}

#[cfg(test)]
mod tests;
