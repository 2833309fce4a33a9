//! Dataset cards, the public descriptions of datasets. The node's hello frame lists the cards' hashes, and the
//! aggregator requests the cards that it lacks.
//!
//! The engine's caller supplies the text of each published card. [`consent::columns`](crate::consent::columns) decides
//! which columns a job may read.

use std::collections::BTreeMap;

use tributary_catalogue::card_digest;
use tributary_job::{Job, JobSpec};
use tributary_wire::DatasetName;
use tributary_wire::session::{Card, FromNode, RefusalCode, RefusalDetail};

use super::admission::deferral::{Deferral, Obstacle};
use super::{Engine, Output, SplitOrigin};
use crate::consent::columns::CardLookup;
use crate::consent::studies::read_card;
use crate::policy::Refusal;

impl Engine {
    /// Replaces the published cards (canonical text by dataset), and returns whether they changed.
    pub fn set_cards(&mut self, cards: BTreeMap<String, String>) -> bool {
        let has_changed = self.cards != cards;
        if has_changed {
            self.study_replies.invalidate();
            let parse = |dataset: &String| (dataset.clone(), read_card(&cards, dataset));
            self.parsed_cards = cards.keys().map(parse).collect();
        }
        self.cards = cards;
        has_changed
    }

    /// Returns a dataset's card.
    pub(super) fn card(&self, dataset: &str) -> CardLookup {
        self.parsed_cards.get(dataset).cloned().unwrap_or(Ok(None))
    }

    /// Refuses a job whose key is not the confirmed one, which is the key of the published card. The refusal is final,
    /// because a job is charged for only one part of its split on the strength of that confirmation.
    pub(super) fn check_key(&self, job: &Job) -> Result<(), Deferral> {
        let spec = job.spec();
        let Some(key) = spec.data.key_column.as_ref().filter(|_| !self.setup.simulated) else {
            return Ok(());
        };
        let dataset = &spec.dataset;
        if let Some(confirmation) = self.key_confirmation(spec) {
            return self.check_confirmation(job, confirmation);
        }
        let local = format!(
            "the job's data.key_column {key:?} is not the confirmed key of {dataset}: see `tributary node dataset key {dataset}`"
        );
        let public = "data.key_column is not a key that this agency has confirmed";
        Err(Deferral { local, ..Refusal::new(RefusalCode::Unsupported, public).into() })
    }

    /// Identifies the current confirmation of a job's key, if the job has a key and that key is confirmed.
    fn key_confirmation(&self, spec: &JobSpec) -> Option<&str> {
        let card = self.parsed_cards.get(&spec.dataset)?.as_ref().ok()?.as_ref()?;
        (card.key.is_some() && card.key == spec.data.key_column)
            .then_some(card.key_confirmation.as_str())
    }

    /// Identifies the split of a job with a confirmed key, for its charges: the confirmation, followed by the split's origin.
    pub(super) fn split_identifier(&self, spec: &JobSpec) -> Option<String> {
        Some(format!("{}:{}", self.key_confirmation(spec)?, self.split_origin(spec)?.current))
    }

    fn split_origin(&self, spec: &JobSpec) -> Option<SplitOrigin> {
        let source = self.setup.datasets.get(&spec.dataset)?;
        Some((source.split_origin)(spec.data.key_column.as_ref()?))
    }

    /// Stops a job whose plan was charged under another split, since records may have changed sides.
    fn check_confirmation(&self, job: &Job, confirmation: &str) -> Result<(), Deferral> {
        let charged = self.ledger.splits_relied_on(job);
        let is_other =
            |named: &&str| named.split_once(':').is_some_and(|(own, _)| own != confirmation);
        if charged.iter().any(is_other) {
            let problem = "the key was confirmed anew after training began, so other records may be held out: train a new model, or use --from-job without [evaluation]";
            return Err(Refusal::new(RefusalCode::Unsupported, problem).into());
        }
        let origin = self.split_origin(job.spec());
        let is_same = |named: &&str| {
            let digest = named.split_once(':').map(|(_, digest)| digest);
            origin.as_ref().zip(digest).is_some_and(|(origin, digest)| origin.matches(digest))
        };
        if charged.iter().all(is_same) {
            return Ok(());
        }
        Err(Deferral::for_operator(
            Obstacle::Key,
            format!(
                "training began with other SQL for the key of {}, or before the node's database was lost, so other records \
             may be held out. Restore the statement or a backup of the node, or run `tributary node job abandon`",
                job.spec().dataset
            ),
        ))
    }

    /// Returns the hash of a dataset's card.
    pub(super) fn card_hash(&self, dataset: &str) -> Option<[u8; 32]> {
        self.cards.get(dataset).map(|text| card_digest(text.as_bytes()).0)
    }

    /// Returns the columns that the dataset's card hides, which no query may read. The list is empty unless the job is
    /// a query. When the table is read, these columns are treated as absent.
    pub(super) fn hidden_columns(&self, spec: &JobSpec) -> Result<Vec<String>, Refusal> {
        if spec.query.is_none() {
            return Ok(Vec::new());
        }
        let card = self.consent.effective_card(&spec.dataset, self.card(&spec.dataset)).map_err(|problem| {
            tracing::error!(dataset = %spec.dataset, "cannot determine the hidden columns: {problem}");
            Refusal::with_detail(RefusalCode::SchemaMismatch, RefusalDetail::DatasetUnreadable)
        })?;
        let columns = card.into_iter().flat_map(|card| card.columns);
        Ok(columns.filter(|(_, column)| column.hidden).map(|(name, _)| name).collect())
    }

    /// Signs and sends the card of a registered dataset.
    pub(super) fn send_card(&self, dataset: DatasetName, out: &mut Vec<Output>) {
        let is_registered = self.setup.datasets.contains_key(dataset.as_str());
        let Some(text) = self.cards.get(dataset.as_str()).filter(|_| is_registered) else {
            out.push(Output::Note(format!(
                "the aggregator requested the card of {dataset}, but this node offers no card for that dataset"
            )));
            return;
        };
        let signature = self.setup.identity.sign(&card_digest(text.as_bytes()).0);
        let card = text.as_bytes().to_vec();
        out.push(Output::Send(FromNode::Card(Card { dataset, card, signature })));
    }
}

#[cfg(test)]
mod tests {
    use tributary_wire::session::ToNode;

    use super::*;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn card_hash_is_in_hello_and_signed_card_is_sent_on_request() {
        let mut federation = Federation::new(JOB);
        let advertised_hash = |federation: &mut Federation| {
            let FromNode::Hello(hello) = federation.engines[0].hello("test") else { panic!() };
            hello.datasets[0].card
        };
        let request_card = |federation: &mut Federation, name: &str| {
            let dataset = DatasetName::new(name).unwrap();
            federation.deliver_frame(0, ToNode::CardRequest { dataset })
        };
        assert_eq!(advertised_hash(&mut federation), None);
        assert_eq!(request_card(&mut federation, "d"), []);
        let cards =
            || BTreeMap::from(["d", "retired"].map(|name| (name.to_owned(), "{}".to_owned())));
        assert!(federation.engines[0].set_cards(cards()));
        assert!(
            !federation.engines[0].set_cards(cards()),
            "setting the same cards is not a change"
        );
        let digest = card_digest(b"{}").0;
        assert_eq!(advertised_hash(&mut federation), Some(digest));
        let sent = request_card(&mut federation, "d");
        let [FromNode::Card(card)] = sent.as_slice() else { panic!("{sent:?}") };
        assert_eq!((card.dataset.as_str(), card.card.as_slice()), ("d", b"{}".as_slice()));
        let key = federation.setup(0).identity.verifying_key();
        key.verify(&digest, &card.signature).unwrap();
        assert_eq!(request_card(&mut federation, "retired"), [], "the dataset is not registered");
    }
}
