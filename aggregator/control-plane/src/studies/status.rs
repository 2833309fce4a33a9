//! A study's status with each agency's decision, for display, JSON output and job checks.
//!
//! This module must stay independent of the store and of connections.

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_job::Operation;
use tributary_job::catalogue::{Study, study_digest};
use tributary_render::{Section, Table};
use tributary_store::access::former::member_of;
use tributary_value::calendar::{utc, utc_day};
use tributary_wire::session::StudyAnswer;

use crate::text::clean;

/// Digits of a study's hash that lists show: as many as agencies see in theirs.
pub const SHORT: usize = 12;

/// A study, as `access status --json` prints it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StudyStatus {
    /// The hex hash by which jobs refer to the study.
    pub hash: String,
    /// The request, with its author and date.
    pub study: Study,
    /// The requester's role and name, or `local` for the aggregator's own machine.
    pub submitter: String,
    /// Whether its last day is over, or it has ended before.
    pub is_over: bool,
    /// The date on which the study was closed, or ended because its requester lost access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_on: Option<String>,
    /// The agencies that it concerns, by name.
    pub agencies: Vec<AgencyStanding>,
}

/// An agency's decision on a study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgencyStanding {
    /// The agency.
    pub agency: String,
    /// Its newest answer, or why there is none.
    pub standing: Standing,
    /// Until when it has approved the study, Unix seconds.
    pub until: Option<i64>,
    /// The time of the answer, in Unix seconds; absent without an answer.
    pub since: Option<i64>,
    /// The data steward's message to the requester with a refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The approval state of a study at an agency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// The agency has not answered and is not connected.
    Away,
    /// The agency is connected but has not answered: it was just asked, or its software does not support studies.
    Unanswered,
    /// A data steward there has yet to decide.
    Waits,
    /// Jobs of the study may run there.
    Approved,
    /// The approval has expired.
    Ended,
    /// A data steward has refused it, or taken the approval back.
    Refused,
    /// The dataset's terms exclude the study's purpose.
    Terms,
    /// The agency has no such dataset.
    UnknownDataset,
    /// Its software cannot read the study.
    Outdated,
    /// The agency has not joined the study's project, so it has not been offered the study.
    NotJoined,
}

/// The value that is stored instead of an answer if an agency's software cannot read the study.
pub const OUTDATED: &str = "outdated";

impl Standing {
    /// Parses a stored answer. Returns `None` for an unknown value.
    pub(super) fn of(word: &str) -> Option<Self> {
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

impl AgencyStanding {
    /// When the approval ends, for people; empty without one.
    pub(crate) fn until_text(&self) -> String {
        self.until.map(end).unwrap_or_default()
    }

    /// Describes the decision, without the agency's name.
    pub fn words(&self) -> String {
        let until = || self.until_text();
        match self.standing {
            Standing::Away => "not connected: it will be asked when it connects".to_owned(),
            Standing::Unanswered => {
                "no answer yet; software without support for studies never answers".to_owned()
            }
            Standing::Waits => "waits for a data steward there".to_owned(),
            Standing::Approved => format!("approved until {}", until()),
            Standing::Ended => format!("was approved until {}: a steward can renew it", until()),
            Standing::Refused => match &self.message {
                Some(message) => {
                    format!("refused by a data steward there, who writes: \"{message}\"")
                }
                None => "refused by a data steward there".to_owned(),
            },
            Standing::Terms => "refused: the dataset's terms exclude it".to_owned(),
            Standing::UnknownDataset => "has no such dataset".to_owned(),
            Standing::NotJoined => "not asked until it has joined the project".to_owned(),
            Standing::Outdated => {
                "not asked: its software is too old for a study that names its columns or a project"
                    .to_owned()
            }
        }
    }
}

/// Formats an approval's expiry: its last day if it ends at midnight, and otherwise the minute.
fn end(at: i64) -> String {
    if at % 86_400 == 0 {
        return utc_day(at - 1);
    }
    let text = utc(at);
    match text.get(.."YYYY-MM-DDThh:mm".len()) {
        Some(minute) => format!("{} UTC", minute.replace('T', " ")),
        None => text,
    }
}

impl StudyStatus {
    /// The beginning of its hash, which is enough to name it.
    pub fn short(&self) -> &str {
        self.hash.get(..SHORT).unwrap_or(&self.hash)
    }

    /// Whether the study was closed deliberately. A study that ended with a revocation is stored under a changed
    /// submitter name.
    pub fn is_closed(&self) -> bool {
        self.ended_on.is_some() && member_of(&self.submitter) == self.submitter
    }

    /// Agencies where its jobs may run.
    pub fn approved(&self) -> Vec<&str> {
        let approved = self.agencies.iter().filter(|one| one.standing == Standing::Approved);
        approved.map(|one| one.agency.as_str()).collect()
    }

    /// Why its jobs may not run at an agency; `None` if they may.
    pub fn lacks(&self, agency: &str) -> Option<String> {
        match self.agencies.iter().find(|one| one.agency == agency) {
            Some(one) if one.standing == Standing::Approved => None,
            Some(one) => Some(format!("it has not approved the study ({})", one.words())),
            None => Some("the study was not sent to it".to_owned()),
        }
    }

    /// How many agencies have approved it, and its last day.
    pub fn in_short(&self) -> String {
        let (approved, all) = (self.approved().len(), self.agencies.len());
        if let Some(day) = self.ended_on.as_ref().filter(|_| self.is_closed()) {
            return format!("closed on {day}");
        }
        if let Some(day) = &self.ended_on {
            return format!(
                "approved by {approved} of {all}; ended {day} with its requester's access"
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
        let (short, stands) = (self.short(), self.in_short());
        format!("{short}  {dataset}  {stands}  {}  {title}", self.submitter)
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
            ("asked by", format!("{} on {}", self.submitter, study.asked.on)),
            ("purpose", study.purpose.clone()),
            ("research", format!("{}, {commercial}{ethics}", study.research)),
            ("may", format!("{operations}; at most epsilon {} of each budget", study.epsilon)),
            (
                "reads",
                match study.columns.is_empty() {
                    true => "the columns that each agency's card shows".to_owned(),
                    false => study.columns.join(", "),
                },
            ),
            ("stands", self.in_short()),
        ];
        let row = |one: &AgencyStanding| {
            [one.agency.clone(), one.words(), one.since.map(utc_day).unwrap_or_default()]
        };
        let answers = Table::of_words("Each agency's decision", ["agency", "says", "since"]);
        let subject = format!("{}: {}", self.short(), study.title);
        [
            Section::new("The request").about(&subject).facts(facts),
            Section::new("Agency decisions")
                .table(answers.rows(self.agencies.iter().map(row))),
        ]
    }

    /// Parses a status from a remote aggregator, replacing control characters with spaces.
    ///
    /// # Errors
    /// If this is not a status, or the study in it has another hash.
    pub fn from_afar(json: &str) -> anyhow::Result<Self> {
        let mut status: Value = serde_json::from_str(json)?;
        clean(&mut status);
        let status: Self = serde_json::from_value(status)
            .context("this software cannot read the study: is the aggregator's version newer?")?;
        let text = status.study.to_canonical()?;
        let hash = study_digest(text.as_bytes()).to_string();
        ensure!(
            hash == status.hash,
            "the aggregator shows another study under the hash {}: tell the agencies",
            status.short()
        );
        Ok(status)
    }
}
