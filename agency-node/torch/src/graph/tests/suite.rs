//! The conformance suite over small networks, each of which exercises a different code path. In a network's steps, `x`
//! and `y` are indices of values: 0 is the input, and `n` is the output of the `n`-th step.

use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::graph::Target;
use tributary_job::family::{Graph, ModelSpec};
use tributary_training::Trainer;

use super::{GraphTrainer, graph};
use crate::graph::gradient_strategy;

/// Returns a network with two hidden layers, a residual connection around the second, and a parameter that is used
/// elementwise. Its outputs grow with its inputs, so that some predictions saturate.
fn network(outputs: u32) -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "a.weight", "bias": "a.bias" },
        { "op": "map", "x": 1, "f": "relu" },
        { "op": "parameter", "weight": "scale" },
        { "op": "combine", "x": 2, "f": "mul", "y": 3 },
        { "op": "linear", "x": 4, "weight": "b.weight" },
        { "op": "map", "x": 5, "f": "relu" },
        { "op": "combine", "x": 4, "f": "add", "y": 6 },
        { "op": "linear", "x": 7, "weight": "c.weight", "bias": "c.bias" },
    ]);
    let tensors: [(&str, &[u32]); 6] = [
        ("a.weight", &[7, 5]),
        ("a.bias", &[7]),
        ("scale", &[7]),
        ("b.weight", &[7, 7]),
        ("c.weight", &[outputs, 7]),
        ("c.bias", &[outputs]),
    ];
    graph(&json!([{ "shape": [1, 5] }]), &steps, &tensors)
}

/// Returns a network that uses one tensor both as a weight matrix and directly as a value.
fn with_mixed_uses() -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "a" },
        { "op": "map", "x": 1, "f": "relu" },
        { "op": "parameter", "weight": "a" },
        { "op": "matmul", "x": 2, "y": 3 },
        { "op": "linear", "x": 4, "weight": "b", "bias": "c" },
    ]);
    let tensors: [(&str, &[u32]); 3] = [("a", &[6, 5]), ("b", &[3, 5]), ("c", &[3])];
    graph(&json!([{ "shape": [1, 5] }]), &steps, &tensors)
}

/// Two layers without biases, so that zero inputs give zero outputs.
fn regression_network(target: Target, input_width: u32, output_width: u32) -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "a" },
        { "op": "map", "x": 1, "f": "relu" },
        { "op": "linear", "x": 2, "weight": "b" },
    ]);
    let tensors: [(&str, &[u32]); 2] = [("a", &[6, input_width]), ("b", &[output_width, 6])];
    let network = graph(&json!([{ "shape": [1, input_width] }]), &steps, &tensors);
    Graph { target: Some(target), ..network }
}

#[test]
fn passes_the_conformance_suite() {
    let survival_network = Graph { intervals: vec![0.5, 1.0, 4.0], ..network(3) };
    let step = json!([{ "op": "linear", "x": 0, "weight": "w", "bias": "b" }]);
    let small = graph(&json!([{ "shape": [1, 5] }]), &step, &[("w", &[1, 5]), ("b", &[1])]);
    let (autoencoder, regression) =
        (regression_network(Target::Inputs, 5, 5), regression_network(Target::Features, 3, 2));
    // Each network is paired with the width of its label (0 if it predicts features instead of a label). A survival
    // label has width 1, although its network has one output per time interval. All networks read rows of 5 values.
    let models = [
        (small, 1),
        (network(1), 1),
        (with_mixed_uses(), 3),
        (network(3), 3),
        (survival_network, 1),
        (autoencoder, 0),
        (regression, 0),
    ]
    .map(|(model, outputs)| (ModelSpec::Graph(model), 5, outputs));
    // `cargo xtask test --all` runs the remaining models.
    let count = if std::env::var_os("TRIBUTARY_ALL").is_some() { models.len() } else { 1 };
    tributary_conformance::suite_with_separate_unit_path(
        &|model, inputs, outputs| crate::trainer(model, inputs, outputs, &Assets::none()).unwrap(),
        &models[..count],
    );
}

#[test]
fn gradient_strategy_depends_only_on_the_job() {
    assert!(
        !gradient_strategy::needs_separate_passes(&network(1))
            && gradient_strategy::needs_separate_passes(&with_mixed_uses())
    );
    let steps = json!([{ "op": "linear", "x": 0, "weight": "w" }]);
    // Each record gets its own backward pass if `parameters / microbatch` is at least 2^16. With 2^17 parameters, a
    // microbatch of 2 just reaches that threshold.
    let large = |microbatch| {
        let model = graph(&json!([{ "shape": [1, 1 << 17] }]), &steps, &[("w", &[1, 1 << 17])]);
        Graph { microbatch, ..model }
    };
    assert!(
        gradient_strategy::needs_separate_passes(&large(2))
            && !gradient_strategy::needs_separate_passes(&large(3))
    );
}

#[test]
fn separate_passes_sum_the_individually_clipped_gradients() {
    let model = with_mixed_uses();
    let mut trainer = GraphTrainer::new(&model, 5, 3, &Assets::none()).unwrap();
    // The network has 6 * 5 + 3 * 5 + 3 = 48 parameters. There are six rows of five values, and the clip norm is 0.5.
    let parameters: Vec<f32> = (0..48).map(|i| (i as f32 * 0.8).cos() / 2.0).collect();
    let rows: Vec<f32> = (0..30).map(|i| (i as f32 * 1.3).sin()).collect();
    let labels = [0.0, 1.0, 2.0, 0.0, 1.0, 2.0];
    let row_gradients: Vec<Vec<f64>> = (0..6)
        .map(|i| {
            super::clipped_sum_of_rows(
                &mut trainer,
                &parameters,
                &rows[i * 5..][..5],
                &labels[i..=i],
                0.5,
            )
            .0
        })
        .collect();
    let norms: Vec<f64> = row_gradients.iter().map(|row| super::norm(row)).collect();
    assert!(norms.iter().all(|norm| *norm <= 0.5 && *norm > 0.0), "{norms:?}");
    let sum: Vec<f64> = (0..48).map(|at| row_gradients.iter().map(|row| row[at]).sum()).collect();
    let (found, non_finite) =
        super::clipped_sum_of_rows(&mut trainer, &parameters, &rows, &labels, 0.5);
    assert!(non_finite == 0 && super::distance(&found, &sum) < 1e-12);
    assert_eq!(trainer.dimension(), 48);
}
