//! The card that a Parquet file carries in its metadata, so that a copy of the file keeps the meaning of its columns.
//! This module does not parse the card.

use std::fs::File;
use std::path::Path;

use ::parquet::file::reader::FileReader as _;

use super::ParquetTable;
use crate::source::Format;

/// The key of the file metadata entry that holds the card as TOML.
pub const EMBEDDED_CARD_KEY: &str = "tributary.card";

/// Returns the text of the card in a Parquet file. Returns `None` if the file has no card, has another format or is
/// unreadable, which the reader of its rows reports.
pub fn embedded_card(path: &Path) -> Option<String> {
    if Format::from_path(path) != Format::Parquet || !path.is_file() {
        return None;
    }
    let table = ParquetTable::new(File::open(path).ok()?).ok()?;
    let entries = table.reader.metadata().file_metadata().key_value_metadata()?;
    entries.iter().find(|entry| entry.key == EMBEDDED_CARD_KEY)?.value.clone()
}
