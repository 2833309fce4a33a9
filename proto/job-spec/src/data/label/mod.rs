//! The label of a row: its column and its allowed values.

mod syntax;
mod targets;
mod weights;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::syntax::LabelFields;
pub use self::targets::{MAX_OUTPUTS, MAX_TARGETS, TargetSpec, Task, describe_unoffered};
use crate::validation::{SpecError, require};

/// Maximum number of classes that a draft takes from a table.
pub const MAX_CLASSES: usize = 1000;

/// Maximum number of classes or codes in a public list.
pub const MAX_CODES: usize = 5000;

/// The largest allowed `max` of a count label. All integers up to it are exact in f32.
const MAX_COUNT: f64 = 16_777_216.0;

/// The label's column and its allowed values.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "LabelFields", into = "LabelFields")]
pub struct LabelSpec {
    /// Column of the label; empty if it has [several targets](Self::columns). When a node runs a job, it skips rows whose label is not one of the allowed values.
    pub column: String,
    /// The values.
    pub values: LabelValues,
    /// The follow-up time column, with non-negative numbers. The label then marks an event at that time (positive) or
    /// censoring (negative). Rows without a duration are skipped.
    pub duration: Option<String>,
    /// For a count, the exposure column, with positive numbers. Rows without an exposure are skipped.
    pub exposure: Option<String>,
    /// Training weights by class value. Unlisted classes have weight 1.
    pub class_weights: BTreeMap<String, f64>,
    /// The title of each class, or of a binary label; empty without titles.
    pub titles: Vec<String>,
}

/// The type and allowed values of a label.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum LabelValues {
    /// Two values; the model has one logit, trained with binary cross-entropy.
    Binary {
        /// Cell text of a positive example.
        positive: String,
        /// Cell text of a negative example. With `None`, every cell other than `positive` is negative, unless it is
        /// empty or missing.
        negative: Option<String>,
    },
    /// One value per class, in the order of the logits, trained with softmax cross-entropy.
    Classes(Vec<String>),
    /// A number; the model has one output, trained with the squared error. Cells beyond the bounds are clamped.
    Number {
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
    },
    /// A non-negative integer count. The model outputs a log rate, trained with the Poisson likelihood. Cells above the
    /// bound are clamped.
    Count {
        /// Public upper bound.
        max: f64,
    },
    /// Several targets, whose outputs follow each other. The loss is the sum over the tasks for which a record has a label.
    Targets(Vec<TargetSpec>),
    /// No label column. Text models predict the next or a masked token; tabular models predict some of their features.
    #[default]
    NextToken,
}

impl LabelSpec {
    /// Creates the label for next-token prediction, which has no column.
    pub fn next_token() -> Self {
        Self::new(String::new(), LabelValues::NextToken)
    }

    fn new(column: impl Into<String>, values: LabelValues) -> Self {
        Self { column: column.into(), values, ..Self::default() }
    }

    /// A label with two possible values.
    pub fn binary(
        column: impl Into<String>,
        positive: impl Into<String>,
        negative: impl Into<String>,
    ) -> Self {
        let (positive, negative) = (positive.into(), Some(negative.into()));
        Self::new(column, LabelValues::Binary { positive, negative })
    }

    /// A one-versus-rest binary label.
    pub fn one_versus_rest(column: impl Into<String>, positive: impl Into<String>) -> Self {
        Self::new(column, LabelValues::Binary { positive: positive.into(), negative: None })
    }

    /// A time-to-event label with the event indicator in `column` and the follow-up time in `duration`.
    pub fn time_to_event(
        column: impl Into<String>,
        positive: impl Into<String>,
        negative: impl Into<String>,
        duration: impl Into<String>,
    ) -> Self {
        Self { duration: Some(duration.into()), ..Self::binary(column, positive, negative) }
    }

    /// A label of several classes, in the order of the logits.
    pub fn classes<S: Into<String>>(
        column: impl Into<String>,
        classes: impl IntoIterator<Item = S>,
    ) -> Self {
        let classes = classes.into_iter().map(Into::into).collect();
        Self::new(column, LabelValues::Classes(classes))
    }

    /// A number between public bounds.
    pub fn number(column: impl Into<String>, min: f64, max: f64) -> Self {
        Self::new(column, LabelValues::Number { min, max })
    }

    /// A count with a public upper bound.
    pub fn count(column: impl Into<String>, max: f64) -> Self {
        Self::new(column, LabelValues::Count { max })
    }

    /// Returns the number of classes of a binary or multiclass label.
    #[must_use]
    pub fn class_count(&self) -> Option<usize> {
        match &self.values {
            LabelValues::Binary { .. } if self.duration.is_none() => Some(2),
            LabelValues::Classes(classes) => Some(classes.len()),
            _ => None,
        }
    }

    /// Whether the label is a number or a count rather than a class.
    #[must_use]
    pub fn is_number(&self) -> bool {
        matches!(self.values, LabelValues::Number { .. } | LabelValues::Count { .. })
    }

    /// Returns the duration or exposure column, if any.
    #[must_use]
    pub fn auxiliary_column(&self) -> Option<&String> {
        self.duration.as_ref().or(self.exposure.as_ref())
    }

    /// Returns the label's numeric columns: a numeric or count label itself, the duration and the exposure.
    pub fn numeric_columns(&self) -> impl Iterator<Item = &String> {
        let label_column = self.is_number().then_some(&self.column);
        label_column.into_iter().chain(&self.duration).chain(&self.exposure)
    }

    /// Returns the label's columns that the statistics round standardises.
    pub fn standardised(&self) -> impl Iterator<Item = &str> {
        let label_column = self.is_number().then_some(&self.column);
        label_column.into_iter().chain(&self.exposure).map(String::as_str)
    }

    /// Describes the missing class if `present`, the set of class indices in the data, has only one element. In a
    /// binary label, index 1 is the positive class. Time-to-event data in which every record has an event is
    /// acceptable.
    pub fn describe_missing_class(&self, present: &BTreeSet<u32>) -> Option<String> {
        let only = present.first().copied().filter(|_| present.len() == 1)?;
        match (&self.values, only) {
            (LabelValues::Binary { positive, .. }, 0) => Some(format!("no row is {positive:?}")),
            (LabelValues::Binary { .. }, _) if self.duration.is_some() => None,
            (LabelValues::Binary { negative: Some(negative), .. }, _) => {
                Some(format!("no row is {negative:?}"))
            }
            (LabelValues::Binary { positive, negative: None }, _) => {
                Some(format!("every row is {positive:?}"))
            }
            (LabelValues::Classes(classes), only) => {
                let only = classes.get(only as usize)?;
                Some(format!("every row is {only:?}"))
            }
            (
                LabelValues::Number { .. }
                | LabelValues::Count { .. }
                | LabelValues::Targets(_)
                | LabelValues::NextToken,
                _,
            ) => None,
        }
    }

    pub(super) fn validate(&self) -> Result<(), SpecError> {
        if let Some(duration) = &self.duration {
            let problem = format!("{duration} is already the label column");
            require(*duration != self.column, "data.label.duration", problem)?;
            let problem = "a time-to-event target needs a binary label: set `positive` (event) and `negative` (censored)";
            require(matches!(self.values, LabelValues::Binary { .. }), "data.label", problem)?;
        }
        let problem = format!("{} is already the label column", self.column);
        require(self.exposure.as_ref() != Some(&self.column), "data.label.exposure", problem)?;
        self.check_weights()?;
        let outputs = TargetSpec::from_label(self).map_or(0, |target| target.output_names().len());
        let problem = "needs one title for each class, or one for a binary label, or no titles";
        require([0, outputs].contains(&self.titles.len()), "data.label.titles", problem)?;
        match &self.values {
            LabelValues::Targets(targets) => targets::validate(targets),
            LabelValues::Binary { positive, negative } if negative.as_ref() == Some(positive) => {
                Err(SpecError::new("data.label", "positive and negative must differ"))
            }
            // A one-versus-rest label treats an empty cell as missing, so the positive value must not be empty.
            LabelValues::Binary { positive, negative: None } if positive.trim().is_empty() => {
                Err(SpecError::new(
                    "data.label.positive",
                    "is empty, which is allowed only if data.label.negative is also set",
                ))
            }
            LabelValues::Number { min, max } => {
                let is_range =
                    min.is_finite() && max.is_finite() && min < max && (max - min).is_finite();
                let problem =
                    "needs finite bounds with min < max, wide enough for the expected values";
                if is_range { Ok(()) } else { Err(SpecError::new("data.label", problem)) }
            }
            LabelValues::Count { max }
                if !(1.0..=MAX_COUNT).contains(max) || max.fract() != 0.0 =>
            {
                let problem =
                    "the maximum count per record must be a whole number from 1 to 16,777,216";
                Err(SpecError::new("data.label.max", problem))
            }
            LabelValues::Count { .. } | LabelValues::Binary { .. } | LabelValues::NextToken => {
                Ok(())
            }
            LabelValues::Classes(classes) => {
                // Cells are compared without the white space around them.
                let distinct: BTreeSet<_> = classes.iter().map(|c| c.trim()).collect();
                if !(2..=MAX_CODES).contains(&classes.len()) || distinct.len() != classes.len() {
                    let problem = format!("needs between 2 and {MAX_CODES} distinct values");
                    return Err(SpecError::new("data.label.classes", problem));
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_class_data_reports_the_missing_class() {
        let lacks = |label: &LabelSpec, present: &[u32]| {
            label.describe_missing_class(&present.iter().copied().collect())
        };
        let yes_or_no = LabelSpec::binary("y", "yes", "no");
        let yes = LabelSpec::one_versus_rest("y", "yes");
        let event = LabelSpec::time_to_event("y", "yes", "no", "days");
        let classes = LabelSpec::classes("y", ["a", "b", "c"]);
        for (label, present, expected) in [
            (&yes_or_no, 0, "no row is \"yes\""),
            (&yes_or_no, 1, "no row is \"no\""),
            (&yes, 0, "no row is \"yes\""),
            (&yes, 1, "every row is \"yes\""),
            (&event, 0, "no row is \"yes\""),
            (&classes, 1, "every row is \"b\""),
        ] {
            assert_eq!(lacks(label, &[present]).as_deref(), Some(expected));
            assert_eq!((lacks(label, &[0, 1]), lacks(label, &[])), (None, None));
        }
        assert_eq!((lacks(&event, &[1]), lacks(&LabelSpec::next_token(), &[0])), (None, None));
    }
}
