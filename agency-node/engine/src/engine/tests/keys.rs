//! Tests that a key epoch's pairwise keys stay in use until a newer key agreement completes.

use tributary_secagg::messages::EpochHellos;
use tributary_secagg::{EpochStart, Identity, MAX_EPOCHS, NodeMessage, NodeSet, ServerMessage};
use tributary_wire::session::ReportCode;

use crate::fixtures::{Federation, JOB};

fn current_epoch(federation: &Federation) -> Option<u32> {
    federation.engines[0].job().unwrap().epoch_number()
}

#[test]
fn invalid_messages_do_not_discard_the_current_keys() {
    let mut federation = Federation::new(JOB).accepted();
    let epoch_facts = federation.agree_keys(1);
    let forger = Identity::generate().unwrap();
    let forged = EpochStart::new(federation.job.roster(), &forger, 2, 0, NodeSet::new(5));
    assert!(federation.deliver_message(0, &forged.into()).is_empty());
    assert_eq!(federation.reports, [(0, ReportCode::ProtocolFault)]);
    assert_eq!(current_epoch(&federation), Some(1));
    // A valid `EpochStart` followed by invalid `EpochHellos` aborts the new key agreement, but keeps the current keys.
    let start = federation.epoch_start(2);
    let answers = federation.deliver_message(0, &start);
    let [NodeMessage::EpochHello(own_hello)] = answers.as_slice() else { panic!("{answers:?}") };
    assert_eq!(current_epoch(&federation), Some(1));
    let duplicate_hellos = EpochHellos {
        context: own_hello.context,
        hellos: vec![own_hello.entry.clone(), own_hello.entry.clone()],
    };
    assert!(
        federation.deliver_message(0, &ServerMessage::EpochHellos(duplicate_hellos)).is_empty()
    );
    assert_eq!(federation.reports.len(), 2);
    assert_eq!(current_epoch(&federation), Some(1));
    let full_cohort = NodeSet::full(5);
    let server = federation.attempt(0, &epoch_facts, full_cohort.clone());
    assert_eq!(server.survivors(), Some(&full_cohort));
    federation.agree_keys(3);
    assert_eq!(current_epoch(&federation), Some(3));
}

#[test]
fn a_forged_epoch_start_and_late_messages_do_not_abort_a_pending_key_agreement() {
    let mut federation = Federation::new(JOB).accepted();
    let start = federation.epoch_start(2);
    federation.deliver_message(0, &start);
    let forger = Identity::generate().unwrap();
    let forged = EpochStart::new(federation.job.roster(), &forger, 3, 0, NodeSet::new(5));
    federation.deliver_message(0, &forged.into());
    // A message with a different context represents a late message from an earlier key agreement.
    let late = EpochHellos { context: tributary_secagg::Digest::ZERO, hellos: Vec::new() };
    federation.deliver_message(0, &ServerMessage::EpochHellos(late));
    let older = federation.epoch_start(1);
    assert!(federation.deliver_message(0, &older).is_empty(), "epoch numbers must increase");
    // A node contributes to each epoch's joint coin flip, which determines the masking graph, only once: it ignores a
    // repeated `EpochStart`, but answers a newer one.
    assert!(federation.deliver_message(0, &start).is_empty());
    federation.agree_keys(3);
    assert_eq!(current_epoch(&federation), Some(3));
}

#[test]
fn key_epochs_beyond_the_limit_are_rejected() {
    let mut federation = Federation::new(JOB).accepted();
    let over_limit = federation.epoch_start(MAX_EPOCHS + 1);
    assert!(federation.deliver_message(0, &over_limit).is_empty());
    assert!(federation.notes.last().unwrap().contains("epochs 1 to 16"));
    let at_limit = federation.epoch_start(MAX_EPOCHS);
    assert_eq!(federation.deliver_message(0, &at_limit).len(), 1);
}

#[test]
fn each_epoch_is_answered_only_once_even_after_a_restart() {
    let mut federation = Federation::new(JOB).accepted();
    let start = federation.epoch_start(4);
    assert_eq!(federation.deliver_message(0, &start).len(), 1);
    federation.restart(0);
    assert!(federation.deliver_message(0, &start).is_empty());
    let older = federation.epoch_start(3);
    assert!(federation.deliver_message(0, &older).is_empty());
    let newer = federation.epoch_start(5);
    assert_eq!(federation.deliver_message(0, &newer).len(), 1);
}
