//! Control messages that create a project, change its members or close it.

use super::{read_notes, write_notes};
use crate::error::WireError;
use crate::fields::bounded;
use crate::limits::{MAX_PROJECT_MEMBERS, MAX_STUDY_BYTES};
use crate::text::Text;
use crate::v1;

/// An operator's change to a project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProjectChange {
    /// Creates a project from the TOML text of its file.
    Create(String),
    /// Changes a project's members.
    Members {
        /// The project's name.
        project: Text,
        /// The members to add.
        add: Vec<Text>,
        /// The members to remove.
        remove: Vec<Text>,
    },
    /// Closes the named project.
    Close(Text),
}

impl TryFrom<v1::ChangeProjectRequest> for ProjectChange {
    type Error = WireError;

    fn try_from(m: v1::ChangeProjectRequest) -> Result<Self, WireError> {
        let members = |field, all: Vec<String>| -> Result<Vec<Text>, WireError> {
            let found = all.len();
            let all = bounded(field, all, found, 0, MAX_PROJECT_MEMBERS)?;
            all.into_iter().map(|member| Text::parse(field, member)).collect()
        };
        let (add, remove) = (members("project.add", m.add)?, members("project.remove", m.remove)?);
        let (toml_bytes, has_members) =
            (m.project_toml.len(), !(add.is_empty() && remove.is_empty()));
        let is_named = !m.project.is_empty();
        let project = Text::parse("project.project", m.project)?;
        match (toml_bytes > 0, is_named, has_members, m.close) {
            (true, false, false, false) => {
                let field = "project.project_toml";
                bounded(field, m.project_toml, toml_bytes, 1, MAX_STUDY_BYTES).map(Self::Create)
            }
            (false, true, true, false) => Ok(Self::Members { project, add, remove }),
            (false, true, false, true) => Ok(Self::Close(project)),
            _ => Err(WireError::Invalid {
                field: "project",
                problem: "must contain a project file, a project name with members, or the name of a project to close",
            }),
        }
    }
}

impl From<ProjectChange> for v1::ChangeProjectRequest {
    fn from(change: ProjectChange) -> Self {
        match change {
            ProjectChange::Create(project_toml) => Self { project_toml, ..Self::default() },
            ProjectChange::Members { project, add, remove } => Self {
                project: project.into_string(),
                add: add.into_iter().map(Text::into_string).collect(),
                remove: remove.into_iter().map(Text::into_string).collect(),
                ..Self::default()
            },
            ProjectChange::Close(project) => {
                Self { project: project.into_string(), close: true, ..Self::default() }
            }
        }
    }
}

/// The reply to a project change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProjectChanged {
    /// Notes for the operator.
    pub notes: Vec<Text>,
}

impl TryFrom<v1::ChangeProjectReply> for ProjectChanged {
    type Error = WireError;

    fn try_from(m: v1::ChangeProjectReply) -> Result<Self, WireError> {
        Ok(Self { notes: read_notes("project.notes", m.notes)? })
    }
}

impl From<ProjectChanged> for v1::ChangeProjectReply {
    fn from(m: ProjectChanged) -> Self {
        Self { notes: write_notes(m.notes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn project_request_must_contain_exactly_one_kind_of_change() {
        let (project, ada) = (Text::clipped("cardio"), vec![Text::clipped("researcher/ada")]);
        let members = ProjectChange::Members { project: project.clone(), add: ada, remove: vec![] };
        let changes =
            [ProjectChange::Create("a = 1".into()), members, ProjectChange::Close(project)];
        for change in changes {
            let sent = v1::ChangeProjectRequest::from(change.clone());
            assert_eq!(ProjectChange::try_from(sent.clone()).unwrap(), change);
            let other = v1::ChangeProjectRequest { close: !sent.close, ..sent };
            assert!(ProjectChange::try_from(other).is_err(), "{change:?}");
        }
        let add = vec![String::new(); MAX_PROJECT_MEMBERS + 1];
        let many = v1::ChangeProjectRequest { project: "cardio".into(), add, ..Default::default() };
        assert!(ProjectChange::try_from(many).is_err());
    }
}
