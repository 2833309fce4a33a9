//! A label as a job file has it: which keys go together, and what to write where they do not.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LabelSpec, LabelValues};
use crate::serde_defaults::is_default;

/// A label as it is written: `positive`, with or without `negative`; or `classes`; or, of a number, `min` and `max`; or, of a
/// count, `counts = true` and `max`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LabelFields {
    /// Column of the label. A row whose cell is not one of the values, or no number where one is learned, is refused.
    column: String,
    /// Cell text of a positive example.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    positive: Option<String>,
    /// Cell text of a negative example. Left out beside `positive`: every other value that is there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    negative: Option<String>,
    /// Or one value per class, in the order of the logits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    classes: Option<Vec<String>>,
    /// Or, of a number (regression), its public lower bound, with `max`. What is beyond the bounds counts as the bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    min: Option<f64>,
    /// Public upper bound of a number or a count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max: Option<f64>,
    /// Whether the column says how often something happened: whole numbers from 0 to `max` (Poisson regression).
    #[serde(default, skip_serializing_if = "is_default")]
    counts: bool,
    /// Of a count, the column that says how long, or how much, was counted: a number above 0. Its logarithm is an offset, so
    /// that the model learns a rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exposure: Option<String>,
    /// How much records of each class weigh in training, by the class's value, such as `{ yes = 5, no = 1 }`. What is not
    /// named weighs 1. Only the ratios count: the largest weight becomes 1.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    class_weights: BTreeMap<String, f64>,
    /// Of a time to an event, with `positive` and `negative`: the column that says how long a record
    /// was followed, a number from 0. The label then says whether the event came at that time or had
    /// not come by then. Learned by the model families `trees`, `cox` and `graph`, refused by others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    duration: Option<String>,
}

impl LabelFields {
    /// What the cells may be; an error says what goes together.
    fn values(&mut self) -> Result<LabelValues, String> {
        let Self { positive, negative, classes, min, max, counts, .. } = self;
        let is_number = min.is_some() || max.is_some() || *counts;
        let column = &self.column;
        let written = |rest: &str| format!("label = {{ column = {column:?}, {rest} }}");
        match (positive.take(), negative.take(), classes.take(), is_number) {
            (Some(positive), negative, None, false) => Ok(LabelValues::Binary { positive, negative }),
            (None, None, Some(classes), false) => Ok(LabelValues::Classes(classes)),
            (None, None, None, true) => match (*min, *max, *counts) {
                (Some(min), Some(max), false) => Ok(LabelValues::Number { min, max }),
                (None | Some(0.0), Some(max), true) => Ok(LabelValues::Count { max }),
                (_, _, true) => Err(format!(
                    "data.label: counts begin at 0 and need the most that one record may have: {}",
                    written("counts = true, max = 40")
                )),
                _ => Err(format!(
                    "data.label: a number needs both of its public bounds: {}",
                    written("min = 0, max = 250")
                )),
            },
            (None, None, None, false) => Err(format!(
                "data.label: what is in {column:?}? Two values: {}. One of several classes: {}. A number: {}. How often \
                 something happened: {}. Bounds are public: write what can be expected, not what a table has",
                written("positive = \"yes\""),
                written("classes = [\"a\", \"b\", \"c\"]"),
                written("min = 0, max = 250"),
                written("counts = true, max = 40"),
            )),
            _ => Err("data.label: needs either positive (and negative, if not every other value is), or classes, or the \
                      bounds of a number (min and max), or counts with max"
                .to_owned()),
        }
    }
}

impl TryFrom<LabelFields> for LabelSpec {
    type Error = String;

    fn try_from(mut fields: LabelFields) -> Result<Self, Self::Error> {
        let values = fields.values()?;
        let LabelFields { column, duration, exposure, class_weights, .. } = fields;
        if exposure.is_some() && !matches!(values, LabelValues::Count { .. }) {
            return Err(
                "data.label.exposure: says how long something was counted, and needs counts = true"
                    .into(),
            );
        }
        Ok(Self { column, values, duration, exposure, class_weights })
    }
}

impl From<LabelSpec> for LabelFields {
    fn from(label: LabelSpec) -> Self {
        let LabelSpec { column, values, duration, exposure, class_weights } = label;
        let fields = Self { column, duration, exposure, class_weights, ..Self::default() };
        match values {
            LabelValues::Binary { positive, negative } => {
                Self { positive: Some(positive), negative, ..fields }
            }
            LabelValues::Classes(classes) => Self { classes: Some(classes), ..fields },
            LabelValues::Number { min, max } => Self { min: Some(min), max: Some(max), ..fields },
            LabelValues::Count { max } => Self { max: Some(max), counts: true, ..fields },
            LabelValues::NextToken => fields,
        }
    }
}
