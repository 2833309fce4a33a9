//! Checks jobs and studies against their project before they are sent to any agency. Agencies repeat these checks,
//! except the check that the submitter is a member of the project.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::Study;
use tributary_daemon::process::ErrorCode;
use tributary_job::JobSpec;
use tributary_messages::{Diagnostic, note};
use tributary_store::{Store, StoreError};

use super::{ProjectStatus, status};
use crate::error::OperationError;
use crate::view::{HiddenDatasets, View};

/// Checks a job against its project. For a job without a project, checks that its dataset is not hidden from the
/// submitter. Returns notes for the submitter.
///
/// # Errors
/// [`OperationError::Unknown`] for a project or a dataset that the submitter does not see, [`OperationError::Refused`]
/// for a project that is over, [`OperationError::Invalid`] for one that does not cover the job.
pub async fn check_job(view: &View, spec: &JobSpec) -> Result<Vec<Diagnostic>, OperationError> {
    let Some(name) = &spec.project else {
        return visible_holders(view, &spec.dataset, &spec.agencies).await.map(|_| Vec::new());
    };
    let project = covering_project(view, name, &spec.dataset, &spec.agencies).await?;
    if !spec.privacy.mode.is_private() {
        return Err(OperationError::Invalid(format!(
            "project {name} allows epsilon {} at most, and a job of mode \"none\" has no finite epsilon",
            project.project.epsilon
        )));
    }
    let not_joined =
        spec.agencies.iter().filter(|a| project.exclusion_reason(a, &spec.dataset).is_some());
    let not_joined: Vec<&str> = not_joined.map(String::as_str).collect();
    let note = note!(
        "project_not_joined",
        "the job waits for {} to join project {name}; `tributary project show {name}` shows their decisions",
        not_joined.join(", ")
    );
    Ok(if not_joined.is_empty() { Vec::new() } else { vec![note] })
}

/// Checks a study against its project, and limits its end date to the project's. A study that names no agencies is
/// addressed to its project's agencies or, if it has no project and some datasets are hidden, to the agencies whose
/// dataset the requester can see, so that no other agency receives the study.
///
/// # Errors
/// As [`check_job`].
pub async fn check_study(view: &View, mut study: Study) -> Result<Study, OperationError> {
    if let Some(name) = &study.project {
        let project = covering_project(view, name, &study.dataset, &study.agencies).await?;
        if study.agencies.is_empty() {
            study.agencies = project.project.agencies;
        }
        // ISO dates sort correctly as strings.
        study.until = study.until.min(project.project.until);
    } else if let Some(visible) = visible_holders(view, &study.dataset, &study.agencies).await?
        && study.agencies.is_empty()
    {
        study.agencies = visible;
    }
    Ok(study)
}

/// The datasets that projects hide from each of these submitters; submitters who see all datasets are left out.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn hidden_from(
    store: &Store,
    submitters: BTreeSet<String>,
) -> Result<BTreeMap<String, HiddenDatasets>, StoreError> {
    let mut all = BTreeMap::new();
    if submitters.is_empty() || View::for_member(store, None).hidden_datasets().await?.is_empty() {
        return Ok(all);
    }
    for submitter in submitters {
        let hidden = View::for_submitter(store, &submitter).hidden_datasets().await?;
        if !hidden.is_empty() {
            all.insert(submitter, hidden);
        }
    }
    Ok(all)
}

/// Returns the named project if it has not ended and covers `dataset` and all of `agencies`.
async fn covering_project(
    view: &View,
    name: &str,
    dataset: &str,
    agencies: &[String],
) -> Result<ProjectStatus, OperationError> {
    let status = status(view, name).await?;
    let project = &status.project;
    status.check_open().map_err(|error| OperationError::Refused(error.text))?;
    status.check_covers(dataset, []).map_err(|error| OperationError::InvalidField {
        field: "dataset",
        problem: error.text,
        option: None,
    })?;
    if let Some(other) = agencies.iter().find(|agency| !project.covers(agency, dataset)) {
        let problem = format!(
            "{other} is not in project {name}; `tributary project show {name}` lists its agencies"
        );
        return Err(OperationError::InvalidField { field: "agencies", problem, option: None });
    }
    Ok(status)
}

/// Returns the agencies whose dataset of this name the viewer can see, or `None` if nothing is hidden from the viewer.
/// If an agency in `named` has no visible dataset of this name, the error is the same whether the dataset is hidden or
/// does not exist.
async fn visible_holders(
    view: &View,
    dataset: &str,
    named: &[String],
) -> Result<Option<Vec<String>>, OperationError> {
    if view.hidden_datasets().await?.is_empty() {
        return Ok(None);
    }
    let offered =
        view.offered_datasets().await?.into_iter().filter(|offer| offer.dataset == dataset);
    let mut visible: Vec<String> = offered.map(|offer| offer.agency).collect();
    visible.sort();
    match named.iter().find(|agency| !visible.contains(agency)) {
        Some(agency) => Err(OperationError::Unknown(
            ErrorCode::UnknownDataset,
            format!(
                "{agency} does not offer a dataset {dataset}; `tributary catalogue search` lists the available datasets"
            ),
        )),
        None => Ok(Some(visible)),
    }
}
