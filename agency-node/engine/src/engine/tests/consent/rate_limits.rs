//! Tests the limit on the audit events that offers can cause.

use super::*;

#[test]
fn audit_events_for_offers_are_rate_limited() {
    let mut fixture = ConsentFixture::new();
    // These offers would exceed the hourly limit on audit events even if each caused only one event.
    for i in 0..110 {
        fixture.federation.change(|manifest| manifest.nonce = format!("{i:04x}"));
        assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
        assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
        let end = job_end_frame(&fixture);
        fixture.federation.deliver_frame(0, end);
    }
    assert_eq!(fixture.audit_event_kinds().len(), 100);
    fixture.federation.time = time_at("2026-01-01T01:00:00Z");
    fixture.federation.change(|manifest| manifest.nonce = "ffff".into());
    fixture.answer();
    let Some((_, Event::RequestOpened { why, .. })) = fixture.federation.audits.last() else {
        panic!("the request is not in the audit log")
    };
    assert!(why.contains("entries about offers were suppressed"), "{why}");
}

#[test]
fn rate_limited_request_is_audited_in_the_next_hour() {
    for is_offered_again in [true, false] {
        let mut fixture = ConsentFixture::new();
        // Each offer causes two audit events, so 50 offers reach the hourly limit of 100, and the last offer's events
        // are suppressed.
        for i in 0..51 {
            fixture.federation.change(|manifest| manifest.nonce = format!("{i:04x}"));
            fixture.answer();
        }
        fixture.federation.reconsider(0);
        assert_eq!(fixture.audit_event_kinds().len(), 100);
        fixture.federation.time = time_at("2026-01-01T01:00:00Z");
        for _ in 0..2 {
            if is_offered_again {
                drop(fixture.answer())
            } else {
                drop(fixture.federation.reconsider(0))
            }
        }
        assert_eq!(fixture.audit_event_kinds().len(), 101);
        let last = fixture.federation.audits.last();
        assert!(
            matches!(last, Some((_, Event::RequestOpened { job, .. })) if *job == fixture.job_hash())
        );
    }
}
