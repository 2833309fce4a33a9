//! The setting `defaults`. In edition 2 a default depends on the values of other settings, and not on whether the file states
//! them. Edition 1 keeps the plans of released job files. Manifests hold only the resulting values.

use super::{JobSpec, OmittedSettings, recipe};

impl JobSpec {
    /// The line that gives a job file the newest edition.
    pub const NEWEST_DEFAULTS: &str = "defaults = 2";

    /// Whether the job has edition 2, and its defaults have yet to be resolved.
    pub(in crate::spec) fn has_independent_defaults(&self) -> bool {
        self.defaults == Some(2)
    }

    /// Removes `defaults` for software that lacks it. If a stated setting would then turn off the default optimiser, the job
    /// states that optimiser too.
    pub fn use_first_edition(&mut self) {
        let OmittedSettings { learning_rate, final_learning_rate, momentum, optimiser, .. } =
            self.open;
        let omits_all = learning_rate && final_learning_rate && momentum && optimiser;
        if !omits_all && recipe::passes(self).is_none() {
            (self.open.optimiser, self.open.momentum) = (false, false);
            self.open.final_learning_rate &= learning_rate;
            self.open.has_usual_steps = false;
        }
        (self.defaults, self.open.is_independent) = (None, false);
    }
}

impl OmittedSettings {
    /// Opens the omitted settings that edition 1 closes because the file states another one.
    pub(super) fn make_independent(&mut self, job: &JobSpec, lacks: impl Fn(&str, &str) -> bool) {
        let has_usual_steps = job.training.server.is_none() && job.training.local.is_none();
        let is_open = |key| has_usual_steps && lacks("training", key);
        (self.is_independent, self.has_usual_steps) = (true, has_usual_steps);
        self.optimiser = is_open("optimiser") && is_open("optimizer");
        self.momentum = is_open("momentum");
        self.final_learning_rate = is_open("final_learning_rate");
        self.calibration_rounds = lacks("training", "calibration_rounds");
        if let Some(trees) = job.model.family().forest().filter(|_| lacks("model", "method")) {
            self.trees.method = true;
            self.trees.histogram_bins = trees.histogram_bins == 0;
        }
    }

    /// Whether defaults may change what a learning rate and a clip norm act on. In edition 1, stated ones were chosen for
    /// plain inputs.
    pub(super) fn may_transform_inputs(self) -> bool {
        self.has_usual_steps && (self.clip_norm || self.is_independent)
    }
}
