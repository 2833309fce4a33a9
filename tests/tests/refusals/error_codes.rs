//! A script can tell the errors of a real federation apart by their codes, over the network and on a daemon's machine.

use std::fs;
use std::process::Command;

use serde_json::Value;
use tributary_launcher::Person;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Federation, Job};

/// Runs a daemon's command through `tributary`, which writes events. It must exit with 1, and end with this code.
#[track_caller]
fn expect_code(own: Command, expected: &str) {
    let is_node = own.get_program() == binaries::path(Program::AgencyNode);
    let mut command = Command::new(binaries::path(Program::Tributary));
    command.arg(if is_node { "node" } else { "aggregator" }).args(own.get_args());
    let outcome = call(command.env("TRIBUTARY_EVENTS", "json"));
    let event: Value = serde_json::from_str(outcome.stderr.lines().last().unwrap()).unwrap();
    assert_eq!((event["code"].as_str(), outcome.code), (Some(expected), Some(1)), "{event}");
}

#[test]
fn errors_on_which_a_caller_acts_have_their_own_codes() {
    let mut federation = Federation::start(&["a", "b", "c"]);
    let root = federation.root().to_owned();
    let ada = Person::join(federation.aggregator.launched(), "researcher", "ada", &root).unwrap();
    let (aggregator, node) = (&federation.aggregator, &federation.nodes[0]);
    let write = |name: &str, job: Job| {
        fs::write(root.join(name), job.to_toml()).unwrap();
        root.join(name).to_str().unwrap().to_owned()
    };
    let job = aggregator.submit(&federation.job(1));
    aggregator.wait_until_done(&job);
    federation.wait_for_delivery(&job);
    // The agency `absent` never enrols, so this job waits.
    let waiting = aggregator.submit(&Job::new(["a", "b", "absent"], 1));
    let costly = write("costly.toml", Job { epsilon: "8.0".into(), ..federation.job(1) });
    let out = root.join("model");
    let out = out.to_str().unwrap();

    for (words, code) in [
        (&["query", "SELECT COUNT(*) FROM absent"][..], "unknown_dataset"),
        (&["job", "new", "absent", "--target", "y"], "unknown_dataset"),
        (&["job", "status", "absent"], "unknown_job"),
        (&["model", "export", "toy@9", "--out", out], "unknown_model"),
        (&["access", "status", "0123456789ab"], "not_found"),
        (&["job", "submit", &costly, "--timeout", "60s"], "budget_exceeded"),
    ] {
        expect_code(ada.command(words), code);
        expect_code(aggregator.command(words), code);
    }
    let (recall, cancel) =
        (["model", "recall", "toy@1", "--reason", "a test"], ["job", "cancel", &waiting]);
    for forbidden in [&recall[..], &cancel] {
        expect_code(ada.command(forbidden), "not_authorised");
        aggregator.call(forbidden).ok();
    }
    let export = ["model", "export", "toy@1", "--out", out];
    expect_code(ada.command(&export), "not_authorised");
    expect_code(aggregator.command(&export), "model_recalled");
    expect_code(ada.command(&["job", "status", &waiting, "--wait"]), "job_cancelled");
    assert_eq!(aggregator.status(&waiting)["error_code"], "job_cancelled");
    expect_code(node.command(&["model", "export", "toy@9", "--out", out]), "unknown_model");
    expect_code(node.command(&["dataset", "check", "absent"]), "unknown_dataset");

    federation.aggregator.kill();
    expect_code(ada.command(&["job", "list"]), "aggregator_unreachable");
}

#[test]
fn a_request_under_an_ended_or_unrelated_study_or_project_is_refused() {
    let federation = Federation::start(&["a", "b", "c"]);
    let aggregator = &federation.aggregator;
    aggregator.wait_for_catalogue(&federation.agencies());
    let send = |command: [&str; 2], own_keys: &str| {
        let file = federation.root().join("request.toml");
        let terms = "title = 'Toys'\npurpose = 'Find out.'\nepsilon = 1.0\nuntil = '2999-01-01'";
        fs::write(&file, format!("{terms}\n{own_keys}")).unwrap();
        aggregator.call(&[command[0], command[1], file.to_str().unwrap()]).last_line()
    };
    let study = send(["study", "request"], "dataset = 'toy'");
    aggregator.call(&["study", "close", &study]).ok();
    send(["project", "create"], "name = 'toys'\nmembers = ['researcher/ada']\ndatasets = ['toy']");
    aggregator.call(&["project", "close", "toys"]).ok();
    send(["project", "create"], "name = 'cars'\nmembers = ['researcher/ada']\ndatasets = ['car']");

    for (scope, cause) in [
        (["--study", &study], "has ended"),
        (["--project", "toys"], "has ended"),
        (["--project", "cars"], "project cars covers only car, and not toy"),
    ] {
        for request in
            [&["query", "SELECT COUNT(*) FROM toy"][..], &["job", "new", "toy", "--target", "y"]]
        {
            let words = [request, &scope].concat();
            aggregator.call(&words).refused(&[cause]);
            expect_code(aggregator.command(&words), "refused");
        }
    }
}
