//! Tests of embedding lookups with computed indices, against the same network with a dense gradient.

use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::graph::Graph;
use tributary_training::{Batch, ClippedSum, Rows, Trainer};

use super::super::GraphTrainer;
use super::super::gradient_strategy::needs_separate_passes;
use super::{distance, norm};

/// Returns a network that looks up a record's three indices and the last row in a table `[rows, 2]`. With `is_dense`, the
/// table passes through a step that changes nothing, and so is no lookup table. With `is_tied`, it is also a linear layer.
fn network(rows: u32, is_dense: bool, is_tied: bool) -> Graph {
    let table = if is_dense { 2 } else { 1 };
    let copy = if is_dense {
        json!({ "op": "reshape", "x": 1, "to": [rows, 2] })
    } else {
        json!({ "op": "reshape", "x": 0, "to": [1, 3] })
    };
    let output = if is_tied {
        json!({ "op": "linear", "x": 8, "weight": "table" })
    } else {
        json!({ "op": "map", "x": 8, "f": "neg" })
    };
    serde_json::from_value(json!({
        "inputs": [{ "shape": [1, 3] }],
        "steps": [
            { "op": "parameter", "weight": "table" },
            copy,
            { "op": "reshape", "x": if is_dense { 0 } else { 2 }, "to": [3, 1] },
            { "op": "expand", "x": 3, "to": [3, 2] },
            { "op": "gather", "x": table, "dim": 0, "index": 4 },
            { "op": "slice", "x": table, "dim": 0, "from": rows - 1, "to": rows },
            { "op": "cat", "x": [5, 6], "dim": 0 },
            { "op": "reduce", "x": 7, "f": "sum", "dims": [0] },
            output,
            { "op": "map", "x": 9, "f": "pow", "with": [2.0] },
            { "op": "reduce", "x": 10, "f": "sum", "dims": [1] },
        ],
        "tensors": [{ "name": "table", "shape": [rows, 2], "initial": { "fill": 0.0 } }],
        "loss": { "value": 11, "prediction": 9, "min": 0.0, "max": 8.0 },
        "microbatch": 2,
    }))
    .unwrap()
}

const PARAMETERS: [f32; 10] = [0.3, -0.7, 0.2, 0.9, 0.1, -0.4, 0.5, 0.6, -0.8, 0.25];

/// Returns the clipped sum of records, or of persons with `units` records each.
fn clipped_sum(model: &Graph, rows: &[[f32; 3]], units: Option<&[u32]>, clip: f64) -> ClippedSum {
    let mut trainer = GraphTrainer::new(model, 3, 0, &Assets::none()).unwrap();
    let (labels, rows) = (vec![0.0; rows.len()], Rows::new(rows.as_flattened(), 3).unwrap());
    let batch = match units {
        Some(units) => Batch::with_units(rows, &labels, units),
        None => Batch::new(rows, &labels),
    };
    trainer.clipped_gradient_sum(&PARAMETERS, &batch.unwrap(), clip).unwrap()
}

#[test]
fn lookups_have_the_gradients_of_the_dense_network() {
    let rows = [[1.0, 1.0, 1.0], [0.0, 4.0, 0.0], [3.0, 1.0, 4.0], [1.0, 0.0, 3.0]];
    for is_tied in [false, true] {
        let [sparse, dense] = [false, true].map(|is_dense| network(5, is_dense, is_tied));
        let count_tables = |model: &Graph| model.lookup_tables(&model.shapes().unwrap()).len();
        assert_eq!([&sparse, &dense].map(count_tables), [1, 0]);
        for (units, clip) in [(None, 0.1), (None, 1e3), (Some(&[3, 1][..]), 0.1)] {
            let [found, expected] =
                [&sparse, &dense].map(|m| clipped_sum(m, &rows, units, clip).sum);
            assert!(norm(&expected) > 0.05);
            assert!(distance(&found, &expected) < 1e-5 * norm(&expected), "{is_tied} {units:?}");
        }
        let [found, expected] = [&sparse, &dense].map(|model| {
            let mut trainer = GraphTrainer::new(model, 3, 0, &Assets::none()).unwrap();
            let batch = Batch::new(Rows::new(rows.as_flattened(), 3).unwrap(), &[0.0; 4]).unwrap();
            trainer.gradient_sum(&PARAMETERS, &batch).unwrap()
        });
        assert!(distance(&found, &expected) < 1e-5 * norm(&expected), "{is_tied}");
    }
}

/// Clipping each occurrence's gradient as if it had a row of its own would exceed the bound by the root of their number.
#[test]
fn a_repeated_index_is_merged_before_clipping() {
    let model = network(5, false, false);
    for (count, units) in [(1, None), (5, Some(&[5][..]))] {
        let length = norm(&clipped_sum(&model, &vec![[4.0; 3]; count], units, 0.5).sum);
        assert!((0.4999..=0.5).contains(&length), "{units:?}: {length}");
    }
}

#[test]
fn an_invalid_index_affects_only_its_own_unit() {
    let (model, valid) = (network(5, false, false), [0.0, 3.0, 3.0]);
    for units in [None, Some(&[1, 1][..])] {
        let alone = clipped_sum(&model, &[valid], units.map(|units| &units[..1]), 0.5);
        for index in [5.0, -1.0, 0.5, 1e30, f32::NAN] {
            let invalid = [3.0, index, 1.0];
            for rows in [[valid, invalid], [invalid, valid]] {
                let found = clipped_sum(&model, &rows, units, 0.5);
                assert_eq!((&found.sum, found.non_finite), (&alone.sum, 1), "{index} {units:?}");
            }
        }
    }
}

#[test]
fn the_size_of_a_table_does_not_change_the_work_for_a_record() {
    let work = |rows, is_dense| {
        let model = network(rows, is_dense, false);
        let trainer = GraphTrainer::new(&model, 3, 0, &Assets::none()).unwrap();
        (trainer.core.row_activations, needs_separate_passes(&model))
    };
    assert_eq!(work(5, false), work(1 << 17, false));
    assert!(work(1 << 17, true).1);
}
