//! Tests of the yearly limit on recent charges and open reservations.

use super::*;
use crate::budget_ledger::year::YearlySpending;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

fn time(text: &str) -> Option<OffsetDateTime> {
    Some(OffsetDateTime::parse(text, &Rfc3339).unwrap())
}

/// Returns the spending of dataset `d` in the 365 days up to `now`, without and with a new job that has two releases at
/// noise multiplier 20.
fn yearly_spending_at(ledger: &BudgetLedger, now: &str) -> YearlySpending {
    ledger.yearly_spending("d", "next", Some(&cost(20.0, 2)), time(now)).unwrap()
}

#[test]
fn yearly_spending_counts_recent_charges_and_all_reservations() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    let curve = gaussian(20.0);
    assert_eq!(yearly_spending_at(&ledger, AT).committed, 0.0);
    let epsilon_of_one_job = yearly_spending_at(&ledger, AT).committed_with_job;
    assert!(epsilon_of_one_job > 0.0);
    // Two of ten releases are charged at the beginning of 2026; all ten count until the job's reservation is closed.
    entries.extend(ledger.reserve("d", "a", &cost(20.0, 10), AT, &identity).unwrap());
    for round in 0..2 {
        let charge = charge("a", round);
        entries.push(ledger.charge("d", charge, Some(&curve), AT, &identity).unwrap());
    }
    let committed_while_open = yearly_spending_at(&ledger, AT).committed;
    assert!((committed_while_open - ledger.status("d").unwrap().committed).abs() < 1e-9);
    assert!(
        (yearly_spending_at(&ledger, "2030-01-01T00:00:00Z").committed - committed_while_open)
            .abs()
            < 1e-12,
        "an open reservation counts in every year"
    );
    entries.extend(ledger.close("a", AT, &identity).unwrap());
    let spent = ledger.status("d").unwrap().spent;
    for (now, expected) in [
        (AT, spent),
        ("2026-12-31T23:59:59Z", spent),
        ("2027-01-01T00:00:00Z", 0.0),
        ("2030-01-01T00:00:00Z", 0.0),
    ] {
        let committed = yearly_spending_at(&ledger, now).committed;
        assert!((committed - expected).abs() < 1e-9, "{now}: {committed}");
    }
    // All charges still count against the permanent limit, also after the ledger is replayed.
    assert!(ledger.status("d").unwrap().spent > 0.0);
    let replayed = BudgetLedger::replay(&entries).unwrap();
    assert_eq!(yearly_spending_at(&replayed, AT), yearly_spending_at(&ledger, AT));
    // If the current time is unknown, all charges count.
    let without_clock = ledger.yearly_spending("d", "next", None, None).unwrap();
    assert!((without_clock.committed - spent).abs() < 1e-9);
}

#[test]
fn job_that_already_has_a_reservation_is_not_counted_twice() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 8.0);
    ledger.reserve("d", "a", &cost(20.0, 10), AT, &identity).unwrap();
    let with_open_job = ledger.yearly_spending("d", "a", Some(&cost(20.0, 10)), time(AT)).unwrap();
    assert!((with_open_job.committed_with_job - with_open_job.committed).abs() < 1e-9);
    let after = ledger.epsilon_after_job("d", "a", &cost(20.0, 10)).unwrap();
    assert!((after - ledger.status("d").unwrap().committed).abs() < 1e-9);
    assert!(yearly_spending_at(&ledger, AT).committed_with_job > with_open_job.committed_with_job);
}

#[test]
fn check_reservation_is_read_only_and_agrees_with_reserve() {
    let identity = identity();
    // A budget of epsilon 2 covers one release at noise multiplier 3.5, but not nine releases at multiplier 1.
    let (mut ledger, _) = new_ledger(&identity, 2.0);
    ledger.check_reservation("d", "a", &cost(3.5, 1)).unwrap();
    assert_eq!(ledger.status("d").unwrap().committed, 0.0);
    let check_error = ledger.check_reservation("d", "a", &cost(1.0, 9)).unwrap_err();
    let refused = ledger.reserve("d", "a", &cost(1.0, 9), AT, &identity).unwrap_err();
    assert_eq!(check_error.to_string(), refused.to_string());
    ledger.reserve("d", "a", &cost(3.5, 1), AT, &identity).unwrap();
    ledger.check_reservation("d", "a", &cost(3.5, 1)).unwrap();
}
