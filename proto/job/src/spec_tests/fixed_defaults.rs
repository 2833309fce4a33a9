//! Tests of the plans of jobs with an earlier edition of the defaults.

use tributary_secagg::Thresholds;

use crate::plan::tests::{JOB, plan};
use crate::spec::*;

fn without_thresholds(text: &str) -> String {
    let (before, _) = text.split_once("[secure_aggregation]").unwrap();
    before.to_owned()
}

fn job_with_agencies(agencies: usize) -> String {
    let names: Vec<String> = (0..agencies).map(|i| format!("\"a{i}\"")).collect();
    let text = without_thresholds(JOB);
    text.replace(r#"["a", "b", "c", "d", "e"]"#, &format!("[{}]", names.join(",")))
}

#[test]
fn thresholds_follow_from_the_number_of_agencies() {
    for (n, corrupt, u_min) in [
        (3, 1, 3),
        (4, 1, 3),
        (5, 1, 4),
        (6, 2, 5),
        (10, 2, 8),
        (128, 26, 103),
        (129, 26, 117),
        (400, 80, 360),
        (2000, 400, 1800),
    ] {
        let s = SecureAggregationSpec::for_agencies(usize::from(n));
        // As in the plan, at least one colluder is assumed.
        let share = s.corrupt_fraction.max(1.0 / f64::from(n));
        let t = Thresholds::solve(n, share, s.dropout_fraction, s.min_survivors).unwrap();
        assert_eq!((t.corrupt, t.u_min), (corrupt, u_min), "{n}");
    }
    assert_eq!(plan(&job_with_agencies(3)).thresholds.u_min, 3);
    let two = JobSpec::from_toml(&job_with_agencies(2)).unwrap_err().to_string();
    assert!(two.contains("the job lists 2:") && two.contains("add 1 more"), "{two}");
}
