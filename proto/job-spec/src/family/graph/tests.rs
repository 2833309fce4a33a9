//! Tests of typical networks, mismatches with a job's data, and every limit.

use serde_json::{Value as Json, json};

use super::*;
use crate::JobSpec;
use crate::family::ModelSpec;

/// Sample jobs, each with a custom network.
pub(crate) const DIGITS: &str = include_str!("samples/digits-cnn.toml");
pub(crate) const TEXT: &str = include_str!("samples/text-lstm.toml");
pub(crate) const TABLE: &str = include_str!("samples/table-transformer.toml");

/// Shapes of tensors, by their names.
pub(super) type Tensors<'a> = &'a [(&'a str, &'a [u32])];

pub(super) fn network(inputs: Json, tensors: Tensors<'_>, steps: Json) -> Graph {
    let tensors = tensors
        .iter()
        .map(|(name, shape)| json!({ "name": name, "shape": shape, "initial": { "fill": 0.0 } }));
    let tensors: Vec<Json> = tensors.collect();
    let network = json!({ "inputs": inputs, "steps": steps, "tensors": tensors });
    serde_json::from_value(network).unwrap()
}

fn sample(text: &str) -> (JobSpec, Graph) {
    let job = JobSpec::from_toml(text).unwrap();
    let ModelSpec::Graph(network) = job.model.clone() else {
        panic!("the sample job's model is not a custom network")
    };
    (job, network)
}

/// A regression whose inputs are `day` and the first six of eight signal values. Its targets are the last two values
/// and `cost`.
const FORECAST: &str = include_str!("samples/forecast.toml");

/// Returns a job with `target = "features"` and its network.
pub(crate) fn forecast() -> (JobSpec, Graph) {
    sample(FORECAST)
}

fn error_after_replacing(text: &str, from: &str, to: &str) -> String {
    let changed = text.replacen(from, to, 1);
    assert_ne!(changed, text, "{from} is not in the job");
    JobSpec::from_toml(&changed).unwrap_err().to_string()
}

#[test]
fn usual_networks_have_the_shapes_of_pytorch() {
    let shapes = |text| {
        let (job, network) = sample(text);
        let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
        let layout = ParameterLayout::from_model(&job.model, inputs, outputs);
        assert_eq!(job.model.parameters(inputs, outputs), Some(layout.total() as u64));
        assert_eq!(network.tensors[0].name, layout.tensors()[0].name);
        (layout.total(), network.shapes().unwrap())
    };
    let (parameters, digits) = shapes(DIGITS);
    let first_conv_shape = vec![1, 32, 28, 28];
    let second_conv_shape = vec![1, 64, 14, 14];
    assert_eq!(
        digits[..4],
        [vec![1, 1, 28, 28], first_conv_shape.clone(), first_conv_shape.clone(), first_conv_shape]
    );
    assert_eq!(
        digits[4..8],
        [
            vec![1, 32, 14, 14],
            second_conv_shape.clone(),
            second_conv_shape.clone(),
            second_conv_shape
        ]
    );
    assert_eq!(digits[8..], [vec![1, 64, 1, 1], vec![1, 64], vec![1, 64], vec![1, 10]]);
    assert_eq!(parameters, 19_658);

    let (parameters, text) = shapes(TEXT);
    let states = [vec![1, 20, 8], vec![1, 20, 16], vec![1, 1, 16]];
    assert_eq!((&text[1..4], &text[4..]), (&states[..], &[vec![1, 16], vec![1, 1]][..]));
    assert_eq!(parameters, 3729);

    let (parameters, table) = shapes(TABLE);
    assert_eq!(table[..3], [vec![1, 3], vec![1, 5], vec![1, 3, 16]]);
    assert_eq!(table[5], [1, 5, 16]);
    assert_eq!((&*table[9], &*table[13]), (&[1, 9, 16][..], &[3, 1, 2, 9, 8][..]));
    assert_eq!((&*table[17], &*table[24]), (&[1, 1, 2, 9, 8][..], &[1, 9, 32][..]));
    assert_eq!((table[29].as_slice(), table.len()), (&[1, 1][..], 30));
    assert_eq!(parameters, 2497);
}

#[test]
fn a_network_has_to_fit_the_data() {
    let assert_message = |text: &str, from: &str, to: &str, expected: &str| {
        let error = error_after_replacing(text, from, to);
        assert!(error.contains(expected), "{expected}\n{error}");
    };
    let width_error = "the inputs take 784 values per record, but the data has 783";
    assert_message(DIGITS, "count = 784", "count = 783", width_error);
    let output_error =
        "has output shape [1, 10], but the output must be [1, 9]: one logit per class";
    assert_message(DIGITS, "\"8\", \"9\"]", "\"8\"]", output_error);
    let pixels = |count: u32| {
        format!(
            "features = [{{ kind = \"block\", prefix = \"p\", count = {count}, min = 0, max = 255 }}]"
        )
    };
    let text = |name: &str, context: u32| {
        format!(
            "text = {{ column = \"{name}\", context = {context}, tokenizer = {{ kind = \"bytes\" }} }}"
        )
    };
    let tokens = "input 0: text data requires kind = \"token\"";
    assert_message(DIGITS, &pixels(784), &text("t", 784), tokens);
    let no_text = "input 0: kind = \"token\" requires [data.text]";
    assert_message(TEXT, &text("message", 20), &pixels(20), no_text);
    let rows = "step 1 (embedding): the embedding table needs 256 rows, but has 255";
    assert_message(TEXT, "[256, 8]", "[255, 8]", rows);
    let label = "label = { column = \"complaint\", positive = \"yes\", negative = \"no\" }\n";
    assert_message(TEXT, label, "", "data.label: is missing: a custom network needs a label");
    let index_bounds_error =
        "input 0 indexes an embedding table of 8 rows and reads code0, which must be a feature";
    assert_message(TABLE, "max = 7 }", "max = 8 }", index_bounds_error);
    assert_message(
        TABLE,
        "count = 8 }",
        "count = 9 }",
        "the embedding table needs 9 rows, but has 8",
    );
    let count = "input 0: `count` must be the number of rows in its embedding table, 2 to 1048576";
    assert_message(TABLE, ", count = 8 }", " }", count);
    let misplaced_count_error = "`count` applies only to inputs of kind \"index\": remove `count`";
    assert_message(TABLE, "[1, 5] }", "[1, 5], count = 8 }", misplaced_count_error);
}

#[test]
fn numeric_targets_replace_the_label_and_are_validated() {
    let (job, network) = forecast();
    assert!(
        job.data.targets_are_features() && !job.data.has_label() && !job.data.is_language_model()
    );
    assert_eq!((job.data.input_width(), job.data.output_width()), (10, 0));
    assert_eq!((network.input_len(), job.model.parameters(10, 0)), (Some(7), Some(24)));
    let autoencoder = FORECAST
        .replace("\"features\"", "\"inputs\"")
        .replace("shape = [1, 7]", "shape = [1, 10]")
        .replace("shape = [3, 7]", "shape = [10, 10]")
        .replace("shape = [3]", "shape = [10]");
    assert_eq!(sample(&autoencoder).1.target, Some(Target::Inputs));
    // The output may have any shape with the right number of elements.
    let with_reshape = ", bias = \"b\" }, { op = \"reshape\", x = 1, to = [1, 5, 2] }]";
    sample(&autoencoder.replace(", bias = \"b\" }]", with_reshape));
    let category = "{ kind = \"category\", column = \"cost\", values = [\"low\"] }";
    let cost = "{ kind = \"numeric\", column = \"cost\", min = 0, max = 1000 }";
    sample(&autoencoder.replace(cost, category));

    let assert_message = |text: &str, from: &str, to: &str, expected: &str| {
        let error = error_after_replacing(text, from, to);
        assert!(error.contains(expected), "{expected}\n{error}");
    };
    assert_message(
        FORECAST,
        cost,
        category,
        "data.features: cost is categorical, and cannot be a regression target",
    );
    let missing = "data.label: is missing: specify the column to predict; a network that predicts features needs `model.loss`";
    assert_message(FORECAST, "target = \"features\"\n", "", missing);
    let label = "[data]\nlabel = { column = \"y\", positive = \"1\", negative = \"0\" }";
    assert_message(FORECAST, "[data]", label, "data.label: cannot be combined with `model.target`");
    let times = "intervals = [1.0]\ninputs";
    assert_message(FORECAST, "inputs", times, "model.target: cannot be combined with `intervals`");
    let output_error = "has output shape [1, 3], but the output must have one number per target (4 in total), in any \
        shape";
    let narrow = FORECAST.replace("shape = [3, 7]", "shape = [3, 6]");
    assert_message(&narrow, "[1, 7]", "[1, 6]", output_error);
    let wide = FORECAST.replace("shape = [3, 7]", "shape = [3, 10]");
    assert_message(
        &wide,
        "[1, 7]",
        "[1, 10]",
        "the remaining features are the targets, and at least one is needed",
    );
    let evaluation = "[evaluation]\nbins = 4\n\n[training]";
    assert_message(
        FORECAST,
        "[training]",
        evaluation,
        "evaluation.bins: numeric targets are evaluated",
    );
    let groups = "[[data.groups]]\ncolumn = \"sex\"\nvalues = [\"f\", \"m\"]\n\n[evaluation]\n\n[fairness]\n\
                  gate = [{ metric = \"accuracy\", by = \"sex\", difference = 0.1 }]\n\n[training]";
    assert_message(FORECAST, "[training]", groups, "fairness: needs a binary label");
    let text = "text = { column = \"t\", context = 10, tokenizer = { kind = \"bytes\" } }\n";
    let features =
        &FORECAST[FORECAST.find("features = [").unwrap()..FORECAST.find("\n[model]").unwrap()];
    assert_message(
        FORECAST,
        features,
        text,
        "model.target: applies only to numeric data, because tokens cannot",
    );
    let rows = "shape = [1, 10], kind = \"index\", count = 8";
    let with_embedding = autoencoder.replace(
        "op = \"linear\", x = 0, weight = \"w\", bias = \"b\"",
        "op = \"embedding\", x = 0, weight = \"w\"",
    );
    let with_embedding =
        with_embedding.replace("  { name = \"b\", shape = [10], initial = { fill = 0.0 } },\n", "");
    let codes = "features = [{ kind = \"block\", prefix = \"c\", count = 10, min = 0, max = 7 }]\n";
    let with_embedding = with_embedding.replace(features, codes);
    assert_message(
        &with_embedding,
        "shape = [1, 10]",
        rows,
        "embedding indices, which cannot be a regression target",
    );
}

#[test]
fn target_is_part_of_the_network_hash_and_description() {
    let (_, forecast) = forecast();
    let plain = Graph { target: None, ..forecast.clone() };
    assert_ne!(plain.hash(), forecast.hash());
    let description = "1 linear map; it learns to predict numbers, and can repeat those of records that it was trained on; \
                 graph ";
    assert!(forecast.describe(0).contains(description), "{}", forecast.describe(0));
    let autoencoder = Graph { target: Some(Target::Inputs), ..forecast };
    assert!(
        autoencoder.describe(0).contains("; it learns to reconstruct its inputs, and can repeat")
    );
    assert!(plain.describe(1).contains("own: 1 linear map; graph "));
    assert!(!serde_json::to_string(&plain).unwrap().contains("target"));
}

#[test]
fn survival_network_requires_intervals() {
    let with_duration = TABLE.replace("negative = \"0\"", "negative = \"0\", duration = \"weeks\"");
    let error = JobSpec::from_toml(&with_duration).unwrap_err().to_string();
    assert!(error.contains("\"cox\" do, and \"graph\" with `intervals`"), "{error}");
    let intervals = "family = \"graph\"\nintervals = [4, 8]";
    let error = error_after_replacing(&with_duration, "family = \"graph\"", intervals);
    assert!(error.contains("must be [1, 2]: one output per interval"), "{error}");
    let two_intervals = with_duration
        .replace("family = \"graph\"", intervals)
        .replace("\"head.weight\", shape = [1, 16]", "\"head.weight\", shape = [2, 16]");
    let two_intervals =
        two_intervals.replace("\"head.bias\", shape = [1]", "\"head.bias\", shape = [2]");
    assert!(sample(&two_intervals).1.is_time_to_event());
    let error = error_after_replacing(&two_intervals, ", duration = \"weeks\"", "");
    assert!(
        error.contains("data.label.duration: is missing: `model.intervals` applies to"),
        "{error}"
    );
    assert!(
        error_after_replacing(&two_intervals, "[4, 8]", "[8, 4]")
            .contains("end point 2 is 4 after 8")
    );
}

#[test]
fn tensor_names_and_initialisation_are_validated() {
    let assert_message = |from: &str, to: &str, expected: &str| {
        let error = error_after_replacing(DIGITS, from, to);
        assert!(error.contains(expected), "{expected}\n{error}");
    };
    let first = "name = \"body.0.weight\"";
    assert_message(first, "name = \"\"", "\"\" is not a valid tensor name");
    assert_message(first, "name = \"__metadata__\"", "is not a valid tensor name");
    assert_message(first, "name = \"a\\u001bb\"", "at most 256 printable characters on one line");
    assert_message(first, "name = \"body.0.bias\"", "\"body.0.bias\" is listed twice");
    assert_message(
        first,
        &format!("{first}, also = [\"body.0.bias\"]"),
        "\"body.0.bias\" is listed twice",
    );
    let initial =
        "\"body.0.weight\": `initial` must be between 0 and 1e30; only `fill` may be negative";
    assert_message("{ uniform = 0.3333 }", "{ uniform = -1.0 }", initial);
    assert_message("{ uniform = 0.3333 }", "{ normal = inf }", "normal: must be a finite number");
    assert_message("{ uniform = 0.3333 }", "{ fill = nan }", "fill: must be a finite number");
    assert_message(
        "inputs = [",
        "microbatch = 257\ninputs = [",
        "model.microbatch: 257: must be between 1 and",
    );
}

#[test]
fn network_size_limits_are_enforced() {
    let refused = |network: Graph| network.validate().unwrap_err().to_string();
    let (_, digits) = sample(DIGITS);
    let many = Graph { inputs: vec![digits.inputs[0].clone(); 257], ..digits.clone() };
    assert!(refused(many).contains("model.inputs: there are 257 inputs; the maximum is 256"));
    let many = Graph { steps: vec![digits.steps[2].clone(); 4097], ..digits.clone() };
    assert!(refused(many).contains("model.steps: there are 4097 steps; the maximum is 4096"));
    let many = Graph { tensors: vec![digits.tensors[0].clone(); 4097], ..digits.clone() };
    assert!(refused(many).contains("model.tensors: there are 4097 tensors; the maximum is 4096"));
    let mut large = digits.clone();
    (large.tensors[0].shape, large.tensors[0].initial) =
        (vec![8192, 4097], GraphInitial::Normal(0.1));
    assert!(
        refused(large).contains("33562624 values are initialised as `normal`, at most 33554432")
    );
    let constants = |number: f64, count: usize| {
        let constant = Constant { shape: vec![count as u32], values: vec![number; count] };
        Graph { steps: vec![Step::Constant(constant)], tensors: Vec::new(), ..digits.clone() }
    };
    assert!(constants(0.5, 60_000).validate().is_ok());
    assert!(
        refused(constants(0.5, 65_537))
            .contains("65537 numbers in \"constant\" steps; the maximum")
    );
    let long = refused(constants(0.123_456, 60_000));
    assert!(
        long.contains("bytes as JSON; the maximum is 262144: long names and constants"),
        "{long}"
    );
}

#[test]
fn memory_and_compute_estimates_follow_from_the_steps() {
    let (job, digits) = sample(DIGITS);
    let first_conv_outputs = 32 * 28 * 28;
    let second_conv_outputs = 64 * 14 * 14;
    // The convolutions keep their unfolded input windows for the backward pass. The estimate counts each value in these
    // windows as half an activation.
    let windows = (28 * 28 * 9 + 14 * 14 * 32 * 9) / 2;
    let activation_count = 784
        + 3 * first_conv_outputs
        + 32 * 14 * 14
        + 3 * second_conv_outputs
        + 64
        + 2 * 64
        + 10
        + windows;
    // Each element that pooling reads counts as one multiply-add. For the adaptive pooling, the estimate adds 2 to each
    // side of 14.
    let pools = 32 * 14 * 14 * 4 + 64 * 16 * 16;
    let multiply_adds = first_conv_outputs * 9 + second_conv_outputs * 32 * 9 + 640 + pools;
    assert_eq!(
        digits.record_costs()[0],
        RecordCost { activations: activation_count, multiply_adds, operations: 11 }
    );
    let memory = job.model.family().memory(&job.data).microbatch;
    // The estimate allows 16 bytes per activation (four times the size of an f32), and a microbatch has 32 records.
    assert_eq!(memory, Some(4 * 4 * 32 * activation_count));

    let (_, text) = sample(TEXT);
    // The LSTM keeps four gate activations in addition to each hidden state. Each of its 20 time steps counts as
    // `OPERATIONS_PER_TIME_STEP` (16) operations, and each of the network's four other steps as one.
    let activation_count = 20 + 20 * 8 + 5 * 20 * 16 + 16 + 16 + 1;
    let multiply_adds = 20 * 64 * (8 + 16) + 16;
    assert_eq!(
        text.record_costs()[0],
        RecordCost { activations: activation_count, multiply_adds, operations: 20 * 16 + 4 }
    );

    let inputs = json!([{ "shape": [1, 2, 7, 4] }, { "shape": [1, 2, 9, 4] }]);
    let steps = json!([
        { "op": "attention", "q": 0, "k": 1, "v": 1 },
        { "op": "conv", "x": 2, "weight": "w", "transposed": true },
    ]);
    let network = network(inputs, &[("w", &[2, 3, 2, 2])], steps);
    // Attention has 2 heads, 7 queries and 9 keys of width 4. The transposed convolution has 12 weights per input
    // channel, and an output of shape `[1, 3, 8, 5]`.
    let scores = 2 * 7 * 9;
    let activation_count = 2 * 7 * 4 + 2 * 9 * 4 + scores + 2 * 7 * 4 + 3 * 8 * 5 + 7 * 4 * 12 / 2;
    let multiply_adds = scores * 8 + 2 * 7 * 4 * 12;
    assert_eq!(
        network.record_costs()[0],
        RecordCost { activations: activation_count, multiply_adds, operations: 2 }
    );
    let broken = Graph { steps: Vec::new(), ..network };
    assert_eq!(broken.record_costs()[0].multiply_adds, u64::MAX);
}

/// Stewards rely on the cost estimate, so it must include every step of the network's graph.
#[test]
fn pooling_counts_towards_the_compute_estimate() {
    let pool = |settings: Json| {
        let mut pool = json!({ "op": "pool", "x": 0, "f": "mean" });
        pool.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        network(json!([{ "shape": [1, 3, 900, 900] }]), &[], json!([pool])).record_costs()[0]
    };
    let sliding = pool(json!({ "size": [401, 401], "stride": [1, 1] }));
    assert_eq!(sliding.multiply_adds, 3 * 500 * 500 * 401 * 401);
    // Each output element averages a whole column of the input.
    let adaptive = pool(json!({ "to": [1, 900] }));
    assert!(adaptive.multiply_adds >= 3 * 900 * 900);
}

#[test]
fn network_hash_covers_steps_and_initialisation() {
    let hash_with = |from: &str, to: &str| sample(&DIGITS.replacen(from, to, 1)).1.hash();
    let digits = sample(DIGITS).1;
    let hash = digits.hash();
    assert_eq!(hash.len(), 64);
    for (from, to) in [("inputs = [", "microbatch = 8\ninputs = ["), ("seed = 1", "seed = 2")] {
        assert_eq!(hash_with(from, to), hash, "{to}");
    }
    for (from, to) in [
        ("f = \"relu\"", "f = \"gelu\""),
        ("eps = 1e-5", "eps = 1e-6"),
        ("share = 0.25", "share = 0.5"),
        ("{ uniform = 0.3333 }", "{ uniform = 0.5 }"),
        ("{ uniform = 0.3333 }", "{ fill = 0.3333 }"),
    ] {
        assert_ne!(hash_with(from, to), hash, "{to}");
    }
    let renamed = DIGITS.replace("body.10", "head");
    assert_ne!(sample(&renamed).1.hash(), hash);
    let description = digits.describe(10);
    let kinds = "a network of the researcher's own: 2 convolutions, 2 norms, 2 poolings, 1 linear map; \
                 functions: relu, dropout; graph ";
    assert_eq!(description, format!("{kinds}{hash}"));
    let assert_message = |step: Json, expected: &str| {
        let description = network(json!([{ "shape": [1, 2] }]), &[], json!([step])).describe(1);
        assert!(description.contains(&format!("own: {expected}; graph")), "{description}");
    };
    assert_message(json!({ "op": "constant", "shape": [1], "values": [1] }), "1 constant");
    assert_message(json!({ "op": "combine", "x": 0, "f": "lt", "number": 0.5 }), "functions: lt");
    assert_message(json!({ "op": "reshape", "x": 0, "to": [2] }), "nothing is computed");
}
