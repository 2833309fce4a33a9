//! Tests which uploads are charged, and how many times a node may upload a vector for the same round.

use tributary_job::Operation;
use tributary_secagg::messages::SignedMessage as _;
use tributary_secagg::{NodeSet, RoundStart, ServerMessage, ServerRound};
use tributary_wire::session::ReportCode;

use crate::budget_ledger::BudgetEntry;
use crate::fixtures::{Federation, JOB, TABLE, job_without_noise, outgoing_messages};

/// Returns the round and attempt number of each upload that agency `i` charged to its budget ledger.
fn uploads(federation: &Federation, i: usize) -> Vec<(u32, u16)> {
    let attempts =
        |entry: &tributary_ledger::Entry| match serde_json::from_value(entry.body.clone()).unwrap()
        {
            BudgetEntry::Charged { charge, .. } => Some((charge.round, charge.attempt)),
            _ => None,
        };
    federation.ledger_entries(i).iter().filter_map(attempts).collect()
}

#[test]
fn noise_free_round_may_be_repeated_only_with_the_same_vector() {
    let mut federation = Federation::new(&job_without_noise()).accepted();
    assert!(federation.engines[0].ledger().status("d").unwrap().unprotected);
    let (epoch_facts, full_cohort) = (federation.agree_keys(1), NodeSet::full(5));
    federation.attempt(0, &epoch_facts, full_cohort.clone());
    (0..5).for_each(|i| federation.restart(i));
    let epoch_facts = federation.agree_keys(2);
    federation.attempt(1, &epoch_facts, full_cohort.clone());
    assert_eq!(federation.reports, []);
    let vectors = |federation: &Federation, i: usize| -> Vec<String> {
        let charged = federation.ledger_entries(i).into_iter().filter_map(|entry| {
            match serde_json::from_value(entry.body).unwrap() {
                BudgetEntry::Charged { charge, .. } => Some(charge.vector),
                _ => None,
            }
        });
        charged.collect()
    };
    for i in 0..5 {
        assert_eq!(uploads(&federation, i), [(0, 0), (0, 1)]);
        let [first, second] = &vectors(&federation, i)[..] else { panic!("expected two uploads") };
        assert!(first == second && first.len() == 64);
    }
    // Different records give a different vector, and the difference of the two sums would reveal the change. The node
    // must therefore refuse to upload it.
    federation.change_table(2, &TABLE.replace('1', "4"));
    federation.restart(2);
    let epoch_facts = federation.agree_keys(3);
    federation.attempt(2, &epoch_facts, full_cohort);
    assert!(
        federation.reports.contains(&(2, ReportCode::AttemptSpent)),
        "{:?}",
        federation.reports
    );
    assert_eq!(uploads(&federation, 2), [(0, 0), (0, 1)]);
}

#[test]
fn noise_free_round_rejects_a_partial_cohort() {
    let partial_cohort = NodeSet::from_nodes(5, (0..4).map(tributary_secagg::NodeIndex));
    let mut noise_free = Federation::new(&job_without_noise()).accepted();
    let epoch_facts = noise_free.agree_keys(1);
    // An honest aggregator's state machine opens no such attempt, so the test alters its message.
    let (_, out) =
        ServerRound::open(&noise_free.server(), &epoch_facts, noise_free.view(0), NodeSet::full(5))
            .unwrap();
    let ServerMessage::RoundStart(start) = outgoing_messages(out).remove(0).1 else {
        panic!("no start")
    };
    let start = RoundStart { cohort: partial_cohort.clone(), ..start };
    let start = ServerMessage::RoundStart(start.signed_by(&noise_free.aggregator));
    assert!((0..4).all(|i| noise_free.deliver_message(i, &start).is_empty()));
    let refusals = noise_free.notes.iter().filter(|note| note.contains("only part of the roster"));
    assert_eq!(refusals.count(), 4);
    assert_eq!(noise_free.reports, [0, 1, 2, 3].map(|i| (i, ReportCode::ProtocolFault)));
    assert!((0..5).all(|i| uploads(&noise_free, i).is_empty()));
    // With noise, a subset of the roster is allowed, down to the minimum number of survivors.
    let mut noisy = Federation::new(JOB).accepted();
    let epoch_facts = noisy.agree_keys(1);
    let server = noisy.attempt(0, &epoch_facts, partial_cohort.clone());
    assert_eq!(server.survivors(), Some(&partial_cohort));
}

#[test]
fn with_noise_every_attempt_is_charged_up_to_the_planned_number() {
    let mut federation = Federation::new(JOB).accepted();
    let full_cohort = NodeSet::full(5);
    // The plan allows three attempts of the statistics round, whatever the aggregator requests. A new key epoch does
    // not reset that count.
    let epoch_facts = federation.agree_keys(1);
    for attempt in 0..2 {
        federation.attempt(attempt, &epoch_facts, full_cohort.clone());
    }
    (0..5).for_each(|i| federation.restart(i));
    let epoch_facts = federation.agree_keys(2);
    federation.attempt(0, &epoch_facts, full_cohort.clone());
    // The ledger treats the same attempt number in another key epoch as the same attempt.
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    federation.attempt(2, &epoch_facts, full_cohort);
    assert!((0..5).all(|i| uploads(&federation, i) == [(0, 0), (0, 1), (0, 2)]));
    let reservation =
        federation.engines[0].ledger().account("d").unwrap().open.values().next().unwrap();
    assert_eq!(reservation.remaining_releases().unwrap()[&Operation::Statistics], 0);
}
