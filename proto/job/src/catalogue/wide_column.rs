//! The descriptions of columns that stand for many numbers in each row: vectors, and the pixels of pictures.
//!
//! This module does not depend on the rest of a card.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::{
    DEFAULT_EMBEDDING_NORM, ErrorCollector, FeatureSpec, ImageShape, MAX_INPUTS, check_line,
};

/// Maximum characters in the name of an encoder.
const MAX_ENCODER_CHARS: usize = 256;

/// The description of a column of vectors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VectorCard {
    /// Number of values in each vector.
    pub length: u32,
    /// The name and version of the public model that computed each vector from one record alone. A drafted job uses the
    /// column only if all cards name the same.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub encoder: String,
}

impl VectorCard {
    /// Returns the feature that reads the column.
    #[must_use]
    pub fn feature(&self, column: &str) -> FeatureSpec {
        let (column, length) = (column.to_owned(), self.length);
        FeatureSpec::Vector { column, length, norm: DEFAULT_EMBEDDING_NORM }
    }

    pub(super) fn collect_mistakes(&self, field: &str, mistakes: &mut ErrorCollector) {
        let is_valid = (2..=MAX_INPUTS).contains(&(self.length as usize));
        mistakes.require(is_valid, field, "length must be between 2 and 160,000");
        mistakes.check(check_line(&format!("{field}.encoder"), &self.encoder, MAX_ENCODER_CHARS));
    }
}

impl fmt::Display for VectorCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "vectors of {} numbers", self.length)?;
        if self.encoder.is_empty() { Ok(()) } else { write!(f, " from {}", self.encoder) }
    }
}

/// Returns the feature that reads the pixels of pictures, whose first column is `first_column`.
#[must_use]
pub fn pixel_feature(first_column: &str, shape: ImageShape) -> FeatureSpec {
    let prefix = first_column.strip_suffix('0').unwrap_or(first_column).to_owned();
    let count = shape.height.saturating_mul(shape.width).saturating_mul(shape.channels);
    FeatureSpec::Block { prefix, count, min: 0.0, max: 255.0 }
}

pub(super) fn collect_picture_mistakes(
    column: &str,
    shape: ImageShape,
    mistakes: &mut ErrorCollector,
) {
    let field = format!("columns.{column}.picture");
    let problem = "belongs to the first pixel column, whose name ends in 0, such as p0";
    mistakes.require(column.ends_with('0'), &field, problem);
    let is_valid = (1..=MAX_INPUTS).contains(&pixel_feature(column, shape).width());
    let problem = "the product of height, width and channels must be between 1 and 160,000";
    mistakes.require(is_valid, &field, problem);
}
