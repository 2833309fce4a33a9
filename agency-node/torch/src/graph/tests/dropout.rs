//! Tests that dropout depends only on the record and the parameters, and applies only in training.

use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::graph::{Graph, Step};
use tributary_training::{Rows, Trainer};

use super::{GraphTrainer, clipped, distance, graph, norm};

const WIDTH: usize = 12;

fn network(share: f64) -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "a" },
        { "op": "dropout", "x": 1, "share": share },
        { "op": "linear", "x": 2, "weight": "b" },
    ]);
    graph(&json!([{ "shape": [1, WIDTH] }]), &steps, &[("a", &[20, 12]), ("b", &[1, 20])])
}

fn values(count: usize, salt: f32) -> Vec<f32> {
    (0..count).map(|i| (i as f32 * 0.9 + salt).sin()).collect()
}

#[test]
fn a_repeated_call_leaves_out_the_same_and_the_next_round_something_else() {
    let mut trainer = GraphTrainer::new(&network(0.5), WIDTH, 1, &Assets::none()).unwrap();
    let (parameters, rows) = (values(260, 0.0), values(3 * WIDTH, 1.0));
    let mut of = |parameters: &[f32], rows: &[f32]| {
        let labels = vec![1.0; rows.len() / WIDTH];
        clipped(&mut trainer, parameters, rows, &labels, 1e3).0
    };
    let found = of(&parameters, &rows);
    assert_eq!(found, of(&parameters, &rows));
    // Each record is computed separately, and has its own dropout mask.
    let alone: Vec<Vec<f64>> = rows.chunks(WIDTH).map(|row| of(&parameters, row)).collect();
    let sum: Vec<f64> = (0..260).map(|at| alone.iter().map(|row| row[at]).sum()).collect();
    assert!(distance(&found, &sum) < 1e-12 * norm(&sum));
    let left_out = |gradient: &[f64]| -> Vec<bool> {
        gradient[240..].iter().map(|by_last| *by_last == 0.0).collect()
    };
    let (first, second) = (left_out(&alone[0]), left_out(&alone[1]));
    assert!(first.contains(&true) && first.contains(&false) && first != second);
    let mut moved = parameters.clone();
    moved[0] += 1e-6;
    assert_ne!(left_out(&of(&moved, &rows[..WIDTH])), first);
}

#[test]
fn predictions_drop_nothing() {
    let (parameters, rows) = (values(260, 0.0), values(3 * WIDTH, 1.0));
    let [with, without] = [0.5, 0.0].map(|share| {
        let model = network(share);
        assert!(matches!(model.steps[1], Step::Dropout(_)));
        let mut trainer = GraphTrainer::new(&model, WIDTH, 1, &Assets::none()).unwrap();
        trainer.predict(&parameters, Rows::new(&rows, WIDTH).unwrap()).unwrap()
    });
    assert_eq!(with, without);
}
