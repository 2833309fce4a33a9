//! Where a study stands: what each agency says to it, for people, as JSON, and for jobs that name it.
//!
//! Must not know: the store and the connections.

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
    /// Its hash, hexadecimal: what jobs name.
    pub hash: String,
    /// What is asked for, by whom and on which day.
    pub study: Study,
    /// Who asks: role and name, or `local` for the aggregator's own machine.
    pub submitter: String,
    /// Whether its last day is over, or it has ended before.
    pub is_over: bool,
    /// The day on which it was closed, or ended with the access of whoever asked for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_on: Option<String>,
    /// The agencies that it concerns, by name.
    pub agencies: Vec<AgencyStanding>,
}

/// What an agency says to a study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgencyStanding {
    /// The agency.
    pub agency: String,
    /// Its newest answer, or why there is none.
    pub standing: Standing,
    /// Until when it has approved the study, Unix seconds.
    pub until: Option<i64>,
    /// Since when it says so, Unix seconds; absent without an answer.
    pub since: Option<i64>,
    /// What a data steward has written for the requester with a refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// How a study stands at an agency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// It has not answered, and is not connected.
    Away,
    /// It is connected and has not answered: it was asked a moment ago, or its software knows no studies.
    Unanswered,
    /// A data steward there has yet to decide.
    Waits,
    /// Jobs of the study may run there.
    Approved,
    /// It was approved, and the approval is over.
    Ended,
    /// A data steward has refused it, or taken the approval back.
    Refused,
    /// The dataset's terms exclude what it is for.
    Terms,
    /// The agency has no such dataset.
    UnknownDataset,
    /// Its software cannot read the study.
    Outdated,
    /// It has not joined the study's project, and so has not heard of the study.
    NotJoined,
}

/// The word that stands for that in the place of an answer.
pub const OUTDATED: &str = "outdated";

impl Standing {
    /// By the word of an answer; `None` for one that this software does not know.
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

    /// In words, without the agency's name.
    pub fn words(&self) -> String {
        let until = || self.until_text();
        match self.standing {
            Standing::Away => "not connected: it is asked when it is".to_owned(),
            Standing::Unanswered => {
                "no answer yet; software that knows no studies gives none".to_owned()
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
            Standing::NotJoined => "not asked before it has joined the project".to_owned(),
            Standing::Outdated => {
                "not asked: its software is too old for a study that names its columns or a project"
                    .to_owned()
            }
        }
    }
}

/// Until when an approval holds: its last day if it ends with that, else the minute.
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

    /// Whether whoever asked for it has closed it. What ends with somebody's access is kept under another name.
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

    /// A line for people.
    pub fn to_line(&self) -> String {
        let Study { title, dataset, .. } = &self.study;
        let (short, stands) = (self.short(), self.in_short());
        format!("{short}  {dataset}  {stands}  {}  {title}", self.submitter)
    }

    /// What is asked for, and what the agencies say.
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
        let answers = Table::of_words("What each agency says", ["agency", "says", "since"]);
        let subject = format!("{}: {}", self.short(), study.title);
        [
            Section::new("What is asked for").about(&subject).facts(facts),
            Section::new("What the agencies say")
                .table(answers.rows(self.agencies.iter().map(row))),
        ]
    }

    /// From an aggregator elsewhere. What a terminal would obey and not show becomes a blank.
    ///
    /// # Errors
    /// If this is not a status, or the study in it has another hash.
    pub fn from_afar(json: &str) -> anyhow::Result<Self> {
        let mut status: Value = serde_json::from_str(json)?;
        clean(&mut status);
        let status: Self = serde_json::from_value(status)
            .context("a study that this software cannot read: is the aggregator's newer?")?;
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
