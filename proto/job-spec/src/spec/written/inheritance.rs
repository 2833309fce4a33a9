//! The settings that a job takes from the job whose model it continues, or from its own manifest.

use super::WrittenJob;
use crate::spec::derived_defaults::{DefaultSettings, fill_steps};
use crate::spec::{DataSpec, JobSpec, ModelSpec};

impl WrittenJob {
    pub(in crate::spec) fn inherits_split(&self) -> bool {
        self.predecessor.has_split.unwrap_or(self.from_job.is_some())
    }

    /// Whether the job's first parameters are those of a trained model.
    pub(in crate::spec) fn starts_from_model(&self) -> bool {
        self.predecessor.has_split.is_some()
            || self.from_job.is_some()
            || self.model.starts_trained()
    }

    /// Splits the records in the same way as the job whose model this job continues or evaluates. Another split would
    /// hold out records that the model was trained on. `earlier` is `None` if that job held out nothing.
    pub fn inherit_split_from(&mut self, earlier: Option<&DataSpec>) {
        self.data.secret_split |=
            earlier.is_some_and(|data| data.secret_split) && self.to_incomplete().splits_records();
        if earlier.is_some_and(DataSpec::has_canonical_split)
            && self.to_incomplete().splits_records()
        {
            self.data.canonical_split.get_or_insert(true);
        }
        // The split depends on whether a record's missing cells are imputed.
        self.data.skip_missing_targets |= earlier.is_some_and(|data| data.skip_missing_targets);
        self.predecessor.has_split = Some(earlier.is_some());
        self.predecessor.key_column = earlier.and_then(|data| data.key_column.clone());
    }

    /// Takes the omitted method and shape of trees, and the input of a head, from the job whose model this job continues.
    /// Defaults differ between manifest versions, and a model can only be continued with the settings that it was trained with.
    pub fn inherit_defaults_from(&mut self, earlier: &JobSpec) {
        self.predecessor.has_head = self.model.embedding_norm_mut().is_some();
        copy_head_input(&mut self.model, &earlier.model);
        let Some((own, kept)) = self.model.family().forest().zip(earlier.model.family().forest())
        else {
            return;
        };
        let has_same_method = self.derives_tree_method() || own.method == kept.method;
        if has_same_method && self.is_private() == earlier.privacy.mode.is_private() {
            self.stated.tree_method = Some(kept.method);
            self.predecessor.has_trees = true;
            copy_tree_shape(&mut self.model, &earlier.model);
        }
    }

    /// Returns the job with its omitted settings taken from `run`, the specification with which it was run.
    #[must_use]
    pub fn complete_from(&self, run: &JobSpec) -> JobSpec {
        let mut job = JobSpec { passes: None, defaults: None, ..self.to_incomplete() };
        self.complete_steps(&mut job, run);
        self.complete_noise(&mut job, run);
        let (data, training) = (&mut job.data, &mut job.training);
        data.key_column = data.key_column.take().or_else(|| run.data.key_column.clone());
        data.secret_split |= run.data.secret_split;
        data.canonical_split = data.canonical_split.or(run.data.canonical_split);
        data.refreshable |= run.data.refreshable;
        data.skip_missing_targets |= run.data.skip_missing_targets;
        data.absent_targets.clone_from(&run.data.absent_targets);
        data.unoffered_targets.clone_from(&run.data.unoffered_targets);
        data.text_marks = data.text_marks.or(run.data.text_marks);
        data.max_windows_per_text = data.max_windows_per_text.or(run.data.max_windows_per_text);
        training.weighting = training.weighting.or(run.training.weighting);
        training.max_agency_weight = training.max_agency_weight.or(run.training.max_agency_weight);
        training.pretrained_learning_rate =
            training.pretrained_learning_rate.or(run.training.pretrained_learning_rate);
        training.new_layers =
            training.new_layers.take().or_else(|| run.training.new_layers.clone());
        training.min_weight_share = training.min_weight_share.or(run.training.min_weight_share);
        training.recount = training.recount.or(run.training.recount);
        training.count_unusable_files =
            training.count_unusable_files.or(run.training.count_unusable_files);
        training.account_for_targets =
            training.account_for_targets.or(run.training.account_for_targets);
        if self.has_omissions() {
            data.row_account |= run.data.row_account;
            data.balance_exposures = data.balance_exposures.or(run.data.balance_exposures);
            training.tail_rounds = training.tail_rounds.or(run.training.tail_rounds);
            training.centring_rounds = training.centring_rounds.or(run.training.centring_rounds);
            copy_head_input(&mut job.model, &run.model);
            if let Some((evaluation, chosen)) = job.evaluation.as_mut().zip(run.evaluation) {
                evaluation.single_attempt = evaluation.single_attempt.or(chosen.single_attempt);
                evaluation.per_record = evaluation.per_record.or(chosen.per_record);
                evaluation.score_start = evaluation.score_start.or(chosen.score_start);
            }
        }
        copy_tree_shape(&mut job.model, &run.model);
        if let (ModelSpec::Trees(own), ModelSpec::Trees(chosen)) = (&mut job.model, &run.model) {
            copy_size(&mut own.trees, chosen.trees);
            copy_size(&mut own.histogram_bins, chosen.histogram_bins);
            own.columns.clone_from(&chosen.columns);
            if self.derives_tree_method() {
                own.method = chosen.method;
            }
        }
        job
    }

    fn complete_steps(&self, job: &mut JobSpec, run: &JobSpec) {
        let (training, privacy) = (&run.training, &run.privacy);
        let chosen = DefaultSettings {
            rounds: training.rounds,
            learning_rate: training.learning_rate,
            final_learning_rate: training.final_learning_rate,
            momentum: training.momentum,
            optimiser: training.optimiser,
            clip_norm: privacy.clip_norm,
            sampling_rate: privacy.sampling_rate,
        };
        fill_steps(job, self, &chosen);
        if self.derives_calibration() {
            job.training.calibration_rounds = training.calibration_rounds;
        }
        if self.stated.clip_norm.is_none()
            && (self.model.has_own_loss() || privacy.widens_clip_norm())
        {
            job.privacy.adaptive_clip = job.privacy.adaptive_clip.or(privacy.adaptive_clip);
        }
    }

    fn complete_noise(&self, job: &mut JobSpec, run: &JobSpec) {
        let stated = &self.stated;
        job.privacy.least_noise |= run.privacy.least_noise;
        job.privacy.statistics_noise_multiplier =
            stated.statistics_noise.unwrap_or(run.privacy.statistics_noise_multiplier);
        if let Some((own, chosen)) = job.evaluation.as_mut().zip(run.evaluation) {
            own.noise_multiplier = stated.evaluation_noise.unwrap_or(chosen.noise_multiplier);
        }
        if let Some((own, chosen)) = job.fairness.as_mut().zip(run.fairness.as_ref()) {
            own.noise_multiplier = stated.fairness_noise.unwrap_or(chosen.noise_multiplier);
        }
    }
}

impl JobSpec {
    /// Adds the trees of the model that this job continues to `model.trees`, if that covers only the job's own trees, as it
    /// does by default.
    pub fn make_room_for_trees_of(&mut self, earlier: &Self) {
        if let (ModelSpec::Trees(own), ModelSpec::Trees(kept)) = (&mut self.model, &earlier.model)
            && self.continuation.is_none()
            && own.trees == self.training.rounds.saturating_mul(own.trees_per_round)
        {
            own.trees = own.trees.saturating_add(kept.trees);
        }
    }
}

fn copy_head_input(model: &mut ModelSpec, from: &ModelSpec) {
    if let Some(features) = model.text_features_mut() {
        *features = features.or(from.text_features());
    }
    if let Some(norm) = model.embedding_norm_mut() {
        *norm = norm.or(from.embedding_norm());
    }
}

fn copy_tree_shape(model: &mut ModelSpec, from: &ModelSpec) {
    let (ModelSpec::Trees(own), ModelSpec::Trees(from)) = (model, from) else { return };
    copy_size(&mut own.depth, from.depth);
    copy_size(&mut own.trees_per_round, from.trees_per_round);
    copy_size(&mut own.candidates, from.candidates);
    copy_size(&mut own.folds, from.folds);
}

fn copy_size(size: &mut u32, from: u32) {
    if *size == 0 {
        *size = from;
    }
}
