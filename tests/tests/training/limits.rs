//! Tests that `job new` drafts jobs within the agencies' published policy limits, that a job over those limits is
//! rejected at submission, and that the researcher is notified of study approvals and finished jobs. A study is an
//! approved data access request with its own epsilon limit.

#![allow(clippy::unwrap_used)]

use std::fs;

use tributary_tests::{Federation, SHORT_TIMEOUT, eventually};

use super::first_job::{CARD, TARGET, publish};
use crate::identity::helpers::{call_with_identity, person};

const POLICY: &str = r#"
datasets = ["toy"]
modes = ["record"]
model_families = ["mlp", "trees"]
operations = ["statistics", "training", "evaluation"]
max_epsilon_per_job = 1.5
max_epsilon_per_year = 20.0
max_delta = 1e-7
min_survivors = 3
min_colluders = 1
max_rounds = 6
roster = "first-use"
approval = { required = false }
"#;

const STUDY: &str =
    "title = 'Toys'\npurpose = 'Find out.'\ndataset = 'toy'\nepsilon = 1.0\nuntil = '2999-01-01'\n";

#[test]
fn drafted_job_fits_published_limits_and_all_violations_are_listed() {
    let federation = Federation::start(&["north", "east", "south"]);
    let ada = person(&federation.aggregator, federation.root(), "researcher", "ada");
    let run = |line: &str| call_with_identity(&ada, &line.split(' ').collect::<Vec<_>>());
    let with_file = |command: &str, text: &str| {
        let file = federation.root().join("input.toml");
        fs::write(&file, text).unwrap();
        call_with_identity(&ada, &command.split(' ').chain(file.to_str()).collect::<Vec<_>>())
    };
    let wait_for = |line: &str, check: &dyn Fn(&str) -> bool| {
        eventually(line, SHORT_TIMEOUT, || {
            let stdout = run(line).stdout;
            if check(&stdout) { Ok(()) } else { Err(stdout) }
        });
    };
    let set_policy = |first_lines: &str| {
        for node in &federation.nodes {
            fs::write(node.dir().join("policy.toml"), format!("{first_lines}{POLICY}")).unwrap();
        }
    };
    set_policy("publish_limits = true\npublish_budget = true\n");
    let card = federation.root().join("card.toml");
    federation.nodes.iter().for_each(|node| publish(node, &card, &format!("{CARD}{TARGET}")));
    // Wait until all three agencies have published their dataset cards and remaining budgets. `share` is the fraction
    // of a privacy budget that remains.
    wait_for("catalogue search --json", &|json| {
        ["\"signature\": \"", "\"share\": 1.0"].iter().all(|part| json.matches(part).count() == 3)
    });
    assert!(run("catalogue show north/toy").ok().contains("6 rounds"));

    let study = with_file("study request", STUDY).last_line();
    wait_for("notifications list --json", &|json| json.matches("study-approved").count() == 3);
    let draft = run(&format!("job new toy --target y --study {study}")).ok();
    // Raise the draft's epsilon and delta above the policy's limits. Epsilon 2 also exceeds the study's limit of 1.
    let over_limits = draft.replace("epsilon = 0.9", "epsilon = 2.0").replace("1e-7", "1e-6");
    with_file("job submit --rounds 9", &over_limits).refused(&[
        "max_rounds",
        "max_delta",
        "max_epsilon_per_job",
        "allows epsilon 1,",
    ]);
    call_with_identity(&ada, &["query", "SELECT COUNT(*) FROM toy"])
        .refused(&["would refuse: operation query is not allowed"]);
    assert_eq!(run("job list --json").ok().trim(), "[]");

    let job = with_file("job submit", &draft).last_line();
    federation.aggregator.wait_until_done(&job);
    wait_for("notifications list", &|text| text.contains(&format!("{job} is done")));
    wait_for("catalogue search --json", &|json| json.matches("\"share\": 0.").count() == 3);
    // The study's remaining budget fits only a job with a smaller epsilon.
    with_file("job submit", &draft).refused(&["its earlier jobs plus this job cost"]);
    let second = run(&format!("job new toy --target y --study {study}")).ok();
    federation.aggregator.wait_until_done(&with_file("job submit", &second).last_line());

    // Without `publish_limits`, the limits disappear from the catalogue.
    set_policy("");
    wait_for("catalogue search --json", &|json| json.matches("\"limits\": null").count() == 3);
}
