//! The features of a row: their columns, public bounds and categories, and the model inputs that they become.

use std::borrow::Cow;
use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Terms;
use super::array::{check_array, count_elements};
use super::{DEFAULT_BUCKETS, DEFAULT_EMBEDDING_NORM, DEFAULT_MAX_WORDS, check_norm};
use crate::serde_defaults::is_default;
use crate::validation::{SpecError, require};

/// One feature: a source column, or a block of columns, and its encoding.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum FeatureSpec {
    /// A numeric column, which becomes one model input. Values are clamped to `[min, max]`, transformed and scaled.
    Numeric {
        /// Source column, or a part of a column in `data.dates`.
        column: String,
        /// Public lower bound, before the transform.
        min: f64,
        /// Public upper bound, before the transform.
        max: f64,
        /// The function that is applied to each value after clamping and before scaling.
        #[serde(default)]
        transform: Transform,
        /// The scaling of the input.
        #[serde(default, skip_serializing_if = "is_default")]
        scaling: Scaling,
    },
    /// A one-hot encoded categorical column. An unlisted or missing value is encoded as all zeros.
    Category {
        /// Source column, or a part of a column in `data.dates`.
        column: String,
        /// The category values. Each gets one position in the one-hot encoding.
        values: Vec<String>,
    },
    /// Many columns of one kind, such as the pixels of an image. Their names are `prefix` followed by a number from 0
    /// to `count - 1`. Each column becomes one model input, clamped to `[min, max]` and scaled to `[0, 1]`; an empty
    /// cell gives the input 0. The columns are not standardised by the statistics round.
    Block {
        /// The common prefix of the column names.
        prefix: String,
        /// Number of columns.
        count: u32,
        /// Public lower bound, which is scaled to 0.
        min: f64,
        /// Public upper bound, which is scaled to 1.
        max: f64,
    },
    /// A column whose cells are lists of numbers, such as embeddings, for the families `mlp` and `cox`. A row is left
    /// out if its vector is missing, has another length, or has a value that is not a finite number.
    Vector {
        /// Source column.
        column: String,
        /// Number of values in each vector. Each becomes one model input.
        length: u32,
        /// The L2 norm to which each vector is scaled.
        #[serde(default = "default_norm")]
        norm: f64,
    },
    /// A column whose cells are arrays of one shape, such as scans or series, for the family `graph`. The model reads
    /// each element clamped to `[min, max]` but not scaled, and NaN where it is missing. A row is left out if its whole
    /// array is missing or has another shape.
    Array {
        /// Source column.
        column: String,
        /// The shape of one record's array, such as `[3, 256, 256]`; `[]` reads an ordinary column of numbers.
        shape: Vec<u32>,
        /// Public lower bound of the elements.
        min: f64,
        /// Public upper bound of the elements.
        max: f64,
    },
    /// A column of free text or of lists of codes, read as hashed words or codes, for the family `mlp`. An empty cell gives inputs of 0. Without
    /// hidden layers, the weights of the first such column start from the titles of the classes.
    Words {
        /// Source column.
        column: String,
        /// Number of model inputs among which the words are divided, from 16 to 65,536.
        #[serde(default = "default_buckets")]
        buckets: u32,
        /// The most distinct words or codes that are read of a cell, up to 4,096. A gradient's time is proportional to it.
        #[serde(default = "default_max_words")]
        max_words: u32,
        /// The L2 norm to which a text's inputs are scaled.
        #[serde(default = "default_norm")]
        norm: f64,
        /// How a cell is divided into the terms that are hashed. Drafts choose `words` for a text, and `codes` for a list of codes.
        #[serde(default, skip_serializing_if = "crate::serde_defaults::is_default")]
        terms: Terms,
    },
}

fn default_buckets() -> u32 {
    DEFAULT_BUCKETS
}

fn default_max_words() -> u32 {
    DEFAULT_MAX_WORDS
}

fn default_norm() -> f64 {
    DEFAULT_EMBEDDING_NORM
}

/// A fixed transform of a clamped numeric cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Transform {
    /// The value as it is.
    #[default]
    Identity,
    /// `ln(1 + x)`; needs `min >= 0`.
    Log1p,
}

/// The scaling of a numeric feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Scaling {
    /// Standardisation to mean 0 and standard deviation 1, as estimated by the federated statistics round. A missing
    /// value becomes the mean.
    #[default]
    Standard,
    /// Scaling to `[-1, 1]` by the public bounds, which needs no statistics round. A missing value becomes 0, the
    /// midpoint of the transformed bounds.
    Unit,
}

impl FeatureSpec {
    /// Converts a value, as it is encoded before any standardisation, back to the column's unit.
    #[must_use]
    pub fn decode(&self, value: f64) -> f64 {
        let between = |min: f64, max: f64| min + (max - min) * (value + 1.0) / 2.0;
        match self {
            Self::Block { min, max, .. } => min + (max - min) * value,
            Self::Numeric { min, max, transform: Transform::Identity, .. } => between(*min, *max),
            Self::Numeric { min, max, .. } => between(min.ln_1p(), max.ln_1p()).exp_m1(),
            _ => value,
        }
    }

    /// A standardised numeric feature.
    pub fn numeric(column: impl Into<String>, min: f64, max: f64, transform: Transform) -> Self {
        Self::Numeric { column: column.into(), min, max, transform, scaling: Scaling::Standard }
    }

    /// The feature's columns, in order. [`DataSpec::source_column`](super::DataSpec::source_column) gives the table's
    /// column for a part of a date.
    pub fn columns(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let (name, count) = match self {
            Self::Numeric { column, .. }
            | Self::Category { column, .. }
            | Self::Vector { column, .. }
            | Self::Words { column, .. }
            | Self::Array { column, .. } => (column, None),
            Self::Block { prefix, count, .. } => (prefix, Some(*count)),
        };
        (0..count.unwrap_or(1)).map(move |i| match count {
            None => Cow::Borrowed(name.as_str()),
            Some(_) => Cow::Owned(format!("{name}{i}")),
        })
    }

    /// Number of model inputs.
    pub fn width(&self) -> usize {
        match self {
            Self::Numeric { .. } => 1,
            Self::Category { values, .. } => values.len(),
            Self::Block { count, .. } | Self::Vector { length: count, .. } => *count as usize,
            Self::Words { buckets, .. } => *buckets as usize,
            Self::Array { shape, .. } => count_elements(shape),
        }
    }

    /// Creates the feature with which a network reads the position of a class among `count` classes.
    pub fn class_index(column: &str, count: usize) -> Self {
        Self::Array {
            column: column.to_owned(),
            shape: Vec::new(),
            min: 0.0,
            max: count as f64 - 1.0,
        }
    }

    /// Whether the feature is a column of vectors.
    pub fn is_vector(&self) -> bool {
        matches!(self, Self::Vector { .. })
    }

    /// Whether the feature is a column of arrays.
    pub fn is_array(&self) -> bool {
        matches!(self, Self::Array { .. })
    }

    /// Whether each cell of the feature's columns is one number.
    pub fn has_numeric_cells(&self) -> bool {
        matches!(self, Self::Numeric { .. } | Self::Block { .. })
            || matches!(self, Self::Array { shape, .. } if shape.is_empty())
    }

    /// Whether the feature takes part in the statistics round.
    pub fn is_standardised(&self) -> bool {
        matches!(self, Self::Numeric { scaling: Scaling::Standard, .. })
    }

    /// Returns the column name, or the prefix of a block.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Numeric { column, .. }
            | Self::Category { column, .. }
            | Self::Vector { column, .. }
            | Self::Words { column, .. }
            | Self::Array { column, .. } => column,
            Self::Block { prefix, .. } => prefix,
        }
    }

    pub(super) fn validate(&self) -> Result<(), SpecError> {
        let field = format!("data.features.{}", self.name());
        if let Self::Numeric { min, max, .. } | Self::Block { min, max, .. } = self {
            let is_range = min.is_finite() && max.is_finite() && min < max;
            require(is_range, &field, "needs finite bounds with min < max")?;
        }
        match self {
            Self::Numeric { min, transform, .. } => require(
                *transform != Transform::Log1p || *min >= 0.0,
                &field,
                "log1p needs min >= 0",
            ),
            Self::Category { values, .. } => {
                let distinct: BTreeSet<_> = values.iter().collect();
                let is_valid = !values.is_empty() && distinct.len() == values.len();
                require(is_valid, &field, "needs at least one value, without duplicates")
            }
            Self::Block { count, .. } => {
                require(*count > 0, &field, "needs a count of at least one")
            }
            Self::Vector { length, norm, .. } => {
                require(*length > 1, &field, "needs a length of at least two")?;
                check_norm(&field, *norm)
            }
            Self::Array { shape, min, max, .. } => check_array(&field, shape, *min, *max),
            Self::Words { .. } => self.words().map_or(Ok(()), |words| words.validate(&field)),
        }
    }
}
