//! Tests what a simulation tells each site, and its account of the rows.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::means::{Random, succeed};

/// A finished simulation.
struct Run {
    said: String,
    summary: Value,
    report: String,
}

/// Runs the drafted job in `folder`.
fn run(folder: &Path, options: &str) -> Run {
    let said = succeed(folder, &format!("run job/scenario.toml {options}--out out"));
    let read = |name: &str| fs::read_to_string(folder.join("out").join(name)).unwrap();
    let summary = serde_json::from_str(&read("summary.json")).unwrap();
    Run { said, summary, report: read("report.html") }
}

/// A higher dose lowers the risk in every hospital, but hospitals with sicker patients give more.
#[test]
fn a_model_that_only_tells_sites_apart_is_reported_and_the_site_as_a_feature_repairs_it() {
    let (folder, mut random) = (tempfile::tempdir().unwrap(), Random(3));
    let row = |index: usize| {
        let (level, extra) = ((index % 3) as f64 - 1.0, random.normal());
        let is_positive = random.uniform() < 1.0 / (1.0 + (extra - 2.5 * level).exp());
        let hospital = ["north", "east", "south"][index % 3];
        format!("{hospital},{:.1},{}\n", 6.0 + 2.0 * level + extra, u8::from(is_positive))
    };
    let rows: String = (0..4500).map(row).collect();
    fs::write(folder.path().join("t.csv"), format!("hospital,dose,y\n{rows}")).unwrap();
    let train = |options: &str| {
        let new = "new t.csv --target y --site hospital --epsilon 4 --out job --replace";
        succeed(folder.path(), &format!("{new}{options}"));
        run(folder.path(), "")
    };
    let within = |run: &Run, model: &str| run.summary["sites"][model].as_f64().unwrap();

    let blind = train("");
    assert!(blind.summary["test_auc"].as_f64().unwrap() > 0.7, "{}", blind.said);
    assert!(within(&blind, "shared") < 0.5 && within(&blind, "alone") > 0.6, "{}", blind.said);
    assert!(blind.said.contains("--keep \"hospital\""), "{}", blind.said);
    assert_eq!(blind.said.matches(" % observed (").count(), 3, "{}", blind.said);
    assert!(blind.report.contains("Within the agencies it is no better than guessing."));
    let sites = blind.summary["sites"]["agencies"].as_array().unwrap();
    assert_eq!(sites.iter().map(|site| site["test_records"].as_u64().unwrap()).sum::<u64>(), 900);

    let repaired = train(" --keep hospital");
    assert!(within(&repaired, "shared") > 0.65, "{}", repaired.said);
    assert!(!repaired.said.contains("--keep"), "{}", repaired.said);
}

#[test]
fn a_limit_on_a_persons_rows_is_counted_and_spares_the_test_table() {
    let (folder, mut random) = (tempfile::tempdir().unwrap(), Random(4));
    let row = |index: usize| {
        let is_positive = random.uniform() < 0.1 + 0.02 * (index % 20) as f64;
        format!("p{},{:.2},{}\n", index / 20, random.normal(), u8::from(is_positive))
    };
    let rows: String = (0..200 * 20).map(row).collect();
    fs::write(folder.path().join("t.csv"), format!("patient,x,y\n{rows}p0,0.5,\n")).unwrap();
    succeed(folder.path(), "new t.csv --target y --person patient --epsilon 8 --out job");
    let path = folder.path().join("job/job.toml");
    let job = fs::read_to_string(&path).unwrap();
    fs::write(path, job.replace("[data]\n", "[data]\nmax_records_per_person = 5\n")).unwrap();

    let Run { said, summary, report } = run(folder.path(), "--no-comparisons ");
    // 160 persons train with 5 of their 20 rows, and 40 are tested on all of them.
    let line = summary["row_account"]["summary"].as_str().unwrap();
    for part in ["4,001 read, 1,600 used", "2,400 (patient limit", "1 (condition on y not met)"] {
        assert!(line.contains(part), "{line}");
    }
    assert!(said.contains(line) && report.contains("4,001 read, 1,600 used"), "{said}");
    let is_warning = |line: &str| line.starts_with("warning") && line.contains("2,400");
    assert!(said.lines().any(is_warning), "{said}");
}
