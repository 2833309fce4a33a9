//! The defaults that need manifest version 14. Each is an optional setting with an entry in `spec/version/fourteen.rs`.
//!
//! Reading a job file never sets them, so a stored job keeps its meaning and older software can read a submitted file.
//! [`JobSpec::resolve_defaults`] sets them, unless the file omits nothing or [`JobSpec::version_limit`] is lower.

use tributary_dp::Unit;

use super::{JobSpec, ModelSpec};
use crate::data::DEFAULT_EMBEDDING_NORM;
use crate::family::trees::{BUCKETS, Method};
use crate::spec::training::{centring_rounds, tail_rounds};
use crate::spec::version::has_target_epsilon;

/// A job with at least this many default calibration rounds gives some of them to its final tail rounds.
const AMPLE_CALIBRATION_ROUNDS: u32 = 10;

/// The default of `model.folds`, if the columns to cross-fit have at most this many counts in a fold.
const DEFAULT_FOLDS: u32 = 5;
const MAX_COUNTS_PER_FOLD: usize = 400_000;

impl JobSpec {
    /// Whether defaults may change what a head reads.
    pub(super) fn chooses_head_input(&self) -> bool {
        self.open.may_transform_inputs() && !self.open.continues_head && self.from_job.is_none()
    }

    /// Whether [`Self::resolve_defaults`] will choose the defaults of manifest version 14.
    #[must_use]
    pub fn gets_defaults_of_version_14(&self) -> bool {
        self.open.any() && !self.version_limit().predates_release_0_5()
    }
}

/// Sets the omitted settings. The other open settings have provisional values, and are chosen afterwards.
pub(super) fn fill(job: &mut JobSpec) {
    // If the privacy unit is the agency, no rows are counted, and the setting only keeps the rows of persons.
    job.data.row_account |= job.unit() != Unit::Silo || job.data.person_column.is_some();
    if job.chooses_head_input()
        && let Some(norm) = job.model.embedding_norm_mut()
    {
        norm.get_or_insert(DEFAULT_EMBEDDING_NORM);
    }
    if let Some(evaluation) = job.evaluation.as_mut().filter(|_| job.data.is_language_model()) {
        evaluation.per_record.get_or_insert(true);
    }
    let derives_noise =
        job.open.noise.evaluation || (job.open.is_independent && has_target_epsilon(job));
    let settings = &job.secure_aggregation;
    // A lost attempt is closed by a second, empty one.
    let can_lose_attempt = !settings.reserve_spare_attempts && settings.max_attempts > 1;
    if let Some(evaluation) = &mut job.evaluation
        && derives_noise
        && evaluation.every.is_none()
        && can_lose_attempt
    {
        evaluation.single_attempt.get_or_insert(true);
    }
}

/// Sets the omitted settings that depend on the final rounds and model.
pub(super) fn fill_dependent(job: &mut JobSpec) {
    // These settings concern training, and would change a model that is only evaluated.
    if job.only_evaluates() {
        return;
    }
    if job.training.tail_rounds.is_none() || job.open.is_independent {
        let usual = tail_rounds::default_rounds(job);
        job.training.tail_rounds = job.training.tail_rounds.or(usual);
        if job.open.calibration_rounds
            && job.training.calibration_rounds >= AMPLE_CALIBRATION_ROUNDS
        {
            job.training.calibration_rounds -=
                job.training.tail_round_count().min(usual.unwrap_or(0));
        }
    }
    if job.training.centring_rounds.is_none() && job.open.may_transform_inputs() {
        job.training.centring_rounds = centring_rounds::default_rounds(job);
    }
    let ModelSpec::Trees(trees) = &mut job.model else { return };
    if trees.method == Method::Centred && job.data.label.exposure.is_some() {
        job.data.balance_exposures.get_or_insert(true);
    }
    if job.open.trees.folds && trees.method == Method::Greedy {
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

/// Copies the settings that this module chooses from `resolved`, the specification with which `job` was run.
pub(super) fn take_from(job: &mut JobSpec, resolved: &JobSpec) {
    job.data.row_account |= resolved.data.row_account;
    if let Some(norm) = job.model.embedding_norm_mut() {
        *norm = norm.or(resolved.model.embedding_norm());
    }
    job.data.balance_exposures = job.data.balance_exposures.or(resolved.data.balance_exposures);
    let (training, chosen) = (&mut job.training, &resolved.training);
    training.tail_rounds = training.tail_rounds.or(chosen.tail_rounds);
    training.centring_rounds = training.centring_rounds.or(chosen.centring_rounds);
    if let Some((evaluation, chosen)) = job.evaluation.as_mut().zip(resolved.evaluation) {
        evaluation.single_attempt = evaluation.single_attempt.or(chosen.single_attempt);
        evaluation.per_record = evaluation.per_record.or(chosen.per_record);
    }
}
