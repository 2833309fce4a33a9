//! Maps audit events to notifications: the kind by which the `only` setting of a `[[follow]]` target filters them, and
//! their text. Names and reasons in the text are untrusted input.

use tributary_daemon::notifications::EventSummary;
use tributary_ledger::Entry;
use tributary_wire::reasons::{EndReason, stored};
use tributary_wire::session::StudyAnswer;

/// Returns the notification kind and text of an audit event.
pub fn describe_event(entry: &Entry) -> EventSummary {
    let text_field =
        |field: &str| entry.body.get(field).and_then(|text| text.as_str()).unwrap_or_default();
    let [by, job, agency, dataset, reason] =
        ["by", "job", "agency", "dataset", "reason"].map(text_field);
    // A study is displayed as the first 12 hex digits of its hash.
    let study = text_field("study").get(..12).unwrap_or_default();
    let is_complete = entry.body.get("complete").is_some_and(|value| *value == true);
    let (kind, text) = match entry.kind.as_str() {
        "job-waits" => ("waits", format!("job {job} waits: {reason}")),
        "job-ended" if is_complete => ("ended", format!("job {job} is done")),
        "job-ended" if stored::parse_failure(reason) == EndReason::Cancelled => {
            ("cancelled", format!("job {job} was {reason}"))
        }
        "job-ended" => ("failed", format!("job {job} has failed: {reason}")),
        "access-requested" => {
            ("study-requested", format!("{by} requests access to {dataset}: study {study}"))
        }
        "access-decided" if text_field("answer") == StudyAnswer::Approved.as_str() => {
            ("study-approved", format!("{agency} has approved study {study}"))
        }
        "access-decided" => (
            "study-declined",
            format!("{agency} has declined study {study}, or withdrawn its approval"),
        ),
        "revoked" => ("revoked", format!("{by} has revoked {}", text_field("target"))),
        "role-ended" => ("revoked", format!("{} no longer holds the role", text_field("member"))),
        "dataset-withdrawn" => (
            "withdrawn",
            format!(
                "{agency} has withdrawn {dataset}; `tributary model lineage --dataset` lists the models trained on it"
            ),
        ),
        "certificate-ends" => (
            "certificate-ends",
            format!("the certificate of {} expires at {}", text_field("whose"), text_field("ends")),
        ),
        "agency-away" => {
            ("agency-away", format!("{agency} has been disconnected since {}", text_field("since")))
        }
        "agency-back" => ("agency-back", format!("{agency} has reconnected")),
        "enrolled" => ("enrolled", format!("{} has enrolled", text_field("member"))),
        "model-released" => ("model-released", format!("{by} has exported the model of job {job}")),
        other => return EventSummary { kind: None, text: format!("{other}, by {by}") },
    };
    EventSummary { kind: Some(kind), text }
}
