//! Removes an earlier job's weights from a custom network, so that the same architecture can learn from scratch.
//!
//! This module reads no file.

use tributary_job::family::Graph;
use tributary_job::family::graph::{GraphInitial, GraphTensor, Step};

/// The start of the names under which `tributary.export` moves a network's large constants into its tensor file.
const CONSTANT_PREFIX: &str = "constant #";

/// The deviation of a tensor that belongs to no known kind of layer, such as a table of positions.
const OTHER_DEVIATION: f64 = 0.02;

/// Returns the network in which every tensor from the base or the tensor file is drawn anew, and trained.
pub(super) fn redraw(network: &Graph) -> Graph {
    let mut fresh = network.clone();
    let carried = fresh.tensor_file.take().map(|file| file.trained).unwrap_or_default();
    for tensor in &mut fresh.tensors {
        if tensor.base.take().is_some() || carried.contains(&tensor.name) {
            tensor.initial = choose_initial(network, &tensor.name);
        }
    }
    let Some(mut base) = fresh.base.take() else { return fresh };
    let learned = base.frozen.extract_if(.., |tensor| !tensor.name.starts_with(CONSTANT_PREFIX));
    let thawed: Vec<GraphTensor> = learned
        .map(|tensor| GraphTensor {
            initial: choose_initial(network, &tensor.name),
            name: tensor.name,
            shape: tensor.shape,
            base: None,
            also: Vec::new(),
        })
        .collect();
    fresh.tensors.splice(..0, thawed);
    fresh.base = (!base.frozen.is_empty()).then_some(base);
    fresh
}

/// Returns the rule by which PyTorch initialises a tensor of the layer that reads it.
fn choose_initial(network: &Graph, name: &str) -> GraphInitial {
    let shape = |name: &str| {
        network.tensor_shapes().find(|(own, _)| *own == name).map_or(&[][..], |(_, shape)| shape)
    };
    let scaled_by = |weight: &str| {
        let fan_in: f64 = shape(weight).iter().skip(1).map(|size| f64::from(*size)).product();
        GraphInitial::Uniform(fan_in.sqrt().recip())
    };
    let is_scale = shape(name).len() == 1 && name.ends_with("weight");
    match network.steps.iter().find(|step| step.tensors().contains(&name)) {
        Some(Step::Linear(layer)) => scaled_by(&layer.weight),
        Some(Step::Conv(layer)) => scaled_by(&layer.weight),
        Some(Step::Recurrent(layer)) => scaled_by(&layer.state_weight),
        Some(Step::Embedding(_)) => GraphInitial::Normal(1.0),
        Some(Step::Norm(layer)) => {
            GraphInitial::Fill(f64::from(layer.weight.as_deref() == Some(name)))
        }
        // A batch norm is spelled out in elementary steps.
        _ if is_scale || name.ends_with("running_var") => GraphInitial::Fill(1.0),
        _ => GraphInitial::Normal(OTHER_DEVIATION),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_job::family::Family as _;

    use super::*;

    #[test]
    fn frozen_and_tuned_tensors_are_drawn_anew_and_the_head_keeps_its_rule() {
        let network: Graph = serde_json::from_value(json!({
            "inputs": [{ "shape": [1, 16] }],
            "steps": [
                { "op": "linear", "x": 0, "weight": "frozen" },
                { "op": "linear", "x": 1, "weight": "tuned" },
                { "op": "linear", "x": 2, "weight": "head" },
            ],
            "tensors": [
                { "name": "tuned", "shape": [3, 4], "initial": { "fill": 0.0 }, "base": "w" },
                { "name": "head", "shape": [1, 3], "initial": { "normal": 0.1 } },
            ],
            "base": {
                "name": "earlier",
                "file": { "name": "model.safetensors", "bytes": 8, "sha256": "0".repeat(64) },
                "frozen": [{ "name": "frozen", "shape": [4, 16] }],
            },
        }))
        .unwrap();
        let fresh = redraw(&network);
        fresh.validate().unwrap();
        assert_eq!(fresh.base, None);
        assert_eq!(
            Vec::from_iter(fresh.tensors.into_iter().map(|tensor| tensor.initial)),
            [GraphInitial::Uniform(0.25), GraphInitial::Uniform(0.5), GraphInitial::Normal(0.1)]
        );
    }
}
