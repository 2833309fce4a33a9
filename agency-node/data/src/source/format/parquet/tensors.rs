//! Finds the shapes of Arrow's fixed-shape tensor columns, which Parquet stores as flat lists.
//!
//! The shapes are in the Arrow schema that the writer adds to the file's metadata as a FlatBuffers message (Arrow's
//! `Message.fbs` and `Schema.fbs`). This module reads only the few fields of it that it needs.

use ::parquet::file::metadata::FileMetaData;
use base64::Engine as _;
use serde::Deserialize;
use tributary_job::spec::MAX_ARRAY_DIMENSIONS;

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
        let entry =
            metadata.key_value_metadata()?.iter().find(|entry| entry.key == "ARROW:schema")?;
        let bytes = base64::engine::general_purpose::STANDARD.decode(entry.value.as_ref()?).ok()?;
        // A continuation marker and the message's length come first.
        let message = Object { bytes: bytes.get(8..)?, at: 0 }.follow()?;
        let mut fields = message.member(MESSAGE_HEADER)?.member(SCHEMA_FIELDS)?.items()?;
        let field = fields.find(|field| field.text(FIELD_NAME) == Some(column.as_bytes()))?;
        let value_of = |key: &[u8]| {
            let mut entries = field.member(FIELD_METADATA)?.items()?;
            entries.find(|entry| entry.text(ENTRY_KEY) == Some(key))?.text(ENTRY_VALUE)
        };
        value_of(b"ARROW:extension:name").filter(|name| *name == b"arrow.fixed_shape_tensor")?;
        serde_json::from_slice(value_of(b"ARROW:extension:metadata")?).ok()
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

/// The numbers of the members in their FlatBuffers tables.
const MESSAGE_HEADER: usize = 2;
const SCHEMA_FIELDS: usize = 1;
const FIELD_NAME: usize = 0;
const FIELD_METADATA: usize = 6;
const ENTRY_KEY: usize = 0;
const ENTRY_VALUE: usize = 1;

/// A position in a FlatBuffers message.
#[derive(Clone, Copy)]
struct Object<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Object<'a> {
    fn read<const N: usize>(self, at: usize) -> Option<[u8; N]> {
        self.bytes.get(at..)?.first_chunk().copied()
    }

    fn number(self) -> Option<usize> {
        Some(u32::from_le_bytes(self.read(self.at)?) as usize)
    }

    /// Returns the object to which the offset at this position refers.
    fn follow(self) -> Option<Self> {
        Some(Self { at: self.at.checked_add(self.number()?)?, ..self })
    }

    /// Returns a table's member, which is located through the table's list of offsets.
    fn member(self, number: usize) -> Option<Self> {
        let list =
            self.at.checked_add_signed(-(i32::from_le_bytes(self.read(self.at)?) as isize))?;
        let entry = |at: usize| Some(usize::from(u16::from_le_bytes(self.read(list + at)?)));
        let (slot, list_bytes) = (4 + 2 * number, entry(0)?);
        let offset = entry(slot).filter(|offset| slot < list_bytes && *offset > 0)?;
        Self { at: self.at + offset, ..self }.follow()
    }

    fn text(self, number: usize) -> Option<&'a [u8]> {
        let text = self.member(number)?;
        self.bytes.get(text.at + 4..)?.get(..text.number()?)
    }

    /// Returns the tables in a vector.
    fn items(self) -> Option<impl Iterator<Item = Self>> {
        Some(
            (1..=self.number()?)
                .map_while(move |at| Self { at: self.at + 4 * at, ..self }.follow()),
        )
    }
}
