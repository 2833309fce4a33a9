//! Tests of the structured reasons why a job waits, is refused or ends, and of the legacy status messages. The literals
//! are copied from the output of older versions: never reword them.

use serde_json::json;

use super::stored::*;
use super::*;
use crate::session::JobOutcome;

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn refusal(code: Option<RefusalCode>, detail: Option<RefusalDetail>, text: &str) -> AgencyRefusal {
    AgencyRefusal { agency: "ua".into(), reason: RefusalReason { code, detail, text: text.into() } }
}

#[test]
fn legacy_wait_messages_are_parsed() {
    for (text, reason) in [
        ("held back: `aggregator job resume` lets it take its turn", WaitReason::Held),
        (
            "waiting for agencies with dataset flights: nasa, doe (not connected: doe; connected without that dataset: nasa)",
            WaitReason::AgenciesMissing { agencies: names(&["nasa", "doe"]) },
        ),
        (
            "waiting for a newer agency-node at ua, dl: this job needs version 12",
            WaitReason::AgenciesOutdated { agencies: names(&["ua", "dl"]) },
        ),
        (
            "waiting for ua, dl to join project cardio; `aggregator project show cardio` has what they say",
            WaitReason::ProjectNotJoined { agencies: names(&["ua", "dl"]) },
        ),
        ("every agency is there; job long runs first", WaitReason::NoCapacity),
    ] {
        assert_eq!(parse_wait(text).as_ref(), Some(&reason), "{text}");
    }
    assert_eq!(parse_wait(""), None);
}

#[test]
fn legacy_failure_messages_are_parsed() {
    let refused = |code, detail, text: &str| {
        (format!("ua refuses the job: {text}"), EndReason::Refused(refusal(code, detail, text)))
    };
    for (text, reason) in [
        ("cancelled by operator/olga".to_owned(), EndReason::Cancelled),
        (
            "not every agency accepted in time; missing: ua, dl; not yet: ua (not-approved)".into(),
            EndReason::NotAccepted { agencies: names(&["ua", "dl"]) },
        ),
        (
            "too few agencies came back in time; missing: ua".into(),
            EndReason::AgenciesLost { agencies: names(&["ua"]) },
        ),
        ("round 3 failed 4 times".into(), EndReason::Other),
        refused(Some(RefusalCode::BudgetSpent), None, "budget-spent: see the node's log"),
        refused(Some(RefusalCode::UnknownStudy), None, "unknown-study"),
        refused(
            Some(RefusalCode::Unsupported),
            Some(RefusalDetail::AlreadyEnded),
            "unsupported: this job has ended here before",
        ),
        refused(
            Some(RefusalCode::PolicyOperation),
            Some(RefusalDetail::ProjectRequired),
            "policy-operation: a job without a project",
        ),
        refused(
            None,
            Some(RefusalDetail::DatasetUnreadable),
            "technical problem there: the dataset cannot be read now",
        ),
    ] {
        assert_eq!(parse_failure(&text), reason, "{text}");
    }
}

#[test]
fn legacy_progress_messages_and_outcomes_are_parsed() {
    let step = "agencies look at the offer; not yet: ua (not-approved), dl (outside-hours: until 2026-01-01T08:00:00Z)";
    let deferrals = parse_deferrals(step);
    let found: Vec<_> =
        deferrals.iter().map(|deferral| (&*deferral.agency, deferral.reason.cause())).collect();
    assert_eq!(
        found,
        [("ua", Some(RefusalCode::NotApproved)), ("dl", Some(RefusalCode::OutsideHours))]
    );
    assert_eq!(parse_deferrals("agreeing on keys"), []);
    assert_eq!(outcome_text(JobOutcome::Completed, "done"), "completed: done");
    assert_eq!(parse_outcome("stopped: completed: all is well"), Some(JobOutcome::Stopped));
    assert_eq!(parse_outcome("the node restarted while it ran"), None);
}

#[test]
fn the_json_of_reasons_is_stable() {
    let detail = Some(RefusalDetail::AlreadyEnded);
    let reason = EndReason::Refused(refusal(Some(RefusalCode::Unsupported), detail, "no"));
    let stored = json!({"code": "refused", "agency": "ua", "refusal": "unsupported", "detail": "already-ended", "text": "no"});
    assert_eq!(serde_json::to_value(&reason).unwrap(), stored);
    assert_eq!(serde_json::from_value::<EndReason>(stored).unwrap(), reason);
    let reason = WaitReason::AgenciesMissing { agencies: names(&["ua"]) };
    let stored = json!({"code": "agencies-missing", "agencies": ["ua"]});
    assert_eq!(serde_json::to_value(reason).unwrap(), stored);
}

#[test]
fn codes_of_newer_software_count_as_absent() {
    let read = |value: serde_json::Value| ignore_unknown::<_, EndReason>(value).unwrap();
    assert_eq!(read(json!({"code": "eclipse", "minutes": 7})), None);
    assert_eq!(read(json!(null)), None);
    assert_eq!(read(json!({"code": "cancelled", "by": "ada"})), Some(EndReason::Cancelled));
    let newer =
        json!({"code": "refused", "agency": "ua", "refusal": "eclipse", "detail": 7, "text": "no"});
    assert_eq!(read(newer), Some(EndReason::Refused(refusal(None, None, "no"))));
}
