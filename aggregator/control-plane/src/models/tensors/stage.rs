//! Makes a released model a stage of a job whose upload holds its trained tensors, whatever origin the job states.
//!
//! This module only lists the stages. The rules for a base then apply their project, terms, withdrawals and recall.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use tributary_job::WrittenJob;
use tributary_job::family::graph::{TensorFile, TensorOrigin};
use tributary_messages::{Diagnostic, warning};
use tributary_model_files::release_list::Release;

use super::fingerprint::search;
use super::released::load_fingerprint;
use crate::error::{OperationError, invalid};
use crate::jobs::StoredJob;
use crate::models::predecessor::parse_manifest;
use crate::models::{base, releases};
use crate::view::View;

/// The start of every message.
const FINDING: &str = "the tensor file holds trained tensors of";

/// Lists in `spec` the stages of the release whose tensors `upload` holds, unless the job names it itself. Returns a warning
/// if that has changed the job.
///
/// # Errors
/// [`OperationError::Refused`] if the job may not build on that release, or would build on two unrelated models, whose
/// terms one lineage cannot hold. [`OperationError::Denied`] if the release is recalled.
pub(crate) async fn list_stages(
    view: &View,
    spec: &mut WrittenJob,
    upload: Bytes,
) -> Result<Option<Diagnostic>, OperationError> {
    let store = view.store();
    let (models, matches) = search_releases(&View::unrestricted(store), upload).await?;
    if matches.is_empty() {
        return Ok(None);
    }
    let mut stated = spec.clone();
    base::resolve_stages(store, &mut stated).await?;
    let found = select_unstated(&models, &matches, &stated);
    let mut names = Vec::new();
    for (release, job) in &found {
        let project = store.project_of(&job.id).await?;
        if view.job(&job.id).await?.is_none() || (project.is_some() && project != spec.project) {
            return Err(OperationError::Refused(format!(
                "{FINDING} a project's model, which only that project's jobs may build on: submit the job there, or use other tensors"
            )));
        }
        names.push(release.address());
    }
    let names = names.join(" and ");
    let job = match found[..] {
        [] => return Ok(None),
        [(_, job)] if stated.base_stages.is_empty() => job,
        _ => {
            return Err(OperationError::Refused(format!(
                "{FINDING} {names}, so the job would build on several unrelated models: a network can build on only \
                 one, so give the layers of the others new values"
            )));
        }
    };
    let earlier = parse_manifest(job)?;
    releases::check_not_recalled(store, Some(&earlier), None).await.map_err(
        |error| match error {
            OperationError::Denied(code, why) => {
                OperationError::Denied(code, format!("{FINDING} {names}; {why}"))
            }
            other => other,
        },
    )?;
    spec.base_stages = earlier.stages().map_err(invalid)?;
    // Stewards must not be told that the tensors are untrained, and a study's list of bases applies to them.
    let corrected = spec.model.tensor_file().cloned().map(|file| match file.origin {
        Some(TensorOrigin::Untrained) => TensorFile { origin: Some(TensorOrigin::Public), ..file },
        _ => file,
    });
    spec.model.set_tensor_file(corrected);
    Ok(Some(warning!(
        "uploaded_stage",
        "{FINDING} {names}, which is therefore an earlier stage: its epsilon, terms of use and any recall pass to this job's model"
    )))
}

/// Returns all releases, oldest first, and the result of [`search`] for them.
async fn search_releases(
    all: &View,
    upload: Bytes,
) -> Result<(Vec<(Release, StoredJob)>, HashSet<Vec<usize>>), OperationError> {
    let (mut models, mut fingerprints) = (Vec::new(), Vec::new());
    for release in Box::pin(releases::list(all, None, "")).await? {
        let Some(job) = all.job(&release.job).await? else { continue };
        fingerprints.push(load_fingerprint(all.store(), &job).await?);
        models.push((release, job));
    }
    // Searching a large file takes seconds.
    let matches = tokio::task::spawn_blocking(move || search(&upload, &fingerprints));
    Ok((models, matches.await.map_err(invalid)?))
}

/// Returns the matching releases that neither the job's stages nor another of them include.
fn select_unstated<'a>(
    models: &'a [(Release, StoredJob)],
    matches: &HashSet<Vec<usize>>,
    stated: &WrittenJob,
) -> Vec<&'a (Release, StoredJob)> {
    let is_stated = |position: &usize| {
        let hash = models.get(*position).map(|(release, _)| &release.hash);
        stated.base_stages.iter().any(|stage| Some(&stage.job_hash) == hash)
    };
    // Values that several models have were trained by the oldest.
    let unexplained = matches.iter().filter(|owners| !owners.iter().any(is_stated));
    let positions: BTreeSet<usize> =
        unexplained.filter_map(|owners| owners.first().copied()).collect();
    let found: Vec<_> = positions.into_iter().filter_map(|position| models.get(position)).collect();
    let is_included = |hash: &String| found.iter().any(|(other, _)| other.builds_on.contains(hash));
    found.iter().copied().filter(|(release, _)| !is_included(&release.hash)).collect()
}
