//! Browser test of the pages of models: an operator promotes and recalls, and a steward sees the effect at the desk.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use serde_json::json;
use tributary_launcher::free_address;
use tributary_tests::binaries::{self, Program};
use tributary_tests::table::table;
use tributary_tests::{Federation, Job};

use super::walk;

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn an_operator_promotes_and_recalls_in_a_browser() {
    let Some(browser_driver) = walk::prepare() else { return };
    let portal = free_address().unwrap();
    let mut federation = Federation::configured(&["a", "b", "c"], |_, settings| {
        Some(format!("{settings}\n[portal]\nlisten = \"{portal}\"\n"))
    });
    for (node, seed) in federation.nodes.iter().zip(10..) {
        node.write_policy(&["stays"], 3);
        node.add_dataset("stays", &table(seed, 4000), &[]);
    }
    federation.serve_nodes();
    let train = |rounds| {
        let job = Job { name: "stays".into(), dataset: "stays".into(), ..federation.job(rounds) };
        let text = format!("{}\n[evaluation]\n", job.to_toml());
        let id = federation.aggregator.try_submit(&text).last_line();
        federation.aggregator.wait_until_done(&id);
        federation.wait_for_delivery(&id);
    };
    train(3);
    train(20);
    federation.aggregator.call(&["model", "promote", "stays@2"]).ok();
    train(10);
    let node = &federation.nodes[0];
    node.call(&["model", "compare", "stays@2"]).ok();
    node.call(&["model", "compare", "stays@1", "stays@2"]).ok();

    // The desk needs a steward.
    node.require_approval();
    let (_desk, link) = node.launched().open_desk().unwrap();
    let description = json!({
        "aggregator": [binaries::path(Program::Aggregator), federation.aggregator.dir()],
        "desk": link,
    });
    let failure = browser_driver.run("web/models.py", &description).err();
    assert!(failure.is_none(), "{}", failure.unwrap_or_default());
}
