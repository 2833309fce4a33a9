//! Tests of the output shape and errors of each kind of step (an operation in a network's graph), with sizes from
//! PyTorch's documentation where available. Operands such as `x`, `y` and `mask` are value indices: the network's
//! inputs are numbered from 0, followed by the steps' outputs.

use serde_json::{Value as Json, json};

use super::super::tests::{Tensors, network};
use super::*;

/// Returns a step's output shape for the given input shapes, or its error.
fn step(inputs: &[&[u32]], tensors: Tensors<'_>, step: Json) -> Result<Vec<u64>, String> {
    let inputs: Vec<Json> = inputs.iter().map(|shape| json!({ "shape": shape })).collect();
    let network = network(inputs.into(), tensors, json!([step]));
    let shapes = network.shapes().map_err(|error| error.problem)?;
    Ok(shapes.last().unwrap().clone())
}

fn assert_shape(inputs: &[&[u32]], tensors: Tensors<'_>, json: Json, shape: &[u64]) {
    assert_eq!(step(inputs, tensors, json.clone()).as_deref(), Ok(shape), "{json}");
}

fn assert_rejected(inputs: &[&[u32]], tensors: Tensors<'_>, json: Json, expected: &str) {
    let problem = step(inputs, tensors, json.clone()).unwrap_err();
    assert!(problem.contains(expected), "{json}\n{expected}\n{problem}");
}

#[test]
fn convolutions_have_the_sizes_of_pytorch() {
    let conv = |extra_fields: Json| {
        let mut step = json!({ "op": "conv", "x": 0, "weight": "w" });
        step.as_object_mut().unwrap().extend(extra_fields.as_object().unwrap().clone());
        step
    };
    let stride = conv(json!({ "stride": [2] }));
    assert_shape(&[&[1, 16, 50]], &[("w", &[33, 16, 3])], stride, &[1, 33, 24]);
    let all = conv(json!({ "stride": [2, 1], "padding": [4, 2], "dilation": [3, 1], "bias": "b" }));
    let tensors: Tensors<'_> = &[("w", &[33, 16, 3, 5]), ("b", &[33])];
    assert_shape(&[&[1, 16, 50, 100]], tensors, all, &[1, 33, 26, 100]);
    let conv_3d = conv(json!({ "stride": [2, 1, 1], "padding": [4, 2, 0] }));
    assert_shape(
        &[&[1, 16, 10, 50, 100]],
        &[("w", &[33, 16, 3, 5, 2])],
        conv_3d,
        &[1, 33, 8, 50, 99],
    );
    assert_shape(
        &[&[1, 8, 5, 5]],
        &[("w", &[8, 1, 3, 3])],
        conv(json!({ "groups": 8 })),
        &[1, 8, 3, 3],
    );
    let transposed = json!({ "transposed": true, "stride": [2, 1], "padding": [4, 2] });
    assert_shape(
        &[&[1, 16, 50, 100]],
        &[("w", &[16, 33, 3, 5])],
        conv(transposed),
        &[1, 33, 93, 100],
    );
    let upsampling = json!({
        "transposed": true, "stride": [2, 2], "padding": [1, 1], "output_padding": [1, 1],
    });
    assert_shape(
        &[&[1, 16, 6, 6]],
        &[("w", &[16, 16, 3, 3])],
        conv(upsampling.clone()),
        &[1, 16, 12, 12],
    );

    let image: &[&[u32]] = &[&[1, 16, 6, 6]];
    let weight: Tensors<'_> = &[("w", &[8, 16, 3, 3])];
    for (extra_fields, expected) in [
        (
            json!({ "stride": [2] }),
            "step 1 (conv): `stride` is [2]: needs one number for each of 2",
        ),
        (
            json!({ "stride": [2, 0] }),
            "`stride` is [2, 0]: needs one number for each of 2 dimensions, each at least 1",
        ),
        (json!({ "output_padding": [1, 1] }), "only to transposed convolutions: remove it"),
        (json!({ "groups": 2 }), "a weight of [8, 16, 3, 3] with `groups` = 2 does not match 16"),
        (json!({ "groups": 0 }), "with `groups` = 0 does not match 16 input channels"),
        (json!({ "transposed": true }), "does not match 16 input channels"),
        (
            json!({ "dilation": [3, 3] }),
            "windows of [3, 3] do not fit into [1, 16, 6, 6]: use smaller",
        ),
        (json!({ "weight": "v" }), "there is no tensor \"v\": add it to `tensors`"),
    ] {
        assert_rejected(image, weight, conv(extra_fields), expected);
    }
    let excess_output_padding = json!({ "transposed": true, "output_padding": [1, 1] });
    assert_rejected(
        image,
        &[("w", &[16, 8, 3, 3])],
        conv(excess_output_padding),
        "the output for [1, 16, 6, 6] is empty or invalid: use less",
    );
    let bias: Tensors<'_> = &[("w", &[8, 16, 3, 3]), ("b", &[9])];
    assert_rejected(
        image,
        bias,
        conv(json!({ "bias": "b" })),
        "tensor \"b\" has shape [9], expected [8]",
    );
    assert_rejected(
        &[&[1, 16]],
        weight,
        conv(json!({})),
        "cannot process [1, 16] with 2 spatial dimensions",
    );
    assert_rejected(
        image,
        &[("w", &[8])],
        conv(json!({})),
        "`weight` has shape [8], expected [out, channels",
    );
}

#[test]
fn pooling_resizing_and_padding_have_the_sizes_of_pytorch() {
    let image: &[&[u32]] = &[&[1, 16, 50, 32]];
    let pool = |extra_fields: Json| {
        let mut step = json!({ "op": "pool", "x": 0, "f": "max" });
        step.as_object_mut().unwrap().extend(extra_fields.as_object().unwrap().clone());
        step
    };
    for (extra_fields, height, width) in [
        (json!({ "size": [3, 3], "stride": [2, 2] }), 24, 15),
        (json!({ "size": [3, 3], "stride": [2, 2], "ceil": true }), 25, 16),
        (json!({ "size": [2, 2] }), 25, 16),
        (json!({ "size": [3, 3], "stride": [2, 2], "padding": [1, 1] }), 25, 16),
        // Rounding up would add a second window along the width, but that window is dropped because it would start
        // outside the image.
        (json!({ "size": [1, 1], "stride": [49, 32], "ceil": true }), 2, 1),
        (json!({ "to": [5, 7] }), 5, 7),
    ] {
        assert_shape(image, &[], pool(extra_fields), &[1, 16, height, width]);
    }
    for (extra_fields, expected) in [
        (
            json!({}),
            "cannot process [1, 16, 50, 32] with 0 spatial dimensions: there must be one to three",
        ),
        (json!({ "size": [60, 2] }), "windows of [60, 2] do not fit into [1, 16, 50, 32]"),
        (
            json!({ "size": [3, 3], "padding": [2, 1] }),
            "`padding` must be at most half of the window size",
        ),
        (
            json!({ "size": [3, 3], "without_padding": true }),
            "applies only to mean pooling: remove it",
        ),
        (json!({ "to": [5, 7], "size": [2, 2] }), "leave out either `to` or all of `size`"),
        (json!({ "to": [5, 0] }), "[5, 0] has a dimension of size 0"),
    ] {
        assert_rejected(image, &[], pool(extra_fields), expected);
    }
    let resize = json!({ "op": "resize", "x": 0, "to": [100, 64], "f": "nearest" });
    assert_shape(image, &[], resize, &[1, 16, 100, 64]);
    let corners =
        json!({ "op": "resize", "x": 0, "to": [9, 9], "f": "nearest", "align_corners": true });
    assert_rejected(
        image,
        &[],
        corners,
        "`align_corners` does not apply to `nearest`: remove `align_corners`",
    );
    let pad = |by: &[u32]| json!({ "op": "pad", "x": 0, "by": by });
    assert_shape(image, &[], pad(&[1, 2, 3, 4]), &[1, 16, 57, 35]);
    assert_rejected(
        image,
        &[],
        pad(&[1, 2, 3]),
        "`by` has 3 numbers: needs two per padded dimension",
    );
    assert_rejected(image, &[], pad(&[0; 10]), "`by` has 10 numbers");
}

#[test]
fn products_need_matrices_that_fit() {
    let linear = json!({ "op": "linear", "x": 0, "weight": "w", "bias": "b" });
    let tensors: Tensors<'_> = &[("w", &[7, 5]), ("b", &[7])];
    assert_shape(&[&[1, 3, 5]], tensors, linear.clone(), &[1, 3, 7]);
    assert_rejected(
        &[&[1, 3, 4]],
        tensors,
        linear.clone(),
        "a weight of [7, 5] expects 5 input features",
    );
    assert_rejected(
        &[&[1, 5]],
        &[("w", &[7]), ("b", &[7])],
        linear,
        "needs an input of shape [.., in] and a weight",
    );

    let matmul = json!({ "op": "matmul", "x": 0, "y": 1 });
    assert_shape(&[&[1, 1, 3, 5], &[1, 4, 5, 2]], &[], matmul.clone(), &[1, 4, 3, 2]);
    assert_rejected(
        &[&[1, 3, 5], &[1, 4, 2]],
        &[],
        matmul.clone(),
        "[1, 3, 5] has 5 columns, but [1, 4, 2]",
    );
    assert_rejected(
        &[&[1, 3, 5], &[1]],
        &[],
        matmul.clone(),
        "needs operands of shapes [.., n, k] and [.., k, m]",
    );
    assert_rejected(
        &[&[1, 3, 2, 5], &[1, 4, 5, 2]],
        &[],
        matmul,
        "[1, 3] and [1, 4] cannot be broadcast",
    );

    let recurrent = |kind: &str| {
        json!({
            "op": "recurrent", "x": 0, "kind": kind, "input_weight": "i", "state_weight": "s",
            "input_bias": "b",
        })
    };
    let tensors: Tensors<'_> = &[("i", &[12, 5]), ("s", &[12, 3]), ("b", &[12])];
    assert_shape(&[&[1, 9, 5]], tensors, recurrent("lstm"), &[1, 9, 3]);
    assert_rejected(
        &[&[1, 9, 5]],
        tensors,
        recurrent("gru"),
        "has shape [12, 3], expected [3 * width, width]",
    );
    assert_rejected(
        &[&[1, 9, 4]],
        tensors,
        recurrent("lstm"),
        "`input_weight` has shape [12, 5], expected [12, 4]",
    );
    assert_rejected(
        &[&[1, 9]],
        tensors,
        recurrent("lstm"),
        "the input has shape [1, 9], expected [n, time_steps, in]",
    );
}

#[test]
fn norms_scale_channels_or_the_last_dimensions() {
    let norm = |kind: &str, extra_fields: Json| {
        let mut step = json!({ "op": "norm", "x": 0, "kind": kind, "eps": 1e-5, "weight": "w" });
        step.as_object_mut().unwrap().extend(extra_fields.as_object().unwrap().clone());
        step
    };
    let image: &[&[u32]] = &[&[1, 6, 4, 5]];
    assert_shape(image, &[("w", &[6])], norm("group", json!({ "groups": 3 })), &[1, 6, 4, 5]);
    assert_shape(image, &[("w", &[5])], norm("rms", json!({})), &[1, 6, 4, 5]);
    assert_shape(image, &[("w", &[4, 5])], norm("layer", json!({ "dims": 2 })), &[1, 6, 4, 5]);
    let weight: Tensors<'_> = &[("w", &[6])];
    for (kind, extra_fields, expected) in [
        (
            "group",
            json!({}),
            "`groups` is missing: set it (to the channel count for an instance norm)",
        ),
        ("group", json!({ "groups": 4 }), "6 channels cannot be split into 4 equal groups"),
        ("group", json!({ "groups": 0 }), "6 channels cannot be split into 0 equal groups"),
        ("group", json!({ "groups": 2, "dims": 2 }), "`dims` is for `layer` and `rms`"),
        ("layer", json!({ "groups": 2 }), "`groups` is for `group` norms only: remove `groups`"),
        ("layer", json!({}), "tensor \"w\" has shape [6], expected [5]"),
        ("layer", json!({ "dims": 0 }), "`dims` is 0: must be from 1 to the 4 dimensions"),
        ("layer", json!({ "dims": 5 }), "`dims` is 5"),
        ("rms", json!({ "bias": "w" }), "has no `bias`: leave it out"),
        ("rms", json!({ "eps": -1.0 }), "`eps` is -1: must be non-negative"),
    ] {
        assert_rejected(image, weight, norm(kind, extra_fields), expected);
    }
    assert_rejected(
        &[&[1]],
        weight,
        norm("group", json!({ "groups": 1 })),
        "the input has shape [1], expected [n, channels",
    );
}

#[test]
fn attention_needs_queries_keys_and_values_that_fit() {
    let attention = |extra_fields: Json| {
        let mut step = json!({ "op": "attention", "q": 0, "k": 1, "v": 2 });
        step.as_object_mut().unwrap().extend(extra_fields.as_object().unwrap().clone());
        step
    };
    let qkv_and_mask: [&[u32]; 4] = [&[1, 2, 7, 4], &[1, 2, 9, 4], &[1, 2, 9, 3], &[1, 7, 9]];
    assert_shape(&qkv_and_mask, &[], attention(json!({ "causal": true })), &[1, 2, 7, 3]);
    assert_shape(
        &qkv_and_mask,
        &[],
        attention(json!({ "mask": 3, "adds_mask": true })),
        &[1, 2, 7, 3],
    );
    for (extra_fields, expected) in [
        (json!({ "mask": 3, "causal": true }), "has a mask and is `causal`: remove `causal`"),
        (json!({ "mask": 0 }), "cannot be broadcast"),
        (json!({ "adds_mask": true }), "`adds_mask` without a mask: remove `adds_mask`"),
        (
            json!({ "v": 0 }),
            "needs [.., queries, width], [.., keys, width] and [.., keys, value_width]",
        ),
    ] {
        assert_rejected(&qkv_and_mask, &[], attention(extra_fields), expected);
    }
    let flat: [&[u32]; 3] = [&[1], &[1, 9, 4], &[1, 9, 3]];
    assert_rejected(
        &flat,
        &[],
        attention(json!({})),
        "`q`, `k` and `v` need at least two dimensions each",
    );
    let with_oversized_mask: [&[u32]; 4] = [&[1, 7, 4], &[1, 9, 4], &[1, 9, 3], &[1, 2, 7, 9]];
    assert_rejected(
        &with_oversized_mask,
        &[],
        attention(json!({ "mask": 3 })),
        "a mask of shape [1, 2, 7, 9] does not match",
    );
}

#[test]
fn reshaping_steps_infer_shapes_and_reject_mismatches() {
    let x: &[&[u32]] = &[&[1, 6, 4], &[1, 6, 1]];
    assert_shape(x, &[], json!({ "op": "reshape", "x": 0, "to": [3, 8] }), &[3, 8]);
    assert_shape(x, &[], json!({ "op": "permute", "x": 0, "to": [2, 0, 1] }), &[4, 1, 6]);
    assert_shape(
        x,
        &[],
        json!({ "op": "slice", "x": 0, "dim": 1, "from": 1, "to": 6, "step": 2 }),
        &[1, 3, 4],
    );
    assert_shape(x, &[], json!({ "op": "cat", "x": [0, 1, 0], "dim": 2 }), &[1, 6, 9]);
    assert_shape(x, &[], json!({ "op": "expand", "x": 1, "to": [2, 1, 6, 5] }), &[2, 1, 6, 5]);
    assert_shape(
        x,
        &[],
        json!({ "op": "reduce", "x": 0, "f": "mean", "dims": [2, 1] }),
        &[1, 1, 1],
    );
    assert_shape(x, &[], json!({ "op": "softmax", "x": 0, "dim": 2 }), &[1, 6, 4]);
    for (step, expected) in [
        (json!({ "op": "reshape", "x": 0, "to": [3, 7] }), "have different numbers of elements"),
        (
            json!({ "op": "reshape", "x": 0, "to": [1, 1, 1, 1, 1, 1, 1, 6, 4] }),
            "9 dimensions; the maximum is 8",
        ),
        (
            json!({ "op": "permute", "x": 0, "to": [2, 0, 0] }),
            "must name each dimension of [1, 6, 4] once",
        ),
        (json!({ "op": "permute", "x": 0, "to": [1, 0] }), "must name each dimension"),
        (
            json!({ "op": "slice", "x": 0, "dim": 1, "from": 1, "to": 7 }),
            "invalid slice 1..7 with step 1 of a dimension of size 6",
        ),
        (json!({ "op": "slice", "x": 0, "dim": 1, "from": 3, "to": 3 }), "invalid slice 3..3"),
        (json!({ "op": "slice", "x": 0, "dim": 1, "from": 0, "to": 3, "step": 0 }), "with step 0"),
        (
            json!({ "op": "slice", "x": 0, "dim": 3, "from": 0, "to": 1 }),
            "[1, 6, 4] has no dimension 3",
        ),
        (
            json!({ "op": "cat", "x": [0, 1], "dim": 1 }),
            "may differ only in the size of dimension 1",
        ),
        (json!({ "op": "cat", "x": [], "dim": 1 }), "`x` must list at least one value"),
        (json!({ "op": "expand", "x": 0, "to": [1, 6, 8] }), "only sizes of 1 can be repeated"),
        (
            json!({ "op": "reduce", "x": 0, "f": "max", "dims": [] }),
            "`dims` must name at least one",
        ),
        (json!({ "op": "reduce", "x": 0, "f": "max", "dims": [1, 1] }), "and each once"),
        (json!({ "op": "softmax", "x": 0, "dim": 3 }), "has no dimension 3"),
    ] {
        assert_rejected(x, &[], step, expected);
    }
}

#[test]
fn elementwise_steps_broadcast_and_validate_their_operands() {
    let x: &[&[u32]] = &[&[1, 6, 4], &[1, 6, 1], &[1, 5]];
    assert_shape(
        x,
        &[],
        json!({ "op": "map", "x": 0, "f": "clamp", "with": [0.0, 6.0] }),
        &[1, 6, 4],
    );
    assert_shape(x, &[], json!({ "op": "combine", "x": 1, "f": "prelu", "y": 0 }), &[1, 6, 4]);
    assert_shape(x, &[], json!({ "op": "combine", "x": 1, "f": "div", "number": 2 }), &[1, 6, 1]);
    assert_shape(
        x,
        &[],
        json!({ "op": "fill", "x": 1, "mask": 0, "number": "lowest" }),
        &[1, 6, 4],
    );
    assert_shape(x, &[], json!({ "op": "fill", "x": 0, "mask": 1, "y": 1 }), &[1, 6, 4]);
    assert_shape(x, &[], json!({ "op": "constant", "shape": [2, 3], "values": [1.5] }), &[2, 3]);
    assert_shape(x, &[], json!({ "op": "constant", "shape": [], "values": [1.5] }), &[]);
    for (step, expected) in [
        (
            json!({ "op": "map", "x": 0, "f": "pow" }),
            "`with` has length 0, but this function requires length 1",
        ),
        (json!({ "op": "map", "x": 0, "f": "clamp" }), "this function requires length 1 or 2"),
        (
            json!({ "op": "map", "x": 0, "f": "relu", "with": [1.0] }),
            "has length 1, but this function requires length 0",
        ),
        (json!({ "op": "combine", "x": 0, "f": "add" }), "give exactly one of `y` and `number`"),
        (json!({ "op": "combine", "x": 0, "f": "add", "y": 1, "number": 1.0 }), "exactly one of"),
        (
            json!({ "op": "combine", "x": 0, "f": "add", "y": 2 }),
            "[1, 6, 4] and [1, 5] cannot be broadcast",
        ),
        (json!({ "op": "fill", "x": 0, "mask": 1 }), "needs one fill value"),
        (
            json!({ "op": "dropout", "x": 0, "share": 1.0 }),
            "the dropout rate is 1: must be at least 0 and",
        ),
        (
            json!({ "op": "constant", "shape": [2, 3], "values": [1.5, 2.5] }),
            "2 numbers do not match the shape [2, 3]",
        ),
    ] {
        assert_rejected(x, &[], step, expected);
    }
    // TOML allows numbers that JSON cannot represent.
    let step = "op = \"map\"\nx = 0\nf = \"pow\"\nwith = [inf]";
    let steps = vec![toml::from_str(step).unwrap()];
    let network = Graph { steps, ..network(json!([{ "shape": [1, 3] }]), &[], json!([])) };
    let error = network.shapes().unwrap_err().to_string();
    assert!(error.contains("`with` must be finite, but contains inf"), "{error}");
}

#[test]
fn embedding_indices_allow_lookup_but_no_arithmetic() {
    let infer_shapes = |steps: Json, tensors: Tensors<'_>| {
        let inputs = json!([
            { "shape": [1, 4], "kind": "index", "count": 6 },
            { "shape": [1, 4], "kind": "token" },
            { "shape": [1, 4] },
        ]);
        let network = network(inputs, tensors, steps);
        // The vocabulary has nine tokens.
        network.shapes_for(9).map_err(|error| error.problem)
    };
    let embedding = |x: u32| json!({ "op": "embedding", "x": x, "weight": "w" });
    let joined = json!([
        { "op": "cat", "x": [0, 1], "dim": 1 },
        { "op": "reshape", "x": 3, "to": [1, 2, 4] },
        { "op": "permute", "x": 4, "to": [0, 2, 1] },
        { "op": "slice", "x": 5, "dim": 1, "from": 0, "to": 1 },
        { "op": "expand", "x": 6, "to": [1, 3, 2] },
        embedding(7),
    ]);
    let shapes = infer_shapes(joined.clone(), &[("w", &[9, 5])]).unwrap();
    assert_eq!(shapes.last().unwrap(), &[1, 3, 2, 5]);
    let check_rejection = |steps: Json, expected: &str| {
        let problem = infer_shapes(steps, &[("w", &[8, 5])]).unwrap_err();
        assert!(problem.contains(expected), "{expected}\n{problem}");
    };
    check_rejection(joined, "step 8 (embedding): the embedding table needs 9 rows, but has 8");
    check_rejection(
        json!([embedding(2)]),
        "value 2 does not hold embedding indices: read an input of the",
    );
    check_rejection(
        json!([{ "op": "combine", "x": 2, "f": "mul", "y": 0 }]),
        "step 3 (combine): value 0 holds embedding indices, which can only be reshaped, sliced,",
    );
    check_rejection(
        json!([{ "op": "cat", "x": [2, 1], "dim": 1 }]),
        "value 1 holds embedding indices, and",
    );
    check_rejection(
        json!([{ "op": "slice", "x": 0, "dim": 1, "from": 0, "to": 1 }]),
        "outputs embedding indices",
    );
    let weight = json!([{ "op": "embedding", "x": 0, "weight": "w" }]);
    let problem = infer_shapes(weight, &[("w", &[8])]).unwrap_err();
    assert!(problem.contains("`weight` has shape [8], expected [rows, width]"), "{problem}");
}

#[test]
fn forward_references_and_unused_parts_are_rejected() {
    let x = json!([{ "shape": [1, 4] }]);
    let relu = |x: u32| json!({ "op": "map", "x": x, "f": "relu" });
    let shape_error = |steps: Json, tensors: Tensors<'_>| {
        let error = network(x.clone(), tensors, steps).shapes().unwrap_err();
        (error.field, error.problem)
    };
    let (field, problem) = shape_error(json!([relu(1)]), &[]);
    assert_eq!(field, "model.steps");
    assert_eq!(problem, "step 1 (map): reads value 1: steps can read only earlier values");
    let (_, problem) = shape_error(json!([relu(0), relu(0), relu(1)]), &[]);
    assert_eq!(
        problem,
        "step 2 (map): the network's output does not depend on this step: remove the step"
    );
    let (_, problem) = shape_error(json!([]), &[]);
    assert!(problem.contains("the network has no steps"), "{problem}");
    let (field, problem) = shape_error(json!([relu(0)]), &[("w", &[3])]);
    assert_eq!(
        (&*field, &*problem),
        ("model.tensors", "\"w\" is not used by any step: remove the tensor")
    );
    let (field, problem) = shape_error(json!([relu(0)]), &[("w", &[3, 0])]);
    assert_eq!((&*field, &*problem), ("model.tensors", "\"w\": [3, 0] has a dimension of size 0"));
    for (shape, expected) in [
        (json!([4]), "input 0: [4] must begin with a batch dimension of 1"),
        (json!([1, 0]), "has a dimension of size 0"),
        (json!([1, u32::MAX, u32::MAX, 2]), "too many elements"),
        (json!([1, 1, 1, 1, 1, 1, 1, 1, 1]), "9 dimensions; the maximum is 8"),
    ] {
        let network = network(json!([{ "shape": shape }]), &[], json!([relu(0)]));
        let error = network.shapes().unwrap_err();
        assert!(error.field == "model.inputs" && error.problem.contains(expected), "{error}");
    }
    // Each step doubles the number of elements.
    let double = |x: u32| json!({ "op": "cat", "x": [x, x], "dim": 1 });
    let (_, problem) = shape_error((0..70).map(double).collect(), &[]);
    assert!(problem.contains("too many elements"), "{problem}");
}
