//! Tests of how the estimated time follows the job, the table and the node.

use super::*;
use crate::plan::tests::{CLASSIFIER, planned};

#[test]
fn a_classifier_encodes_each_text_once_unless_the_features_exceed_its_memory() {
    let table = TableSize::of_texts(1_000_000, 32);
    let seconds = |rounds: &str, placement| {
        let (spec, plan) = planned(&CLASSIFIER.replace("rounds = 100", rounds), 1_000_000);
        JobTime::new(&spec, &plan).unwrap().at_node(placement, None).job_seconds(&table)
    };
    let usual = seconds("rounds = 100", Placement::Disk);
    // MiniLM takes about 15 ms for such a text.
    assert!((7_500.0..30_000.0).contains(&usual), "{usual}");
    assert!((1.001..1.1).contains(&(seconds("rounds = 400", Placement::Disk) / usual)));
    assert!(seconds("rounds = 400", Placement::Memory) > 10.0 * usual);
}

#[test]
fn a_fast_trainer_shortens_neither_reading_nor_the_overhead_of_rounds() {
    let (spec, plan) = planned(CLASSIFIER, 1_000_000);
    let (usual, table) = (JobTime::new(&spec, &plan).unwrap(), TableSize::upper_bound(1_000_000));
    let preparation =
        |trial| usual.at_node(Placement::Disk, Some(trial)).preparation_seconds(&table);
    assert!((preparation(1.0) / 1e6 - 1.0).abs() < 0.01);
    assert!(preparation(1e-12) > 10.0);
    let fast = usual.at_node(Placement::Disk, Some(1e-12));
    assert_eq!(fast.round_seconds(plan.main(), &table), usual.round_seconds(plan.main(), &table));
}

#[test]
fn a_custom_network_is_estimated_from_its_operations() {
    let gradient = |job| RowSeconds::new(&planned(job, 10_000).0, 0.0, None).gradient;
    // The network has 3x3 convolutions with 32 filters on 784 pixels and 64 filters on 196 pixels, and 640 further weights.
    let expected = 3.0 * f64::from(32 * 784 * 9 + 64 * 196 * 32 * 9 + 640) / 4e9;
    let estimate =
        gradient(include_str!("../../../../job-spec/src/family/graph/samples/digits-cnn.toml"));
    assert!((1.0..1.3).contains(&(estimate / expected)), "{estimate} {expected}");
    // In the LSTM, overhead dominates: a microbatch of 32 records takes 20 time steps of 16 operations.
    let expected = 3.0 * 20.0 * 16.0 * 1e-5 / 32.0;
    let estimate =
        gradient(include_str!("../../../../job-spec/src/family/graph/samples/text-lstm.toml"));
    assert!((1.0..1.5).contains(&(estimate / expected)), "{estimate} {expected}");
}
