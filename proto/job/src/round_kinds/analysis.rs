//! The rounds of a statistical analysis: their plan, the encoding of an agency's sum, and the decoding of published
//! sums.
//!
//! With noise, every privacy unit's contribution has an L2 norm of at most 1, besides its part in the row account
//! (`query/account.rs`), and uses the wide (non-compact) encoding, so the sensitivity is the same for every statistical
//! method. Without noise nothing is clipped, so one lane (32-bit vector element) is too narrow: each value is a fixed-point number that is split over [`LIMBS`] lanes.

use tributary_analysis_rounds::{PublishedSum, Sensitivity, Shape};
use tributary_dp::sum::{BoundedSum, QuantisedSum};
use tributary_dp::{
    Accountant, Encoding, JobPrivacy, Mechanism, Part, ReleaseParameters, SecretRng,
};

use super::outline::{PlanInputs, PlanResult};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::{OperationPlan, Plan, PlanError};
use crate::query::QuerySpec;
use crate::spec::JobSpec;
use crate::version::Version;

/// Number of lanes that one value occupies in an analysis without noise.
const LIMBS: usize = 6;

/// Number of a value's bits that each of its lanes holds. The sum over 2,000 agencies then fits into 31 bits.
const LIMB_BITS: u32 = 19;

/// The fixed-point representation of 1, with 60 fractional bits. The other 54 bits of the six limbs hold the integer
/// part.
const FIXED_POINT_ONE: f64 = (1_u64 << 60) as f64;

/// Plans the rounds. The privacy budget covers only one attempt per round: see
/// [`Job::spare_attempts`](crate::Job::spare_attempts).
pub(super) fn plan(job: &PlanInputs<'_>, query: &QuerySpec, shape: Shape) -> PlanResult {
    let account = if query.is_exact_analysis() { 0.0 } else { query.account_weight() };
    let norm =
        if account > 0.0 { (1.0 + account * account).next_up().sqrt().next_up() } else { 1.0 };
    let parameters = job.wide_parameters(shape.length, norm, query.noise_multiplier);
    if !query.is_exact_analysis() {
        // Bound one agency's total in a coordinate: all of its privacy units may add 1 to the same value.
        let mut rows = job.max_records;
        if job.version.leaves_room_to_grow() {
            rows = QuerySpec::analysis_rows_with_room(job.thresholds.n, rows, shape.length);
        }
        let room = Some(rows as f64);
        return job.plan(Operation::Query, &ReleaseParameters { room, ..parameters }, shape.rounds);
    }
    let parameters = ReleaseParameters { dimension: shape.length * LIMBS, ..parameters };
    let plan = job.plan(Operation::Query, &parameters, shape.rounds)?;
    let encoding =
        Encoding { scale: 1.0, clamp: 1 << LIMB_BITS, lane_bits: 32, ..plan.mechanism.encoding() };
    Ok(OperationPlan { mechanism: Mechanism::Plain(encoding), ..plan })
}

impl Plan {
    /// Returns the smallest noise multiplier with which a query, or all rounds of an analysis together, cost `epsilon`,
    /// given the agencies' `declared` record counts. The job's current noise multiplier must be positive, but
    /// does not affect the result.
    ///
    /// # Errors
    /// If no plan can be derived for the job, or the epsilon cannot be met.
    pub fn noise_for_epsilon(
        spec: &JobSpec,
        declared: &[u64],
        epsilon: f64,
    ) -> Result<f64, PlanError> {
        let plan = Self::expected(spec, declared, false)?;
        let main = plan.main();
        let release = main
            .release()
            .ok_or_else(|| PlanError::Size("the job has no noise to calibrate".into()))?;
        // The stated cost of a query is that of one attempt, by the default accountant.
        let (accountant, releases) = if plan.is_analysis {
            (Version::NEWEST.accountant(), main.attempts)
        } else {
            (Accountant::default(), 1)
        };
        let rounds = (main.operation.name(), &release.parameters, releases, Part::All);
        let job =
            JobPrivacy::calibrate(accountant, epsilon, spec.privacy.delta, Vec::new(), rounds)?;
        Ok(job.main.release.parameters.noise_multiplier)
    }
}

impl OperationPlan {
    /// Returns the bound on one unit's contribution to a round of an analysis, and the number of values in that
    /// contribution.
    #[must_use]
    pub fn analysis_vector(&self) -> (Sensitivity, usize) {
        match self.release() {
            Some(_) => (Sensitivity::One, self.vector_len as usize),
            None => (Sensitivity::Unbounded, self.vector_len as usize / LIMBS),
        }
    }

    /// Converts an agency's sum in a round of an analysis to the integers that its noise share is added to.
    pub fn quantise_analysis_sum(
        &self,
        query: &QuerySpec,
        sum: BoundedSum,
        rng: &mut SecretRng,
    ) -> QuantisedSum {
        sum.quantise_analysis(&self.mechanism.encoding(), query.reports_capping(), rng)
    }

    /// Converts an agency's sum in a round of an analysis without noise to integers.
    #[must_use]
    pub fn encode_exact_sum(values: &[f64]) -> Vec<i64> {
        values.iter().flat_map(|value| split_into_limbs(*value)).collect()
    }

    /// Converts a fixed-point sum over the given number of agencies back to real numbers.
    #[must_use]
    pub fn decode_analysis_sum(&self, sum: &[i64], agencies: usize) -> PublishedSum {
        let values = match self.release() {
            Some(_) => sum.iter().map(|value| *value as f64 / self.scale()).collect(),
            None => sum.chunks(LIMBS).map(join_limbs).collect(),
        };
        PublishedSum { values, noise: self.noise_in_units(agencies) }
    }
}

impl Plan {
    /// Returns the number of sums in a round of the job's query, which a policy's `max_cells` limits; 0 for other jobs.
    /// Before manifest version 14, each lane of a sum without noise counts, as it does at the nodes of those releases.
    #[must_use]
    pub fn query_sums(&self, spec: &JobSpec) -> u32 {
        match &spec.query {
            Some(query) if query.is_exact_analysis() && query.methods.counts_exact_sums_once() => {
                self.main.vector_len / LIMBS as u32
            }
            Some(_) => self.main.vector_len,
            None => 0,
        }
    }

    /// Returns the sums that an analysis has published up to this state. Every round's sum includes all agencies,
    /// and ends in the row account: see [`QuerySpec::take_account`].
    #[must_use]
    pub fn published_sums(&self, state: &ModelState) -> Vec<PublishedSum> {
        let agencies = usize::from(self.thresholds.n);
        state
            .kept_sums
            .iter()
            .flatten()
            .map(|sum| self.main.decode_analysis_sum(sum, agencies))
            .collect()
    }
}

/// Splits a value into limbs, the least significant first. Every limb has the value's sign. The magnitude is clamped to
/// 2^54.
fn split_into_limbs(value: f64) -> [i64; LIMBS] {
    let limit = (1_u128 << (LIMB_BITS * LIMBS as u32)) - 1;
    let fixed = (value * FIXED_POINT_ONE) as i128;
    let magnitude = fixed.unsigned_abs().min(limit);
    std::array::from_fn(|limb| {
        let digit = (magnitude >> (LIMB_BITS * limb as u32)) & ((1 << LIMB_BITS) - 1);
        digit as i64 * fixed.signum() as i64
    })
}

/// Joins summed limbs. They come from other parties, so the arithmetic saturates.
fn join_limbs(limbs: &[i64]) -> f64 {
    let shift_in = |high: i128, limb: &i64| {
        high.saturating_mul(1 << LIMB_BITS).saturating_add(i128::from(*limb))
    };
    limbs.iter().rev().fold(0, shift_in) as f64 / FIXED_POINT_ONE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limbs_add_up_to_the_sum_of_the_values() {
        let add = |values: &[f64]| {
            let mut total = [0; LIMBS];
            for limbs in values.iter().map(|value| split_into_limbs(*value)) {
                total.iter_mut().zip(limbs).for_each(|(sum, limb)| *sum += limb);
            }
            assert!(total.iter().all(|sum| i32::try_from(*sum).is_ok()), "{total:?}");
            join_limbs(&total)
        };
        assert_eq!(add(&[1e12, 0.015_625, -1e12]), 0.015_625);
        assert_eq!(add(&[-0.1]), -0.1);
        assert_eq!(add(&[f64::NAN, 2.0]), 2.0);
        assert_eq!(add(&[f64::INFINITY; 2000]), 2000.0 * 2.0_f64.powi(54));
    }
}
