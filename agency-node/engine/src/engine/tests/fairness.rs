//! Runs two complete fairness jobs: one whose model passes, and one that attributes the gap to an agency's data.

use std::collections::BTreeMap;

use tributary_job::fairness::Verdict;

use super::stopping::{Certified, charged, outcomes};
use crate::fixtures::Federation;
use crate::fixtures::groups::{Table, federation, job};

const ATTRIBUTION: &str = "attribution = true\n";

/// Runs a job until its certified sums end it, and ends it.
fn run(tables: [Table; 5]) -> (Federation, Certified) {
    let mut f = federation(&job(ATTRIBUTION), tables).accepted();
    let facts = f.agree(1);
    let mut certified = Certified::first(&f);
    certified.run_until(&mut f, &facts, |_| false);
    assert_eq!(f.reports, []);
    let end = certified.end(&f);
    f.give(0, end);
    assert_eq!(outcomes(&f), ["completed: it no longer improved"]);
    (f, certified)
}

/// Attempts that were charged of each kind of round that compares groups.
fn group_round_charges(f: &Federation) -> BTreeMap<&'static str, usize> {
    let kinds = charged(f, 0).into_iter().map(|(_, _, kind)| kind);
    let mut found = BTreeMap::<&'static str, usize>::new();
    for kind in kinds.filter(|kind| kind.compares_groups()) {
        *found.entry(kind.name()).or_default() += 1;
    }
    found
}

#[test]
fn passing_verdict_ends_the_job_and_frees_its_reservation() {
    let (f, Certified { state, .. }) = run([Table::Alike; 5]);
    let checked = f.job.fairness(&state).unwrap();
    assert_eq!(checked.verdict, Verdict::Pass, "{checked:?}");
    assert!(f.job.plan().is_settled(&state) && f.job.attribution(&state).is_none());
    assert_eq!(group_round_charges(&f), BTreeMap::from([("fairness", 1)]));
    let account = f.engines[0].ledger().status("d").unwrap();
    assert!((account.committed - account.spent).abs() < 1e-9, "{account:?}");
}

#[test]
fn failing_verdict_leads_to_attribution_by_agency() {
    let tables = [Table::Apart, Table::Apart, Table::Turned, Table::Apart, Table::Apart];
    let (f, Certified { state, .. }) = run(tables);
    let checked = f.job.fairness(&state).unwrap();
    assert_eq!(checked.verdict, Verdict::Fail, "{checked:?}");
    assert_eq!(state.completed, f.job.plan().rounds);
    let all = ["attribution", "direction", "fairness"].map(|kind| (kind, 1));
    assert_eq!(group_round_charges(&f), BTreeMap::from(all));
    let found = f.job.attribution(&state).unwrap();
    let changes: Vec<_> = found.agencies.iter().map(|a| (&*a.agency, a.change)).collect();
    let (last, change) = changes[4];
    assert!(last == "c" && change.is_some_and(|change| change.low > 0.0), "{changes:?}");
    assert!(changes[0].1.is_some_and(|change| change.value < 0.0), "{changes:?}");
}
