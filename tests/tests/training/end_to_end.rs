//! Five agencies train one model on synthetic records, with real daemons, mutual TLS and privacy noise.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::process::Command;

use tributary_model_files::export::read_with_description;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Federation, Node};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];
const ROUNDS: u32 = 12;

#[test]
fn five_agencies_train_one_model_and_everything_about_it_can_be_checked() {
    let mut federation = Federation::start(&AGENCIES);
    let job = federation.aggregator.submit(&federation.job(ROUNDS));
    let status = federation.aggregator.wait_until_done(&job);
    // The round count includes the statistics round.
    assert_eq!(status["round"], ROUNDS + 1);

    // The exported evidence verifies on its own, and no agency dropped out.
    let evidence = federation.evidence(&job);
    assert_eq!(evidence.rounds.len() as u32, ROUNDS + 1);
    assert_eq!(evidence.end()["complete"], true);
    let operations: Vec<_> = evidence.rounds.iter().map(|r| r.operation.as_str()).collect();
    assert_eq!(operations[0], "statistics");
    assert!(operations[1..].iter().all(|o| *o == "training"));
    for round in &evidence.rounds {
        assert_eq!(round.survivors, AGENCIES, "round {}", round.round);
        assert!(round.dropped.is_empty() && round.bytes_up > 0);
    }

    let export = federation.export(&job);
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(&export)).ok();

    // The exported model's parameters equal those recomputed from the rounds' sums.
    let out = federation.root().join("model.safetensors");
    let out_path = out.to_str().unwrap();
    federation.aggregator.call(&["model", "export", &job, "--out", out_path]).ok();
    let (description, parameters) = read_with_description(&out).unwrap();
    assert_eq!(description.job, Some(evidence.job.hash().to_string()));
    assert_eq!(description.data.features, evidence.job.spec().data.features);
    assert_eq!(description.data.label, evidence.job.spec().data.label);
    assert_eq!(parameters, evidence.state.parameters);
    let initial = evidence.job.initial_state();
    assert_ne!(parameters, initial.parameters, "nothing was learned");
    assert!(parameters.iter().all(|p| p.is_finite()));

    // Each agency was charged once per round, and all have spent the same.
    let planned = evidence.job.plan().epsilon().unwrap().unwrap().epsilon;
    let spent: BTreeSet<String> = federation.nodes.iter().map(|n| spent(n, planned)).collect();
    assert_eq!(spent.len(), 1, "identical agencies spent different budgets: {spent:?}");

    // All daemons shut down cleanly, whether a node stops before or after the aggregator.
    let [first, rest @ ..] = federation.nodes.as_mut_slice() else { panic!("no nodes") };
    assert_eq!(first.terminate(), Some(0), "{}", first.agency());
    assert_eq!(federation.aggregator.terminate(), Some(0), "the aggregator");
    for node in rest {
        assert_eq!(node.terminate(), Some(0), "{}", node.agency());
    }
}

/// Verifies a node's budget ledger and returns the spent epsilon as text. `planned` is the epsilon of the job's plan.
fn spent(node: &Node, planned: f64) -> String {
    let budget = node.settled_budget("toy");
    let charges: Vec<_> =
        node.charges().into_iter().map(|(_, round, attempt)| (round, attempt)).collect();
    let expected: Vec<(u64, u64)> = (0..=u64::from(ROUNDS)).map(|round| (round, 0)).collect();
    assert_eq!(charges, expected, "{}: expected one charge per round", node.agency());
    let kinds: Vec<_> = node.ledger_entries().into_iter().map(|e| e.kind).collect();
    assert_eq!(kinds.first().map(String::as_str), Some("budget-registered"));
    assert_eq!(
        kinds.get(1).map(String::as_str),
        Some("budget-granted"),
        "budget must be reserved before the first charge"
    );
    assert_eq!(
        kinds.last().map(String::as_str),
        Some("budget-closed"),
        "the unused reservation must be freed"
    );
    let spent = budget["spent"].as_f64().unwrap();
    let limit = budget["limit"].as_f64().unwrap();
    assert!(spent > 0.0 && spent <= limit, "{budget}");
    // The spent epsilon may be well below the planned one, which also covers retry attempts that were not needed.
    assert!(spent > planned / 3.0, "{budget} for a plan of {planned}");
    budget["spent"].to_string()
}
