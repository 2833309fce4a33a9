//! Finds the job that trained a new job's base, and applies that job's project and stages.
//!
//! The submitter's `base_stages` are believed only for jobs that did not run at this aggregator.

use tributary_job::WrittenJob;
use tributary_job::family::graph::TensorFile;
use tributary_store::Store;

use crate::error::{OperationError, invalid};
use crate::jobs::{StoredJob, job_names};
use crate::models::predecessor::parse_manifest;
use crate::view::View;

/// Returns the newest job of this aggregator that trained the base of `spec`, and lists its stored stages in `spec`.
///
/// # Errors
/// [`OperationError::Refused`] if that job belongs to another project, and from the store.
pub async fn resolve_stages(
    store: &Store,
    spec: &mut WrittenJob,
) -> Result<Option<StoredJob>, OperationError> {
    let Some((job, replaced)) = find_job(store, spec).await? else { return Ok(None) };
    let earlier = parse_manifest(&job)?;
    if earlier.spec().project.is_some() && earlier.spec().project != spec.project {
        let problem = "the base is a project's model: submit the job in that project";
        return Err(OperationError::Refused(problem.to_owned()));
    }
    spec.base_stages.splice(..replaced, earlier.stages().map_err(invalid)?);
    Ok(Some(job))
}

/// Returns the job, and the number of listed stages that its own replace. An exported file has no other stages, whereas
/// any other file may have been trained further elsewhere.
async fn find_job(
    store: &Store,
    spec: &WrittenJob,
) -> Result<Option<(StoredJob, usize)>, OperationError> {
    let (view, listed) = (View::unrestricted(store), &spec.base_stages);
    if let Some(hash) = spec.model.tensor_file().and_then(TensorFile::origin_job) {
        return Ok(Some((job_names::resolve_job(&view, hash).await?, listed.len())));
    }
    if let Some(sha256) = spec.model.base_sha256().and_then(|text| hex::decode(text).ok()) {
        let exports = store.exports(None).await?;
        if let Some(export) = exports.iter().find(|export| sha256 == export.sha256) {
            return Ok(Some((job_names::find_by_id(&view, &export.job).await?, listed.len())));
        }
    }
    if listed.is_empty() {
        return Ok(None);
    }
    let with_number = |job: StoredJob| {
        let hash = job_names::hash_of(&job)?;
        Some((job, listed.iter().rposition(|stage| stage.job_hash == hash)? + 1))
    };
    Ok(view.jobs().await?.into_iter().filter_map(with_number).max_by_key(|(_, number)| *number))
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::stage::Stage;
    use tributary_store::{Commit, JobState};

    use tributary_job::JobSpec;

    use super::*;
    use crate::fixtures::jobs::manifest;
    use crate::models::export::record_export;
    use crate::models::lineage::tests::store;
    use crate::submission::preview;
    use crate::view::LOCAL;

    const TOY: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");
    const ENCODER: &str =
        include_str!("../../../../simulations/scenarios/public/inventory-job.toml");

    /// The bytes that fill the hashes of the exported file and of another one.
    const EXPORTED: &str = "07";
    const OTHER: &str = "08";

    /// Stores a job with an exported model. Returns its stage, and that of an unknown job.
    async fn add_exported_job(store: &Store, project: Option<&str>) -> [Stage; 2] {
        let spec =
            JobSpec { project: project.map(str::to_owned), ..JobSpec::from_toml(TOY).unwrap() };
        store.submit("first", "toy", TOY, LOCAL, 1, None).await.unwrap();
        let state = Some((JobState::Done, String::new()));
        let commit = Commit { state, manifest: Some(manifest(spec)), ..Commit::default() };
        store.commit("first", &commit).await.unwrap();
        let job = store.job("first").await.unwrap().unwrap();
        record_export(store, &job, &EXPORTED.repeat(32), LOCAL).await.unwrap();
        let stage = parse_manifest(&job).unwrap().stages().unwrap().remove(0);
        [stage.clone(), Stage { job_hash: "ab".repeat(32), ..stage }]
    }

    fn job_on(file: &str, stages: &[Stage]) -> WrittenJob {
        let text = ENCODER.replace(&"00".repeat(32), &file.repeat(32));
        let text = text.replace(r#"["a", "b", "c"]"#, r#"["a", "b", "c", "d", "e", "f"]"#);
        JobSpec { base_stages: stages.to_vec(), ..JobSpec::from_toml(&text).unwrap() }.into()
    }

    #[tokio::test]
    async fn stored_stages_replace_the_submitted_ones() {
        let (_dir, store) = store().await;
        let stages = add_exported_job(&store, None).await;
        let mut understated = stages.clone();
        understated[0].guarantee.as_mut().unwrap().epsilon /= 2.0;
        for (file, listed, expected) in [
            (EXPORTED, &stages[..0], &stages[..1]),
            (EXPORTED, &stages[1..], &stages[..1]),
            (EXPORTED, &understated[..], &stages[..1]),
            (OTHER, &understated[..], &stages[..]),
            (OTHER, &stages[1..], &stages[1..]),
        ] {
            let found = preview(&store, &job_on(file, listed), None, LOCAL).await.unwrap();
            assert_eq!(found.spec.base_stages, expected);
        }
    }

    #[tokio::test]
    async fn a_base_stays_in_its_project() {
        let (_dir, store) = store().await;
        let stages = add_exported_job(&store, Some("heart")).await;
        let (unlisted, mut evaluation) = (job_on(EXPORTED, &[]), job_on(EXPORTED, &[]).outline());
        evaluation.training.rounds = 0;
        evaluation.evaluation = Some(serde_json::from_str("{}").unwrap());
        for mut spec in
            [job_on(EXPORTED, &stages[1..]), job_on(OTHER, &stages), unlisted, evaluation.into()]
        {
            let error = preview(&store, &spec, None, LOCAL).await.unwrap_err().to_string();
            assert!(error.contains("a project's model"), "{error}");
            spec.project = Some("heart".to_owned());
            resolve_stages(&store, &mut spec).await.unwrap();
            assert_eq!(spec.base_stages[0], stages[0]);
        }
    }
}
