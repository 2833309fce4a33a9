//! The coordinates of a training vector that count the sampled privacy units, and those with a label for each of several targets.
//!
//! ```text
//! gradient or measurement | labelled units per target | sampled units, times `weight` clip norms | count of adaptive clipping, if any
//! ```
//!
//! The count covers the round's own sample, so it is part of the same subsampled mechanism and sees no held-out unit. It
//! raises the L2 sensitivity, and thus the noise, by the factor `sqrt(1 + weight^2)`. The counts of all targets together have
//! the same weight again.

use crate::Version;
use crate::spec::JobSpec;

/// The weight that adds 1.8 % to the noise.
const MAX_WEIGHT: f64 = 0.19;

/// The limit on the weighted count times the root of the vector's length. Wide encoding multiplies this by 100, so the count
/// fills at most an eighth of a lane's range.
const MAX_SCALED_COUNT: f64 = (1 << 28) as f64 / 100.0;

/// The public position and weight of the count.
#[derive(Debug, Clone, PartialEq)]
pub struct RecountPlan {
    /// The number of values before the counts.
    pub index: usize,
    /// The number of targets whose labels are counted.
    pub targets: usize,
    /// The L2 bound on one privacy unit's part of those values.
    pub clip_norm: f64,
    /// What a unit adds to the count, in clip norms.
    pub weight: f64,
    /// The agencies' declared records, in ascending order.
    declared: Vec<u64>,
}

impl RecountPlan {
    /// Plans the count after `index` other values. Returns `None` if the job has no such count.
    /// `version` is that of the statistics round, with whose counts of labels the later ones are compared.
    pub(crate) fn new(
        spec: &JobSpec,
        version: Version,
        index: usize,
        declared: &[u64],
    ) -> Option<Self> {
        if spec.training.recount != Some(true) || !spec.can_recount() {
            return None;
        }
        let mut declared = declared.to_vec();
        declared.sort_unstable();
        let max_count =
            spec.privacy.sampling_rate * *declared.last()? as f64 * declared.len() as f64;
        let weight = MAX_WEIGHT.min(MAX_SCALED_COUNT / (max_count * (index as f64).sqrt()));
        let counts_labels =
            version.recounts_labels() && spec.data.label.has_targets() && spec.counts_rows();
        let targets = spec.data.label.columns().filter(|_| counts_labels).count();
        Some(Self { index, targets, clip_norm: spec.privacy.clip_norm, weight, declared })
    }

    /// Returns the L2 bound on one privacy unit's values together with its count.
    pub(crate) fn norm(&self) -> f64 {
        let counts = if self.targets > 0 { 2.0 } else { 1.0 };
        self.clip_norm * (1.0 + counts * self.weight * self.weight).sqrt()
    }

    /// Returns what a unit adds to the count of each target for which it has a label, in clip norms.
    #[must_use]
    pub fn label_weight(&self) -> f64 {
        self.weight / (self.targets.max(1) as f64).sqrt()
    }

    /// Returns the number of counts.
    pub(crate) fn count_len(&self) -> usize {
        self.targets + 1
    }

    pub(crate) fn declared_total(&self) -> f64 {
        self.declared.iter().sum::<u64>() as f64
    }

    /// Returns how many of about `total` units a sum over this many agencies may lack. Tables outgrow their declared sizes,
    /// so the absent agencies are credited with twice the largest sizes, and with all units beyond the declared total.
    pub(crate) fn max_absent_units(&self, survivors: usize, total: f64) -> f64 {
        let absent: u64 = self.declared.iter().skip(survivors).sum();
        if absent == 0 {
            0.0
        } else {
            2.0 * absent as f64 + (total - self.declared_total()).max(0.0)
        }
    }
}
