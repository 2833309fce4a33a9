//! Tests that privacy budget ledgers written by Tributary 0.1 can still be read and appended to. `gaussian(z)` is the
//! Renyi curve of one release with the noise multiplier `z`, and `cost(z, n)` is the cost of `n` such releases.

use serde_json::json;

use super::super::grant::total_rdp;
use super::*;

/// Returns a ledger as version 0.1 wrote it: reservations have no cost per release, charges have an `operation` field,
/// and limits have no privacy unit.
fn version_0_1_entries() -> Vec<Entry> {
    let mut chain = Chain::new();
    let limit = json!({"epsilon": 8.0, "delta": 1e-6, "order": 6, "rdp": 5.5});
    let charged = |round: u32, operation: &str, rdp: f64| {
        let charge = json!({"job": "a", "round": round, "attempt": 0, "operation": operation,
            "ctx": "00", "payload": "11"});
        json!({"entry": "charged", "dataset": "d", "rdp": rdp, "charge": charge})
    };
    [
        ("budget-registered", json!({"entry": "registered", "dataset": "d", "limit": limit})),
        (
            "budget-reserved",
            json!({"entry": "reserved", "dataset": "d", "job": "a", "rdp": 0.5,
                "statistics": 1, "training": 3}),
        ),
        ("budget-charged", charged(0, "statistics", 0.2)),
        ("budget-charged", charged(1, "training", 0.1)),
    ]
    .into_iter()
    .map(|(kind, body)| chain.append(AT, kind, body, |_| [0; 64]).unwrap())
    .collect()
}

#[test]
fn ledger_of_version_0_1_can_be_read_and_extended() {
    let identity = identity();
    let mut entries = version_0_1_entries();
    let mut ledger = BudgetLedger::replay(&entries).unwrap();
    let account = ledger.account("d").unwrap();
    assert!((account.charged().rdp - 0.3).abs() < 1e-9 && account.committed().rdp >= 0.5);
    assert!(account.limit.gaussian.is_none());
    assert_eq!(account.limit.unit, ProtectedUnit::Record);
    let remaining = account.open["a"].remaining_releases().unwrap();
    assert_eq!((remaining[&Operation::Statistics], remaining[&Operation::Training]), (0, 2));
    // The unfinished job `a` continues with its original reservation.
    let order = account.limit.order;
    let cheap_curve = gaussian(20.0);
    assert!(cheap_curve.at(order).unwrap() < 0.1);
    entries.push(ledger.charge("d", charge("a", 2), Some(&cheap_curve), AT, &identity).unwrap());
    let duplicate_error =
        ledger.charge("d", charge("a", 1), Some(&cheap_curve), AT, &identity).unwrap_err();
    assert!(
        matches!(duplicate_error, BudgetError::AlreadyCharged { round: 1, .. }),
        "{duplicate_error}"
    );
    let too_expensive =
        ledger.charge("d", charge("a", 3), Some(&gaussian(2.0)), AT, &identity).unwrap_err();
    assert_eq!(too_expensive, BudgetError::NotReserved("a".into()));
    entries.extend(ledger.close("a", AT, &identity).unwrap());
    let before = ledger.account("d").unwrap().committed().rdp;
    entries.extend(ledger.reserve("d", "b", &cost(9.0, 2), AT, &identity).unwrap());
    assert_eq!(BudgetLedger::replay(&entries).unwrap().status("d"), ledger.status("d"));
    // The accounting method and the fields of new entries remain those of Renyi accounting: a new reservation has no
    // `gaussian` cost.
    let grant = &entries.last().unwrap().body["grant"];
    assert!(grant["lines"]["training"].get("gaussian").is_none(), "{grant}");
    let two_release_rdp = 2.0 * gaussian(9.0).at(order).unwrap();
    let committed = ledger.account("d").unwrap().committed().rdp - before;
    assert!((committed / two_release_rdp - 1.0).abs() < 1e-9, "{committed} {two_release_rdp}");
}

/// Accounts that predate Gaussian accounting keep using Renyi accounting alone.
#[test]
fn renyi_only_account_keeps_renyi_accounting() {
    let identity = identity();
    let (mut ledger, mut entries) = renyi_ledger(&identity, 4.0);
    let registered = &entries[0].body["limit"];
    assert!(registered["rdp"].is_number() && registered.get("gaussian").is_none(), "{registered}");
    let limit = ledger.account("d").unwrap().limit;
    let rdp_per_release = gaussian(9.0).at(limit.order).unwrap();
    let mut charged_jobs = 0;
    while let Ok(entry) =
        ledger.reserve("d", &format!("job {charged_jobs}"), &cost(9.0, 1), AT, &identity)
    {
        entries.extend(entry);
        let charge = charge(&format!("job {charged_jobs}"), 0);
        entries.push(ledger.charge("d", charge, Some(&gaussian(9.0)), AT, &identity).unwrap());
        entries.extend(ledger.close(&format!("job {charged_jobs}"), AT, &identity).unwrap());
        charged_jobs += 1;
        // A thousandth of delta (`MIN_RESERVED_SHARE`) is withheld from the conversion to epsilon.
        let epsilon =
            f64::from(charged_jobs) * rdp_per_release + conversion_cost(limit.order, 1e-6 * 0.999);
        assert!((ledger.status("d").unwrap().spent - epsilon).abs() < 1e-9, "{charged_jobs}");
    }
    assert_eq!(charged_jobs, (limit.rdp / rdp_per_release) as u32);
    let status = BudgetLedger::replay(&entries).unwrap().status("d");
    assert_eq!(status, ledger.status("d"));
    ledger.tighten("d", 3.9, AT, &identity).unwrap();
    assert!(ledger.account("d").unwrap().limit.gaussian.is_none());
}

/// Checks a grant (the releases reserved for a job, with their costs) written by version 0.1.0. Each addition is
/// rounded up, so the total matches only if the kinds of release are summed in the same order as in version 0.1.0.
#[test]
fn grant_of_version_0_1_has_a_bit_identical_total() {
    let grant: Grant = serde_json::from_value(json!({
        "plan": "static", "unit": "record", "rdp": 0.15699838674315075,
        "lines": { "statistics": { "each": 0.00875000000000001, "releases": 3 },
                   "training": { "each": 0.008171774171446915, "releases": 16 } },
        "delta": { "additive": 9.09494702682423e-13, "distance": 5.421010868273022e-20 },
        "stated": { "delta": 1e-6, "epsilon": 1.897323942788982, "order": 8 },
    }))
    .unwrap();
    assert!(grant.is_valid());
    assert_eq!(total_rdp(grant.lines.values().map(|line| (line, line.releases))), grant.rdp);
}
