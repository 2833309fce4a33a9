//! Tests of the source statement, an agency's signed declaration of its dataset and approval, which accompanies each
//! acceptance of a job.

use tributary_catalogue::card_digest;
use tributary_job::source::{ApprovalKind, SourceStatement};
use tributary_secagg::VerifyingKey;
use tributary_wire::session::{FromNode, JobDecision};

use super::ConsentFixture;
use crate::audit::Event;
use crate::engine::Output;
use crate::fixtures::queries::{card, replace_with_query};
use crate::fixtures::{Federation, JOB, now};

fn key(federation: &Federation, i: usize) -> &VerifyingKey {
    &federation.job.roster().members[i]
}

/// Asserts that `sent` is a single acceptance, and returns its source statement after verifying it with the roster key
/// of agency `i`.
fn sent_statement(federation: &Federation, i: usize, sent: &[FromNode]) -> SourceStatement {
    let [FromNode::JobReply(reply)] = sent else { panic!("one answer expected: {sent:?}") };
    assert_eq!(reply.answer, JobDecision::Accepted);
    let signed = reply.source.as_ref().unwrap();
    let text = std::str::from_utf8(&signed.text).unwrap();
    SourceStatement::verify(text, &signed.signature, key(federation, i)).unwrap()
}

/// Offers the job to agency `i`, and returns the source statement in its acceptance.
pub(super) fn offer(federation: &mut Federation, i: usize) -> SourceStatement {
    let offer = federation.offer();
    let sent = federation.deliver_frame(i, offer);
    sent_statement(federation, i, &sent)
}

/// Returns the statements in the first agency's audit log, in order.
fn audited_statements(federation: &Federation) -> Vec<SourceStatement> {
    let source = |(i, event): &(usize, Event)| match event {
        Event::JobAccepted { source, .. } | Event::JobResumed { source, .. } if *i == 0 => {
            source.as_ref().map(|source| source.verify(key(federation, 0)).unwrap())
        }
        _ => None,
    };
    federation.audits.iter().filter_map(source).collect()
}

#[test]
fn every_acceptance_carries_a_signed_source_statement() {
    let mut federation = Federation::new(JOB);
    let cards = card("");
    let hash = card_digest(cards["d"].as_bytes()).to_string();
    federation.engines[0].set_cards(cards);
    let check = |federation: &mut Federation, i: usize| {
        let expected = SourceStatement {
            version: SourceStatement::VERSION,
            job: federation.job.hash().to_string(),
            agency: federation.job.spec().agencies[i].clone(),
            dataset: "d".into(),
            card: (i == 0).then(|| hash.clone()),
            dataset_version: "r1".into(),
            approval: ApprovalKind::Policy,
            study: None,
            until: None,
            extensions: Default::default(),
            critical: Vec::new(),
        };
        assert_eq!(offer(federation, i), expected);
    };
    (0..5).for_each(|i| check(&mut federation, i));
    assert_eq!(audited_statements(&federation).len(), 1);
    federation.change(replace_with_query);
    (1..5).for_each(|i| check(&mut federation, i));
}

#[test]
fn source_statement_is_audited_before_it_is_sent() {
    let mut federation = Federation::new(JOB);
    let offer = federation.offer();
    let outputs = federation.engines[0].handle(&now(), offer);
    let position_of = |predicate: fn(&Output) -> bool| outputs.iter().position(predicate).unwrap();
    let audit_position = position_of(|output| {
        matches!(output, Output::Audit(Event::JobAccepted { source: Some(_), .. }))
    });
    assert!(
        audit_position
            < position_of(|output| matches!(output, Output::Send(FromNode::JobReply(_))))
    );
}

#[test]
fn a_dataset_that_has_changed_keeps_its_stated_version_under_a_new_approval() {
    let mut fixture = ConsentFixture::new();
    fixture.approve("2026-01-31T00:00:00Z");
    let first = offer(&mut fixture.federation, 0);
    assert_eq!((first.dataset_version.as_str(), first.approval), ("r1", ApprovalKind::Steward));
    assert_eq!(first.until.as_deref(), Some("2026-01-31T00:00:00Z"));
    *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
    let sent = fixture.federation.reconsider(0);
    let [FromNode::JobReply(refused)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(refused.source, None);
    fixture.approve_version("v2", "2026-01-20T00:00:00Z");
    let sent = fixture.federation.reconsider(0);
    let second = sent_statement(&fixture.federation, 0, &sent);
    assert_eq!(second.dataset_version, "r1");
    assert_eq!(second.until.as_deref(), Some("2026-01-20T00:00:00Z"));
    assert_eq!(audited_statements(&fixture.federation), [first, second]);
}

#[test]
fn only_the_audit_log_learns_of_other_contents() {
    let mut federation = Federation::new(JOB);
    offer(&mut federation, 0);
    *federation.versions[0].lock().unwrap() = Ok("v2".into());
    assert_eq!(federation.reconsider(0), []);
    let Some((0, Event::JobResumed { dataset_version, source, .. })) = federation.audits.last()
    else {
        panic!("{:?}", federation.audits)
    };
    assert_eq!((dataset_version.as_deref(), source), (Some("v2"), &None));

    // Another mapping is stated.
    federation.sources[0].lock().unwrap().registration = "r2".into();
    let sent = federation.reconsider(0);
    assert_eq!(sent_statement(&federation, 0, &sent).dataset_version, "r2");
}

/// Each call of `hello` starts a new session; its argument is an arbitrary software version.
#[test]
fn statement_is_sent_every_session_but_written_to_the_audit_log_only_when_it_changes() {
    let mut federation = Federation::new(JOB);
    let first = offer(&mut federation, 0);
    federation.engines[0].hello("again");
    assert_eq!(offer(&mut federation, 0), first);
    assert_eq!(audited_statements(&federation).len(), 1);
    federation.engines[0].set_cards(card(""));
    federation.engines[0].hello("again");
    let second = offer(&mut federation, 0);
    assert!(second.card.is_some());
    assert_eq!(audited_statements(&federation), [first, second]);
}

#[test]
fn job_is_accepted_even_if_its_statement_cannot_be_created() {
    let mut federation = Federation::new(JOB);
    // A dataset version of this length makes the statement too large.
    federation.sources[0].lock().unwrap().registration = "r".repeat(5000);
    let offer = federation.offer();
    let sent = federation.deliver_frame(0, offer);
    let [FromNode::JobReply(reply)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!((&reply.answer, &reply.source), (&JobDecision::Accepted, &None));
    assert!(federation.notes.iter().any(|note| note.contains("without a source statement")));
    assert!(federation.engines[0].job().is_some());
}
