//! Tests which uploads are charged, and how often a vector may be sent.

use tributary_job::Operation;
use tributary_secagg::NodeSet;
use tributary_wire::session::ReportCode;

use crate::budget_ledger::BudgetEntry;
use crate::fixtures::{Federation, JOB, TABLE, job_without_noise};

fn uploads(federation: &Federation, i: usize) -> Vec<(u32, u16)> {
    let attempts =
        |entry: &tributary_ledger::Entry| match serde_json::from_value(entry.body.clone()).unwrap()
        {
            BudgetEntry::Charged { charge, .. } => Some((charge.round, charge.attempt)),
            _ => None,
        };
    federation.ledger_entries(i).iter().filter_map(attempts).collect()
}

fn version_1_federation(job: &str) -> Federation {
    Federation::of_version(job, vec![TABLE.to_owned(); 5], 1)
}

#[test]
fn noise_free_round_may_be_repeated_only_with_the_same_vector() {
    let mut federation = Federation::new(&job_without_noise()).accepted();
    let (facts, everybody) = (federation.agree(1), NodeSet::full(5));
    federation.attempt(0, &facts, everybody.clone());
    (0..5).for_each(|i| federation.restart(i));
    let facts = federation.agree(2);
    federation.attempt(1, &facts, everybody.clone());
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
        let [first, second] = &vectors(&federation, i)[..] else { panic!("two uploads") };
        assert!(first == second && first.len() == 64);
    }
    // Different records give a different vector, and the difference of the two sums would reveal them.
    federation.change_table(2, &TABLE.replace('1', "4"));
    federation.restart(2);
    let facts = federation.agree(3);
    federation.attempt(2, &facts, everybody);
    assert!(
        federation.reports.contains(&(2, ReportCode::AttemptSpent)),
        "{:?}",
        federation.reports
    );
    assert_eq!(uploads(&federation, 2), [(0, 0), (0, 1)]);
}

#[test]
fn noise_free_round_rejects_a_partial_cohort() {
    let partial = NodeSet::from_nodes(5, (0..4).map(tributary_secagg::NodeIndex));
    let mut exact = version_1_federation(&job_without_noise()).accepted();
    let facts = exact.agree(1);
    exact.attempt(0, &facts, partial.clone());
    assert_eq!(exact.reports, [0, 1, 2, 3].map(|i| (i, ReportCode::ProtocolFault)));
    assert!((0..5).all(|i| uploads(&exact, i).is_empty()));
    // With noise, a subset of the roster is allowed, down to the minimum number of survivors.
    let mut noisy = Federation::new(JOB).accepted();
    let facts = noisy.agree(1);
    let server = noisy.attempt(0, &facts, partial.clone());
    assert_eq!(server.survivors(), Some(&partial));
}

#[test]
fn without_noise_a_round_of_the_first_version_is_uploaded_once_across_restarts_and_epochs() {
    let mut federation = version_1_federation(&job_without_noise()).accepted();
    assert!(federation.engines[0].ledger().status("d").unwrap().unprotected);
    let facts = federation.agree(1);
    let everybody = NodeSet::full(5);
    federation.attempt(0, &facts, everybody.clone());
    assert!((0..5).all(|i| uploads(&federation, i) == [(0, 0)]));
    federation.attempt(1, &facts, everybody.clone());
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    federation.reports.clear();
    (0..5).for_each(|i| federation.restart(i));
    let facts = federation.agree(2);
    federation.attempt(2, &facts, everybody);
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    assert!((0..5).all(|i| uploads(&federation, i) == [(0, 0)]));
}

#[test]
fn with_noise_every_attempt_is_charged_up_to_the_planned_number() {
    let mut federation = Federation::new(JOB).accepted();
    let everybody = NodeSet::full(5);
    // The statistics round: three attempts are planned, whatever the aggregator asks for. A new
    // epoch does not count them again.
    let facts = federation.agree(1);
    for attempt in 0..2 {
        federation.attempt(attempt, &facts, everybody.clone());
    }
    (0..5).for_each(|i| federation.restart(i));
    let facts = federation.agree(2);
    federation.attempt(0, &facts, everybody.clone());
    // The ledger treats the same attempt number in another epoch as the same attempt.
    assert_eq!(federation.reports, [0, 1, 2, 3, 4].map(|i| (i, ReportCode::AttemptSpent)));
    federation.attempt(2, &facts, everybody);
    assert!((0..5).all(|i| uploads(&federation, i) == [(0, 0), (0, 1), (0, 2)]));
    let open = federation.engines[0].ledger().account("d").unwrap().open.values().next().unwrap();
    assert_eq!(open.remaining_releases().unwrap()[&Operation::Statistics], 0);
}
