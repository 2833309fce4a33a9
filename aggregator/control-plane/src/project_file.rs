//! The project file that an operator writes, and the charters that are derived from it for agencies.
//!
//! A charter is a document in the format of a study (data access request) for one dataset, which an agency approves to
//! join the project. Charters do not list the project's members (its users and groups), because membership changes and
//! agencies could not verify a member list.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_catalogue::{Study, StudyRequester};
use tributary_job::Operation;
use tributary_job::spec::is_printable;
use tributary_store::{StoreError, StoredProject};
use tributary_transport::Member;
use tributary_wire::limits::{MAX_DATASETS, MAX_PROJECT_MEMBERS, MAX_STUDY_BYTES, MAX_TEXT_CHARS};

/// The prefix that marks a single sign-on group in a project's member list.
pub const GROUP_PREFIX: &str = "group:";

/// The reserved value of `--project` that means "outside any project".
pub const NO_PROJECT: &str = "none";

/// A project.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Project {
    /// The identifier by which jobs refer to the project. It may contain only lowercase letters (a-z), digits and
    /// hyphens.
    pub name: String,
    /// The display title: at most 120 characters.
    pub title: String,
    /// The project's purpose, written for data stewards: at most 2000 characters.
    pub purpose: String,
    /// The project's members: users, as in `researcher/ada`, and single sign-on groups, as in `group:cardiology`.
    #[serde(default)]
    pub members: Vec<String>,
    /// The names of the project's datasets. A dataset must have the same name at every agency.
    pub datasets: Vec<String>,
    /// Agencies that are asked to join. Default: for each dataset, all agencies that have it.
    #[serde(default)]
    pub agencies: Vec<String>,
    /// Whether the catalogue hides the project's datasets from non-members until the project is closed. Only the
    /// catalogue entries of the project's agencies are hidden.
    #[serde(default)]
    pub hide_datasets: bool,
    /// Maximum total epsilon that the project's jobs may spend. The limit applies separately to each dataset at each
    /// agency.
    pub epsilon: f64,
    /// The project's last day, `YYYY-MM-DD`.
    pub until: String,
}

/// The stored definition of a project. Members are stored separately.
#[derive(Serialize, Deserialize)]
pub(crate) struct ProjectDefinition {
    pub(crate) project: Project,
    /// The project's creator and creation date.
    pub(crate) asked: StudyRequester,
}

impl ProjectDefinition {
    pub fn from_stored(stored: &StoredProject) -> Result<Self, StoreError> {
        serde_json::from_str(&stored.text).map_err(|_| StoreError::Corrupt("project.text"))
    }
}

impl Project {
    /// Parses and validates a project file. `creator` gives the creator and the date.
    ///
    /// # Errors
    /// With a description of the file's errors.
    pub fn from_toml(text: &str, creator: &StudyRequester) -> Result<Self, String> {
        let mut project: Self =
            tributary_settings::parse(text).map_err(|error| error.to_string())?;
        project.datasets.sort();
        project.datasets.dedup();
        if project.name == NO_PROJECT {
            return Err(format!(
                "name: `--project {NO_PROJECT}` means no project: choose another name"
            ));
        }
        if !(1..=MAX_DATASETS).contains(&project.datasets.len()) {
            return Err(format!("datasets: 1 to {MAX_DATASETS} datasets are required"));
        }
        check_members(&project.members)?;
        project.charters(creator)?;
        Ok(project)
    }

    /// Parses a stored project and adds its current members.
    pub fn from_stored(stored: &StoredProject) -> Result<Self, StoreError> {
        Ok(Self {
            members: stored.members.clone(),
            ..ProjectDefinition::from_stored(stored)?.project
        })
    }

    /// Whether the project covers this dataset of this agency.
    pub fn covers(&self, agency: &str, dataset: &str) -> bool {
        self.datasets.iter().any(|listed| listed == dataset)
            && (self.agencies.is_empty() || self.agencies.iter().any(|listed| listed == agency))
    }

    /// Returns the canonical text of the charter that agencies are asked to approve, for each dataset.
    pub fn charters(&self, creator: &StudyRequester) -> Result<Vec<String>, String> {
        let charter = |dataset: &String| {
            let charter = Study {
                title: self.title.clone(),
                purpose: self.purpose.clone(),
                dataset: dataset.clone(),
                columns: Vec::new(),
                agencies: self.agencies.clone(),
                research: "general".to_owned(),
                commercial: false,
                ethics: String::new(),
                operations: Operation::ALL.to_vec(),
                // JSON cannot represent non-finite numbers. A non-finite epsilon becomes zero, which the validation
                // below rejects.
                epsilon: if self.epsilon.is_finite() { self.epsilon } else { 0.0 },
                until: self.until.clone(),
                project: Some(self.name.clone()),
                bases: Vec::new(),
                charter: true,
                asked: creator.clone(),
                extensions: Default::default(),
                critical: Vec::new(),
            };
            let text = charter.to_canonical().map_err(|error| error.to_string())?;
            if text.len() > MAX_STUDY_BYTES {
                return Err("agencies: the list is too long for the project's charter".to_owned());
            }
            // Validate the charter by parsing it as agencies will.
            Study::from_canonical(&text).map(|_| text).map_err(|error| {
                let messages = error.mistakes.iter().map(|mistake| match mistake.field.as_str() {
                    "project" => format!("name: {}", mistake.problem),
                    "dataset" => format!("datasets: {}", mistake.problem),
                    _ => mistake.to_string(),
                });
                messages.collect::<Vec<_>>().join("; ")
            })
        };
        self.datasets.iter().map(charter).collect()
    }
}

/// Checks that each member has the form `role/name` or `group:name`.
pub(crate) fn check_members(members: &[String]) -> Result<(), String> {
    if members.len() > MAX_PROJECT_MEMBERS {
        return Err(format!(
            "members: at most {MAX_PROJECT_MEMBERS} are allowed; a group counts as one member"
        ));
    }
    let is_valid = |member: &&String| match member.strip_prefix(GROUP_PREFIX) {
        Some(group) => {
            !group.is_empty() && member.len() <= MAX_TEXT_CHARS && group.chars().all(is_printable)
        }
        None => matches!(member.parse::<Member>(), Ok(Member::Person(..))),
    };
    match members.iter().find(|member| !is_valid(member)) {
        Some(invalid_member) => Err(format!(
            "members: {invalid_member:?} is neither a role and a name, as in researcher/ada, nor a group, as in {GROUP_PREFIX}cardiology"
        )),
        None => Ok(()),
    }
}
