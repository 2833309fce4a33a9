//! Tests that a study's committed budget is never underestimated, whatever happens to the account.

use super::*;

const STUDY: &str = "77ab";

/// Runs and closes a study's job that uses one of its two reserved releases.
fn spend(book: &mut BudgetLedger, (dataset, job): (&str, &str), identity: &Identity) -> Vec<Entry> {
    let cost = cost(20.0, 2);
    let reserved =
        book.reserve_for(dataset, (job, Some(STUDY), None), &cost, AT, identity).unwrap();
    let paid = book.charge(dataset, charge(job, 0), Some(&gaussian(20.0)), AT, identity).unwrap();
    let closed = book.close(job, AT, identity).unwrap();
    reserved.into_iter().chain([paid]).chain(closed).collect()
}

fn committed(book: &BudgetLedger, dataset: &str) -> f64 {
    book.committed_by_study(dataset, STUDY).unwrap()
}

#[test]
fn jobs_of_a_study_add_up_and_no_others_count() {
    let identity = identity();
    let (mut book, mut entries) = book(&identity, 8.0);
    assert_eq!(committed(&book, "d"), 0.0);
    let cost = cost(20.0, 2);
    let mut last = 0.0;
    for job in ["a", "b", "c"] {
        let would_be = book.study_epsilon_with_job("d", STUDY, job, &cost).unwrap();
        assert!(would_be > last, "{job}");
        let reserved =
            book.reserve_for("d", (job, Some(STUDY), None), &cost, AT, &identity).unwrap();
        entries.extend(reserved);
        last = committed(&book, "d");
        assert!((last / would_be - 1.0).abs() < 1e-9, "{last} {would_be}");
        assert_eq!(book.study_epsilon_with_job("d", STUDY, job, &cost), None, "it has its part");
    }
    for (job, study) in [("e", None), ("f", Some("88cd"))] {
        entries.extend(book.reserve_for("d", (job, study, None), &cost, AT, &identity).unwrap());
        assert_eq!(committed(&book, "d"), last, "{job}");
    }
    // Unused reservations are freed, but charges remain.
    entries.push(book.charge("d", charge("a", 0), Some(&gaussian(20.0)), AT, &identity).unwrap());
    for job in ["a", "b", "c"] {
        entries.extend(book.close(job, AT, &identity).unwrap());
    }
    let left = committed(&book, "d");
    assert!(left > 0.0 && left < 0.6 * last, "{left} {last}");
    let replayed = BudgetLedger::replay(&entries).unwrap();
    assert_eq!(committed(&replayed, "d"), left);
    assert_eq!(book.committed_by_study("none", STUDY), None);
}

/// Entries for jobs without a study keep their original fields, and therefore their hashes.
#[test]
fn a_job_without_a_study_is_written_as_before() {
    let identity = identity();
    let (mut book, _) = book(&identity, 8.0);
    let entry = book.reserve("d", "a", &cost(20.0, 2), AT, &identity).unwrap().unwrap();
    let fields = entry.body.as_object().unwrap();
    assert!(fields.len() == 4 && !fields.contains_key("study"), "{fields:?}");
    let read = BudgetEntry::from_body(&entry.body).unwrap();
    assert!(matches!(read, BudgetEntry::Granted { study: None, .. }));
    let of_study = book.reserve_for("d", ("b", Some(STUDY), None), &cost(20.0, 2), AT, &identity);
    assert_eq!(of_study.unwrap().unwrap().body["study"], STUDY);
}

#[test]
fn a_joint_account_knows_what_a_study_took_of_both() {
    let identity = identity();
    for (from, into) in [("d", "e"), ("e", "d")] {
        let (mut book, mut entries) = book(&identity, 4.0);
        entries.push(book.register("e", renyi_limit(4.0), AT, &identity).unwrap());
        entries.extend(spend(&mut book, ("d", "one"), &identity));
        entries.extend(spend(&mut book, ("e", "two"), &identity));
        let before = ["d", "e"].map(|dataset| committed(&book, dataset));
        entries.push(book.merge_accounts(from, into, AT, &identity).unwrap());
        let joint = committed(&book, "d");
        assert!(before.iter().all(|before| joint > *before), "{joint} {before:?}");
        assert_eq!(committed(&BudgetLedger::replay(&entries).unwrap(), "e"), joint);
    }
}

#[test]
fn what_a_study_took_in_a_copy_counts_here() {
    let identity = identity();
    let (mut here, mut entries) = book(&identity, 8.0);
    entries.extend(spend(&mut here, ("d", "one"), &identity));
    let (mut there, mut others) = (BudgetLedger::replay(&entries).unwrap(), entries.clone());
    for job in ["two", "three"] {
        others.extend(spend(&mut there, ("d", job), &identity));
        entries.extend(here.absorb(&entries, &others, AT, &identity).unwrap());
        let (here, there) = (committed(&here, "d"), committed(&there, "d"));
        assert!((here / there - 1.0).abs() < 1e-9, "{here} {there}");
    }
    // The spending is not attributed to another study.
    assert_eq!(here.committed_by_study("d", "88cd"), Some(0.0));
    assert_eq!(committed(&BudgetLedger::replay(&entries).unwrap(), "d"), committed(&here, "d"));
    // Lost entries may have been about this study.
    here.write_off(&Head::default(), AT, &identity).unwrap();
    assert!(committed(&here, "d") > 7.99, "{}", committed(&here, "d"));
}
