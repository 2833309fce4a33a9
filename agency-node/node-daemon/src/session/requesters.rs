//! Keeps in memory which researcher submitted each offered job or study, and writes that requester to the node's
//! database once the offer needs a data steward's approval.
//!
//! A job may need approval long after the aggregator offered it to this node, when an earlier approval expires. Storing
//! the requester at every offer would add a database transaction and its disk sync to each query that needs no steward.

use std::collections::VecDeque;

use tributary_catalogue::study_digest;
use tributary_job::JobHash;
use tributary_wire::session::ToNode;

use crate::consent::{MAX_WAITING, Requester};
use crate::state::storage::{Storage, StorageError};

/// Maximum number of offers that are remembered. An evicted offer's requester is learned again when the aggregator
/// repeats the offer in the next session.
const MAX_REMEMBERED: usize = 10 * MAX_WAITING;

/// The requesters of the newest offers, by the hash of the job or study in hex; the newest first.
#[derive(Debug, Default)]
pub(super) struct Requesters(VecDeque<(String, Requester)>);

impl Requesters {
    /// Records the requester of an offer. A frame that ends a study leaves the recorded requester unchanged.
    pub(super) fn remember(&mut self, frame: &ToNode) {
        let (hash, requester) = match frame {
            ToNode::JobOffer(offer) => {
                (JobHash::from_canonical(&offer.manifest).to_string(), &offer.requester)
            }
            ToNode::StudyOffer(offer) if offer.ended.is_none() => {
                (study_digest(&offer.study).to_string(), &offer.requester)
            }
            _ => return,
        };
        let Some(requester) = requester else { return };
        self.0.retain(|(known, _)| *known != hash);
        self.0.truncate(MAX_REMEMBERED - 1);
        self.0.push_front((hash, requester.into()));
    }

    /// Writes the requester of a job or a study to the node's database, if that requester is in memory.
    pub(super) async fn store(&self, storage: &Storage, hash: &str) -> Result<(), StorageError> {
        match self.0.iter().find(|(known, _)| known == hash) {
            Some((_, requester)) => storage.set_requester(hash, requester).await,
            None => Ok(()),
        }
    }
}
