//! Reads each target's count of labels from a training round's sum, and says when a target has lost them.
//! The statistical test is in [`crate::model::label_watch`].

use crate::model::label_watch::LabelWatch;
use crate::model::state::ModelState;
use crate::plan::Plan;
use crate::round_kinds::Round;
use crate::spec::{JobSpec, printable};

/// The statistics round's count is lowered by this many standard deviations, so that its own noise raises no alarm.
const FIRST_COUNT_DEVIATIONS: f64 = 3.0;

/// Records in `next` the round's `counts` of labelled units in its sample, whose noise has the standard deviation `noise`.
pub(super) fn watch(round: &Round<'_>, counts: &[f64], noise: f64, next: &mut ModelState) {
    let Round { plan, operation, state, .. } = *round;
    let Some((first, first_noise)) = plan.label_counts(state) else { return };
    let rate = operation.sampling_rate() * (1.0 - operation.holdout);
    let mut watches = state.read_label_watches();
    watches.resize(counts.len(), LabelWatch::default());
    for ((watch, first), count) in watches.iter_mut().zip(first).zip(counts) {
        let half = rate * (first - FIRST_COUNT_DEVIATIONS * first_noise) / 2.0;
        if half > 0.0 {
            watch.add(state.completed + 1, half, *count, noise * noise + half);
        }
    }
    next.label_watches = Some(LabelWatch::encode(&watches));
}

impl ModelState {
    fn read_label_watches(&self) -> Vec<LabelWatch> {
        self.label_watches.as_deref().map(LabelWatch::decode).unwrap_or_default()
    }

    /// Describes in a clause the targets whose loss of labels showed in `from_round` or later, if there are any.
    #[must_use]
    pub fn describe_lost_labels(&self, spec: &JobSpec, from_round: u32) -> Option<String> {
        let targets = spec.data.label.columns().zip(self.read_label_watches());
        let lost = targets.filter(|(_, watch)| watch.lost_round >= from_round.max(1));
        let names = Vec::from_iter(
            lost.map(|(name, watch)| format!("{} (round {})", printable(name), watch.lost_round)),
        );
        (!names.is_empty()).then(|| {
            format!(
                "the noisy count of labels at all agencies fell to a small part of the first round's for {}",
                names.join(", ")
            )
        })
    }
}

impl Plan {
    /// Returns the warning about labels that disappeared during training.
    pub(crate) fn lost_labels_warning(spec: &JobSpec, state: &ModelState) -> Option<String> {
        let lost = state.describe_lost_labels(spec, 1)?;
        Some(format!(
            "Labels were missing during training: {lost}. Check whether an agency has left or has exported an empty column."
        ))
    }
}
