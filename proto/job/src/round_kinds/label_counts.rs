//! Reads each target's noisy number of labels, and its rate of yes, from the counts of the statistics round.
//!
//! The numbers only inform. No target is switched off, because on an exact count one record would decide that.

use std::f64::consts::SQRT_2;

use super::row_account::round_if_exact;
use crate::arithmetic::ln_ratio;
use crate::model::state::ModelState;
use crate::plan::Plan;
use crate::spec::{JobSpec, Task, printable};

/// A count within this many standard deviations of its noise may be zero.
const NOISE_DEVIATIONS: f64 = 3.0;

/// Fewer labels than this teach a model next to nothing, even without noise.
const MIN_LABELS: f64 = 10.0;

/// An answer that no record gives counts as this many, as in the Haldane–Anscombe correction.
const MIN_ANSWERS: f64 = 0.5;

impl Plan {
    /// Returns the number of privacy units that have a label, for each target, and the standard deviation of its noise.
    /// It is `None` if the job has not counted its labels.
    #[must_use]
    pub fn label_counts(&self, state: &ModelState) -> Option<(Vec<f64>, f64)> {
        let (answers, noise) = self.decode_answers(state)?;
        let total = |[yes, other]: [f64; 2]| round_if_exact(yes + other, noise);
        Some((answers.into_iter().map(total).collect(), SQRT_2 * noise))
    }

    /// Sets the biases of a job that [starts from base rates](JobSpec::starts_from_base_rates), once `state` has its counts.
    /// A count below its noise is raised to it, so the log-odds stay moderate if the labels are too few to tell.
    pub(super) fn set_initial_biases(&self, spec: &JobSpec, state: &mut ModelState) {
        let Some((answers, noise)) = self.decode_answers(state) else { return };
        let first_bias = state.parameters.len().saturating_sub(spec.data.output_width());
        for task in spec.data.label.tasks().into_iter().filter(Task::is_yes_or_no) {
            let bias = state.parameters.get_mut(first_bias + task.outputs.start);
            if let (Some(bias), Some(counts)) = (bias, answers.get(task.target)) {
                let [yes, no] = counts.map(|count| count.max(noise).max(MIN_ANSWERS));
                *bias = ln_ratio(yes, no) as f32;
            }
        }
    }

    /// Returns each target's counts of yes and of all other labels, and the standard deviation of the noise in one count.
    fn decode_answers(&self, state: &ModelState) -> Option<(Vec<[f64; 2]>, f64)> {
        let (_, plan) = self.row_count_plan().filter(|(_, plan)| plan.targets > 0)?;
        let (counts, noise) = self.decode_counts(state, plan.target_weight())?;
        let (pairs, _) = counts.get(plan.count_len() - 2 * plan.targets..)?.as_chunks();
        Some((pairs.to_vec(), noise))
    }

    /// Returns a warning that names the offered targets whose count of labels is near zero.
    #[must_use]
    pub fn unlabelled_targets_warning(&self, spec: &JobSpec, state: &ModelState) -> Option<String> {
        let (counts, noise) = self.label_counts(state).filter(|_| spec.data.label.has_targets())?;
        let limit = MIN_LABELS.max(NOISE_DEVIATIONS * noise);
        let targets = spec
            .data
            .label
            .columns()
            .zip(counts)
            .filter(|(column, count)| *count < limit && !spec.data.is_unoffered(column));
        let names: Vec<String> = targets.map(|(column, _)| printable(column)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "The agencies may have few or no labels for {} (a noisy count below {limit:.0}), so the model may not have learned \
                 to predict that. Check that the column and its values are spelled as in the job, or add an agency that \
                 has such labels.",
                names.join(", ")
            )
        })
    }
}
