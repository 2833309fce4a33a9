//! The part of the statistics round's vector that counts rows: the row account, the histogram of rows per person, and
//! the labels of each target.
//!
//! ```text
//! statistics | one count per outcome, times `account_weight` | one count per size, times `size_weight`
//!            | two counts per target, times `target_weight`
//! ```
//!
//! A privacy unit divides a weight of at most 1 among the outcomes, and another among the sizes. It divides at most 1 between
//! each target's counts of yes and of all other labels. The four parts have separate coordinates, so their squared L2 sensitivities add.

use tributary_analysis_rounds::account::WEIGHT;
use tributary_dp::Unit;

use crate::model::person_sizes::SIZE_BINS;
use crate::spec::{JobSpec, RowOutcome};
use crate::version::Version;

/// The histogram's sensitivity, as a fraction of that of the statistics. It must show groups of a few dozen persons.
const SIZE_WEIGHT: f64 = 0.7;

/// The sensitivity of the counts of labels, relative to that of the outcomes. The total of a single target's two counts then has
/// the noise of one outcome.
const LABEL_WEIGHT: f64 = std::f64::consts::SQRT_2;

/// The public layout and weights of the counts.
#[derive(Debug, Clone, PartialEq)]
pub struct RowCountPlan {
    /// Number of values before the counts; 0 if the round only counts rows.
    pub statistics_len: usize,
    /// The L2 bound on one privacy unit's part of those values.
    pub statistics_norm: f64,
    /// The outcomes that are counted, in ascending order.
    pub outcomes: Vec<RowOutcome>,
    /// Whether each privacy unit divides a weight of 1 among the outcomes. Otherwise every row counts as 1.
    pub counts_units: bool,
    /// The factor on the counts of outcomes.
    pub account_weight: f64,
    /// The factor on the histogram of rows per person, if the job has one.
    pub size_weight: Option<f64>,
    /// Number of targets whose labels are counted. A single label counts only if it sets a bias.
    pub targets: usize,
    /// Whether the counts of labels set the initial biases.
    pub sets_biases: bool,
    /// The total of the agencies' declared records.
    pub declared: u64,
}

impl RowCountPlan {
    /// Plans the counts after statistics of this length and norm. Returns `None` if the job counts no rows.
    pub(crate) fn new(
        spec: &JobSpec,
        version: Version,
        statistics_len: usize,
        statistics_norm: f64,
        declared: u64,
    ) -> Option<Self> {
        let is_private = spec.privacy.mode.is_private();
        let has_sizes = spec.unit() == Unit::Person && spec.data.has_label();
        let (account_weight, size_weight) = match statistics_len {
            0 if has_sizes => (0.6, 0.8),
            _ if statistics_len == 0 || !is_private => (1.0, 0.0),
            _ => (WEIGHT * statistics_norm, SIZE_WEIGHT * statistics_norm),
        };
        let mut outcomes = spec.data.counted_outcomes(is_private);
        let is_wanted = spec.training.count_unusable_files != Some(false);
        if is_wanted && version.counts_unusable_files() && spec.data.may_read_files() {
            outcomes.push(RowOutcome::UNUSABLE_FILE);
        }
        if version.counts_filled_cells() {
            outcomes.extend(spec.data.filled_outcomes());
        }
        if version.counts_unknown_tokens() {
            outcomes.extend(spec.data.unknown_token_outcomes());
        }
        if spec.accounts_for_targets(version) {
            outcomes.extend(spec.data.target_outcomes());
        }
        outcomes.sort_unstable();
        // A job that continues a model has no statistics, and keeps that model's biases.
        let sets_biases = statistics_len > 0 && spec.starts_from_base_rates();
        let counts_labels = sets_biases || spec.data.label.has_targets();
        spec.counts_rows().then_some(Self {
            statistics_len,
            statistics_norm,
            outcomes,
            counts_units: is_private,
            account_weight,
            size_weight: has_sizes.then_some(size_weight),
            targets: spec.data.label.columns().filter(|_| counts_labels).count(),
            sets_biases,
            declared,
        })
    }

    /// Returns the number of counts.
    #[must_use]
    pub fn count_len(&self) -> usize {
        self.outcomes.len() + self.size_weight.map_or(0, |_| SIZE_BINS) + 2 * self.targets
    }

    /// Returns the factor on the counts of labels. All targets together then weigh `LABEL_WEIGHT` times the outcomes.
    #[must_use]
    pub fn target_weight(&self) -> f64 {
        LABEL_WEIGHT * self.account_weight / (self.targets.max(1) as f64).sqrt()
    }

    /// Returns the L2 bound on one privacy unit's whole vector.
    pub(crate) fn norm(&self) -> f64 {
        let labels = if self.targets > 0 { LABEL_WEIGHT * self.account_weight } else { 0.0 };
        let sizes = self.size_weight.unwrap_or(0.0);
        let parts = [self.statistics_norm, self.account_weight, sizes, labels];
        parts.iter().map(|norm| norm * norm).sum::<f64>().sqrt()
    }

    /// Returns the most that one privacy unit adds to a count.
    pub(crate) fn max_weight(&self) -> f64 {
        let label = if self.targets > 0 { self.target_weight() } else { 0.0 };
        self.account_weight.max(self.size_weight.unwrap_or(0.0)).max(label)
    }
}
