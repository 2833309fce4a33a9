//! The statistics round, which computes the count, sum and sum of squares of each feature that is to be standardised.
//! For tree models, it counts records by column, range of values and outcome (label) instead. With a row account,
//! it also counts the rows that are used, left out or changed, and the labels of each target.

use tributary_dp::Unit;
use tributary_dp::sum::BoundedSum;
use tributary_job::plan::row_counts::RowCountPlan;
use tributary_training::SelectedUnits;

use super::gradients::chunk_units;
use super::{Contribution, ContributionError, LocalSum, RoundInput};

pub(super) struct Statistics;

impl Contribution for Statistics {
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let (operation, sampled) = (input.operation, input.sample()?);
        let sum = match &operation.row_counts {
            None => statistics(input, &sampled, operation.clip_norm())?,
            Some(plan) if plan.statistics_len == 0 => count_rows(input, &sampled, plan)?,
            Some(plan) => {
                let statistics = statistics(input, &sampled, plan.statistics_norm)?;
                statistics.followed_by(&count_rows(input, &sampled, plan)?)
            }
        };
        Ok(sum.into())
    }
}

/// Sums the statistics of the sampled units that are not held out, each clipped to `clip_norm`.
fn statistics(
    input: &mut RoundInput<'_>,
    sampled: &[u32],
    clip_norm: f64,
) -> Result<BoundedSum, ContributionError> {
    let sampled: Vec<u32> =
        sampled.iter().copied().filter(|unit| !input.is_held_out(*unit)).collect();
    let RoundInput { operation, data, persons, unit_count: units, .. } = *input;
    let mut selected = SelectedUnits::default();
    let chunks = if input.trainer.supports_table_sums() {
        chunk_units(persons, &sampled)
    } else {
        Vec::new()
    };
    chunks.iter().for_each(|chunk| selected.append(&chunk.rows, chunk.lengths.as_deref()));
    if let Some(counts) = input.trainer.table_counts(data, &selected, clip_norm)? {
        return Ok(BoundedSum::trust_tree_counts(counts, clip_norm));
    }
    let sum = data.sum_moments(&sampled, persons.is_some(), clip_norm);
    Ok(if operation.unit == Unit::Silo { sum.into_agency_mean(units) } else { sum })
}

/// Returns the weighted counts of rows. They cover the same sample as the statistics, so that both are one subsampled
/// mechanism. Units whose rows were all left out are sampled at the same rate.
fn count_rows(
    input: &mut RoundInput<'_>,
    sampled: &[u32],
    plan: &RowCountPlan,
) -> Result<BoundedSum, ContributionError> {
    let RoundInput { operation, data, unit_count, .. } = *input;
    let counts = if plan.counts_units {
        let rate = operation.sampling_rate();
        let others = tributary_dp::poisson_sample(data.units_without_records(), rate, input.rng)?;
        data.count_units(&plan.outcomes, sampled, &others)
    } else {
        BoundedSum::unbounded(data.count_rows(&plan.outcomes, unit_count))
    };
    let mut sum = counts.scaled(plan.account_weight);
    if let Some(weight) = plan.size_weight {
        sum = sum.followed_by(&data.count_person_sizes(sampled).scaled(weight));
    }
    if plan.targets > 0 {
        let labels = data.count_labels(sampled, input.persons.is_some());
        sum = sum.followed_by(&labels.scaled(plan.target_weight()));
    }
    Ok(sum)
}
