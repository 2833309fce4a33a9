//! The contribution to a query. Its sums are computed once before any round, and each attempt adds fresh noise.

use tributary_dp::PreparedNoise;
use tributary_dp::sum::QuantisedSum;
use tributary_job::OperationPlan;
use tributary_job::query::QuerySpec;
use tributary_secagg::Lanes;
use zeroize::Zeroizing;

use super::{Contribution, ContributionError, LocalSum, RoundInput};

pub(super) struct Query;

impl Contribution for Query {
    fn sum(&self, _: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        Err(ContributionError::QueryAsRound)
    }
}

/// Computes the vector of one attempt of a query from the sums over the agency's rows, which are given in units of the
/// privacy mechanism's quantisation step. Consumes the noise.
///
/// # Errors
/// Fails if the number of sums differs from the plan, or if the plan has no noise or `noise` is `None`.
pub(crate) fn query_vector(
    query: &QuerySpec,
    operation: &OperationPlan,
    sums: &[i64],
    noise: Option<PreparedNoise>,
) -> Result<Lanes, ContributionError> {
    let (Some(release), Some(noise)) = (operation.release(), noise) else {
        return Err(ContributionError::MissingNoise);
    };
    if sums.len() != operation.vector_len as usize {
        let (found, planned) = (sums.len(), operation.vector_len);
        return Err(ContributionError::SumCount { found, planned });
    }
    let mut sums = sums.to_vec();
    query.note_capping(&mut sums, release.clamp);
    let noisy = Zeroizing::new(noise.add_to(QuantisedSum::trust_sql(sums, release))?);
    Ok(operation.to_lanes(&noisy))
}

#[cfg(test)]
mod tests {
    use tributary_dp::SecretRng;

    use super::*;
    use crate::fixtures::queries;

    #[test]
    fn query_vector_is_clamped_and_gets_fresh_noise() {
        let job = queries::job();
        let (query, operation) = (job.spec().query.as_ref().unwrap(), job.plan().main());
        let release = operation.release().unwrap();
        let mut rng = SecretRng::danger_deterministic([5; 32]);
        let sampler = release.sampler().unwrap();
        let length = operation.vector_len as usize;
        let mut draw_noise = || Some(sampler.prepare(length, &mut rng));
        let mut sums = vec![0; length];
        sums[0] = i64::MAX;
        let mut vector =
            || operation.from_lanes(&query_vector(query, operation, &sums, draw_noise()).unwrap());
        let (first, second) = (vector(), vector());
        assert_ne!(first, second);
        // Allow eight standard deviations of this node's noise beyond the clamping bound.
        let max_magnitude = release.clamp as f64 + 8.0 * release.sigma_local;
        assert!(
            first.iter().chain(&second).all(|sum| (*sum as f64).abs() < max_magnitude),
            "{first:?}"
        );
        assert!(query_vector(query, operation, &sums, None).is_err());
        assert!(query_vector(query, operation, &sums[1..], draw_noise()).is_err());
    }
}
