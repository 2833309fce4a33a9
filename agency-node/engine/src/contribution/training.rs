//! The contribution to a training round: the sum of the sampled records' clipped gradients, or the model update from
//! local training.

use rand_core::RngCore as _;
use tributary_dp::sum::BoundedSum;
use tributary_job::Measurement;
use tributary_job::calibration::TAIL_LEN;
use tributary_job::spec::LocalSpec;
use tributary_job::vectors::subtract;
use tributary_training::TrainerError;
use tributary_training::local::{LocalTraining, Source, Trained, train_skipping};
use tributary_training::positions::Positions;

use super::gradients::{draw_chunks, sum_chunks};
use super::padding::{ComputedRows, place_sample};
use super::repair::Repair;
use super::{
    Contribution, ContributionError, LocalSum, RoundInput, calibration, personal, scaffold,
};

pub(super) struct Training;

impl Contribution for Training {
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let RoundInput { operation, job, data, persons, unit_count: units, state, .. } = *input;
        // The key is drawn first, so that an audit's neighbouring tables get the same one from the same seed.
        let needs_positions = operation.local.is_none() && input.trainer.uses_positions();
        let positions = needs_positions.then(|| Positions::new(&mut *input.rng));
        let sample: Vec<u32> = match (&operation.local, operation.release()) {
            // Local training with differential privacy has the agency as its privacy unit, so the agency does not
            // sample, and trains on all records that are not held out.
            (Some(_), Some(_)) => input.retain_release_subset((0..units as u32).collect()),
            _ => input.sample()?,
        };
        let mut result = match &operation.local {
            Some(local) => local_update(input, local, &sample),
            None => {
                let sample = thin_sample(input, &sample)?;
                let mut chunks = draw_chunks(data, persons, &sample, input.rng);
                if let Some(repair) = job.and_then(|(job, _)| Repair::from_spec(job.spec())) {
                    let mut keeps = |row| repair.keeps(data, row, input.rng);
                    chunks.iter_mut().for_each(|chunk| chunk.retain(&mut keeps));
                }
                let measurement = job.and_then(|(job, _)| {
                    Some((job, job.plan().measurement(input.round, input.state)?))
                });
                let sampled = chunks.iter().flat_map(|chunk| &chunk.rows);
                let mut rows = ComputedRows::count(sampled, input.cached_rows);
                match measurement {
                    Some((job, Measurement::Scores(scores))) => {
                        calibration::sum(input, (job, scores), &sample, (&chunks, rows))
                    }
                    // Embeddings stay in the trainer, which sums them as the gradients of a model of zeros.
                    Some((_, Measurement::Embeddings(_))) | None => {
                        let place =
                            |positions| place_sample(input, positions, &mut chunks, &mut rows);
                        let placement = positions.map(place);
                        let mut sum =
                            sum_chunks(operation, data, input.trainer, state, chunks, placement)?;
                        if job.is_some_and(|(job, _)| job.plan().measures_tails()) {
                            sum.sum = sum.sum.padded_to(TAIL_LEN);
                        }
                        Ok(LocalSum { rows, ..sum })
                    }
                }
            }
        }?;
        if let Some(recount) = &operation.recount {
            let clip_norm = operation.clip_norm_at(state);
            if recount.targets > 0 {
                let labelled = data.count_labelled_units(&sample, persons.is_some());
                result.sum =
                    result.sum.followed_by(&labelled.scaled(recount.label_weight() * clip_norm));
            }
            result.sum = result
                .sum
                .followed_by(&BoundedSum::count(&sample).scaled(recount.weight * clip_norm));
        }
        Ok(result)
    }
}

/// Keeps each sampled unit independently, with the agency's public weight as its probability.
///
/// The draws depend on no record. Given their outcome, a sampled unit adds its clipped gradient or zero, which are both
/// within the sensitivity, so the accounting holds unchanged. A weight of 1 consumes no randomness.
fn thin_sample(input: &mut RoundInput<'_>, sample: &[u32]) -> Result<Vec<u32>, ContributionError> {
    let declared = input.declared_records();
    let weight = input.job.map_or(1.0, |(job, _)| job.spec().training.gradient_weight(declared));
    let kept = tributary_dp::poisson_sample(sample.len(), weight, input.rng)?;
    Ok(kept.into_iter().map(|index| sample[index as usize]).collect())
}

/// Returns the update of the shared parameters from local training, clipped as one vector, and the new personalised
/// parameters. Records without a finite gradient are left out. If the model diverges, the update is exactly zero and the personalised parameters are unchanged.
fn local_update(
    input: &mut RoundInput<'_>,
    local: &LocalSpec,
    rows: &[u32],
) -> Result<LocalSum, ContributionError> {
    let RoundInput { operation, data, state, full_parameters, variates, round, .. } = *input;
    let clip_norm = operation.clip_norm_at(state);
    let mut settings = LocalTraining::from_spec(local, round, input.rng.next_u64());
    settings.steps = variates.map(|variates| variates.steps).or(settings.steps);
    let source = Source { dataset: data, rows };
    let shift = variates.map(scaffold::ControlVariates::shift).unwrap_or_default();
    let (norm, start) = (&state.normalisation, full_parameters);
    let trained = match input.custom_training {
        Some(train) => train(start, source).map(|parameters| Trained { parameters, skipped: 0 }),
        None => train_skipping(input.trainer, source, norm, start, &settings, &shift),
    };
    let Trained { parameters: mut trained_parameters, skipped } = match trained {
        Ok(trained) => trained,
        Err(TrainerError::NonFinite) => {
            let diverged = vec![f64::NAN; state.parameters.len()];
            let (sum, _) = BoundedSum::from_agency_update(diverged, clip_norm);
            return Ok(LocalSum { non_finite: 1, has_diverged: true, ..sum.into() });
        }
        Err(other) => return Err(other.into()),
    };
    // A strategy's further values follow its model, as their changes. One vector holds both, so one clip bounds both.
    let shared_changes = trained_parameters.split_off(start.len().min(trained_parameters.len()));
    let (trained_parameters, client_state) =
        personal::split_parameters(operation, trained_parameters)?;
    // The update is the old minus the new parameters, so it has the sign of a gradient.
    let mut values: Vec<f64> = match variates {
        Some(variates) if rows.is_empty() => variates.update_without_records(),
        _ => subtract(&state.parameters, &trained_parameters),
    };
    values.extend(shared_changes.iter().map(|change| -f64::from(*change)));
    let (sum, finite) = BoundedSum::from_agency_update(values, clip_norm);
    let weight = input.job.and_then(|(job, index)| {
        let records = job.manifest().roster.get(index)?.declared_records;
        Some(job.spec().training.update_weight(records, operation.max_records))
    });
    let sum = sum.scaled(weight.unwrap_or(1.0));
    let client_state =
        client_state.filter(|client_state| finite && client_state.iter().all(|v| v.is_finite()));
    let non_finite = skipped + usize::from(!finite);
    Ok(LocalSum { non_finite, has_diverged: !finite, client_state, ..sum.into() })
}

#[cfg(test)]
mod tests {
    use tributary_dp::SecretRng;

    use crate::fixtures::{Federation, JOB, job_without_noise};

    #[test]
    fn padding_bound_covers_nearly_every_sample() {
        let federation = Federation::new(JOB);
        let (spec, training) = (federation.job.spec(), federation.job.plan().main());
        assert!(training.sampling_rate() < 1.0);
        let mut rng = SecretRng::danger_deterministic([3; 32]);
        for declared_records in [100, 3000, 40_000] {
            let padded_rows = training.padded_rows(spec, declared_records as u64, declared_records);
            let mean = training.sampling_rate() * declared_records as f64;
            // The padding must not be excessive. This loose limit allows for the variation of the sample size and for
            // rounding up to whole microbatches.
            assert!(padded_rows as f64 <= 1.5 * mean + 600.0, "{declared_records}: {padded_rows}");
            for _ in 0..200 {
                let sampled = tributary_dp::poisson_sample(
                    declared_records,
                    training.sampling_rate(),
                    &mut rng,
                );
                assert!(sampled.unwrap().len() <= padded_rows);
            }
        }
        let noise_free = Federation::new(&job_without_noise());
        assert_eq!(noise_free.job.plan().main().padded_rows(noise_free.job.spec(), 3000, 3000), 0);
    }
}
