//! Tests that the only code path from records to the network passes through a budget charge.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use tributary_job::Operation;
use tributary_secagg::messages::UploadTurn;
use tributary_secagg::{NodeSet, ServerMessage};
use tributary_wire::session::{FromNode, Secagg, ToNode};

use super::disk::SharedDisk;
use crate::engine::{Output, StateChange};
use crate::fixtures::wire::{charges, masked};
use crate::fixtures::{Federation, JOB, book_of, job_without_noise, now};
use crate::session::process_outputs;
use crate::state::gate::Gate;

/// The sources of the engine and of the daemon without tests and fixtures.
fn sources() -> Vec<(PathBuf, String)> {
    let node = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = vec![node.join("src"), node.join("../engine/src")];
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

fn once(file: &str) -> Vec<(String, usize)> {
    vec![(file.to_owned(), 1)]
}

#[test]
fn records_reach_the_wire_in_one_place_and_only_after_a_charge() {
    // Only one place turns records into a vector, and only one sends it. The privacy audit's entry point returns
    // vectors of synthetic records, and the node never calls it.
    let vector_producers = [("audit.rs".to_owned(), 1), ("round.rs".to_owned(), 1)];
    assert_eq!(occurrences("contribution::compute_lanes("), vector_producers);
    // Simulations without secure aggregation add the numbers themselves, and nothing of the node calls that.
    assert_eq!(occurrences("contribution::compute_vector("), once("unmasked.rs"));
    assert_eq!(occurrences("unmasked::"), []);
    assert_eq!(occurrences("contribution::query_vector("), vector_producers);
    assert_eq!(occurrences("contribution::analysis_vector("), vector_producers);
    assert_eq!(occurrences("audit::analysis_vector"), []);
    assert_eq!(occurrences("audit::vector"), []);
    assert_eq!(occurrences("audit::answer"), []);
    assert_eq!(occurrences(".provide_vector("), once("round.rs"));
    assert_eq!(occurrences(".release_upload("), once("round.rs"));
    assert_eq!(occurrences("NodeOutput::Upload("), once("round.rs"));
    let round = sources().into_iter().find(|(path, _)| path.ends_with("job/round.rs")).unwrap().1;
    let charge = round.find("ledger.charge(").unwrap();
    let persist = charge + round[charge..].find("Persist(StateChange::Ledger(entry))").unwrap();
    let release = round.find(".release_upload(").unwrap();
    assert!(charge < persist && persist < release, "charge, persist, release: in this order");
    // Only the driver carries uploads out, behind the gate.
    let carried: Vec<_> = occurrences("Output::Upload { job, upload } =>");
    assert_eq!(carried, once("outputs.rs"));
    assert_eq!(occurrences("gate.check(&upload)"), once("outputs.rs"));
}

#[test]
fn every_upload_comes_after_a_durable_charge_of_its_attempt() {
    for job in [JOB.to_owned(), job_without_noise()] {
        let mut federation = Federation::new(&job).accepted();
        let facts = federation.agree(1);
        // Watch the effects themselves, in the order in which they come.
        let seen = std::sync::Arc::new(std::sync::Mutex::new((Gate::default(), 0)));
        let watched = seen.clone();
        federation.driver = Some(Box::new(move |engine, frame| {
            let (gate, uploads) = &mut *watched.lock().unwrap();
            let mut sent = Vec::new();
            for output in engine.handle(&now(), frame) {
                match output {
                    Output::Persist(record) => gate.mark_durable(&record),
                    Output::Upload { job, upload } => {
                        gate.check(&upload).unwrap();
                        assert!(Gate::default().check(&upload).is_err(), "a gate without memory");
                        *uploads += 1;
                        sent.extend(upload.map(|message| {
                            FromNode::Secagg(Secagg { job, frame: message.encode().into() })
                        }));
                    }
                    Output::Send(frame) => sent.push(frame),
                    Output::Audit(_) | Output::Note(_) => {}
                }
            }
            sent
        }));
        federation.attempt(0, &facts, NodeSet::full(5));
        assert_eq!(seen.lock().unwrap().1, 1);
    }
}

#[test]
fn repeated_upload_is_identical_and_charged_once() {
    let mut federation = Federation::new(JOB).accepted();
    let facts = federation.agree(1);
    let seen = std::sync::Arc::new(std::sync::Mutex::new((Vec::new(), Vec::new())));
    let watched = seen.clone();
    federation.driver = Some(Box::new(move |engine, frame| {
        let (records, uploads) = &mut *watched.lock().unwrap();
        let mut sent = Vec::new();
        let mut outputs: VecDeque<_> = engine.handle(&now(), frame).into();
        while let Some(output) = outputs.pop_front() {
            match output {
                Output::Persist(record) => records.push(record),
                Output::Upload { job, upload } => {
                    let messages: Vec<_> = upload.clone().map(|m| m.encode()).collect();
                    uploads.push(messages.clone());
                    outputs.extend(engine.confirm_upload(&now(), job));
                    if uploads.len() < 3 {
                        // The aggregator lost what it had and asks once more from the beginning.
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
                Output::Audit(_) | Output::Note(_) => {}
            }
        }
        // The aggregator of this test takes a vector once.
        let mut known = BTreeSet::new();
        sent.retain(|frame| known.insert(format!("{frame:?}")));
        sent
    }));
    federation.attempt(0, &facts, NodeSet::full(5));
    let (records, uploads) = &*seen.lock().unwrap();
    assert_eq!(uploads.len(), 3);
    assert!(uploads[0] == uploads[1] && uploads[0] == uploads[2], "other bytes in one context");
    let ledger = book_of(records);
    let kinds: Vec<_> = ledger.iter().map(|entry| entry.kind.as_str()).collect();
    assert_eq!(kinds, ["budget-charged", "budget-sent"]);
    let charge = &charges(&ledger)[0];
    assert_eq!(charge.kind, Operation::Statistics);
    let view = federation.view(0);
    assert_eq!(charge.params, view.params_hash.to_string());
}

#[test]
fn an_upload_whose_charge_got_lost_on_its_way_is_stopped_at_the_gate() {
    let mut federation = Federation::new(JOB).accepted();
    let facts = federation.agree(1);
    let (disk, stopped) = (SharedDisk::default(), std::sync::Arc::new(std::sync::Mutex::new(0)));
    let (seen, limits) = (stopped.clone(), federation.limits);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    federation.driver = Some(Box::new(move |engine, frame| {
        let mut outputs = engine.handle(&now(), frame);
        let charge = |o: &Output| matches!(o, Output::Persist(StateChange::Ledger(entry)) if entry.kind == "budget-charged");
        outputs.retain(|output| !charge(output));
        let (to_server, mut outgoing) = tokio::sync::mpsc::channel(4096);
        let (_stop_sender, mut stop) = tokio::sync::watch::channel(crate::stop::Stop::No);
        let mut gate = Gate::default();
        let output_sinks = (&mut gate, &to_server, &mut stop);
        let time = now();
        let carried = process_outputs(engine, (outputs, &time), &disk, output_sinks);
        if let Err(error) = runtime.block_on(carried) {
            assert!(error.to_string().contains("not in the budget ledger"), "{error}");
            *seen.lock().unwrap() += 1;
        }
        let mut sent = Vec::new();
        while let Ok(frame) = outgoing.try_recv() {
            let frame = FromNode::try_from(frame).unwrap();
            assert!(masked(&frame, &limits).is_none(), "a vector passed the gate");
            sent.push(frame);
        }
        sent
    }));
    federation.attempt(0, &facts, NodeSet::full(5));
    assert_eq!(*stopped.lock().unwrap(), 1);
}
