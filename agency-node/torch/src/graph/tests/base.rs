//! Compares networks that have a base model with identical ones whose weights are all trainable.

use safetensors::Dtype;
use safetensors::tensor::TensorView;
use serde_json::json;
use tributary_data::Assets;
use tributary_job::family::ModelSpec;
use tributary_job::family::graph::Graph;
use tributary_training::{Rows, Trainer};

use super::{GraphTrainer, clipped_sum_of_rows, distance, graph, norm};

/// The number of input values per record. An odd number misaligns row views in memory, which may change how libtorch's
/// kernels round.
const WIDTH: usize = 7;

/// Returns a network with a body (a linear layer from `WIDTH` values to three), a `leaky_relu` and a head with two
/// logits.
fn fully_trainable() -> Graph {
    let steps = json!([
        { "op": "linear", "x": 0, "weight": "body" },
        { "op": "map", "x": 1, "f": "leaky_relu", "with": [0.3] },
        { "op": "linear", "x": 2, "weight": "head" },
    ]);
    graph(
        &json!([{ "shape": [1, WIDTH] }]),
        &steps,
        &[("body", &[3, WIDTH as u32]), ("head", &[2, 3])],
    )
}

/// The body's weights, and those of the head.
fn weights() -> (Vec<f32>, Vec<f32>) {
    let weight = |i: u8| (f32::from(i) * 1.3).sin();
    let body = (0..3 * WIDTH as u8).map(weight).collect();
    (body, (200..206).map(weight).collect())
}

/// Returns a network whose body is a base model, frozen or fine-tuned, and the assets with its weights.
fn network_with_base(folder: &tempfile::TempDir, is_frozen: bool) -> (Graph, Assets) {
    let bytes: Vec<u8> = weights().0.iter().flat_map(|value| value.to_le_bytes()).collect();
    let view = TensorView::new(Dtype::F32, vec![3, WIDTH], &bytes).unwrap();
    let path = folder.path().join("model.safetensors");
    std::fs::write(&path, safetensors::serialize([("layer.weight", view)], None).unwrap()).unwrap();
    let sha256 = tributary_data::assets::file_sha256(&path).unwrap();
    let mut network = fully_trainable();
    let file = json!({ "name": "model.safetensors", "bytes": 0, "sha256": sha256 });
    let mut base = json!({ "name": "a/model", "file": file });
    if is_frozen {
        base["frozen"] = json!([{ "name": "body", "shape": [3, WIDTH], "from": "layer.weight" }]);
        network.tensors.remove(0);
    } else {
        network.tensors[0].base = Some("layer.weight".to_owned());
    }
    network.base = serde_json::from_value(base).unwrap();
    (network, Assets::new(folder.path()))
}

fn rows() -> Vec<f32> {
    (0..3 * WIDTH).map(|i| (i as f32 * 0.7).cos()).collect()
}

#[test]
fn gradients_match_the_fully_trainable_network() {
    let ((body, head), inputs) = (weights(), rows());
    let labels = [0.0, 1.0, 1.0];
    let mut reference = GraphTrainer::new(&fully_trainable(), WIDTH, 2, &Assets::none()).unwrap();
    let all_weights = [&body[..], &head].concat();
    // The clip norm of 1e3 is so large that no gradient is clipped.
    let (expected, _) = clipped_sum_of_rows(&mut reference, &all_weights, &inputs, &labels, 1e3);
    let folder = tempfile::tempdir().unwrap();
    let (network, assets) = network_with_base(&folder, true);
    let mut frozen = GraphTrainer::new(&network, WIDTH, 2, &assets).unwrap();
    // The loop's second iteration uses the cached outputs of the network's frozen operations.
    for _ in 0..2 {
        let (found, _) = clipped_sum_of_rows(&mut frozen, &head, &inputs, &labels, 1e3);
        assert!(distance(&found, &expected[3 * WIDTH..]) < 1e-6 * norm(&expected));
    }
    let (network, assets) = network_with_base(&folder, false);
    let mut fine_tuned = GraphTrainer::new(&network, WIDTH, 2, &assets).unwrap();
    // A fine-tuned tensor's parameters are offsets from its pretrained weights, so they start at zero.
    let initial_parameters = [&vec![0.0; 3 * WIDTH][..], &head].concat();
    let (found, _) =
        clipped_sum_of_rows(&mut fine_tuned, &initial_parameters, &inputs, &labels, 1e3);
    assert!(distance(&found, &expected) < 1e-6 * norm(&expected));
    let rows = Rows::new(&inputs, WIDTH).unwrap();
    let expected_predictions = reference.predict(&all_weights, rows).unwrap();
    for (mut trainer, parameters) in [(frozen, head), (fine_tuned, initial_parameters)] {
        let found = trainer.predict(&parameters, rows).unwrap();
        assert!(expected_predictions.iter().zip(&found).all(|(a, b)| (a - b).abs() < 1e-6));
    }
}

#[test]
fn the_cache_of_frozen_steps_grows_only_while_writes_are_allowed() {
    let folder = tempfile::tempdir().unwrap();
    let (mut network, assets) = network_with_base(&folder, true);
    // A unique `leaky_relu` slope gives this network a cache that no other test shares.
    let step = json!({ "op": "map", "x": 1, "f": "leaky_relu", "with": [0.123] });
    network.steps[1] = serde_json::from_value(step).unwrap();
    let mut trainer = GraphTrainer::new(&network, WIDTH, 2, &assets).unwrap();
    crate::frozen_cache::tests::check_fill(&mut trainer, &weights().1, &rows(), WIDTH);
}

#[test]
fn frozen_and_fine_tuned_bases_pass_conformance() {
    let folder = tempfile::tempdir().unwrap();
    for is_frozen in [true, false] {
        let (network, assets) = network_with_base(&folder, is_frozen);
        tributary_conformance::suite_without_oracle(
            &|model, inputs, outputs| crate::trainer(model, inputs, outputs, &assets).unwrap(),
            &[(ModelSpec::Graph(network), WIDTH, 2)],
        );
    }
}

#[test]
fn missing_base_file_or_tensor_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let (network, assets) = network_with_base(&folder, true);
    let error_message = |network: &Graph, assets: &Assets| {
        GraphTrainer::new(network, WIDTH, 2, assets).unwrap_err().to_string()
    };
    let mut other = network.clone();
    other.base.as_mut().unwrap().file.sha256 = "f".repeat(64);
    let missing_file = error_message(&other, &assets);
    assert!(missing_file.contains("base model"), "{missing_file}");
    let mut other = network;
    other.base.as_mut().unwrap().frozen[0].from = Some("layer.bias".to_owned());
    let missing_tensor = error_message(&other, &assets);
    assert!(
        missing_tensor
            .contains("has no tensor layer.bias; the most similar tensor name is layer.weight"),
        "{missing_tensor}"
    );
}
