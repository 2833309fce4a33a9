//! The summary of a job's status that researchers, operators and agencies all see: how far the job is, what it waits for,
//! and who must act.
//!
//! The aggregator derives it in one place, and every party words it with this module. It consists of codes, names and
//! public numbers. It must not contain an agency's own texts or response times, because other agencies receive it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_JOB_NAME_CHARS;

/// Maximum number of agencies that one sentence names.
const MAX_NAMES: usize = 12;

/// How far a job is, and what it waits for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobSummary {
    /// The number of certified rounds.
    pub round: u32,
    /// The number of planned rounds, or 0 while the job is queued.
    pub rounds: u32,
    /// The time that the remaining rounds take at the recent pace. `None` unless the job is advancing.
    pub remaining_seconds: Option<u64>,
    /// The agency for which the recent rounds have mostly waited, if there is one.
    pub slowest: Option<String>,
    /// Whether the rounds have waited for that agency's transfers more than for its computing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub slowest_is_link: bool,
    /// For each agency whose vector is missing from certified rounds, the number of those rounds.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub missed_rounds: BTreeMap<String, u32>,
    /// What the job waits for. Empty while a round runs.
    pub waits: Vec<Wait>,
    /// Whether the job cannot go on until a steward or an operator acts. Neither a user's hold counts, nor the usual wait for agencies
    /// to accept a new job.
    pub stands_still: bool,
    /// When a time limit passed, if the job has been held since, as in `2026-12-22T14:03:00Z`.
    pub held_since: Option<String>,
}

/// A job with its summary, as an agency receives it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProgress {
    /// The job's identifier.
    pub id: String,
    /// The job's hash, hex.
    pub hash: String,
    /// The job's summary.
    #[serde(flatten)]
    pub summary: JobSummary,
}

/// One thing that a job waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// The cause.
    pub cause: Cause,
    /// The agencies with this cause. Empty if the cause lies at the aggregator.
    pub agencies: Vec<String>,
}

/// A person who can end a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Responsible {
    /// A data steward of each awaited agency.
    Steward,
    /// The operator of each awaited agency's node.
    NodeOperator,
    /// An operator of the aggregator.
    AggregatorOperator,
    /// The job's submitter.
    Submitter,
    /// The submitter of another job, which is on hold.
    HeldJobSubmitter,
}

/// Declares the causes, each with its code, the person who must act, and what the job waits for. `{}` stands for the
/// agencies.
macro_rules! causes {
    ($($variant:ident = $code:literal, $responsible:expr, $text:literal;)+) => {
        /// Why a job waits.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Cause {
            $(#[doc = concat!("The job waits for ", $text, ".")] #[serde(rename = $code)] $variant,)+
            /// A cause that only newer software knows.
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl Cause {
            fn row(self) -> (&'static str, Option<Responsible>, &'static str) {
                use Responsible::{AggregatorOperator, HeldJobSubmitter, NodeOperator, Steward, Submitter};
                match self {
                    $(Self::$variant => ($code, $responsible, $text),)+
                    Self::Unknown => ("unknown", None, "something that this version cannot describe"),
                }
            }
        }
    };
}

causes! {
    Approval = "approval", Some(Steward), "a data steward at {} to approve it";
    StudyEnded = "study-ended", Some(Steward), "a new approval at {}, because its study has ended";
    ApprovalRevoked = "approval-revoked", Some(Steward), "a new approval at {}, because the earlier one was revoked";
    Project = "project", Some(Steward), "a data steward at {} to join the job's project";
    Connection = "connection", Some(NodeOperator), "{} to connect";
    Dataset = "dataset", Some(NodeOperator), "{} to connect and offer the dataset";
    Upgrade = "upgrade", Some(NodeOperator), "a software update at {}";
    PolicyInvalid = "policy-invalid", Some(NodeOperator), "a valid policy file at {}";
    PolicyChanged = "policy-changed", Some(NodeOperator), "the policy of {} to allow it again";
    DatasetUnreadable = "dataset-unreadable", Some(NodeOperator), "the dataset at {} to become readable";
    NotResumed = "not-resumed", Some(NodeOperator), "{} to repair or abandon a stored job that cannot be resumed";
    ModelMissing = "model-missing", Some(NodeOperator), "{} to fetch the model's files";
    Failures = "failures", Some(NodeOperator), "{} to complete a round that keeps failing";
    Participation = "participation", Some(NodeOperator), "{} to take part";
    Hours = "hours", None, "the operating hours of {}";
    Reply = "reply", None, "{} to check the job and read the table";
    Preparing = "preparing", None, "{} to prepare the records";
    Slot = "slot", None, "other jobs at {} to free a slot";
    BudgetReserved = "budget-reserved", None, "other jobs at {} to end, which may free the privacy budget that it lacks";
    BudgetHeld = "budget-held", Some(HeldJobSubmitter), "a held job at {} to end, which may free the privacy budget that it lacks";
    AgencyRevoked = "agency-revoked", Some(AggregatorOperator), "an operator, because the membership of {} is revoked";
    SubmitterLeft = "submitter-left", Some(AggregatorOperator), "a decision, because its submitter has lost access";
    EmptyRounds = "empty-rounds", Some(Submitter), "a user to resume it, because too many rounds have stayed empty";
    Dropouts = "dropouts", Some(Submitter), "a user to resume it, because uploads that it needs keep failing";
    Weight = "weight", Some(Submitter), "the records of {}, without which it has too little of its weight";
    RecordCount = "record-count", Some(Submitter), "a user to resume it, because the count of usable records has collapsed";
    CutAnswers = "cut-answers", Some(Submitter), "a user to cancel or resume it, because it would cut most answers";
    MisreadRows = "misread-rows", Some(Submitter), "a user to cancel or resume it, because many rows are misread or lack their labels";
    Held = "held", Some(Submitter), "a user to resume it, because it is on hold";
    Halted = "halted", Some(AggregatorOperator), "an operator, because the aggregator has halted it";
    Storage = "storage", Some(AggregatorOperator), "the aggregator's storage to accept writes";
    Damaged = "damaged", Some(AggregatorOperator), "an operator, because stored data that it needs is damaged";
    Queue = "queue", None, "the aggregator to take it from the queue";
    Capacity = "capacity", None, "other jobs to end, because the aggregator has no free slot";
    Turn = "turn", None, "its turn, because another job runs at the same agencies";
    NextAttempt = "next-attempt", None, "the next attempt at this round";
    Handover = "handover", None, "a process of the aggregator to take it over";
}

impl Cause {
    /// The cause's name in JSON and in metrics.
    pub fn code(self) -> &'static str {
        self.row().0
    }

    /// Who must act. `None` if the wait ends by itself.
    pub fn responsible(self) -> Option<Responsible> {
        self.row().1
    }

    /// Returns the remedy, if it is not the responsible person's usual command.
    fn remedy(self) -> Option<&'static str> {
        Some(match self {
            Self::StudyEnded => {
                "`tributary node study approve` for the job, or for a new study that its researcher requests"
            }
            Self::ApprovalRevoked => {
                "`tributary node study approve`, or `tributary node study deny` to leave the job"
            }
            Self::AgencyRevoked => {
                "`tributary job cancel`; `tributary job continue` then trains the rest of a job that has begun"
            }
            Self::MisreadRows => {
                "`tributary job cancel`, and submit the job again once its bounds and values, or the agencies' tables, are \
                 corrected; `tributary job resume` trains anyway, and the model card then has the warning"
            }
            Self::CutAnswers => {
                "`tributary job cancel`, and draft the job again with a larger --context, or once the cards give the length of \
                 the texts; `tributary job resume` trains on the cut answers"
            }
            Self::RecordCount => {
                "ask each agency's data steward to check its export with `tributary node status`, and after the repair run \
                 `tributary job resume`; add --accept-fewer-records if the loss is intended"
            }
            Self::Weight => {
                "wait, or go on without these records with `tributary job resume --accept-fewer-records`"
            }
            Self::SubmitterLeft => "`tributary job resume` or `tributary job cancel`",
            _ => return None,
        })
    }
}

impl Wait {
    /// Completes the sentence "The job waits for ...".
    pub fn describe(&self) -> String {
        self.cause.row().2.replace("{}", &self.names())
    }

    /// Names who must act, with the command to begin with. `None` if the wait ends by itself.
    pub fn describe_responsible(&self) -> Option<String> {
        let names = self.names();
        let (person, command) = match self.cause.responsible()? {
            Responsible::Steward => {
                (format!("a data steward at {names}"), "the desk, or `tributary node status`")
            }
            Responsible::NodeOperator => {
                (format!("the node's operator at {names}"), "`tributary node doctor`")
            }
            Responsible::AggregatorOperator => {
                ("the aggregator's operator".to_owned(), "`tributary aggregator status`")
            }
            Responsible::Submitter => {
                ("the job's submitter or an operator".to_owned(), "`tributary job resume`")
            }
            Responsible::HeldJobSubmitter => (
                "the held job's submitter or an operator".to_owned(),
                "find it with `tributary job list`, and resume or cancel it",
            ),
        };
        Some(format!("{person} ({})", self.cause.remedy().unwrap_or(command)))
    }

    /// Whether this agency's steward or operator must act.
    pub fn needs(&self, agency: &str) -> bool {
        matches!(self.cause.responsible(), Some(Responsible::Steward | Responsible::NodeOperator))
            && self.agencies.iter().any(|name| name == agency)
    }

    fn names(&self) -> String {
        if self.agencies.is_empty() {
            "some agencies".to_owned()
        } else {
            list_names(&self.agencies)
        }
    }
}

fn list_names(names: &[String]) -> String {
    match names.split_at(names.len().min(MAX_NAMES)) {
        (all, []) => all.join(", "),
        (first, others) => format!("{} and {} more", first.join(", "), others.len()),
    }
}

impl JobSummary {
    /// Returns everything but the round as labelled lines.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = Vec::new();
        facts.extend(self.describe_remaining().map(|time| ("remaining", time)));
        facts.extend(self.describe_slowest().map(|agency| ("slowest agency", agency)));
        facts.extend(self.describe_missed_rounds().map(|missed| ("missed rounds", missed)));
        facts.extend(self.describe_hold().map(|hold| ("held", hold)));
        for wait in &self.waits {
            facts.push(("waiting for", wait.describe()));
            facts.extend(wait.describe_responsible().map(|who| ("who must act", who)));
        }
        facts
    }

    /// Describes the whole summary in one line.
    pub fn describe(&self) -> String {
        let round = (self.rounds > 0).then(|| self.describe_round());
        let facts = self.facts().into_iter().map(|(label, text)| format!("{label}: {text}"));
        round.into_iter().chain(facts).collect::<Vec<_>>().join("; ")
    }

    /// Describes the certified and the planned rounds.
    pub fn describe_round(&self) -> String {
        format!("round {} of {}", self.round, self.rounds)
    }

    /// Describes the remaining time approximately.
    pub fn describe_remaining(&self) -> Option<String> {
        let seconds = self.remaining_seconds?;
        let time = match seconds {
            0..60 => "less than a minute".to_owned(),
            60..90 => "about a minute".to_owned(),
            90..5400 => format!("about {} minutes", (seconds + 30) / 60),
            5400..172_800 => format!("about {} hours", (seconds + 1800) / 3600),
            _ => format!("about {} days", seconds.saturating_add(43_200) / 86_400),
        };
        Some(format!("{time} at the current pace"))
    }

    /// Names the agency for which the recent rounds have mostly waited, and says if its link is the cause.
    pub fn describe_slowest(&self) -> Option<String> {
        let cause = if self.slowest_is_link { " (its link is the bottleneck)" } else { "" };
        self.slowest.as_ref().map(|agency| format!("{agency}{cause}"))
    }

    /// Names the agencies that have missed rounds.
    pub fn describe_missed_rounds(&self) -> Option<String> {
        let missed = self.missed_rounds.iter();
        let missed =
            missed.map(|(agency, rounds)| format!("{agency} ({rounds} of {})", self.round));
        (!self.missed_rounds.is_empty()).then(|| list_names(&missed.collect::<Vec<_>>()))
    }

    /// Describes the hold of a job whose time limit has passed.
    pub fn describe_hold(&self) -> Option<String> {
        let since = self.held_since.as_ref()?;
        Some(format!("since {since}; the job keeps its progress, and continues by itself"))
    }

    /// Whether this agency's steward or operator must act.
    pub fn needs(&self, agency: &str) -> bool {
        self.waits.iter().any(|wait| wait.needs(agency))
    }
}

impl JobProgress {
    /// Reduces the texts in a peer's report to short words, which are safe in a terminal, a log and a metric's label.
    #[must_use]
    pub fn sanitised(mut self) -> Self {
        let JobSummary { slowest, held_since, waits, missed_rounds, .. } = &mut self.summary;
        let agencies = waits.iter_mut().flat_map(|wait| &mut wait.agencies);
        let texts = [&mut self.id, &mut self.hash].into_iter().chain(slowest).chain(held_since);
        let plain = |c: char| if c.is_alphanumeric() || "-_.:".contains(c) { c } else { '_' };
        let sanitise = |text: &str| text.chars().take(MAX_JOB_NAME_CHARS).map(plain).collect();
        texts.chain(agencies).for_each(|text| *text = sanitise(text));
        *missed_rounds =
            missed_rounds.iter().map(|(agency, rounds)| (sanitise(agency), *rounds)).collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn report_of_newer_or_hostile_software_is_readable_and_harmless() {
        let report = json!({"id": "a\"\n}", "hash": "00", "round": 3, "rounds": 9, "mood": 1,
            "remaining_seconds": u64::MAX,
            "waits": [{"cause": "eclipse", "agencies": ["va"]}, {"cause": "approval", "agencies": ["\u{1b}nih"]}]});
        let job = serde_json::from_value::<JobProgress>(report).unwrap().sanitised();
        assert_eq!(job.id, "a___");
        let text = job.summary.describe();
        assert!(text.starts_with("round 3 of 9; remaining: about "), "{text}");
        assert!(text.contains("cannot describe; waiting for: a data steward at _nih"), "{text}");
        assert!(job.summary.needs("_nih") && !job.summary.needs("va"));
    }
}
