//! Tests that the chunked step is bit-identical to the step on a whole state.

use std::io::Cursor;

use super::*;
use crate::plan::Operation;
use crate::plan::tests::{JOB, job};

/// Runs a job both ways with synthetic sums; returns its final state and operations.
fn both_ways(text: &str) -> (ModelState, Vec<Operation>) {
    let (job, scratch) = (job(text), Scratch::new(0, || Ok(Cursor::new(Vec::new()))));
    let (mut whole, mut kinds) = (job.initial_state(), Vec::new());
    let mut spooled = job.spool(whole.clone(), &scratch);
    while let Some(operation) = job.plan().next(&whole) {
        let value = |i: u32| i64::from((i + whole.completed + 1).wrapping_mul(2_654_435_761) >> 22);
        let unit =
            if operation.operation == Operation::Training { 1 } else { operation.scale() as i64 };
        let shift = if operation.operation == Operation::Training { 500 } else { 0 };
        let values: Vec<i64> = (0..operation.vector_len).map(|i| value(i) * unit - shift).collect();
        let sum = PackedSum::from_lanes(operation.lanes(), &operation.to_lanes(&values));
        let is_empty = whole.completed == 2 && job.plan().pays_once(operation);
        let kind = if is_empty { AttemptKind::Empty } else { AttemptKind::Tolerant };
        let summands = Summands { kind, survivors: 4 };
        let next = job.apply_spooled(&spooled, &sum, summands, &scratch).unwrap();
        assert!(spooled.load().unwrap() == whole, "the state before it stays as it is");
        whole = job.apply(&whole, &operation.from_lanes(&sum.unpack()), summands).unwrap();
        spooled = next;
        let bytes = whole.encode();
        assert!(spooled.bytes().to_vec().unwrap() == bytes, "round {}", kinds.len());
        let hash = tributary_secagg::hash("tributary/state/v1", &[&job.hash().0, &bytes]);
        assert_eq!((spooled.hash(), whole.hash(&job.hash())), (hash, hash));
        assert_eq!(spooled.completed, whole.completed);
        // As after a restart.
        assert_eq!(job.spool(whole.clone(), &scratch).bytes(), spooled.bytes());
        kinds.push(operation.operation);
    }
    let sum = PackedSum::from_lanes(job.plan().main().lanes(), &job.plan().main().to_lanes(&[1]));
    assert!(matches!(
        job.apply_spooled(&spooled, &sum, 4.into(), &scratch),
        Err(StepError::Plan(_))
    ));
    (whole, kinds)
}

/// A model of more than one chunk, with these lines in `[training]` and `[privacy]`.
fn large(training: &str, privacy: &str) -> String {
    JOB.replace("hidden = [4]", "hidden = [256, 300]")
        .replace("rounds = 10", &format!("rounds = 2\n{training}"))
        .replace("clip_norm = 1.0", &format!("clip_norm = 1.0\n{privacy}"))
}

#[test]
fn every_rule_of_the_server_moves_the_same_bits() {
    for training in ["momentum = 0.9", "optimiser = \"adam\"", "server = { rule = \"yogi\" }"] {
        let (state, kinds) = both_ways(&large(training, ""));
        assert!(state.parameters.len() > CHUNK_LANES);
        assert_eq!(kinds, [Operation::Statistics, Operation::Training, Operation::Training]);
    }
}

#[test]
fn so_do_a_clip_norm_that_moves_a_rotation_and_a_control_variate() {
    assert!(both_ways(&large("", "adaptive_clip = {}")).0.clip_factor.is_some());
    let compact = large("", "compact = { resolution = 4.0 }");
    assert!(job(&compact).plan().main().rotation(1).is_some());
    both_ways(&compact);
    let scaffold =
        crate::model::scaffold::tests::job().replace("hidden = [4]", "hidden = [256, 300]");
    let control = both_ways(&scaffold).0.control.unwrap();
    assert!(control[CHUNK_LANES..].iter().any(|value| *value != 0.0));
}

#[test]
fn the_best_parameters_are_those_that_were_measured() {
    let (state, _) = both_ways(&format!("{JOB}\n[evaluation]\nevery = 2\nkeep = \"best\"\n"));
    let best = state.evaluations.unwrap().best.unwrap();
    assert_eq!(best.parameters.len(), state.parameters.len());
}

#[test]
fn trees_and_groups_come_to_the_same_state() {
    both_ways(&crate::family::trees::tests::text());
    let (_, kinds) = both_ways(&crate::fairness::tests::text("attribution = true\n"));
    assert!(kinds.contains(&Operation::Fairness));
}
