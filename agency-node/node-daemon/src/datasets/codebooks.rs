//! The federation's codebooks that a node keeps in its data directory. They come from the central team and are not trusted.
//!
//! This module reads no row, and changes neither a card nor the budget ledger.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::Context;
use time::OffsetDateTime;
use tributary_catalogue::{Codebook, MAX_CARD_BYTES, SharedCodebook, card_path};
use tributary_data::periods::DateSource;
use tributary_process::shell::quoted;
use tributary_process::streams;

use crate::state::storage::DatasetRow;

/// The folder of the data directory with the codebooks that the node has received.
pub const FOLDER: &str = "codebooks";

/// Reads and validates a codebook file, or standard input for `-`.
pub fn read(file: &Path) -> anyhow::Result<SharedCodebook> {
    let read = || {
        let mut text = String::new();
        streams::open_input(file)?.take(2 * MAX_CARD_BYTES as u64).read_to_string(&mut text)?;
        anyhow::Ok(SharedCodebook::from_toml(&text)?)
    };
    read().with_context(|| file.display().to_string())
}

/// Returns the file of a dataset's received codebook.
pub fn path(data_dir: &Path, dataset: &str) -> PathBuf {
    card_path(&data_dir.join(FOLDER), dataset)
}

/// Returns a dataset's received codebook, if there is one.
pub fn received(data_dir: &Path, dataset: &str) -> Option<Codebook> {
    read(&path(data_dir, dataset)).ok().map(|shared| shared.codebook)
}

/// Whether `own` is the codebook's date of first entry, by its name or because the mapping takes both from the same column.
pub fn is_same_date(row: &DatasetRow, own: &DateSource, agreed: &DateSource) -> bool {
    let source = |date: &DateSource| match (date, row.records()) {
        (DateSource::Column(name), Ok(records)) if !records.mapping().is_computed(name) => {
            records.source_columns(name).pop().map(DateSource::Column)
        }
        _ => None,
    };
    own.matches(agreed) || source(own).zip(source(agreed)).is_some_and(|(a, b)| a.matches(&b))
}

/// Returns the option of `dataset period` that names a date.
pub fn date_option(date: &DateSource) -> String {
    match date {
        DateSource::Column(name) => format!("--date {}", quoted(name)),
        DateSource::Folder(level) => format!("--date-folder {level}"),
    }
}

/// Returns the year and the month in UTC, which decide the periods of a calendar that have begun.
pub fn current_month() -> (i32, u8) {
    let now = OffsetDateTime::now_utc();
    (now.year(), now.month().into())
}
