//! Reads the Arrow schema that writers add to a Parquet file's metadata, for the types that Parquet itself lacks.
//!
//! The schema is a FlatBuffers message (Arrow's `Message.fbs` and `Schema.fbs`). This module reads only the few fields of it
//! that it needs.

use ::parquet::file::metadata::FileMetaData;
use base64::Engine as _;

/// The numbers of the members in their FlatBuffers tables.
const MESSAGE_HEADER: usize = 2;
const SCHEMA_FIELDS: usize = 1;
const FIELD_NAME: usize = 0;
const FIELD_TYPE_TAG: usize = 2;
const FIELD_TYPE: usize = 3;
const FIELD_METADATA: usize = 6;
const ENTRY_KEY: usize = 0;
const ENTRY_VALUE: usize = 1;
const DURATION_UNIT: usize = 0;

/// The tag of `Duration` in the union `Type`.
const DURATION_TAG: u8 = 18;

/// The ticks in a second for each value of the enum `TimeUnit`, and the unit of a duration that states none.
const TICKS_PER_SECOND: [i64; 4] = [1, 1000, 1_000_000, 1_000_000_000];
const DEFAULT_UNIT: u16 = 1;

/// The schema's message. It is empty if the file has none.
pub(super) struct ArrowSchema(Vec<u8>);

impl ArrowSchema {
    pub(super) fn from_metadata(metadata: &FileMetaData) -> Self {
        let mut entries = metadata.key_value_metadata().into_iter().flatten();
        let text = entries
            .find(|entry| entry.key == "ARROW:schema")
            .and_then(|entry| entry.value.as_ref());
        let decode = |text| base64::engine::general_purpose::STANDARD.decode(text).ok();
        Self(text.and_then(decode).unwrap_or_default())
    }

    /// Returns the value of a key in the metadata of a top-level column.
    pub(super) fn column_metadata(&self, column: &str, key: &str) -> Option<&[u8]> {
        let field =
            self.fields()?.find(|field| field.text(FIELD_NAME) == Some(column.as_bytes()))?;
        let mut entries = field.member(FIELD_METADATA)?.items()?;
        entries.find(|entry| entry.text(ENTRY_KEY) == Some(key.as_bytes()))?.text(ENTRY_VALUE)
    }

    /// Returns the top-level columns of Arrow's type `duration`, each with its number of ticks in a second.
    pub(super) fn durations(&self) -> Vec<(String, i64)> {
        let describe = |field: Object<'_>| {
            field.scalar(FIELD_TYPE_TAG).filter(|tag| *tag == [DURATION_TAG])?;
            let unit = field.member(FIELD_TYPE)?.scalar(DURATION_UNIT);
            let unit = usize::from(unit.map_or(DEFAULT_UNIT, u16::from_le_bytes));
            let name = String::from_utf8_lossy(field.text(FIELD_NAME)?).into_owned();
            Some((name, *TICKS_PER_SECOND.get(unit)?))
        };
        self.fields().into_iter().flatten().filter_map(describe).collect()
    }

    fn fields(&self) -> Option<impl Iterator<Item = Object<'_>>> {
        // A continuation marker and the message's length come first.
        let message = Object { bytes: self.0.get(8..)?, at: 0 }.follow()?;
        message.member(MESSAGE_HEADER)?.member(SCHEMA_FIELDS)?.items()
    }
}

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

    /// Returns the position of a table's member, which is located through the table's list of offsets.
    fn slot(self, number: usize) -> Option<Self> {
        let list =
            self.at.checked_add_signed(-(i32::from_le_bytes(self.read(self.at)?) as isize))?;
        let entry = |at: usize| Some(usize::from(u16::from_le_bytes(self.read(list + at)?)));
        let (slot, list_bytes) = (4 + 2 * number, entry(0)?);
        let offset = entry(slot).filter(|offset| slot < list_bytes && *offset > 0)?;
        Some(Self { at: self.at + offset, ..self })
    }

    /// Returns a member that is a table, a vector or a text.
    fn member(self, number: usize) -> Option<Self> {
        self.slot(number)?.follow()
    }

    /// Returns the bytes of a member that is a number. Writers omit a number that has its default value.
    fn scalar<const N: usize>(self, number: usize) -> Option<[u8; N]> {
        self.read(self.slot(number)?.at)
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
