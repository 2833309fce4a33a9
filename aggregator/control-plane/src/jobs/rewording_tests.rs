//! Tests that rewording a job's status messages does not change the behaviour of the aggregator, a current client or an
//! older client.

use std::time::Duration;

use serde_json::{Value, json};
use tributary_coordinator::Progress;
use tributary_store::{Commit, JobState, Store};
use tributary_wire::reasons::{AgencyRefusal, EndReason, RefusalReason, WaitReason, released};
use tributary_wire::session::{RefusalCode, RefusalDetail};

use super::reasons;
use super::status::JobStatus;
use crate::jobs::StoredJob;
use crate::query::{ProgressMessages, WaitOutcome};

/// An arbitrary text that replaces any status message.
const REWORDED: &str = "Ganz andere Worte";

/// Stores one batch of changes for a new job, and returns the job's status as read back from the store.
async fn status_after_commit(commit: Commit) -> JobStatus {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    store.submit("a", "toy", "spec", "local", 1, None).await.unwrap();
    store.commit("a", &commit).await.unwrap();
    JobStatus::from_job(&StoredJob::new(store.job("a").await.unwrap().unwrap()))
}

/// Returns a status as parsed by a client that does not know the JSON fields named in `unknown`.
fn read_without(status: &JobStatus, unknown: &[&str]) -> JobStatus {
    let mut wire_json = status.to_wire().unwrap();
    wire_json.as_object_mut().unwrap().retain(|name, _| !unknown.contains(&name.as_str()));
    JobStatus::from_remote_json(&wire_json.to_string()).unwrap()
}

/// Returns a status as seen by the aggregator, by a current client, and by an older client that reads only the message
/// texts.
fn status_per_reader(status: JobStatus) -> [JobStatus; 3] {
    let newer_fields =
        ["wait_reason", "end_reason", "deferrals", "stalled", "reason_text", "step_text"];
    let (current, legacy) = (read_without(&status, &[]), read_without(&status, &newer_fields));
    assert_eq!((&current.reason, &current.step), (&status.reason, &status.step));
    [status, current, legacy]
}

/// Returns the next action of the query driver (the code that submits and awaits queries), without any displayed text.
fn decision(status: &JobStatus) -> String {
    match WaitOutcome::from_status(status, true) {
        Ok(Some(WaitOutcome::Refused(refused))) => {
            let RefusalReason { code, detail, .. } = refused.reason;
            format!("refused by {}: {code:?}, {detail:?}", refused.agency)
        }
        Ok(ended) => format!("{ended:?}"),
        Err(error) => error.to_string().replace(&status.reason, ""),
    }
}

fn refusal(code: RefusalCode, detail: Option<RefusalDetail>) -> AgencyRefusal {
    let reason = RefusalReason { code: Some(code), detail, text: REWORDED.to_owned() };
    AgencyRefusal { agency: "ua".to_owned(), reason }
}

#[tokio::test]
async fn query_driver_decides_alike_for_legacy_and_reworded_reasons() {
    let agencies = || vec!["wn".to_owned(), "dl".to_owned()];
    let waits = |reason: WaitReason| (JobState::Waiting, reasons::encode(&reason));
    let failed = |reason: EndReason| (JobState::Failed, reasons::encode(&reason));
    let refused = |code, detail| failed(EndReason::Refused(refusal(code, detail)));
    let mut decisions = Vec::new();
    // Each case has a message exactly as older software stored it, and the equivalent state and reason code.
    for (legacy_message, (state, reason_code)) in [
        (
            "waiting for agencies with dataset d: wn, dl (not connected: wn, dl)",
            waits(WaitReason::AgenciesMissing { agencies: agencies() }),
        ),
        (
            "waiting for a newer agency-node at wn, dl: it is a question",
            waits(WaitReason::AgenciesOutdated { agencies: agencies() }),
        ),
        ("every agency is there; job b runs first", waits(WaitReason::NoCapacity)),
        (
            "not every agency accepted in time; missing: wn, dl",
            failed(EndReason::NotAccepted { agencies: agencies() }),
        ),
        ("cancelled by ada", failed(EndReason::Cancelled)),
        ("ua refuses the job: unknown-study", refused(RefusalCode::UnknownStudy, None)),
        (
            "ua refuses the job: policy-operation: a job without a project",
            refused(RefusalCode::PolicyOperation, Some(RefusalDetail::ProjectRequired)),
        ),
        (
            "ua refuses the job: unsupported: this job has ended here before",
            refused(RefusalCode::Unsupported, Some(RefusalDetail::AlreadyEnded)),
        ),
    ] {
        let row =
            |text: &str| Commit { state: Some((state, text.to_owned())), ..Commit::default() };
        let legacy_status = status_after_commit(row(legacy_message)).await;
        assert_eq!(
            legacy_status.to_wire().unwrap()["reason"],
            legacy_message,
            "legacy messages are sent unchanged"
        );
        let expected = decision(&legacy_status);
        for status in
            status_per_reader(status_after_commit(Commit { reason_code, ..row(REWORDED) }).await)
        {
            assert_eq!(decision(&status), expected, "{legacy_message}");
        }
        assert!(
            !decisions.contains(&expected),
            "every case must lead to a distinct decision: {expected}"
        );
        decisions.push(expected);
    }
}

#[tokio::test]
async fn reason_code_overrides_the_reason_text() {
    let state = Some((JobState::Failed, "ua refuses the job: budget-spent".to_owned()));
    let reason_code = reasons::encode(&EndReason::Other);
    let status = status_after_commit(Commit { state, reason_code, ..Commit::default() }).await;
    assert!(
        WaitOutcome::from_status(&status, true).is_err(),
        "the reason code is not a refusal, so the query fails instead of omitting the agency"
    );
}

#[tokio::test]
async fn reworded_progress_message_still_identifies_agencies_awaiting_approval() {
    let deferrals = Some(vec![refusal(RefusalCode::NotApproved, None)]);
    let progress = Progress { step: REWORDED.to_owned(), deferrals, ..Progress::default() };
    let progress = Some(serde_json::to_string(&progress).unwrap());
    let state = Some((JobState::Training, String::new()));
    for status in status_per_reader(
        status_after_commit(Commit { state, progress, ..Commit::default() }).await,
    ) {
        let lines = ProgressMessages::default().new_lines(&status, Duration::ZERO);
        assert!(lines[0].starts_with("ua is waiting for approval"), "{lines:?}");
    }
}

#[test]
fn reworded_cancellation_is_recognised_in_the_job_log() {
    let code = reasons::encode(&EndReason::Cancelled);
    let text = |text: &str| reasons::job_log_text(text.to_owned(), code.as_deref());
    assert_eq!(text("cancelled by ada"), "cancelled by ada");
    assert_eq!(released::parse_failure(&text(REWORDED)), EndReason::Cancelled);
}

#[tokio::test]
async fn unknown_reason_codes_are_tolerated() {
    let state = Some((JobState::Failed, REWORDED.to_owned()));
    let mut wire_json =
        status_after_commit(Commit { state, ..Commit::default() }).await.to_wire().unwrap();
    wire_json["end_reason"] = json!({"code": "eclipse", "minutes": 7});
    wire_json["wait_reason"] = Value::from("eclipse");
    wire_json["deferrals"] = json!([{"agency": "ua", "refusal": "eclipse", "text": "it is dark"}]);
    let status = JobStatus::from_remote_json(&wire_json.to_string()).unwrap();
    assert_eq!((&status.wait_reason, &status.end_reason), (&None, &Some(EndReason::Other)));
    assert_eq!(
        ProgressMessages::default().new_lines(&status, Duration::ZERO),
        ["ua has deferred the query: it is dark"]
    );
}
