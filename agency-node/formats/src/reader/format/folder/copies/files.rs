//! Finds one text or picture in several files of a folder.
//!
//! Separate records may have the same stock text, such as "No findings.", or a blank picture. Equal content is therefore a
//! copy only if it is longer than the folder's stock texts, or if the files are named as copies.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use super::super::file::read_file;
use super::super::markup::source_name;
use super::super::twins::{Name, find_twins};
use super::words::Words;
use super::{CopiedPair, hash, hash_elements, next_usable};
use crate::error::DataError;
use crate::reader::decode;
use crate::{Row, Table};

/// The length of the longest stock text is taken to be within these limits.
const STOCK_LENGTHS: (usize, usize) = (11, 49);

/// A text in this many files is a stock text, if its length allows that.
const STOCK_FILES: usize = 5;

/// The minimum length at which the names of the files can show a copy.
const MIN_NAMED_LENGTH: usize = 4;

/// The minimum length at which a text is recognised within a longer one.
const MIN_ENCLOSED_LENGTH: usize = 30;

/// A phrase in the sketches of more texts than this is part of a form, and suggests no copy.
const MAX_PHRASE_TEXTS: usize = 6;

/// The number of other phrases that two sketches must share for their texts to be compared.
const MIN_COMMON_PHRASES: usize = 3;

struct File {
    path: String,
    /// The hash of the file's person or key, or else of its path. Files with one identity are one privacy unit.
    identity: u64,
    content: u64,
    /// The number of words, or of changes between a picture's neighbouring values.
    length: usize,
    /// `None` for a picture.
    sketch: Option<Vec<u64>>,
}

/// Returns each copy with its first file. The table's first column is the content, and any second one the identity.
pub fn find_copied_files(root: &Path, table: &mut dyn Table) -> Result<Vec<CopiedPair>, DataError> {
    let files = read_files(table)?;
    let names = Vec::from_iter(files.iter().map(|file| Name::new(source_name(&file.path))));
    let by_content = group(files.iter().map(|file| file.content));
    let stock = by_content.iter().filter(|equal| equal.len() >= STOCK_FILES);
    let stock = stock.map(|equal| files[equal[0]].length).filter(|words| *words <= STOCK_LENGTHS.1);
    let stock_length = stock.fold(STOCK_LENGTHS.0, usize::max);

    let long =
        Vec::from_iter(by_content.iter().filter(|equal| files[equal[0]].length > stock_length));
    let mut pairs: BTreeSet<[usize; 2]> = long.iter().flat_map(|equal| with_first(equal)).collect();
    pairs.extend(find_named_copies(&files, &names));

    let compare = |pair: &[usize; 2], is_copy: fn(&Words, &Words) -> bool| {
        let mut texts = pair.map(|at| read_words(&root.join(&files[at].path)));
        texts.sort_by_key(|words| words.0.len());
        texts[0].0.len() >= MIN_NAMED_LENGTH && is_copy(&texts[0], &texts[1])
    };
    for twins in find_twins(&names) {
        // The twin of a picture has other values, whether it is compressed differently or is its mask.
        let are_pictures = files[twins[0]].sketch.is_none();
        pairs.extend(
            with_first(&twins).filter(|pair| are_pictures || compare(pair, Words::is_mostly_in)),
        );
    }
    let distinct = long.iter().map(|equal| equal[0]);
    let similar =
        find_similar(&files, distinct.filter(|at| files[*at].length >= MIN_ENCLOSED_LENGTH));
    pairs.extend(similar.into_iter().filter(|pair| compare(pair, Words::is_within)));

    pairs.retain(|[a, b]| files[*a].identity != files[*b].identity);
    Ok(pairs
        .into_iter()
        .map(|pair| pair.map(|at| source_name(&files[at].path).to_owned()))
        .collect())
}

fn read_files(table: &mut dyn Table) -> Result<Vec<File>, DataError> {
    let (mut files, mut row) = (Vec::new(), Row::default());
    while next_usable(table, &mut row)? {
        let path = table.file_path().unwrap_or_default().to_owned();
        let identity =
            if row.len() > 1 { hash(row.cell(1).text(&mut Vec::new())) } else { hash(&path) };
        let (content, length, sketch) = if let Some((_, values)) = row.array(0) {
            let changes = values.windows(2).filter(|pair| pair[0] != pair[1]).count();
            (hash_elements(values), changes, None)
        } else {
            let words = Words::new(row.untrimmed_text(0));
            (hash(&words.0), words.0.len(), Some(words.sketch()))
        };
        files.push(File { path, identity, content, length, sketch });
    }
    Ok(files)
}

/// A file that has become unreadable has no words.
fn read_words(path: &Path) -> Words {
    Words::new(&decode::normalise_text(read_file(path).unwrap_or_default()))
}

/// Returns the positions of equal keys, in ascending order.
fn group<K: Ord>(keys: impl Iterator<Item = K>) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<K, Vec<usize>> = BTreeMap::new();
    keys.enumerate().for_each(|(at, key)| groups.entry(key).or_default().push(at));
    groups.into_values().collect()
}

/// Pairs the first file with each other one. A pair is in ascending order.
fn with_first(files: &[usize]) -> impl Iterator<Item = [usize; 2]> {
    files.iter().skip(1).map(|other| [files[0].min(*other), files[0].max(*other)])
}

/// Finds the equal files with one name, such as `a.txt`, `a (1).txt` and `backup/a.txt`. There are none if most files with one
/// name differ, as when each subfolder numbers its files.
fn find_named_copies(files: &[File], names: &[Name]) -> Vec<[usize; 2]> {
    let mut namesakes = group(names.iter().map(Name::original_stem));
    namesakes.retain(|all| all.len() > 1);
    let repeated_names = namesakes.len();
    namesakes.retain(|all| all.iter().all(|at| files[*at].content == files[all[0]].content));
    if 2 * namesakes.len() <= repeated_names {
        return Vec::new();
    }
    namesakes.retain(|all| files[all[0]].length >= MIN_NAMED_LENGTH);
    namesakes.iter().flat_map(|all| with_first(all)).collect()
}

/// Returns the pairs of these texts whose sketches share rare phrases.
fn find_similar(files: &[File], texts: impl Iterator<Item = usize>) -> Vec<[usize; 2]> {
    let mut phrases = Vec::from_iter(
        texts.flat_map(|at| files[at].sketch.iter().flatten().map(move |phrase| (*phrase, at))),
    );
    phrases.sort_unstable();
    let mut common = HashMap::new();
    for holders in phrases.chunk_by(|a, b| a.0 == b.0).filter(|all| all.len() <= MAX_PHRASE_TEXTS) {
        for (position, (_, second)) in holders.iter().enumerate() {
            for (_, first) in &holders[..position] {
                *common.entry([*first, *second]).or_insert(0) += 1;
            }
        }
    }
    common.retain(|_, phrases| *phrases >= MIN_COMMON_PHRASES);
    common.into_keys().collect()
}
