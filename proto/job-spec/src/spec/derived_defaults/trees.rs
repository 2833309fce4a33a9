//! The default settings of boosted trees. A setting is "open" if the job file omits it.

use super::networks::mu;
use super::tree_sizes;
use super::{DefaultSettings, JobSpec, ModelSpec, WrittenJob};
use crate::family::trees::{BUCKETS, Method, Trees};

/// Typical Fisher information per record: the curvature `p * (1 - p)` of the log loss, rounded, if a fraction
/// `p = 0.25` of the labels is positive.
const FISHER_INFORMATION_PER_RECORD: f64 = 0.2;

/// Default number of rounds for greedy trees if evaluations select the model, as with early stopping.
const MAX_GREEDY_ROUNDS: u32 = 400;

/// The default of `model.folds`, if the columns to cross-fit have at most this many counts in a fold.
const DEFAULT_FOLDS: u32 = 5;
const MAX_COUNTS_PER_FOLD: usize = 400_000;

/// Chooses the open model settings and rounds of a tree job with this many records.
pub(super) fn fill_model(job: &mut JobSpec, written: &WrittenJob, records: u64) {
    let Some(stated) = written.model.family().forest() else { return };
    let can_be_greedy = stated.trees_per_round <= 1
        && stated.candidates as usize <= Trees::column_cardinalities(&job.data).len();
    let method = if job.privacy.mode.is_private() {
        Method::Centred
    } else if can_be_greedy {
        Method::Greedy
    } else {
        Method::Random
    };
    let ModelSpec::Trees(model) = &mut job.model else { return };
    let method = if written.derives_tree_method() { method } else { model.method };
    *model = Trees { method, ..stated.clone() };
    if written.stated.statistics_noise.is_none() {
        job.privacy.statistics_noise_multiplier =
            tree_sizes::default_statistics_noise(&job.privacy, method);
    }
    if written.stated.rounds.is_none() {
        job.training.rounds = default_rounds(job, method, records);
    }
    tree_sizes::fill_defaults(job, records);
    if let ModelSpec::Trees(model) = &job.model
        && written.stated.rounds.is_none()
    {
        let capacity = model.trees / model.trees_per_round.max(1);
        job.training.rounds = job.training.rounds.min(capacity.max(1));
    }
}

/// Sets the omitted settings that depend on the final method and columns.
pub(super) fn fill_dependent(job: &mut JobSpec, written: &WrittenJob) {
    let ModelSpec::Trees(trees) = &mut job.model else { return };
    if trees.method == Method::Centred && job.data.label.exposure.is_some() {
        job.data.balance_exposures.get_or_insert(true);
    }
    if trees.folds == 0 && !written.predecessor.has_trees && trees.method == Method::Greedy {
        let wide = trees.columns.iter().map(|v| *v as usize).filter(|v| *v >= BUCKETS);
        let counts = wide.sum::<usize>().saturating_mul(job.data.output_width().max(2));
        // Two folds keep the statistics round of a very wide table short.
        trees.folds = match counts {
            0 => 0,
            1..=MAX_COUNTS_PER_FOLD => DEFAULT_FOLDS,
            _ => 2,
        };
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
    DefaultSettings { rounds, learning_rate, clip_norm, ..DefaultSettings::PLAIN }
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
