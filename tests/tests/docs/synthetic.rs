//! Runs the commands of the guide to synthetic tables on local files.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;

use super::guide::{assert_shown_output, chapter, page, run_script, script};

#[test]
fn guide_writes_synthetic_tables_that_queries_and_jobs_can_use() {
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("analyse/synthetic.md"));
    let output = run_script(&script(&guide), dir.path());
    assert_shown_output(&guide, &output);
    for (title, expected) in [
        ("Rows from noisy counts", &["Noise in a count", "For every two columns", "ear, nose"][..]),
        ("Reuse the counts", &["5,000", "No privacy budget was spent"]),
        ("Person-level privacy", &["patient, ", "patients"]),
    ] {
        let output = chapter(&output, title);
        assert!(expected.iter().all(|text| output.contains(text)), "{title}: {output}");
    }
    assert!(output.contains("not for conclusions"), "{output}");
    let lines = |path: &str| fs::read_to_string(dir.path().join(path)).unwrap().lines().count();
    // Five agencies have about 4,000 synthetic rows each, of which a fifth is held out for the common test table.
    assert!((3600..4400).contains(&lines("results/data/test.csv")));
    assert!((3000..3400).contains(&lines("results/data/north/train.csv")));
    assert!(dir.path().join("results/model.safetensors").is_file());
    // The real mean ages are 64 in the heart ward and 39 in the others. Synthesising the columns independently would
    // give 47 in every ward.
    let table = fs::read_to_string(dir.path().join("mock/north/stays.csv")).unwrap();
    assert!(table.starts_with("day,ward,age,sex,days,cost,back\n"), "{:?}", table.lines().next());
    let heart = table.lines().filter_map(|line| line.split_once(",heart,")?.1.split(',').next());
    let ages: Vec<u32> =
        heart.filter(|age| !age.is_empty()).map(|age| age.parse().unwrap()).collect();
    let mean = f64::from(ages.iter().sum::<u32>()) / ages.len() as f64;
    assert!((58.0..68.0).contains(&mean), "{mean}");
}
