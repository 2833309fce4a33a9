//! Tests that a job whose context would cut most answers is held before its training is paid for.

#![allow(clippy::unwrap_used)]

use tributary_federation::trainers::trainer_is_built;
use tributary_tests::SHORT_TIMEOUT;
use tributary_tests::call::expect_words;

use super::evaluate::{federation, submit, tributary};

#[test]
fn a_job_that_cuts_its_answers_pays_only_for_the_count_until_it_is_resumed() {
    if !trainer_is_built() {
        return;
    }
    let federation = federation(false, &"So it is. ".repeat(5));
    let (root, aggregator, node) =
        (federation.root(), &federation.aggregator, &federation.nodes[0]);
    // The prompts are cut too, so the account attributes only half of each row to its answer.
    let submit_until_held = || {
        let options = "--base base --context 48 --epsilon 2 --set training.rounds=2 --set privacy.sampling_rate=0.1";
        let job = submit(root, options).last_line();
        aggregator.wait_until(&job, "held", SHORT_TIMEOUT, |status| {
            status["summary"]["waits"][0]["cause"] == "cut-answers"
        });
        job
    };
    let cancelled = submit_until_held();
    let status = tributary(root, &format!("job status {cancelled}")).ok();
    expect_words("the status", &status, &["48 tokens", "--context", "job resume"]);
    let held = node.budget("notes");
    tributary(root, &format!("job cancel {cancelled}")).ok();
    assert_eq!(node.settled_budget("notes")["spent"], held["spent"]);
    assert_eq!(Vec::from_iter(node.charges().into_iter().map(|(_, round, _)| round)), [0]);

    let resumed = submit_until_held();
    tributary(root, &format!("job resume {resumed}")).ok();
    let warnings = aggregator.wait_until_done(&resumed)["row_warnings"].to_string();
    expect_words("the result", &warnings, &["% of the answers were cut"]);
}
