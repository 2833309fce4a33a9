//! The agencies that have joined each project, that is, whose unexpired approval of its charter is in the aggregator's
//! store. Only these agencies receive the project's studies.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::Study;
use tributary_store::{Store, StoreError};
use tributary_wire::session::StudyAnswer;

use crate::unix_now;

/// The agencies that have joined, by project and dataset.
#[derive(Default)]
pub(super) struct ProjectAgencies(BTreeMap<(String, String), BTreeSet<String>>);

impl ProjectAgencies {
    /// Loads the agencies for the projects of these studies.
    pub(super) async fn load(store: &Store, studies: &[Study]) -> Result<Self, StoreError> {
        let keys = studies.iter().filter_map(key);
        let mut all: BTreeMap<_, BTreeSet<String>> = keys.map(|key| (key, [].into())).collect();
        if all.is_empty() {
            return Ok(Self::default());
        }
        for stored in store.studies().await? {
            let Ok(charter) = Study::from_canonical(&stored.text) else { continue };
            let Some(project) = charter.charter_project() else { continue };
            let key = (project.to_owned(), charter.dataset.clone());
            let Some(agencies) = all.get_mut(&key) else { continue };
            for decision in store.answers(&stored.hash).await? {
                if decision.answer == StudyAnswer::Approved.as_str() && decision.until > unix_now()
                {
                    agencies.insert(decision.agency);
                }
            }
        }
        Ok(Self(all))
    }

    /// Whether a study is withheld from an agency because the agency has not joined the study's project.
    pub(super) fn withholds(&self, study: &Study, agency: &str) -> bool {
        key(study).and_then(|key| self.0.get(&key)).is_some_and(|joined| !joined.contains(agency))
    }
}

/// Returns a study's project and dataset, or `None` for a study outside all projects and for a charter (the study that
/// an agency approves to join a project).
fn key(study: &Study) -> Option<(String, String)> {
    let project = study.project.clone().filter(|_| !study.charter)?;
    Some((project, study.dataset.clone()))
}
