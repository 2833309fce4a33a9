//! Keeps a study from agencies whose dataset a project hides from its requester. Studies that are older than the project
//! have not been checked for that.

use std::collections::BTreeMap;

use tributary_control_plane::view::HiddenDatasets;
use tributary_control_plane::{projects, unix_now};
use tributary_store::{Store, StoreError};

use super::KnownStudy;

/// Seconds after which the projects' members are read again. New and closed projects are noticed at once, by their charters.
const REFRESH_SECONDS: u64 = 10;

/// The datasets that projects hide from the requesters of open studies.
#[derive(Debug, Default)]
pub(super) struct HiddenFromRequesters {
    by_requester: BTreeMap<String, HiddenDatasets>,
    /// The store's `study_changes` at the last reading, and its time in Unix seconds.
    last_refresh: ((u64, u64), i64),
}

impl HiddenFromRequesters {
    /// Reads the projects again if studies have changed, or if the last reading is old.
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
        let open = studies
            .iter()
            .filter(|known| known.study.project.is_none() && known.delivery.ended.is_none());
        let requesters = open.map(|known| known.submitter.clone()).collect();
        self.by_requester = projects::hidden_from(store, requesters).await?;
        self.last_refresh = (changes, now);
        Ok(())
    }

    /// Returns whether a study must be withheld from an agency. An agency that already has the study still receives it,
    /// so that it can withdraw its approval.
    pub(super) fn withholds(&self, known: &KnownStudy, agency: &str) -> bool {
        let hidden =
            self.by_requester.get(&known.submitter).filter(|_| known.study.project.is_none());
        hidden.is_some_and(|hidden| hidden.contains(agency, &known.study.dataset))
            && !known.is_known_to(agency)
    }
}
