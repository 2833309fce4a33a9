//! The syntax of `data.label` in a job file, with errors that show the valid combinations of keys.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LabelSpec, LabelValues, TargetSpec};
use crate::serde_defaults::is_default;

/// The label. For a binary label, set `positive` and optionally `negative`. For a multiclass label, set `classes`. For
/// a numeric label, set `min` and `max`. For a count label, set `counts = true` and `max`. For several labels, set only
/// `targets`.
#[derive(Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LabelFields {
    /// The label column. A row is rejected if its cell is not a listed value or, for a numeric label, not a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    column: Option<String>,
    /// Cell text of a positive example.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    positive: Option<String>,
    /// Cell text of a negative example. By default, every non-missing value other than `positive`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    negative: Option<String>,
    /// For a multiclass label: one value per class, in the order of the logits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    classes: Option<Vec<String>>,
    /// For a numeric label (regression): the public lower bound. Set it together with `max`. Values outside the bounds
    /// are clamped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    min: Option<f64>,
    /// Public upper bound of a numeric or count label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max: Option<f64>,
    /// Whether the label is a count: whole numbers from 0 to `max` (Poisson regression).
    #[serde(default, skip_serializing_if = "is_default")]
    counts: bool,
    /// For a count: the exposure column, which holds the time or amount (greater than 0) over which events were
    /// counted. The exposure's logarithm is the offset of the Poisson regression, so the model learns a rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exposure: Option<String>,
    /// Training weights by class value, such as `{ yes = 5, no = 1 }`. Unlisted classes have weight 1. Only the ratios
    /// matter: the largest weight is scaled to 1.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    class_weights: BTreeMap<String, f64>,
    /// For a time-to-event label: the column with each record's non-negative follow-up time. Set it together with
    /// `positive`, the label value for an event at that time, and `negative`, the value for a censored record. Only the
    /// families `trees`, `cox` and `graph` support time-to-event labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    duration: Option<String>,
    /// A public title for each class, or one that describes a binary label. Two classes may share a title. A model on
    /// words starts from the titles, or else from the names of the classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    titles: Vec<String>,
    /// Up to 256 targets that one model learns with one clipped gradient and one budget, for the family `mlp` or a head
    /// with `model.text_features`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    targets: Option<Vec<TargetSpec>>,
}

impl LabelFields {
    /// Determines the label type. Errors show the valid combinations of keys.
    fn values(&mut self, column: &str) -> Result<LabelValues, String> {
        let Self { positive, negative, classes, min, max, counts, .. } = self;
        let is_number = min.is_some() || max.is_some() || *counts;
        let example = |rest: &str| format!("label = {{ column = {column:?}, {rest} }}");
        match (positive.take(), negative.take(), classes.take(), is_number) {
            (Some(positive), negative, None, false) => {
                Ok(LabelValues::Binary { positive, negative })
            }
            (None, None, Some(classes), false) => Ok(LabelValues::Classes(classes)),
            (None, None, None, true) => match (*min, *max, *counts) {
                (Some(min), Some(max), false) => Ok(LabelValues::Number { min, max }),
                (None | Some(0.0), Some(max), true) => Ok(LabelValues::Count { max }),
                (_, _, true) => Err(format!(
                    "data.label: a count label starts at 0 and needs a maximum per record: {}",
                    example("counts = true, max = 40")
                )),
                _ => Err(format!(
                    "data.label: a numeric label needs both of its public bounds: {}",
                    example("min = 0, max = 250")
                )),
            },
            (None, None, None, false) => Err(format!(
                "data.label: specify the label type of column {column:?}. Binary: {}. Multiclass: {}. Numeric: {}. \
                 Count: {}. Bounds are public: choose them from domain knowledge, not from the data",
                example("positive = \"yes\""),
                example("classes = [\"a\", \"b\", \"c\"]"),
                example("min = 0, max = 250"),
                example("counts = true, max = 40"),
            )),
            _ => Err(
                "data.label: needs either positive (and optionally negative), or classes, or the \
                      bounds of a number (min and max), or counts with max"
                    .to_owned(),
            ),
        }
    }
}

impl TryFrom<LabelFields> for LabelSpec {
    type Error = String;

    fn try_from(mut fields: LabelFields) -> Result<Self, Self::Error> {
        if let Some(targets) = fields.targets.take() {
            if fields != LabelFields::default() {
                return Err("data.label: with targets, move the other keys into a target".into());
            }
            return Ok(Self::several(targets));
        }
        let column = fields.column.take().ok_or("missing field `column`")?;
        let values = fields.values(&column)?;
        let LabelFields { duration, exposure, class_weights, titles, .. } = fields;
        if exposure.is_some() && !matches!(values, LabelValues::Count { .. }) {
            return Err(
                "data.label.exposure: is the observation period of a count, and needs counts = true"
                    .into(),
            );
        }
        Ok(Self { column, values, duration, exposure, class_weights, titles })
    }
}

impl From<LabelSpec> for LabelFields {
    fn from(label: LabelSpec) -> Self {
        let LabelSpec { column, values, duration, exposure, class_weights, titles } = label;
        let column = Some(column);
        let fields = Self { column, duration, exposure, class_weights, titles, ..Self::default() };
        match values {
            LabelValues::Binary { positive, negative } => {
                Self { positive: Some(positive), negative, ..fields }
            }
            LabelValues::Classes(classes) => Self { classes: Some(classes), ..fields },
            LabelValues::Number { min, max } => Self { min: Some(min), max: Some(max), ..fields },
            LabelValues::Count { max } => Self { max: Some(max), counts: true, ..fields },
            LabelValues::Targets(targets) => Self { targets: Some(targets), ..Self::default() },
            LabelValues::NextToken => fields,
        }
    }
}
