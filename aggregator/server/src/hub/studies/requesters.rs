//! Keeps the requester's details in each study offer up to date, because an operator may edit them after the request.

use tributary_control_plane::identity::requesters::requester;
use tributary_control_plane::unix_now;
use tributary_store::{Store, StoreError};

use super::KnownStudies;

/// Seconds after which the descriptions of people are read again.
const REFRESH_SECONDS: u64 = 5;

impl KnownStudies {
    /// Names the requester in new offers, and queues a study again for the agencies that have had other details.
    pub(super) async fn refresh_requesters(&mut self, store: &Store) -> Result<(), StoreError> {
        let now = unix_now();
        let has_new = self.all.last().is_some_and(|known| known.offer.requester.is_none());
        if self.all.is_empty() || (!has_new && now.abs_diff(self.requesters_read) < REFRESH_SECONDS)
        {
            return Ok(());
        }
        let (details, persons) = (store.all_details().await?, store.persons().await?);
        self.requesters_read = now;
        for (index, known) in self.all.iter_mut().enumerate() {
            let member = &known.study.asked.by;
            // A project outlives the operator who made it, and another person may have that name by now.
            let is_name_reused = known.study.charter
                && persons.iter().any(|one| one.member == *member && one.enrolled_at > known.at);
            let is_ended = known.delivery.ended.is_some();
            let current =
                requester(member, if is_name_reused || is_ended { &[] } else { &details });
            if known.offer.requester.replace(current.clone()) == Some(current) || is_ended {
                continue;
            }
            for (agency, session) in &mut self.sessions {
                if index < session.next && known.delivery.offered_to.contains(agency) {
                    session.outdated.insert(index);
                }
            }
        }
        Ok(())
    }
}
