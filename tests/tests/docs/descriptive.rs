//! Runs, on local files, the commands of the guide to survival curves and "Table 1" (a paper's table of baseline
//! characteristics).

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;

use super::guide::{assert_shown_output, chapter, page, run_script, script};

#[test]
fn guide_commands_produce_survival_curves_table_1_and_weighted_estimates() {
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("analyse/survival-and-table1.md"));
    let output = run_script(&script(&guide), dir.path());
    assert_shown_output(&guide, &output);
    for (title, expected) in [
        ("Survival curves", &["EXPECTED PRECISION", "arm=treated", "on 1 df, p < 0.001"][..]),
        ("Table 1", &["age, mean (SD)", "stage, n (%)", "SMD (95 % CI)"]),
        ("Rates", &["rate per 1,000 person-years", "arm=treated"]),
        ("Medians", &["bmi, median (Q1 to Q3)", "Q3 (95 % CI)"]),
        ("Weights and persons", &["weighted by weight", "Surv(days, died) ~ 1"]),
    ] {
        let output = chapter(&output, title);
        assert!(expected.iter().all(|text| output.contains(text)), "{title}: {output}");
    }
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(read("survival.svg").contains(">Number at risk<"));
    assert!(read("table1.md").contains("| n |  | 20,000 |"), "{}", read("table1.md"));
}
