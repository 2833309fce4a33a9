//! The settings that every resolved job has, but that a job file may omit.

use std::mem::take;

use crate::family::trees::Method;
use crate::spec::has_target_epsilon;
use crate::spec::{JobSpec, ModelSpec, OptimiserKind};

/// Each field is `None` if the file omits the setting. Settings that are optional in a resolved job too stay in their sections.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::spec) struct StatedSettings {
    pub rounds: Option<u32>,
    pub calibration_rounds: Option<u32>,
    pub learning_rate: Option<f32>,
    pub momentum: Option<f32>,
    pub optimiser: Option<OptimiserKind>,
    pub clip_norm: Option<f64>,
    pub sampling_rate: Option<f64>,
    pub statistics_noise: Option<f64>,
    pub evaluation_noise: Option<f64>,
    pub fairness_noise: Option<f64>,
    pub tree_method: Option<Method>,
    pub row_account: Option<bool>,
    pub secret_split: Option<bool>,
    pub refreshable: Option<bool>,
    pub skip_missing_targets: Option<bool>,
}

impl StatedSettings {
    /// Takes the settings from a parsed file. `states` reports whether the file has a (section, key).
    pub(super) fn take(job: &mut JobSpec, states: &dyn Fn(&str, &str) -> bool) -> Self {
        let tree_method = job.model.family().forest().map(|trees| trees.method);
        // Without a target epsilon there is no budget to divide, so the sections' fixed noise counts as stated.
        let has_fixed_noise = !has_target_epsilon(job);
        let has_noise = |section| has_fixed_noise || states(section, "noise_multiplier");
        let has_statistics_noise = (has_fixed_noise && tree_method.is_none())
            || states("privacy", "statistics_noise_multiplier");
        let has_optimiser = states("training", "optimiser") || states("training", "optimizer");
        let JobSpec { training, privacy, data, evaluation, fairness, .. } = job;
        Self {
            rounds: states("training", "rounds").then_some(take(&mut training.rounds)),
            calibration_rounds: states("training", "calibration_rounds")
                .then_some(take(&mut training.calibration_rounds)),
            learning_rate: states("training", "learning_rate")
                .then_some(take(&mut training.learning_rate)),
            momentum: states("training", "momentum").then_some(take(&mut training.momentum)),
            clip_norm: states("privacy", "clip_norm").then_some(take(&mut privacy.clip_norm)),
            sampling_rate: states("privacy", "sampling_rate")
                .then_some(take(&mut privacy.sampling_rate)),
            optimiser: has_optimiser.then_some(take(&mut training.optimiser)),
            statistics_noise: has_statistics_noise.then_some(privacy.statistics_noise_multiplier),
            evaluation_noise: evaluation
                .filter(|_| has_noise("evaluation"))
                .map(|section| section.noise_multiplier),
            fairness_noise: fairness
                .as_ref()
                .filter(|_| has_noise("fairness"))
                .map(|section| section.noise_multiplier),
            tree_method: tree_method.filter(|_| states("model", "method")),
            row_account: states("data", "row_account").then_some(data.row_account),
            secret_split: states("data", "secret_split").then_some(data.secret_split),
            refreshable: states("data", "refreshable").then_some(data.refreshable),
            skip_missing_targets: states("data", "skip_missing_targets")
                .then_some(data.skip_missing_targets),
        }
    }

    /// Puts the stated values back into their sections.
    pub(super) fn put(&self, job: &mut JobSpec) {
        job.training.rounds = self.rounds.unwrap_or_default();
        job.training.calibration_rounds = self.calibration_rounds.unwrap_or_default();
        job.training.learning_rate = self.learning_rate.unwrap_or_default();
        job.training.momentum = self.momentum.unwrap_or_default();
        job.training.optimiser = self.optimiser.unwrap_or_default();
        job.privacy.clip_norm = self.clip_norm.unwrap_or_default();
        job.privacy.sampling_rate = self.sampling_rate.unwrap_or_default();
        if let (ModelSpec::Trees(trees), Some(method)) = (&mut job.model, self.tree_method) {
            trees.method = method;
        }
    }

    /// Returns the switches of `[data]` that are stated as `false`, each with its value in `job`.
    pub(super) fn switches_turned_off(&self, job: &JobSpec) -> Vec<(&'static str, bool)> {
        let switches = [
            ("row_account", self.row_account, job.data.row_account),
            ("secret_split", self.secret_split, job.data.secret_split),
            ("skip_missing_targets", self.skip_missing_targets, job.data.skip_missing_targets),
        ];
        let turned_off = switches.into_iter().filter(|(_, stated, _)| *stated == Some(false));
        turned_off.map(|(key, _, value)| (key, value)).collect()
    }
}
