//! The card that a Parquet file carries in its metadata, so that a copy of the file keeps the meaning of its columns.
//! This module does not parse the card.

use std::path::Path;

use ::parquet::file::reader::FileReader as _;

use super::ParquetTable;

/// The key of the file metadata entry that holds the card as TOML.
pub const EMBEDDED_CARD_KEY: &str = "tributary.card";

/// Returns the text of the card in a Parquet file. Returns `None` if the file has no card, has another format or is
/// unreadable, which the reader of its rows reports.
pub fn embedded_card(path: &Path) -> Option<String> {
    let table = ParquetTable::open_if_parquet(path)?;
    let entries = table.reader.metadata().file_metadata().key_value_metadata()?;
    entries.iter().find(|entry| entry.key == EMBEDDED_CARD_KEY)?.value.clone()
}
