//! Withholds a study (data access request) from an agency if a project hides that agency's dataset from the study's
//! requester.
//!
//! This is needed for studies that were requested before the project existed, because those requests were not checked
//! against the project.

use std::collections::BTreeMap;

use tributary_control_plane::view::HiddenDatasets;
use tributary_control_plane::{projects, unix_now};
use tributary_store::{Store, StoreError};

use super::KnownStudy;

/// Interval in seconds at which project members are reloaded. The creation or closure of a project takes effect
/// immediately, because a project's charter is stored as a study, and any new or ended study triggers a reload.
const REFRESH_SECONDS: u64 = 10;

/// The datasets that projects hide from the requesters of studies that have not ended and belong to no project.
#[derive(Debug, Default)]
pub(super) struct HiddenFromRequesters {
    by_requester: BTreeMap<String, HiddenDatasets>,
    /// The store's change counters for new and for ended studies (`study_changes`) at the last refresh, and the time of
    /// that refresh in Unix seconds.
    last_refresh: ((u64, u64), i64),
}

impl HiddenFromRequesters {
    /// Reloads the projects if studies have changed or the refresh interval has passed.
    pub(super) async fn refresh(
        &mut self,
        store: &Store,
        studies: &[KnownStudy],
        changes: (u64, u64),
    ) -> Result<(), StoreError> {
        let now = unix_now();
        if changes == self.last_refresh.0 && now.abs_diff(self.last_refresh.1) < REFRESH_SECONDS {
            return Ok(());
        }
        let open_studies = studies.iter().filter(|known_study| {
            known_study.study.project.is_none() && known_study.delivery.ended.is_none()
        });
        let requesters = open_studies.map(|known_study| known_study.submitter.clone()).collect();
        self.by_requester = projects::hidden_from(store, requesters).await?;
        self.last_refresh = (changes, now);
        Ok(())
    }

    /// Returns whether a study must be withheld from an agency. An agency that already has the study still receives it,
    /// so that the agency can withdraw its approval.
    pub(super) fn withholds(&self, known_study: &KnownStudy, agency: &str) -> bool {
        let hidden = self
            .by_requester
            .get(&known_study.submitter)
            .filter(|_| known_study.study.project.is_none());
        hidden.is_some_and(|hidden| hidden.contains(agency, &known_study.study.dataset))
            && !known_study.is_known_to(agency)
    }
}
