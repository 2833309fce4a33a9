//! Which entries of the aggregator's own record are news to people, under which word of `[[follow]] only`, and in which
//! sentence. Names and reasons in it are whoever's they are.

use tributary_daemon::follow::Meaning;
use tributary_ledger::Entry;
use tributary_wire::reasons::{EndReason, released};
use tributary_wire::session::StudyAnswer;

/// What an entry says to people.
pub fn of(entry: &Entry) -> Meaning {
    let said =
        |field: &str| entry.body.get(field).and_then(|text| text.as_str()).unwrap_or_default();
    let [by, job, agency, dataset, reason] = ["by", "job", "agency", "dataset", "reason"].map(said);
    let study = said("study").get(..12).unwrap_or_default();
    let is_complete = entry.body.get("complete").is_some_and(|is| *is == true);
    let (kind, text) = match entry.kind.as_str() {
        "job-waits" => ("waits", format!("job {job} waits: {reason}")),
        "job-ended" if is_complete => ("ended", format!("job {job} is done")),
        "job-ended" if released::parse_failure(reason) == EndReason::Cancelled => {
            ("cancelled", format!("job {job} was {reason}"))
        }
        "job-ended" => ("failed", format!("job {job} has failed: {reason}")),
        "access-requested" => {
            ("study-requested", format!("{by} asks for access to {dataset}: study {study}"))
        }
        "access-decided" if said("answer") == StudyAnswer::Approved.as_str() => {
            ("study-approved", format!("{agency} has approved study {study}"))
        }
        "access-decided" => (
            "study-declined",
            format!("{agency} has declined study {study}, or taken its approval back"),
        ),
        "revoked" => ("revoked", format!("{by} has revoked {}", said("target"))),
        "role-ended" => ("revoked", format!("{} has lost that role", said("member"))),
        "dataset-withdrawn" => (
            "withdrawn",
            format!(
                "{agency} has withdrawn {dataset}; `aggregator lineage --dataset` names the models that have seen it"
            ),
        ),
        "certificate-ends" => (
            "certificate-ends",
            format!("the certificate of {} ends at {}", said("whose"), said("ends")),
        ),
        "agency-away" => {
            ("agency-away", format!("{agency} has had no session since {}", said("since")))
        }
        "agency-back" => ("agency-back", format!("{agency} is back")),
        "enrolled" => ("enrolled", format!("{} has enrolled", said("member"))),
        "model-released" => ("model-released", format!("{by} has taken the model of job {job}")),
        other => return Meaning { kind: None, text: format!("{other}, by {by}") },
    };
    Meaning { kind: Some(kind), text }
}
