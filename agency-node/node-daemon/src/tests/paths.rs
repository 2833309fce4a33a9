//! Tests that the only code path from records to the network passes through a privacy budget charge. The gate is the
//! daemon's last check, which blocks any upload whose charge is not yet durable.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use tributary_job::Operation;
use tributary_secagg::messages::UploadTurn;
use tributary_secagg::{NodeSet, ServerMessage};
use tributary_wire::session::{FromNode, Secagg, ToNode};

use super::disk::SharedDisk;
use crate::engine::{Output, StateChange};
use crate::fixtures::wire::{charges, masked_vector_ids};
use crate::fixtures::{Federation, JOB, job_without_noise, now, persisted_ledger_entries};
use crate::session::process_outputs;
use crate::state::gate::Gate;

/// Returns the source code files of the engine, the daemon and the commands, without tests and fixtures.
fn sources() -> Vec<(PathBuf, String)> {
    let node = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders =
        Vec::from(["src", "../engine/src", "../node/src"].map(|folder| node.join(folder)));
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            if path.is_dir() && name != "tests" && name != "fixtures" {
                folders.push(path);
            } else if path.is_file() && name != "tests.rs" && name != "fixtures.rs" {
                let text = fs::read_to_string(&path).unwrap();
                let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned();
                found.push((path, code));
            }
        }
    }
    found
}

/// Returns the files that contain a text, with the number of occurrences.
fn occurrences(text: &str) -> Vec<(String, usize)> {
    let count = |(path, code): (PathBuf, String)| {
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        Some((name, code.matches(text).count())).filter(|(_, count)| *count > 0)
    };
    let mut found: Vec<_> = sources().into_iter().filter_map(count).collect();
    found.sort();
    found
}

fn once_in(file: &str) -> Vec<(String, usize)> {
    vec![(file.to_owned(), 1)]
}

#[test]
fn records_reach_the_wire_in_one_place_and_only_after_a_charge() {
    // Only one place turns records into a vector, and only one sends it. The privacy audit's entry point returns
    // vectors of synthetic records, and the node never calls it.
    let vector_producers = [("audit.rs".to_owned(), 1), ("round.rs".to_owned(), 1)];
    assert_eq!(occurrences("contribution::compute_lanes("), vector_producers);
    // Only simulations without secure aggregation compute unmasked vectors, and the node never calls that module.
    assert_eq!(occurrences("contribution::compute_vector("), once_in("unmasked.rs"));
    assert_eq!(occurrences("unmasked::"), []);
    assert_eq!(occurrences("contribution::query_vector("), vector_producers);
    assert_eq!(occurrences("contribution::analysis_vector("), vector_producers);
    assert_eq!(occurrences("audit::analysis_vector"), []);
    assert_eq!(occurrences("audit::vector"), []);
    assert_eq!(occurrences("audit::answer"), []);
    assert_eq!(occurrences(".provide_vector("), once_in("round.rs"));
    assert_eq!(occurrences(".release_upload("), once_in("round.rs"));
    assert_eq!(occurrences("NodeOutput::Upload("), once_in("round.rs"));
    let round = sources().into_iter().find(|(path, _)| path.ends_with("job/round.rs")).unwrap().1;
    let charge = round.find("ledger.charge(").unwrap();
    let persist = charge + round[charge..].find("Persist(StateChange::Ledger(entry))").unwrap();
    let release = round.find(".release_upload(").unwrap();
    assert!(
        charge < persist && persist < release,
        "the charge must be made and then persisted before the upload is released"
    );
    // Only the daemon's output processing sends uploads, and only after the gate's check.
    let upload_sites: Vec<_> = occurrences("Output::Upload { job, upload } =>");
    assert_eq!(upload_sites, once_in("outputs.rs"));
    assert_eq!(occurrences("gate.check(&upload)"), once_in("outputs.rs"));
}

#[test]
fn every_upload_comes_after_a_durable_charge_of_its_attempt() {
    for job in [JOB.to_owned(), job_without_noise()] {
        let mut federation = Federation::new(&job).accepted();
        let facts = federation.agree_keys(1);
        // Observe the engine's outputs in the order in which it emits them.
        let observations = std::sync::Arc::new(std::sync::Mutex::new((Gate::default(), 0)));
        let shared_observations = observations.clone();
        federation.driver = Some(Box::new(move |engine, frame| {
            let (gate, upload_count) = &mut *shared_observations.lock().unwrap();
            let mut sent = Vec::new();
            for output in engine.handle(&now(), frame) {
                match output {
                    Output::Persist(change) => gate.mark_durable(&change),
                    Output::Upload { job, upload } => {
                        gate.check(&upload).unwrap();
                        assert!(
                            Gate::default().check(&upload).is_err(),
                            "a gate that has seen no charge must block the upload"
                        );
                        *upload_count += 1;
                        sent.extend(upload.map(|message| {
                            FromNode::Secagg(Secagg { job, frame: message.encode().into() })
                        }));
                    }
                    Output::Send(frame) => sent.push(frame),
                    Output::Audit(_) | Output::Note(_) | Output::SkippedGradients(_) => {}
                }
            }
            sent
        }));
        federation.attempt(0, &facts, NodeSet::full(5));
        assert_eq!(observations.lock().unwrap().1, 1);
    }
}

#[test]
fn repeated_upload_is_identical_and_charged_once() {
    let mut federation = Federation::new(JOB).accepted();
    let facts = federation.agree_keys(1);
    let observations = std::sync::Arc::new(std::sync::Mutex::new((Vec::new(), Vec::new())));
    let shared_observations = observations.clone();
    federation.driver = Some(Box::new(move |engine, frame| {
        let (changes, uploads) = &mut *shared_observations.lock().unwrap();
        let mut sent = Vec::new();
        let mut outputs: VecDeque<_> = engine.handle(&now(), frame).into();
        while let Some(output) = outputs.pop_front() {
            match output {
                Output::Persist(change) => changes.push(change),
                Output::Upload { job, upload } => {
                    let messages: Vec<_> = upload.clone().map(|m| m.encode()).collect();
                    uploads.push(messages.clone());
                    outputs.extend(engine.confirm_upload(&now(), job));
                    if uploads.len() < 3 {
                        // Simulate an aggregator that lost the upload and requests it again from the first chunk.
                        let turn = UploadTurn { context: upload.context(), first_chunk: 0 };
                        let frame = ServerMessage::from(turn).encode().into();
                        outputs
                            .extend(engine.handle(&now(), ToNode::Secagg(Secagg { job, frame })));
                    }
                    sent.extend(
                        messages
                            .into_iter()
                            .map(|message| FromNode::Secagg(Secagg { job, frame: message.into() })),
                    );
                }
                Output::Send(frame) => sent.push(frame),
                Output::Audit(_) | Output::Note(_) | Output::SkippedGradients(_) => {}
            }
        }
        // Remove duplicate frames, because the test aggregator accepts each vector only once.
        let mut known = BTreeSet::new();
        sent.retain(|frame| known.insert(format!("{frame:?}")));
        sent
    }));
    federation.attempt(0, &facts, NodeSet::full(5));
    let (changes, uploads) = &*observations.lock().unwrap();
    assert_eq!(uploads.len(), 3);
    assert!(
        uploads[0] == uploads[1] && uploads[0] == uploads[2],
        "uploads for the same context differ"
    );
    let ledger = persisted_ledger_entries(changes);
    let kinds: Vec<_> = ledger.iter().map(|entry| entry.kind.as_str()).collect();
    assert_eq!(kinds, ["budget-charged", "budget-sent"]);
    let charge = &charges(&ledger)[0];
    assert_eq!(charge.kind, Operation::Statistics);
    let view = federation.view(0);
    assert_eq!(charge.params, view.params_hash.to_string());
}

#[test]
fn gate_blocks_an_upload_whose_charge_was_not_persisted() {
    let mut federation = Federation::new(JOB).accepted();
    let facts = federation.agree_keys(1);
    let (disk, blocked_count) =
        (SharedDisk::default(), std::sync::Arc::new(std::sync::Mutex::new(0)));
    let (shared_blocked_count, limits) = (blocked_count.clone(), federation.limits);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    federation.driver = Some(Box::new(move |engine, frame| {
        let mut outputs = engine.handle(&now(), frame);
        let is_charge = |o: &Output| matches!(o, Output::Persist(StateChange::Ledger(entry)) if entry.kind == "budget-charged");
        outputs.retain(|output| !is_charge(output));
        let (to_server, mut outgoing) = tokio::sync::mpsc::channel(4096);
        let (_stop_sender, mut stop) = tokio::sync::watch::channel(crate::stop::Stop::No);
        let mut gate = Gate::default();
        let output_sinks = (&mut gate, &to_server, &mut stop);
        let time = now();
        let processing = process_outputs(engine, (outputs, &time), &disk, output_sinks);
        if let Err(error) = runtime.block_on(processing) {
            assert!(error.to_string().contains("not in the budget ledger"), "{error}");
            *shared_blocked_count.lock().unwrap() += 1;
        }
        let mut sent = Vec::new();
        while let Ok(frame) = outgoing.try_recv() {
            let frame = FromNode::try_from(frame).unwrap();
            assert!(masked_vector_ids(&frame, &limits).is_none(), "a vector passed the gate");
            sent.push(frame);
        }
        sent
    }));
    federation.attempt(0, &facts, NodeSet::full(5));
    assert_eq!(*blocked_count.lock().unwrap(), 1);
}
