//! Accounts for every visible entry of a folder. The result is exact and names files, so it stays with the folder's owner.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::file::read_file;
use super::file_type::is_documentation;
use super::image;
use super::listing::{CLOSED_FOLDER, Entry, list, list_by};
use super::parts::{DAMAGED, LINES_PER_PART};
use super::pattern::{PERSON, Pattern};
use super::twins::{Name, find_twins};
use crate::error::DataError;
use crate::{Cell, Defect, Format, ReadOptions, Row, open_plain, parquet_parts};

const NO_TWIN: &str = "is excluded like the files that repeat another format, but exists only in this one: save it in the \
    format that is read, or exclude it by name";

/// What becomes of a folder's entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Number of usable files.
    pub used: u64,
    /// Number of entries that the pattern excludes.
    pub excluded: u64,
    /// Number of those that seem to repeat a used file in another format.
    pub twins: u64,
    /// Number of persons that the pattern finds in the usable files.
    pub persons: usize,
    /// The name and the problem of each unusable entry, by its number in the folder.
    pub unusable: BTreeMap<u64, (String, &'static str)>,
}

impl Inventory {
    /// Reads all files of a folder. The inventory of any other path is empty.
    ///
    /// # Errors
    /// If the folder cannot be opened.
    pub fn new(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        Self::take(path, options, options.format == Format::Images)
    }

    /// Like [`Self::new`], but judges pictures by their names alone.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn from_names(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        Self::take(path, options, false)
    }

    fn take(path: &Path, options: &ReadOptions, decodes_pictures: bool) -> Result<Self, DataError> {
        if !path.is_dir() {
            return Ok(Self::default());
        }
        let mut entries = list_by(path, options.part.pattern.as_ref(), options.format)?;
        let (all, mut damaged) = (list(path)?, BTreeMap::new());
        if options.format.has_file_per_record() || options.part.pattern.is_some() {
            damaged = find_damaged(path, options)?;
            // Decoding shows whether a picture is usable, so none is resized.
            let pictures =
                entries.iter().filter(|entry| decodes_pictures && entry.problem.is_none());
            for entry in pictures {
                let decoded =
                    read_file(&path.join(&entry.path)).and_then(|bytes| image::check(&bytes));
                damaged.extend(decoded.err().map(|problem| (entry.number, problem)));
            }
        } else {
            // A folder of Parquet files has its writers' conventions in place of a pattern.
            open_plain(path, options)?;
            let parts = BTreeSet::from_iter(parquet_parts(path));
            entries.retain(|entry| {
                !is_documentation(&entry.name)
                    && !entry.name.split('/').any(|name| name.starts_with('_'))
            });
            for entry in entries.iter_mut().filter(|entry| !parts.contains(&path.join(&entry.path)))
            {
                entry.problem = Some(
                    "is a link, or no Parquet file of the table: replace it, or begin its name with _",
                );
            }
        }
        let twins = account_for_twins(&all, &mut entries, options);
        let excluded = all.len().saturating_sub(entries.len()) as u64;
        let mut inventory = Self { excluded, twins, ..Self::default() };
        let mut persons = BTreeSet::new();
        for entry in entries {
            if let Some(problem) = entry.problem.or_else(|| damaged.remove(&entry.number)) {
                inventory.unusable.insert(entry.number, (entry.source_name().to_owned(), problem));
            } else {
                inventory.used += 1;
                persons.extend(entry.captures.into_iter().filter(|(column, _)| *column == PERSON));
            }
        }
        Ok(Self { persons: persons.len(), ..inventory })
    }

    /// Refuses a folder in which all files are unusable.
    ///
    /// # Errors
    /// The problem of the first file.
    pub fn require_usable(self) -> Result<Self, DataError> {
        if let Some((file, problem)) = self.unusable.values().next().filter(|_| self.used == 0) {
            let problem = format!("{problem}, and no other file in the folder can be used either");
            return Err(DataError::Record { file: file.clone(), problem });
        }
        Ok(self)
    }

    /// Whether an unusable entry is a folder, and so stands for an unknown number of files.
    pub fn has_closed_folder(&self) -> bool {
        self.unusable.values().any(|(_, problem)| *problem == CLOSED_FOLDER)
    }

    /// Returns the counts as a phrase.
    pub fn summary(&self) -> String {
        let Self { used, excluded, twins, persons, unusable } = self;
        let twins = match twins {
            0 => String::new(),
            _ => format!(
                " ({twins} named like a used file in another format, so that no record counts twice)"
            ),
        };
        let persons = if *persons > 0 { format!("; persons: {persons}") } else { String::new() };
        format!(
            "files: {used} used, {} unusable, {excluded} excluded{twins}{persons}",
            unusable.len()
        )
    }
}

/// Returns the number of excluded twins of used files. A file that is excluded only along with them, but has no twin, is added
/// to `entries` as unusable, because its record would be lost.
fn account_for_twins(all: &[Entry], entries: &mut Vec<Entry>, options: &ReadOptions) -> u64 {
    let used = entries.iter().filter(|entry| entry.problem.is_none());
    let used: BTreeSet<u64> = used.map(|entry| entry.number).collect();
    if used.len() == all.len() {
        return 0;
    }
    let names = Vec::from_iter(all.iter().map(|entry| Name::new(entry.source_name())));
    let is_used = |at: &usize| used.contains(&all[*at].number);
    let groups = find_twins(&names).into_iter().filter(|group| group.iter().any(is_used));
    let mut twins: BTreeSet<usize> = groups.flatten().filter(|at| !is_used(at)).collect();
    let Some(pattern) = &options.part.pattern else {
        if options.format != Format::Parquet {
            return 0;
        }
        // A folder of Parquet files has no pattern that could exclude them.
        let numbers: BTreeSet<u64> = twins.iter().map(|at| all[*at].number).collect();
        entries.retain(|entry| !numbers.contains(&entry.number));
        return twins.len() as u64;
    };
    twins.retain(|at| pattern.excludes(all[*at].source_name()));
    let keys_of = |at: usize| exclusion_keys(pattern, &all[at], &names[at]);
    let of_twins: BTreeSet<_> = twins.iter().flat_map(|at| keys_of(*at)).collect();
    for (at, entry) in all.iter().enumerate().filter(|(at, _)| !twins.contains(at)) {
        let keys = keys_of(at);
        if !keys.is_empty() && keys.is_subset(&of_twins) && !is_documentation(entry.source_name()) {
            entries.push(Entry { problem: Some(NO_TWIN), ..entry.clone() });
        }
    }
    twins.len() as u64
}

/// Returns each exclusion that matches an entry, with the entry's format.
fn exclusion_keys<'a>(
    pattern: &Pattern,
    entry: &Entry,
    name: &'a Name,
) -> BTreeSet<(usize, &'a str)> {
    pattern.exclusions_of(entry.source_name()).map(|at| (at, name.format.as_str())).collect()
}

/// Returns the problem of each entry whose content is unusable, by the entry's number.
fn find_damaged(
    path: &Path,
    options: &ReadOptions,
) -> Result<BTreeMap<u64, &'static str>, DataError> {
    let (mut table, mut row, mut damaged) =
        (open_plain(path, options)?, Row::default(), BTreeMap::new());
    let content = Vec::from_iter((options.format == Format::Texts).then(|| "text".to_owned()));
    table.select(&content)?;
    while table.next(&mut row)? {
        damaged.extend(match row.defect() {
            Some(Defect::File(problem)) => Some((row.line(), problem)),
            Some(Defect::Malformed(DAMAGED)) => Some((row.line() / LINES_PER_PART, DAMAGED)),
            None if !row.is_empty() && row.cell(0) == Cell::Missing => {
                Some((row.line(), "is empty"))
            }
            _ => None,
        });
    }
    Ok(damaged)
}
