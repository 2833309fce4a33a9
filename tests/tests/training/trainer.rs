//! Tests that a libtorch model finishes training at real nodes although a node's trainer process is repeatedly killed.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fmt::Write;
use std::process::Command;

use tributary_federation::trainers::trainer_is_built;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

const AGENCIES: [&str; 3] = ["north", "east", "south"];
const PIXELS: usize = 36;

/// Generates noisy images with a bright upper or lower half.
fn images(seed: usize) -> String {
    let columns: Vec<String> = (0..PIXELS).map(|i| format!("p{i}")).collect();
    let mut out = format!("{},y\n", columns.join(","));
    for i in 0..200 {
        let upper = i % 2;
        for pixel in 0..PIXELS {
            // The constants are arbitrary. They give deterministic noise between 0 and 1.
            let noise = ((seed * 7919 + i * PIXELS + pixel) as f64 * 0.618).fract();
            let bright = usize::from(pixel < PIXELS / 2) == upper;
            write!(out, "{:.2},", if bright { 0.5 + noise / 2.0 } else { noise / 2.0 }).unwrap();
        }
        writeln!(out, "{upper}").unwrap();
    }
    out
}

/// A custom network, which needs the separate libtorch trainer program.
const NETWORK: &str = r#"[model]
family = "graph"
inputs = [{ shape = [1, 36] }]
steps = [
  { op = "reshape", x = 0, to = [1, 1, 6, 6] },
  { op = "conv", x = 1, weight = "seen.weight", bias = "seen.bias" },
  { op = "map", x = 2, f = "relu" },
  { op = "pool", x = 3, f = "max", size = [2, 2] },
  { op = "reshape", x = 4, to = [1, 8] },
  { op = "linear", x = 5, weight = "head.weight", bias = "head.bias" },
]
tensors = [
  { name = "seen.weight", shape = [2, 1, 3, 3], initial = { uniform = 0.33 } },
  { name = "seen.bias", shape = [2], initial = { uniform = 0.33 } },
  { name = "head.weight", shape = [1, 8], initial = { uniform = 0.35 } },
  { name = "head.bias", shape = [1], initial = { uniform = 0.35 } },
]
"#;

/// Returns the test job with the pixel columns of `images` as its features, and `NETWORK` as its model.
fn job(federation: &Federation, rounds: u32) -> String {
    let text =
        federation.job(rounds).to_toml().replace("dataset = \"toy\"", "dataset = \"pictures\"");
    let (before, rest) = text.split_once("[[data.features]]").unwrap();
    let (_, after) = rest.split_once("[training]").unwrap();
    format!(
        "{before}[[data.features]]\nkind = \"block\"\nprefix = \"p\"\ncount = {PIXELS}\nmin = 0.0\nmax = 1.0\n\n\
         {NETWORK}\n[training]{after}"
    )
}

/// Returns the PID of a node's trainer process, if one is running.
fn trainer_pid(node: &mut Node) -> Option<u32> {
    let node = node.process().id();
    let children = std::fs::read_dir(format!("/proc/{node}/task")).unwrap().flatten();
    let children =
        children.filter_map(|task| std::fs::read_to_string(task.path().join("children")).ok());
    children.collect::<String>().split_whitespace().next()?.parse().ok()
}

#[test]
fn killed_trainer_only_delays_the_node() {
    if !trainer_is_built() {
        return;
    }
    let mut federation = Federation::enrolled(&AGENCIES);
    for (seed, node) in federation.nodes.iter().enumerate() {
        node.write_policy(&["toy", "pictures"], 3);
        node.edit("policy.toml", |t| t.replace("\"trees\"]", "\"trees\", \"graph\"]"));
        node.add_dataset("pictures", &images(seed), &[]);
    }
    federation.serve_nodes();
    let job = federation.aggregator.try_submit(&job(&federation, 30)).last_line();
    let mut killed = 0;
    for round in [2, 6, 10] {
        federation.aggregator.wait_for_round(&job, round);
        let id = trainer_pid(federation.node("east"))
            .expect("a trainer process must run during the job");
        killed += usize::from(
            Command::new("kill").args(["-9", &id.to_string()]).status().unwrap().success(),
        );
    }
    assert_eq!(killed, 3);
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    assert!(
        evidence.rounds.iter().all(|round| round.survivors == AGENCIES),
        "{:?}",
        evidence.rounds
    );
    let status = federation.node("east").call(&["status"]).ok();
    assert!(status.contains("the separate trainer runs on the CPU"), "{status}");
    // The trainer process exits when the job ends.
    eventually("the trainer has exited", SHORT_TIMEOUT, || {
        trainer_pid(federation.node("east")).map_or(Ok(()), Err)
    });
}
