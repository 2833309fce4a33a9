//! Finds the models and query results ("answers") that used a dataset.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use serde::{Deserialize, Serialize};
use tributary_daemon::process::ErrorCode;
use tributary_job::JobSpec;
use tributary_settings::nearest::nearest;
use tributary_value::calendar::format_utc_date;

use super::{ExportEntry, load_parent, planned_job, rounds};
use crate::error::OperationError;
use crate::jobs::StoredJob;
use crate::jobs::archived::ArchiveSummary;
use crate::view::View;

/// The models and answers that used an agency's dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetUses {
    /// Agency and name, as in `nih/flights`.
    pub dataset: String,
    /// The date on which the agency withdrew the dataset, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<String>,
    /// Models, the oldest first.
    pub models: Vec<DatasetUse>,
    /// Answers to queries, and evaluations, the oldest first.
    pub answers: Vec<DatasetUse>,
}

/// A model or query result that used the dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetUse {
    /// The job's identifier.
    pub job: String,
    /// The predecessor job that trained on the dataset, if this job used the dataset only indirectly, by building on
    /// that job's model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub through: Option<String>,
    /// The model's exports, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<ExportEntry>,
}

/// Finds all models (exported or not) and answers that used an agency's dataset, among the jobs that `view` may see.
///
/// # Errors
/// From the store, or if the stored data is invalid.
pub async fn find_uses(
    view: &View,
    agency: &str,
    dataset: &str,
) -> Result<DatasetUses, OperationError> {
    let store = view.store();
    let withdrawals = store.withdrawals().await?;
    let withdrawal = withdrawals
        .iter()
        .find(|withdrawal| withdrawal.agency == agency && withdrawal.dataset == dataset);
    let mut exports: BTreeMap<String, Vec<ExportEntry>> = BTreeMap::new();
    for export in store.exports(None).await? {
        exports.entry(export.job.clone()).or_default().push(ExportEntry::from_export(&export));
    }
    let mut uses = DatasetUses {
        dataset: format!("{agency}/{dataset}"),
        withdrawn: withdrawal.map(|withdrawal| format_utc_date(withdrawal.at)),
        models: Vec::new(),
        answers: Vec::new(),
    };
    let jobs = view.jobs().await?;
    let mut direct_job_ids: BTreeSet<&str> = BTreeSet::new();
    for job in &jobs {
        if !requests_dataset(job, agency, dataset) {
            continue;
        }
        let has_contributed = match ArchiveSummary::from_job(job)? {
            Some(summary) => {
                summary.attendance.get(agency).is_some_and(|ranges| !ranges.is_empty())
            }
            None => rounds::has_contributed(store, &job.id, &planned_job(job)?, agency).await?,
        };
        if has_contributed {
            direct_job_ids.insert(&job.id);
        }
    }
    let mut parents: BTreeMap<&str, StoredJob> = BTreeMap::new();
    for job in &jobs {
        let parent = load_parent(&View::unrestricted(store), job).await?;
        parents.extend(parent.map(|parent| (job.id.as_str(), parent)));
    }
    for job in &jobs {
        let predecessor_of = |job: &&StoredJob| parents.get(job.id.as_str());
        let mut ancestry = successors(Some(job), predecessor_of);
        // An evaluation makes no model. Its figures are an answer about the dataset that it read itself.
        let is_source = |other: &&StoredJob| {
            direct_job_ids.contains(other.id.as_str())
                && (other.id == job.id || !(only_evaluates(job) || only_evaluates(other)))
        };
        let Some(source_job) = ancestry.find(is_source) else { continue };
        let through = (source_job.id != job.id).then(|| source_job.id.clone());
        // A job that continues another job's model counts only once it has a certified round, because until then it
        // has no model of its own.
        if through.is_some()
            && ArchiveSummary::from_job(job)?.is_none_or(|summary| summary.rounds == 0)
            && store.summed_rounds(&job.id).await?.is_empty()
        {
            continue;
        }
        let exports = exports.remove(&job.id).unwrap_or_default();
        let list = if job.is_known_query() || only_evaluates(job) {
            &mut uses.answers
        } else {
            &mut uses.models
        };
        list.push(DatasetUse { job: job.id.clone(), through, given: exports });
    }
    Ok(uses)
}

/// Finds the uses of a dataset that a user has named. An unknown name is an error, so that a typo is not reported as an
/// unused dataset.
///
/// # Errors
/// As [`find_uses`], and [`OperationError::Unknown`].
pub(super) async fn find_uses_of_known(
    view: &View,
    agency: &str,
    dataset: &str,
) -> Result<DatasetUses, OperationError> {
    let uses = find_uses(view, agency, dataset).await?;
    let (offered, hidden) = (view.offered_datasets().await?, view.hidden_datasets().await?);
    let is_known = (uses.withdrawn.is_some() && !hidden.contains(agency, dataset))
        || !(uses.models.is_empty() && uses.answers.is_empty())
        || offered.iter().any(|offer| offer.agency == agency && offer.dataset == dataset);
    if is_known {
        return Ok(uses);
    }
    let name = &uses.dataset;
    let names = offered.iter().map(|offer| format!("{}/{}", offer.agency, offer.dataset));
    let names: Vec<String> = names.collect();
    let suggestion = nearest(name, names.iter().map(String::as_str));
    let suggestion =
        suggestion.map(|suggestion| format!("; did you mean {suggestion}?")).unwrap_or_default();
    Err(OperationError::Unknown(
        ErrorCode::UnknownDataset,
        format!(
            "{name} is not offered, and no job has ever used it{suggestion} (`tributary catalogue search` lists the \
         available datasets)"
        ),
    ))
}

fn only_evaluates(job: &StoredJob) -> bool {
    job.spec().is_ok_and(JobSpec::only_evaluates)
}

/// Returns whether a job has started and names this agency and dataset.
fn requests_dataset(job: &StoredJob, agency: &str, dataset: &str) -> bool {
    let names_dataset =
        |spec: &JobSpec| spec.dataset == dataset && spec.agencies.iter().any(|name| name == agency);
    // Searching the text first saves parsing the jobs of all other datasets.
    job.manifest.as_ref().is_some_and(|manifest| manifest.contains(dataset))
        && job.spec().is_ok_and(names_dataset)
}
