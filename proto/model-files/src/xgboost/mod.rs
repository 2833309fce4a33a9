//! Exports boosted trees in XGBoost's JSON format, for `xgboost.Booster(model_file = "xgboost.json")` and compatible
//! readers.
//!
//! Each oblivious tree (one split per level) is expanded into an ordinary tree. The exported model takes the job's
//! feature columns, with numeric values in their original units. Categories are stored by name, in the order in which
//! the job lists them, so data frames need no recoding.

mod categories;
mod column;
mod tree;

use serde_json::{Value, json};
use tributary_job::LabelScale;
use tributary_job::ParameterLayout;
use tributary_job::family::Trees;
use tributary_job::family::trees::Forest;
use tributary_job::spec::{DataSpec, LabelValues, ModelSpec};
use tributary_job::trees::bin_shares;

use self::categories::Categories;
pub use self::column::{Column, Inputs};
use self::tree::{Context, Tree};
use crate::description::{KEY_SIMULATION, ModelDescription};
use crate::export::{ExportError, ModelFile, decode_model};

/// Name of the file.
pub const FILE: &str = "xgboost.json";

/// The XGBoost version whose format is written.
const VERSION: [u32; 3] = [3, 2, 0];

/// Converts the bytes of a model file to XGBoost's format.
///
/// # Errors
/// If the file's parameters do not match the model.
pub fn file(
    bytes: &[u8],
    trees: &Trees,
    data: &DataSpec,
    inputs: Inputs,
) -> Result<Vec<u8>, ExportError> {
    let outputs = data.output_width();
    let model = ModelSpec::Trees(trees.clone());
    let layout = ParameterLayout::from_model(&model, data.input_width(), outputs);
    let ModelFile { parameters, metadata } = decode_model(bytes, &layout)?;
    let normalisation = ModelDescription::from_metadata(&metadata)?.normalisation;
    let forest = Forest::new(trees, outputs, &parameters).filter(|_| {
        !trees.columns.is_empty() && trees.columns == Trees::column_cardinalities(data)
    });
    let Some((forest, shares)) = forest.zip(bin_shares(trees, outputs, &parameters)) else {
        return Err(ExportError::Length { expected: layout.total(), found: parameters.len() });
    };
    let columns = &Column::all(data, inputs);
    let (categories, outputs) = (&Categories::new(columns), forest.shape().outputs());
    let context = Context { columns, categories, shares: &shares, outputs };
    // The trees are written one by one: as JSON values they would take ten times the memory of the file.
    let mut file = Vec::new();
    let mut enclosing = enclosing_objects(&forest, data, &context);
    // The file is passed on without the model card, so it carries the warnings about privacy itself.
    let simulation = metadata.get(KEY_SIMULATION).map(String::as_str);
    for (name, warning) in [("simulation", simulation), ("not_covered", data.bounds_from.warning())]
    {
        if let (Some(warning), [_, (learner, _), ..]) = (warning, &mut enclosing) {
            learner["attributes"][name] = json!(warning);
        }
    }
    // Write each object without its closing brace, followed by the key of the nested value.
    for (object, key) in &enclosing {
        file.extend(object.to_string().bytes());
        file.pop();
        file.extend(format!(",\"{key}\":").bytes());
    }
    write_trees(&forest, data, LabelScale::from_data(data, &normalisation), &context, &mut file);
    file.extend(enclosing.iter().map(|_| b'}'));
    file.push(b'\n');
    Ok(file)
}

/// A note on the columns for which [`FILE`] cannot give the model's predictions, if the model has any.
#[must_use]
pub fn precision_note(model: &ModelSpec, data: &DataSpec) -> Option<String> {
    model.family().forest()?;
    let names: Vec<String> =
        column::imprecise_features(data).map(|name| format!("{name:?}")).collect();
    (!names.is_empty()).then(|| {
        format!(
            "XGBoost rounds the numbers in {} to 32 bits, so {FILE} predicts differently for rows near a split; \
             `to_xgboost` in Python gives a booster that agrees exactly",
            names.join(", ")
        )
    })
}

/// Returns the number of boosting rounds in the exported file. An empty forest gets one round, which holds the
/// intercepts.
fn rounds(forest: &Forest<'_>) -> usize {
    forest.tree_count().max(1)
}

/// Appends the JSON array of trees. XGBoost needs one tree per output for each tree of the forest.
fn write_trees(
    forest: &Forest<'_>,
    data: &DataSpec,
    scale: Option<LabelScale>,
    context: &Context<'_>,
    file: &mut Vec<u8>,
) {
    // Convert outputs to XGBoost's unit: the label's unit for regression, the log rate for counts.
    let baseline: f64 = forest.baseline().iter().map(|rate| f64::from(*rate)).sum();
    let (output_scale, output_offset) = match (scale, &data.label.values) {
        // For a time-to-event model, the output is the log of the cumulative hazard at the end of the last interval.
        _ if data.label.duration.is_some() => (1.0, baseline.ln() as f32),
        (Some(scale), LabelValues::Count { .. }) => (1.0, scale.prediction(0.0, None).ln() as f32),
        (Some(scale), _) => (scale.unit as f32, scale.mean as f32),
        (None, _) => (1.0, 0.0),
    };
    let outputs = context.outputs;
    for round in 0..rounds(forest) {
        let (splits, leaves) =
            if round < forest.tree_count() { forest.tree(round) } else { (Vec::new(), &[][..]) };
        let (tree, weight) = (Tree::new(splits, leaves, context), forest.weight(round));
        for output in 0..outputs {
            // The intercept is folded into the first tree of each output.
            let intercept = if round == 0 {
                output_offset + output_scale * forest.intercepts()[output]
            } else {
                0.0
            };
            let value = |leaf: usize| {
                leaves
                    .get(leaf * outputs + output)
                    .map_or(intercept, |leaf| intercept + output_scale * weight * leaf)
            };
            let id = round * outputs + output;
            file.push(if id == 0 { b'[' } else { b',' });
            // This cannot fail: numeric arrays always serialise, and writing to a `Vec` is infallible.
            _ = serde_json::to_writer(&mut *file, &tree.with_values(id, value));
        }
    }
    file.push(b']');
}

/// Returns the JSON objects that enclose the array of trees, outermost first, each with the key of its nested value.
fn enclosing_objects(
    forest: &Forest<'_>,
    data: &DataSpec,
    context: &Context<'_>,
) -> [(Value, &'static str); 4] {
    let Context { columns, categories, outputs, .. } = *context;
    let trees = rounds(forest) * outputs;
    let (names, kinds): (Vec<&str>, Vec<&str>) = columns
        .iter()
        .map(|column| (column.name.as_str(), if column.number.is_some() { "float" } else { "c" }))
        .unzip();
    let simple_objective =
        |name: &str| json!({ "name": name, "reg_loss_param": { "scale_pos_weight": "1" } });
    // A time-to-event model is exported as a Poisson model of an event count of 0 or 1.
    let is_event = data.label.duration.is_some();
    let is_count = is_event || matches!(data.label.values, LabelValues::Count { .. });
    // `base_score` is the prediction that corresponds to a raw model output (XGBoost's "margin") of 0 under each
    // objective.
    let (objective, class_count, base_score) = match data.label.values {
        LabelValues::Number { .. } => (simple_objective("reg:squarederror"), 0, "0E0"),
        _ if is_count => {
            let parameter = json!({ "max_delta_step": "0.7" });
            (json!({ "name": "count:poisson", "poisson_regression_param": parameter }), 0, "1E0")
        }
        _ if outputs == 1 => (simple_objective("binary:logistic"), 0, "5E-1"),
        _ => {
            let parameter = json!({ "num_class": outputs.to_string() });
            let objective =
                json!({ "name": "multi:softprob", "softmax_multiclass_param": parameter });
            (objective, outputs, "5E-1")
        }
    };
    let learner = json!({
        "attributes": if is_event { attributes(forest, data) } else { json!({}) },
        "feature_names": names,
        "feature_types": kinds,
        "learner_model_param": {
            "base_score": base_score,
            "boost_from_average": "0",
            "num_class": class_count.to_string(),
            "num_feature": columns.len().to_string(),
            "num_target": "1",
        },
        "objective": objective,
    });
    let model = json!({
        "gbtree_model_param": { "num_parallel_tree": "1", "num_trees": trees.to_string() },
        "iteration_indptr": (0..=trees).step_by(outputs).collect::<Vec<_>>(),
        "tree_info": (0..trees).map(|tree| tree % outputs).collect::<Vec<_>>(),
        "cats": categories.to_json(),
    });
    [
        (json!({ "version": VERSION }), "learner"),
        (learner, "gradient_booster"),
        (json!({ "name": "gbtree" }), "model"),
        (model, "trees"),
    ]
}

/// Returns the `Booster.attributes` of a time-to-event model, whose wording is part of the exported file. They state
/// that a prediction is the cumulative hazard at the last interval's end point, and list the fraction of that hazard
/// that is reached at the end point of each interval.
fn attributes(forest: &Forest<'_>, data: &DataSpec) -> Value {
    let (total_hazard, mut sum) = (forest.baseline().iter().sum::<f32>(), 0.0);
    let shares = forest.baseline().iter().zip(forest.intervals()).map(|(rate, end)| {
        sum += rate / total_hazard;
        format!("{end}: {sum:.4}")
    });
    let shares = shares.collect::<Vec<_>>().join(", ");
    let duration = data.label.duration.as_deref().unwrap_or_default();
    json!({
        "prediction": "events to be expected by the last end; the probability of the event by then is 1 - exp(-prediction)",
        "by_each_end": format!("the prediction's share by each end of {duration}: {shares}"),
    })
}
