//! A job whose stored state is damaged: it says so, holds up no other job, and its end reaches the nodes.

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

    /// Replaces the snapshot of the job that trains, and returns the earlier one.
    async fn replace_snapshot(&self, snapshot: Vec<u8>) -> Vec<u8> {
        let (store, snapshot) = (&self.hub.store, Some(snapshot));
        let earlier = store.job("long").await.unwrap().unwrap().snapshot.unwrap();
        store.commit("long", &Commit { snapshot, ..Commit::default() }).await.unwrap();
        earlier
    }

    async fn status(&self, job: &str) -> JobStatus {
        queue::status(&View::whole(&self.hub.store), job).await.unwrap()
    }
}

#[tokio::test]
async fn a_job_whose_predecessor_is_lost_waits_and_the_others_go_on() {
    let (mut scene, long, _) = HubFixture::with_training_and_query().await;
    scene.cancel("short").await;
    let store = scene.hub.store.clone();
    let manifest = store.job("long").await.unwrap().unwrap().manifest.unwrap();
    store.submit("old", "toy", "", "local", 1, None).await.unwrap();
    store.submit("next", "toy", "", "local", 2, Some("old")).await.unwrap();
    // The old one has no state any more.
    for (job, state) in [("old", JobState::Failed), ("next", JobState::Training)] {
        let manifest = Some(manifest.replace("\"long\"", &format!("\"{job}\"")));
        let state = Some((state, String::new()));
        store.commit(job, &Commit { state, manifest, ..Commit::default() }).await.unwrap();
    }
    scene.restart_on(store).await;
    let status = scene.status("next").await;
    assert_eq!(
        (status.state, status.pause_reason),
        (JobState::Training, Some(PauseReason::Damaged))
    );
    let step = status.step;
    assert!(step.contains("model of job old") && step.contains("backup restore"), "{step}");
    scene.all_accept(long).await;
    assert_eq!(scene.take_frames(), [ReceivedFrame::Offer(long), ReceivedFrame::Keys(long)]);
}

#[tokio::test]
async fn a_lost_object_shows_in_status_and_metrics_and_a_cancellation_frees_the_agencies() {
    let (mut scene, long, _) = HubFixture::with_training_and_query().await;
    scene.cancel("short").await;
    let place = scene._dir.path().join("objects");
    std::fs::create_dir(&place).unwrap();
    let store = scene.hub.store.clone().with_objects(Objects::folder(place)).await.unwrap();
    let model = b"a model".to_vec();
    let certified = Some(CertifiedState { round: 0, bytes: model, certificate: vec![1] });
    store.commit("long", &Commit { certified, ..Commit::default() }).await.unwrap();
    let files = std::fs::read_dir(store.objects_location().unwrap()).unwrap();
    for file in files.map(|file| file.unwrap().path()) {
        if std::fs::read(&file).unwrap() == b"a model" {
            std::fs::remove_file(file).unwrap();
        }
    }
    scene.restart_on(store).await;

    let status = scene.status("long").await;
    assert!(status.stalled && status.pause_reason == Some(PauseReason::Damaged), "{status:?}");
    assert!(status.step.contains("is missing") && !status.step.contains('/'), "{}", status.step);
    let sample = r#"job_paused{job_id="long",reason="damaged"} 1"#;
    assert!(scene.hub.metrics.metrics().contains(sample));
    assert_eq!(scene.take_frames(), []);

    scene.cancel("long").await;
    assert_eq!(scene.take_frames(), [ReceivedFrame::End(long)]);
    assert!(!scene.hub.metrics.metrics().contains(sample));
    scene.tick().await;
    assert_eq!(scene.take_frames(), [], "they are told once");
}

#[tokio::test]
async fn nodes_hear_of_a_job_that_fails_when_it_is_taken_up() {
    let (mut scene, long, _) = HubFixture::with_training_and_query().await;
    scene.cancel("short").await;
    // The manifest names another signing key.
    scene.identity = Arc::new(Identity::generate().unwrap());
    scene.restart_on(scene.hub.store.clone()).await;
    assert_eq!(scene.state("long").await.0, JobState::Failed);
    assert_eq!(scene.take_frames(), [ReceivedFrame::End(long)]);
}

#[tokio::test]
async fn a_job_with_a_damaged_snapshot_waits_and_resumes_after_the_repair() {
    let (mut scene, long, _) = HubFixture::with_training_and_query().await;
    scene.cancel("short").await;
    let intact = scene.replace_snapshot(Vec::new()).await;
    let mut ahead: serde_json::Value = serde_json::from_slice(&intact).unwrap();
    ahead["completed"] = 1.into();
    for damaged in ["no snapshot".to_owned(), ahead.to_string()] {
        scene.replace_snapshot(damaged.into_bytes()).await;
        scene.restart_on(scene.hub.store.clone()).await;
        let status = scene.status("long").await;
        assert_eq!(
            (status.state, status.pause_reason),
            (JobState::Training, Some(PauseReason::Damaged))
        );
    }
    scene.replace_snapshot(intact).await;
    scene.hub.set_aside.get_mut("long").unwrap().retry_at = Instant::now();
    scene.tick().await;
    assert_eq!(scene.take_frames(), [ReceivedFrame::Offer(long)]);
}

#[tokio::test]
async fn an_end_that_finds_a_full_queue_is_sent_later() {
    let (mut scene, long, _) = HubFixture::with_training_and_query().await;
    scene.cancel("short").await;
    scene.replace_snapshot(b"no snapshot".to_vec()).await;
    scene.restart_on(scene.hub.store.clone()).await;
    while scene.hub.sessions["a"].frames.try_send(ended_jobs::job_end_frame([0; 32])).is_ok() {}
    scene.cancel("long").await;
    scene.tick().await;
    while scene.received[0].try_recv().is_ok() {}
    for _ in 0..2 {
        scene.tick().await;
    }
    assert_eq!(scene.take_frames(), [ReceivedFrame::End(long)]);
}
