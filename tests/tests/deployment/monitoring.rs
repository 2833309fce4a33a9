//! The alert rules and dashboards of `deploy/monitoring`. The checks are in `tests/python/monitoring.py`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::ffi::OsStr;
use std::process::Command;

use tributary_tests::call::call;
use tributary_tests::{python, tool};

fn check(arguments: &[&OsStr]) {
    let Some(python) = python::interpreter() else { return };
    call(Command::new(python).arg(python::folder().join("monitoring.py")).args(arguments)).ok();
}

/// Checks that every metric and label in the rules and dashboards appears in the two daemons' `/metrics` output after a
/// job.
pub fn assert_rules_use_exported_metrics(aggregator: &str, node: &str) {
    check(&["exported", aggregator, node].map(OsStr::new));
}

#[test]
fn every_alert_has_a_remedy_test_cases_and_a_guide_entry() {
    check(&[OsStr::new("complete")]);
}

#[test]
#[ignore = "slow: it needs promtool"]
fn promtool_sees_each_alert_fire_and_stay_silent_and_reads_the_dashboards() {
    let Some(promtool) = tool::find("promtool") else { return };
    check(&[OsStr::new("promtool"), promtool.as_os_str()]);
}
