//! Proposes a folder's pattern and format from the names of its files.
//!
//! The result depends on the records, so a node stores it at registration and never calls this module for a job. Each
//! choice needs a clear lead, so that one more file can make a folder unclear, but cannot reverse the choice.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;

use super::file_type::{FileType, extension, file_name, is_documentation};
use super::listing::{CLOSED_FOLDER, Entry, list};
use super::pattern::Pattern;
use super::transaction_log::TransactionLog;
use super::twins::{Name, find_twins};
use crate::error::DataError;
use crate::{Format, parquet_parts};

/// The names of the subfolders into which datasets are split. The first two show a split; the others may be classes.
const SPLITS: [&str; 9] =
    ["train", "training", "test", "testing", "val", "valid", "validation", "dev", "eval"];

/// How a file or folder is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The format of the file, or of the folder's files.
    pub format: Format,
    /// The pattern. A file has none, and a folder of Parquet files needs none.
    pub pattern: Option<Pattern>,
    /// Whether some records are documents that need `tributary convert`.
    pub needs_conversion: bool,
}

impl Description {
    /// Describes a path by the `stated` pattern, or else by a proposed one.
    ///
    /// # Errors
    /// If a folder cannot be listed, has a transaction log, no file matches, or the names of its files allow several readings.
    pub fn new(path: &Path, stated: Option<&Pattern>) -> Result<Self, DataError> {
        let without_pattern = |format| Ok(Self { format, pattern: None, needs_conversion: false });
        if !path.is_dir() {
            return without_pattern(Format::from_path(path));
        }
        TransactionLog::refuse(path, stated)?;
        if stated.is_none()
            && parquet_parts(path).iter().any(|part| !is_documentation(&part.to_string_lossy()))
        {
            return without_pattern(Format::Parquet);
        }
        let entries = list(path)?;
        let Some(first) = entries.first() else {
            return Err(DataError::Unsupported(
                "the folder has no files: check its path, and that it is mounted".into(),
            ));
        };
        if entries.iter().all(|entry| entry.problem == Some(CLOSED_FOLDER)) {
            return Err(DataError::Record {
                file: first.name.clone(),
                problem: CLOSED_FOLDER.to_owned(),
            });
        }
        let pattern = stated.cloned().map_or_else(|| propose(&entries), Ok)?;
        let is_record = |entry: &&Entry| {
            !pattern.excludes(entry.source_name()) && entry.matches(&pattern).is_some()
        };
        let records: Vec<&Entry> = entries.iter().filter(is_record).collect();
        if records.is_empty() {
            return Err(ask_for_pattern(&format!(
                "no file matches `{pattern}`; the first is {:?}",
                first.source_name()
            )));
        }
        let format =
            choose(&records, |entry| Some(entry.file_type().format()))?.unwrap_or(Format::Texts);
        let has_documents =
            records.iter().any(|entry| FileType::from_name(&entry.name) == FileType::Document);
        Ok(Self {
            format,
            needs_conversion: format == Format::Texts && has_documents,
            pattern: Some(pattern),
        })
    }
}

fn propose(entries: &[Entry]) -> Result<Pattern, DataError> {
    let files = entries.iter().filter(|entry| entry.problem != Some(CLOSED_FOLDER));
    let (documentation, files): (Vec<&Entry>, Vec<&Entry>) =
        files.partition(|entry| is_documentation(entry.source_name()));
    let (mut annotations, mut records) = split_annotations(&files);
    if records.is_empty() {
        records = std::mem::take(&mut annotations);
    }
    let twins = exclude_twins(&mut records)?;
    let kind_of = |entry: &Entry| match entry.file_type() {
        FileType::Document => FileType::Text,
        other => other,
    };
    let kind = choose(&records, |entry| Some(kind_of(entry)))?
        .ok_or_else(|| ask_for_pattern("the folder seems to hold only documentation"))?;

    let extension_of = |entry: &&Entry| extension(Path::new(entry.source_name()));
    let unaccompanied: BTreeSet<String> = records.iter().map(extension_of).collect();
    records.retain(|entry| kind_of(entry) == kind);
    let extensions: BTreeSet<String> = records.iter().map(extension_of).collect();
    let listed = Vec::from_iter(extensions.iter().map(String::as_str)).join(",");
    let names = match kind {
        FileType::Picture => "*.{png,jpg,jpeg}".to_owned(),
        FileType::Unknown => "*".to_owned(),
        _ if extensions.len() == 1 => format!("*.{listed}"),
        _ => format!("*.{{{listed}}}"),
    };
    // Unless the pattern excludes it, a companion counts as a second, unusable record.
    let stays_a_row = |entry: &&&Entry| {
        !entry.file_type().may_annotate(kind.format())
            && unaccompanied.contains(&extension_of(entry))
    };
    if let Some(entry) = annotations.iter().find(stays_a_row) {
        let name = entry.source_name();
        return Err(ask_for_pattern(&format!("only some files like {name:?} accompany a record")));
    }
    let annotations =
        annotations.into_iter().filter(|entry| !unaccompanied.contains(&extension_of(entry)));
    let exclusions: BTreeSet<String> = annotations
        .map(|entry| format!(" !*.{}", extension_of(&entry)))
        .chain(documentation.iter().map(|entry| format!(" !{}", file_name(entry.source_name()))))
        .chain(twins)
        .collect();
    let text =
        format!("{}{names}{}", propose_folders(&records, kind)?, String::from_iter(exclusions));
    text.parse().map_err(|problem: String| ask_for_pattern(&problem))
}

/// Keeps one of each group of twins, and returns the exclusions of the others. A format is excluded as a whole only if that
/// loses no record.
fn exclude_twins(records: &mut Vec<&Entry>) -> Result<Vec<String>, DataError> {
    let names = Vec::from_iter(records.iter().map(|entry| Name::new(entry.source_name())));
    // The position of each twin that is left out, with that of the file that stays.
    let mut twins = BTreeMap::new();
    for group in find_twins(&names) {
        let usable = group.iter().copied().find(|at| records[*at].problem.is_none());
        let kept = usable.unwrap_or(group[0]);
        twins.extend(group.into_iter().filter(|at| *at != kept).map(|at| (at, kept)));
    }
    let Some((&example, &kept)) = twins.first_key_value() else { return Ok(Vec::new()) };
    let others = Vec::from_iter((0..names.len()).filter(|at| !twins.contains_key(at)));
    let needed: BTreeSet<&str> = others.iter().map(|at| names[*at].format.as_str()).collect();
    let exclusion_of = |at: &usize| match names[*at].format.as_str() {
        format if needed.contains(format) => format!(" !{}", records[*at].source_name()),
        format => format!(" !*.{format}"),
    };
    let exclusions: BTreeSet<String> = twins.keys().map(exclusion_of).collect();
    // There may be too many names, and a name may also match another file.
    let excludes_only_twins = |pattern: Pattern| {
        let mut all = records.iter().enumerate();
        all.all(|(at, entry)| pattern.excludes(entry.source_name()) == twins.contains_key(&at))
    };
    if !format!("*{}", String::from_iter(exclusions.clone())).parse().is_ok_and(excludes_only_twins)
    {
        return Err(ask_for_pattern(&format!(
            "{} files seem to repeat another in a second format, as {:?} does {:?}, but no format has all records. Keep \
             one file of each record, or move the second formats to a subfolder that the pattern excludes",
            twins.len(),
            records[example].source_name(),
            records[kept].source_name()
        )));
    }
    *records = others.into_iter().map(|at| records[at]).collect();
    Ok(exclusions.into_iter().collect())
}

/// Separates the annotations and originals, such as `1.tif` or `1.png.json` beside `1.png`, from the other files.
fn split_annotations<'a>(files: &[&'a Entry]) -> (Vec<&'a Entry>, Vec<&'a Entry>) {
    let stem = |entry: &Entry| Path::new(entry.source_name()).with_extension("");
    let is_unsupported = |entry: &Entry| {
        matches!(entry.file_type(), FileType::Picture | FileType::Unknown)
            && !["", "png", "jpg", "jpeg"].contains(&extension(&entry.path).as_str())
    };
    let names_of = |types: &[FileType]| -> HashSet<_> {
        let owners = files
            .iter()
            .filter(|entry| types.contains(&entry.file_type()) && !is_unsupported(entry));
        owners.flat_map(|entry| [stem(entry), entry.source_name().into()]).collect()
    };
    let (pictures, texts) =
        (names_of(&[FileType::Picture]), names_of(&[FileType::Text, FileType::Document]));
    files.iter().copied().partition(|entry| {
        let kind = entry.file_type();
        let may_accompany = |format| kind.may_annotate(format) || is_unsupported(entry);
        kind == FileType::Annotation
            || (may_accompany(Format::Images) && pictures.contains(&stem(entry)))
            || (may_accompany(Format::Texts) && texts.contains(&stem(entry)))
    })
}

/// Returns the part of the pattern before the files' names.
fn propose_folders(records: &[&Entry], kind: FileType) -> Result<&'static str, DataError> {
    let has_other_split = records.iter().any(|entry| {
        let (top, _) = entry.name.split_once('/').unwrap_or_default();
        SPLITS[2..].iter().any(|name| top.eq_ignore_ascii_case(name))
    });
    let is_in_split = |entry: &Entry| {
        let (top, below) = entry.name.split_once('/').unwrap_or_default();
        match SPLITS.iter().position(|name| top.eq_ignore_ascii_case(name)) {
            // Texts need no classes, and `train` alone may be a class of pictures.
            Some(0 | 1) => {
                Some((kind == FileType::Picture && has_other_split) || below.contains('/'))
            }
            Some(_) => None,
            None => Some(false),
        }
    };
    Ok(match kind {
        FileType::Table(_) => "**/",
        _ if choose(records, is_in_split)? == Some(true) => "*/{label}/**/",
        // Both of the remaining patterns take the label from the first subfolder.
        FileType::Picture if records.iter().all(|entry| entry.name.contains('/')) => "{label}/**/",
        _ => "**/",
    })
}

/// Returns the value that more than twice as many entries have as any other, or `None` if no entry has a value.
fn choose<T: Copy + PartialEq>(
    entries: &[&Entry],
    value_of: impl Fn(&Entry) -> Option<T>,
) -> Result<Option<T>, DataError> {
    let mut groups: Vec<(T, usize, &str)> = Vec::new();
    for entry in entries {
        let Some(value) = value_of(entry) else { continue };
        match groups.iter_mut().find(|(other, ..)| *other == value) {
            Some((_, count, _)) => *count += 1,
            None => groups.push((value, 1, entry.source_name())),
        }
    }
    groups.sort_by_key(|(_, count, _)| Reverse(*count));
    match groups[..] {
        [(_, most, example), (_, next, other), ..] if most <= 2 * next => {
            Err(ask_for_pattern(&format!(
                "the folder has files of several types or layouts: {most} like {example:?}, and {next} like {other:?}"
            )))
        }
        _ => Ok(groups.first().map(|(value, ..)| *value)),
    }
}

fn ask_for_pattern(problem: &str) -> DataError {
    DataError::Unsupported(format!(
        "{problem}. Describe the records' subfolders and names with --pattern or the setting `pattern`, such as \
         '{{person}}/*.pdf', '*/{{label}}/*.png !*.txt' or '*.jsonl'"
    ))
}
