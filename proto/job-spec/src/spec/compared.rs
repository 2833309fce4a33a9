//! The second model of an evaluation: the one that a job starts from, or that of the job in `[compared_with]`.
//!
//! This module decides whether a job has such a model, and checks the settings. It reads no model and no record.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{JobSpec, ModelSpec, SpecError, require};
use crate::family::TrainedBy;
use crate::family::graph::TensorOrigin;
use crate::family::layout::MAX_PARAMETERS;

/// `[compared_with]`: another job's model, which a job that only evaluates scores on the same records as its own.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ComparedSpec {
    /// The hash of that job.
    pub job: String,
    /// The hash of that job's certified state, which the aggregator adds. A simulation pins the model in its manifest instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_hash: Option<String>,
    /// That job's model, if it [needs no other program or file](ModelSpec::is_self_contained). Otherwise it must be the
    /// network of this job, whose trainer then scores both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<ModelSpec>,
}

impl ModelSpec {
    /// Whether a node can apply the model without another program and without files.
    #[must_use]
    pub fn is_self_contained(&self) -> bool {
        let trainer = self.family().trained_by();
        matches!(trainer, TrainedBy::Reference | TrainedBy::Cox(_) | TrainedBy::Trees(_))
    }

    /// Whether a custom network's trained tensors start from a base, or from values that may have been trained.
    #[must_use]
    pub fn starts_trained(&self) -> bool {
        self.family().custom_network().is_some_and(|network| {
            let is_uploaded = network.tensor_file.as_ref().is_some_and(|file| {
                !file.trained.is_empty() && file.origin != Some(TensorOrigin::Untrained)
            });
            is_uploaded || network.tensors.iter().any(|tensor| tensor.base.is_some())
        })
    }
}

impl JobSpec {
    /// Whether evaluations also score the model that the job starts from.
    #[must_use]
    pub fn scores_start(&self) -> bool {
        self.evaluation.is_some_and(|evaluation| evaluation.score_start == Some(true))
    }

    /// Whether evaluations also score a second model, which the job's state holds.
    #[must_use]
    pub fn has_compared_model(&self) -> bool {
        self.scores_start() || self.compared_with.is_some()
    }

    /// Returns the model of `[compared_with]` if it has a trainer of its own.
    #[must_use]
    pub fn separate_compared_model(&self) -> Option<&ModelSpec> {
        self.compared_with.as_ref()?.model.as_ref()
    }

    /// Returns why evaluations cannot score a second model, as the end of a message about the setting that asks for it.
    pub(crate) fn comparison_obstacle(&self) -> Option<&'static str> {
        let counts_tokens = self.data.is_language_model()
            && !self.evaluation.is_some_and(|evaluation| evaluation.is_per_record());
        if counts_tokens {
            return Some("needs evaluation.per_record = true");
        }
        let problem = "does not support training.personal, whose layers differ between agencies";
        (!self.training.personal.is_empty()).then_some(problem)
    }

    /// Validates `evaluation.score_start` and `[compared_with]`.
    pub(super) fn validate_comparison(&self) -> Result<(), SpecError> {
        let field = if self.scores_start() { "evaluation.score_start" } else { "compared_with" };
        if let Some(problem) = self.comparison_obstacle().filter(|_| self.has_compared_model()) {
            return Err(SpecError::new(field, problem));
        }
        let problem = "needs training rounds: leave it out, or raise training.rounds";
        require(!(self.scores_start() && self.only_evaluates()), field, problem)?;
        let Some(compared) = &self.compared_with else { return Ok(()) };
        let is_valid =
            self.only_evaluates() && self.from_job.as_ref().is_some_and(|own| *own != compared.job);
        let problem =
            "needs a job that only evaluates the model of a third job: use `tributary evaluate`";
        require(is_valid, "compared_with", problem)?;
        let Some(model) = &compared.model else { return Ok(()) };
        let problem = "must be a perceptron, trees or a Cox model, or be left out";
        require(model.is_self_contained(), "compared_with.model", problem)?;
        let checked = model.validate().and_then(|()| self.data.check_label_for(model));
        checked
            .and_then(|()| model.validate_for(&self.data))
            .map_err(|error| error.within("compared_with"))?;
        let parameters = model.parameters(self.data.feature_width(), self.data.output_width());
        let fits = parameters.is_some_and(|count| count <= MAX_PARAMETERS);
        require(fits, "compared_with.model", "has too many parameters")
    }
}
