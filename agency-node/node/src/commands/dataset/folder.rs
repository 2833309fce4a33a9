//! Settles how a folder is read before it is registered, and shows what becomes of its entries.

use std::path::Path;

use anyhow::Context;
use tributary_catalogue::Codebook;
use tributary_data::mapping::Mapping;
use tributary_data::source::{Description, Format, Inventory, LABEL, Part, Pattern};
use tributary_messages::say;

use super::table_location::merge_file_settings;
use crate::commands::support::terminal::Terminal;
use crate::datasets::records::Kind;
use crate::state::storage::Source;

/// Maximum number of a folder's unusable files that are listed.
const MAX_LISTED_FILES: usize = 20;

/// Returns the pattern that a source's mapping states.
pub(crate) fn stated_pattern(source: &Source) -> anyhow::Result<Option<Pattern>> {
    Ok(Mapping::parse(source.mapping.as_deref().unwrap_or_default())?.part().pattern.clone())
}

/// Completes the source of a folder with what its owner has not stated: its pattern, its kind, and the size of its
/// pictures from the `described` columns. At a terminal, the operator confirms the pattern.
pub(crate) fn describe(
    path: &Path,
    mut source: Source,
    described: &Codebook,
    terminal: Option<Terminal>,
) -> anyhow::Result<Source> {
    let mapping = Mapping::parse(source.mapping.as_deref().unwrap_or_default())?;
    let options = mapping.read_options(path);
    let mut format = match Kind::parse(&source.kind) {
        Ok(Kind::Format(format)) => Some(format),
        _ => (mapping.declares_format() || options.part.layout.is_some()).then_some(options.format),
    };
    let stated = options.part.pattern.as_ref();
    // A folder that is stated to hold texts or pictures needs no pattern: every file is then a record.
    let is_settled = format.is_some_and(|format| format.has_file_per_record() || stated.is_some());
    if path.is_dir() && !is_settled {
        let found = match (Description::new(path, stated), terminal.filter(|_| stated.is_none())) {
            (Ok(found @ Description { pattern: None, .. }), _) => found,
            (found, Some(terminal)) => {
                ask(terminal, path, found.map_err(anyhow::Error::from), described)?
            }
            (found, None) => found?,
        };
        if format.is_none() && found.pattern.is_some() {
            (format, source.kind) = (Some(found.format), found.format.name().to_owned());
        }
        if stated.is_none() {
            source = with_pattern(source, found.pattern)?;
        }
    }
    if format == Some(Format::Images) && options.shape.is_none() {
        let (size, _) = described.columns.iter().find_map(|(name, column)| column.as_pictures(name)).context(
            "the folder holds pictures, and no codebook states the size in which they are read. Give `tributary node \
             setup` a --codebook with the line `columns.picture.array = { shape = [3, 224, 224], min = 0, max = 255 }`, or \
             give --picture 224x224x3",
        )?;
        let keys = toml::Table::from_iter([("picture".to_owned(), toml::Value::try_from(size)?)]);
        source.mapping = merge_file_settings(source.mapping, keys)?;
    }
    Ok(source)
}

/// Gives a source the kind and the pattern with which its folder is `registered`, unless it states its own. Repeating a
/// registration thus proposes nothing anew.
pub(super) fn inherit(mut source: Source, registered: &Source) -> anyhow::Result<Source> {
    if source.kind.is_empty() {
        source.kind.clone_from(&registered.kind);
    }
    if stated_pattern(&source)?.is_some() {
        return Ok(source);
    }
    with_pattern(source, stated_pattern(registered)?)
}

/// Prints the counts of a folder's entries, and the unusable ones with their problems.
pub(super) fn print_inventory(files: &Inventory) {
    if *files == Inventory::default() {
        return;
    }
    println!("{}", files.summary());
    for (name, problem) in files.unusable.values().take(MAX_LISTED_FILES) {
        println!("  {name:?} {problem}");
    }
    if files.unusable.len() > MAX_LISTED_FILES {
        println!("  and {} more", files.unusable.len() - MAX_LISTED_FILES);
    }
}

fn with_pattern(source: Source, pattern: Option<Pattern>) -> anyhow::Result<Source> {
    let mapping =
        merge_file_settings(source.mapping, Part { pattern, ..Part::default() }.to_table())?;
    Ok(Source { mapping, ..source })
}

/// Asks for the pattern. Only here is `{person}` proposed, because names do not show that subfolders are persons.
fn ask(
    terminal: Terminal,
    path: &Path,
    proposed: anyhow::Result<Description>,
    described: &Codebook,
) -> anyhow::Result<Description> {
    let parse = |text: &str| {
        let pattern: Pattern = text.parse().map_err(anyhow::Error::msg)?;
        anyhow::Ok(Description::new(path, Some(&pattern))?)
    };
    let proposed = proposed.inspect_err(|error| say!("{error}")).ok();
    let default = proposed.and_then(|found| found.pattern).map(String::from).unwrap_or_default();
    let by_person = format!("{{person}}/{default}");
    let has_persons = described.person.is_some()
        && described.column(LABEL).is_none()
        && parse(&by_person).is_ok_and(|found| found.format.has_file_per_record());
    say!(
        "\nA pattern says which files hold records. {{person}} and {{label}} stand for the part of a path that names \
         them,\n* for any name, and **/ for any subfolders. Entries that are not records follow as !NAME."
    );
    terminal.ask("The folder's pattern", if has_persons { &by_person } else { &default }, parse)
}
