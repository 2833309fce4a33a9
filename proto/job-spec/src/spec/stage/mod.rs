//! The stages of a model: the jobs that trained it one after another, as the manifest of the next job lists them.
//!
//! This module describes a stage, and composes the stages' privacy costs. It depends on neither manifests nor plans.

mod continuation;
#[cfg(test)]
mod tests;
mod totals;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{DataSpec, JobSpec, SpecError, check_line, require};
use crate::period::{self, MAX_PERIODS, Period};

pub use continuation::Continuation;
pub use totals::{
    Composed, DatasetTotal, compose, compose_all, group_by_period, totals_by_dataset,
};

/// Maximum number of earlier stages in a manifest, which has to fit into one message. Older stages are dropped.
pub const MAX_STAGES: usize = 64;

/// Relative tolerance for epsilon, because the maths libraries of different machines differ in the last digits.
const TOLERANCE: f64 = 1e-9;

/// One job that trained a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stage {
    /// The job's name.
    pub job: String,
    /// The job's hash, hex.
    pub job_hash: String,
    /// Whether the job started from another job's model.
    pub continues: bool,
    /// The dataset's name. Empty if a simulation took the stage from a model card that does not state it.
    pub dataset: String,
    /// The periods that the job's manifest names. A stage without any counts for every period.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,
    /// What the job trained on.
    pub content: Content,
    /// The job's agencies. Empty on a model card, which may not name them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agencies: Vec<String>,
    /// The privacy mode, as named in the job file.
    pub mode: String,
    /// The job's own guarantee, for every attempt that it reserved for its rounds in the model;
    /// absent without differential privacy.
    pub guarantee: Option<Guarantee>,
    /// Present if the next stage goes on with this stage's plan: the epsilon of that whole plan, which covers all its stages
    /// at the delta of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan_epsilon: Option<f64>,
    /// The records that the job did not train on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holdout: Option<Holdout>,
}

/// The kind of records that a stage trained on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// Whole texts.
    Documents,
    /// Answers to prompts.
    Answers,
    /// Conversations.
    Conversations,
    /// Any other records, such as labelled rows.
    Records,
    /// None: the job only evaluated its starting model.
    Nothing,
}

/// A guarantee of differential privacy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Guarantee {
    /// Epsilon.
    pub epsilon: f64,
    /// Delta.
    pub delta: f64,
    /// The privacy unit, such as `a record`.
    pub unit: String,
    /// The column that identifies persons, if the unit is a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person_column: Option<String>,
}

/// Identifies a job's held-out records. Of two holdout sets with the same `selection`, the smaller is a subset of the
/// larger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Holdout {
    /// The fraction of privacy units that is held out.
    pub fraction: f64,
    /// Hash of the settings that decide which units these are, hex.
    pub selection: String,
}

impl Content {
    /// Returns the kind of records that a `[data]` section reads.
    #[must_use]
    pub fn from_data(data: &DataSpec) -> Self {
        match data.text.as_ref().filter(|_| data.is_language_model()) {
            None => Self::Records,
            Some(text) if text.conversation.is_some() => Self::Conversations,
            Some(text) if text.has_answers() => Self::Answers,
            Some(_) => Self::Documents,
        }
    }

    /// Returns the kind in a word.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Documents => "documents",
            Self::Answers => "answers",
            Self::Conversations => "conversations",
            Self::Records => "records",
            Self::Nothing => "nothing",
        }
    }
}

impl Holdout {
    /// Returns the holdout set of a job. Records are selected by their key or person or, without either, by the values
    /// that the job reads.
    pub fn from_spec(spec: &JobSpec) -> Option<Self> {
        let (fraction, data) = (spec.evaluation.as_ref()?.holdout, &spec.data);
        let settings = match &data.person_column {
            _ if data.key_column.is_some() => json!({ "key": data.key_column }),
            Some(column) => json!(column),
            None if data.skip_missing_targets => {
                json!({ "with_gaps": [data.features, data.dates, data.groups] })
            }
            None => json!([data.label, data.features, data.dates, data.text, data.groups]),
        };
        // A target that is not read is a missing label in the record's values.
        let is_by_content = !data.has_identifier();
        let reads_all = data.absent_targets.is_empty() && data.unoffered_targets.is_empty();
        let settings = if is_by_content && !reads_all {
            json!({ "unread": [data.absent_targets, data.unoffered_targets], "of": settings })
        } else {
            settings
        };
        let settings =
            if data.has_canonical_split() { json!({ "canonical": settings }) } else { settings };
        let settings = if data.secret_split { json!({ "secret": settings }) } else { settings };
        let settings = tributary_ledger::canonical_json(&settings).ok()?;
        let selection = tributary_secagg::hash("tributary/holdout/v1", &[settings.as_bytes()]);
        Some(Self { fraction, selection: selection.to_string() })
    }
}

impl Stage {
    /// Whether this stage may have trained on records that the job `later` holds out for its evaluation.
    #[must_use]
    pub fn may_have_trained_on_holdout_of(&self, later: &JobSpec) -> bool {
        let Some(held_out) = Holdout::from_spec(later) else { return false };
        let also_held_out = self.holdout.as_ref().is_some_and(|own| {
            own.selection == held_out.selection && own.fraction >= held_out.fraction
        });
        self.content != Content::Nothing
            && self.may_have_read(&later.dataset)
            && period::may_share_records(&self.periods, &later.periods)
            && later.agencies.iter().any(|agency| self.may_include(agency))
            && !also_held_out
    }

    /// Whether this is the stage's dataset, or its dataset is unknown.
    fn may_have_read(&self, dataset: &str) -> bool {
        self.dataset.is_empty() || self.dataset == dataset
    }

    /// Whether an agency took part, or the stage's agencies are unknown.
    fn may_include(&self, agency: &str) -> bool {
        self.agencies.is_empty() || self.agencies.iter().any(|name| name == agency)
    }

    /// Whether two descriptions of a stage are equal, apart from the last digits of epsilon.
    pub fn matches(&self, other: &Self) -> bool {
        let mut aligned = self.clone();
        if let (Some(own), Some(other)) = (&mut aligned.guarantee, &other.guarantee)
            && (own.epsilon - other.epsilon).abs() <= TOLERANCE * other.epsilon
        {
            own.epsilon = other.epsilon;
        }
        if let (Some(own), Some(other)) = (&mut aligned.plan_epsilon, other.plan_epsilon)
            && (*own - other).abs() <= TOLERANCE * other
        {
            *own = other;
        }
        aligned == *other
    }

    /// Checks that the texts can be displayed, and that the costs can be added.
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        let unit = self.guarantee.iter().map(|guarantee| &guarantee.unit);
        for text in [&self.job, &self.job_hash, &self.dataset, &self.mode].into_iter().chain(unit) {
            check_line("stages", text, 256)?;
        }
        require(self.periods.len() <= MAX_PERIODS, "stages", "a stage has too many periods")?;
        let is_valid =
            self.guarantee.as_ref().is_none_or(|Guarantee { epsilon, delta, .. }| {
                epsilon.is_finite() && *epsilon >= 0.0 && (0.0..1.0).contains(delta)
            });
        let is_plan_valid = self.plan_epsilon.is_none_or(|total| total.is_finite() && total >= 0.0);
        require(is_valid && is_plan_valid, "stages", "an epsilon or delta is out of range")
    }
}
