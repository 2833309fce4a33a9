//! Tests that tampering is detected at any position in the audit log.

use tributary_ledger::{Chain, Head};
use tributary_secagg::Identity;

use super::{AuditError, Event, event, verify_log};

fn signed_log(entry_count: u32, key: &Identity) -> (Vec<String>, Head) {
    let mut chain = Chain::new();
    let mut lines = Vec::new();
    for round in 0..entry_count {
        let event = Event::RoundCertified {
            job: "ab".into(),
            round,
            attempt: 0,
            survivors: vec!["a".into(), "b".into()],
        };
        let body = event.to_body().unwrap();
        let sign = |bytes: &[u8]| key.sign(bytes);
        let entry = chain.append("2026-01-01T00:00:00Z", &event.kind(), body, sign).unwrap();
        lines.push(entry.to_line().unwrap());
    }
    (lines, chain.head().clone())
}

#[test]
fn modified_missing_reordered_and_forged_entries_are_detected() {
    let (key, other_key) = (Identity::generate().unwrap(), Identity::generate().unwrap());
    let (lines, head) = signed_log(6, &key);
    let public_key = key.verifying_key();
    let verified = verify_log(&lines, &public_key, Some(&head)).unwrap();
    assert_eq!((verified.head.clone(), verified.gaps), (head.clone(), 0));
    for index in 0..lines.len() {
        let mut changed = lines.clone();
        changed[index] = changed[index].replace("\"b\"", "\"c\"");
        assert!(verify_log(&changed, &public_key, Some(&head)).is_err(), "changed at {index}");
        let mut missing = lines.clone();
        missing.remove(index);
        assert!(verify_log(&missing, &public_key, Some(&head)).is_err(), "missing at {index}");
        let mut reordered = lines.clone();
        reordered.swap(index, (index + 1) % lines.len());
        assert!(verify_log(&reordered, &public_key, Some(&head)).is_err(), "moved at {index}");
        let truncated = &lines[..index];
        let error = verify_log(truncated, &public_key, Some(&head)).unwrap_err();
        assert!(matches!(error, AuditError::Head { .. }), "{error}");
    }
    // A log whose entries are all signed with another key is rejected.
    let (forged, _) = signed_log(6, &other_key);
    assert!(verify_log(&forged, &public_key, None).is_err());
    // A log with two further entries still verifies against the head of the first six.
    let (longer, _) = signed_log(8, &key);
    verify_log(&longer, &public_key, Some(&head)).unwrap();
}

#[test]
fn events_written_by_earlier_software_versions_round_trip_unchanged() {
    let job = serde_json::json!({
        "hash": "ab", "name": "toy", "dataset": "d", "mode": "record", "epsilon": 1.5,
        "delta": 1e-6, "rounds": 3, "agencies": ["a", "b"]
    });
    for body in [
        serde_json::json!({
            "event": "job-accepted", "job": job, "grounds": "approved by jane",
            "dataset_version": "v1"
        }),
        serde_json::json!({ "event": "job-resumed", "job": "ab", "grounds": "approved by jane" }),
        serde_json::json!({
            "event": "study-approved", "study": "ab", "dataset": "d", "dataset_version": "any",
            "steward": "jane", "steward_key": "k", "expires": "2026-04-01T00:00:00Z", "by": "root"
        }),
    ] {
        assert_eq!(Event::from_body(&body).unwrap().to_body().unwrap(), body);
    }
}

#[test]
fn entry_whose_kind_differs_from_its_body_is_rejected() {
    let key = Identity::generate().unwrap();
    let mut chain = Chain::new();
    let sign = |bytes: &[u8]| key.sign(bytes);
    let body = serde_json::json!({ "event": "job-ended", "job": "x", "outcome": "y" });
    let entry = chain.append("2026-01-01T00:00:00Z", "enrolled", body, sign).unwrap();
    let error = verify_log(&[entry.to_line().unwrap()], &key.verifying_key(), None).unwrap_err();
    assert!(error.to_string().contains("has content of kind job-ended"), "{error}");
}

#[test]
fn verification_counts_gap_entries() {
    let key = Identity::generate().unwrap();
    let event = Event::RecordGap {
        lost: Head { length: 9, hash: "0".repeat(64) },
        reason: "disk".into(),
        by: "root".into(),
    };
    let mut chain = Chain::new();
    let sign = |bytes: &[u8]| key.sign(bytes);
    let body = event.to_body().unwrap();
    let entry = chain.append("2026-01-01T00:00:00Z", event::GAP, body, sign).unwrap();
    let verified = verify_log(&[entry.to_line().unwrap()], &key.verifying_key(), None).unwrap();
    assert_eq!(verified.gaps, 1);
}
