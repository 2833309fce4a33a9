//! The training operation: a sum of clipped gradients or of local model updates.

use tributary_dp::{ReleaseParameters, Rounding, Unit, sample_size_bound};

use super::outline::{PlanInputs, PlanResult};
use super::{OperationKind, Round, StateAccess, recount};
use crate::calibration::TAIL_LEN;
use crate::model::centring::Centring;
use crate::model::state::ModelState;
use crate::model::{clip_search, scaffold};
use crate::operation::Operation;
use crate::plan::recount::RecountPlan;
use crate::plan::{OperationPlan, Plan};
use crate::spec::training::scaffold::local_step_count;
use crate::trees::Step;

/// The shortest vector that gets compact encoding by default. A shorter one has under 16 KiB, so compact encoding would add half
/// a percent of noise to save a few milliseconds.
const MIN_COMPACT_LEN: usize = 4096;

pub(super) struct Training;

impl OperationKind for Training {
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        (job.schedule.queries == 0 && !job.spec.only_evaluates()).then(|| plan(job))
    }

    fn state_access(&self, plan: &Plan) -> StateAccess {
        if plan.forest_grower.is_some() || plan.has_measurements() || plan.main.has_stored_compact()
        {
            StateAccess::Whole
        } else {
            StateAccess::Coordinates
        }
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        let Round { plan, spec, operation, state, sum, survivors, .. } = *round;
        let unrotated = unrotate_stored(round);
        if !recount::admit(round, unrotated.as_deref(), next) {
            return;
        }
        let sum = sum.get(..operation.len_before_recount()).unwrap_or(sum);
        let training_round = plan.schedule.training_rounds_in(state.completed);
        if let Some(measurement) = plan.measurement(training_round, state) {
            let divisor = operation.scale() * operation.clip_norm();
            let sum = sum.iter().map(|value| *value as f64 / divisor);
            let noise = operation.noise_in_units(survivors) / operation.clip_norm();
            return measurement.apply(plan, training_round, sum, noise, next);
        }
        if let Some(grower) = &plan.forest_grower {
            let scale = operation.scale_at(state);
            let sums: Vec<f64> =
                sum.iter().take(grower.sum_len()).map(|v| *v as f64 / scale).collect();
            let (persons, clip) =
                (plan.person_scale(state), grower.relative_clip(&state.parameters));
            let step = Step {
                learning_rate: spec.training.learning_rate_at(training_round),
                records: plan.batch * persons.map_or(1.0, |persons| persons.clip_factor(clip)),
                noise: operation.noise_in_units(survivors),
                // Each survivor's stochastic rounding has a standard deviation of at most half an integer unit.
                rounding: 0.5 * (survivors as f64).sqrt() / scale,
            };
            grower.add_trees(&mut next.parameters, &sums, &step);
            if let Some(persons) = &persons {
                // The planned noise is used, so that the clip does not depend on the survivors.
                let noise = operation.noise_in_units(usize::from(plan.thresholds.n));
                let limit = grower.max_person_clip(&next.parameters, plan.batch, noise);
                let sufficient = persons.sufficient_clip(limit);
                if sufficient > clip {
                    grower.widen_clip(&mut next.parameters, sufficient);
                }
            }
            next.completed += 1;
            return;
        }
        if let Some(centring) = &operation.centring {
            return apply_centred_gradient(&Round { sum, ..*round }, centring, next);
        }
        step(round, 0, sum.iter().copied(), unrotated.as_deref(), next);
        adapt_clip(round, next);
    }
}

/// Applies a gradient that the agencies took for the centred parameters.
fn apply_centred_gradient(round: &Round<'_>, centring: &Centring, next: &mut ModelState) {
    let Round { state, sum, .. } = *round;
    let mut values: Vec<f64> = sum.iter().map(|v| *v as f64).collect();
    if let Some(centre) = centring.centre(state) {
        centre.uncentre_step(&mut values);
    }
    step(round, 0, sum.iter().copied(), Some(&values), next);
}

/// Plans training with `privacy.noise_multiplier` or, if that is unset, with a multiplier calibrated to the target
/// epsilon.
fn plan(job: &PlanInputs<'_>) -> PlanResult {
    let (privacy, training) = (&job.spec.privacy, &job.spec.training);
    let update_len = job.parameters + job.spec.shared_values();
    let sum_len = job.forest_grower.map_or(update_len, |grower| grower.sum_len());
    let has_tail_rounds = training.tail_round_count() > 0;
    // The gradient of a very small model is padded with zeros to the length of a tail round's histogram.
    let sum_len = if has_tail_rounds { sum_len.max(TAIL_LEN) } else { sum_len };
    let centring = Centring::from_job(job.spec, job.parameters);
    let recount = RecountPlan::new(job.spec, job.statistics_version, sum_len, job.declared);
    let norm = recount.as_ref().map_or(privacy.clip_norm, RecountPlan::norm);
    let dimension = sum_len
        + recount.as_ref().map_or(0, RecountPlan::count_len)
        + usize::from(privacy.adaptive_clip.is_some());
    let base_parameters =
        job.wide_parameters(dimension, norm, privacy.noise_multiplier.unwrap_or(1.0));
    let base_parameters = job.adapt_to_cohort(base_parameters);
    let stored_compact = privacy.compact.filter(|_| !job.version.rounds_after_noise());
    let spare = job.spec.secure_aggregation.spare_attempts;
    let attempts = training.rounds + if job.reserves_spare_attempts { spare } else { 0 };
    let releases =
        if job.version.sizes_count_noise_by_attempts() { attempts } else { training.rounds };
    let mut parameters = ReleaseParameters {
        sampling_rate: privacy.sampling_rate,
        // Adaptive clipping adds a noisy count to the sum. The default standard deviation of that count's noise is a
        // twentieth of the expected batch size.
        count_noise: privacy.adaptive_clip.map(|rule| {
            let least = rule
                .fixed_multiple
                .map_or(0.0, |_| clip_search::min_count_noise(job.spec, releases));
            rule.count_noise.unwrap_or(least.max(job.batch / 20.0))
        }),
        compact: stored_compact,
        rounding: rounding(job, dimension),
        // `room` is the magnitude that one coordinate must hold without clamping. In a round that calibrates the
        // model's predictions or centres its inputs, every sampled record may add the clip norm to the same coordinate.
        room: (training.calibration_rounds > 0 || has_tail_rounds || centring.is_some()).then(
            || {
                let records = job.max_records as f64;
                privacy.clip_norm * sample_size_bound(privacy.sampling_rate * records).min(records)
            },
        ),
        // The integer width of the stored compact encoding depends on the sample size, which is derived from the largest record
        // count that any agency has declared.
        max_units_per_node: match (stored_compact, job.spec.unit()) {
            (Some(_), Unit::Record | Unit::Person) => job.max_records,
            _ => base_parameters.max_units_per_node,
        },
        ..base_parameters
    };
    if let Some(kept) = job.spec.continuation {
        parameters.noise_multiplier = kept.noise_multiplier;
        parameters.count_noise = parameters.count_noise.and(kept.count_noise);
    } else if privacy.mode.is_private() && privacy.noise_multiplier.is_none() {
        parameters.noise_multiplier =
            job.calibrate_noise(Operation::Training, &parameters, attempts)?;
    }
    let scaffold_settings = training.local.filter(|local| local.scaffold);
    let planned = job.plan(Operation::Training, &parameters, attempts)?;
    let is_rotated = planned.step().is_some() || stored_compact.is_some();
    Ok(OperationPlan {
        holdout: job.spec.evaluation.map_or(0.0, |e| e.holdout),
        local: training.local,
        local_steps: scaffold_settings.map(|local| local_step_count(&local, job.sampled_records)),
        personal: job.personal.cloned(),
        centring,
        recount,
        // Only the search for the median needs just the count's sign, and not the number of counted units.
        ignores_zero_gradients: privacy
            .adaptive_clip
            .is_some_and(|rule| rule.fixed_multiple.is_some() && rule.quantile == 0.5),
        counts_only_clipped: privacy.widens_clip_norm(),
        rotation_key: is_rotated.then_some(job.rotation_key),
        ..planned
    })
}

/// Returns the inputs of compact encoding, or `None` if vectors of `dimension` values keep wide encoding.
fn rounding(job: &PlanInputs<'_>, dimension: usize) -> Option<Rounding> {
    let privacy = &job.spec.privacy;
    let is_wanted = privacy.compact.is_some() || dimension >= MIN_COMPACT_LEN;
    if !is_wanted || !job.version.rounds_after_noise() || job.forest_grower.is_some() {
        return None;
    }
    let rounding = Rounding::new(privacy.compact, privacy.sampling_rate, job.max_records);
    Some(match job.spec.unit() {
        Unit::Record | Unit::Person => rounding,
        Unit::Silo => Rounding { max_batch: 1, ..rounding },
    })
}

/// Advances the round count for an [empty](crate::AttemptKind::Empty) round. The model is unchanged, unless this is the
/// last of the rounds that calibrate the model's predictions.
pub(crate) fn skip(plan: &Plan, state: &mut ModelState) {
    let is_training = plan.operation(state.completed).is_some_and(|o| o.operation.is_training());
    if let Some(calibration) = plan.calibration().filter(|_| is_training) {
        calibration.skip(plan.schedule.training_rounds_in(state.completed), state);
    }
    state.completed += 1;
}

/// Returns whether the round after `state`, if it is a training round, consists of [`step`] and [`adapt_clip`].
pub(crate) fn is_optimiser_step(plan: &Plan, state: &ModelState) -> bool {
    let training_round = plan.schedule.training_rounds_in(state.completed);
    plan.forest_grower.is_none()
        && plan.main.centring.is_none()
        && !plan.main.has_stored_compact()
        && plan.measurement(training_round, state).is_none()
}

/// Inverts the rotation of a stored job's compact encoding, whose sums are applied without rounding them again.
fn unrotate_stored(round: &Round<'_>) -> Option<Vec<f64>> {
    let operation = Some(round.operation).filter(|operation| operation.has_stored_compact())?;
    let mut unrotated: Vec<f64> = round.sum.iter().map(|v| *v as f64).collect();
    operation.rotation(round.state.completed)?.inverse(&mut unrotated);
    Some(unrotated)
}

/// Updates the vectors of `next` and increments its number of completed rounds. The vectors may be just a chunk of the
/// model, provided that `sum` and `mapped` start at its offset `first`. `mapped` is the sum in the model's own
/// coordinates, if the agencies rotated or centred theirs. The sum in `round` is not read.
pub(crate) fn step(
    round: &Round<'_>,
    first: usize,
    sum: impl Iterator<Item = i64> + Clone,
    mapped: Option<&[f64]>,
    next: &mut ModelState,
) {
    let Round { plan, spec, operation, state, survivors, .. } = *round;
    let training_round = plan.schedule.training_rounds_in(state.completed);
    if !clip_search::remaining_steps(spec, training_round).is_empty() {
        next.completed += 1;
        return;
    }
    let scale = operation.scale_at(state);
    let sum_values = || sum.clone().map(|v| v as f64);
    let share = if spec.training.exact_mean { round.weight_share } else { 1.0 };
    let training = &spec.training;
    let divisor = scale * (plan.batch * share);
    let mean = |sum: f64| (sum / divisor) as f32;
    if let Some(deferred) = round.deferred_step {
        let len = next.parameters.len() + spec.shared_values();
        deferred.set(Some(match mapped {
            Some(mapped) => mapped.iter().copied().map(mean).collect(),
            None => sum_values().take(len).map(mean).collect(),
        }));
        next.completed += 1;
        return;
    }
    let pretrained = training.pretrained_ranges(&plan.layout, first);
    // A buffer becomes the mean of the agencies' values. Momentum could make a running variance negative.
    let mut buffers = Vec::new();
    for range in spec.model.buffer_ranges(&plan.layout) {
        let (start, end) = (range.start.saturating_sub(first), range.end.saturating_sub(first));
        let values = (start..end).zip(next.parameters.iter().zip(sum_values()).skip(start));
        buffers.extend(values.map(|(at, (before, sum))| (at, before - mean(sum))));
    }
    if let Some(mapped) = mapped {
        next.apply_training(training, training_round, mapped.iter().copied(), divisor, &pretrained);
    } else {
        next.apply_training(training, training_round, sum_values(), divisor, &pretrained);
    }
    for (at, value) in buffers {
        next.parameters[at] = value;
    }
    let total_step_size = operation.total_local_step_size(training_round);
    if let (Some(total_step_size), Some(control)) = (total_step_size, &mut next.control) {
        let divisor = scale * total_step_size * plan.batch;
        scaffold::update_control(control, sum_values(), divisor, survivors as f64 / plan.batch);
    }
}

/// With adaptive clipping, updates the clip norm from the count in the sum's last coordinate.
pub(crate) fn adapt_clip(round: &Round<'_>, next: &mut ModelState) {
    let scale_and_count = round.operation.count_scale().zip(round.sum.last());
    if let (Some((divisor, count)), Some(rule)) =
        (scale_and_count, &round.spec.privacy.adaptive_clip)
    {
        let (count, batch) = (*count as f64 / divisor, round.plan.batch);
        if round.operation.counts_only_clipped {
            // Each clipped unit has added -1/2.
            return next.widen_clip(-2.0 * count / batch);
        }
        let Some(multiple) = rule.fixed_multiple else {
            return next.adapt_clip(rule, count, batch);
        };
        let training_round = round.plan.schedule.training_rounds_in(round.state.completed);
        let steps = clip_search::remaining_steps(round.spec, training_round);
        let change = clip_search::change(steps, count / batch + 0.5 < rule.quantile, multiple);
        next.clip_factor = Some(next.clip_factor() * change);
    }
}
