//! The setting `defaults`, and which omitted settings each edition derives. A released edition never changes. Manifests hold
//! only the resulting values.

use super::WrittenJob;
use crate::family::trees::Method;
use crate::spec::JobSpec;
use crate::spec::recipe::Passes;

/// An edition of the rules for omitted settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// A stated learning rate or clip norm turns other defaults off.
    First,
    /// A default depends on the values of other settings, and not on whether the file states them.
    Second,
    /// Passes fall as the records grow, rounds need two thirds of the weight, and a switch that is stated as `false` stays off.
    Third,
}

impl Edition {
    /// Validation refuses the numbers that no edition has.
    pub(super) fn from_setting(defaults: Option<u32>) -> Self {
        match defaults {
            Some(3) => Self::Third,
            Some(2) => Self::Second,
            _ => Self::First,
        }
    }
}

impl JobSpec {
    /// The line that gives a job file the newest edition.
    pub const NEWEST_DEFAULTS: &str = "defaults = 3";
}

impl WrittenJob {
    /// Returns the edition of the job's defaults.
    #[must_use]
    pub fn edition(&self) -> Edition {
        Edition::from_setting(self.defaults)
    }

    /// Removes edition 3, and `passes` outside the tuning recipe, for software that lacks them. If that would change the job's
    /// schedule for these declared records, the job states its schedule.
    pub fn use_second_edition(&mut self, declared: &[u64]) {
        let schedule = |job: JobSpec| (Some(job.training.rounds), Some(job.privacy.sampling_rate));
        let wanted = schedule(self.resolve(declared));
        self.defaults = self.defaults.min(Some(2));
        self.passes = self.recipe();
        if schedule(self.resolve(declared)) != wanted {
            (self.stated.rounds, self.stated.sampling_rate) = wanted;
        }
    }

    /// Removes `defaults` for software that lacks it. If a stated setting would then turn off the default optimiser, the job
    /// states that optimiser too.
    pub fn use_first_edition(&mut self) {
        let training = self.outline().training;
        self.defaults = None;
        if !self.has_usual_steps() && self.recipe().is_none() {
            self.stated.optimiser = Some(training.optimiser);
            self.stated.momentum = Some(training.momentum);
            if self.stated.learning_rate.is_some() {
                self.training.final_learning_rate = training.final_learning_rate;
            }
        }
    }

    /// Whether the job leaves anything to the party that resolves it. A complete job, such as a stored one, gets none of the
    /// optional settings that later releases have made defaults.
    #[must_use]
    pub fn has_omissions(&self) -> bool {
        if self.is_query() || self.continuation.is_some() {
            return false;
        }
        self.is_independent()
            || self.passes.is_some()
            || !self.derived_steps().is_empty()
            || self.derives_histogram_bins()
            || self.derives_evaluation_noise()
            || self.derives_fairness_noise()
            || self.to_incomplete().first_records_limit().is_some()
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

    /// Whether stating a default's own value changes nothing.
    pub(in crate::spec) fn is_independent(&self) -> bool {
        self.edition() >= Edition::Second
    }

    /// Whether a default may turn on a switch with this stated value.
    pub(in crate::spec) fn may_turn_on(&self, stated: Option<bool>) -> bool {
        stated != Some(false) || self.edition() < Edition::Third
    }

    /// Returns the job's `passes` if the tuning recipe applies.
    pub(in crate::spec) fn recipe(&self) -> Option<Passes> {
        self.passes.filter(|_| self.model.tunes_language_model() && self.training.local.is_none())
    }

    /// Whether the job gets its family's optimiser and a falling learning rate. It then has neither `server` nor `local`. In
    /// edition 1 it also omits the optimiser, the momentum and both learning rates.
    pub(in crate::spec) fn has_usual_steps(&self) -> bool {
        let (stated, training) = (&self.stated, &self.training);
        let omits_all = stated.optimiser.is_none()
            && stated.momentum.is_none()
            && stated.learning_rate.is_none()
            && training.final_learning_rate.is_none();
        training.server.is_none()
            && training.local.is_none()
            && (omits_all || self.is_independent())
    }

    /// Whether defaults may change what a learning rate and a clip norm act on. In edition 1, stated ones were chosen for
    /// plain inputs.
    pub(in crate::spec) fn may_transform_inputs(&self) -> bool {
        self.has_usual_steps() && (self.stated.clip_norm.is_none() || self.is_independent())
    }

    pub(in crate::spec) fn derives_optimiser(&self) -> bool {
        self.stated.optimiser.is_none() && self.derives_update_rule()
    }

    pub(in crate::spec) fn derives_momentum(&self) -> bool {
        self.stated.momentum.is_none() && self.derives_update_rule()
    }

    /// A server rule replaces the optimiser and its momentum.
    fn derives_update_rule(&self) -> bool {
        self.has_usual_steps() || (self.recipe().is_some() && self.training.server.is_none())
    }

    pub(in crate::spec) fn derives_final_rate(&self) -> bool {
        self.training.final_learning_rate.is_none()
            && (self.has_usual_steps() || self.recipe().is_some())
    }

    pub(in crate::spec) fn derives_calibration(&self) -> bool {
        self.stated.calibration_rounds.is_none() && self.may_derive_calibration()
    }

    pub(super) fn may_derive_calibration(&self) -> bool {
        self.stated.clip_norm.is_none() || self.is_independent()
    }

    pub(in crate::spec) fn derives_evaluation_noise(&self) -> bool {
        self.evaluation.is_some() && self.stated.evaluation_noise.is_none()
    }

    pub(in crate::spec) fn derives_fairness_noise(&self) -> bool {
        self.fairness.is_some() && self.stated.fairness_noise.is_none()
    }

    pub(in crate::spec) fn derives_tree_method(&self) -> bool {
        self.stated.tree_method.is_none() && self.may_derive_tree_method()
    }

    /// `trees_per_round`, `candidates` and `privacy.clip_norm` have a different meaning with the methods `centred` and `greedy`,
    /// so in edition 1 a file that sets any of them keeps method `random`.
    pub(super) fn may_derive_tree_method(&self) -> bool {
        let Some(trees) = self.model.family().forest() else { return false };
        let is_untuned =
            trees.trees_per_round == 0 && trees.candidates == 0 && self.stated.clip_norm.is_none();
        is_untuned || self.is_independent()
    }

    fn derives_histogram_bins(&self) -> bool {
        self.model.family().forest().is_some_and(|trees| trees.histogram_bins == 0)
            && (self.derives_tree_method() || self.stated.tree_method == Some(Method::Centred))
    }
}
