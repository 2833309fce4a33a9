//! A project's status as text and JSON, and the choice of a default project.
//!
//! This module must stay independent of the store and of connections.

use anyhow::Context;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_daemon::process::{CodedError, ErrorCode};
use tributary_render::{Section, Table};
use tributary_settings::nearest::nearest;
use tributary_value::calendar::format_utc_date;

use crate::error::OperationError;
use crate::project_file::{NO_PROJECT, Project};
use crate::studies::{AgencyDecision, ApprovalState, StudyStatus};
use crate::text::sanitize_json;

/// A project, as `project show --json` prints it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ProjectStatus {
    /// The project, with the members that it has now.
    pub project: Project,
    /// Whether the user who requested this status (the viewer) is a member of the project.
    pub is_member: bool,
    /// Whether the project has passed its end date or was closed.
    pub is_over: bool,
    /// The date on which the project was closed.
    pub closed_on: Option<String>,
    /// The charter of each dataset (the study that an agency approves to join the project), with the agencies'
    /// decisions.
    pub charters: Vec<StudyStatus>,
}

impl ProjectStatus {
    /// Returns the name by which jobs refer to the project.
    pub fn name(&self) -> &str {
        &self.project.name
    }

    /// Checks that the project still accepts jobs and queries.
    ///
    /// # Errors
    /// If the project has ended.
    pub fn check_open(&self) -> Result<(), CodedError> {
        if !self.is_over {
            return Ok(());
        }
        let problem =
            format!("project {} has ended ({}): ask an operator", self.name(), self.summary());
        Err(ErrorCode::Refused.error(problem))
    }

    /// Checks that the project covers a dataset, at one of the `offering` agencies if any are given.
    ///
    /// # Errors
    /// If it does not.
    pub fn check_covers<'a>(
        &self,
        dataset: &str,
        offering: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), CodedError> {
        let (name, project) = (self.name(), &self.project);
        let mut offering = offering.into_iter().peekable();
        let problem = if !project.datasets.iter().any(|covered| covered == dataset) {
            format!("project {name} covers only {}, and not {dataset}", project.datasets.join(", "))
        } else if offering.peek().is_some()
            && !offering.any(|agency| project.covers(agency, dataset))
        {
            format!("project {name} has none of the agencies that offer {dataset}")
        } else {
            return Ok(());
        };
        Err(ErrorCode::Refused.error(format!(
            "{problem}; `tributary project show {name}` lists its datasets and agencies"
        )))
    }

    /// Returns why an agency does not participate in the project with a dataset, or `None` if it has joined.
    pub fn exclusion_reason(&self, agency: &str, dataset: &str) -> Option<String> {
        let charters = self.charters.iter().filter(|charter| charter.study.dataset == dataset);
        let name = self.name();
        match charters
            .flat_map(|charter| &charter.agencies)
            .find(|decision| decision.agency == agency)
        {
            Some(decision) if decision.standing == ApprovalState::Approved => None,
            Some(decision) => {
                Some(format!("it has not joined project {name} ({})", describe_decision(decision)))
            }
            None => Some(format!("it is not in project {name}")),
        }
    }

    /// Summarises how many agencies have joined for each dataset, and the project's end date.
    pub fn summary(&self) -> String {
        if let Some(day) = &self.closed_on {
            return format!("closed on {day}");
        }
        let per_dataset = self.charters.iter().map(|charter| {
            let (joined, all) = (charter.approved().len(), charter.agencies.len());
            format!("{} joined by {joined} of {all} agencies", charter.study.dataset)
        });
        let ends = if self.is_over { "ended" } else { "ends" };
        format!("{}; {ends} {}", per_dataset.collect::<Vec<_>>().join(", "), self.project.until)
    }

    /// Formats the project's line in lists.
    pub fn to_line(&self) -> String {
        format!("{}  {}  {}", self.name(), self.summary(), self.project.title)
    }

    /// Builds the sections on the project and on the agencies' decisions.
    pub fn sections(&self) -> [Section; 2] {
        let project = &self.project;
        let hidden = project.hide_datasets && self.closed_on.is_none();
        let hidden = if hidden { " (in the catalogue for members only)" } else { "" };
        let members = Some(project.members.join(", ")).filter(|all| !all.is_empty());
        let facts = [
            ("purpose", project.purpose.clone()),
            ("members", members.unwrap_or_else(|| "nobody".to_owned())),
            ("datasets", format!("{}{hidden}", project.datasets.join(", "))),
            (
                "privacy limit",
                format!(
                    "epsilon {} in total from each dataset's budget at each agency",
                    project.epsilon
                ),
            ),
            ("status", self.summary()),
        ];
        let rows = self.charters.iter().flat_map(|charter| {
            charter.agencies.iter().map(move |decision| {
                let (dataset, request) =
                    (charter.study.dataset.clone(), charter.short_hash().to_owned());
                let since = decision.since.map(format_utc_date).unwrap_or_default();
                [decision.agency.clone(), dataset, request, describe_decision(decision), since]
            })
        });
        let headings = ["agency", "dataset", "request", "decision", "since"];
        let subject = format!("{}: {}", project.name, project.title);
        [
            Section::new("The project").with_subject(&subject).facts(facts),
            Section::new("Agency decisions")
                .table(Table::new_text("Each agency's decision", headings).rows(rows)),
        ]
    }

    /// Parses a status from a remote aggregator, replacing control characters with spaces.
    ///
    /// # Errors
    /// Fails if the JSON is not a project status.
    pub fn from_remote_json(json: &str) -> anyhow::Result<Self> {
        let mut status: Value = serde_json::from_str(json)?;
        sanitize_json(&mut status);
        serde_json::from_value(status)
            .context("this software cannot read the project: is the aggregator's version newer?")
    }
}

/// Returns the project with this name.
///
/// # Errors
/// [`OperationError::Unknown`].
pub fn find_by_name<'a>(
    all: &'a [ProjectStatus],
    name: &str,
) -> Result<&'a ProjectStatus, OperationError> {
    all.iter().find(|project| project.name() == name).ok_or_else(|| {
        let suggestion = nearest(name, all.iter().map(ProjectStatus::name));
        let suggestion = suggestion.map(|suggestion| format!("; did you mean {suggestion}?")).unwrap_or_else(|| ".".to_owned());
        OperationError::Unknown(ErrorCode::NotFound, format!(
            "no project {name}{suggestion} `tributary project list` lists your projects, and an operator adds members"
        ))
    })
}

/// Selects the project for work on a dataset at `agencies` (any, if empty): the project named `wanted` if that is
/// given, or no project if `wanted` is `NO_PROJECT`. Otherwise, if exactly one of the viewer's projects has not ended
/// and covers the dataset and the agencies, selects that project.
///
/// # Errors
/// As [`find_by_name`], and [`OperationError::InvalidField`] if several projects match, or if the viewer has current
/// projects with the dataset but each of them lacks one of the agencies.
pub fn choose_project<'a>(
    all: &'a [ProjectStatus],
    wanted: Option<&str>,
    dataset: &str,
    agencies: &[String],
) -> Result<Option<&'a ProjectStatus>, OperationError> {
    match wanted {
        Some(NO_PROJECT) => return Ok(None),
        Some(name) => return find_by_name(all, name).map(Some),
        None => {}
    }
    let is_candidate = |status: &&ProjectStatus| {
        // SQL table names are case-insensitive.
        let has_dataset =
            status.project.datasets.iter().any(|name| name.eq_ignore_ascii_case(dataset));
        status.is_member && !status.is_over && has_dataset
    };
    let first_uncovered_agency = |status: &ProjectStatus| {
        let covered = &status.project.agencies;
        agencies.iter().find(|agency| !covered.is_empty() && !covered.contains(agency))
    };
    let own: Vec<&ProjectStatus> = all.iter().filter(is_candidate).collect();
    let matching: Vec<&ProjectStatus> = own
        .iter()
        .copied()
        .filter(|candidate| first_uncovered_agency(candidate).is_none())
        .collect();
    let problem = match (
        &matching[..],
        own.first()
            .and_then(|candidate| Some((candidate.name(), first_uncovered_agency(candidate)?))),
    ) {
        ([], None) => return Ok(None),
        ([candidate], _) => return Ok(Some(*candidate)),
        // Do not fall back to no project, which would expose a member's work to all users by mistake.
        ([], Some((name, other))) => {
            format!(
                "{other} is not in your project {name}: leave that agency out, or set the project to {NO_PROJECT}"
            )
        }
        (several, _) => {
            let names: Vec<&str> = several.iter().map(|candidate| candidate.name()).collect();
            format!(
                "several of your projects cover {dataset}: set the project to one of {}, or {NO_PROJECT}",
                names.join(", ")
            )
        }
    };
    Err(OperationError::InvalidField { field: "project", problem, option: Some("--project") })
}

/// Describes an agency's decision, without its name.
fn describe_decision(decision: &AgencyDecision) -> String {
    match decision.standing {
        ApprovalState::Approved => format!("joined until {}", decision.until_text()),
        ApprovalState::Refused if decision.message.is_none() => {
            "a data steward refused or withdrew the agency's approval".to_owned()
        }
        ApprovalState::Unanswered => "no answer yet".to_owned(),
        ApprovalState::Outdated => "not asked: its software does not support projects".to_owned(),
        _ => decision.describe(),
    }
}
