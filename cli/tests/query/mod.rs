//! Command-line tests of `tributary query`: answers with and without noise, `--plan`, and error messages.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

mod files;

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Runs a query and returns its exit code, standard output and standard error.
fn query(data: &Path, arguments: &[&str]) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.arg("query").arg("--data").arg(data).args(arguments).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
}

/// Writes tables for ten agencies, each with 100 flights from JFK and 100 from EWR. `agency3` also has the only flight
/// from ISP.
fn tables() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for agency in 0..10 {
        let agency_dir = folder.path().join(format!("agency{agency}"));
        std::fs::create_dir(&agency_dir).unwrap();
        let mut text = "Origin,delay\n".to_owned();
        for flight in 0..200 {
            let origin = ["JFK", "EWR"][flight % 2];
            writeln!(text, "{origin},{}", flight % 21).unwrap();
        }
        if agency == 3 {
            text += "ISP,400\n";
        }
        std::fs::write(agency_dir.join("flights.csv"), text).unwrap();
    }
    folder
}

const BY_ORIGIN: &str = "SELECT origin, COUNT(*) AS n, AVG(delay) AS late FROM flights GROUP BY origin ORDER BY n DESC, origin";

#[test]
fn without_noise_the_answer_is_exact() {
    let folder = tables();
    let arguments = ["--noise", "0", "--format", "csv", BY_ORIGIN];
    let (code, csv, stderr) = query(folder.path(), &arguments);
    assert_eq!(code, 0, "{stderr}");
    let lines: Vec<&str> = csv.lines().collect();
    assert_eq!(lines[0], "origin,n,late");
    assert_eq!((&lines[1][..8], &lines[2][..8], lines[3]), ("EWR,1000", "JFK,1000", "ISP,1,400"));
    assert!(stderr.contains("nothing is protected"), "{stderr}");
    let (_, table, _) = query(folder.path(), &["--noise", "0", "SELECT COUNT(*) FROM FLIGHTS"]);
    assert!(table.contains("2,001") && table.contains("10 agencies, 2,001 rows."), "{table}");
}

#[test]
fn noisy_answer_merges_small_groups_and_is_reproducible_by_seed() {
    let folder = tables();
    let query_with_seed = |seed: &str| {
        let (code, json, stderr) =
            query(folder.path(), &["--seed", seed, "--format", "json", BY_ORIGIN]);
        assert_eq!(code, 0, "{stderr}");
        json
    };
    let json = query_with_seed("7");
    assert_eq!(json, query_with_seed("7"));
    assert_ne!(json, query_with_seed("8"));
    let rows: Vec<Value> = serde_json::from_str(&json).unwrap();
    assert!(!json.contains("ISP") && rows.len() == 3, "{json}");
    assert_eq!(rows[2]["origin"], "(other)");
    for row in &rows[..2] {
        let number = |name: &str| row[name].as_f64().unwrap();
        // The count is within five noise standard deviations (31.6, and 2.8 % more for the row account), and its 95 %
        // interval is 2 x 1.96 x 32.5 = 127 wide.
        assert!((number("n") - 1000.0).abs() < 158.0, "{json}");
        assert!((number("n_high") - number("n_low") - 127.4).abs() < 3.0, "{json}");
        assert!(number("late_low") < number("late") && number("late") < number("late_high"));
    }
    let (_, table, _) = query(folder.path(), &[BY_ORIGIN]);
    assert!(
        table.contains("95 % interval") && table.contains("0.36 % of a reference budget"),
        "{table}"
    );
}

#[test]
fn plan_shows_released_sums_cost_and_precision() {
    let folder = tables();
    let (code, plan, stderr) = query(folder.path(), &["--plan", BY_ORIGIN]);
    assert_eq!(code, 0, "{stderr}");
    for part in [
        "grouped by Origin",
        "the number of rows",
        "0.36 % of a reference budget",
        "± 64",
        "100,000 rows",
    ] {
        assert!(plan.contains(part), "{part}: {plan}");
    }
    // Halving the noise multiplier from its default of 20 quadruples the query's cost as a share of the reference
    // budget, from 0.36 % to 1.44 %.
    let (code, plan, _) =
        query(folder.path(), &["--plan", "--noise", "10", "SELECT COUNT(*) FROM flights"]);
    assert!(code == 0 && plan.contains("1.44 %") && plan.contains("± 23"), "{plan}");
}

#[test]
fn errors_name_the_agency_the_problem_and_the_remedy() {
    let folder = tables();
    let other = folder.path().join("agency4/flights.csv");
    std::fs::write(&other, "origin,late\nJFK,1\n").unwrap();
    let assert_fails = |arguments: &[&str], parts: &[&str]| {
        let (code, _, stderr) = query(folder.path(), arguments);
        assert_eq!(code, 1, "{stderr}");
        parts.iter().for_each(|part| assert!(stderr.contains(part), "{part}: {stderr}"));
    };
    assert_fails(&[BY_ORIGIN], &["agency4", "no column \"delay\""]);
    assert_fails(
        &["SELECT MAX(delay) FROM flights"],
        &["line 1, column 8: MAX would reveal a single record"],
    );
    assert_fails(
        &["SELECT COUNT(*) FROM flight"],
        &["no agency has a table flight; did you mean flights?"],
    );
    assert_fails(&["--noise", "0.01", "SELECT COUNT(*) FROM flights"], &["--noise must be 0, or"]);
    assert_fails(&["--plan", "--noise", "0", "SELECT COUNT(*) FROM flights"], &["--plan"]);
    std::fs::write(folder.path().join("agency5/flights.jsonl"), "{}\n").unwrap();
    assert_fails(&["SELECT COUNT(*) FROM flights"], &["agency5 has flights.csv and flights.jsonl"]);
    let two_agencies = tempfile::tempdir().unwrap();
    for agency in ["a", "b"] {
        std::fs::create_dir(two_agencies.path().join(agency)).unwrap();
        std::fs::write(two_agencies.path().join(agency).join("t.csv"), "x\n1\n").unwrap();
    }
    let (code, _, stderr) = query(two_agencies.path(), &["SELECT COUNT(*) FROM t"]);
    assert!(code == 1 && stderr.contains("fewer than three"), "{stderr}");
    assert_eq!(query(two_agencies.path(), &["--noise", "0", "SELECT COUNT(*) FROM t"]).0, 0);
}
