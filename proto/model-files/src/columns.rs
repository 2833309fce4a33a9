//! The names of the columns that `predict` writes. The list of releases compares the same names between versions.
//!
//! They follow from a model's description alone. This module reads no file.

use std::borrow::Cow;

use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues, ModelSpec, TargetSpec};

/// Returns the columns of a model's predictions, in order. `probability` is that of the positive class or, for a survival
/// model, of an event by the end of the last time interval. A language model has none.
#[must_use]
pub fn output_names(model: &ModelSpec, data: &DataSpec) -> Vec<String> {
    match &data.label.values {
        LabelValues::Binary { .. } => vec!["probability".to_owned()],
        LabelValues::Classes(classes) => classes.clone(),
        LabelValues::Targets(targets) => {
            targets.iter().flat_map(TargetSpec::output_columns).collect()
        }
        LabelValues::Number { .. } | LabelValues::Count { .. } => vec!["prediction".to_owned()],
        LabelValues::NextToken if data.targets_are_features() => network_names(model, data),
        LabelValues::NextToken => Vec::new(),
    }
}

/// Returns the shape of one record's outputs, for a custom network without a label.
#[must_use]
pub fn network_shape(model: &ModelSpec, data: &DataSpec) -> Vec<usize> {
    let shape = model.family().custom_network().and_then(|network| network.prediction_shape());
    shape.unwrap_or_else(|| vec![data.input_width()])
}

/// Returns a name for each input of a model.
#[must_use]
pub fn input_names(data: &DataSpec) -> Vec<String> {
    let mut names = Vec::new();
    for feature in &data.features {
        match feature {
            FeatureSpec::Category { column, values } => {
                names.extend(values.iter().map(|value| format!("{column}={value}")));
            }
            FeatureSpec::Vector { column, .. }
            | FeatureSpec::Words { column, .. }
            | FeatureSpec::Array { column, .. }
                if feature.width() > 1 =>
            {
                names.extend((0..feature.width()).map(|at| format!("{column}[{at}]")));
            }
            _ => names.extend(feature.columns().map(Cow::into_owned)),
        }
    }
    let tokens = data.text.iter().flat_map(|text| 0..text.context);
    names.extend(tokens.map(|at| format!("token{at}")));
    names
}

/// A network with its own loss has numbered outputs. One with `model.target` predicts the last of a record's values.
fn network_names(model: &ModelSpec, data: &DataSpec) -> Vec<String> {
    let outputs: usize = network_shape(model, data).iter().product();
    if model.has_own_loss() {
        return (0..outputs).map(|at| format!("output[{at}]")).collect();
    }
    let mut names = input_names(data);
    names.split_off(names.len().saturating_sub(outputs))
}
