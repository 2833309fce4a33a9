//! Property tests: a custom network whose definition has arbitrary sizes, indices and other numbers is accepted or
//! rejected without a panic or overflow.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::tests::network;
use super::*;

/// A network with a step of every kind. Its description calls the `matmul` step a "product of values", and the
/// `parameter` step a "learned value".
fn every_step() -> Graph {
    let inputs = json!([
        { "shape": [1, 4, 6, 6] },
        { "shape": [1, 3], "kind": "index", "count": 5 },
    ]);
    let steps = json!([
        { "op": "conv", "x": 0, "weight": "conv", "padding": [1, 1] },
        { "op": "norm", "x": 2, "kind": "group", "groups": 2, "eps": 1e-5 },
        { "op": "map", "x": 3, "f": "leaky_relu", "with": [0.1] },
        { "op": "pool", "x": 4, "f": "max", "size": [2, 2] },
        { "op": "resize", "x": 5, "to": [6, 6], "f": "linear" },
        { "op": "pad", "x": 6, "by": [1, 1] },
        { "op": "slice", "x": 7, "dim": 3, "from": 0, "to": 4 },
        { "op": "reshape", "x": 8, "to": [1, 24, 4] },
        { "op": "permute", "x": 9, "to": [0, 2, 1] },
        { "op": "linear", "x": 10, "weight": "linear" },
        { "op": "recurrent", "x": 11, "kind": "gru", "input_weight": "gates", "state_weight": "gates" },
        { "op": "embedding", "x": 1, "weight": "table" },
        { "op": "parameter", "weight": "token" },
        { "op": "expand", "x": 14, "to": [1, 2, 8] },
        { "op": "cat", "x": [12, 13, 15], "dim": 1 },
        { "op": "constant", "shape": [1, 9, 9], "values": [1.0] },
        { "op": "attention", "q": 16, "k": 16, "v": 16, "mask": 17 },
        { "op": "combine", "x": 18, "f": "add", "y": 16 },
        { "op": "fill", "x": 19, "mask": 16, "number": 0.0 },
        { "op": "permute", "x": 20, "to": [0, 2, 1] },
        { "op": "matmul", "x": 20, "y": 21 },
        { "op": "softmax", "x": 22, "dim": 2 },
        { "op": "reduce", "x": 23, "f": "mean", "dims": [1] },
        { "op": "dropout", "x": 24, "share": 0.5 },
        { "op": "reshape", "x": 25, "to": [1, 9] },
        { "op": "random", "shape": [1, 9] },
        { "op": "argsort", "x": 27, "dim": 1 },
        { "op": "gather", "x": 26, "dim": 1, "index": 28 },
    ]);
    let tensors: &[(&str, &[u32])] = &[
        ("conv", &[4, 4, 3, 3]),
        ("linear", &[8, 24]),
        ("gates", &[24, 8]),
        ("table", &[5, 8]),
        ("token", &[1, 1, 8]),
    ];
    network(inputs, tensors, steps)
}

/// Returns mutable references to all numbers in a JSON value, in order.
fn numbers_of(json: &mut Json) -> Vec<&mut Json> {
    match json {
        Json::Number(_) => vec![json],
        Json::Array(items) => items.iter_mut().flat_map(numbers_of).collect(),
        Json::Object(fields) => fields.values_mut().flat_map(numbers_of).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn network_with_every_step_kind_validates() {
    let network = every_step();
    network.validate().unwrap();
    assert_eq!(network.shapes().unwrap().last().unwrap(), &[1, 9]);
    let kinds: BTreeSet<&str> = network.steps.iter().map(Step::name).collect();
    assert_eq!(kinds.len(), 26);
    let expected = "1 convolution, 1 norm, 1 pooling, 1 linear map, 1 recurrent layer, 1 embedding, 1 learned value, \
                 1 constant, 1 attention, 1 product of values; functions: leaky_relu, resize, pad, add, fill, softmax, \
                 mean, dropout, random, argsort, gather; graph ";
    assert!(network.describe(9).contains(expected), "{}", network.describe(9));
    let json = serde_json::to_value(&network.steps).unwrap();
    for (step, json) in network.steps.iter().zip(json.as_array().unwrap()) {
        assert_eq!(json["op"], step.name());
    }
}

proptest! {
    #[test]
    fn arbitrary_numbers_are_accepted_or_rejected_without_panic(
        changes in prop::collection::vec(
            (any::<prop::sample::Index>(), prop_oneof![0u32..12, any::<u32>(), Just(u32::MAX)]),
            1..4,
        )
    ) {
        let mut json = serde_json::to_value(every_step()).unwrap();
        for (at, to) in changes {
            let mut numbers = numbers_of(&mut json);
            let at = at.index(numbers.len());
            *numbers[at] = json!(to);
        }
        let network: Graph = serde_json::from_value(json).unwrap();
        let (valid, cost) = (network.validate().is_ok(), network.record_costs()[0]);
        let Ok(shapes) = network.shapes() else {
            prop_assert!(!valid && cost.activations == u64::MAX);
            return Ok(());
        };
        for shape in &shapes {
            prop_assert!(shape.len() <= 8 && shape.iter().all(|size| *size > 0), "{shape:?}");
        }
    }
}
