//! Keeps the requester's name, organisation and email address up to date in each study offer (the message that sends a
//! study to an agency's node), because an operator may edit them after the study was requested.

use tributary_control_plane::identity::requesters::requester;
use tributary_control_plane::unix_now;
use tributary_store::{Store, StoreError};

use super::KnownStudies;

/// Interval in seconds at which user details are reloaded.
const REFRESH_SECONDS: u64 = 5;

impl KnownStudies {
    /// Adds the requester's details to new offers, and queues a study to be sent again to each connected agency that
    /// received outdated details.
    pub(super) async fn refresh_requesters(&mut self, store: &Store) -> Result<(), StoreError> {
        let now = unix_now();
        let has_new_study =
            self.all.last().is_some_and(|known_study| known_study.offer.requester.is_none());
        if self.all.is_empty()
            || (!has_new_study && now.abs_diff(self.requesters_read) < REFRESH_SECONDS)
        {
            return Ok(());
        }
        let (details, persons) = (store.all_details().await?, store.persons().await?);
        self.requesters_read = now;
        for (index, known_study) in self.all.iter_mut().enumerate() {
            let member = &known_study.study.asked.by;
            // A project's charter, which agencies approve to join the project, is stored as a study. A project outlives
            // the operator who created it, and another user may have enrolled under that operator's name since.
            let is_name_reused = known_study.study.charter
                && persons.iter().any(|person| {
                    person.member == *member && person.enrolled_at > known_study.requested_at
                });
            let is_ended = known_study.delivery.ended.is_some();
            let current_requester =
                requester(member, if is_name_reused || is_ended { &[] } else { &details });
            if known_study.offer.requester.replace(current_requester.clone())
                == Some(current_requester)
                || is_ended
            {
                continue;
            }
            for (agency, session) in &mut self.sessions {
                if index < session.next_index && known_study.delivery.offered_to.contains(agency) {
                    session.outdated.insert(index);
                }
            }
        }
        Ok(())
    }
}
