//! The attribution round, which estimates the influence of this agency's records on the fairness gap: the difference in
//! mean predicted probability between two groups. It uses the result of the preceding direction round, which measures
//! how that gap depends on the training data.

use tributary_data::Dataset;
use tributary_dp::sum::BoundedSum;
use tributary_job::fairness::Scores;
use tributary_job::{Job, ModelState, Operation};
use tributary_training::Rows;
use tributary_training::batch::SUM_GROUP_ROWS;

use super::repair::{Repair, is_positive};
use super::{
    Contribution, ContributionError, LocalSum, RoundInput, attribution_model, group_sums,
    unit_grouping,
};

pub(super) struct Attribution;

impl Contribution for Attribution {
    /// Sums the influence scores of the training records into the vector coordinates that are assigned to this agency.
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let (job, roster_index) = input.job()?;
        let scores =
            Scores::from_job(job, input.state).ok_or(ContributionError::MissingGapDirection)?;
        let (model, released_parameters) =
            (attribution_model(job.spec()), input.state.released_parameters());
        let length = Scores::coordinates(1);
        let own = group_sums::sum_units(
            input,
            length,
            |_, features| model.compute_last_layer(released_parameters, features),
            |record, out| {
                let group_sums::PredictedRecord { groups, label, ref inputs, probability, is_kept } =
                    *record;
                if is_kept {
                    scores.add(0, groups, label, inputs, probability, out);
                }
            },
        )?;
        let placed = BoundedSum::zeros(roster_index * length).followed_by(&own.sum);
        Ok(placed.padded_to(input.operation.vector_len as usize).into())
    }
}

/// One record's influence on the fairness gap.
pub struct RecordInfluence {
    /// The record's row index.
    pub row: u32,
    /// The record's influence score; see [`Scores::score`].
    pub score: f64,
    /// The record's weight: the probability that the subsampling of `[repair]` keeps the record (1 without repair),
    /// divided by the number of rows in the record's privacy unit.
    pub weight: f64,
}

/// Scores each training record of a table. The scores have no noise, so they must stay at the agency that owns the
/// table.
///
/// # Errors
/// Fails if the job has had no direction round, or the table does not match the job.
pub fn score_records(
    job: &Job,
    state: &ModelState,
    data: &Dataset,
) -> Result<Vec<RecordInfluence>, ContributionError> {
    let scores = Scores::from_job(job, state).ok_or(ContributionError::MissingGapDirection)?;
    let operation_plan = job
        .plan()
        .for_operation(Operation::Attribution)
        .ok_or(ContributionError::MissingGapDirection)?;
    let (spec, holdout) = (job.spec(), operation_plan.holdout);
    let (model, repair) = (attribution_model(spec), Repair::from_spec(spec));
    let is_trained_on = |row: &u32| !data.is_held_out(*row, holdout);
    let training_sample: Vec<u32> = (0..data.len() as u32).filter(is_trained_on).collect();
    let mut unit_weights = vec![1.0; data.len()];
    if let Some(units) = unit_grouping(operation_plan, data)? {
        for rows in (0..units.len() as u32).map(|unit| units.rows_of(unit)) {
            for row in rows {
                unit_weights[*row as usize] = 1.0 / rows.len() as f64;
            }
        }
    }
    let (mut influences, mut features) = (Vec::with_capacity(training_sample.len()), Vec::new());
    for rows in training_sample.chunks(SUM_GROUP_ROWS) {
        data.features(rows, &state.normalisation, &mut features);
        let features = Rows::new(&features, data.input_width())?;
        let last_layer = model.compute_last_layer(state.released_parameters(), features)?;
        for (i, (row, probability)) in rows.iter().zip(&last_layer.probabilities).enumerate() {
            let score = scores.score(
                last_layer.inputs_of(i),
                f64::from(*probability),
                is_positive(data, *row),
            );
            let unit_weight = unit_weights[*row as usize];
            let weight =
                unit_weight * repair.map_or(1.0, |repair| repair.keep_probability(data, *row));
            influences.push(RecordInfluence { row: *row, score, weight });
        }
    }
    Ok(influences)
}
