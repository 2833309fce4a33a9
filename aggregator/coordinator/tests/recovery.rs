//! Tests of jobs that continue after the aggregator or a node was restored from an older backup, and of jobs that
//! end without a coordinator.

#![allow(clippy::unwrap_used, clippy::panic)]

use tributary_coordinator::record::{KIND_ABORT, KIND_END, KIND_EPOCH, KIND_RECOVERY, KIND_ROUND};
use tributary_coordinator::{Event, Refusal, Resume, Snapshot};
use tributary_secagg::{NodeIndex, NodeMessage};
use tributary_wire::reasons::{EndReason, RefusalReason};
use tributary_wire::session::{RefusalDetail, UsedNumbers};

use crate::common::{Federation, TIMEOUTS};

const ALL_EVENTS: usize = 100_000;

fn finish(f: &mut Federation) {
    f.run(ALL_EVENTS);
    for _ in 0..20 {
        f.advance_clock(TIMEOUTS.step);
    }
    assert!(f.finished.as_ref().is_some_and(|(complete, _)| *complete), "{:?}", f.notes);
}

fn numbers(f: &Federation, kind: &str, field: &str) -> Vec<u64> {
    f.entries(kind).iter().map(|entry| entry[field].as_u64().unwrap()).collect()
}

/// Runs until every node has the state after `completed` rounds and has joined the next attempt.
fn running_at(completed: u32) -> Federation {
    let mut f = Federation::with_noise(8, "");
    f.connect_all();
    f.run_to_round(completed);
    f
}

#[test]
fn job_continues_from_every_earlier_write_of_the_aggregator() {
    for writes in 1..running_at(5).durable_updates.len() {
        let mut f = running_at(5);
        f.restore_backup(writes);
        let first_lost = u64::from(f.coordinator.state().completed);
        f.connect_all();
        finish(&mut f);
        assert_eq!(numbers(&f, KIND_RECOVERY, "first_round"), [first_lost], "{writes}");
        let rounds: Vec<u64> = (0..first_lost).chain(5..9).collect();
        assert_eq!(numbers(&f, KIND_ROUND, "round"), rounds, "{writes}");
        // The nodes had joined the first attempt of round 5, and had not charged it.
        let resumed = &f.entries(KIND_ROUND)[first_lost as usize];
        assert!(resumed["attempt"] == 1 && resumed["attempt_kind"] != "empty", "{resumed}");
    }
}

#[test]
fn round_that_one_node_has_charged_is_closed_as_an_empty_round() {
    let mut f = running_at(2);
    let backup = f.durable_updates.len();
    f.run_to_round(5);
    while f.nodes.iter().all(|node| node.last_charge.is_none_or(|(round, _)| round < 5)) {
        assert!(f.run(1) > 0);
    }
    f.restore_backup(backup);
    f.connect_all();
    finish(&mut f);
    let resumed = &f.entries(KIND_ROUND)[2];
    assert!(resumed["round"] == 5 && resumed["attempt_kind"] == "empty", "{resumed}");
}

#[test]
fn node_that_keeps_reporting_charges_does_not_end_the_job() {
    let mut f = running_at(2);
    f.restart();
    for attempts in 2..8 {
        let used = UsedNumbers { epoch: 1, next_attempt: attempts, charged_attempts: attempts };
        let resume =
            Resume { completed: Some(2), epoch: Some(1), used: (2, used), ..Resume::default() };
        f.queue_event(Event::Connected(NodeIndex(0), resume));
        f.run(ALL_EVENTS);
    }
    f.connect_all();
    finish(&mut f);
}

#[test]
fn state_without_a_matching_certificate_is_refused_and_another_node_is_asked() {
    let mut f = running_at(2);
    let backup = f.durable_updates.len();
    f.run_to_round(5);
    f.restore_backup(backup);
    f.nodes[0].alters_state = true;
    f.connect(0);
    f.run(ALL_EVENTS);
    assert_eq!(f.coordinator.state().completed, 2);
    assert!(f.notes.iter().any(|note| note.starts_with("a sent a state that is refused")));
    (1..5).for_each(|i| f.connect(i));
    finish(&mut f);
    assert_ne!(f.entries(KIND_RECOVERY)[0]["source"], "a");
}

#[test]
fn job_that_was_completed_after_the_backup_is_completed_again_without_a_round() {
    for backup in [1, 5] {
        let mut f = running_at(1);
        finish(&mut f);
        let last_state = f.coordinator.state().hash();
        f.restore_backup(backup);
        let logged_rounds = f.entries(KIND_ROUND).len();
        // A node at which the job has ended reports no progress.
        f.queue_event(Event::Connected(NodeIndex(0), Default::default()));
        f.run(1);
        f.discard_queued_events();
        let detail = Some(RefusalDetail::AlreadyEnded);
        let reason = RefusalReason { code: None, detail, text: String::new() };
        f.queue_event(Event::Refused(NodeIndex(0), Refusal::Final, reason));
        finish(&mut f);
        assert_eq!(f.coordinator.state().hash(), last_state);
        assert_eq!(f.entries(KIND_ROUND).len(), logged_rounds);
    }
}

#[test]
fn node_without_keys_rejoins_after_a_new_key_agreement_even_if_the_aggregator_restarts_in_it() {
    let mut f = running_at(3);
    f.disconnect(2);
    f.nodes[2].lose_keys();
    f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::EpochKem(_)));
    f.connect(2);
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step / 2);
    assert_eq!((f.coordinator.stage(), f.coordinator.epoch()), ("keying", 2));
    f.nodes[0].hold = None;
    f.restart();
    f.connect_all();
    finish(&mut f);
    assert_eq!(numbers(&f, KIND_EPOCH, "epoch"), [1, 3]);
    let last = f.entries(KIND_ROUND).pop().unwrap();
    assert_eq!(last["survivors"].as_array().unwrap().len(), 5);
}

#[test]
fn node_and_aggregator_are_restored_together() {
    let mut f = running_at(2);
    let backup = f.durable_updates.len();
    f.run_to_round(5);
    f.restore_backup(backup);
    f.nodes[4].lose_keys();
    (0..5).rev().for_each(|i| f.connect(i));
    finish(&mut f);
    assert_eq!(numbers(&f, KIND_EPOCH, "epoch"), [1, 2]);
    assert_eq!(numbers(&f, KIND_ROUND, "round"), [0, 1, 5, 6, 7, 8]);
}

#[test]
fn a_snapshot_ends_its_job_log_with_signed_entries() {
    let mut f = running_at(2);
    // An attempt that waits this long for a node is stored as unpaid.
    f.nodes[0].hold = Some(|message| matches!(message, NodeMessage::Ready(_)));
    f.run(ALL_EVENTS);
    f.advance_clock(TIMEOUTS.step / 2);
    let snapshot = f.durable_updates.iter().rev().find_map(|update| update.snapshot.as_ref());
    let snapshot: Snapshot = serde_json::from_slice(snapshot.unwrap()).unwrap();
    let interrupted = serde_json::to_value(snapshot.unpaid_attempt.as_ref().unwrap()).unwrap();
    assert!(interrupted["round"] == 2 && interrupted["unpaid"] == true, "{interrupted}");

    let (end, rounds) = ((EndReason::Other, "upgraded".to_owned()), f.job.plan().rounds);
    let update = snapshot.end(end, rounds, &f.identity, f.now.unix).unwrap();
    let kinds: Vec<_> = update.entries.iter().map(|entry| entry.kind.as_str()).collect();
    assert_eq!(kinds, [KIND_ABORT, KIND_END]);
    assert_eq!(update.entries[0].body, interrupted);
    let last =
        serde_json::json!({"complete": false, "reason": "upgraded", "rounds": 2, "attempts": 2});
    assert_eq!(update.entries[1].body, last);
    assert_eq!(update.finished, Some((false, "upgraded".to_owned())));
    let ended: Snapshot = serde_json::from_slice(update.snapshot.as_ref().unwrap()).unwrap();

    f.durable_updates.push(update);
    let entries = f.durable_updates.iter().flat_map(|update| &update.entries);
    let log: String = entries.map(|entry| entry.to_line().unwrap() + "\n").collect();
    let key = f.identity.verifying_key().0;
    let head = tributary_ledger::verify_lines(log.as_bytes(), &key, |_| {}).unwrap();
    assert_eq!((&ended.head, ended.checkpoint.as_ref()), (&head, Some(&head)));
    assert_eq!(ended.unpaid_attempt, None);
}
