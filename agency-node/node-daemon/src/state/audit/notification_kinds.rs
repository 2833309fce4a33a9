//! Maps audit events to notification kinds, by which the `only` setting of a `[[follow]]` target filters them.

use tributary_daemon::notifications::EventSummary;
use tributary_engine::audit::Event;
use tributary_ledger::Entry;
use tributary_wire::reasons::stored;
use tributary_wire::session::JobOutcome;

/// The kinds of notification that a node sends. Settings use these names, so they are fixed. `waits` is a job or study
/// that awaits a data steward's approval, or a paused or held job; `ended` is a successfully completed job; `model` is a signed
/// release that has arrived or was rejected; `table` is an export that may be broken; `problem` is a new open
/// problem; and `record-gap` is a gap in the audit log.
pub const KINDS: [&str; 14] = [
    "waits",
    "refused",
    "ended",
    "failed",
    "cancelled",
    "model",
    "study-approved",
    "study-declined",
    "revoked",
    "withdrawn",
    "table",
    "problem",
    "certificate-ends",
    "record-gap",
];

/// Returns an entry's notification kind and text.
pub fn classify(entry: &Entry) -> EventSummary {
    match Event::from_body(&entry.body) {
        Ok(event) => EventSummary { kind: kind(&event), text: event.describe() },
        Err(_) => EventSummary { kind: None, text: entry.kind.clone() },
    }
}

fn kind(event: &Event) -> Option<&'static str> {
    Some(match event {
        Event::StudyOffered { excluded_by_terms: true, .. } => return None,
        Event::RequestOpened { .. }
        | Event::StudyOffered { .. }
        | Event::JobPaused { .. }
        | Event::JobHeld { .. } => "waits",
        Event::JobRefused { .. } => "refused",
        Event::JobEnded { outcome, .. } => match stored::parse_outcome(outcome) {
            Some(JobOutcome::Completed) => "ended",
            Some(JobOutcome::Cancelled) => "cancelled",
            _ => "failed",
        },
        Event::ModelReceived { .. }
        | Event::ModelChanged { .. }
        | Event::ModelCurrent { .. }
        | Event::ModelRejected { .. } => "model",
        Event::StudyApproved { .. } => "study-approved",
        Event::StudyDenied { .. } => "study-declined",
        Event::Revoked { .. } | Event::StudyRevoked { .. } => "revoked",
        Event::DatasetWithdrawn { .. } => "withdrawn",
        Event::TableDegraded { .. } => "table",
        Event::ProblemOpened { .. } => "problem",
        Event::CertificateEnds { .. } => "certificate-ends",
        Event::RecordGap { .. } => "record-gap",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_study_that_the_terms_exclude_waits_for_no_steward() {
        for (excluded_by_terms, expected) in [(false, Some("waits")), (true, None)] {
            let study = tributary_engine::audit::event::Study {
                hash: "ab".into(),
                title: "Delays".into(),
                by: "researcher/ada".into(),
                dataset: "flights".into(),
                epsilon: 1.0,
                until: "2999-01-01".into(),
            };
            let event =
                Event::StudyOffered { study, aggregator_key: String::new(), excluded_by_terms };
            assert_eq!(kind(&event), expected);
        }
    }

    #[test]
    fn job_end_is_classified_by_the_locally_recorded_outcome() {
        for (outcome, expected) in [
            ("completed: ", "ended"),
            ("cancelled: completed", "cancelled"),
            ("stopped: completed: all is well", "failed"),
            (
                "stopped, although the aggregator reports the job as completed: no certificate",
                "failed",
            ),
            ("the node restarted while the query was running", "failed"),
        ] {
            let found = kind(&Event::JobEnded { job: "ab".into(), outcome: outcome.into() });
            assert!(found == Some(expected) && KINDS.contains(&expected), "{outcome}");
        }
    }
}
