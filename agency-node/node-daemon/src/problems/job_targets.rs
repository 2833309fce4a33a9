//! Finds the lists of codes that the node's jobs learn, which the pass compares with the tables. It only reads requests.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::Manifest;
use tributary_job::spec::TargetSpec;
use tributary_profile::conformance::list_code_targets;

use crate::state::storage::{Storage, StorageError};

/// Maximum number of targets for a dataset. The newest jobs come first.
const MAX_TARGETS: usize = 256;

/// Returns, for each dataset, the distinct targets of the jobs that are offered or running, and of the last job that has
/// run here on each column. A job that a steward has refused has none.
pub(super) async fn load(
    storage: &Storage,
    agency: &str,
) -> Result<BTreeMap<String, Vec<TargetSpec>>, StorageError> {
    let mut requests = storage.requests().await?;
    // Most requests are queries, which need not be parsed.
    requests.retain(|request| request.manifest.contains("\"targets\""));
    let mut by_dataset = BTreeMap::<String, Vec<TargetSpec>>::new();
    if requests.is_empty() {
        return Ok(by_dataset);
    }
    let (consent, accepted) = (storage.consent().await?, storage.accepted_jobs().await?);
    let mut have_run = BTreeSet::new();
    for request in requests.into_iter().rev() {
        let (has_ended, is_accepted) = (request.outcome.is_some(), accepted.contains(&request.job));
        if consent.refusal(&request.job).is_some() || (has_ended && !is_accepted) {
            continue;
        }
        let Ok(Manifest { spec, .. }) = Manifest::from_canonical(&request.manifest) else {
            continue;
        };
        let targets = by_dataset.entry(spec.dataset.clone()).or_default();
        for target in list_code_targets(&spec.data.at_agency(agency)) {
            let is_last =
                is_accepted && have_run.insert((spec.dataset.clone(), target.column.clone()));
            if (is_last || !has_ended) && targets.len() < MAX_TARGETS && !targets.contains(&target)
            {
                targets.push(target);
            }
        }
    }
    Ok(by_dataset)
}
