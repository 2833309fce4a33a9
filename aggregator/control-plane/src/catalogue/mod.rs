//! The catalogue: which datasets agencies have on offer, and what they publish about them.
//!
//! The same for the command line beside the service and for calls from elsewhere. A card counts only with its agency's
//! signature. Decides nothing about who may use what.

pub mod croissant;
pub mod dcat;
pub mod limits;
pub mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tributary_job::catalogue::{DatasetCard, Limits, card_digest};
use tributary_secagg::VerifyingKey;
use tributary_store::Offered;
use tributary_wire::control::{CatalogueEntry, Wanted};

use self::limits::VisibleLimits;
use crate::error::OperationError;
use crate::view::View;

/// Searches at a time. Each reads every card, and rounds that run meanwhile need the machine, too.
static SEARCHES: Semaphore = Semaphore::const_new(2);

/// A dataset that an agency has on offer.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// As it is sent.
    pub report: CatalogueEntry,
    /// Its card, if there is one that holds.
    pub card: Option<DatasetCard>,
}

/// What somebody wants of the catalogue, the best first.
///
/// # Errors
/// [`OperationError::Unknown`] for a dataset that is not on offer.
pub async fn find(view: &View, wanted: &Wanted) -> Result<Vec<Entry>, OperationError> {
    // Nobody closes it: an error cannot be.
    let _turn = SEARCHES.acquire().await;
    let mut all = view.offered().await?;
    let entry = entry_reader(view).await?;
    match wanted {
        Wanted::Words(words) => {
            let words = words.clone();
            let search = move || {
                let entries: Vec<Entry> = all.into_iter().filter_map(entry).collect();
                search::sorted(entries, words.as_str())
            };
            let found = tokio::task::spawn_blocking(search).await;
            found.map_err(|error| OperationError::Refused(error.to_string()))
        }
        Wanted::Dataset(agency, dataset) => {
            all.retain(|o| o.agency == agency.as_str() && o.dataset == dataset.as_str());
            let entries: Vec<Entry> = all.into_iter().filter_map(entry).collect();
            if entries.is_empty() {
                return Err(OperationError::Unknown(format!(
                    "{agency} has no dataset {dataset} on offer; `aggregator catalogue search` shows what there is"
                )));
            }
            Ok(entries)
        }
    }
}

/// All datasets that somebody sees. Every card's signature is checked, so a page asks once.
///
/// # Errors
/// From the store.
pub async fn all(view: &View) -> Result<Vec<Entry>, OperationError> {
    find(view, &Wanted::Words(Default::default())).await
}

/// The entries of one dataset at all agencies, by agency.
///
/// # Errors
/// From the store.
pub async fn of_dataset(view: &View, dataset: &str) -> Result<Vec<Entry>, OperationError> {
    let offered = view.offered().await?.into_iter().filter(|offer| offer.dataset == dataset);
    Ok(offered.filter_map(entry_reader(view).await?).collect())
}

/// Returns a function that adds its agency's presence and limits to an offer.
async fn entry_reader(
    view: &View,
) -> Result<impl Fn(Offered) -> Option<Entry> + use<>, OperationError> {
    let connected = view.store().connected().await?.into_iter().map(|connected| connected.agency);
    let connected: BTreeSet<String> = connected.collect();
    let limits = VisibleLimits::read(view).await?;
    Ok(move |offered: Offered| {
        let away = !connected.contains(&offered.agency);
        entry(offered, away, &limits)
    })
}

fn entry(offered: Offered, away: bool, limits: &VisibleLimits) -> Option<Entry> {
    Some(Entry::read(CatalogueEntry {
        limits: limits.of_dataset(&offered.agency, &offered.dataset),
        agency: offered.agency.parse().ok()?,
        dataset: offered.dataset.parse().ok()?,
        declared_records: offered.records,
        signing_key: offered.signing_key,
        card: offered.card.map(|card| (card.text.into_bytes(), card.signature)),
        away,
    }))
}

impl Entry {
    /// Reads the card of an entry; `None` if it is not valid.
    pub fn read(report: CatalogueEntry) -> Self {
        let (agency, dataset) = (report.agency.as_str(), report.dataset.as_str());
        let key = VerifyingKey(report.signing_key);
        let card = report.card.as_ref();
        let card =
            card.and_then(|(text, signature)| check((agency, dataset), &key, text, signature).ok());
        Self { report, card }
    }

    /// The limits that its agency publishes, if any.
    pub fn limits(&self) -> Option<Limits> {
        Limits::from_json(self.report.limits.as_deref()?)
    }

    /// Agency and dataset, as in `nih/flights`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.report.agency, self.report.dataset)
    }

    /// Everything about it as JSON, with what is needed to check it.
    pub fn to_json(&self) -> Value {
        let signature = self.report.card.as_ref().filter(|_| self.card.is_some());
        json!({
            "agency": self.report.agency.as_str(),
            "dataset": self.report.dataset.as_str(),
            "declared_records": self.report.declared_records,
            "signing_key": hex::encode(self.report.signing_key),
            "card": self.card,
            "limits": self.limits(),
            "signature": signature.map(|(_, signature)| hex::encode(signature)),
        })
    }

    /// Whether it can be an answer to this.
    pub fn answers(&self, wanted: &Wanted) -> bool {
        match wanted {
            Wanted::Words(_) => true,
            Wanted::Dataset(agency, dataset) => {
                (&self.report.agency, &self.report.dataset) == (agency, dataset)
            }
        }
    }

    /// Whether there is a card that does not hold.
    pub fn is_forged(&self) -> bool {
        self.card.is_none() && self.report.card.is_some()
    }
}

/// A card, if it is signed with the agency's key and about this dataset (agency and name).
///
/// # Errors
/// What is wrong. The words may repeat what the card holds.
pub fn check(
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
        return Err(format!("it is about {}/{}", facts.agency, facts.dataset));
    }
    Ok(card)
}
