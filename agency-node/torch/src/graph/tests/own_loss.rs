//! Tests of networks with their own loss: gaps, invalid positions and random numbers stay within their record.

use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::graph::Graph;
use tributary_training::{Batch, Rows, Trainer};

use super::super::GraphTrainer;
use super::{clipped_sum_of_rows, distance, norm};

const PARAMETERS: [f32; 9] = [0.3, -0.7, 0.2, 0.9, 0.1, -0.4, 0.5, 0.6, -0.8];

/// Shuffles a linear layer's three outputs, and selects one by the target. Its square is the loss, unless the target is
/// missing.
fn trainer() -> GraphTrainer {
    let model: Graph = serde_json::from_value(json!({
        "inputs": [{ "shape": [1, 3] }, { "shape": [1, 1], "target": true }],
        "steps": [
            { "op": "linear", "x": 0, "weight": "w" },
            { "op": "random", "shape": [1, 3] },
            { "op": "argsort", "x": 3, "dim": 1 },
            { "op": "gather", "x": 2, "dim": 1, "index": 4 },
            { "op": "map", "x": 1, "f": "isnan" },
            { "op": "fill", "x": 1, "mask": 6, "number": 0.0 },
            { "op": "gather", "x": 5, "dim": 1, "index": 7 },
            { "op": "fill", "x": 8, "mask": 6, "number": 0.0 },
            { "op": "map", "x": 9, "f": "pow", "with": [2.0] },
        ],
        "tensors": [{ "name": "w", "shape": [3, 3], "initial": { "fill": 0.0 } }],
        "loss": { "value": 10, "prediction": 5, "min": 0.0, "max": 8.0 },
    }))
    .unwrap();
    GraphTrainer::new(&model, 4, 0, &Assets::none()).unwrap()
}

#[test]
fn missing_targets_and_invalid_positions_affect_only_their_own_record() {
    let (mut trainer, record) = (trainer(), [0.5, -1.0, 2.0, 1.0]);
    let (alone, _) = clipped_sum_of_rows(&mut trainer, &PARAMETERS, &record, &[0.0], 0.5);
    assert!(norm(&alone) > 0.1);
    for (target, skipped) in [(f32::NAN, 0), (3.0, 1), (-1.0, 1), (0.5, 1), (1e30, 1)] {
        let other = [1.0, 2.0, 3.0, target];
        for rows in [[record, other], [other, record]] {
            let found =
                clipped_sum_of_rows(&mut trainer, &PARAMETERS, rows.as_flattened(), &[0.0; 2], 0.5);
            assert!(distance(&found.0, &alone) == 0.0 && found.1 == skipped, "{target}: {found:?}");
        }
    }
}

#[test]
fn random_steps_are_active_and_repeatable_in_evaluation() {
    // Each record's three outputs are in the ratio 3 : 9 : 5, so its loss shows which of them was selected.
    let rows: Vec<f32> = (1..=300u16).flat_map(|i| [f32::from(i) / 300.0, 0.0, 0.0, 0.0]).collect();
    let mut trainer = trainer();
    let mut evaluate = || trainer.window_losses(&PARAMETERS, Rows::new(&rows, 4).unwrap()).unwrap();
    let losses = evaluate();
    assert_eq!(losses, evaluate());
    for weight in [0.3, 0.9, 0.5] {
        let records = losses.iter().zip(rows.iter().step_by(4));
        let selected =
            records.filter(|(loss, x)| (loss.nats.sqrt() / f64::from(**x) - weight).abs() < 1e-3);
        assert!((70..130).contains(&selected.count()), "{weight}");
    }
}

#[test]
fn training_minimises_its_own_value_and_evaluation_reports_the_other() {
    let model: Graph = serde_json::from_value(json!({
        "inputs": [{ "shape": [1, 3] }],
        "steps": [{ "op": "linear", "x": 0, "weight": "w" }, { "op": "map", "x": 1, "f": "neg" }],
        "tensors": [{ "name": "w", "shape": [1, 3], "initial": { "fill": 0.0 } }],
        "loss": { "value": 1, "training": 2, "prediction": 1, "min": 0.0, "max": 8.0 },
    }))
    .unwrap();
    let mut trainer = GraphTrainer::new(&model, 3, 0, &Assets::none()).unwrap();
    let (parameters, row) = ([1.0; 3], [0.5, -1.0, 2.0]);
    let (gradient, _) = clipped_sum_of_rows(&mut trainer, &parameters, &row, &[0.0], 10.0);
    assert!(distance(&gradient, &[-0.5, 1.0, -2.0]) < 1e-4);
    let losses = trainer.window_losses(&parameters, Rows::new(&row, 3).unwrap()).unwrap();
    assert!((losses[0].nats - 1.5).abs() < 1e-6);
}

/// Returns a trainer whose loss is the function `f` of a linear layer's output.
fn trainer_of_function(f: &str, microbatch: u32) -> GraphTrainer {
    let model: Graph = serde_json::from_value(json!({
        "inputs": [{ "shape": [1, 3] }],
        "steps": [{ "op": "linear", "x": 0, "weight": "w" }, { "op": "map", "x": 1, "f": f }],
        "tensors": [{ "name": "w", "shape": [1, 3], "initial": { "fill": 0.0 } }],
        "loss": { "value": 2, "prediction": 1, "min": 0.0, "max": 8.0 },
        "microbatch": microbatch,
    }))
    .unwrap();
    GraphTrainer::new(&model, 3, 0, &Assets::none()).unwrap()
}

/// A failure would show that the sample has a usable row.
#[test]
fn a_loss_without_a_gradient_contributes_zeros() {
    let (parameters, row) = (&PARAMETERS[..3], [0.5, -1.0, 2.0]);
    for (f, microbatch) in [("detach", 1), ("detach", 8), ("isnan", 1)] {
        let mut trainer = trainer_of_function(f, microbatch);
        let found = clipped_sum_of_rows(&mut trainer, parameters, &row, &[0.0], 0.5);
        assert_eq!(found, (vec![0.0; 3], 0), "{f}");
        let batch = Batch::new(Rows::new(&row, 3).unwrap(), &[0.0]).unwrap();
        assert_eq!(trainer.gradient_sum(parameters, &batch).unwrap(), [0.0; 3], "{f}");
    }
}

#[test]
fn padding_is_in_no_sum_and_no_count() {
    let mut trainer = trainer();
    // The second row of the padding has a non-finite gradient.
    let values = [[0.5, -1.0, 2.0, 1.0], [1.0, 2.0, 3.0, 0.0], [1.0, 2.0, 3.0, 7.0]];
    for has_persons in [false, true] {
        let [alone, padded] = [1, 3].map(|count| {
            let rows = Rows::new(values[..count].as_flattened(), 4).unwrap();
            let (labels, ones) = (vec![0.0; count], vec![1; count]);
            let batch = if has_persons {
                Batch::with_units(rows, &labels, &ones)
            } else {
                Batch::new(rows, &labels)
            };
            let batch = batch.unwrap().with_draws(&[3, 3, 4][..count], count - 1).unwrap();
            trainer.clipped_gradient_sum(&PARAMETERS, &batch, 1e3).unwrap()
        });
        assert!(norm(&alone.sum) > 0.1 && alone.unclipped == 1);
        assert_eq!(alone, padded);
    }
}
