//! A model's fairness results: the gate's verdict, per-group metrics, attribution to agencies and any waiver.
//!
//! The aggregator supplies the waiver and the number of earlier jobs; this module holds all text about them. Everything
//! else is derived from the certified sums in the job's state. Storage and authorisation are left to callers.

mod criteria;
mod section;
mod tables;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_job::fairness::{Attribution, GateResult, Verdict};
use tributary_job::spec::printable;
use tributary_job::{Job, ModelState, Wording};
use tributary_render::{Text, escape_markdown};

use crate::stored;

pub use criteria::Line;

/// The results of a job's fairness evaluation.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fairness {
    /// Verdict and metrics; absent if the job ended before its fairness round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked: Option<GateResult>,
    /// Probability at or above which a record is predicted positive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threshold: Option<f64>,
    /// Each agency's estimated effect on the gap between groups; absent if not requested or not computable. Never
    /// included in a model card, because it names agencies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attribution: Option<Attribution>,
    /// The waiver for a model that did not pass, if one was granted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiver: Option<Waiver>,
    /// For a model that passes, the number of earlier jobs at the aggregator with a fairness gate on the same dataset
    /// and label.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub earlier: u32,
}

/// An operator's decision to release a model that did not pass the fairness gate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Waiver {
    /// Role and name of the operator; for a command on the aggregator's host, `local` and the system user.
    pub by: String,
    /// When the waiver was granted, in RFC 3339 format.
    pub at: String,
    /// The operator's justification.
    pub reason: String,
}

impl Fairness {
    /// Derives the results from a job's state; `None` if the job compares no groups.
    #[must_use]
    pub fn from_state(job: &Job, state: &ModelState) -> Option<Self> {
        Some(Self { attribution: job.attribution(state), ..Self::for_card(job, state)? })
    }

    /// Derives the results without the attribution, which names agencies.
    pub(super) fn for_card(job: &Job, state: &ModelState) -> Option<Self> {
        let threshold = Some(job.spec().fairness.as_ref()?.threshold);
        Some(Self { checked: job.fairness(state), threshold, ..Self::default() })
    }

    /// The verdict over all gate criteria; `None` if groups were never compared.
    #[must_use]
    pub fn verdict(&self) -> Option<Verdict> {
        self.checked.as_ref().map(|checked| checked.verdict)
    }

    /// Whether the model passes.
    #[must_use]
    pub fn passes(&self) -> bool {
        self.verdict() == Some(Verdict::Pass)
    }

    /// Whether the aggregator may release the model: it passed or has a waiver.
    #[must_use]
    pub fn may_release(&self) -> bool {
        self.passes() || self.waiver.is_some()
    }

    /// Copies the waiver and the number of earlier jobs from `stated`, because these two fields cannot be recomputed
    /// from the sums.
    pub(super) fn with_stated(self, stated: Self) -> Self {
        Self { waiver: stated.waiver, earlier: stated.earlier, ..self }
    }

    /// Describes the waiver and earlier jobs. `is_released` is set for readers who already have the model.
    fn stated_notes(&self, is_released: bool, wording: Wording) -> impl Iterator<Item = Text> {
        let release_phrase = if is_released {
            wording.pick("The model was released under a waiver", stored::RELEASED_UNDER_WAIVER)
        } else {
            "The model may be released under a waiver"
        };
        let waiver = self.waiver.as_ref().map(|waiver| escape_markdown(&waiver.describe(wording)));
        let waiver = waiver.map(|waiver| format!("**{release_phrase}**: {waiver}"));
        waiver
            .map(Text::from_markdown)
            .into_iter()
            .chain(self.earlier_jobs_warning(wording).map(Text::from))
    }

    /// Returns the verdict and any waiver as one line.
    #[must_use]
    pub fn summary_line(&self) -> String {
        let waiver = self.waiver.as_ref().map(|waiver| format!("; {waiver}"));
        format!("{}{}", self.verdict_sentence(), waiver.unwrap_or_default())
    }

    /// Returns a short form of the verdict and waiver. Takes raw JSON so that fields from newer versions are tolerated.
    #[must_use]
    pub fn summarise_json(json: &Value) -> String {
        let text = |path: &str| json.pointer(path).and_then(Value::as_str);
        let waiver = text("/waiver/by").map(|by| format!(", waived by {by}"));
        let verdict = text("/checked/verdict").unwrap_or("never compared");
        format!("{verdict}{}", waiver.unwrap_or_default())
    }

    /// Returns the mitigation text for the bill of materials.
    pub(crate) fn mitigation(&self, wording: Wording) -> String {
        match self.waiver.as_ref().map(|waiver| waiver.describe(wording)) {
            Some(waiver) => wording.pick(
                format!("The model was released under a waiver: {waiver}"),
                stored::waiver_mitigation(&waiver),
            ),
            None => format!("{}.", self.verdict_sentence_in(wording)),
        }
    }

    /// Returns a caveat for a waiver, which verification cannot prove, or for a model that did not pass; `None` if the
    /// model passed without a waiver.
    #[must_use]
    pub fn verification_caveat(&self) -> Option<String> {
        match &self.waiver {
            Some(waiver) => Some(format!(
                "NOT CHECKED, stated only by the model card: {waiver}\nA genuine waiver is also \
                 in the aggregator's audit log (the event `model-waived` in `tributary aggregator audit export`)."
            )),
            None if self.passes() => None,
            None => Some("The model did not pass, and its card records no waiver.".into()),
        }
    }
}

impl Waiver {
    /// Returns the date, `YYYY-MM-DD`.
    #[must_use]
    pub fn day(&self) -> &str {
        self.at.get(..10).unwrap_or(&self.at)
    }

    fn describe(&self, wording: Wording) -> String {
        let (operator, date, reason) = (&self.by, self.day(), &self.reason);
        printable(&wording.pick(
            format!("{operator} granted a waiver on {date}, because: {reason}"),
            stored::waiver(operator, date, reason),
        ))
    }
}

impl fmt::Display for Waiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(Wording::Standard))
    }
}

#[cfg(test)]
pub(crate) mod tests;
