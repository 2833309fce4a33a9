//! Finds the lists of codes that the node's jobs learn, which the pass compares with the tables. It reads no table.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::DatasetCard;
use tributary_job::Manifest;
use tributary_job::spec::TargetSpec;
use tributary_profile::conformance::list_code_targets;

use crate::state::storage::{Storage, StorageError};

/// Maximum number of targets for a dataset. Accepted jobs come first, so that offers cannot displace them.
const MAX_TARGETS: usize = 256;

/// Maximum number of offers whose targets are compared. The newest come first.
const MAX_OFFERS: usize = 8;

/// Returns, for each dataset, the distinct targets of the running jobs, of the last job that has run here on each column, and
/// of the jobs that await a decision. Nobody has approved those, so they cause only the card's open columns to be read.
pub(super) async fn load(
    storage: &Storage,
    agency: &str,
) -> Result<BTreeMap<String, Vec<TargetSpec>>, StorageError> {
    let list_targets = |manifest: &str| {
        let Ok(Manifest { spec, .. }) = Manifest::from_canonical(manifest) else {
            return Vec::new();
        };
        let targets = list_code_targets(&spec.data.at_agency(agency));
        Vec::from_iter(targets.into_iter().map(|target| (spec.dataset.clone(), target)))
    };
    let (mut found, mut have_run) = (Vec::new(), BTreeSet::new());
    let accepted = storage.accepted_jobs_with_targets().await?;
    for job in &accepted {
        for (dataset, target) in list_targets(&job.manifest) {
            if have_run.insert((dataset.clone(), target.column.clone())) || job.outcome.is_none() {
                found.push((dataset, target));
            }
        }
    }
    let mut offers = storage.requests().await?;
    // Most requests are queries, which need not be parsed.
    offers.retain(|offer| offer.outcome.is_none() && offer.manifest.contains("\"targets\""));
    if !offers.is_empty() {
        let (consent, cards) = (storage.consent().await?, storage.cards().await?);
        let is_open = |(dataset, target): &(String, TargetSpec)| {
            let card = cards.get(dataset).and_then(|card| DatasetCard::from_canonical(card).ok());
            card.is_some_and(|card| {
                card.codebook().column(&target.column).is_some_and(|(_, column)| !column.hidden)
            })
        };
        let pending = offers.iter().rev().filter(|offer| consent.refusal(&offer.job).is_none());
        found.extend(
            pending
                .take(MAX_OFFERS)
                .flat_map(|offer| list_targets(&offer.manifest))
                .filter(is_open),
        );
    }
    let mut by_dataset = BTreeMap::<String, Vec<TargetSpec>>::new();
    for (dataset, target) in found {
        let targets = by_dataset.entry(dataset).or_default();
        if targets.len() < MAX_TARGETS && !targets.contains(&target) {
            targets.push(target);
        }
    }
    Ok(by_dataset)
}
