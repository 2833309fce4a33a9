//! The mean prediction of a network with its own loss, if that prediction is in the units of its targets.

use tributary_federation::tables::data::all_rows;
use tributary_job::JobSpec;
use tributary_job::evaluation::{Mean, NetworkScoring};
use tributary_training::TrainerError;
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::trainer::NetworkValues;

use super::{Comparer, Estimator, Pair, average};

/// The number of records on which the loss is probed.
const PROBED_RECORDS: usize = 8;

/// Returns the mean prediction beside the mean of each target column, or nothing unless the network is a regression. No
/// mean is marked as biased, because a loss may aim at a median or another quantile.
///
/// # Errors
/// If the trainer fails.
pub fn measure_means(
    job: &JobSpec,
    scoring: &NetworkScoring<'_>,
    network: &mut AppliedNetwork<'_>,
) -> Result<Vec<Mean>, TrainerError> {
    let Some(shape) =
        job.model.family().custom_network().and_then(|graph| graph.prediction_shape())
    else {
        return Ok(Vec::new());
    };
    let (data, norm, outputs) =
        (network.data, network.normalisation, shape.iter().product::<usize>());
    // The prediction stands for the first targets. Later ones may be masks or weights.
    let (mut columns, mut first, mut end) = (Vec::new(), 0, 0);
    for (feature, is_target) in job.data.features.iter().zip(job.target_feature_mask()) {
        if !is_target {
            first += feature.width();
        } else if end < outputs {
            columns.push((feature, end..end + feature.width(), Vec::<Pair>::new()));
            end += feature.width();
        }
    }
    let read_targets = |row: u32| {
        let mut values = Vec::new();
        data.features(&[row], norm, &mut values);
        values[first..first + end].to_vec()
    };
    let has_own_units = end == outputs && columns.iter().all(|(feature, ..)| feature.is_array());
    if !has_own_units || !is_regression(scoring, network, &read_targets)? {
        return Ok(Vec::new());
    }
    for rows in all_rows(data).chunks(data.rows_per_call()) {
        let predictions = network.values(rows, data.input_width(), NetworkValues::Outputs)?;
        for (row, predicted) in rows.iter().zip(predictions.chunks_exact(outputs)) {
            let targets = read_targets(*row);
            for (_, range, records) in &mut columns {
                let known = range.clone().filter(|at| (predicted[*at] - targets[*at]).is_finite());
                let pairs: Vec<Pair> =
                    known.map(|at| (predicted[at].into(), targets[at].into())).collect();
                if !pairs.is_empty() {
                    records.push((average(&pairs, |pair| pair.0), average(&pairs, |pair| pair.1)));
                }
            }
        }
    }
    let persons = data.persons().map_or(data.len(), |persons| persons.len());
    let records_per_person = data.len() as f64 / persons.max(1) as f64;
    let comparer = Comparer { estimator: Estimator::Continuous, records_per_person };
    columns.retain(|(.., records)| !records.is_empty());
    let means = columns.iter().map(|(feature, _, records)| Mean {
        outcome: feature.name().to_owned(),
        overall: comparer.compare(records),
        is_biased: false,
    });
    Ok(means.collect())
}

/// Whether the loss is least where the prediction equals the targets. It is not if the network outputs logits or logarithms.
fn is_regression(
    scoring: &NetworkScoring<'_>,
    network: &mut AppliedNetwork<'_>,
    read_targets: &dyn Fn(u32) -> Vec<f32>,
) -> Result<bool, TrainerError> {
    let (rows, width) = (all_rows(network.data), network.data.input_width());
    let records = rows.into_iter().map(|row| (row, read_targets(row)));
    let known = records.filter(|(_, targets)| targets.iter().any(|value| !value.is_nan()));
    let mut has_minimum = false;
    for (row, targets) in known.take(PROBED_RECORDS) {
        let mut loss_at = |shift: f32| -> Result<f32, TrainerError> {
            let shifted = |value: &f32| {
                if value.is_nan() { 0.0 } else { value + shift * (1.0 + value.abs()) }
            };
            let constants = scoring.candidates(&Vec::from_iter(targets.iter().map(shifted)));
            let scores = network.values(&[row], width, NetworkValues::Scores(&constants))?;
            Ok(scores.last().copied().unwrap_or(f32::NAN))
        };
        let (exact, nearby) = (loss_at(0.0)?, loss_at(-0.05)?.min(loss_at(0.05)?));
        if nearby < exact {
            return Ok(false);
        }
        has_minimum |= exact < nearby;
    }
    Ok(has_minimum)
}
