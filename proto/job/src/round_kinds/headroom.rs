//! Headroom for agencies' counts in the lanes, the modular integer elements of a masked vector.
//!
//! The sum over all agencies must fit into a lane, so the plan limits the magnitude of each agency's value. This limit
//! is the clamp. From manifest version 9, measurements (all operations except training and queries) use a quantisation
//! scale coarse enough for all counts to fit under the clamp. In earlier versions a large table's counts could be
//! clamped without other parties noticing. The plan and the sum show whether counts may have been clamped.

use tributary_dp::{Unit, sample_size_bound};
use tributary_secagg::Lanes;

use super::outline::PlanInputs;
use crate::plan::OperationPlan;

impl PlanInputs<'_> {
    /// Bounds one agency's total in a coordinate, given the largest declared record count. `share` is the expected
    /// fraction of the records that contributes.
    ///
    /// All records may fall into the same coordinate. Privacy units are sampled and held out (by hash) independently,
    /// so the bound fails with probability below 10^-13 per agency and round: less than once in 10^9 rounds for 2000
    /// agencies.
    pub(super) fn max_coordinate_total(&self, clip_norm: f64, share: f64) -> f64 {
        let records = self.max_records as f64;
        // The maximum contribution to a coordinate from one privacy unit, and from all of one agency's units together.
        // For text, the declared count (of texts or windows) bounds the number of privacy units.
        let (per_unit, total) = match self.spec.unit() {
            Unit::Silo => return clip_norm,
            _ if self.spec.data.text.is_some() => (clip_norm, clip_norm * records),
            Unit::Person => (clip_norm, records),
            Unit::Record => (1.0, records),
        };
        (per_unit * sample_size_bound(share * total / per_unit)).min(total)
    }
}

impl OperationPlan {
    /// Whether an agency's counts always fit under the clamp. Training is not checked, because gradients rarely
    /// accumulate in one coordinate.
    pub(crate) fn has_headroom(&self) -> bool {
        let release_and_bound = self.release().zip(self.room);
        release_and_bound.is_none_or(|(release, max_total)| release.has_room_for(max_total))
    }

    /// Returns a warning if an agency's counts may have been clamped in this sum.
    pub(crate) fn clamping_warning(&self, sum: &Lanes) -> Option<String> {
        let release = self.release().filter(|_| !self.has_headroom())?;
        let may_be_clamped =
            |v: i64| v.unsigned_abs() as f64 + release.noise_tail >= self.clamp() as f64;
        if !self.from_lanes(sum).into_iter().any(may_be_clamped) {
            return None;
        }
        let (kind, agencies) = (self.operation.name(), release.parameters.cohort);
        let max_total = self.clamp() as f64 / self.scale();
        Some(format!(
            "results of the {kind} may be wrong, because counts were clamped: with {agencies} agencies each can \
             contribute at most {max_total:.0} to a count, which the largest table may exceed; new jobs avoid this \
             once every agency has upgraded its node"
        ))
    }
}
