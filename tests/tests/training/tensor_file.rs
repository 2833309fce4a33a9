//! A custom network's tensors travel through real daemons: from the submission to the nodes, the release and later stages.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::process::Command;

use serde_json::json;
use tributary_federation::trainers::trainer_is_built;
use tributary_model_files::provenance::sha256;
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Federation, Outcome, SHORT_TIMEOUT};

const FILE: &str = "own.safetensors";
const BODY: [f32; 10] = [0.5, -0.5, 0.25, 0.0, 0.0, 0.1, 0.2, 0.3, 0.4, 0.5];
const HEAD: [f32; 2] = [0.75, -0.125];

/// Writes `job.toml` and its tensor file, for a linear head on a body that is frozen or trained.
fn write_job(federation: &Federation, head: &[f32], is_frozen: bool) {
    write_job_with_body(federation, &BODY, head, is_frozen);
}

fn write_job_with_body(federation: &Federation, body: &[f32], head: &[f32], is_frozen: bool) {
    let header = json!({
        "body": { "dtype": "F32", "shape": [2, 5], "data_offsets": [0, 40] },
        "head": { "dtype": "F32", "shape": [1, 2], "data_offsets": [40, 48] },
    })
    .to_string();
    let mut bytes = [&(header.len() as u64).to_le_bytes()[..], header.as_bytes()].concat();
    bytes.extend(body.iter().chain(head).flat_map(|value| value.to_le_bytes()));
    let file =
        format!("{{ name = '{FILE}', bytes = {}, sha256 = '{}' }}", bytes.len(), sha256(&bytes));
    let (body, rule) = ("name = 'body', shape = [2, 5]", "initial = { uniform = 0.5 }");
    let head = format!("{{ name = 'head', shape = [1, 2], {rule} }}");
    let (trained, tensors) = if is_frozen {
        (
            "'head'",
            format!("[{head}]\nbase = {{ name = 'own', file = {file}, frozen = [{{ {body} }}] }}"),
        )
    } else {
        ("'body', 'head'", format!("[{{ {body}, {rule} }}, {head}]"))
    };
    let model = format!(
        "family = 'graph'\ninputs = [{{ shape = [1, 5] }}]\n\
         steps = [{{ op = 'linear', x = 0, weight = 'body' }}, {{ op = 'linear', x = 1, weight = 'head' }}]\n\
         tensor_file = {{ file = {file}, trained = [{trained}] }}\ntensors = {tensors}"
    );
    let job = federation.job(2).to_toml().replace("family = \"mlp\"\nhidden = [4]", &model);
    fs::write(federation.root().join("job.toml"), job).unwrap();
    fs::write(federation.root().join(FILE), bytes).unwrap();
}

/// Runs a command of the aggregator in the federation's folder.
fn run(federation: &Federation, line: &str) -> Outcome {
    let words: Vec<&str> = line.split(' ').collect();
    call(federation.aggregator.command(&words).current_dir(federation.root()))
}

fn enrolled() -> Federation {
    let federation = Federation::enrolled(&["north", "east", "south"]);
    for node in &federation.nodes {
        node.edit("policy.toml", |text| text.replace("\"trees\"]", "\"trees\", \"graph\"]"));
    }
    federation
}

#[test]
fn tensors_reach_the_nodes_the_release_and_later_stages() {
    if !trainer_is_built() {
        return;
    }
    let mut federation = enrolled();
    write_job(&federation, &HEAD, true);
    let first = run(&federation, "job submit job.toml --origin public").last_line();
    let sent = fs::read(federation.root().join(FILE)).unwrap();
    fs::remove_file(federation.root().join(FILE)).unwrap();
    federation.serve_nodes();
    federation
        .aggregator
        .wait_until(&first, "the manifest", SHORT_TIMEOUT, |status| status["hash"].is_string());
    federation.aggregator.kill();
    federation.aggregator.serve();
    federation.aggregator.wait_until_done(&first);
    let evidence = federation.evidence(&first);
    assert_eq!(evidence.first.parameters, HEAD);
    assert!(!evidence.job.text().contains(federation.root().to_str().unwrap()));
    federation.wait_for_delivery(&first);
    federation.nodes[0].call(&["model", "predict", &first, "--dataset", "toy", "--out", "-"]).ok();

    run(&federation, &format!("job archive {first} --out archive")).ok();
    run(&federation, &format!("job unarchive {first}")).ok();
    run(&federation, &format!("model release {first} --out release")).ok();
    let release = federation.root().join("release");
    assert_eq!(fs::read(release.join("tensors.safetensors")).unwrap(), sent);
    let card = fs::read_to_string(release.join("model-card.md")).unwrap();
    expect_words("the card", &card, &["origin is public", "epsilon excludes"]);
    let mut verify = Command::new(path(Program::Simulate));
    verify.args(["tributary", "model", "verify"]).arg(&release);
    call(verify.arg("--evidence").arg(federation.export(&first))).ok();

    let continued =
        run(&federation, &format!("job submit job.toml --from-job {first}")).last_line();
    let as_stage = format!("job submit job.toml --origin {first}");
    write_job(&federation, &HEAD, false);
    run(&federation, &as_stage).refused(&["\"head\", which is not a tensor of the job"]);
    write_job(&federation, evidence.state.released_parameters(), false);
    for job in [continued, run(&federation, &as_stage).last_line()] {
        federation.aggregator.wait_until_done(&job);
        let later = federation.evidence(&job);
        assert!(later.first.parameters.ends_with(evidence.state.released_parameters()));
        assert_eq!(later.job.earlier_stages()[0].job_hash, evidence.job.hash().to_string());
    }
}

#[test]
#[ignore = "slow: trains several stages"]
fn a_checkpoint_of_an_archived_model_is_a_stage_under_any_origin() {
    if !trainer_is_built() {
        return;
    }
    let mut federation = enrolled();
    write_job(&federation, &HEAD, false);
    let first = run(&federation, "job submit job.toml --origin public").last_line();
    federation.serve_nodes();
    federation.aggregator.wait_until_done(&first);
    let evidence = federation.evidence(&first);
    federation.wait_for_delivery(&first);
    run(&federation, &format!("job archive {first} --out archive")).ok();
    let unrelated = run(&federation, "job submit job.toml --origin public");
    assert!(!unrelated.stderr.contains("trained tensors"), "{}", unrelated.stderr);
    let unrelated = unrelated.last_line();

    let body = &evidence.state.released_parameters()[..BODY.len()];
    write_job_with_body(&federation, body, &HEAD, true);
    let second = run(&federation, "job submit job.toml --origin untrained");
    expect_words("the warning", &second.stderr, &["holds trained tensors of", "earlier stage"]);
    let second = second.last_line();
    for job in [&unrelated, &second] {
        federation.aggregator.wait_until_done(job);
    }
    let later = federation.evidence(&second).job;
    assert_eq!(later.earlier_stages()[0].job_hash, evidence.job.hash().to_string());
    assert!(later.spec().model.tensor_file().unwrap().describe().contains("origin is public"));

    let recalled = run(&federation, &format!("model recall {first} --reason withdrawn")).ok();
    assert_eq!(recalled.matches(" is recalled").count(), 2, "{recalled}");
    run(&federation, "job submit job.toml --origin public")
        .refused(&["trained tensors", "recalled"]);
}

#[test]
fn tensors_need_an_origin_an_intact_file_and_room_at_the_nodes() {
    if !trainer_is_built() {
        return;
    }
    let mut federation = enrolled();
    write_job(&federation, &HEAD, true);
    run(&federation, "job submit job.toml").refused(&["frozen tensors body", "--origin"]);
    write_job(&federation, &HEAD, false);
    fs::write(federation.root().join(FILE), "damaged").unwrap();
    run(&federation, "job submit job.toml --origin untrained").refused(&["tensor file is damaged"]);
    let unstated = run(&federation, "job submit job.toml");
    expect_words("the warning", &unstated.stderr, &["values of body, head are lost"]);
    let unstated = unstated.last_line();
    federation.serve_nodes();
    federation.aggregator.wait_until_done(&unstated);
    assert!(federation.evidence(&unstated).job.spec().model.tensor_file().is_none());

    write_job(&federation, &HEAD, false);
    // A node that has not closed the first job would ask for its approval too.
    federation.nodes[0].settled_budget("toy");
    federation.nodes[0].kill();
    federation.nodes[0].require_approval();
    federation.nodes[0].serve();
    let job = run(&federation, "job submit job.toml --origin untrained").last_line();
    let north = &mut federation.nodes[0];
    let page = north.call(&["requests", "show", &north.wait_for_request()]).ok();
    let page = page.split_whitespace().collect::<Vec<_>>().join(" ");
    expect_words("the request", &page, &["origin is untrained", "epsilon excludes"]);
    let fetched = fs::read_dir(north.dir().join("assets")).into_iter().flatten().count();
    assert_eq!(fetched, 0, "nothing is fetched before the approval");
    north.kill();
    north.edit("policy.toml", |text| format!("max_assets_mib = 0\n{text}"));
    north.serve();
    expect_words(
        "the refusal",
        &federation.aggregator.wait_until_failed(&job),
        &["max_assets_mib"],
    );
}
