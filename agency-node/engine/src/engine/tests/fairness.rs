//! Runs two complete fairness jobs. One model passes the fairness gate; the other fails, and the gap between groups is
//! attributed to an agency's data.

use std::collections::BTreeMap;

use tributary_job::fairness::Verdict;

use super::stopping::{CertifiedProgress, charged_attempts, job_outcomes};
use crate::fixtures::Federation;
use crate::fixtures::groups::{Table, federation, job};

const ATTRIBUTION: &str = "attribution = true\n";

/// Runs a job until no round remains, and then sends the `JobEnd` frame to agency 0.
fn run(tables: [Table; 5]) -> (Federation, CertifiedProgress) {
    let mut f = federation(&job(ATTRIBUTION), tables).accepted();
    let facts = f.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&f);
    certified.run_until(&mut f, &facts, |_| false);
    assert_eq!(f.reports, []);
    let end = certified.job_end_frame(&f);
    f.deliver_frame(0, end);
    // The text after `completed:` is the fixed text of `job_end_frame`, and is unrelated to fairness.
    assert_eq!(job_outcomes(&f), ["completed: it no longer improved"]);
    (f, certified)
}

/// Counts the charged attempts of the fairness, direction and attribution rounds, by kind. A direction round sums the
/// gradient and curvature that attribution needs.
fn group_round_charges(f: &Federation) -> BTreeMap<&'static str, usize> {
    let kinds = charged_attempts(f, 0).into_iter().map(|(_, _, kind)| kind);
    let mut counts = BTreeMap::<&'static str, usize>::new();
    for kind in kinds.filter(|kind| kind.compares_groups()) {
        *counts.entry(kind.name()).or_default() += 1;
    }
    counts
}

#[test]
fn passing_verdict_ends_the_job_and_frees_its_reservation() {
    let (f, CertifiedProgress { state, .. }) = run([Table::Independent; 5]);
    let fairness_report = f.job.fairness(&state).unwrap();
    assert_eq!(fairness_report.verdict, Verdict::Pass, "{fairness_report:?}");
    assert!(
        f.job.plan().is_ended_by_fairness_verdict(&state) && f.job.attribution(&state).is_none()
    );
    assert_eq!(group_round_charges(&f), BTreeMap::from([("fairness", 1)]));
    let budget_status = f.engines[0].ledger().status("d").unwrap();
    assert!((budget_status.committed - budget_status.spent).abs() < 1e-9, "{budget_status:?}");
}

#[test]
fn failing_verdict_leads_to_attribution_by_agency() {
    let tables = [
        Table::Correlated,
        Table::Correlated,
        Table::Inverted,
        Table::Correlated,
        Table::Correlated,
    ];
    let (f, CertifiedProgress { state, .. }) = run(tables);
    let fairness_report = f.job.fairness(&state).unwrap();
    assert_eq!(fairness_report.verdict, Verdict::Fail, "{fairness_report:?}");
    assert_eq!(state.completed, f.job.plan().rounds);
    let expected_charges = ["attribution", "direction", "fairness"].map(|kind| (kind, 1));
    assert_eq!(group_round_charges(&f), BTreeMap::from(expected_charges));
    let attribution = f.job.attribution(&state).unwrap();
    // `change` estimates how the gap between groups would change without an agency's records, and the agencies are
    // sorted by ascending `change`. Agency `c` has the table with inverted labels, so the gap would grow without the
    // records of `c`.
    let changes: Vec<_> = attribution.agencies.iter().map(|a| (&*a.agency, a.change)).collect();
    let (last_agency, change) = changes[4];
    assert!(last_agency == "c" && change.is_some_and(|change| change.low > 0.0), "{changes:?}");
    assert!(changes[0].1.is_some_and(|change| change.value < 0.0), "{changes:?}");
}
