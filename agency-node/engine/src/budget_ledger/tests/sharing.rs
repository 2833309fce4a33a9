//! Tests of privacy budget accounts that are shared by several datasets about the same people, and of the privacy unit
//! that jobs must protect. `cost(z, n)` is the cost of a job with `n` Gaussian releases at noise multiplier `z`.

use super::*;

#[test]
fn datasets_that_share_a_budget_add_up_in_one_account() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 3.0);
    entries.push(ledger.share("copy", "d", AT, &identity).unwrap());
    // Sharing with a dataset that itself shares an account resolves to that account.
    entries.push(ledger.share("extract", "copy", AT, &identity).unwrap());
    assert_eq!(ledger.account_name("extract"), Some("d"));
    entries.extend(ledger.reserve("d", "a", &cost(4.0, 1), AT, &identity).unwrap());
    let original = ledger.status("copy").unwrap();
    assert!(original.committed > 0.0 && Some(original) == ledger.status("d"));
    let shared_account_error =
        ledger.reserve("copy", "b", &cost(1.6, 1), AT, &identity).unwrap_err();
    assert!(matches!(shared_account_error, BudgetError::Exhausted(_)), "{shared_account_error}");
    let separate_account_result =
        new_ledger(&identity, 3.0).0.reserve("d", "b", &cost(1.6, 1), AT, &identity);
    assert!(separate_account_result.is_ok(), "the job would fit a separate account");
    entries.extend(ledger.reserve("extract", "b", &cost(8.0, 1), AT, &identity).unwrap());
    let charge_entry =
        ledger.charge("extract", charge("b", 0), Some(&gaussian(8.0)), AT, &identity).unwrap();
    entries.push(charge_entry);
    entries.extend(ledger.mark_sent("b", (0, 0), AT, &identity).unwrap());
    entries.extend(ledger.close("b", AT, &identity).unwrap());
    let replayed = BudgetLedger::replay(&entries).unwrap();
    assert_eq!(replayed.status("copy"), ledger.status("d"));
    assert!(replayed.is_closed("b"));
    // Accepting a job without differential privacy on `copy` also marks `d`, which shares the account, as unprotected.
    ledger.accept_unprotected("copy", ("e", &[]), AT, &identity).unwrap();
    assert!(ledger.status("d").unwrap().unprotected);
}

#[test]
fn dataset_with_an_account_cannot_get_or_join_another() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 3.0);
    let limit = BudgetLimit::new(3.0, 1e-6).unwrap();
    let already_registered = |name: &str| BudgetError::AlreadyRegistered(name.into());
    ledger.register("e", limit, AT, &identity).unwrap();
    assert_eq!(ledger.share("e", "d", AT, &identity).unwrap_err(), already_registered("e"));
    ledger.share("f", "d", AT, &identity).unwrap();
    assert_eq!(ledger.register("f", limit, AT, &identity).unwrap_err(), already_registered("f"));
    assert_eq!(ledger.share("f", "e", AT, &identity).unwrap_err(), already_registered("f"));
    let unknown = ledger.share("g", "none", AT, &identity).unwrap_err();
    assert_eq!(unknown, BudgetError::UnknownDataset("none".into()));
    let unregistered_error = ledger.reserve("g", "a", &cost(9.0, 1), AT, &identity).unwrap_err();
    assert_eq!(unregistered_error, BudgetError::UnknownDataset("g".into()));
}

#[test]
fn privacy_unit_mismatch_is_rejected_and_names_both_units() {
    use ProtectedUnit::{Person, Record, Silo};
    let identity = identity();
    for (registered, job, fits) in [
        (Record, Record, true),
        (Record, Silo, false),
        (Person, Record, false),
        (Person, Person, true),
        (Silo, Person, false),
    ] {
        let mut ledger = BudgetLedger::replay(&[]).unwrap();
        let limit = BudgetLimit::new(3.0, 1e-6).unwrap().for_unit(registered);
        let entries = vec![ledger.register("d", limit, AT, &identity).unwrap()];
        let mut ledger = BudgetLedger::replay(&entries).unwrap();
        assert_eq!(ledger.status("d").unwrap().unit, registered);
        let cost = JobCost { unit: job, ..cost(9.0, 1) };
        let result = ledger.reserve("d", "a", &cost, AT, &identity);
        assert_eq!(result.is_ok(), fits, "{job} for {registered}");
        if let Err(error) = result {
            let text = error.to_string();
            for phrase in
                [format!("privacy unit is the {registered}"), format!("this job's is the {job}:")]
            {
                assert!(text.contains(&phrase), "{text}");
            }
        }
    }
}

/// A node directory is copied and both copies spend budget. The original ledger absorbs the copy's spending (adds it to
/// its own) exactly once.
#[test]
fn spending_of_a_copied_ledger_is_absorbed_exactly_once() {
    let identity = identity();
    let (mut original, mut entries) = new_ledger(&identity, 8.0);
    let spend = |ledger: &mut BudgetLedger, job: &str, entries: &mut Vec<Entry>| {
        let curve = gaussian(20.0);
        entries.extend(ledger.reserve("d", job, &cost(20.0, 2), AT, &identity).unwrap());
        entries.push(ledger.charge("d", charge(job, 0), Some(&curve), AT, &identity).unwrap());
        entries.extend(ledger.close(job, AT, &identity).unwrap());
    };
    spend(&mut original, "before", &mut entries);
    let (mut copy, mut other_entries) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    let release_rdp = original.account("d").unwrap().charged().rdp;
    spend(&mut original, "here", &mut entries);
    spend(&mut copy, "there", &mut other_entries);
    let absorbed = original.absorb(&entries, &other_entries, AT, &identity).unwrap();
    entries.extend(absorbed);
    // Returns the charged Renyi cost as a number of releases.
    let charged = |ledger: &BudgetLedger| ledger.account("d").unwrap().charged().rdp / release_rdp;
    assert!((charged(&original) - 3.0).abs() < 1e-9 && charged(&original) >= 3.0);
    assert!(
        original.absorb(&entries, &other_entries, AT, &identity).unwrap().is_empty(),
        "the same spending must not be absorbed twice"
    );
    // The copy's later spending is absorbed too, even after a restart.
    spend(&mut copy, "later", &mut other_entries);
    let mut original = BudgetLedger::replay(&entries).unwrap();
    let later = original.absorb(&entries, &other_entries, AT, &identity).unwrap();
    assert_eq!(later.len(), 1);
    entries.extend(later);
    assert!((charged(&original) - 4.0).abs() < 1e-9);
    // The directory is copied during a job. The charges of both copies count.
    entries.extend(original.reserve("d", "open", &cost(20.0, 4), AT, &identity).unwrap());
    let charge_round = |ledger: &mut BudgetLedger, round: u32, entries: &mut Vec<Entry>| {
        let curve = gaussian(20.0);
        entries
            .push(ledger.charge("d", charge("open", round), Some(&curve), AT, &identity).unwrap());
    };
    charge_round(&mut original, 0, &mut entries);
    let (mut copy, mut other_entries) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    assert!(original.absorb(&entries, &other_entries, AT, &identity).unwrap().is_empty());
    (1..3).for_each(|round| charge_round(&mut copy, round, &mut other_entries));
    other_entries.extend(copy.close("open", AT, &identity).unwrap());
    let before = charged(&original);
    assert_eq!(original.absorb(&entries, &other_entries, AT, &identity).unwrap().len(), 1);
    assert!((charged(&original) - before - 2.0).abs() < 1e-9);
    // An account with a smaller epsilon limit uses a higher Renyi order, at which the copy's costs are not upper
    // bounds.
    let (mut stricter_ledger, initial_entries) = new_ledger(&identity, 2.0);
    assert!(matches!(
        stricter_ledger.absorb(&initial_entries, &other_entries, AT, &identity),
        Err(BudgetError::IncompatibleTerms(_))
    ));
}

/// A directory is copied between a job's training and its evaluations, so both copies evaluate on the held-out records.
#[test]
fn evaluation_that_runs_in_both_copies_is_charged_twice() {
    let identity = identity();
    let (mut original, mut entries) = new_ledger(&identity, 8.0);
    let kinds = [Operation::Training, Operation::Evaluation];
    let mut cost = plan(&kinds.map(|kind| (kind, 20.0, 1)));
    cost.releases.iter_mut().for_each(|(kind, planned)| planned.part = kind.part());
    entries.extend(original.reserve("d", "job", &cost, AT, &identity).unwrap());
    let release = |ledger: &mut BudgetLedger, round: usize, payload: &str| {
        let payload = payload.to_owned();
        let charge = ChargeEntry { kind: kinds[round], payload, ..charge("job", round as u32) };
        ledger.charge("d", charge, Some(&gaussian(20.0)), AT, &identity).unwrap()
    };
    entries.push(release(&mut original, 0, ""));
    let release_rdp = original.account("d").unwrap().charged().rdp;
    let (mut copy, mut other_entries) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    for (ledger, entries, payload) in
        [(&mut original, &mut entries, "a"), (&mut copy, &mut other_entries, "b")]
    {
        entries.push(release(ledger, 1, payload));
        entries.extend(ledger.close("job", AT, &identity).unwrap());
    }
    original.absorb(&entries, &other_entries, AT, &identity).unwrap();
    let charged = original.account("d").unwrap().charged().rdp;
    assert!(charged >= 2.0 * release_rdp, "charged {charged}, but one release costs {release_rdp}");
}

/// The copy's committed (charged or reserved) cost falls if one job ends with more of its reservation unused than the
/// next job reserves. The original ledger must still absorb that next job's delta terms.
#[test]
fn delta_is_absorbed_even_if_the_committed_cost_has_fallen() {
    let identity = identity();
    let (mut original, mut entries) = new_ledger(&identity, 8.0);
    let (mut copy, mut other_entries) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    let start_job =
        |ledger: &mut BudgetLedger, job: &str, count: u32, other_entries: &mut Vec<Entry>| {
            other_entries
                .extend(ledger.reserve("d", job, &cost(20.0, count), AT, &identity).unwrap());
            other_entries.push(
                ledger.charge("d", charge(job, 0), Some(&gaussian(20.0)), AT, &identity).unwrap(),
            );
        };
    start_job(&mut copy, "long", 9, &mut other_entries);
    entries.extend(original.absorb(&entries, &other_entries, AT, &identity).unwrap());
    let delta = |ledger: &BudgetLedger| ledger.account("d").unwrap().delta_terms().additive;
    let before = delta(&original);
    other_entries.extend(copy.close("long", AT, &identity).unwrap());
    start_job(&mut copy, "short", 1, &mut other_entries);
    assert_eq!(original.absorb(&entries, &other_entries, AT, &identity).unwrap().len(), 1);
    assert!(before > 0.0 && delta(&original) >= 2.0 * before);
}

/// A ledger that predates Gaussian accounting has no Gaussian costs, so an account that absorbs such a ledger continues
/// under Renyi accounting with the spending of both ledgers.
#[test]
fn absorbing_a_renyi_only_ledger_switches_to_renyi_accounting() {
    let identity = identity();
    let (mut new, mut entries) = new_ledger(&identity, 4.0);
    let (mut old, mut other_entries) = renyi_ledger(&identity, 4.0);
    let spend = |ledger: &mut BudgetLedger, job: &str, entries: &mut Vec<Entry>| {
        entries.extend(ledger.reserve("d", job, &cost(20.0, 1), AT, &identity).unwrap());
        let curve = gaussian(20.0);
        entries.push(ledger.charge("d", charge(job, 0), Some(&curve), AT, &identity).unwrap());
        entries.extend(ledger.close(job, AT, &identity).unwrap());
    };
    spend(&mut new, "here", &mut entries);
    spend(&mut old, "there", &mut other_entries);
    let other_ledger_rdp = old.account("d").unwrap().charged().rdp;
    entries.extend(new.absorb(&entries, &other_entries, AT, &identity).unwrap());
    assert!(new.account("d").unwrap().charged().rdp >= 2.0 * other_ledger_rdp);
    // Both the reported spending and the limit check use only Renyi accounting.
    assert!(new.status("d").unwrap().spent > old.status("d").unwrap().spent);
    spend(&mut new, "later", &mut entries);
    assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), new.status("d"));
}

/// A ledger is written off (its budgets count as fully spent) if it has lost entries. If a copy lost entries, their
/// charges are unknown, and the copy's epsilon limit gives no bound on the Renyi cost of those charges.
#[test]
fn absorbing_a_written_off_ledger_exhausts_the_budget() {
    let identity = identity();
    let (mut original, entries) = new_ledger(&identity, 8.0);
    let (mut copy, mut other_entries) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    other_entries.push(copy.tighten("d", 1.0, AT, &identity).unwrap());
    other_entries.push(copy.write_off(&Head::default(), AT, &identity).unwrap());
    let absorbed = original.absorb(&entries, &other_entries, AT, &identity).unwrap();
    let all = [entries, absorbed].concat();
    for mut ledger in [BudgetLedger::replay(&all).unwrap(), original] {
        let status = ledger.status("d").unwrap();
        assert_eq!((status.left, status.share), (0.0, 1.0));
        let refused = ledger.reserve("d", "a", &cost(1e4, 1), AT, &identity).unwrap_err();
        assert!(matches!(refused, BudgetError::Exhausted(_)), "{refused}");
    }
}
