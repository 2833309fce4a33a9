//! Released trees in XGBoost's own form: `xgboost.Booster(model_file = "xgboost.json")`, and so in whatever reads that.
//!
//! A tree whose levels ask one question each is written out as an ordinary one. Its columns are those of the job, with
//! numbers as they are in the table. Categories are those of the job in its order, by name, so that data frames can be given
//! as they are.

use serde_json::{Value, json};
use tributary_job::LabelScale;
use tributary_job::ParameterLayout;
use tributary_job::family::Trees;
use tributary_job::family::trees::{Forest, Split, bin, edges};
use tributary_job::spec::ModelSpec;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues, Scale};

use crate::description::ModelDescription;
use crate::export::{ExportError, ModelFile, decode_model};

/// Name of the file.
pub const FILE: &str = "xgboost.json";

/// The version of XGBoost whose form this is.
const VERSION: [u32; 3] = [3, 2, 0];

/// What XGBoost has in the place of the root's parent.
const NO_PARENT: u32 = i32::MAX as u32;

/// The file of a released model, whose own file has these bytes.
///
/// # Errors
/// If that one does not have the parameters of such a model.
pub(crate) fn file(bytes: &[u8], trees: &Trees, data: &DataSpec) -> Result<Vec<u8>, ExportError> {
    let outputs = data.output_width();
    let model = ModelSpec::Trees(trees.clone());
    let layout = ParameterLayout::of(&model, data.input_width(), outputs);
    let ModelFile { parameters, metadata } = decode_model(bytes, &layout)?;
    let normalisation = ModelDescription::from_metadata(&metadata)?.normalisation;
    let Some(forest) = Forest::new(trees, outputs, &parameters) else {
        return Err(ExportError::Length { expected: layout.total(), found: parameters.len() });
    };
    let scale = LabelScale::of(data, &normalisation);
    Ok(format!("{}\n", of(&forest, data, scale)).into_bytes())
}

fn of(forest: &Forest<'_>, data: &DataSpec, scale: Option<LabelScale>) -> Value {
    // What an output is in XGBoost's unit: of a number that of the table, of a count the logarithm of its rate.
    let baseline: f64 = forest.baseline().iter().map(|rate| f64::from(*rate)).sum();
    let (unit, mean) = match (scale, &data.label.values) {
        // Of a time to an event the logarithm of how many are to be expected by the last end.
        _ if data.label.duration.is_some() => (1.0, baseline.ln() as f32),
        (Some(scale), LabelValues::Count { .. }) => (1.0, scale.answer(0.0, None).ln() as f32),
        (Some(scale), _) => (scale.unit as f32, scale.mean as f32),
        (None, _) => (1.0, 0.0),
    };
    let columns = columns(data);
    let outputs = forest.shape().outputs();
    let mut trees = Vec::new();
    for number in 0..forest.grown() {
        let ((splits, leaves), weight) = (forest.tree(number), forest.weight(number));
        for output in 0..outputs {
            let own = leaves.iter().skip(output).step_by(outputs);
            // What all records begin with is in the first tree of each output.
            let start = if number == 0 { mean + unit * forest.start()[output] } else { 0.0 };
            let leaves: Vec<f32> = own.map(|leaf| start + unit * weight * leaf).collect();
            trees.push(tree(trees.len(), &splits, &leaves, &columns));
        }
    }
    let classes: Vec<usize> = (0..trees.len()).map(|tree| tree % outputs).collect();
    let rounds: Vec<usize> = (0..=forest.grown()).map(|round| round * outputs).collect();
    let (names, kinds): (Vec<&str>, Vec<&str>) = columns
        .iter()
        .map(|column| (column.name.as_str(), if column.scale.is_some() { "float" } else { "c" }))
        .unzip();
    let plain = |name: &str| json!({ "name": name, "reg_loss_param": { "scale_pos_weight": "1" } });
    // An event is a count that is 0 or 1.
    let is_event = data.label.duration.is_some();
    let is_count = is_event || matches!(data.label.values, LabelValues::Count { .. });
    // The score that each objective takes for an output of 0.
    let (objective, classes_in_all, base) = match data.label.values {
        LabelValues::Number { .. } => (plain("reg:squarederror"), 0, "0E0"),
        _ if is_count => {
            let parameter = json!({ "max_delta_step": "0.7" });
            (json!({ "name": "count:poisson", "poisson_regression_param": parameter }), 0, "1E0")
        }
        _ if outputs == 1 => (plain("binary:logistic"), 0, "5E-1"),
        _ => {
            let parameter = json!({ "num_class": outputs.to_string() });
            let objective =
                json!({ "name": "multi:softprob", "softmax_multiclass_param": parameter });
            (objective, outputs, "5E-1")
        }
    };
    json!({
        "version": VERSION,
        "learner": {
            "attributes": if is_event { attributes(forest, data) } else { json!({}) },
            "feature_names": names,
            "feature_types": kinds,
            "learner_model_param": {
                "base_score": base,
                "boost_from_average": "0",
                "num_class": classes_in_all.to_string(),
                "num_feature": columns.len().to_string(),
                "num_target": "1",
            },
            "objective": objective,
            "gradient_booster": {
                "name": "gbtree",
                "model": {
                    "gbtree_model_param":
                        { "num_parallel_tree": "1", "num_trees": trees.len().to_string() },
                    "iteration_indptr": rounds,
                    "tree_info": classes,
                    "trees": trees,
                    "cats": categories(&columns),
                },
            },
        },
    })
}

/// What `Booster.attributes` says of a model of times to an event.
fn attributes(forest: &Forest<'_>, data: &DataSpec) -> Value {
    let (all, mut sum) = (forest.baseline().iter().sum::<f32>(), 0.0);
    let shares = forest.baseline().iter().zip(forest.intervals()).map(|(rate, end)| {
        sum += rate / all;
        format!("{end}: {sum:.4}")
    });
    let shares = shares.collect::<Vec<_>>().join(", ");
    let duration = data.label.duration.as_deref().unwrap_or_default();
    json!({
        "prediction": "events to be expected by the last end; the probability of the event by then is 1 - exp(-prediction)",
        "by_each_end": format!("the prediction's share by each end of {duration}: {shares}"),
    })
}

/// A column as XGBoost has it.
struct Column {
    name: String,
    /// Of numbers.
    scale: Option<Scale>,
    /// Whether a missing cell counts as 0 on that scale.
    is_plain: bool,
    /// Of categories.
    values: Vec<String>,
}

fn columns(data: &DataSpec) -> Vec<Column> {
    let mut all = Vec::new();
    for feature in &data.features {
        let scale = Scale::of(feature);
        let values = match feature {
            FeatureSpec::Category { values, .. } => values.as_slice(),
            _ => &[],
        };
        all.extend(feature.columns().map(|column| Column {
            name: column.into_owned(),
            scale,
            is_plain: scale.is_some() && !feature.is_standardised(),
            values: values.to_vec(),
        }));
    }
    all
}

/// The names of categories, with which XGBoost finds those of a data frame.
fn categories(columns: &[Column]) -> Value {
    let (mut segments, mut encoders, mut sorted) = (vec![0], Vec::new(), Vec::new());
    for column in columns {
        let mut offsets = if column.values.is_empty() { Vec::new() } else { vec![0] };
        let mut bytes: Vec<i8> = Vec::new();
        for value in &column.values {
            bytes.extend(value.bytes().map(|byte| byte as i8));
            offsets.push(bytes.len());
        }
        let mut order: Vec<usize> = (0..column.values.len()).collect();
        order.sort_by(|a, b| column.values[*a].as_bytes().cmp(column.values[*b].as_bytes()));
        sorted.extend(order);
        segments.push(sorted.len());
        encoders.push(json!({ "offsets": offsets, "values": bytes }));
    }
    json!({ "enc": encoders, "feature_segments": segments, "sorted_idx": sorted })
}

/// A tree in full: node `i` has the children `2 i + 1` and `2 i + 2`.
fn tree(id: usize, splits: &[Split], leaves: &[f32], columns: &[Column]) -> Value {
    let inner = leaves.len() - 1;
    let nodes = inner + leaves.len();
    let (mut conditions, mut indices) = (Vec::new(), Vec::new());
    let (mut kinds, mut defaults) = (Vec::new(), Vec::new());
    let (mut listed, mut listing) = (Vec::new(), Vec::new());
    let (mut starts, mut sizes, mut swapped) = (Vec::new(), Vec::new(), Vec::new());
    for (level, split) in splits.iter().enumerate() {
        let column = columns.get(split.column);
        let scale = column.and_then(|column| column.scale);
        let (bins, missing) = split.right.split_at(split.right.len() - 1);
        let first = bins.iter().position(|right| *right);
        let missing_right = match first.zip(column) {
            // There a missing cell is the number 0.
            Some((first, column)) if column.is_plain => bin(0, 0.0) >= first,
            _ => missing == [true],
        };
        // XGBoost takes no empty list: then all values are listed, and the sides change places.
        let is_swapped = scale.is_none() && first.is_none();
        swapped.push(is_swapped);
        for node in (1 << level) - 1..(2 << level) - 1 {
            indices.push(split.column);
            defaults.push(u8::from(missing_right == is_swapped));
            match scale {
                Some(scale) => {
                    let edge = first.and_then(|first| edges().get(first - 1));
                    let least = edge.map_or(f32::MAX, |edge| scale.least(*edge as f32));
                    conditions.push(number(least.clamp(f32::MIN, f32::MAX)));
                    kinds.push(0);
                }
                None => {
                    starts.push(listed.len());
                    listed.extend((0..bins.len()).filter(|value| bins[*value] || is_swapped));
                    sizes.push(listed.len() - starts.last().copied().unwrap_or(0));
                    listing.push(node);
                    conditions.push(json!(0.0));
                    kinds.push(1);
                }
            }
        }
    }
    conditions.extend(leaves.iter().map(|leaf| number(*leaf)));
    let child = |side: usize| -> Vec<i64> {
        let below = |node: usize| {
            let level = (node + 1).ilog2() as usize;
            let side = if swapped.get(level) == Some(&true) { 3 - side } else { side };
            if node < inner { (2 * node + side) as i64 } else { -1 }
        };
        (0..nodes).map(below).collect()
    };
    let parents: Vec<u32> =
        (0..nodes).map(|node| node.checked_sub(1).map_or(NO_PARENT, |n| n as u32 / 2)).collect();
    let padded = |mut values: Vec<u8>| {
        values.resize(nodes, 0);
        values
    };
    indices.resize(nodes, 0);
    let nothing = vec![0.0f32; nodes];
    json!({
        "id": id,
        "base_weights": conditions,
        "categories": listed,
        "categories_nodes": listing,
        "categories_segments": starts,
        "categories_sizes": sizes,
        "default_left": padded(defaults),
        "left_children": child(1),
        "right_children": child(2),
        "parents": parents,
        "loss_changes": nothing,
        "sum_hessian": nothing,
        "split_conditions": conditions,
        "split_indices": indices,
        "split_type": padded(kinds),
        "tree_param": {
            "num_deleted": "0",
            "num_feature": columns.len().to_string(),
            "num_nodes": nodes.to_string(),
            "size_leaf_vector": "1",
        },
    })
}

/// A float in the fewest digits that mean it.
fn number(value: f32) -> Value {
    value.to_string().parse::<f64>().map_or(json!(0.0), |value| json!(value))
}
