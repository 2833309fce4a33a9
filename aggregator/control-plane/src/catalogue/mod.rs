//! The catalogue of the datasets that agencies offer, with their dataset cards.
//!
//! Local and remote calls share this code. A card is valid only with its agency's signature. This module does not
//! decide who may use a dataset.

pub mod croissant;
pub mod dcat;
pub mod job_cards;
pub mod limits;
pub mod periods;
pub mod search;
#[cfg(test)]
mod tests;
pub mod wide_columns;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tributary_catalogue::{DatasetCard, Limits, card_digest};
use tributary_daemon::process::ErrorCode;
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_job::spec::SecureAggregationSpec;
use tributary_secagg::VerifyingKey;
use tributary_store::OfferedDataset;
use tributary_wire::control::{CatalogueEntry, CatalogueSearch};

use self::limits::VisibleLimits;
use crate::error::OperationError;
use crate::view::View;

/// Limits concurrent searches, each of which reads every card, so that rounds in progress get enough processor time.
static SEARCH_PERMITS: Semaphore = Semaphore::const_new(2);

/// A dataset that an agency has on offer.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// The entry in its wire form.
    pub report: CatalogueEntry,
    /// The dataset card, if the entry has a valid one.
    pub card: Option<DatasetCard>,
}

/// Returns the entries that match a search, best first.
///
/// # Errors
/// [`OperationError::Unknown`] for a dataset that is not on offer.
pub async fn find(view: &View, criteria: &CatalogueSearch) -> Result<Vec<Entry>, OperationError> {
    // The semaphore is never closed, so this cannot fail.
    let _permit = SEARCH_PERMITS.acquire().await;
    let mut offers = view.offered_datasets().await?;
    let to_entry = entry_builder(view, &offers).await?;
    match criteria {
        CatalogueSearch::Words(words) => {
            let words = words.clone();
            let search = move || {
                let entries: Vec<Entry> = offers.into_iter().filter_map(to_entry).collect();
                search::rank_entries(entries, words.as_str())
            };
            let found = tokio::task::spawn_blocking(search).await;
            found.map_err(|error| OperationError::Refused(error.to_string()))
        }
        CatalogueSearch::Dataset(agency, dataset) => {
            offers.retain(|o| o.agency == agency.as_str() && o.dataset == dataset.as_str());
            let entries: Vec<Entry> = offers.into_iter().filter_map(to_entry).collect();
            if entries.is_empty() {
                return Err(OperationError::Unknown(
                    ErrorCode::UnknownDataset,
                    format!(
                        "{agency} does not offer a dataset {dataset}; `tributary catalogue search` lists the available datasets"
                    ),
                ));
            }
            Ok(entries)
        }
    }
}

/// Returns all datasets that project isolation does not hide from the viewer. This verifies every card's signature, so
/// call it at most once per portal request.
///
/// # Errors
/// If the store cannot be read.
pub async fn all(view: &View) -> Result<Vec<Entry>, OperationError> {
    find(view, &CatalogueSearch::Words(Default::default())).await
}

/// The entries of one dataset at all agencies, ordered by agency.
///
/// # Errors
/// If the store cannot be read.
pub async fn dataset_entries(view: &View, dataset: &str) -> Result<Vec<Entry>, OperationError> {
    let mut offers = view.offered_datasets().await?;
    offers.retain(|offer| offer.dataset == dataset);
    let to_entry = entry_builder(view, &offers).await?;
    Ok(offers.into_iter().filter_map(to_entry).collect())
}

/// Returns a function that converts an offered dataset to a catalogue entry, adding the agency's connection state, its
/// published policy limits, and the agencies among `offers` that it does not trust.
async fn entry_builder(
    view: &View,
    offers: &[OfferedDataset],
) -> Result<impl Fn(OfferedDataset) -> Option<Entry> + use<>, OperationError> {
    let connected = view.store().connected().await?.into_iter().map(|connected| connected.agency);
    let connected: BTreeSet<String> = connected.collect();
    let limits = VisibleLimits::read(view).await?;
    // The fingerprints of the agencies' keys, by dataset and agency.
    let mut fingerprints = BTreeMap::<String, BTreeMap<String, String>>::new();
    for offer in offers {
        let of_dataset = fingerprints.entry(offer.dataset.clone()).or_default();
        of_dataset.insert(offer.agency.clone(), VerifyingKey(offer.signing_key).fingerprint());
    }
    let versions = view.store().manifest_versions().await?;
    Ok(move |offered: OfferedDataset| {
        // An agency that has not connected yet is assumed to be up to date.
        let version = versions.get(&offered.agency).copied().unwrap_or(MANIFEST_VERSION);
        let holders = fingerprints.get(&offered.dataset)?;
        let untrusted = limits.untrusted(&offered.agency, holders);
        Some(Entry::from_report(CatalogueEntry {
            limits: limits.json_for_dataset(&offered.agency, &offered.dataset, holders),
            agency: offered.agency.parse().ok()?,
            dataset: offered.dataset.parse().ok()?,
            declared_records: offered.records,
            signing_key: offered.signing_key,
            card: offered.card.map(|card| (card.text.into_bytes(), card.signature)),
            away: !connected.contains(&offered.agency),
            manifest_version: version,
            untrusted: untrusted.into_iter().filter_map(|name| name.parse().ok()).collect(),
        }))
    })
}

/// The reason for leaving out an agency whose node has no session.
const NOT_CONNECTED: &str = "it is not connected";

/// Why an agency with an older node is left out.
const OUTDATED: &str = concat!("it must upgrade its node to release ", env!("CARGO_PKG_VERSION"));

impl Entry {
    /// Whether the agency must upgrade its node before it can take part in a job.
    pub fn is_outdated(&self) -> bool {
        self.report.manifest_version < MANIFEST_VERSION
    }

    /// Returns why the agency cannot take part in a job right now, if its node is disconnected or outdated.
    pub fn absence(&self) -> Option<&'static str> {
        if self.report.away {
            return Some(NOT_CONNECTED);
        }
        self.is_outdated().then_some(OUTDATED)
    }

    /// Verifies and parses an entry's card. The result's `card` is `None` if the card is absent or invalid.
    pub fn from_report(report: CatalogueEntry) -> Self {
        let (agency, dataset) = (report.agency.as_str(), report.dataset.as_str());
        let key = VerifyingKey(report.signing_key);
        let card = report.card.as_ref();
        let card = card.and_then(|(text, signature)| {
            verify_card((agency, dataset), &key, text, signature).ok()
        });
        Self { report, card }
    }

    /// Returns the number of colluders that a job must tolerate to run at this agency without a steward's review.
    pub fn unreviewed_colluders(&self) -> u16 {
        let read = |json: &Vec<u8>| {
            let published: Value = serde_json::from_slice(json).ok()?;
            u16::try_from(published.get(limits::COLLUDERS_KEY)?.as_u64()?).ok()
        };
        self.report.limits.as_ref().and_then(read).unwrap_or(0)
    }

    /// Raises the thresholds of a job with this many agencies until it tolerates the colluders that this agency is known
    /// to require, with and without a review, as far as the job has enough agencies.
    pub fn raise_colluders(&self, thresholds: &mut SecureAggregationSpec, agencies: usize) {
        if let Some(limits) = self.limits() {
            let required = limits.colluders(u16::try_from(agencies).unwrap_or(u16::MAX));
            thresholds.tolerate(required, agencies);
        }
        thresholds.tolerate(self.unreviewed_colluders(), agencies);
    }

    /// Returns the policy limits that the agency publishes for this dataset, if any.
    pub fn limits(&self) -> Option<Limits> {
        Limits::from_json(self.report.limits.as_deref()?)
    }

    /// The agency's name.
    pub fn agency(&self) -> &str {
        self.report.agency.as_str()
    }

    /// Whether the agency is known to refuse jobs that include `other`, because it has not pinned that agency's key.
    pub fn distrusts(&self, other: &str) -> bool {
        self.report.untrusted.iter().any(|name| name.as_str() == other)
    }

    /// Agency and dataset, as in `nih/flights`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.report.agency, self.report.dataset)
    }

    /// Returns the entry as JSON, with the key and signature that verify its dataset card.
    pub fn to_json(&self) -> Value {
        let signature = self.report.card.as_ref().filter(|_| self.card.is_some());
        json!({
            "agency": self.report.agency.as_str(),
            "dataset": self.report.dataset.as_str(),
            "declared_records": self.report.declared_records,
            "signing_key": hex::encode(self.report.signing_key),
            "card": self.card,
            "periods": self.periods(),
            "limits": self.limits(),
            "connected": !self.report.away,
            "untrusted": self.report.untrusted.iter().map(|name| name.as_str()).collect::<Vec<_>>(),
            "signature": signature.map(|(_, signature)| hex::encode(signature)),
        })
    }

    /// Whether the entry has the agency and dataset that the search names. Always true for a keyword search.
    pub fn matches(&self, criteria: &CatalogueSearch) -> bool {
        match criteria {
            CatalogueSearch::Words(_) => true,
            CatalogueSearch::Dataset(agency, dataset) => {
                (&self.report.agency, &self.report.dataset) == (agency, dataset)
            }
        }
    }

    /// Whether the entry has a card that fails verification.
    pub fn is_forged(&self) -> bool {
        self.card.is_none() && self.report.card.is_some()
    }
}

/// Parses a card, after verifying the agency's signature, and checks that it describes this dataset.
///
/// # Errors
/// With a description of the problem, which may quote the untrusted card.
pub fn verify_card(
    (agency, dataset): (&str, &str),
    key: &VerifyingKey,
    text: &[u8],
    signature: &[u8; 64],
) -> Result<DatasetCard, String> {
    key.verify(&card_digest(text).0, signature).map_err(|error| error.to_string())?;
    let text = std::str::from_utf8(text).map_err(|error| error.to_string())?;
    let card = DatasetCard::from_canonical(text).map_err(|error| error.to_string())?;
    let facts = &card.facts;
    if (facts.agency.as_str(), facts.dataset.as_str()) != (agency, dataset) {
        return Err(format!(
            "the card describes another dataset, {}/{}",
            facts.agency, facts.dataset
        ));
    }
    Ok(card)
}
