//! Reads the noisy number of labels of each of several targets from the counts of the statistics round.
//!
//! The counts only inform. No target is switched off, because on an exact count one record would decide that.

use crate::model::state::ModelState;
use crate::plan::Plan;
use crate::spec::{JobSpec, printable};

/// A count within this many standard deviations of its noise may be zero.
const NOISE_DEVIATIONS: f64 = 3.0;

/// Fewer labels than this teach a model next to nothing, even without noise.
const MIN_LABELS: f64 = 10.0;

impl Plan {
    /// Returns the number of privacy units that have a label, for each of several targets, and the standard deviation of its
    /// noise. It is `None` for a single label, and if the job has not counted its rows.
    #[must_use]
    pub fn label_counts(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        let (_, plan) = self.row_count_plan().filter(|(_, plan)| plan.targets > 0)?;
        let (counts, noise) = self.decode_counts(state, plan.target_weight())?;
        Some((counts.get(plan.count_len() - plan.targets..)?.to_vec(), noise))
    }

    /// Returns a warning that names the targets whose count of labels is near zero.
    pub(super) fn unlabelled_targets_warning(
        &self,
        spec: &JobSpec,
        state: &ModelState,
    ) -> Option<String> {
        let (counts, noise) = self.label_counts(state)?;
        let limit = MIN_LABELS.max(NOISE_DEVIATIONS * noise);
        let targets = spec.data.label.columns().zip(counts).filter(|(_, count)| *count < limit);
        let names: Vec<String> = targets.map(|(column, _)| printable(column)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "The agencies have few or no labels for {} (a count below {limit:.0}), so the model may not have learned \
                 to predict that. Check that the column and its values are spelled as in the job, or add an agency that \
                 has such labels.",
                names.join(", ")
            )
        })
    }
}
