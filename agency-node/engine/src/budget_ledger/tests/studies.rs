//! Tests that the epsilon spent or reserved ("committed") by a study (a data access request) is never underestimated,
//! even after two privacy budgets (accounts) are merged or another ledger's spending is absorbed.

use super::*;

const STUDY: &str = "77ab";

/// Runs and closes a study's job that uses one of its two reserved releases, which have noise multiplier 20.
fn spend(
    ledger: &mut BudgetLedger,
    (dataset, job): (&str, &str),
    identity: &Identity,
) -> Vec<Entry> {
    let cost = cost(20.0, 2);
    let reserved =
        ledger.reserve_for(dataset, (job, Some(STUDY), None), &cost, AT, identity).unwrap();
    let charge_entry =
        ledger.charge(dataset, charge(job, 0), Some(&gaussian(20.0)), AT, identity).unwrap();
    let closed = ledger.close(job, AT, identity).unwrap();
    reserved.into_iter().chain([charge_entry]).chain(closed).collect()
}

fn committed(ledger: &BudgetLedger, dataset: &str) -> f64 {
    ledger.committed_by_study(dataset, STUDY).unwrap()
}

#[test]
fn jobs_of_a_study_add_up_and_no_others_count() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    assert_eq!(committed(&ledger, "d"), 0.0);
    let cost = cost(20.0, 2);
    let mut last_committed = 0.0;
    for job in ["a", "b", "c"] {
        let forecast = ledger.study_epsilon_with_job("d", STUDY, job, &cost).unwrap();
        assert!(forecast > last_committed, "{job}");
        let reserved =
            ledger.reserve_for("d", (job, Some(STUDY), None), &cost, AT, &identity).unwrap();
        entries.extend(reserved);
        last_committed = committed(&ledger, "d");
        assert!((last_committed / forecast - 1.0).abs() < 1e-9, "{last_committed} {forecast}");
        assert_eq!(
            ledger.study_epsilon_with_job("d", STUDY, job, &cost),
            None,
            "the job already has a reservation"
        );
    }
    for (job, study) in [("e", None), ("f", Some("88cd"))] {
        entries.extend(ledger.reserve_for("d", (job, study, None), &cost, AT, &identity).unwrap());
        assert_eq!(committed(&ledger, "d"), last_committed, "{job}");
    }
    // Unused reservations are freed, but charges remain: here, one of the study's six reserved releases.
    entries.push(ledger.charge("d", charge("a", 0), Some(&gaussian(20.0)), AT, &identity).unwrap());
    for job in ["a", "b", "c"] {
        entries.extend(ledger.close(job, AT, &identity).unwrap());
    }
    let committed_after_close = committed(&ledger, "d");
    assert!(
        committed_after_close > 0.0 && committed_after_close < 0.6 * last_committed,
        "{committed_after_close} {last_committed}"
    );
    let replayed = BudgetLedger::replay(&entries).unwrap();
    assert_eq!(committed(&replayed, "d"), committed_after_close);
    assert_eq!(ledger.committed_by_study("none", STUDY), None);
}

/// Entries for jobs without a study have the same fields, and therefore the same hashes, as before studies were
/// introduced.
#[test]
fn grant_entry_omits_the_study_field_if_there_is_none() {
    let identity = identity();
    let (mut ledger, _) = new_ledger(&identity, 8.0);
    let entry = ledger.reserve("d", "a", &cost(20.0, 2), AT, &identity).unwrap().unwrap();
    let fields = entry.body.as_object().unwrap();
    // The four fields are `entry`, `dataset`, `job` and `grant`.
    assert!(fields.len() == 4 && !fields.contains_key("study"), "{fields:?}");
    let parsed = BudgetEntry::from_body(&entry.body).unwrap();
    assert!(matches!(parsed, BudgetEntry::Granted { study: None, .. }));
    let study_entry =
        ledger.reserve_for("d", ("b", Some(STUDY), None), &cost(20.0, 2), AT, &identity);
    assert_eq!(study_entry.unwrap().unwrap().body["study"], STUDY);
}

#[test]
fn merged_account_sums_a_studys_spending_from_both() {
    let identity = identity();
    for (from, into) in [("d", "e"), ("e", "d")] {
        let (mut ledger, mut entries) = new_ledger(&identity, 4.0);
        entries.push(ledger.register("e", renyi_limit(4.0), AT, &identity).unwrap());
        entries.extend(spend(&mut ledger, ("d", "one"), &identity));
        entries.extend(spend(&mut ledger, ("e", "two"), &identity));
        let before = ["d", "e"].map(|dataset| committed(&ledger, dataset));
        entries.push(ledger.merge_accounts(from, into, AT, &identity).unwrap());
        let merged_epsilon = committed(&ledger, "d");
        assert!(
            before.iter().all(|before| merged_epsilon > *before),
            "{merged_epsilon} {before:?}"
        );
        assert_eq!(committed(&BudgetLedger::replay(&entries).unwrap(), "e"), merged_epsilon);
    }
}

#[test]
fn absorbed_spending_counts_towards_its_study() {
    let identity = identity();
    let (mut local, mut entries) = new_ledger(&identity, 8.0);
    entries.extend(spend(&mut local, ("d", "one"), &identity));
    let (mut copy, mut copy_entries) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    for job in ["two", "three"] {
        copy_entries.extend(spend(&mut copy, ("d", job), &identity));
        entries.extend(local.absorb(&entries, &copy_entries, AT, &identity).unwrap());
        let (local, copy) = (committed(&local, "d"), committed(&copy, "d"));
        assert!((local / copy - 1.0).abs() < 1e-9, "{local} {copy}");
    }
    // The spending is not attributed to another study.
    assert_eq!(local.committed_by_study("d", "88cd"), Some(0.0));
    assert_eq!(committed(&BudgetLedger::replay(&entries).unwrap(), "d"), committed(&local, "d"));
    // Writing off lost ledger entries counts the whole budget of 8 towards this study, because the lost entries may
    // have been the study's charges.
    local.write_off(&Head::default(), AT, &identity).unwrap();
    assert!(committed(&local, "d") > 7.99, "{}", committed(&local, "d"));
}

#[test]
fn a_job_that_a_steward_approved_counts_towards_every_limit_but_that_of_automatic_approval() {
    let identity = identity();
    let (mut ledger, mut entries) = new_ledger(&identity, 8.0);
    let (small, large) = (cost(50.0, 1), cost(2.0, 2));
    let automatic = |ledger: &BudgetLedger| {
        ledger.unattended_epsilon_with_job("d", "next", &small, None).unwrap()
    };
    let yearly =
        |ledger: &BudgetLedger| ledger.yearly_spending("d", "", None, None).unwrap().committed;
    let unused = automatic(&ledger);
    let job = ("model", None, None);
    entries.extend(ledger.reserve_approved("d", job, (&large, true), AT, &identity).unwrap());
    assert!(automatic(&ledger) == unused && yearly(&ledger) > 1.0);
    entries
        .push(ledger.charge("d", charge("model", 0), Some(&gaussian(2.0)), AT, &identity).unwrap());
    entries.extend(ledger.close("model", AT, &identity).unwrap());
    let mut ledger = BudgetLedger::replay(&entries).unwrap();
    assert!(automatic(&ledger) == unused && yearly(&ledger) > 1.0);
    // Entries without the mark, which are all that earlier releases wrote, count.
    let written = spend(&mut ledger, ("d", "query"), &identity);
    assert!(written[0].body.get("by_steward").is_none() && automatic(&ledger) > unused);
}
