//! Tests of uploads that hold the tensors of stored models. `tests/tests/training/tensor_file.rs` runs real daemons.

use std::sync::Arc;

use tributary_job::{Job, JobSpec, WrittenJob};
use tributary_secagg::Identity;
use tributary_store::{CertifiedState, Commit, Store};

use super::fingerprint::tests::{file_of, weights};
use super::{list_stages, load_fingerprint};
use crate::audit::Actor;
use crate::models::lineage::tests::{add_job_with_rounds, store};
use crate::models::releases::recall;
use crate::submission::preview;
use crate::view::{LOCAL, View};

const TOY: &str = include_str!("../../../../../simulations/scenarios/toy-job.toml");

async fn add_model(
    store: &Store,
    id: &str,
    from: Option<(&str, &Job)>,
    seed: u32,
) -> (Job, Vec<f32>) {
    let job = add_job_with_rounds(store, id, from, &[&["north"]]).await;
    let mut state = job.plan().initial_state(&job.spec().training);
    state.parameters = weights(seed, state.parameters.len() as u32);
    let certified = CertifiedState { round: 0, bytes: state.encode(), certificate: Vec::new() };
    store.commit(id, &Commit { certified: Some(certified), ..Commit::default() }).await.unwrap();
    (job, state.parameters)
}

/// Returns the job as the upload has changed it.
async fn upload(view: &View, values: &[f32]) -> Result<WrittenJob, String> {
    let mut spec = WrittenJob::from(JobSpec::from_toml(TOY).unwrap());
    let listed = list_stages(view, &mut spec, file_of(values).into()).await;
    assert_eq!(listed.map_err(|error| error.to_string())?.is_some(), !spec.base_stages.is_empty());
    Ok(spec)
}

#[tokio::test]
async fn an_upload_inherits_the_stages_and_the_recall_of_the_model_that_it_holds() {
    let (_dir, store) = store().await;
    let view = View::unrestricted(&store);
    let (first, values) = add_model(&store, "first", None, 1).await;
    let (second, later) = add_model(&store, "second", Some(("first", &first)), 2).await;
    let initial = first.plan().initial_state(&first.spec().training).parameters;
    for unrelated in [initial, weights(3, 500), vec![0.0; 500]] {
        assert!(upload(&view, &unrelated).await.unwrap().base_stages.is_empty());
    }
    let partly = upload(&view, &[&weights(3, 50), &values[..16]].concat()).await.unwrap();
    let previewed = preview(&store, &partly, None, LOCAL).await.unwrap();
    assert_eq!(previewed.spec.base_stages, first.stages().unwrap());
    let both = upload(&view, &[&values[..], &later].concat()).await.unwrap();
    assert_eq!(both.base_stages, second.stages().unwrap());

    let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "operator/olga");
    recall(&view, "first", "consent was withdrawn", &actor).await.unwrap();
    let error = upload(&view, &later).await.unwrap_err();
    assert!(error.contains("trained tensors of toy@2") && error.contains("withdrawn"), "{error}");
}

#[tokio::test]
async fn a_job_cannot_build_on_two_unrelated_models() {
    let (_dir, store) = store().await;
    let view = View::unrestricted(&store);
    let (first, _) = add_model(&store, "first", None, 1).await;
    let (one, values) = add_model(&store, "one", Some(("first", &first)), 2).await;
    let (_, other) = add_model(&store, "other", Some(("one", &one)), 3).await;
    // A job that names a model may hold the tensors of its stages, but not those of a later one.
    let mut stated = upload(&view, &values).await.unwrap();
    assert!(list_stages(&view, &mut stated, file_of(&values).into()).await.unwrap().is_none());
    let error = list_stages(&view, &mut stated, file_of(&other).into()).await.unwrap_err();
    assert!(error.to_string().contains("toy@3, so the job would build on several"), "{error}");
}

#[tokio::test]
async fn a_hidden_model_is_recognised_but_not_named() {
    let (_dir, store) = store().await;
    store.put_in_project("first", "heart").await.unwrap();
    let (_, values) = add_model(&store, "first", None, 1).await;
    let mut spec = WrittenJob::from(JobSpec::from_toml(TOY).unwrap());
    spec.project = Some("heart".to_owned());
    let outsider = View::for_member(&store, None);
    let error = list_stages(&outsider, &mut spec, file_of(&values).into()).await.unwrap_err();
    let outside_project = upload(&View::unrestricted(&store), &values).await.unwrap_err();
    for error in [error.to_string(), outside_project] {
        assert!(error.contains("a project's model"), "{error}");
        assert!(["heart", "toy", "first"].iter().all(|name| !error.contains(name)), "{error}");
    }
}

#[tokio::test]
async fn a_fingerprint_outlives_its_model() {
    let (_dir, store) = store().await;
    let (_, values) = add_model(&store, "first", None, 1).await;
    let view = View::unrestricted(&store);
    let job = view.job("first").await.unwrap().unwrap();
    load_fingerprint(&store, &job).await.unwrap();
    let summary = r#"{"at":1,"folder":"","head":null,"rounds":1,"attendance":{"north":[[0,0]]}}"#;
    assert!(store.archive_job("first", 1, summary, 1).await.unwrap());
    store.clear_archived("first").await.unwrap();
    assert!(store.state("first").await.unwrap().is_none());
    assert_eq!(upload(&view, &values).await.unwrap().base_stages.len(), 1);
}

#[tokio::test]
async fn a_fingerprint_of_earlier_software_is_completed() {
    let (_dir, store) = store().await;
    let (_, values) = add_model(&store, "first", None, 1).await;
    // A sparse model had no run, or only one that does not identify its weights.
    let stored = 7_u64.to_le_bytes();
    store.put_fingerprint("first", &stored).await.unwrap();
    assert_eq!(upload(&View::unrestricted(&store), &values).await.unwrap().base_stages.len(), 1);
    let completed = store.fingerprint("first").await.unwrap().unwrap();
    assert!(completed.len() > stored.len() && completed.chunks(8).any(|entry| entry == stored));
}
