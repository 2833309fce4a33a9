//! Tests that charges never exceed the limit, for any sequence of jobs and restarts.

mod compatibility;
mod grants;
mod merging;
mod periods;
mod plans;
mod queries;
mod sharing;
mod single_units;
mod studies;
mod unit_change;
mod year;

use proptest::prelude::*;
use tributary_dp::account::{best_order, conversion_cost};

use super::*;
use crate::fixtures::{charge, cost as plan};

/// The timestamp of the tests' ledger entries.
pub(super) const AT: &str = "2026-01-01T00:00:00Z";

pub(super) fn identity() -> Identity {
    Identity::generate().unwrap()
}

/// Returns a ledger in which the dataset `d` has the limit `epsilon`, and the entries written so far.
pub(super) fn new_ledger(identity: &Identity, epsilon: f64) -> (BudgetLedger, Vec<Entry>) {
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let limit = BudgetLimit::new(epsilon, 1e-6).unwrap();
    let entry = ledger.register("d", limit, AT, identity).unwrap();
    (ledger, vec![entry])
}

/// Returns the Rényi curve of one Gaussian release without subsampling.
pub(super) fn gaussian(noise_multiplier: f64) -> RdpCurve {
    tributary_dp::subsampled_gaussian(1.0, noise_multiplier).unwrap()
}

/// Returns a budget limit with Rényi accounting, as in accounts that predate Gaussian accounting.
pub(super) fn renyi_limit(epsilon: f64) -> BudgetLimit {
    // A thousandth of delta is reserved for failures of masking, the noise sampler and cryptography; the rest is
    // available for the noise.
    let order = best_order(epsilon, 1e-6 * 0.999).unwrap();
    let rdp = epsilon - conversion_cost(order, 1e-6 * 0.999);
    BudgetLimit { gaussian: None, order, rdp, ..BudgetLimit::new(epsilon, 1e-6).unwrap() }
}

pub(super) fn renyi_ledger(identity: &Identity, epsilon: f64) -> (BudgetLedger, Vec<Entry>) {
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let entry = ledger.register("d", renyi_limit(epsilon), AT, identity).unwrap();
    (ledger, vec![entry])
}

/// Returns the cost of a job with `training` Gaussian releases at the given noise multiplier.
pub(super) fn cost(noise_multiplier: f64, training: u32) -> JobCost {
    plan(&[(Operation::Training, noise_multiplier, training)])
}

#[test]
fn exhaustion_error_states_the_remaining_budget() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 2.0);
    ledger.reserve("d", "a", &cost(3.5, 1), AT, &identity).unwrap();
    let refused = ledger.reserve("d", "b", &cost(2.8, 1), AT, &identity).unwrap_err();
    let text = refused.to_string();
    for phrase in ["of the budget (epsilon 2 at", " % is left", "only reserved"] {
        assert!(text.contains(phrase), "{text}");
    }
    assert!(matches!(refused, BudgetError::Exhausted(e) if e.needed_share > e.status.share_left));
    // The refusal reserved nothing, so job `b` can reserve budget once job `a` is closed.
    ledger.close("a", AT, &identity).unwrap().unwrap();
    ledger.reserve("d", "b", &cost(3.5, 1), AT, &identity).unwrap();
}

#[test]
fn an_attempt_beyond_the_reservation_is_refused() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 8.0);
    let curve = gaussian(20.0);
    ledger.reserve("d", "a", &cost(20.0, 2), AT, &identity).unwrap();
    for round in 0..2 {
        ledger.charge("d", charge("a", round), Some(&curve), AT, &identity).unwrap();
    }
    let third = ledger.charge("d", charge("a", 2), Some(&curve), AT, &identity);
    assert_eq!(third.unwrap_err(), BudgetError::NotReserved("a".into()));
    let unknown_job_charge = ledger.charge("d", charge("z", 0), Some(&curve), AT, &identity);
    assert_eq!(unknown_job_charge.unwrap_err(), BudgetError::NotReserved("z".into()));
}

#[test]
fn more_attempts_of_an_operation_than_planned_are_refused_whatever_they_cost() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 8.0);
    let cheap_curve = gaussian(1000.0);
    // Each entry is (operation, noise multiplier, number of releases).
    let cost = plan(&[(Operation::Statistics, 10.0, 1), (Operation::Training, 10.0, 2)]);
    ledger.reserve("d", "a", &cost, AT, &identity).unwrap();
    let statistics =
        |attempt| ChargeEntry { kind: Operation::Statistics, attempt, ..charge("a", 0) };
    ledger.charge("d", statistics(0), Some(&cheap_curve), AT, &identity).unwrap();
    let second = ledger.charge("d", statistics(1), Some(&cheap_curve), AT, &identity);
    assert_eq!(second.unwrap_err(), BudgetError::NotReserved("a".into()));
    for round in 1..3 {
        ledger.charge("d", charge("a", round), Some(&cheap_curve), AT, &identity).unwrap();
    }
    let third = ledger.charge("d", charge("a", 3), Some(&cheap_curve), AT, &identity);
    assert_eq!(third.unwrap_err(), BudgetError::NotReserved("a".into()));
}

#[test]
fn one_attempt_is_charged_once_also_after_a_restart() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    let curve = gaussian(20.0);
    entries.extend(ledger.reserve("d", "a", &cost(20.0, 9), AT, &identity).unwrap());
    entries.push(ledger.charge("d", charge("a", 4), Some(&curve), AT, &identity).unwrap());
    let mut ledger = BudgetLedger::replay(&entries).unwrap();
    let repeated = ledger.charge("d", charge("a", 4), Some(&curve), AT, &identity).unwrap_err();
    assert_eq!(repeated, BudgetError::AlreadyCharged { job: "a".into(), round: 4, attempt: 0 });
    let retry = ChargeEntry { attempt: 1, ..charge("a", 4) };
    ledger.charge("d", retry, Some(&curve), AT, &identity).unwrap();
    // Charging an attempt of a job with noise is an error if no Rényi curve is given.
    let charge_without_cost = ledger.charge("d", charge("a", 5), None, AT, &identity);
    assert_eq!(charge_without_cost.unwrap_err(), BudgetError::BadCost);
}

#[test]
fn an_open_reservation_counts_and_a_closed_job_stays_closed() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    entries.extend(ledger.reserve("d", "a", &cost(10.0, 2), AT, &identity).unwrap());
    let before = ledger.status("d").unwrap();
    assert!(ledger.reserve("d", "a", &cost(10.0, 2), AT, &identity).unwrap().is_none());
    assert_eq!(ledger.status("d").unwrap(), before, "a repeated reservation must not count twice");
    entries.extend(ledger.close("a", AT, &identity).unwrap());
    assert!(ledger.close("a", AT, &identity).unwrap().is_none());
    let mut ledger = BudgetLedger::replay(&entries).unwrap();
    assert!(ledger.is_closed("a") && !ledger.is_closed("b"));
    for repeated in [
        ledger.reserve("d", "a", &cost(10.0, 2), AT, &identity),
        ledger.accept_unprotected("d", ("a", &[]), AT, &identity),
    ] {
        assert_eq!(repeated.unwrap_err(), BudgetError::Ended("a".into()));
    }
}

#[test]
fn noise_free_job_marks_account_unprotected_and_uploads_once_per_round() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    assert!(!ledger.status("d").unwrap().unprotected);
    entries.extend(ledger.accept_unprotected("d", ("a", &[]), AT, &identity).unwrap());
    assert!(ledger.accept_unprotected("d", ("a", &[]), AT, &identity).unwrap().is_none());
    assert_eq!(entries.last().unwrap().kind, "budget-unprotected");
    // A job without differential privacy must not make a noisy release, which would go uncharged.
    let noisy_charge = ledger.charge("d", charge("a", 0), Some(&gaussian(9.0)), AT, &identity);
    assert_eq!(noisy_charge.unwrap_err(), BudgetError::BadCost);
    entries.push(ledger.charge("d", charge("a", 0), None, AT, &identity).unwrap());
    let mut ledger = BudgetLedger::replay(&entries).unwrap();
    assert!(ledger.is_round_charged("a", 0) && !ledger.is_round_charged("a", 1));
    let second = ChargeEntry { attempt: 1, ..charge("a", 0) };
    let refused = ledger.charge("d", second, None, AT, &identity).unwrap_err();
    assert_eq!(refused, BudgetError::AlreadyCharged { job: "a".into(), round: 0, attempt: 1 });
    ledger.charge("d", charge("a", 1), None, AT, &identity).unwrap();
    ledger.close("a", AT, &identity).unwrap().unwrap();
    let status = ledger.status("d").unwrap();
    assert!(status.unprotected && status.spent == 0.0);
}

#[test]
fn closing_a_job_keeps_its_charges_and_frees_the_rest() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 8.0);
    ledger.reserve("d", "a", &cost(10.0, 10), AT, &identity).unwrap();
    ledger.charge("d", charge("a", 0), Some(&gaussian(10.0)), AT, &identity).unwrap();
    let open = ledger.status("d").unwrap();
    assert!(open.spent > 0.0 && open.spent < open.committed);
    ledger.close("a", AT, &identity).unwrap();
    let status = ledger.status("d").unwrap();
    assert!(status.spent == open.spent && status.spent == status.committed);
}

#[test]
fn only_charged_attempts_are_marked_sent_and_only_once() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    entries.extend(ledger.reserve("d", "a", &cost(10.0, 3), AT, &identity).unwrap());
    assert!(
        ledger.mark_sent("a", (0, 0), AT, &identity).unwrap().is_none(),
        "no attempt is charged yet"
    );
    let charge_entry = ChargeEntry { payload: "ab".into(), ..charge("a", 0) };
    entries.push(ledger.charge("d", charge_entry, Some(&gaussian(10.0)), AT, &identity).unwrap());
    let before = ledger.status("d").unwrap();
    let sent = ledger.mark_sent("a", (0, 0), AT, &identity).unwrap().unwrap();
    assert_eq!((sent.kind.as_str(), &sent.body["payload"]), ("budget-sent", &"ab".into()));
    assert!(ledger.mark_sent("a", (0, 0), AT, &identity).unwrap().is_none());
    assert_eq!(
        ledger.status("d").unwrap(),
        before,
        "marking an attempt as sent must not change the budget"
    );
    let mut forged_entries = entries.clone();
    entries.push(sent);
    let replayed = BudgetLedger::replay(&entries).unwrap();
    assert!(replayed.account("d").unwrap().open["a"].attempts[&(0, 0)].sent);
    // A `Sent` entry for an attempt that was never charged makes the ledger invalid.
    let mut forged = BudgetLedger::replay(&forged_entries).unwrap();
    let forged_entry = BudgetEntry::Sent {
        dataset: "d".into(),
        job: "a".into(),
        round: 1,
        attempt: 0,
        payload: "ab".into(),
    };
    forged_entries.push(
        forged
            .chain
            .append(AT, forged_entry.kind(), forged_entry.to_body().unwrap(), |_| [0; 64])
            .unwrap(),
    );
    assert!(matches!(
        BudgetLedger::replay(&forged_entries),
        Err(BudgetError::Damaged { at: 3, .. })
    ));
}

#[test]
fn replay_rejects_modified_or_missing_entries() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    entries.push(ledger.reserve("d", "a", &cost(10.0, 1), AT, &identity).unwrap().unwrap());
    let curve = gaussian(10.0);
    entries.push(ledger.charge("d", charge("a", 0), Some(&curve), AT, &identity).unwrap());
    assert!(BudgetLedger::replay(&entries).is_ok());
    let assert_damaged_at =
        |entries: &[Entry], expected_index: u64| match BudgetLedger::replay(entries) {
            Err(BudgetError::Damaged { at, .. }) => assert_eq!(at, expected_index),
            other => panic!("{other:?}"),
        };
    let mut missing = entries.clone();
    missing.remove(1);
    assert_damaged_at(&missing, 1);
    let mut reordered = entries.clone();
    reordered.swap(1, 2);
    assert_damaged_at(&reordered, 1);
    let mut renamed = entries.clone();
    renamed[1].kind = "budget-closed".into();
    assert_damaged_at(&renamed, 1);
    let mut doubled = entries.clone();
    doubled.push(entries[2].clone());
    assert_damaged_at(&doubled, 3);
    entries[2].body["rdp"] = 0.0.into();
    assert_damaged_at(&entries, 2);
}

#[test]
fn replay_rejects_a_forged_price_despite_valid_hashes() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    entries.push(ledger.reserve("d", "a", &cost(10.0, 2), AT, &identity).unwrap().unwrap());
    let charge = charge("a", 0);
    for rdp in [0.0, 1e-9, 1e9, f64::NAN] {
        let forged_entry =
            BudgetEntry::Charged { dataset: "d".into(), rdp, charge: charge.clone() };
        let mut chain = Chain::resume(ledger.head().clone());
        let body = forged_entry.to_body().unwrap();
        let forged = chain.append(AT, forged_entry.kind(), body, |_| [0; 64]).unwrap();
        let all = [entries.clone(), vec![forged]].concat();
        assert!(
            matches!(BudgetLedger::replay(&all), Err(BudgetError::Damaged { at: 2, .. })),
            "{rdp}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn spending_never_exceeds_the_limit(
        steps in proptest::collection::vec((0u8..7, 0usize..8, 1u32..6), 1..120),
        restart_at in 0usize..120,
    ) {
        let identity = identity();
        let (mut ledger, mut entries) = new_ledger(&identity, 3.0);
        let curve = gaussian(9.0);
        let jobs = ["a", "b", "c", "e", "f", "g", "h", "i"];
        let mut charged = 0u32;
        for (i, (action, job, count)) in steps.into_iter().enumerate() {
            if i == restart_at {
                ledger = BudgetLedger::replay(&entries).unwrap();
            }
            let job = jobs[job];
            let entry = match action {
                0 => ledger.reserve("d", job, &cost(9.0, count), AT, &identity).ok().flatten(),
                1..=4 => {
                    let entry = ledger.charge("d", charge(job, i as u32), Some(&curve), AT, &identity).ok();
                    charged += u32::from(entry.is_some());
                    entry
                }
                5 => ledger.mark_sent(job, ((i as u32).saturating_sub(1), 0), AT, &identity).unwrap(),
                _ => ledger.close(job, AT, &identity).unwrap(),
            };
            entries.extend(entry);
            let status = ledger.status("d").unwrap();
            prop_assert!(status.committed <= 3.0 && status.spent <= status.committed);
        }
        // A restart recovers the same state.
        let replayed = BudgetLedger::replay(&entries).unwrap();
        prop_assert_eq!(replayed.status("d"), ledger.status("d"));
        // The epsilon of all charged releases, recomputed from their privacy loss distribution, is within the limit.
        let mechanism = tributary_dp::LossMechanism::Gaussian { noise_multiplier: 9.0 };
        prop_assert!(tributary_dp::pld_epsilon(&[(mechanism, charged)], 1e-6).unwrap() <= 3.0);
    }
}
