//! Tests that each event is appended to the audit log exactly once, across processes and restarts.

use std::time::Instant;

use tributary_store::{
    Commit, ConnectedAgency, JobState, NewCertificate, StoredAnswer, StoredStudy, StoredWithdrawal,
};

use super::*;
use crate::audit::AuditEvent;

const DAY: i64 = 24 * 3600;

struct Fixture {
    folder: tempfile::TempDir,
    store: Store,
    service: Actor,
    /// The number of audit log entries read so far.
    entries_read: u64,
}

impl Fixture {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("a.db")).await.unwrap();
        let service = Actor::new(Arc::new(Identity::generate().unwrap()), SERVICE);
        Self { folder, store, service, entries_read: 0 }
    }

    /// Creates a watcher with no in-memory record of earlier polls, as after a restart.
    fn new_watcher(&self) -> EventWatcher {
        let config = Config::parse("listen = \"127.0.0.1:7443\"\nhosts = [\"here\"]\n").unwrap();
        EventWatcher::new(
            DataDir::new_unchecked(self.folder.path()),
            config,
            self.store.clone(),
            self.service.clone(),
        )
    }

    async fn add_job(&self, id: &str, state: JobState, reason: &str) {
        self.store.submit(id, "toy", "", "local", 1, None).await.unwrap();
        let state = Some((state, reason.to_owned()));
        self.store.commit(id, &Commit { state, ..Commit::default() }).await.unwrap();
    }

    async fn enrol(&self, member: &str, number: u8, ends_at: i64) {
        let (key, issuer) = ([number; 32], "ours".to_owned());
        let (member, serial) = (member.to_owned(), format!("{number:02}"));
        self.store.put_token(&key, &member, 1).await.unwrap();
        // Only agencies have a signing key. A user's name has the form `role/name`.
        let signing_key = (!member.contains('/')).then_some(&key);
        let certificate =
            NewCertificate { member, serial, key, issuer, renewed_from: None, ends_at };
        self.store.enrol(&key, signing_key, &certificate, 0).await.unwrap().unwrap();
    }

    async fn connect(&self, agencies: &[&str]) {
        let session = |agency: &&str| ConnectedAgency {
            agency: (*agency).to_owned(),
            since: 0,
            software: "1".into(),
        };
        self.store
            .change_connected("", &agencies.iter().map(session).collect::<Vec<_>>(), None)
            .await
            .unwrap();
    }

    /// Returns the notification kind and text of each audit event appended since the last call.
    async fn new_notifications(&mut self) -> Vec<String> {
        let lines = self.store.audit_entries_from(self.entries_read, 100).await.unwrap();
        self.entries_read = self.store.audit_log_length().await.unwrap();
        let describe_line = |line: &String| {
            let EventSummary { kind, text } =
                event_mapping::describe_event(&serde_json::from_str(line).unwrap());
            assert!(NOTICE_KINDS.contains(&kind.unwrap()));
            format!("{}: {text}", kind.unwrap())
        };
        lines.iter().map(describe_line).collect()
    }
}

#[tokio::test]
async fn unlogged_events_are_appended_exactly_once() {
    let mut fixture = Fixture::new().await;
    fixture.add_job("a", JobState::Done, "").await;
    fixture.add_job("b", JobState::Failed, "no quorum").await;
    fixture.add_job("c", JobState::Failed, "cancelled by ada").await;
    fixture.add_job("d", JobState::Training, "").await;
    let store = fixture.store.clone();
    let (text, submitter) = (String::new(), "local".to_owned());
    store
        .put_study(&StoredStudy { hash: [7; 32], text, submitter, at: 1, ended_at: None })
        .await
        .unwrap();
    let answer = async |agency: &str, answer: &str| {
        let answer = StoredAnswer {
            agency: agency.into(),
            answer: answer.into(),
            until: 0,
            at: 1,
            message: String::new(),
        };
        store.put_answer(&[7; 32], &answer).await.unwrap();
    };
    answer("nih", "approved").await;
    answer("nasa", "waits").await;
    let (agency, dataset) = ("nih".to_owned(), "stays".to_owned());
    store
        .put_withdrawal(&StoredWithdrawal { agency, dataset, at: 1, signature: [0; 64] })
        .await
        .unwrap();
    let ended =
        |job: &str| AuditEvent::JobEnded { job: job.into(), complete: true, reason: String::new() };
    // The service logs the end of job `a` before the watchers run, and tries to log the end of job `b` after the
    // watchers have logged it. Neither end may appear twice.
    fixture.service.log_event(&store, ended("a")).await.unwrap();
    let (first_watcher, second_watcher) = (fixture.new_watcher(), fixture.new_watcher());
    tokio::try_join!(first_watcher.log_events(), second_watcher.log_events()).unwrap();
    fixture.service.log_event(&store, ended("b")).await.unwrap();
    let notifications = fixture.new_notifications().await;
    assert_eq!(
        notifications[..4],
        [
            "ended: job a is done",
            "failed: job b has failed: no quorum",
            "cancelled: job c was cancelled by ada",
            "study-approved: nih has approved study 070707070707",
        ]
    );
    assert!(
        notifications.len() == 5
            && notifications[4].starts_with("withdrawn: nih has withdrawn stays"),
        "{notifications:?}"
    );
    answer("nih", "refused").await;
    first_watcher.log_events().await.unwrap();
    let notifications = fixture.new_notifications().await;
    assert!(
        notifications.len() == 1 && notifications[0].starts_with("study-declined: nih"),
        "{notifications:?}"
    );
}

#[tokio::test]
async fn conditions_are_logged_once_and_only_after_their_delay() {
    let mut fixture = Fixture::new().await;
    fixture.enrol("nih", 1, 30 * DAY).await;
    fixture.enrol("nasa", 2, 365 * DAY).await;
    fixture.enrol("researcher/ada", 3, 7 * DAY).await;
    fixture.add_job("a", JobState::Waiting, "not connected: nih").await;
    fixture.add_job("held", JobState::Waiting, "").await;
    fixture.store.hold("held", true).await.unwrap();
    // By default, a waiting job is logged after 300 seconds and a disconnected agency after 600.
    let start = Instant::now();
    let poll = async |watcher: &mut EventWatcher, seconds: i64| {
        let now = start + Duration::from_secs(seconds.unsigned_abs());
        watcher.log_conditions(now, seconds).await.unwrap();
    };
    let mut watcher = fixture.new_watcher();
    poll(&mut watcher, 0).await;
    fixture.connect(&["nasa"]).await;
    poll(&mut watcher, 299).await;
    assert_eq!(fixture.new_notifications().await, [""; 0]);
    fixture.connect(&[]).await;
    poll(&mut watcher, 300).await;
    assert_eq!(fixture.new_notifications().await, ["waits: job a waits: not connected: nih"]);
    poll(&mut watcher, 600).await;
    assert_eq!(
        fixture.new_notifications().await,
        ["agency-away: nih has been disconnected since 1970-01-01T00:00:00Z"]
    );
    fixture.connect(&["nasa"]).await;
    let mut watcher = fixture.new_watcher();
    poll(&mut watcher, 700).await;
    poll(&mut watcher, 6 * DAY).await;
    assert_eq!(
        fixture.new_notifications().await,
        [""; 0],
        "no event repeats after a restart, and a short-lived user certificate causes no warning"
    );
    fixture.connect(&["nasa", "nih"]).await;
    poll(&mut watcher, 24 * DAY).await;
    poll(&mut watcher, 25 * DAY).await;
    let expiry_notification =
        "certificate-ends: the certificate of nih expires at 1970-01-31T00:00:00Z";
    assert_eq!(
        fixture.new_notifications().await,
        [expiry_notification, "agency-back: nih has reconnected"]
    );
    // Finished jobs are no longer tracked.
    let state = Some((JobState::Done, String::new()));
    fixture.store.commit("a", &Commit { state, ..Commit::default() }).await.unwrap();
    poll(&mut watcher, 31 * DAY).await;
    assert!(fixture.store.active_conditions().await.unwrap().is_empty());
}

#[tokio::test]
async fn wait_event_is_logged_with_its_cause_only_if_the_job_makes_no_progress() {
    use tributary_coordinator::{JobPhase, Progress};
    use tributary_store::{Outage, OutageKind};
    use tributary_wire::reasons::PauseReason;

    let mut fixture = Fixture::new().await;
    fixture.add_job("a", JobState::Training, "").await;
    let (store, mut watcher, mut now) =
        (fixture.store.clone(), fixture.new_watcher(), Instant::now());
    // Polls once for each element of `rounds`, ten minutes apart, with the job paused at that round.
    let mut poll = async |pause: PauseReason, rounds: [u32; 3]| {
        for round in rounds {
            let (phase, pause) = (JobPhase::Waiting, Some(pause.clone()));
            let progress = Progress { phase, pause, round, ..Progress::default() };
            let progress = serde_json::to_string(&progress).ok();
            store.commit("a", &Commit { progress, ..Commit::default() }).await.unwrap();
            now += Duration::from_secs(600);
            watcher.log_conditions(now, 0).await.unwrap();
        }
    };
    let too_few = PauseReason::TooFewAgencies { agencies: Vec::new() };
    // Nothing is logged while the job only waits for another job (`Turn`), or while its round advances.
    poll(PauseReason::Turn, [1, 1, 1]).await;
    poll(too_few.clone(), [2, 3, 4]).await;
    assert_eq!(fixture.new_notifications().await, [""; 0]);
    poll(too_few, [4, 4, 4]).await;
    assert_eq!(
        fixture.new_notifications().await,
        ["waits: job a waits: too few agencies take part"]
    );
    let outage =
        Outage { process: String::new(), kind: OutageKind::ObjectStore, problem: "x".into() };
    fixture.store.report_outage(&outage, Duration::from_secs(600)).await.unwrap();
    poll(PauseReason::Turn, [5, 5, 5]).await;
    let cause = "the aggregator cannot write its state, its object store rejects writes";
    assert_eq!(fixture.new_notifications().await, [format!("waits: job a waits: {cause}")]);
}
