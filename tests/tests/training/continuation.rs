//! Tests that a new job can continue from an ended job's last certified model, and that this can be verified.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;

use tributary_model_files::description::KEY_FROM_JOB;
use tributary_model_files::export::{read_model, write_model};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Federation, Job, Outcome};

use crate::identity::helpers::{call_with_identity, person};

fn submit(federation: &Federation, job: &Job, from: &str) -> Outcome {
    let file = federation.root().join("next.toml");
    fs::write(&file, job.to_toml()).unwrap();
    federation.aggregator.call(&["job", "submit", file.to_str().unwrap(), "--from-job", from])
}

fn verify(run: &Path) -> Outcome {
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(run))
}

fn verify_release(release: &Path, evidence: &[&Path]) -> Outcome {
    let mut verify = Command::new(binaries::path(Program::Simulate));
    verify.arg("verify").arg(release);
    for run in evidence {
        verify.arg("--evidence").arg(run);
    }
    call(&mut verify)
}

#[test]
fn new_job_continues_from_the_model_of_a_cancelled_job() {
    let federation = Federation::start(&["north", "east", "south"]);
    let aggregator = &federation.aggregator;
    let old = aggregator.submit(&federation.job(400));
    aggregator.wait_for_round(&old, 4);
    let job = federation.job(2);
    submit(&federation, &job, &old).refused(&[&old, "is training", "job cancel"]);
    submit(&federation, &job, "toy-0").refused(&["no job toy-0", "job list"]);
    let premature_export = federation.root().join("early.safetensors");
    let premature_export = ["model", "export", &old, "--out", premature_export.to_str().unwrap()];
    aggregator.call(&premature_export).refused(&[&old, "is training", "job cancel"]);
    aggregator.call(&["job", "cancel", &old]).ok();
    let wider = Job { hidden: "[5]".into(), ..job.clone() };
    submit(&federation, &wider, &old).refused(&["model must be as in job toy"]);

    let next = submit(&federation, &job, &old).last_line();
    assert_eq!(aggregator.wait_until_done(&next)["from_job"], old.as_str());
    let (old_evidence, next_evidence) = (federation.evidence(&old), federation.evidence(&next));
    assert!(old_evidence.state.completed >= 4);
    assert_eq!(next_evidence.first.parameters, old_evidence.state.parameters);
    assert_eq!(next_evidence.first.normalisation, old_evidence.state.normalisation);
    assert_eq!(next_evidence.state.normalisation, old_evidence.state.normalisation);
    let operations: Vec<_> = next_evidence.rounds.iter().map(|r| r.operation.as_str()).collect();
    assert_eq!(
        operations,
        ["statistics", "training", "training"],
        "the statistics round gives the new job's row account"
    );
    let run = federation.export(&next);
    let model = run.join("model.safetensors");
    aggregator.call(&["model", "export", &next, "--out", model.to_str().unwrap()]).ok();
    let stdout = verify(&run).ok();
    assert!(
        stdout.contains(&format!("certified model of job {}", old_evidence.job.hash())),
        "{stdout}"
    );
    let card = fs::read_to_string(run.join("model-card.md")).unwrap();
    assert!(
        card.contains(&format!("continued from the model of job `{}`", old_evidence.job.hash()))
    );
    let mut file = read_model(&model, &next_evidence.job.plan().layout).unwrap();
    file.metadata.remove(KEY_FROM_JOB).unwrap();
    write_model(&model, &next_evidence.job.plan().layout, &file.parameters, &file.metadata)
        .unwrap();
    verify(&run).refused(&["NOT VERIFIED", KEY_FROM_JOB]);

    // Verifying the model's whole lineage takes the evidence of the two jobs together.
    let release = federation.root().join("release");
    let out = release.to_str().unwrap();
    aggregator.call(&["model", "release", &next, "--out", out]).ok();
    let (newer, older) = (federation.export(&next), federation.export(&old));
    let stdout = verify_release(&release, &[&newer]).ok();
    assert!(stdout.contains("none given for job toy"), "{stdout}");
    let stdout = verify_release(&release, &[&newer, &older]).ok();
    assert!(stdout.contains("the lineage of job toy recomputed"), "{stdout}");
    assert!(!stdout.contains("none given"), "{stdout}");

    // The finished second job can be continued too, from another machine, but only by those who may have its model.
    let ada = person(aggregator, federation.root(), "operator", "ada");
    let eve = person(aggregator, federation.root(), "researcher", "eve");
    let file = federation.root().join("next.toml");
    let args = ["job", "submit", file.to_str().unwrap(), "--from-job"];
    call_with_identity(&ada, &[&args[..], &["toy-0"]].concat()).refused(&["no job toy-0"]);
    fs::write(&file, job.to_toml()).unwrap();
    call_with_identity(&eve, &[&args[..], &[next.as_str()]].concat()).refused(&["go only to"]);
    let last = call_with_identity(&ada, &[&args[..], &[next.as_str()]].concat()).last_line();
    assert_eq!(aggregator.wait_until_done(&last)["from_job"], next.as_str());
    assert_eq!(federation.evidence(&last).first.parameters, next_evidence.state.parameters);
    let run = federation.export(&last);
    verify(&run).ok();

    // Verification fails if the predecessor's state or manifest in the evidence is replaced.
    let state = run.join("start/state.bin");
    let certified = fs::read(&state).unwrap();
    let mut changed = certified.clone();
    changed[certified.len() / 2] ^= 1;
    fs::write(&state, changed).unwrap();
    verify(&run).refused(&["NOT VERIFIED", "the job to continue from"]);
    fs::write(&state, certified).unwrap();
    verify(&run).ok();
    fs::copy(run.join("manifest.json"), run.join("start/manifest.json")).unwrap();
    verify(&run).refused(&["NOT VERIFIED", "manifest does not belong to job"]);
}
