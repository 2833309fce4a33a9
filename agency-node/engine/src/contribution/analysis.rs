//! A round of a statistical analysis. Each privacy unit's contribution is clipped to norm 1, the contributions are
//! summed and quantised, and noise is added.

use tributary_dp::{PreparedNoise, SecretRng};
use tributary_job::analyses::{Table, sum_round};
use tributary_job::{JobSpec, ModelState, OperationPlan, Plan};
use tributary_secagg::Lanes;
use zeroize::Zeroizing;

use super::ContributionError;

/// Computes this node's vector for the round that follows `state`, with `noise` added to it.
///
/// # Errors
/// Fails if the job is not an analysis, or if the plan requires noise and `noise` is `None`.
pub(crate) fn analysis_vector(
    (spec, plan): (&JobSpec, &Plan),
    operation: &OperationPlan,
    state: &ModelState,
    table: &Table,
    noise: Option<PreparedNoise>,
    rng: &mut SecretRng,
) -> Result<Lanes, ContributionError> {
    if operation.release().is_some() && noise.is_none() {
        return Err(ContributionError::MissingNoise);
    }
    let query = spec.query.as_ref().ok_or(ContributionError::QueryAsRound)?;
    let (analysis, context) =
        query.analysis_at(&spec.agencies).ok_or(ContributionError::QueryAsRound)?;
    let mut earlier = plan.published_sums(state);
    query.take_account(&mut earlier);
    let round_computation = analysis.method().round(&context, &earlier);
    let (sensitivity, length) = operation.analysis_vector();
    let sum = sum_round(round_computation.as_ref(), table, length, sensitivity).sum;
    let integers = Zeroizing::new(match noise {
        Some(noise) => noise.add_to(operation.quantise_analysis_sum(query, sum, rng))?,
        None => OperationPlan::encode_exact_sum(&Zeroizing::new(sum.into_values())),
    });
    Ok(operation.to_lanes(&integers))
}
