//! The round pipeline for privacy audits: computes the vector that a node would mask, from records and a seed that the
//! caller supplies.
//!
//! This is the production code up to masking. It must not have access to an identity, key, attempt context hash,
//! privacy budget or connection. Its output therefore cannot enter a round: a round's vectors must be masked under that
//! round's keys. The seed is known, so the output gives no privacy and is only for synthetic records. The daemon never
//! calls this module.

use tributary_data::Dataset;
use tributary_dp::{DiscreteGaussian, PreparedNoise, SecretRng};
use tributary_job::query::QuerySpec;
use tributary_job::{Job, JobSpec, ModelState, OperationPlan, Plan};
use tributary_secagg::Lanes;
use tributary_training::Trainer;

use super::job::noise_pool::draw_noise;
use crate::contribution::ContributionError;
use crate::contribution::{self, AttemptContext};

/// Computes one node's unmasked vector for one round. The production code samples, clips, sums, scales, clamps and
/// rounds the records' contributions, and adds the noise share.
///
/// `noise` is the noise sampler of the operation's privacy mechanism, from `Release::sampler`. The round is treated as
/// the first training round, so no learning-rate decay applies. The result has `vector_len` two's complement integers
/// (lanes), of which only the lowest `lane_bits` bits are significant.
///
/// # Errors
/// Fails if the model, the state and the operation are inconsistent, or if the operation needs noise and `noise` is
/// `None`.
pub fn vector(
    operation: &OperationPlan,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    noise: Option<&DiscreteGaussian>,
    seed: [u8; 32],
) -> Result<Lanes, ContributionError> {
    compute_seeded((operation, 0).into(), data, trainer, state, noise, seed)
}

/// Like [`vector`], for the agency at a given index of the job's roster. Fairness rounds need both the job and the
/// index.
///
/// # Errors
/// As [`vector`].
pub fn vector_for_agency(
    (job, roster_index): (&Job, usize),
    operation: &OperationPlan,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    noise: Option<&DiscreteGaussian>,
    seed: [u8; 32],
) -> Result<Lanes, ContributionError> {
    let training_rounds_before = job.plan().schedule.training_rounds_in(state.completed);
    let attempt = AttemptContext {
        job: Some((job, roster_index)),
        ..(operation, training_rounds_before).into()
    };
    compute_seeded(attempt, data, trainer, state, noise, seed)
}

fn compute_seeded(
    attempt: AttemptContext<'_>,
    data: &Dataset,
    trainer: &mut dyn Trainer,
    state: &ModelState,
    noise: Option<&DiscreteGaussian>,
    seed: [u8; 32],
) -> Result<Lanes, ContributionError> {
    let mut rng = SecretRng::danger_deterministic(seed);
    let noise = prepare_noise(attempt.operation, noise, seed);
    Ok(contribution::compute_lanes(attempt, data, trainer, state, None, noise, &mut rng)?.lanes)
}

/// Like [`vector`], for a query whose sums have been computed from the table.
///
/// # Errors
/// Fails if the number of sums differs from the plan.
pub fn answer_vector(
    query: &QuerySpec,
    operation: &OperationPlan,
    sums: &[i64],
    noise: &DiscreteGaussian,
    seed: [u8; 32],
) -> Result<Lanes, ContributionError> {
    contribution::query_vector(query, operation, sums, prepare_noise(operation, Some(noise), seed))
}

/// Like [`vector`], for the next round of an analysis whose current state is `state`. `noise` may be `None` only if the
/// plan has no noise.
///
/// # Errors
/// Fails if the job is not an analysis.
pub fn analysis_vector(
    job: (&JobSpec, &Plan),
    state: &ModelState,
    table: &tributary_job::analyses::Table,
    noise: Option<&DiscreteGaussian>,
    seed: [u8; 32],
) -> Result<Lanes, ContributionError> {
    let (operation, mut rng) = (job.1.main(), SecretRng::danger_deterministic(seed));
    contribution::analysis_vector(
        job,
        operation,
        state,
        table,
        prepare_noise(operation, noise, seed),
        &mut rng,
    )
}

/// Samples the noise in advance from a separate generator, as a node does.
fn prepare_noise(
    operation: &OperationPlan,
    noise: Option<&DiscreteGaussian>,
    seed: [u8; 32],
) -> Option<PreparedNoise> {
    let noise_rng = SecretRng::danger_deterministic(noise_seed(seed));
    noise.map(|noise| draw_noise(noise, operation, noise_rng))
}

/// Derives the seed of the noise generator.
fn noise_seed(seed: [u8; 32]) -> [u8; 32] {
    tributary_secagg::hash("tributary/audit-noise/v1", &[&seed]).0
}
