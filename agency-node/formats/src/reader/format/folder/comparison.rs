//! Finds the parts of a table that differ from the others in a way that no header shows.
//!
//! The results depend on records. They go only to the table's owner, and never change how a node reads a part.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

use super::parts::part_files;
use crate::error::DataError;
use crate::{Format, ReadOptions, Row, WholeRow, column_key, open_plain, open_unpacked};

/// Names the first part in UTF-8 that the declared encoding would garble.
pub fn part_encoding_problem(root: &Path, options: &ReadOptions) -> Option<String> {
    let declared = options.encoding.filter(|encoding| *encoding != UTF_8)?;
    let part =
        part_files(root, options).into_iter().find(|part| is_unmarked_utf8(&part.path, options))?;
    Some(format!(
        "{:?} is UTF-8, but the mapping declares the encoding {}: save all parts as UTF-8, and remove that setting",
        part.name,
        declared.name()
    ))
}

/// Whether a file is valid UTF-8 with characters beyond ASCII, and has no byte order mark.
fn is_unmarked_utf8(path: &Path, options: &ReadOptions) -> bool {
    let Ok(file) = open_unpacked(path, &options.part) else { return false };
    if Encoding::for_bom(&file.start).is_some() {
        return false;
    }
    let mut is_ascii = true;
    for line in BufReader::new(file.bytes).lines() {
        let Ok(line) = line else { return false };
        is_ascii &= line.is_ascii();
    }
    !is_ascii
}

/// Counts the JSON parts in which no record has a key that all records of another part have, and names the first.
pub fn missing_key_warning(root: &Path, options: &ReadOptions) -> Option<String> {
    if options.format != Format::Jsonl {
        return None;
    }
    let (mut parts, mut expected) = (Vec::new(), BTreeMap::new());
    for part in part_files(root, options) {
        // The inventory reports a part that cannot be read.
        let Ok(Keys { any, common: Some(common) }) = read_keys(&part.path, options) else {
            continue;
        };
        expected.extend(common.into_iter().map(|name| (column_key(&name), name)));
        let keys: BTreeSet<String> = any.iter().map(|name| column_key(name)).collect();
        parts.push((part.name, keys));
    }
    let mut incomplete = parts.iter().filter_map(|(file, keys)| {
        expected
            .iter()
            .find(|(key, _)| !keys.contains(key.as_str()))
            .map(|(_, column)| (file, column))
    });
    let (file, column) = incomplete.next()?;
    Some(format!(
        "a column is missing in {} of {} parts: no record of {file:?} has {column:?}, so its values are read as missing. \
         Export all parts with the same keys, and write null for a missing value",
        1 + incomplete.count(),
        parts.len()
    ))
}

/// The top-level keys of a JSON file.
#[derive(Default)]
struct Keys {
    /// The keys of at least one record.
    any: BTreeSet<String>,
    /// The keys that all records have, or `None` without a record.
    common: Option<BTreeSet<String>>,
}

fn read_keys(path: &Path, options: &ReadOptions) -> Result<Keys, DataError> {
    let mut table = open_plain(path, options)?;
    table.select(&[])?;
    let (mut keys, mut row, mut whole) = (Keys::default(), Row::default(), WholeRow::default());
    while table.next(&mut row)? {
        whole.clear();
        table.whole_row(&mut whole);
        let own: BTreeSet<String> = whole.keys.drain(..).collect();
        if !own.is_empty() {
            keys.common.get_or_insert_with(|| own.clone()).retain(|key| own.contains(key));
            keys.any.extend(own);
        }
    }
    Ok(keys)
}
