//! Runs the guide "The second year" at three real nodes, with the checks of `tests/guides/second_year.sh` between its steps.

#![allow(clippy::unwrap_used)]

use std::fs;

use super::guide::{page, run_page, script};

/// Headings of the guide, each with the check that runs before it.
const CHECKS: [(&str, &str); 2] =
    [("## Train version 2", "check_spent_period"), ("## A patient withdraws", "check_version_2")];

#[test]
#[ignore = "slow: trains two versions at real nodes"]
fn a_spent_federation_trains_and_compares_version_2() {
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("train/second-year.md"));
    let steps = script(guide.split_once("## Compare the versions").unwrap().0);
    let by_agency = steps.matches("tributary node ").count();
    assert_eq!((by_agency, steps.matches("tributary ").count() - by_agency), (2, 2));

    let checks =
        fs::read_to_string(tributary_tests::root().join("tests/guides/second_year.sh")).unwrap();
    let mut guide = guide.replace(
        "source ../examples/guides/second-year-files.sh",
        &(checks + &page("../examples/guides/second-year-files.sh")),
    );
    for (heading, check) in CHECKS {
        assert!(guide.contains(heading), "{heading}");
        guide = guide.replace(heading, &format!("```sh\n{check}\n```\n{heading}"));
    }
    run_page(&format!("{guide}```sh\ncheck_withdrawal\nkill $(jobs -p)\nwait\n```\n"), dir.path());
}
