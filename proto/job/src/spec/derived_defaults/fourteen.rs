//! The defaults that need manifest version 14. Each is an optional setting with an entry in `spec/version/fourteen.rs`.
//!
//! Reading a job file never sets them, so a stored job keeps its meaning and older software can read a submitted file.
//! [`WrittenJob::resolve`] sets them, unless the file omits nothing or [`WrittenJob::version_limit`] is lower.

use tributary_dp::Unit;

use super::{JobSpec, ModelSpec, WrittenJob};
use crate::data::DEFAULT_EMBEDDING_NORM;
use crate::family::trees::{BUCKETS, Method};
use crate::spec::has_target_epsilon;
use crate::spec::training::{centring_rounds, tail_rounds};

/// A job with at least this many default calibration rounds gives some of them to its final tail rounds.
const AMPLE_CALIBRATION_ROUNDS: u32 = 10;

/// The default of `model.folds`, if the columns to cross-fit have at most this many counts in a fold.
const DEFAULT_FOLDS: u32 = 5;
const MAX_COUNTS_PER_FOLD: usize = 400_000;

impl WrittenJob {
    /// Whether defaults may change what a head reads.
    pub(super) fn chooses_head_input(&self) -> bool {
        self.may_transform_inputs() && !self.predecessor.has_head && self.from_job.is_none()
    }

    /// Whether [`Self::resolve`] will choose the defaults of manifest version 14.
    #[must_use]
    pub fn gets_defaults_of_version_14(&self) -> bool {
        self.has_omissions() && !self.version_limit().predates_release_0_5()
    }
}

/// Sets the omitted settings. The steps are chosen afterwards.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    // If the privacy unit is the agency, no rows are counted, and the setting only keeps the rows of persons.
    let has_effect = job.unit() != Unit::Silo || job.data.person_column.is_some();
    job.data.row_account |= has_effect && written.may_turn_on(written.stated.row_account);
    if written.chooses_head_input()
        && let Some(norm) = job.model.embedding_norm_mut()
    {
        norm.get_or_insert(DEFAULT_EMBEDDING_NORM);
    }
    if let Some(evaluation) = job.evaluation.as_mut().filter(|_| job.data.is_language_model()) {
        evaluation.per_record.get_or_insert(true);
    }
    let derives_noise =
        written.derives_evaluation_noise() || (written.is_independent() && has_target_epsilon(job));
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
pub(super) fn fill_dependent(job: &mut JobSpec, written: &WrittenJob) {
    // These settings concern training, and would change a model that is only evaluated.
    if job.only_evaluates() {
        return;
    }
    if job.training.tail_rounds.is_none() || written.is_independent() {
        let usual = tail_rounds::default_rounds(job);
        job.training.tail_rounds = job.training.tail_rounds.or(usual);
        if written.derives_calibration()
            && job.training.calibration_rounds >= AMPLE_CALIBRATION_ROUNDS
        {
            job.training.calibration_rounds -=
                job.training.tail_round_count().min(usual.unwrap_or(0));
        }
    }
    if job.training.centring_rounds.is_none() && written.may_transform_inputs() {
        job.training.centring_rounds = centring_rounds::default_rounds(job);
    }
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
