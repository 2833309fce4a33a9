//! Room for what agencies count.
//!
//! Many agencies share the width of a lane, so each may add only so much to a value: the plan's clamp. From version 9
//! on the sums that measure records are as coarse as it takes for all of them to fit. Before, a large table could have
//! more, and what is beyond is cut off, unseen by all others. Whether that may have happened follows from plan and
//! sum.

use tributary_dp::{Unit, sampled_at_most};
use tributary_secagg::Lanes;

use super::outline::Outline;
use crate::plan::OperationPlan;

impl Outline<'_> {
    /// The most that an agency's records come to in one value, where it has as many as it declared and `share` of their
    /// number is expected there.
    ///
    /// That all of them fall into the same one is allowed for. Units are in the sum or not independently of each other:
    /// they are drawn, and held out by a hash. So more come together less than once in 10^13 times, which for 2000
    /// agencies is less than once in 10^9 rounds.
    pub(super) fn most_in_a_value(&self, clip_norm: f64, share: f64) -> f64 {
        let records = self.max_records as f64;
        // What a unit adds at most, and what all do. Of texts the units themselves are declared.
        let (each, all) = match self.spec.unit() {
            Unit::Silo => return clip_norm,
            _ if self.spec.data.text.is_some() => (clip_norm, clip_norm * records),
            Unit::Person => (clip_norm, records),
            Unit::Record => (1.0, records),
        };
        (each * sampled_at_most(share * all / each)).min(all)
    }
}

impl OperationPlan {
    /// Whether all that an agency counts fits. Of training nobody asks: gradients seldom add up in one value.
    pub(crate) fn has_room(&self) -> bool {
        let measured = self.release().zip(self.room);
        measured.is_none_or(|(release, room)| release.holds(room))
    }

    /// What to say of a sum of which an agency's part may have been cut off; `None` where everything fits.
    pub(crate) fn cut_off(&self, sum: &Lanes) -> Option<String> {
        let release = self.release().filter(|_| !self.has_room())?;
        let is_full = |v: i64| v.unsigned_abs() as f64 + release.noise_tail >= self.clamp() as f64;
        if !self.from_lanes(sum).into_iter().any(is_full) {
            return None;
        }
        let (kind, agencies) = (self.operation.name(), release.parameters.cohort);
        let room = self.clamp() as f64 / self.scale();
        Some(format!(
            "figures of the {kind} may be wrong, because counts were cut off: with {agencies} agencies each has room for \
             {room:.0} in a count, and the largest table may have more; new jobs have room for all of it once every \
             agency has upgraded its node"
        ))
    }
}
