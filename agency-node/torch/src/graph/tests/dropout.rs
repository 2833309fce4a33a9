//! Tests that a dropout layer's mask depends only on the record and the model parameters, and that the mask is applied
//! only in training.

use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::graph::{Graph, Step};
use tributary_training::{Rows, Trainer};

use super::{GraphTrainer, clipped_sum_of_rows, distance, graph, norm};

const WIDTH: usize = 12;

fn network(rate: f64) -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "a" },
        { "op": "dropout", "x": 1, "share": rate },
        { "op": "linear", "x": 2, "weight": "b" },
    ]);
    graph(&json!([{ "shape": [1, WIDTH] }]), &steps, &[("a", &[20, 12]), ("b", &[1, 20])])
}

fn values(count: usize, phase: f32) -> Vec<f32> {
    (0..count).map(|i| (i as f32 * 0.9 + phase).sin()).collect()
}

#[test]
fn dropout_mask_is_determined_by_record_and_parameters() {
    let mut trainer = GraphTrainer::new(&network(0.5), WIDTH, 1, &Assets::none()).unwrap();
    let (parameters, rows) = (values(260, 0.0), values(3 * WIDTH, 1.0));
    let mut gradient_of = |parameters: &[f32], rows: &[f32]| {
        let labels = vec![1.0; rows.len() / WIDTH];
        clipped_sum_of_rows(&mut trainer, parameters, rows, &labels, 1e3).0
    };
    let found = gradient_of(&parameters, &rows);
    assert_eq!(found, gradient_of(&parameters, &rows));
    // Each record is computed separately, and has its own dropout mask.
    let row_gradients: Vec<Vec<f64>> =
        rows.chunks(WIDTH).map(|row| gradient_of(&parameters, row)).collect();
    let sum: Vec<f64> = (0..260).map(|at| row_gradients.iter().map(|row| row[at]).sum()).collect();
    assert!(distance(&found, &sum) < 1e-12 * norm(&sum));
    // The first layer has 20 * 12 = 240 of the 260 parameters. A dropped neuron has a zero gradient in the second
    // layer.
    let dropout_mask = |gradient: &[f64]| -> Vec<bool> {
        gradient[240..].iter().map(|last_layer_gradient| *last_layer_gradient == 0.0).collect()
    };
    let (first, second) = (dropout_mask(&row_gradients[0]), dropout_mask(&row_gradients[1]));
    assert!(first.contains(&true) && first.contains(&false) && first != second);
    let mut perturbed = parameters.clone();
    perturbed[0] += 1e-6;
    assert_ne!(dropout_mask(&gradient_of(&perturbed, &rows[..WIDTH])), first);
}

#[test]
fn prediction_applies_no_dropout() {
    let (parameters, rows) = (values(260, 0.0), values(3 * WIDTH, 1.0));
    let [with_dropout, without_dropout] = [0.5, 0.0].map(|rate| {
        let model = network(rate);
        assert!(matches!(model.steps[1], Step::Dropout(_)));
        let mut trainer = GraphTrainer::new(&model, WIDTH, 1, &Assets::none()).unwrap();
        trainer.predict(&parameters, Rows::new(&rows, WIDTH).unwrap()).unwrap()
    });
    assert_eq!(with_dropout, without_dropout);
}
