//! Tests statistical analyses with real daemons. Every round is charged to the privacy budget, the result agrees with
//! that of a simulation on local files, and `verify` recomputes the result. Results without noise and per-agency
//! regression terms must be allowed by each agency's policy. The checks of [`rehearsal`] share this federation.

#![allow(clippy::unwrap_used)]

use std::process::Command;

use serde_json::Value;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::federation::RECORDS;
use tributary_tests::table::table;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

use super::at_agencies::{CARD, job_of};
use super::rehearsal;

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];
const FORMULA: &str = "x1 ~ kind";

/// Publishes a dataset card and allows queries.
fn prepare(node: &Node) {
    let file = node.dir().join("card.toml");
    std::fs::write(&file, CARD.replace("min = -2, max = 2", "min = -8, max = 8")).unwrap();
    node.call(&["dataset", "card", "--name", "toy", "--set", file.to_str().unwrap()]).ok();
    node.edit("policy.toml", |policy| {
        let is_replaced =
            |line: &&str| ["operations = ", "modes = "].iter().any(|key| line.starts_with(key));
        let other_lines: Vec<&str> = policy.lines().filter(|line| !is_replaced(line)).collect();
        format!(
            "operations = [\"query\"]\nmodes = [\"record\", \"person\", \"none\"]\n{}\n",
            other_lines.join("\n")
        )
    });
}

fn estimates_and_errors(result: &str) -> Vec<(f64, f64)> {
    let result: Value = serde_json::from_str(result).unwrap();
    let estimate_and_error =
        |term: &Value| (term["estimate"].as_f64().unwrap(), term["std_error"].as_f64().unwrap());
    result["terms"].as_array().unwrap().iter().map(estimate_and_error).collect()
}

/// Checks that nodes compute derived variables and overlap weights as a simulation on local files does.
fn derived_variables_and_overlap_weights_run_at_the_nodes(federation: &Federation) {
    let (data, fit) = (federation.root().join("local"), federation.root().join("propensity.json"));
    let local = |arguments: &[&str]| {
        let mut command = Command::new(binaries::path(Program::Simulate));
        call(command.args(arguments).args(["--epsilon", "none", "--json", "--data"]).arg(&data))
            .ok()
    };
    let treated = "--derive=treated = x1 > 0 | kind == 'red'";
    std::fs::write(
        &fit,
        local(&[
            "regress",
            "treated ~ I(kind %in% 'blue') + I(abs(x1))",
            "toy",
            treated,
            "--family=logistic",
        ]),
    )
    .unwrap();
    let table = ["table1", "toy", "--columns=x1", "--overlap", fit.to_str().unwrap()];
    let exact: Value = serde_json::from_str(&local(&table)).unwrap();
    let real =
        federation.aggregator.call(&[&table[..], &["--epsilon", "none", "--json"]].concat()).ok();
    expect_words("table1", &real, &["overlap population", "treated = x1 > 0"]);
    let real: Value = serde_json::from_str(&real).unwrap();
    for sizes in ["groups", "groups_unweighted"] {
        let size = |result: &Value| result[sizes][0]["n"].as_f64().unwrap();
        assert!((size(&real) - size(&exact)).abs() < 1e-3, "{real} against {exact}");
    }
    let query = ["query", "SELECT COUNT(*) FROM toy WHERE treated", treated, "--plan"];
    expect_words(
        "query",
        &federation.aggregator.call(&query).ok(),
        &["computes \"treated\" from each row"],
    );
}

#[test]
fn a_regression_is_charged_verified_and_agrees_with_local_files() {
    let mut federation = Federation::enrolled(&AGENCIES);
    federation.nodes.iter().for_each(prepare);
    rehearsal::register(&federation);
    federation.serve_nodes();
    let regress = |extra_arguments: &[&str]| {
        federation.aggregator.call(&[&["regress", FORMULA, "toy"][..], extra_arguments].concat())
    };
    let wait_for_all_agencies = |epsilon: &str| {
        eventually("every agency is available for queries", SHORT_TIMEOUT, || {
            let plan = regress(&["--plan", "--epsilon", epsilon]);
            // The command prints "without" for each agency that it has to leave out.
            if plan.code == Some(0) && !plan.stderr.contains("without") {
                Ok(())
            } else {
                Err(plan.stderr)
            }
        });
    };
    wait_for_all_agencies("2");

    // No budget is spent on a formula that does not match the dataset cards, or on an analysis that the agencies'
    // policies do not allow.
    federation
        .aggregator
        .call(&["regress", "x1 ~ kinds", "toy"])
        .refused(&["no column kinds", "kind"]);
    regress(&["--epsilon", "none"]).refused(&["exact_analyses"]);
    regress(&["--agency-effects"]).refused(&["agency_effects"]);
    assert!(federation.nodes.iter().all(|node| node.charges().is_empty()));

    // The nodes' noise has no seed and may withhold estimates, so only the results without noise are compared below.
    let first = regress(&["--epsilon", "2", "--format", "json"]);
    let job = job_of(&first.stderr);
    let result = first.ok();
    let epsilon = serde_json::from_str::<Value>(&result).unwrap()["epsilon"].as_f64().unwrap();
    assert!((1.95..=2.0).contains(&epsilon), "{epsilon}");

    let simulate = || Command::new(binaries::path(Program::Simulate));
    let verified = call(simulate().args(["verify", "--run"]).arg(federation.export(&job))).ok();
    expect_words("verify", &verified, &["kind=green", "All checks passed."]);
    for node in &federation.nodes {
        // Wait until the node has learned of the job's end.
        node.settled_budget("toy");
        let rounds = node.charges().len();
        assert!(
            rounds > 1 && verified.contains(&format!("{rounds} of {rounds} certified")),
            "{rounds}: {verified}"
        );
    }

    // The stored result may be outdated, so only a request that names its job gets it.
    regress(&["--epsilon", "2"]).refused(&[&format!("--job {job}"), "--again"]);
    assert_eq!(regress(&["--epsilon", "2", "--format", "json", "--job", &job]).ok(), result);
    assert_eq!(
        federation.aggregator.call(&["regress", "--job", &job, "--format", "json"]).ok(),
        result
    );

    let data = federation.root().join("local");
    for (seed, agency) in (0..).zip(AGENCIES) {
        std::fs::create_dir_all(data.join(agency)).unwrap();
        std::fs::write(data.join(agency).join("toy.csv"), table(seed, RECORDS)).unwrap();
    }
    // For local files, categories are ordered alphabetically and not as in the dataset card, so name the reference
    // level to get the same model.
    let local = [
        "regress",
        "x1 ~ C(kind, ref='red')",
        "toy",
        "--epsilon",
        "none",
        "--format",
        "json",
        "--data",
    ];
    let exact = estimates_and_errors(&call(simulate().args(local).arg(&data)).ok());
    for node in &federation.nodes {
        node.edit("policy.toml", |policy| format!("exact_analyses = true\n{policy}"));
    }
    wait_for_all_agencies("none");
    let real = estimates_and_errors(&regress(&["--epsilon", "none", "--format", "json"]).ok());
    assert_eq!(real.len(), 3);
    // The two results list their last two terms in opposite order, because the dataset card lists green before blue.
    for (found, expected) in real.iter().zip([exact[0], exact[2], exact[1]]) {
        assert!(
            (found.0 - expected.0).abs().max((found.1 - expected.1).abs()) < 1e-6,
            "{real:?} against {exact:?}"
        );
    }

    derived_variables_and_overlap_weights_run_at_the_nodes(&federation);
    rehearsal::local_files_with_the_cards_give_the_same_plans(&federation);
    if tributary_tests::tries_all_cases() {
        rehearsal::a_script_for_synthetic_tables_runs_unchanged(&federation);
    }
}
