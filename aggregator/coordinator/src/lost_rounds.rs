//! The sums that remain of the rounds that a restore of the aggregator has lost.
//!
//! The coordinator stores these sums, and a verifier derives them again. This module must accept only values that a round
//! certificate covers.

use std::collections::BTreeMap;
use std::ops::Range;

use tributary_job::{Job, ModelState};
use tributary_secagg::{ResultQc, VectorKind, vector_root};

/// Returns the published sums of the evaluation and fairness rounds in `lost`, by round, as far as they are known.
///
/// The certified state after those rounds holds the sums of periodic evaluations and of fairness rounds. It does not hold
/// the sum of a single evaluation, for which `last_sum` is used if it is the sum that the certificate names.
#[must_use]
pub fn kept_sums(
    job: &Job,
    lost: Range<u32>,
    (state, certificate): (&ModelState, &ResultQc),
    last_sum: Option<Vec<u8>>,
) -> BTreeMap<u32, Vec<u8>> {
    let plan = job.plan();
    let mut sums = plan.sums_in_state(state, lost.clone());
    let last = lost.end.checked_sub(1).and_then(|round| Some((round, plan.operation(round)?)));
    let last = last.filter(|(_, planned)| planned.operation.is_evaluation());
    if let (Some((round, planned)), Some(sum)) = (last, last_sum)
        && let Some(lanes) = planned.unpack(&sum)
        && vector_root(VectorKind::Sum, &certificate.context, planned.lanes(), &lanes)
            == certificate.sum_root
    {
        sums.insert(round, sum);
    }
    sums
}
