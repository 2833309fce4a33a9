//! Stores the dataset names, declared record counts and dataset cards that each connected node advertises, for the
//! catalogue.
//!
//! A failed write stops no job. The write is retried on the next tick of the hub's periodic timer.

use std::collections::HashMap;

use tributary_catalogue::{MAX_CARD_BYTES, card_digest};
use tributary_control_plane::catalogue;
use tributary_secagg::VerifyingKey;
use tributary_store::{Offer, SignedCard, StoreError};
use tributary_wire::session::{Card, Hello, ToNode};
use tributary_wire::{DatasetName, Text};

use super::Hub;
use crate::runner::messages::Command;

/// Maximum number of sessions whose dataset lists are stored per tick. Hundreds of sessions may open after the
/// aggregator restarts, and rounds wait while the lists are written.
const MAX_SESSIONS_PER_TICK: usize = 16;

// Every valid dataset card fits in a frame.
const _: () = assert!(MAX_CARD_BYTES <= tributary_wire::limits::MAX_CARD_BYTES);

/// For each agency, the identifier of the last session whose dataset list was stored.
#[derive(Debug, Default)]
pub(super) struct RecordedSessions(HashMap<String, u64>);

impl Hub {
    /// Stores the datasets that new sessions advertise, and requests missing dataset cards.
    pub(super) async fn store_dataset_offers(&mut self) {
        let is_new = |agency: &String, id: u64| self.recorded_sessions.0.get(agency) != Some(&id);
        let new_sessions =
            self.sessions.iter().filter(|(agency, session)| is_new(agency, session.id));
        let new_sessions = new_sessions.take(MAX_SESSIONS_PER_TICK).map(|(agency, session)| {
            let offers = offers(&session.hello);
            (agency.clone(), session.id, session.hello.manifest_version, offers)
        });
        let new_sessions: Vec<(String, u64, u32, Vec<Offer>)> = new_sessions.collect();
        for (agency, id, version, offers) in new_sessions {
            // Before storing the dataset list, store the newest manifest version that the node supports, so that a job
            // that finds the dataset also finds the version.
            let recorded = match self.store.put_manifest_version(&agency, version).await {
                Ok(()) => self.store.put_offers(&agency, &offers).await,
                Err(error) => Err(error),
            };
            match recorded {
                Ok(missing) => {
                    self.request_cards(&agency, missing);
                    self.recorded_sessions.0.insert(agency, id);
                }
                Err(error) => {
                    tracing::debug!(%agency, %error, "cannot store the agency's datasets yet");
                }
            }
        }
    }

    /// Requests dataset cards. No version check is needed, because only nodes that support cards advertise them.
    fn request_cards(&self, agency: &str, datasets: Vec<String>) {
        let Some(session) = self.sessions.get(agency) else { return };
        for dataset in datasets.into_iter().filter_map(|name| DatasetName::new(name).ok()) {
            // If the session's frame queue is full, drop the request. The session is closed when a job's frame next
            // finds the queue full.
            let _ = session.frames.try_send(ToNode::CardRequest { dataset });
        }
    }

    /// Stores a dataset card if it is signed and matches the hash that the node advertised.
    pub(super) async fn handle_card(&mut self, agency: &str, card: Card) {
        // Store any unsaved policy limits of the agency first, so that a job drafted as soon as the card appears can
        // find them.
        self.write_limits(agency).await;
        let dataset = card.dataset.clone();
        match self.verify_and_store_card(agency, card).await {
            Ok(card) => {
                tracing::info!(%agency, %dataset, "the dataset has a new card");
                self.send_to_agency_jobs(agency, || Command::Card {
                    agency: agency.to_owned(),
                    card: card.clone(),
                });
            }
            Err(error) => {
                if error.is::<StoreError>() {
                    // The next tick then treats the session as new and requests the card again.
                    self.recorded_sessions.0.remove(agency);
                }
                // Truncate the error, because it may quote the card that the agency sent.
                let error = Text::clipped(format!("{error:#}"));
                tracing::warn!(%agency, %dataset, %error, "dataset card rejected");
            }
        }
    }

    async fn verify_and_store_card(&self, agency: &str, card: Card) -> anyhow::Result<String> {
        let Card { dataset, card, signature } = card;
        let agencies = self.store.agencies().await?;
        let enrolled = agencies.iter().find(|enrolled| enrolled.name == agency);
        let Some(enrolled) = enrolled else { anyhow::bail!("the agency is not enrolled") };
        let (agency_and_dataset, key) =
            ((agency, dataset.as_str()), VerifyingKey(enrolled.signing_key));
        catalogue::verify_card(agency_and_dataset, &key, &card, &signature)
            .map_err(anyhow::Error::msg)?;
        let hash = card_digest(&card).0;
        let card = SignedCard { text: String::from_utf8(card)?, signature };
        let is_stored = self.store.put_card(agency, dataset.as_str(), &hash, &card).await?;
        anyhow::ensure!(
            is_stored,
            "the node has not advertised this card, or it is already stored"
        );
        Ok(card.text)
    }
}

fn offers(hello: &Hello) -> Vec<Offer> {
    let offer = |dataset: &tributary_wire::session::Dataset| Offer {
        dataset: dataset.name.to_string(),
        records: dataset.declared_records,
        card: dataset.card,
    };
    hello.datasets.iter().map(offer).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::{mpsc, oneshot};
    use tributary_coordinator::{Capacity, Timeouts};
    use tributary_secagg::Identity;
    use tributary_wire::PROTOCOL_VERSION;
    use tributary_wire::session::{Dataset, FromNode};

    use super::*;
    use crate::fixtures::catalogue::{published_card, store_with_agency};
    use crate::hub::FromSession;

    /// A hub over a store in which `nih` is enrolled with a key.
    async fn hub(key: &Identity) -> (tempfile::TempDir, Hub) {
        let (dir, store) = store_with_agency(key).await;
        let timeouts =
            Timeouts { gather: 1, step: 1, train: 1, resume: 1, rejoin: 1, max_computing: None };
        let identity = Arc::new(Identity::generate().unwrap());
        (dir, Hub::new(store, identity, timeouts, Capacity::default()))
    }

    /// Opens a session whose node advertises the dataset `flights`, with `card` as the hash of its dataset card.
    async fn open(hub: &mut Hub, id: u64, card: Option<[u8; 32]>) -> mpsc::Receiver<ToNode> {
        let name = DatasetName::new("flights").unwrap();
        let hello = Hello {
            protocol_version: PROTOCOL_VERSION,
            software_version: Text::clipped("test"),
            datasets: vec![Dataset { name, declared_records: 300, card }],
            resume: None,
            manifest_version: 12,
            process: None,
            waiting_jobs: Vec::new(),
            training_jobs: 1,
            other_jobs: Vec::new(),
            withdrawals: Vec::new(),
            ledger: None,
            capabilities: Default::default(),
        };
        let (frames, received) = mpsc::channel(8);
        let (agency, address, keep) = ("nih".to_owned(), "?".to_owned(), oneshot::channel().0);
        let opened = FromSession::Opened { id, agency, address, hello, frames, close_guard: keep };
        hub.on_session(opened).await.unwrap();
        hub.store_dataset_offers().await;
        received
    }

    async fn stored_card_text(hub: &Hub) -> Option<String> {
        let offered = hub.store.offered_datasets().await.unwrap();
        assert_eq!(offered[0].records, 300);
        offered[0].card.as_ref().map(|card| card.text.clone())
    }

    #[tokio::test]
    async fn the_manifest_version_of_a_hello_is_recorded() {
        let (_dir, mut hub) = hub(&Identity::generate().unwrap()).await;
        open(&mut hub, 1, None).await;
        assert_eq!(hub.store.manifest_versions().await.unwrap(), [("nih".to_owned(), 12)].into());
    }

    #[tokio::test]
    async fn card_is_requested_once_and_must_match_its_hash_and_signature() {
        let key = Identity::generate().unwrap();
        let (_dir, mut hub) = hub(&key).await;
        // An older node advertises no card, so none is requested.
        let mut received = open(&mut hub, 1, None).await;
        assert!(received.try_recv().is_err());
        assert_eq!(stored_card_text(&hub).await, None);

        let (text, signature) = published_card(&key, "nih", "flights");
        let mut received = open(&mut hub, 2, Some(card_digest(&text).0)).await;
        let dataset = DatasetName::new("flights").unwrap();
        assert_eq!(received.try_recv(), Ok(ToNode::CardRequest { dataset: dataset.clone() }));
        let other = Identity::generate().unwrap();
        let forged = published_card(&other, "nih", "flights");
        let misplaced = published_card(&key, "nih", "toys");
        for (card, signature) in [forged, misplaced, (b"{}".to_vec(), [0; 64])] {
            let frame = FromNode::Card(Card { dataset: dataset.clone(), card, signature });
            hub.on_session(FromSession::Frame { id: 2, agency: "nih".into(), frame })
                .await
                .unwrap();
            assert_eq!(stored_card_text(&hub).await, None);
        }
        let frame = FromNode::Card(Card { dataset, card: text.clone(), signature });
        hub.on_session(FromSession::Frame { id: 2, agency: "nih".into(), frame }).await.unwrap();
        let text = String::from_utf8(text).unwrap();
        assert_eq!(stored_card_text(&hub).await.as_ref(), Some(&text));
        // The stored card is not requested again in the next session.
        let hash = card_digest(text.as_bytes()).0;
        let mut received = open(&mut hub, 3, Some(hash)).await;
        while let Ok(frame) = received.try_recv() {
            assert!(!matches!(frame, ToNode::CardRequest { .. }));
        }
        assert_eq!(stored_card_text(&hub).await, Some(text));
    }
}
