//! Tests that a job with damaged stored state reports the damage, blocks no other job, and has its end announced to
//! nodes. In the fixture, `long` is the training job and `short` is the query.

use tributary_control_plane::jobs::queue;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::view::View;
use tributary_daemon::monitoring::MonitoringSource as _;
use tributary_store::{CertifiedState, Objects};
use tributary_wire::reasons::PauseReason;

use super::*;

impl HubFixture {
    /// Starts the service again on this store, and connects all agencies.
    async fn restart_on(&mut self, store: Store) {
        self.hub = hub(store, &self.identity);
        self.tick().await;
        self.connect(&[]).await;
        self.tick().await;
    }

    /// Replaces the training job's snapshot, and returns the previous snapshot.
    async fn replace_snapshot(&self, snapshot: Vec<u8>) -> Vec<u8> {
        let (store, snapshot) = (&self.hub.store, Some(snapshot));
        let earlier = store.job("long").await.unwrap().unwrap().snapshot.unwrap();
        store.commit("long", &Commit { snapshot, ..Commit::default() }).await.unwrap();
        earlier
    }

    async fn status(&self, job: &str) -> JobStatus {
        queue::status(&View::unrestricted(&self.hub.store), job).await.unwrap()
    }
}

#[tokio::test]
async fn job_with_missing_predecessor_model_pauses_while_other_jobs_continue() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    let store = fixture.hub.store.clone();
    let manifest = store.job("long").await.unwrap().unwrap().manifest.unwrap();
    store.submit("old", "toy", "", "local", 1, None).await.unwrap();
    store.submit("next", "toy", "", "local", 2, Some("old")).await.unwrap();
    // The job `next` continues training the model of the job `old`, which has no stored model state.
    for (job, state) in [("old", JobState::Failed), ("next", JobState::Training)] {
        let manifest = Some(manifest.replace("\"long\"", &format!("\"{job}\"")));
        let state = Some((state, String::new()));
        store.commit(job, &Commit { state, manifest, ..Commit::default() }).await.unwrap();
    }
    fixture.restart_on(store).await;
    let status = fixture.status("next").await;
    assert_eq!(
        (status.state, status.pause_reason),
        (JobState::Training, Some(PauseReason::Damaged))
    );
    let step = status.step;
    assert!(step.contains("model of job old") && step.contains("backup restore"), "{step}");
    fixture.all_accept(training_job).await;
    assert_eq!(
        fixture.take_frames(),
        [ReceivedFrame::Offer(training_job), ReceivedFrame::KeyAgreement(training_job)]
    );
}

#[tokio::test]
async fn a_lost_object_shows_in_status_and_metrics_and_a_cancellation_frees_the_agencies() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    let objects_dir = fixture._dir.path().join("objects");
    std::fs::create_dir(&objects_dir).unwrap();
    let store = fixture.hub.store.clone().with_objects(Objects::folder(objects_dir)).await.unwrap();
    let model = b"a model".to_vec();
    let certified = Some(CertifiedState { round: 0, bytes: model, certificate: vec![1] });
    store.commit("long", &Commit { certified, ..Commit::default() }).await.unwrap();
    let files = std::fs::read_dir(store.objects_location().unwrap()).unwrap();
    for file in files.map(|file| file.unwrap().path()) {
        if std::fs::read(&file).unwrap() == b"a model" {
            std::fs::remove_file(file).unwrap();
        }
    }
    fixture.restart_on(store).await;

    let status = fixture.status("long").await;
    assert!(status.stalled && status.pause_reason == Some(PauseReason::Damaged), "{status:?}");
    assert!(status.step.contains("is missing") && !status.step.contains('/'), "{}", status.step);
    let metric_sample = r#"job_paused{job_id="long",reason="damaged"} 1"#;
    assert!(fixture.hub.metrics.metrics().contains(metric_sample));
    assert_eq!(fixture.take_frames(), []);

    fixture.cancel("long").await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(training_job)]);
    assert!(!fixture.hub.metrics.metrics().contains(metric_sample));
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [], "nodes are notified only once");
}

#[tokio::test]
async fn nodes_are_notified_when_a_job_fails_to_resume() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    // Change the aggregator's signing key, so that it no longer matches the key in the job's manifest.
    fixture.identity = Arc::new(Identity::generate().unwrap());
    fixture.restart_on(fixture.hub.store.clone()).await;
    assert_eq!(fixture.state("long").await.0, JobState::Failed);
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(training_job)]);
}

#[tokio::test]
async fn a_job_with_a_damaged_snapshot_waits_and_resumes_after_the_repair() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    let intact = fixture.replace_snapshot(Vec::new()).await;
    let mut snapshot_ahead_of_state: serde_json::Value = serde_json::from_slice(&intact).unwrap();
    snapshot_ahead_of_state["completed"] = 1.into();
    for damaged in ["no snapshot".to_owned(), snapshot_ahead_of_state.to_string()] {
        fixture.replace_snapshot(damaged.into_bytes()).await;
        fixture.restart_on(fixture.hub.store.clone()).await;
        let status = fixture.status("long").await;
        assert_eq!(
            (status.state, status.pause_reason),
            (JobState::Training, Some(PauseReason::Damaged))
        );
    }
    fixture.replace_snapshot(intact).await;
    // Skip the delay before the hub retries the damaged job.
    fixture.hub.set_aside.get_mut("long").unwrap().retry_at = Instant::now();
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::Offer(training_job)]);
}

#[tokio::test]
async fn job_end_frame_is_retried_when_the_queue_is_full() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    fixture.replace_snapshot(b"no snapshot".to_vec()).await;
    fixture.restart_on(fixture.hub.store.clone()).await;
    // Fill the outgoing frame queue of agency `a`.
    while fixture.hub.sessions["a"].frames.try_send(ended_jobs::job_end_frame([0; 32])).is_ok() {}
    fixture.cancel("long").await;
    fixture.tick().await;
    // Drain that queue, so that the retry succeeds.
    while fixture.received[0].try_recv().is_ok() {}
    for _ in 0..2 {
        fixture.tick().await;
    }
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(training_job)]);
}
