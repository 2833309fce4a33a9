//! Tests that the `on_request` hook, which notifies data stewards, receives each job or study that awaits approval in
//! environment variables and is retried until it succeeds, and that untrusted text never reaches a shell.

use tributary_wire::Text;
use tributary_wire::session::{JobReply, StudyReply};

use super::*;
use crate::fixtures::{Federation, JOB};
use crate::state::storage::DurableStore as _;

fn job(name: &str) -> PendingRequest {
    let (kind, title) = ("job", name.to_owned());
    PendingRequest { job: "4fe1".into(), name: name.into(), dataset: "d".into(), kind, title }
}

#[test]
fn only_jobs_awaiting_approval_need_a_steward() {
    let offered = Federation::new(JOB).job;
    let hash = offered.hash();
    let outputs = |code, detail| {
        let (job, manifest) = (hash.to_string(), offered.text().to_owned());
        let answer = JobDecision::Refused { code, detail, text: Text::clipped("any wording") };
        vec![
            Output::Persist(StateChange::Requested { job, manifest, at: String::new() }),
            Output::Send(FromNode::JobReply(JobReply { job: hash.0, answer, source: None })),
        ]
    };
    let awaiting_approval = outputs(RefusalCode::NotApproved, None);
    assert_eq!(approval_needs(&awaiting_approval), [(hash.to_string(), true)]);
    assert_eq!(approval_needs(&outputs(RefusalCode::OutsideHours, None)), []);
    let unreadable = outputs(RefusalCode::NotApproved, Some(RefusalDetail::DatasetUnreadable));
    assert_eq!(
        approval_needs(&unreadable),
        [],
        "a steward cannot decide while the dataset is unreadable"
    );
    let reply = JobReply { job: hash.0, answer: JobDecision::Accepted, source: None };
    let accepted = [Output::Send(FromNode::JobReply(reply))];
    assert_eq!(approval_needs(&accepted), [(hash.to_string(), false)]);
}

#[test]
fn pending_study_needs_a_steward() {
    let outputs = |answer| {
        let reply = StudyReply { study: [7; 32], answer, until: 0, message: Default::default() };
        vec![Output::Send(FromNode::StudyReply(reply))]
    };
    assert_eq!(approval_needs(&outputs(StudyAnswer::Waits)), [("07".repeat(32), true)]);
    assert_eq!(approval_needs(&outputs(StudyAnswer::Terms)), [("07".repeat(32), false)]);
}

#[cfg(unix)]
#[test]
fn the_job_is_in_the_environment_and_nothing_is_expanded() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("out");
    let script = "printf '%s %s %s %s' \"$TRIBUTARY_JOB\" \"$TRIBUTARY_JOB_NAME\" \"$TRIBUTARY_DATASET\" \"$1\" > \"$0\"";
    let arguments = ["-c", script, out.to_str().unwrap(), "$(id) *"].map(str::to_owned);
    run("/bin/sh", &arguments, &job("a $(id) `id`; b"), TIMEOUT).unwrap();
    let output = std::fs::read_to_string(&out).unwrap();
    assert_eq!(output, "4fe1 a $(id) `id`; b d $(id) *");
}

#[cfg(unix)]
#[test]
fn failing_hanging_or_missing_program_returns_an_error() {
    let fails = run("/bin/sh", &["-c".into(), "exit 3".into()], &job("j"), TIMEOUT);
    assert!(fails.unwrap_err().contains("exit status: 3"));
    let hangs = run("/bin/sleep", &["60".into()], &job("j"), Duration::from_millis(100));
    assert!(hangs.unwrap_err().contains("killed after"));
    let missing = run("/no/such/program", &[], &job("j"), TIMEOUT);
    assert!(missing.unwrap_err().contains("cannot be started"));
}

/// After a disk outage the daemon creates a new `Hook`, while the program that the old `Hook` started may still be
/// running.
#[cfg(unix)]
#[tokio::test]
async fn a_call_that_has_outlived_its_hook_ends_before_the_next_begins() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let call_log = dir.path().join("called");
    let script = "echo begins >> \"$0\"; sleep 0.2; echo ends >> \"$0\"";
    let new_worker = || HookWorker {
        program: "/bin/sh".into(),
        arguments: ["-c", script, call_log.to_str().unwrap()].map(str::to_owned).into(),
        storage: storage.clone(),
        retries: RetrySchedule::default(),
    };
    let first = new_worker();
    let first = tokio::spawn(async move { first.run(job("first")).await });
    while !call_log.exists() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    first.abort();
    new_worker().run(job("second")).await.unwrap();
    assert_eq!(std::fs::read_to_string(&call_log).unwrap(), "begins\nends\nbegins\nends\n");
}

#[tokio::test]
async fn database_error_is_retried_and_keeps_the_retry_schedule() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let (program, arguments, retries) = (String::new(), Vec::new(), RetrySchedule::default());
    let mut worker = HookWorker { program, arguments, storage: storage.clone(), retries };
    worker.retries.record_failure("4fe1", Instant::now());
    storage.close().await;
    assert_eq!(worker.next_action().await, HookAction::Wait(DATABASE_RETRY_DELAY));
    let next = worker.retries.next_action(vec![job("j")], Instant::now());
    assert!(matches!(next, HookAction::Wait(pause) if pause > Duration::ZERO), "{next:?}");
}

/// A study's title may contain any characters, so it is not passed in the environment variable `TRIBUTARY_JOB_NAME`.
#[tokio::test]
async fn study_name_is_its_hash_and_the_title_is_separate() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let study = crate::fixtures::studies::study("a title; $(id)");
    let (hash, text) = crate::fixtures::studies::canonical(&study);
    let (until, at) = (study.until.clone(), "2026-01-01T00:00:00Z".to_owned());
    let offered = StateChange::StudyOffered { study: hash.clone(), text, until, at };
    storage.persist(&offered).await.unwrap();
    let (program, arguments, retries) = (String::new(), Vec::new(), RetrySchedule::default());
    let mut worker = HookWorker { program, arguments, storage: storage.clone(), retries };
    assert!(
        matches!(worker.next_action().await, HookAction::Wait(_)),
        "the study is not yet marked as needing a steward"
    );
    assert!(storage.mark_steward_asked(&hash).await.unwrap());
    let expected = PendingRequest {
        name: format!("study-{}", &hash[..12]),
        dataset: "d".into(),
        kind: "study",
        title: study.title,
        job: hash,
    };
    assert_eq!(worker.next_action().await, HookAction::Call(expected));
}

#[cfg(unix)]
#[tokio::test]
async fn hook_is_retried_until_it_succeeds_once() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let offered = Federation::new(JOB).job;
    let (job, manifest) = (offered.hash().to_string(), offered.text().to_owned());
    let requested = StateChange::Requested { job: job.clone(), manifest, at: "now".into() };
    storage.persist(&requested).await.unwrap();
    // If no program is configured, the hook does nothing.
    Hook::new(&[], &storage).notify();
    let call_log = dir.path().join("called");
    let script = |exit_command: &str| {
        let line = format!("echo \"$TRIBUTARY_JOB_NAME\" >> \"$0\"; {exit_command}");
        ["/bin/sh", "-c", &line, call_log.to_str().unwrap()].map(str::to_owned)
    };
    let wait_for_calls = |lines: usize| {
        let call_log = call_log.clone();
        async move {
            while std::fs::read_to_string(&call_log).unwrap_or_default().lines().count() < lines {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    };
    let failing = Hook::new(&script("exit 1"), &storage);
    assert!(storage.mark_steward_asked(&job).await.unwrap());
    failing.notify();
    wait_for_calls(1).await;
    // The daemon stops before the hook succeeds, and retries after a restart.
    drop(failing);
    assert_eq!(storage.jobs_not_notified().await.unwrap().len(), 1);
    let hook = Hook::new(&script("exit 0"), &storage);
    wait_for_calls(2).await;
    while !storage.jobs_not_notified().await.unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // After a successful call, neither `notify` nor a restart runs the program again for this job.
    hook.notify();
    drop(hook);
    let _third = Hook::new(&script("exit 0"), &storage);
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(std::fs::read_to_string(&call_log).unwrap(), "toy\ntoy\n");
}
