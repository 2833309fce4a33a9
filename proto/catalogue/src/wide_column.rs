//! The descriptions of columns that stand for many numbers in each row: arrays, vectors, and the pixels of pictures.
//!
//! This module does not depend on the rest of a card.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use tributary_value::array::pixel_index;

use tributary_job::spec::check_array;
use tributary_job::spec::{DEFAULT_EMBEDDING_NORM, FeatureSpec, ImageShape, MAX_INPUTS};
use tributary_settings::validation::{ErrorCollector, check_line};

/// Maximum characters in the name of an encoder.
const MAX_ENCODER_CHARS: usize = 256;

/// The text in a published description after which the array is described.
const ARRAY_MARK: &str = "[array ";

/// The description of a column of arrays. Take the bounds from public knowledge, never from the records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ArrayCard {
    /// The shape of one record's array, such as `[3, 256, 256]`.
    pub shape: Vec<u32>,
    /// Lower bound. Smaller elements are clamped to it.
    pub min: f64,
    /// Upper bound. Larger elements are clamped to it.
    pub max: f64,
}

impl ArrayCard {
    /// Describes a folder's pictures.
    #[must_use]
    pub fn of_pictures(ImageShape { height, width, channels }: ImageShape) -> Self {
        Self { shape: vec![channels, height, width], min: 0.0, max: 255.0 }
    }

    /// Returns the feature that reads the column.
    #[must_use]
    pub fn feature(&self, column: &str) -> FeatureSpec {
        let Self { shape, min, max } = self.clone();
        FeatureSpec::Array { column: column.to_owned(), shape, min, max }
    }

    /// Appends this description to a column's `about`. Release 0.6.0 signed and stored cards in that form, so it is
    /// frozen. Newer fields are [extensions](tributary_job::extensions).
    pub(crate) fn append_to(&self, about: &str) -> String {
        let (Self { shape, min, max }, space) = (self, if about.is_empty() { "" } else { " " });
        format!("{about}{space}{ARRAY_MARK}{shape:?} from {min:?} to {max:?}]")
    }

    /// Inverts [`Self::append_to`]. Returns `None` for any other text.
    pub(crate) fn split_from(published: &str) -> Option<(&str, Self)> {
        let (about, rest) = published.strip_suffix(']')?.rsplit_once(ARRAY_MARK)?;
        let (shape, bounds) = rest.split_once(" from ")?;
        let ((min, max), shape) = (bounds.split_once(" to ")?, serde_json::from_str(shape).ok()?);
        let array = Self { shape, min: min.parse().ok()?, max: max.parse().ok()? };
        let about = about.strip_suffix(' ').unwrap_or(about);
        (array.append_to(about) == published).then_some((about, array))
    }

    pub(crate) fn collect_mistakes(&self, field: &str, mistakes: &mut ErrorCollector) {
        mistakes.check(check_array(field, &self.shape, self.min, self.max));
        let problem = "shape needs a dimension: describe single numbers with `number`";
        mistakes.require(!self.shape.is_empty(), field, problem);
    }
}

impl fmt::Display for ArrayCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "arrays of shape {:?}, {} to {}", self.shape, self.min, self.max)
    }
}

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

    pub(crate) fn collect_mistakes(&self, field: &str, mistakes: &mut ErrorCollector) {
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

pub(crate) fn collect_picture_mistakes(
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

#[cfg(test)]
mod tests {
    use crate::{DatasetCard, RegistrationFacts};

    #[test]
    fn a_published_array_needs_no_key_that_older_releases_reject() {
        let text = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'a@b.example' }\n\
            terms.permission = 'GRU'\ncolumns.mask.array = { shape = [4], min = 0, max = 1 }\n\
            columns.scan = { about = 'CT', array = { shape = [2, 3], min = -1e-9, max = 255 } }\n\
            columns.note.about = 'see [array [2] from 0 to 1]'";
        let [agency, dataset, unit, date] = ["a", "d", "record", "2026-01-01"].map(str::to_owned);
        let facts = RegistrationFacts { agency, dataset, records: 1, unit, version: 1, date };
        let card = DatasetCard::from_toml(text, facts).unwrap();
        let published = card.to_canonical().unwrap();
        assert!(published.contains(r#""scan":{"about":"CT [array [2, 3] from -1e-9 to 255.0]"}"#));
        assert_eq!(DatasetCard::from_canonical(&published).unwrap(), card);
    }
}
