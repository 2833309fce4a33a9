//! Calls the methods of a strategy, and converts between their floating-point arrays and a round's integers.
//!
//! Agencies send the old minus the new parameters, which has the sign of a gradient. A strategy sees *updates* of the
//! opposite sign, which are added to a model.

use std::collections::BTreeMap;

use tributary_job::{Normalisation, OperationPlan};
use tributary_training::local::Source;

use crate::error::SimulationError;
use crate::python::link::{Call, Link, Records};

/// Each `round` is a training round, counted from 1.
impl Link {
    /// Returns the parameters that an agency's copy of the strategy trains from `parameters` on that agency's records, followed
    /// by the changes of the `shared_values`.
    pub fn train(
        &self,
        (round, agency): (u32, usize),
        (parameters, normalisation): (&[f32], &Normalisation),
        records: Source<'_>,
        shared_values: usize,
    ) -> Result<Vec<f32>, SimulationError> {
        let Records { counts, numbers } = Records::new(&[records], normalisation);
        let call = Call::Train { round, agency, records: counts };
        Ok(self.call(&call, &[parameters, &numbers], parameters.len() + shared_values)?.1)
    }

    /// Returns the scores that an agency's copy of the strategy gives the agency's final model on some test records.
    pub fn evaluate(
        &self,
        (round, agency): (u32, usize),
        (parameters, normalisation): (&[f32], &Normalisation),
        records: Source<'_>,
    ) -> Result<BTreeMap<String, f64>, SimulationError> {
        let Records { counts, numbers } = Records::new(&[records], normalisation);
        let call = Call::Evaluate { round, agency, records: counts };
        Ok(self.call(&call, &[parameters, &numbers], 0)?.0.scores)
    }

    /// Returns the sum whose mean is the strategy's aggregate of the agencies' unweighted `vectors`. `counts` are their
    /// agencies' numbers of records.
    pub fn aggregate(
        &self,
        (round, operation): (u32, &OperationPlan),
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
            self.call(&Call::Aggregate { round, counts }, &arrays, operation.value_count())?;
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
        round: u32,
        parameters: &[f32],
        mut gradient: Vec<f32>,
    ) -> Result<Vec<f32>, SimulationError> {
        gradient.iter_mut().for_each(|value| *value = -*value);
        Ok(self.call(&Call::ServerStep { round }, &[parameters, &gradient], parameters.len())?.1)
    }

    /// Passes on the shared values' part of a round's mean gradient.
    pub fn share(&self, gradient: &[f32]) -> Result<(), SimulationError> {
        let changes = Vec::from_iter(gradient.iter().map(|value| -value));
        self.call(&Call::Share, &[&changes], 0).map(drop)
    }
}
