//! Writes the card of a local table: the proposed one for editing, or the merged one beside a pooled copy.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use tributary_catalogue::{Codebook, ColumnCard, FROM_RECORDS_KEY, card_path};
use tributary_data::source::table_name;
use tributary_value::terminal::printable;

use super::columns::{ColumnRequest, UnusedLevels};
use super::files::Tables;
use crate::error::SimulationError;
use crate::tables::text_table::TextTable;
use crate::tables::user_tables::TableFormat;
use crate::tables::user_tables::with_options;

/// The comment at the top of a proposed card.
const INTRODUCTION: &str = "\
# A proposed card. Local commands read the table with it, so check and edit it.
# Its bounds and values were read from the records, and are as sensitive as they are. Remove the next line once you have
# replaced them by public knowledge.
";

/// A written card lists a column's values if there are at most this many, or if they have this many rows on average.
/// Rarer values are names or identifiers.
const MIN_WRITTEN_LEVELS: u64 = 100;
const ROWS_PER_LEVEL: u64 = 5;

/// A card that was written for editing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenCard {
    /// The new file.
    pub path: PathBuf,
    /// The readings to check, and other remarks.
    pub notes: Vec<String>,
}

/// Writes a card for all agencies into `folder`. It has the descriptions of the agencies' own cards, and a proposal for
/// every other column that all tables have.
///
/// # Errors
/// If no agency has the table, a table cannot be read, or the card exists or cannot be written.
pub fn write_card(
    folder: &Path,
    table: &str,
    settings: &TableFormat,
) -> Result<WrittenCard, SimulationError> {
    settings.check_options()?;
    let mut tables = Tables::find(folder, table, settings)?;
    let Some(first) = tables.agencies.first() else {
        return Err(SimulationError::Data(format!("no agency has a table {table}")));
    };
    let path = card_path(folder, &table_name(first.path()));
    if path.exists() {
        return Err(SimulationError::Data(format!(
            "{} already exists: edit it, or remove it to get a new proposal",
            path.display()
        )));
    }
    let names = TextTable::open(first.file()).map_err(with_options)?.names().to_vec();
    let mapping = first.file().mapping().clone();
    let is_shared = |name: &String| tables.check([name].into_iter()).is_ok();
    let (shared, lacking): (Vec<String>, Vec<String>) =
        names.into_iter().filter(|name| !name.is_empty()).partition(is_shared);
    let request = ColumnRequest {
        min_cells: None,
        columns: &shared,
        lists: None,
        settings,
        unused_levels: UnusedLevels::Keep,
    };
    let described = tables.describe(&request)?;
    let mut codebook = described.columns.codebook();
    let max_levels = MIN_WRITTEN_LEVELS.max(described.rows.iter().sum::<u64>() / ROWS_PER_LEVEL);
    for (name, column) in &mut codebook.columns {
        if tables.agencies.iter().all(|table| table.codebook().column(name).is_none()) {
            // The proposals were made without these cells, so later commands must leave them out too.
            column.missing.extend_from_slice(&mapping.missing_in(name, &shared));
            column.category.take_if(|category| category.values.len() as u64 > max_levels);
        }
    }
    let disagreements =
        described.columns.disagreements(codebook.columns.keys().map(String::as_str));
    let mut notes: Vec<String> = described.notes().chain(described.warnings()).collect();
    notes.extend(disagreements.into_iter().map(|disagreement| disagreement.text));
    if !lacking.is_empty() {
        notes.push(format!("omitted columns that some agency lacks: {}", lacking.join(", ")));
    }
    let own_cards = tables.agencies.iter().filter_map(|table| Some(&table.file().card()?.path));
    notes.extend(
        own_cards
            .filter(|path| tributary_data::card_file::is_card_file(path))
            .map(|path| format!("{} takes precedence for its agency", path.display())),
    );
    let comments = notes.iter().map(|note| format!("# Check: {}\n", printable(note)));
    let heading =
        format!("{INTRODUCTION}{FROM_RECORDS_KEY} = true\n{}", comments.collect::<String>());
    save(&path, &heading, &codebook)?;
    Ok(WrittenCard { path, notes })
}

/// Writes beside the pooled copy `out` what all agencies' cards state about its `columns`. Writes nothing if they state
/// nothing.
pub(super) fn write_pooled_card(
    tables: &Tables,
    columns: &[&str],
    optional: &[String],
    texts: &[String],
    out: &Path,
) -> Result<(), SimulationError> {
    let codebooks: Vec<Codebook> =
        tables.agencies.iter().map(|table| table.codebook().clone()).collect();
    let merged = tables.merge(&codebooks);
    let mut codebook = Codebook {
        person: merged.person().map(str::to_owned),
        max_records_per_person: merged.rows_per_person,
        ..Codebook::default()
    };
    for name in columns {
        let is_hidden = |own: &Codebook| own.column(name).is_some_and(|(_, card)| card.hidden);
        let hidden = codebooks
            .iter()
            .any(is_hidden)
            .then(|| ColumnCard { hidden: true, ..ColumnCard::default() });
        let is_one_of = |names: &[String]| {
            names.iter().any(|own| {
                merged.find(own).is_some_and(|own| own.name().eq_ignore_ascii_case(name))
            })
        };
        let shared = || {
            let column = merged.find(name)?;
            if is_one_of(optional) {
                return column.where_present().shared_card().ok().cloned();
            }
            let is_text = is_one_of(texts) && column.card().characters.is_some();
            column.shared_card().ok().or(is_text.then(|| column.card())).cloned()
        };
        codebook.columns.extend(hidden.or_else(shared).map(|card| ((*name).to_owned(), card)));
    }
    if codebook == Codebook::default() {
        return Ok(());
    }
    let is_from_records = tables
        .agencies
        .iter()
        .filter_map(|table| table.file().card())
        .any(|card| card.is_from_records);
    let heading =
        if is_from_records { format!("{FROM_RECORDS_KEY} = true\n") } else { String::new() };
    save(&card_path(out.parent().unwrap_or(Path::new("")), &table_name(out)), &heading, &codebook)
}

/// Writes a new card file, which only its owner may read.
fn save(path: &Path, heading: &str, codebook: &Codebook) -> Result<(), SimulationError> {
    let text = codebook.check().and_then(|()| codebook.to_toml());
    let text = text.map_err(|error| {
        SimulationError::Data(format!("{} was not written: {error}", path.display()))
    })?;
    let mut file = tributary_files::create_new(path, tributary_files::PRIVATE)
        .map_err(SimulationError::io(path))?;
    write!(file, "{heading}\n{text}").map_err(SimulationError::io(path))
}
