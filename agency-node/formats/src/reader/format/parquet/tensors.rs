//! Finds the shapes of Arrow's fixed-shape tensor columns, which Parquet stores as flat lists.

use ::parquet::file::metadata::FileMetaData;
use serde::Deserialize;
use tributary_value::array::MAX_ARRAY_DIMENSIONS;

use super::arrow_schema::ArrowSchema;

/// The layout of the tensors in a column.
#[derive(Debug, Deserialize)]
pub(super) struct TensorType {
    /// The shape in which the elements are stored.
    pub shape: Vec<u32>,
    /// The stored dimension for each dimension of the tensor, if their orders differ.
    pub permutation: Option<Vec<usize>>,
}

impl TensorType {
    /// Returns the layout of a top-level column, or `None` if it does not hold tensors.
    pub(super) fn from_metadata(metadata: &FileMetaData, column: &str) -> Option<Self> {
        let schema = ArrowSchema::from_metadata(metadata);
        let extension = schema.column_metadata(column, "ARROW:extension:name");
        extension.filter(|name| *name == b"arrow.fixed_shape_tensor")?;
        serde_json::from_slice(schema.column_metadata(column, "ARROW:extension:metadata")?).ok()
    }

    /// Whether the number of dimensions is supported, and the permutation lists each of them once.
    pub(super) fn is_valid(&self) -> bool {
        let dimensions = self.shape.len();
        let is_permutation = |order: &Vec<usize>| {
            order.len() == dimensions && (0..dimensions).all(|at| order.contains(&at))
        };
        dimensions <= MAX_ARRAY_DIMENSIONS && self.permutation.as_ref().is_none_or(is_permutation)
    }
}
