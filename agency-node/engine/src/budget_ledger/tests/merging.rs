//! Tests that merging two privacy budget accounts neither loses spending nor creates budget, under either accounting
//! method.

use tributary_dp::account::AccountingMethod;

use super::*;

/// Creates a ledger with the datasets `d` and `e` under the given terms.
fn ledger_with_two_accounts(
    identity: &Identity,
    d: BudgetLimit,
    e: BudgetLimit,
) -> (BudgetLedger, Vec<Entry>) {
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let entries = [("d", d), ("e", e)]
        .map(|(name, limit)| ledger.register(name, limit, AT, identity).unwrap())
        .to_vec();
    (ledger, entries)
}

fn limit(epsilon: f64) -> BudgetLimit {
    BudgetLimit::new(epsilon, 1e-6).unwrap()
}

/// Runs and closes a job that uses one of its two reserved releases.
fn spend(
    ledger: &mut BudgetLedger,
    (dataset, job): (&str, &str),
    noise_multiplier: f64,
    identity: &Identity,
) -> Vec<Entry> {
    let reserved = ledger.reserve(dataset, job, &cost(noise_multiplier, 2), AT, identity).unwrap();
    let charge_entry = ledger
        .charge(dataset, charge(job, 0), Some(&gaussian(noise_multiplier)), AT, identity)
        .unwrap();
    let closed = ledger.close(job, AT, identity).unwrap();
    reserved.into_iter().chain([charge_entry]).chain(closed).collect()
}

#[test]
fn merge_sums_both_accounts_under_the_tighter_terms() {
    let identity = identity();
    // The cases combine accounts that have Gaussian accounting (`limit`) with accounts that have only Renyi accounting
    // (`renyi_limit`).
    for (first, second, keeps_gaussian_accounting) in [
        (limit(4.0), limit(3.0), true),
        (renyi_limit(4.0), renyi_limit(3.0), false),
        (renyi_limit(4.0), limit(3.0), false),
        (limit(4.0), renyi_limit(3.0), false),
    ] {
        let (mut ledger, mut entries) = ledger_with_two_accounts(&identity, first, second);
        entries.push(ledger.share("f", "e", AT, &identity).unwrap());
        entries.extend(spend(&mut ledger, ("d", "one"), 8.0, &identity));
        entries.extend(spend(&mut ledger, ("f", "two"), 9.0, &identity));
        let before = ["d", "e"].map(|name| ledger.account(name).unwrap().clone());
        entries.push(ledger.merge_accounts("e", "d", AT, &identity).unwrap());
        let merged = ledger.account("e").unwrap();
        let [d, e] = &before;
        let (sum, distance) = (merged.charged(), d.delta_terms().distance);
        assert!(sum.rdp >= d.charged().rdp + e.charged().rdp);
        assert!(sum.gaussian >= d.charged().gaussian + e.charged().gaussian);
        assert!(merged.delta_terms().distance >= distance + e.delta_terms().distance);
        assert_eq!((merged.limit.epsilon, merged.limit.order), (3.0, d.limit.order));
        // Gaussian differential privacy is used as long as every charge has a Gaussian cost.
        let fitting_method = merged.limit.terms().method_with_room(&sum, &Default::default());
        assert_eq!(
            fitting_method == Some(AccountingMethod::Gaussian),
            keeps_gaussian_accounting,
            "{fitting_method:?}"
        );
        let status = ledger.status("d").unwrap();
        for account in &before {
            let old = account.status();
            assert!(status.left <= old.left && status.spent > old.spent, "{status:?} {old:?}");
        }
        let year = ledger.yearly_spending("e", "three", None, None).unwrap();
        assert!((year.committed - status.spent).abs() < 1e-9, "{year:?} {status:?}");
        // All datasets now use the merged account, and closed jobs stay closed.
        assert_eq!(["d", "e", "f"].map(|name| ledger.account_name(name)), [Some("d"); 3]);
        assert!(ledger.is_closed("one") && ledger.is_closed("two") && ledger.accounts().len() == 1);
        assert_eq!(BudgetLedger::replay(&entries).unwrap().status("f"), Some(status));
        // Later jobs are charged to the merged account, and their unused reservations are freed.
        entries.extend(ledger.reserve("e", "three", &cost(20.0, 5), AT, &identity).unwrap());
        let reserved = ledger.status("d").unwrap();
        assert!(reserved.committed > reserved.spent && reserved.spent == status.spent);
        let charge = charge("three", 0);
        entries.push(ledger.charge("e", charge, Some(&gaussian(20.0)), AT, &identity).unwrap());
        entries.extend(ledger.close("three", AT, &identity).unwrap());
        let after = ledger.status("f").unwrap();
        assert!(after.spent > status.spent && after.committed < reserved.committed);
        entries.push(ledger.tighten("e", 2.9, AT, &identity).unwrap());
        assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), ledger.status("f"));
    }
}

/// Merging with an unused account preserves the other account's accounting method.
#[test]
fn merge_with_an_unused_account_keeps_the_accounting_method() {
    let identity = identity();
    for (first, second, expected) in [
        (limit(4.0), renyi_limit(4.0), limit(4.0)),
        (renyi_limit(4.0), limit(4.0), renyi_limit(4.0)),
    ] {
        let (mut ledger, _) = ledger_with_two_accounts(&identity, first, second);
        // A reservation that is freed without a charge leaves the account unused.
        ledger.reserve("e", "unused", &cost(20.0, 1), AT, &identity).unwrap();
        ledger.close("unused", AT, &identity).unwrap();
        spend(&mut ledger, ("d", "one"), 8.0, &identity);
        let before = ledger.status("d").unwrap();
        ledger.merge_accounts("d", "e", AT, &identity).unwrap();
        let merged = ledger.account("e").unwrap();
        assert_eq!(merged.limit.gaussian, expected.gaussian);
        assert!((merged.limit.rdp / expected.rdp - 1.0).abs() < 1e-9);
        assert!((merged.status().spent - before.spent).abs() < 1e-9);
    }
    // If neither account has a charge, the merged terms are those of a new account.
    let (mut ledger, _) = ledger_with_two_accounts(&identity, renyi_limit(8.0), renyi_limit(2.0));
    ledger.merge_accounts("d", "e", AT, &identity).unwrap();
    assert_eq!(ledger.account("d").unwrap().limit, limit(2.0));
}

#[test]
fn merged_account_is_exhausted_if_spending_or_terms_require_it() {
    let identity = identity();
    // The merged account keeps the Renyi order that was chosen for epsilon 8, at which a limit of epsilon 2 allows no
    // spending.
    let (mut ledger, _) = ledger_with_two_accounts(&identity, renyi_limit(8.0), renyi_limit(2.0));
    spend(&mut ledger, ("d", "one"), 20.0, &identity);
    ledger.merge_accounts("e", "d", AT, &identity).unwrap();
    let status = ledger.status("e").unwrap();
    assert_eq!((status.limit, status.left, status.share), (2.0, 0.0, 1.0));
    let refused = ledger.reserve("e", "two", &cost(1e4, 1), AT, &identity).unwrap_err();
    assert!(matches!(refused, BudgetError::Exhausted(_)), "{refused}");
    // Each account has spent more than half of its limit.
    let (mut ledger, _) = ledger_with_two_accounts(&identity, limit(4.0), limit(4.0));
    for (dataset, job) in [("d", "one"), ("e", "two")] {
        ledger.reserve(dataset, job, &cost(1.6, 1), AT, &identity).unwrap();
        let charge = charge(job, 0);
        ledger.charge(dataset, charge, Some(&gaussian(1.6)), AT, &identity).unwrap();
        ledger.close(job, AT, &identity).unwrap();
    }
    ledger.merge_accounts("d", "e", AT, &identity).unwrap();
    assert!(ledger.status("e").unwrap().share >= 1.0);
    // The accounts `d` and `e` are written off (treated as fully spent) because ledger entries were lost. The new
    // account `f` is then merged with `e`.
    let (mut ledger, _) = ledger_with_two_accounts(&identity, limit(4.0), limit(4.0));
    ledger.write_off(&Head::default(), AT, &identity).unwrap();
    ledger.register("f", limit(4.0), AT, &identity).unwrap();
    ledger.merge_accounts("f", "e", AT, &identity).unwrap();
    assert!(ledger.status("f").unwrap().share >= 1.0);
}

#[test]
fn merge_is_rejected_for_open_jobs_looser_terms_or_other_units() {
    let identity = identity();
    let (mut ledger, _) = ledger_with_two_accounts(&identity, limit(4.0), limit(4.0));
    let merge_error = |error: BudgetError| match error {
        BudgetError::Merge(why) => why,
        other => panic!("{other}"),
    };
    ledger.reserve("e", "job", &cost(20.0, 1), AT, &identity).unwrap();
    for (source, target) in [("d", "e"), ("e", "d")] {
        let why = merge_error(ledger.merge_accounts(source, target, AT, &identity).unwrap_err());
        assert_eq!(why, MergeError::JobOpen { dataset: "e".into(), job: "job".into() });
    }
    ledger.close("job", AT, &identity).unwrap();
    let unknown = ledger.merge_accounts("e", "none", AT, &identity).unwrap_err();
    assert_eq!(unknown, BudgetError::UnknownDataset("none".into()));
    // A forged entry cannot create budget.
    spend(&mut ledger, ("d", "paid"), 20.0, &identity);
    let limit_of_four = limit(4.0);
    for limit in [
        limit(5.0),
        BudgetLimit { delta: 1e-5, ..limit_of_four },
        BudgetLimit { rdp: 2.0 * limit_of_four.rdp, ..limit_of_four },
        // These terms would let Renyi accounting use all of delta, although Gaussian accounting also needs a part.
        renyi_limit(4.0),
        // The account's Gaussian costs are not valid under the Gaussian limit of another epsilon.
        BudgetLimit { gaussian: limit(3.0).gaussian, ..limit_of_four },
    ] {
        let (dataset, with) = ("e".to_owned(), "d".to_owned());
        let entry = BudgetEntry::Joined { dataset, with, limit };
        assert_eq!(merge_error(ledger.apply(&entry, AT).unwrap_err()), MergeError::LooserTerms);
    }
    ledger.merge_accounts("e", "d", AT, &identity).unwrap();
    let again = merge_error(ledger.merge_accounts("e", "d", AT, &identity).unwrap_err());
    assert_eq!(again, MergeError::AlreadyShared("e".into(), "d".into()));
    let (mut ledger, _) = ledger_with_two_accounts(
        &identity,
        limit_of_four,
        limit_of_four.for_unit(ProtectedUnit::Person),
    );
    let why = merge_error(ledger.merge_accounts("e", "d", AT, &identity).unwrap_err());
    assert_eq!(why, MergeError::DifferentUnits(ProtectedUnit::Person, ProtectedUnit::Record));
}

/// If a copy of the node directory merged two budgets and then spent more, the spending after the merge counts once in
/// each of the original ledger's budgets.
#[test]
fn absorbed_spending_of_a_merged_account_counts_in_each_original() {
    let identity = identity();
    for merged_locally in [false, true] {
        let (mut local, mut entries) = ledger_with_two_accounts(&identity, limit(8.0), limit(8.0));
        entries.extend(spend(&mut local, ("d", "one"), 5.0, &identity));
        entries.extend(spend(&mut local, ("e", "two"), 5.0, &identity));
        let (mut copy, mut copy_entries) =
            (BudgetLedger::replay(&entries).unwrap(), entries.clone());
        copy_entries.push(copy.merge_accounts("d", "e", AT, &identity).unwrap());
        copy_entries.extend(spend(&mut copy, ("d", "three"), 20.0, &identity));
        if merged_locally {
            entries.push(local.merge_accounts("e", "d", AT, &identity).unwrap());
        }
        let charged =
            |ledger: &BudgetLedger| ["d", "e"].map(|name| ledger.account(name).unwrap().charged());
        let before = charged(&local);
        let absorbed = local.absorb(&entries, &copy_entries, AT, &identity).unwrap();
        assert_eq!(absorbed.len(), if merged_locally { 1 } else { 2 });
        let third_job_rdp = gaussian(20.0).at(local.account("e").unwrap().limit.order).unwrap();
        for (after, before) in charged(&local).into_iter().zip(before) {
            let (rdp, mu_squared) = (after.rdp - before.rdp, after.gaussian - before.gaussian);
            assert!(rdp >= third_job_rdp * (1.0 - 1e-12) && rdp < third_job_rdp + 1e-9);
            // One release with noise multiplier 20 costs mu^2 = 1 / 20^2.
            assert!((mu_squared * 400.0 - 1.0).abs() < 1e-9, "{mu_squared}");
        }
        entries.extend(absorbed);
        assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), local.status("d"));
    }
}
