//! The statistics round, which computes the count, sum and sum of squares of each feature that is to be standardised.
//! For tree models, it counts records by column, range of values and outcome (label) instead.

use tributary_dp::Unit;
use tributary_job::{OperationPlan, Plan};
use tributary_training::SelectedUnits;

use super::gradients::chunk_units;
use super::{Contribution, ContributionError, LocalSum, RoundInput, mean};

pub(super) struct Statistics;

impl Contribution for Statistics {
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let mut sampled = input.sample()?;
        sampled.retain(|unit| !input.is_held_out(*unit));
        let RoundInput { operation, data, persons, unit_count: units, .. } = *input;
        let mut selected = SelectedUnits::default();
        let chunks = if input.trainer.supports_table_sums() {
            chunk_units(persons, &sampled)
        } else {
            Vec::new()
        };
        chunks.iter().for_each(|chunk| selected.append(&chunk.rows, chunk.lengths.as_deref()));
        let counts = input.trainer.table_counts(data, &selected, operation.clip_norm());
        if let Some(values) = counts? {
            return Ok(LocalSum { values, ..LocalSum::default() });
        }
        let values = match persons {
            // The privacy unit is the whole agency, so it contributes a mean, whose norm does not grow with its record
            // count.
            None if operation.unit == Unit::Silo => {
                mean(data.statistics_contribution(&sampled), units)
            }
            None => data.statistics_contribution(&sampled),
            Some(_) => data.statistics_contribution_of_persons(&sampled, operation.clip_norm())?,
        };
        Ok(LocalSum { values, ..LocalSum::default() })
    }

    fn describe_disclosure(&self, plan: &Plan, operation: &OperationPlan) -> String {
        let content = if plan.grows_trees() {
            "counts of records by column, range of values and outcome"
        } else {
            "the means and variances of the numeric columns"
        };
        format!(
            "one masked vector of {} numbers for {content} (up to {} attempts)",
            operation.vector_len, operation.attempts
        )
    }
}
