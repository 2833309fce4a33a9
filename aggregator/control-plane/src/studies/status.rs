//! A study's status with each agency's decision, for display, JSON output and job checks.
//!
//! This module must stay independent of the store and of connections.

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_catalogue::{Study, study_digest};
use tributary_daemon::process::{CodedError, ErrorCode};
use tributary_job::Operation;
use tributary_render::{Section, Table};
use tributary_store::access::revoked_members::member_of;
use tributary_value::calendar::{format_utc, format_utc_date};
use tributary_wire::session::StudyAnswer;

use crate::text::sanitize_json;

/// Number of hex digits of a study's hash shown in lists, both at the aggregator and at the agencies.
pub const SHORT_HASH_DIGITS: usize = 12;

/// A study, as `access status --json` prints it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StudyStatus {
    /// The hex hash by which jobs refer to the study.
    pub hash: String,
    /// The request, with its author and date.
    pub study: Study,
    /// The requester's role and name, or `local` for a request that was made directly on the aggregator's machine.
    pub submitter: String,
    /// Whether the study has passed its end date or was ended early.
    pub is_over: bool,
    /// The date on which the study was closed, or ended because its requester lost access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_on: Option<String>,
    /// The decisions of the agencies whose approval the study requests, sorted by agency name.
    pub agencies: Vec<AgencyDecision>,
}

/// An agency's decision on a study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgencyDecision {
    /// The agency.
    pub agency: String,
    /// The agency's latest decision, or the reason why there is none.
    pub standing: ApprovalState,
    /// The expiry of the agency's approval, in Unix seconds.
    pub until: Option<i64>,
    /// The time of the agency's latest stored reply to the study, in Unix seconds; `None` if it has not replied.
    pub since: Option<i64>,
    /// The message for the requester that the data steward attached to a refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The approval state of a study at an agency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ApprovalState {
    /// The agency has not answered and is not connected.
    Away,
    /// The agency is connected but has not answered: it was sent the study only moments ago, or its software does not
    /// support studies.
    Unanswered,
    /// The agency's data steward has not decided yet.
    Waits,
    /// The study's jobs may run at the agency.
    Approved,
    /// The approval has expired, or has become void, as after a change to the dataset.
    Ended,
    /// A data steward has refused the study or withdrawn the approval.
    Refused,
    /// The dataset's terms exclude the study's purpose.
    Terms,
    /// The agency has no such dataset.
    UnknownDataset,
    /// The agency's software is too old to parse the study.
    Outdated,
    /// The agency has not joined the study's project, so it has not been offered the study.
    NotJoined,
}

impl ApprovalState {
    /// Returns whether the agency has not approved, but still may.
    pub fn is_undecided(self) -> bool {
        match self {
            Self::Away | Self::Unanswered | Self::Waits | Self::NotJoined | Self::Ended => true,
            Self::Approved
            | Self::Refused
            | Self::Terms
            | Self::UnknownDataset
            | Self::Outdated => false,
        }
    }
}

/// The value that is stored instead of an answer if an agency's software cannot read the study.
pub const OUTDATED: &str = "outdated";

impl ApprovalState {
    /// Parses an agency's stored reply to a study. Returns `None` for an unknown value.
    pub(super) fn from_answer(word: &str) -> Option<Self> {
        if word == OUTDATED {
            return Some(Self::Outdated);
        }
        let answer = StudyAnswer::ALL.iter().find(|answer| answer.as_str() == word)?;
        Some(match answer {
            StudyAnswer::Waits => Self::Waits,
            StudyAnswer::Approved => Self::Approved,
            StudyAnswer::Refused => Self::Refused,
            StudyAnswer::Terms => Self::Terms,
            StudyAnswer::UnknownDataset => Self::UnknownDataset,
            _ => return None,
        })
    }
}

impl AgencyDecision {
    /// Formats the approval's expiry for display; empty if there is no approval.
    pub(crate) fn until_text(&self) -> String {
        self.until.map(format_expiry).unwrap_or_default()
    }

    /// Describes the decision, without the agency's name.
    pub fn describe(&self) -> String {
        let until = || self.until_text();
        match self.standing {
            ApprovalState::Away => "not connected: the request is sent when the agency connects".to_owned(),
            ApprovalState::Unanswered => {
                "no answer yet; node versions that do not support studies never answer".to_owned()
            }
            ApprovalState::Waits => "waiting for the agency's data steward".to_owned(),
            ApprovalState::Approved => format!("approved until {}", until()),
            ApprovalState::Ended => {
                format!("was approved until {}: a steward can renew the approval", until())
            }
            ApprovalState::Refused => match &self.message {
                Some(message) => {
                    format!("refused by the agency's data steward, who writes: \"{message}\"")
                }
                None => "refused by the agency's data steward".to_owned(),
            },
            ApprovalState::Terms => "refused: the dataset's terms exclude the study".to_owned(),
            ApprovalState::UnknownDataset => "has no such dataset".to_owned(),
            ApprovalState::NotJoined => "not asked until the agency has joined the project".to_owned(),
            ApprovalState::Outdated => {
                "not asked: the agency's software is too old for a study that lists columns or belongs to a project"
                    .to_owned()
            }
        }
    }
}

/// Formats an approval's expiry as its last valid day if it expires at midnight UTC, and otherwise as
/// `YYYY-MM-DD hh:mm UTC`.
fn format_expiry(at: i64) -> String {
    if at % 86_400 == 0 {
        return format_utc_date(at - 1);
    }
    let text = format_utc(at);
    match text.get(.."YYYY-MM-DDThh:mm".len()) {
        Some(minute) => format!("{} UTC", minute.replace('T', " ")),
        None => text,
    }
}

impl StudyStatus {
    /// Returns the hash prefix that identifies the study in lists and commands.
    pub fn short_hash(&self) -> &str {
        self.hash.get(..SHORT_HASH_DIGITS).unwrap_or(&self.hash)
    }

    /// Whether the study was closed deliberately. A study also ends when its requester is revoked, but `submitter` then
    /// has a revocation suffix with the day of that end.
    pub fn is_closed(&self) -> bool {
        let suffix = self.submitter.strip_prefix(member_of(&self.submitter)).unwrap_or_default();
        self.ended_on.as_ref().is_some_and(|day| !suffix.contains(day))
    }

    /// Returns the agencies that have approved the study.
    pub fn approved(&self) -> Vec<&str> {
        let approved =
            self.agencies.iter().filter(|decision| decision.standing == ApprovalState::Approved);
        approved.map(|decision| decision.agency.as_str()).collect()
    }

    /// Returns why the study's jobs may not run at an agency, or `None` if they may.
    pub fn exclusion_reason(&self, agency: &str) -> Option<String> {
        match self.agencies.iter().find(|decision| decision.agency == agency) {
            Some(decision) if decision.standing == ApprovalState::Approved => None,
            Some(decision) if decision.standing == ApprovalState::Ended => Some(format!(
                "its approval of the study has expired or was withdrawn (it was given until {}); its data steward can approve \
                 the study again",
                decision.until_text()
            )),
            Some(decision) => {
                Some(format!("it has not approved the study ({})", decision.describe()))
            }
            None => Some("the study was not sent to the agency".to_owned()),
        }
    }

    /// Checks that a job or query about `dataset` can be drafted under this study.
    ///
    /// # Errors
    /// If the study has ended, or is about another dataset.
    pub fn check_usable_for(&self, dataset: &str) -> Result<(), CodedError> {
        let (short_hash, own_dataset) = (self.short_hash(), &self.study.dataset);
        let problem = if self.is_over {
            format!("study {short_hash} has ended: {}", self.summary())
        } else if !own_dataset.eq_ignore_ascii_case(dataset) {
            format!("study {short_hash} is about {own_dataset}, but this request uses {dataset}")
        } else {
            return Ok(());
        };
        Err(ErrorCode::Refused.error(problem))
    }

    /// Returns the error code that goes with [`Self::exclusion_reason`].
    pub fn exclusion_code(&self, agency: &str) -> ErrorCode {
        let may_approve = |decision: &AgencyDecision| {
            decision.agency == agency && decision.standing.is_undecided()
        };
        if self.agencies.iter().any(may_approve) {
            ErrorCode::AwaitingApproval
        } else {
            ErrorCode::Refused
        }
    }

    /// Summarises how many agencies have approved the study, and its end date.
    pub fn summary(&self) -> String {
        let (approved, all) = (self.approved().len(), self.agencies.len());
        if let Some(day) = self.ended_on.as_ref().filter(|_| self.is_closed()) {
            return format!("closed on {day}");
        }
        if let Some(day) = &self.ended_on {
            return format!(
                "approved by {approved} of {all}; ended {day} when its requester lost access"
            );
        }
        let until = &self.study.until;
        let ends = if self.is_over { "ended" } else { "ends" };
        if all == 0 {
            return format!("no agency offers its dataset now; {ends} {until}");
        }
        format!("approved by {approved} of {all}; {ends} {until}")
    }

    /// Formats the study's line in lists.
    pub fn to_line(&self) -> String {
        let Study { title, dataset, .. } = &self.study;
        let (short, summary) = (self.short_hash(), self.summary());
        format!("{short}  {dataset}  {summary}  {}  {title}", self.submitter)
    }

    /// Builds the sections on the request and on the agencies' decisions.
    pub fn sections(&self) -> [Section; 2] {
        let study = &self.study;
        let commercial = if study.commercial { "commercial" } else { "not commercial" };
        let ethics = match study.ethics.as_str() {
            "" => String::new(),
            document => format!(", ethics approval {document}"),
        };
        let operations = study.operations.iter().copied().map(Operation::name);
        let operations = operations.collect::<Vec<_>>().join(", ");
        let facts = [
            ("hash", self.hash.clone()),
            ("dataset", study.dataset.clone()),
            ("project", study.project.clone().unwrap_or_default()),
            ("requested by", format!("{} on {}", self.submitter, study.asked.on)),
            ("purpose", study.purpose.clone()),
            ("research", format!("{}, {commercial}{ethics}", study.research)),
            (
                "allows",
                format!(
                    "{operations}; at most epsilon {} in total from the dataset's budget at each agency",
                    study.epsilon
                ),
            ),
            (
                "columns",
                if study.columns.is_empty() {
                    "the columns that each agency's card shows".to_owned()
                } else {
                    study.columns.join(", ")
                },
            ),
            ("pretrained models", study.bases.join(", ")),
            ("status", self.summary()),
        ];
        let row = |decision: &AgencyDecision| {
            [
                decision.agency.clone(),
                decision.describe(),
                decision.since.map(format_utc_date).unwrap_or_default(),
            ]
        };
        let answers = Table::new_text("Each agency's decision", ["agency", "decision", "since"]);
        let subject = format!("{}: {}", self.short_hash(), study.title);
        [
            Section::new("The request").with_subject(&subject).facts(facts),
            Section::new("Agency decisions").table(answers.rows(self.agencies.iter().map(row))),
        ]
    }

    /// Parses a status from a remote aggregator, replacing control characters with spaces.
    ///
    /// # Errors
    /// Fails if the JSON is not a study status, or the study does not match its hash.
    pub fn from_remote_json(json: &str) -> anyhow::Result<Self> {
        let mut status: Value = serde_json::from_str(json)?;
        sanitize_json(&mut status);
        let status: Self = serde_json::from_value(status)
            .context("this software cannot read the study: is the aggregator's version newer?")?;
        let text = status.study.to_canonical()?;
        let hash = study_digest(text.as_bytes()).to_string();
        ensure!(
            hash == status.hash,
            "the aggregator returned a study that does not match the hash {}. The aggregator may be faulty or \
             dishonest, so tell the agencies",
            status.short_hash()
        );
        Ok(status)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_closed_study_stays_closed_when_its_requester_is_revoked_later() {
        let mut status = crate::fixtures::studies::approved(&[]);
        status.submitter = "researcher/ada (revoked 2026-03-02)".into();
        for (ended_on, is_closed) in [("2026-03-01", true), ("2026-03-02", false)] {
            status.ended_on = Some(ended_on.into());
            assert_eq!(status.is_closed(), is_closed);
        }
    }
}
