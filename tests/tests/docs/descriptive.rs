//! Runs, on local files, the commands of the guide to survival curves and "Table 1" (a paper's table of baseline
//! characteristics).

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;

use super::guide::{chapter, page, run_script, script};

#[test]
fn guide_commands_produce_survival_curves_table_1_and_weighted_estimates() {
    let dir = tempfile::tempdir().unwrap();
    let output = run_script(&script(&page("analyse/survival-and-table1.md")), dir.path());
    for (title, expected) in [
        ("Survival curves", &["EXPECTED PRECISION", "arm=treated", "on 1 df, p < 0.001"][..]),
        ("Table 1", &["age, mean (SD)", "died, n (%)", "SMD (95 % CI)"]),
        ("Weights", &["weighted by weight", "Surv(days, died) ~ 1", "people"]),
    ] {
        let output = chapter(&output, title);
        assert!(expected.iter().all(|text| output.contains(text)), "{title}: {output}");
    }
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(read("survival.svg").contains(">Number at risk<"));
    assert!(read("table1.md").contains("| n |  | 20,000 |"), "{}", read("table1.md"));
}
