//! `training.calibration_rounds`: which jobs can be recalibrated, and for how many rounds by default. The computation is
//! in `tributary_job::calibration`.

use crate::data::LabelValues;
use crate::data::Task;
use crate::family::layout::OutputLayer;
use crate::spec::JobSpec;
use crate::validation::{ErrorCollector, SpecError};

/// Minimum number of calibration rounds: one counts the labels, and one measures the residuals.
const MIN_ROUNDS: u32 = 2;

/// Maximum number of calibration rounds that a job gets by default.
const MAX_DEFAULT_ROUNDS: u32 = 12;

/// The interpretation of a model's scores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    /// One score: the log-odds of the positive class.
    Binary,
    /// One logit for each of this many classes.
    Classes(usize),
    /// One score: the label, in standard deviations from its mean.
    Number,
    /// One score: the logarithm of a count's rate or of a hazard, relative to the baseline.
    Rate,
}

impl Response {
    /// Returns the kind of label that a job recalibrates; `None` if its label has no calibration.
    pub fn from_job(spec: &JobSpec) -> Option<Self> {
        let data = &spec.data;
        if !data.has_label() {
            return None;
        }
        match &data.label.values {
            _ if data.label.duration.is_some() => Some(Self::Rate),
            LabelValues::Binary { .. } => Some(Self::Binary),
            LabelValues::Classes(classes) => Some(Self::Classes(classes.len())),
            LabelValues::Number { .. } => Some(Self::Number),
            LabelValues::Count { .. } => Some(Self::Rate),
            LabelValues::Targets(_) | LabelValues::NextToken => None,
        }
    }

    /// Returns the response of each task. A single label has one, and a job without a label none.
    pub(crate) fn of_tasks(spec: &JobSpec) -> Vec<Self> {
        if !spec.data.label.has_targets() {
            return Vec::from_iter(Self::from_job(spec));
        }
        let response = |task: Task| {
            if task.is_yes_or_no() { Self::Binary } else { Self::Classes(task.outputs.len()) }
        };
        spec.data.label.tasks().into_iter().map(response).collect()
    }

    /// Returns the number of scores per record.
    #[must_use]
    pub fn outputs(self) -> usize {
        if let Self::Classes(classes) = self { classes } else { 1 }
    }

    /// Returns the number of coordinates that a calibration round uses at the start of the training vector. The others
    /// are zero.
    #[must_use]
    pub fn coordinates(self) -> usize {
        self.outputs().max(2)
    }

    /// The largest L2 norm of one record's residuals.
    #[must_use]
    pub fn residual_bound(self) -> f64 {
        if matches!(self, Self::Classes(_)) { std::f64::consts::SQRT_2 } else { 1.0 }
    }

    /// Returns the number of values that a calibration in progress stores in the model state.
    pub fn stored_len(self) -> usize {
        2 + self.coordinates() + 2 * self.outputs()
    }
}

/// Returns the default of `training.calibration_rounds`: an eighth of the training rounds, rounded down, but at least 3
/// and at most `MAX_DEFAULT_ROUNDS`. It is 0 for a job with fewer than 12 rounds or without support for recalibration.
pub(crate) fn default_rounds(spec: &JobSpec) -> u32 {
    // Fairness attribution linearises training around its final state, which recalibration would change.
    let has_attribution = spec.fairness.as_ref().is_some_and(|fairness| fairness.attribution);
    // Check the data and model first: defaults are filled in before the job is validated, and computing the parameter
    // layout of an unchecked model can take any amount of memory.
    let (data, model) = (&spec.data, &spec.model);
    let is_valid = data
        .validate()
        .and_then(|()| model.validate())
        .and_then(|()| model.validate_for(data))
        .is_ok();
    match spec.training.rounds {
        _ if has_attribution || !is_valid || check_support(spec).is_err() => 0,
        ..12 => 0,
        rounds => (rounds / 8).clamp(3, MAX_DEFAULT_ROUNDS),
    }
}

/// Checks `training.calibration_rounds` against the rest of a job whose data and model are valid.
pub(crate) fn check(spec: &JobSpec) -> Result<(), SpecError> {
    let (field, rounds) = ("training.calibration_rounds", spec.training.calibration_rounds);
    let mut mistakes = ErrorCollector::default();
    if rounds > 0 {
        let in_range = (MIN_ROUNDS..spec.training.rounds).contains(&rounds);
        mistakes.require(
            in_range,
            field,
            "must be 0, or at least 2 and fewer than training.rounds",
        );
        if let Err(reason) = check_support(spec) {
            mistakes.report(field, format!("{reason}: set calibration_rounds to 0"));
        }
    }
    mistakes.into_result()
}

/// Checks that the job's training rounds can sum other statistics than gradients.
pub(super) fn check_mechanism(spec: &JobSpec) -> Result<(), &'static str> {
    let (privacy, training) = (&spec.privacy, &spec.training);
    if !privacy.mode.is_private() {
        return Err(
            "mode \"none\" does not support recalibration, which corrects the bias of private training",
        );
    }
    if training.local.is_some() || privacy.adaptive_clip.is_some() {
        return Err("recalibration is not possible with training.local or privacy.adaptive_clip");
    }
    if spec.evaluation.is_some_and(|evaluation| evaluation.selects_model()) {
        return Err(
            "early stopping and keep = \"best\" may release a model from before the calibration rounds",
        );
    }
    Ok(())
}

/// Returns the response of each task and the output layer to recalibrate, or the reason why the job does not support it.
pub fn check_support(spec: &JobSpec) -> Result<(Vec<Response>, OutputLayer), &'static str> {
    check_mechanism(spec)?;
    let responses = Response::of_tasks(spec);
    let response = *responses.first().ok_or("the model predicts no label")?;
    let stored_len: usize = responses.iter().map(|response| response.stored_len()).sum();
    let no_layer = "the model does not end in a linear layer with its own bias term";
    let output_layer = spec.model.family().output_layer(&spec.data).ok_or(no_layer)?;
    let parameters = spec.model.parameters(spec.data.feature_width(), spec.data.output_width());
    let sum_len = spec.model.family().forest().map(|trees| trees.sum_len(response.outputs()));
    let is_large_enough = parameters.is_some_and(|count| count >= stored_len as u64)
        && sum_len.is_none_or(|length| length >= response.coordinates());
    if !is_large_enough {
        return Err(
            "the model has too few parameters: the calibration statistics do not fit into its update vector",
        );
    }
    Ok((responses, output_layer))
}
