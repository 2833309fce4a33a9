//! Tests that an account's privacy unit never changes in a way that creates budget.

use super::*;

fn new_ledger(identity: &Identity) -> (BudgetLedger, Vec<Entry>) {
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let registered = ledger.register("d", BudgetLimit::new(4.0, 1e-6).unwrap(), AT, identity);
    let entries = vec![registered.unwrap(), ledger.share("e", "d", AT, identity).unwrap()];
    (ledger, entries)
}

#[test]
fn the_unit_of_an_unused_account_changes_for_all_its_datasets() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity);
    // A job that ends before its first round leaves the account unused.
    entries.extend(ledger.reserve("d", "idle", &cost(8.0, 1), AT, &identity).unwrap());
    let refused = ledger.change_unit("e", ProtectedUnit::Person, AT, &identity);
    assert!(matches!(refused, Err(BudgetError::UnitReserved { .. })), "{refused:?}");
    entries.extend(ledger.close("idle", AT, &identity).unwrap());
    let mut daemon = BudgetLedger::replay(&entries).unwrap();
    entries.push(ledger.change_unit("e", ProtectedUnit::Person, AT, &identity).unwrap());
    daemon.catch_up(&entries).unwrap();
    let status = daemon.status("d").unwrap();
    assert_eq!((status.unit, status.limit), (ProtectedUnit::Person, 4.0));
    let refused = daemon.reserve("d", "rows", &cost(8.0, 1), AT, &identity);
    assert!(matches!(refused, Err(BudgetError::UnitMismatch { .. })), "{refused:?}");
}

#[test]
fn a_used_account_changes_only_to_persons_and_keeps_its_spending() {
    let identity = identity();
    let (mut charged, mut charged_entries) = new_ledger(&identity);
    let prefix = charged_entries.clone();
    charged_entries.extend(charged.reserve("d", "one", &cost(8.0, 1), AT, &identity).unwrap());
    let curve = gaussian(8.0);
    charged_entries
        .push(charged.charge("d", charge("one", 0), Some(&curve), AT, &identity).unwrap());
    charged_entries.extend(charged.close("one", AT, &identity).unwrap());

    let (mut exact, _) = new_ledger(&identity);
    exact.accept_unprotected("d", ("exact", &[]), AT, &identity).unwrap();
    exact.close("exact", AT, &identity).unwrap();

    let (mut written_off, _) = new_ledger(&identity);
    written_off.write_off(charged.head(), AT, &identity).unwrap();

    // A restored copy lacks the charge. It can import the charge only under the unit of that charge.
    let (mut restored, mut entries) = (BudgetLedger::replay(&prefix).unwrap(), prefix);
    entries.push(restored.change_unit("d", ProtectedUnit::Person, AT, &identity).unwrap());
    let refused = restored.absorb(&entries, &charged_entries, AT, &identity);
    assert_eq!(refused, Err(BudgetError::IncompatibleTerms("d".into())));
    entries.push(restored.change_unit("d", ProtectedUnit::Record, AT, &identity).unwrap());
    restored.absorb(&entries, &charged_entries, AT, &identity).unwrap();

    for mut ledger in [charged, exact, written_off, restored] {
        let before = ledger.status("e").unwrap();
        let refused = ledger.change_unit("e", ProtectedUnit::Silo, AT, &identity);
        assert!(matches!(refused, Err(BudgetError::UnitFixed { .. })), "{refused:?}");
        ledger.change_unit("e", ProtectedUnit::Person, AT, &identity).unwrap();
        let expected =
            BudgetStatus { unit: ProtectedUnit::Person, spent_per_record: true, ..before };
        assert_eq!(ledger.status("d").unwrap(), expected);
        for unit in [ProtectedUnit::Record, ProtectedUnit::Person] {
            let refused = ledger.change_unit("e", unit, AT, &identity);
            assert!(matches!(refused, Err(BudgetError::UnitFixed { .. })), "{refused:?}");
        }
    }
}
