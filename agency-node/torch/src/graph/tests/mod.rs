//! Tests of custom networks: comparison with PyTorch, conformance, and isolation of records.

mod base;
mod dropout;
mod lookups;
mod own_loss;
mod persons;
mod samples;
mod suite;

use serde_json::{Value, json};
use tributary_data::Assets;
use tributary_job::family::ModelSpec;
use tributary_job::family::graph::{Graph, Target};
use tributary_training::{Batch, Rows, Trainer};

use super::GraphTrainer;

/// Builds a network from the operations in `steps`, with tensors whose initial values are drawn from a uniform
/// distribution.
fn graph(inputs: &Value, steps: &Value, tensors: &[(&str, &[u32])]) -> Graph {
    let tensors = tensors.iter().map(
        |(name, shape)| json!({ "name": name, "shape": shape, "initial": { "uniform": 0.5 } }),
    );
    let tensors: Vec<Value> = tensors.collect();
    let model = json!({ "family": "graph", "inputs": inputs, "steps": steps, "tensors": tensors });
    match serde_json::from_value(model).unwrap() {
        ModelSpec::Graph(graph) => graph,
        other => panic!("{other:?}"),
    }
}

/// Returns the sum of the clipped gradients and the number of non-finite rows.
fn clipped_sum_of_rows(
    trainer: &mut GraphTrainer,
    parameters: &[f32],
    rows: &[f32],
    labels: &[f32],
    clip: f64,
) -> (Vec<f64>, usize) {
    let rows = Rows::new(rows, rows.len() / labels.len()).unwrap();
    let batch = Batch::new(rows, labels).unwrap();
    let found = trainer.clipped_gradient_sum(parameters, &batch, clip).unwrap();
    (found.sum, found.non_finite)
}

fn norm(values: &[f64]) -> f64 {
    values.iter().map(|v| v * v).sum::<f64>().sqrt()
}

fn distance(a: &[f64], b: &[f64]) -> f64 {
    assert_eq!(a.len(), b.len());
    norm(&a.iter().zip(b).map(|(a, b)| a - b).collect::<Vec<_>>())
}

#[test]
fn mismatched_input_output_or_tensor_shapes_are_refused() {
    let steps = json!([{ "op": "linear", "x": 0, "weight": "w" }]);
    let model = graph(&json!([{ "shape": [1, 3] }]), &steps, &[("w", &[2, 3])]);
    assert!(GraphTrainer::new(&model, 3, 2, &Assets::none()).is_ok());
    for (inputs, outputs, expected_text) in
        [(4, 2, "takes 3"), (3, 1, "has 2 outputs, but the data need 1"), (3, 3, "has 2 outputs")]
    {
        let error =
            GraphTrainer::new(&model, inputs, outputs, &Assets::none()).unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
    }
    let wrong = graph(&json!([{ "shape": [1, 3] }]), &steps, &[("w", &[2, 4])]);
    assert!(GraphTrainer::new(&wrong, 3, 2, &Assets::none()).is_err());
}

#[test]
fn regression_targets_come_from_the_row_not_the_label() {
    let steps = json!([{ "op": "linear", "x": 0, "weight": "w" }]);
    let model = graph(&json!([{ "shape": [1, 2] }]), &steps, &[("w", &[1, 2])]);
    // The network reads the first two values of a row, and needs one output for each remaining value.
    let model = Graph { target: Some(Target::Features), ..model };
    for (inputs, expected_text) in
        [(2, "has 1 outputs, but the data need 0"), (4, "the data need 2")]
    {
        let error = GraphTrainer::new(&model, inputs, 0, &Assets::none()).unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
    }
    let mut trainer = GraphTrainer::new(&model, 3, 0, &Assets::none()).unwrap();
    assert_eq!((trainer.outputs(), trainer.window_tokens()), (0, 1));
    // The prediction is 0 and the target (the third value) is 3. The gradient is twice the error times each input,
    // regardless of the label. For such a model, a loss's `nats` holds the squared error, and `tokens` the number of
    // predicted values.
    let (parameters, row) = ([0.5, -1.0], [2.0, 1.0, 3.0]);
    let expected = vec![-12.0, -6.0];
    for label in [0.0, 1.0] {
        let found = clipped_sum_of_rows(&mut trainer, &parameters, &row, &[label], 1e3);
        assert_eq!(found, (expected.clone(), 0));
    }
    let rows = [row, [2.0, 1.0, f32::INFINITY], [2.0, 1.0, f32::NAN]].concat();
    assert_eq!(
        clipped_sum_of_rows(&mut trainer, &parameters, &rows, &[0.0; 3], 1e3),
        (expected, 1)
    );
    let rows = Rows::new(&rows, 3).unwrap();
    let losses = trainer.window_losses(&parameters, rows).unwrap();
    assert_eq!((losses[0].nats, losses[0].tokens, losses[0].correct), (9.0, 1, 0));
    assert_eq!(losses[2].tokens, 0, "a record without a target is not scored");
    let without_input =
        clipped_sum_of_rows(&mut trainer, &parameters, &[f32::NAN, 1.0, 3.0], &[0.0], 1e3);
    assert_eq!(without_input, (vec![0.0, -8.0], 0));
    assert!(losses[1].nats.is_nan() && trainer.predict(&parameters, rows).is_err());
}

/// If an out-of-range token reached libtorch, the whole microbatch would fail, which would reveal the record's
/// presence.
#[test]
fn invalid_embedding_index_contributes_exact_zeros() {
    let steps = json!([
        { "op": "embedding", "x": 0, "weight": "e" },
        { "op": "reduce", "x": 1, "f": "mean", "dims": [1] },
        { "op": "reshape", "x": 2, "to": [1, 2] },
    ]);
    // Each case has an input declaration, one valid row, and values that are each invalid. The token -1 is padding, and
    // therefore valid. An `index` input is scaled to `[0, 1]`, so with a count of 5 its valid values are multiples of
    // 0.25.
    for (input, good, bad) in [
        (json!({ "shape": [1, 3], "kind": "token" }), [0.0, 4.0, -1.0], [5.0, 0.5, -2.0, f32::NAN]),
        (
            json!({ "shape": [1, 3], "kind": "index", "count": 5 }),
            [0.0, 1.0, 0.25],
            [1.25, 0.4, -0.25, f32::INFINITY],
        ),
    ] {
        let model = graph(&json!([input]), &steps, &[("e", &[5, 2])]);
        let mut trainer = GraphTrainer::new(&model, 3, 2, &Assets::none()).unwrap();
        let parameters: Vec<f32> = (0..10).map(|i| (i as f32 * 0.7).sin()).collect();
        let (expected, _) = clipped_sum_of_rows(&mut trainer, &parameters, &good, &[1.0], 0.1);
        assert!(norm(&expected) > 0.0);
        for invalid_index in bad {
            let rows = [good, [good[0], invalid_index, good[1]]].concat();
            let found = clipped_sum_of_rows(&mut trainer, &parameters, &rows, &[1.0, 0.0], 0.1);
            assert_eq!(found, (expected.clone(), 1), "{invalid_index}");
            let predicted = trainer.predict(&parameters, Rows::new(&rows, 3).unwrap()).unwrap();
            assert!(predicted[..2].iter().all(|p| p.is_finite()));
            assert!(
                predicted[2..].iter().all(|p| p.is_nan()),
                "the invalid row's predictions must be NaN"
            );
        }
    }
}
