//! Answers a user's request for the lineage of a job or a release, or for the uses of a dataset.

use tokio::sync::Semaphore;
use tributary_daemon::process::ErrorCode;
use tributary_store::Store;
use tributary_wire::control::LineageSubject;
use tributary_wire::limits::MAX_MESSAGE_BYTES;

use super::{ExportEntry, LineageReport, dataset, find_by_hash, load_cached};
use crate::error::OperationError;
use crate::jobs::StoredJob;
use crate::models::releases;
use crate::studies::check_results;
use crate::view::View;

/// Limits concurrent lineage requests, each of which may read whole job logs, so that rounds in progress get enough
/// processor time.
static LINEAGE_PERMITS: Semaphore = Semaphore::const_new(2);

/// Maximum report size in bytes, which leaves room for the enclosing message.
const MAX_REPORT_BYTES: usize = MAX_MESSAGE_BYTES - 1024;

/// Returns a report as one JSON object, as `tributary model lineage --json` prints it: a [`LineageReport`], or
/// [`super::DatasetUses`].
///
/// # Errors
/// [`OperationError::Unknown`] for an unknown job or dataset, and as [`super::load_lineage`].
pub async fn report(view: &View, subject: &LineageSubject) -> Result<String, OperationError> {
    let store = view.store();
    let json = match subject {
        LineageSubject::Job(id) => {
            let job = releases::resolve_job(view, id.as_str()).await?;
            check_results(view, &job).await?;
            serde_json::to_string(&load_report(store, job).await?)
        }
        LineageSubject::JobHash(hash) => {
            let hash = hex::encode(hash);
            let job = find_by_hash(view, &hash).await?.ok_or_else(|| {
                OperationError::Unknown(
                    ErrorCode::UnknownJob,
                    format!("no job with the hash {hash}: it may have run at another aggregator"),
                )
            })?;
            check_results(view, &job).await?;
            serde_json::to_string(&load_report(store, job).await?)
        }
        LineageSubject::Dataset(agency, dataset) => {
            let uses = dataset::find_uses_of_known(view, agency.as_str(), dataset.as_str()).await?;
            serde_json::to_string(&uses)
        }
    };
    json.map_err(|error| OperationError::Refused(error.to_string()))
}

/// Builds the report for an API reply, within the limits on concurrency and message size.
///
/// # Errors
/// As [`report`], and [`OperationError::Refused`] for a report that is too long to be sent.
pub async fn report_for_api(
    view: &View,
    subject: &LineageSubject,
) -> Result<String, OperationError> {
    // The semaphore is never closed, so this cannot fail.
    let _permit = LINEAGE_PERMITS.acquire().await;
    let json = report(view, subject).await?;
    if json.len() > MAX_REPORT_BYTES {
        return Err(OperationError::Refused(format!(
            "this lineage has {} bytes, but at most {MAX_REPORT_BYTES} can be sent: ask for it on the aggregator's own machine",
            json.len()
        )));
    }
    Ok(json)
}

/// Loads the lineage and the exports of a job's model or answer.
async fn load_report(store: &Store, job: StoredJob) -> Result<LineageReport, OperationError> {
    let mut lineage = load_cached(store, &job).await?;
    let inherited_datasets = lineage.earlier.iter_mut().flat_map(|job| &mut job.datasets);
    let cards = lineage
        .datasets
        .iter_mut()
        .chain(inherited_datasets)
        .filter_map(|dataset_use| dataset_use.card.as_mut());
    cards.for_each(|card| card.columns.clear());
    let exports =
        store.exports(Some(&job.id)).await?.iter().map(ExportEntry::from_export).collect();
    Ok(LineageReport { id: job.id.clone(), lineage, given: exports })
}
