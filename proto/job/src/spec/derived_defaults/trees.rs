//! The default settings of boosted trees. A setting is "open" if the job file omits it and its default is not yet
//! final.

use super::networks::mu;
use super::tree_sizes;
use super::{DefaultSettings, JobSpec, ModelSpec};
use crate::family::trees::{Method, Trees};

/// Typical Fisher information per record: the curvature `p * (1 - p)` of the log loss, rounded, if a fraction
/// `p = 0.25` of the labels is positive.
const FISHER_INFORMATION_PER_RECORD: f64 = 0.2;

/// Default number of rounds for greedy trees if evaluations select the model, as with early stopping.
const MAX_GREEDY_ROUNDS: u32 = 400;

/// Each field is true if the job file omits the tree setting of that name.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OpenTreeSettings {
    pub(super) method: bool,
    depth: bool,
    trees_per_round: bool,
    candidates: bool,
    trees: bool,
    pub(super) histogram_bins: bool,
    pub(super) folds: bool,
    /// `privacy.statistics_noise_multiplier`.
    statistics_noise: bool,
}

impl OpenTreeSettings {
    /// Finds the tree settings that a job file omits. `model` is the section as parsed, and `lacks` reports whether the
    /// file omits a (section, key).
    pub(super) fn new(model: &Trees, lacks: impl Fn(&str, &str) -> bool) -> Self {
        let (trees_per_round, candidates) = (model.trees_per_round == 0, model.candidates == 0);
        // `trees_per_round`, `candidates` and `privacy.clip_norm` have a different meaning with the methods `centred`
        // and `greedy`, so in edition 1 a file that sets any of them keeps method `random`.
        let is_untuned = trees_per_round && candidates && lacks("privacy", "clip_norm");
        let method = lacks("model", "method") && is_untuned;
        Self {
            method,
            depth: model.depth == 0,
            trees_per_round,
            candidates,
            trees: model.trees == 0,
            histogram_bins: model.histogram_bins == 0
                && (method || model.method == Method::Centred),
            folds: model.folds == 0,
            statistics_noise: lacks("privacy", "statistics_noise_multiplier"),
        }
    }

    /// Removes the open settings, and those derived from other settings, from `file`, which is `job` serialised as
    /// TOML.
    pub(super) fn leave_out(self, job: &JobSpec, file: &mut toml::Table) {
        let Some(trees) = job.model.family().forest() else { return };
        // If the method is open, `trees_per_round` may still change, so a capacity (`model.trees`) equal to
        // `rounds * trees_per_round` is a coincidence.
        let is_capacity_derived = !self.method
            && job.training.rounds.checked_mul(trees.trees_per_round) == Some(trees.trees);
        for (is_open, section, key) in [
            (self.method, "model", "method"),
            (self.depth, "model", "depth"),
            (self.trees_per_round, "model", "trees_per_round"),
            (self.candidates, "model", "candidates"),
            (self.trees || is_capacity_derived, "model", "trees"),
            (self.histogram_bins, "model", "histogram_bins"),
            (true, "model", "columns"),
            (self.statistics_noise, "privacy", "statistics_noise_multiplier"),
        ] {
            if let Some(section) = super::section(file, section).filter(|_| is_open) {
                section.remove(key);
            }
        }
        // Method `random` is not serialised, so it must be written explicitly or it would be read back as omitted.
        let is_untuned = self.trees_per_round && self.candidates && job.open.clip_norm;
        let was_explicit = !self.method && (is_untuned || job.open.is_independent);
        if let Some(model) = super::section(file, "model").filter(|_| was_explicit) {
            model.entry("method").or_insert("random".into());
        }
    }

    /// Sets the open settings of `job` to their values in `resolved`, the version of the job that was run.
    pub(super) fn take_from(self, job: &mut JobSpec, resolved: &JobSpec) {
        let (ModelSpec::Trees(trees), ModelSpec::Trees(chosen)) = (&mut job.model, &resolved.model)
        else {
            return;
        };
        self.copy(chosen, trees);
        if self.statistics_noise {
            job.privacy.statistics_noise_multiplier = resolved.privacy.statistics_noise_multiplier;
        }
    }

    /// Copies from `earlier` those open settings that `model` must share with it in order to continue its training. The
    /// copied settings are no longer open.
    pub(super) fn inherit(&mut self, model: &mut ModelSpec, earlier: &ModelSpec) {
        let (ModelSpec::Trees(trees), ModelSpec::Trees(earlier)) = (model, earlier) else { return };
        if self.method || trees.method == earlier.method {
            Self { trees: false, histogram_bins: false, ..*self }.copy(earlier, trees);
            (self.method, self.depth, self.folds) = (false, false, false);
            (self.trees_per_round, self.candidates) = (false, false);
        }
    }

    fn copy(self, from: &Trees, to: &mut Trees) {
        if self.method {
            to.method = from.method;
        }
        for (is_open, from, to) in [
            (self.depth, from.depth, &mut to.depth),
            (self.trees_per_round, from.trees_per_round, &mut to.trees_per_round),
            (self.candidates, from.candidates, &mut to.candidates),
            (self.trees, from.trees, &mut to.trees),
            (self.histogram_bins, from.histogram_bins, &mut to.histogram_bins),
            (self.folds, from.folds, &mut to.folds),
        ] {
            *to = if is_open { from } else { *to };
        }
    }
}

/// Chooses the open model settings and rounds of a tree job with this many records.
pub(super) fn fill_model(job: &mut JobSpec, records: u64) {
    let open = job.open.trees;
    let Some(stated) = job.model.family().forest() else { return };
    let can_be_greedy = (open.trees_per_round || stated.trees_per_round == 1)
        && (open.candidates
            || stated.candidates as usize <= Trees::column_cardinalities(&job.data).len());
    let method = if job.version_limit().predates_release_0_4() {
        Method::Random
    } else if job.privacy.mode.is_private() {
        Method::Centred
    } else if can_be_greedy {
        Method::Greedy
    } else {
        Method::Random
    };
    let ModelSpec::Trees(model) = &mut job.model else { return };
    open.copy(&Trees { method, ..Trees::default() }, model);
    let method = model.method;
    if open.statistics_noise {
        job.privacy.statistics_noise_multiplier =
            tree_sizes::default_statistics_noise(&job.privacy, method);
    }
    if job.open.rounds {
        job.training.rounds = default_rounds(job, method, records);
    }
    tree_sizes::fill_defaults(job, records);
    if let ModelSpec::Trees(model) = &job.model
        && job.open.rounds
        && job.open.is_independent
    {
        let capacity = model.trees / model.trees_per_round.max(1);
        job.training.rounds = job.training.rounds.min(capacity.max(1));
    }
}

/// Returns the training defaults of a job whose model section is complete. Every round uses all records.
pub(super) fn default_settings(job: &JobSpec, trees: &Trees, records: u64) -> DefaultSettings {
    let rounds = job.training.rounds;
    let learning_rate = match trees.method {
        Method::Greedy => greedy_learning_rate(job, records),
        Method::Random | Method::Centred => 1.0,
    };
    let clip_norm = trees.default_clip_norm(job.data.output_width());
    DefaultSettings { rounds, learning_rate, clip_norm, ..DefaultSettings::PLACEHOLDER }
}

/// Returns the default learning rate of greedy trees. A low rate overfits a small table less and is safer without early
/// stopping. A large table tolerates a high rate, which saves rounds. Multiclass models converge slowly, and a job with
/// few rounds needs a high rate on any table.
fn greedy_learning_rate(job: &JobSpec, records: u64) -> f32 {
    let by_size = match records {
        _ if !selects_model(job) => 0.5,
        20_000.. => 1.5,
        _ if records >= 10_000 || job.data.output_width() > 1 => 1.0,
        _ => 0.5,
    };
    // Raise the rate until rounds times rate is 40, but never above 2.5.
    (40.0 / job.training.rounds.max(1) as f32).clamp(by_size, 2.5)
}

/// Returns the default number of rounds. Large tables have a higher signal-to-noise ratio and benefit from more rounds.
fn default_rounds(job: &JobSpec, method: Method, records: u64) -> u32 {
    let information = FISHER_INFORMATION_PER_RECORD * records as f64;
    match method {
        Method::Greedy if selects_model(job) => MAX_GREEDY_ROUNDS,
        Method::Greedy => (1.5 * (records as f64).sqrt()).clamp(50.0, 400.0) as u32,
        _ if !job.privacy.mode.is_private() => 300,
        // The product measures the job's signal-to-noise ratio; `mu` is the job's Gaussian DP parameter.
        _ if mu(job) * information >= 2000.0 => 200,
        _ => 100,
    }
}

fn selects_model(job: &JobSpec) -> bool {
    job.evaluation.is_some_and(|evaluation| evaluation.selects_model())
}
