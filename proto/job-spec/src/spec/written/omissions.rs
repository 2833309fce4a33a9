//! Which omitted settings a job derives. A default depends on the values of other settings, and not on whether the file states
//! them. Manifests hold only the resulting values.

use super::WrittenJob;
use crate::spec::recipe::Passes;

impl WrittenJob {
    /// Whether the job leaves anything to the party that resolves it. A complete job, such as a saved one, gets no defaults,
    /// because the optional settings that it omits are off.
    #[must_use]
    pub fn has_omissions(&self) -> bool {
        !self.is_complete
    }

    /// Gives a query today's statistical methods. A file that was written by hand names none, which means the oldest.
    pub fn use_current_query_methods(&mut self) {
        if let Some(query) = self.query.take_if(|query| !query.has_current_methods()) {
            self.query = Some(query.with_current_methods());
        }
    }

    /// Returns the derived settings of the training steps, as (section, key).
    pub(super) fn derived_steps(&self) -> Vec<(&'static str, &'static str)> {
        let names = [
            (self.stated.rounds.is_none(), "training", "rounds"),
            (self.derives_calibration(), "training", "calibration_rounds"),
            (self.stated.learning_rate.is_none(), "training", "learning_rate"),
            (self.derives_final_rate(), "training", "final_learning_rate"),
            (self.derives_momentum(), "training", "momentum"),
            (self.derives_optimiser(), "training", "optimiser"),
            (self.stated.clip_norm.is_none(), "privacy", "clip_norm"),
            (self.stated.sampling_rate.is_none(), "privacy", "sampling_rate"),
        ];
        let derived = names.into_iter().filter(|(is_derived, ..)| *is_derived);
        derived.map(|(_, section, key)| (section, key)).collect()
    }

    /// Returns the job's `passes` if the tuning recipe applies.
    pub(in crate::spec) fn recipe(&self) -> Option<Passes> {
        self.passes.filter(|_| self.model.tunes_language_model() && self.training.local.is_none())
    }

    /// Whether the job gets its family's optimiser and a falling learning rate. It then has neither `server` nor `local`.
    pub(in crate::spec) fn has_usual_steps(&self) -> bool {
        self.has_omissions() && self.training.server.is_none() && self.training.local.is_none()
    }

    pub(in crate::spec) fn derives_optimiser(&self) -> bool {
        self.stated.optimiser.is_none() && self.has_usual_steps()
    }

    pub(in crate::spec) fn derives_momentum(&self) -> bool {
        self.stated.momentum.is_none() && self.has_usual_steps()
    }

    pub(in crate::spec) fn derives_final_rate(&self) -> bool {
        self.training.final_learning_rate.is_none()
            && (self.has_usual_steps() || self.recipe().is_some())
    }

    pub(in crate::spec) fn derives_calibration(&self) -> bool {
        self.stated.calibration_rounds.is_none()
    }

    pub(in crate::spec) fn derives_evaluation_noise(&self) -> bool {
        self.evaluation.is_some() && self.stated.evaluation_noise.is_none()
    }

    pub(in crate::spec) fn derives_fairness_noise(&self) -> bool {
        self.fairness.is_some() && self.stated.fairness_noise.is_none()
    }

    pub(in crate::spec) fn derives_tree_method(&self) -> bool {
        self.stated.tree_method.is_none() && self.model.family().forest().is_some()
    }
}
