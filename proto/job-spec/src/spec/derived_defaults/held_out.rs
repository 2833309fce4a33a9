//! The defaults that decide which records a job holds out, and how it evaluates its model on them.

use super::{JobSpec, WrittenJob};
use crate::spec::has_target_epsilon;
use crate::spec::stage::Holdout;

/// Sets the omitted settings of the split. A job that builds on a model keeps that model's split.
pub(super) fn fill_split(job: &mut JobSpec, written: &WrittenJob) {
    if !job.splits_records() || written.inherits_split() {
        return;
    }
    job.data.secret_split |= written.stated.secret_split != Some(false);
    let own = Holdout::from_spec(job).map(|holdout| holdout.selection);
    let mut of_base = job.base_stages.iter().filter_map(|stage| stage.holdout.as_ref());
    let splits_like_base = of_base.any(|holdout| Some(&holdout.selection) == own.as_ref());
    if job.data.has_identifier() && !written.only_evaluates() && !splits_like_base {
        job.data.canonical_split.get_or_insert(true);
    }
}

/// Sets the omitted settings of `[evaluation]`, other than its noise.
pub(super) fn fill_evaluation(job: &mut JobSpec, written: &WrittenJob) {
    let has_budget = written.derives_evaluation_noise() || has_target_epsilon(job);
    let settings = &job.secure_aggregation;
    // A lost attempt is closed by a second, empty one.
    let can_lose_attempt = !settings.reserve_spare_attempts && settings.max_attempts > 1;
    let Some(evaluation) = &mut job.evaluation else { return };
    if job.data.is_language_model() {
        evaluation.per_record.get_or_insert(true);
    }
    if has_budget && evaluation.every.is_none() && can_lose_attempt {
        evaluation.single_attempt.get_or_insert(true);
    }
    let scores_start = written.starts_from_model()
        && !written.only_evaluates()
        && job.comparison_obstacle().is_none();
    if let Some(evaluation) = job.evaluation.as_mut().filter(|_| scores_start) {
        evaluation.score_start.get_or_insert(true);
    }
}
