//! Tests that applying a round's sum chunk by chunk, to a spooled state (one kept in scratch storage) or from its lanes,
//! is bit-identical to applying the whole decoded sum to a state in memory.

use std::io::Cursor;

use super::*;
use crate::plan::Operation;
use crate::plan::tests::{JOB, job};

/// Applies the same synthetic sums to a spooled and an in-memory state, and asserts that they match after every round.
/// Returns the final state and each round's operation.
fn compare_spooled_with_in_memory(text: &str) -> (ModelState, Vec<Operation>) {
    let (job, scratch) = (job(text), Scratch::new(0, || Ok(Cursor::new(Vec::new()))));
    let (mut in_memory, mut operations) = (job.initial_state(), Vec::new());
    let mut spooled = job.spool(in_memory.clone(), &scratch);
    while let Some(operation) = job.plan().next(&in_memory) {
        // A multiplicative hash gives reproducible values below 1024.
        let value =
            |i: u32| i64::from((i + in_memory.completed + 1).wrapping_mul(2_654_435_761) >> 22);
        // Training sums are roughly centred on zero, like gradients. Other sums are non-negative fixed-point values,
        // like counts.
        let scale =
            if operation.operation == Operation::Training { 1 } else { operation.scale() as i64 };
        let shift = if operation.operation == Operation::Training { 500 } else { 0 };
        let values: Vec<i64> =
            (0..operation.value_count() as u32).map(|i| value(i) * scale - shift).collect();
        let sum = PackedSum::from_lanes(operation.lanes(), &operation.to_lanes(&values));
        // The third round is an empty round, if the plan allows that.
        let is_empty = in_memory.completed == 2 && job.plan().pays_once(operation);
        let kind = if is_empty { AttemptKind::Empty } else { AttemptKind::Tolerant };
        let summands = job.summands(kind, 0..4);
        let next = job.apply_spooled(&spooled, &sum, summands, &scratch).unwrap();
        assert!(spooled.load().unwrap() == in_memory, "the previous state must be unchanged");
        let from_lanes = job.apply_lanes(&in_memory, sum.unpack(), summands).unwrap();
        in_memory = job.apply(&in_memory, &operation.from_lanes(&sum.unpack()), summands).unwrap();
        spooled = next;
        let bytes = in_memory.encode();
        assert!(from_lanes.encode() == bytes, "round {}", operations.len());
        assert!(spooled.bytes().to_vec().unwrap() == bytes, "round {}", operations.len());
        let hash = tributary_secagg::hash("tributary/state/v1", &[&job.hash().0, &bytes]);
        assert_eq!((spooled.hash(), in_memory.hash(&job.hash())), (hash, hash));
        assert_eq!(spooled.completed, in_memory.completed);
        // Spooling the in-memory state, as the aggregator does after a restart, gives the same bytes.
        assert_eq!(job.spool(in_memory.clone(), &scratch).bytes(), spooled.bytes());
        operations.push(operation.operation);
    }
    // The plan has no round left, so a further sum is rejected.
    let sum = PackedSum::from_lanes(job.plan().main().lanes(), &job.plan().main().to_lanes(&[1]));
    assert!(matches!(
        job.apply_spooled(&spooled, &sum, 4.into(), &scratch),
        Err(StepError::Plan(_))
    ));
    (in_memory, operations)
}

/// Returns a job file whose model spans several chunks, with extra lines in `[training]` and `[privacy]`.
fn large_job_toml(training: &str, privacy: &str) -> String {
    JOB.replace("hidden = [4]", "hidden = [256, 300]")
        .replace("rounds = 10", &format!("rounds = 2\n{training}"))
        .replace("clip_norm = 1.0", &format!("clip_norm = 1.0\n{privacy}"))
}

#[test]
fn spooled_step_is_bit_identical_for_every_optimiser() {
    for training in ["momentum = 0.9", "optimiser = \"adam\"", "server = { rule = \"yogi\" }"] {
        let (state, operations) = compare_spooled_with_in_memory(&large_job_toml(training, ""));
        assert!(state.parameters.len() > CHUNK_LANES);
        assert_eq!(operations, [Operation::Statistics, Operation::Training, Operation::Training]);
    }
}

#[test]
fn spooled_step_matches_when_each_value_takes_two_lanes() {
    let private = "mode = \"record\"\nepsilon = 2.0\ndelta = 1e-6";
    let text = large_job_toml("exact_mean = true", "").replace(private, "mode = \"none\"");
    assert_eq!(job(&text).plan().main().lanes_per_value(), 2);
    assert!(compare_spooled_with_in_memory(&text).0.parameters.len() > CHUNK_LANES);
}

#[test]
fn spooled_step_matches_with_adaptive_clip_rotation_and_scaffold() {
    assert!(
        compare_spooled_with_in_memory(&large_job_toml("", "adaptive_clip = {}"))
            .0
            .clip_factor
            .is_some()
    );
    let compact = large_job_toml("", "compact = { resolution = 4.0 }");
    assert!(job(&compact).plan().main().rotation(1).is_some());
    compare_spooled_with_in_memory(&compact);
    let scaffold =
        crate::model::scaffold::tests::job().replace("hidden = [4]", "hidden = [256, 300]");
    let control = compare_spooled_with_in_memory(&scaffold).0.control.unwrap();
    assert!(control[CHUNK_LANES..].iter().any(|value| *value != 0.0));
}

#[test]
fn spooled_state_keeps_the_best_parameters() {
    let (state, _) = compare_spooled_with_in_memory(&format!(
        "{JOB}\n[evaluation]\nevery = 2\nkeep = \"best\"\n"
    ));
    let best = state.evaluations.unwrap().best.unwrap();
    assert_eq!(best.parameters.len(), state.parameters.len());
}

#[test]
fn spooled_step_matches_for_trees_and_fairness() {
    compare_spooled_with_in_memory(&crate::trees::tests::tree_job_toml());
    let (_, operations) =
        compare_spooled_with_in_memory(&crate::fairness::tests::text("attribution = true\n"));
    assert!(operations.contains(&Operation::Fairness));
}

#[test]
fn a_state_whose_vectors_differ_in_length_takes_no_step() {
    let job = job(JOB);
    let mut state = job.initial_state();
    state.momentum.pop();
    let sum = vec![0; job.plan().next(&state).unwrap().value_count()];
    let error = job.apply(&state, &sum, job.summands(AttemptKind::Tolerant, 0..5)).unwrap_err();
    assert!(error.to_string().contains("differ in length"), "{error}");
}
