//! Runs the commands of the regression guide on local files.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;

use super::guide::{assert_shown_output, chapter, page, run_script, script};

#[test]
#[ignore = "slow: fits every family on 20,000 rows"]
fn guide_commands_fit_a_model_of_every_regression_family() {
    let dir = tempfile::tempdir().unwrap();
    let guide = page("analyse/regression.md") + &page("analyse/cohort.md");
    let output = run_script(&script(&guide), dir.path());
    assert_shown_output(&guide, &output);
    for (title, expected) in [
        ("Plan and save a fit", &["without noise", "| sex=male"][..]),
        ("Model families", &["age:sex=male", "rate ratio", "hazard ratio", "stage=1"]),
        (
            "Strata, delayed entry and proportional hazards",
            &["GLOBAL", "strata(stage) + strata(sex)", "Surv(age, "],
        ),
        ("Persons, weights and agencies", &["clustered by person", "agency=west"]),
        ("Derived variables", &["cut(age, c(-Inf, 60, 75, Inf))=(60,75]", "Derived from each row"]),
        ("Overlap weights", &["SMD without weights", "overlap population", "arm=treated"]),
        ("Splines, contrasts and joint tests", &["nonlinear(bmi)", "relative to bmi=25"]),
        ("Subgroups", &["Heterogeneity between the subgroups", "Subgroup stage=3"]),
        ("Fit without noise", &["\"records\": 20000", "\"covariance\""]),
    ] {
        let output = chapter(&output, title);
        assert!(expected.iter().all(|text| output.contains(text)), "{title}: {output}");
    }
    assert!(fs::read_to_string(dir.path().join("forest.svg")).unwrap().contains("sex=male"));
}
