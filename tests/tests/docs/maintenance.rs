//! Runs the commands of the guide "Maintenance during a job" on a job at real daemons.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::process::Command;

use serde_json::Value;
use tributary_launcher::table::table;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call_within, expect_words};
use tributary_tests::{Federation, JOB_TIMEOUT};

use super::guide::{blocks, page};

#[test]
fn a_job_goes_on_after_a_restart_and_a_refresh() {
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    let key = federation.nodes[0].require_approval();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(300));
    let guide = page("operations/maintenance.md")
        .replace("JOB", &job)
        .replace("steward.key", key.to_str().unwrap());
    let [show, hold, resume, approve, finish]: [&str; 5] =
        blocks(&guide, "sh").collect::<Vec<_>>().try_into().unwrap();
    let run = |federation: &Federation, commands: &str| {
        let mut bash = Command::new("bash");
        bash.args(["-ec", &format!("tributary() {{ \"$PROGRAM\" \"$@\"; }}\n{commands}")])
            .env("PROGRAM", binaries::path(Program::Tributary))
            .env("TRIBUTARY_AGGREGATOR_DIR", federation.aggregator.dir())
            .env("TRIBUTARY_NODE_DIR", federation.nodes[0].dir())
            .env_remove("TRIBUTARY_IDENTITY");
        call_within(&mut bash, JOB_TIMEOUT).ok()
    };
    let wait_for_pause = |federation: &Federation, code: &str| {
        let is_paused = |status: &Value| status["pause_reason"]["code"] == code;
        federation.aggregator.wait_until(&job, code, JOB_TIMEOUT, is_paused)
    };
    federation.nodes[0].wait_for_request();
    run(&federation, approve);
    federation.aggregator.wait_for_round(&job, 2);

    run(&federation, hold);
    let round = wait_for_pause(&federation, "held")["round"].as_u64().unwrap();
    expect_words("the status", &run(&federation, show), &["on hold", &format!("round {round} of")]);
    federation.node("north").terminate();
    federation.node("north").serve();
    run(&federation, resume);
    federation.aggregator.wait_for_round(&job, round + 1);

    let folder = federation.nodes[0].dir();
    fs::write(folder.join("toy.new"), table(9, 200)).unwrap();
    fs::rename(folder.join("toy.new"), folder.join("toy.csv")).unwrap();
    let is_deferred = |status: &Value| status["deferrals"][0]["agency"] == "north";
    let status = federation.aggregator.wait_until(&job, "deferred", JOB_TIMEOUT, is_deferred);
    run(&federation, approve);
    federation.aggregator.wait_for_round(&job, status["round"].as_u64().unwrap() + 2);

    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_failed(&job);
    expect_words("the plan", &run(&federation, finish), &["agencies: north, east, south\n"]);
}
