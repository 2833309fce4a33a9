//! Calls the three methods of a strategy, and converts between their floating-point arrays and a round's integers.
//!
//! Agencies send the old minus the new parameters, which has the sign of a gradient. A strategy sees *updates* of the
//! opposite sign, which are added to a model.

use tributary_job::{Normalisation, OperationPlan};
use tributary_training::local::Source;

use super::link::{Call, Link};
use crate::error::SimulationError;

impl Link {
    /// Returns the parameters that an agency's copy of the strategy trains from `parameters` on that agency's records.
    pub fn train(
        &self,
        agency: usize,
        (parameters, normalisation): (&[f32], &Normalisation),
        Source { dataset, rows }: Source<'_>,
    ) -> Result<Vec<f32>, SimulationError> {
        let (mut inputs, mut labels) = (Vec::new(), Vec::new());
        dataset.features(rows, normalisation, &mut inputs);
        if dataset.has_labels() {
            dataset.append_training_targets(rows, normalisation, &mut labels);
        }
        let call = Call::Train { agency, records: rows.len() };
        Ok(self.call(&call, &[parameters, &inputs, &labels], parameters.len())?.1)
    }

    /// Returns the sum whose mean is the strategy's aggregate of the agencies' unweighted `vectors`. `counts` are their
    /// agencies' numbers of records.
    pub fn aggregate(
        &self,
        operation: &OperationPlan,
        vectors: Vec<Vec<i64>>,
        counts: &[u64],
    ) -> Result<Vec<i64>, SimulationError> {
        let scale = -operation.scale();
        let to_update = |vector: Vec<i64>| -> Vec<f32> {
            vector.iter().map(|value| (*value as f64 / scale) as f32).collect()
        };
        let updates: Vec<Vec<f32>> = vectors.into_iter().map(to_update).collect();
        let arrays: Vec<&[f32]> = updates.iter().map(Vec::as_slice).collect();
        let (_, update) =
            self.call(&Call::Aggregate { counts }, &arrays, operation.value_count())?;
        // The margin allows for the rounding to `f32` of a vector that an attacker has pushed to the clamp.
        let limit = operation.clamp() as f64;
        if !update.iter().all(|value| (f64::from(*value) * scale).abs() <= limit * (1.0 + 1e-6)) {
            return Err(SimulationError::Federation(format!(
                "the strategy's `aggregate` returned a number that is NaN or beyond ±{}, the clip norm, which is the range \
                 of an update",
                operation.clip_norm()
            )));
        }
        let to_sum = |value: &f32| {
            ((f64::from(*value) * scale).clamp(-limit, limit) * counts.len() as f64).round() as i64
        };
        Ok(update.iter().map(to_sum).collect())
    }

    /// Returns the parameters after the strategy's server step, for a round's mean gradient.
    pub fn take_server_step(
        &self,
        parameters: &[f32],
        mut gradient: Vec<f32>,
    ) -> Result<Vec<f32>, SimulationError> {
        gradient.iter_mut().for_each(|value| *value = -*value);
        Ok(self.call(&Call::ServerStep, &[parameters, &gradient], parameters.len())?.1)
    }
}
