//! Reads a table that a user names with the mapping of a registered dataset, whose source may be of another kind: an
//! extract of a database, CSV beside Parquet, a folder, or another connection file.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use tributary_data::records::Records;
use tributary_data::source::survey::Expectation;
use tributary_data::source::{Container, Description, Format};
use tributary_inference::{InferenceError, records_with_detected_format};
use tributary_job::spec::DataSpec;

use crate::datasets::records::Kind;
use crate::datasets::records::implied_format;
use crate::state::storage::{DatasetRow, Source};

/// The bytes at the start of a file from which its format is recognised.
const START_BYTES: u64 = 4096;

/// The keys of a mapping's `[file]` that describe one file or folder. The others say how to read cells.
const LAYOUT_KEYS: [&str; 10] = [
    "format",
    "delimiter",
    "sheet",
    "member",
    "layout",
    "lines_above",
    "positions",
    "pattern",
    "quoting",
    "columns",
];

/// The keys of `[found]` that hold for the same columns in any format.
const COMMON_FOUND_KEYS: [&str; 2] = ["types", "database"];

/// Returns the records at `path`. A source of the dataset's kind is read in the format that was stored at registration, unless
/// its header is elsewhere. The format of any other is detected, and only the rules about columns and cells apply.
pub(super) fn open(
    dataset: &DatasetRow,
    path: &Path,
    spec: &DataSpec,
) -> Result<Records, InferenceError> {
    let source = &dataset.source;
    let registered = registered_kind(dataset).map_err(InferenceError::Data)?;
    let in_kind = |kind: Kind| {
        let source = Source { kind: kind_name(kind).to_owned(), ..source.clone() };
        source.records(path).map(Records::in_any_layout).map_err(InferenceError::Data)
    };
    let as_registered = in_kind(registered)?;
    let (kind, pattern) = if path.is_dir() {
        let has_parts = Path::new(&dataset.path).is_dir();
        match Description::new(path, None) {
            _ if has_parts && !as_registered.files().is_empty() => (registered, None),
            Ok(found) => {
                (Kind::Format(found.format), found.pattern.map(|pattern| pattern.to_string()))
            }
            // A folder may be empty on a day without records.
            Err(_)
                if has_parts && path.read_dir().is_ok_and(|mut files| files.next().is_none()) =>
            {
                (registered, None)
            }
            Err(error) => return Err(InferenceError::file(path, error)),
        }
    } else {
        (kind_of_file(path, registered), None)
    };
    let is_csv_file = kind == Kind::Format(Format::Csv) && path.is_file();
    let has_same_layout = kind == registered
        && pattern.is_none()
        && !(is_csv_file && has_header_elsewhere(dataset, &as_registered));
    let records = if has_same_layout {
        as_registered
    } else {
        let mapping = for_any_format(source.mapping.as_deref().unwrap_or_default(), pattern);
        let mapping = mapping.map_err(|error| InferenceError::Settings(error.to_string()))?;
        let model = (spec, &Expectation::default());
        records_with_detected_format(path, &kind.into(), (&mapping, &source.card_rules), model)?
    };
    if registered != Kind::Postgres
        && let Some(column) = records.find_contradicted_column(spec)
    {
        return Err(InferenceError::Data(format!(
            "{}: column {column:?} has another decimal mark or order of day and month than the dataset {}, so cells such \
             as 1.234 or 3/4/2024 would be misread: export the file in the dataset's format",
            path.display(),
            dataset.name
        )));
    }
    Ok(records)
}

/// Returns the kind of the dataset's source, with the format that its mapping or its name implies.
fn registered_kind(dataset: &DatasetRow) -> Result<Kind, String> {
    let kind = Kind::parse(&dataset.source.kind)?;
    let implied = implied_format(&dataset.records()?, Path::new(&dataset.path));
    Ok(if kind == Kind::File { Kind::Format(implied) } else { kind })
}

/// Whether the line of `other` at which the dataset has its header names none of the dataset's columns, as happens when only
/// one of the two files has title lines.
fn has_header_elsewhere(dataset: &DatasetRow, other: &Records) -> bool {
    let header = |records: &Records| records.open().ok()?.names();
    let Some(own_names) = dataset.records().ok().as_ref().and_then(header) else { return false };
    let names = header(other).unwrap_or_default();
    !names.iter().any(|name| !name.is_empty() && own_names.contains(name))
}

fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::File => "",
        Kind::Format(format) => format.name(),
        Kind::Postgres => "postgres",
    }
}

/// Recognises a file by its content where that is possible, because standard input has no name of its own.
fn kind_of_file(path: &Path, registered: Kind) -> Kind {
    let has_ending =
        |ending: &str| path.extension().is_some_and(|own| own.eq_ignore_ascii_case(ending));
    if has_ending("toml") {
        return Kind::Postgres;
    }
    let named = Format::from_path(path);
    let text_format = match registered {
        Kind::Format(format @ (Format::Jsonl | Format::Fixed)) if !has_ending("csv") => format,
        _ => Format::Csv,
    };
    // A pipe can be read only once.
    let container = Container::detect(path).ok().filter(|_| path.is_file());
    let mut start = Vec::new();
    if container == Some(Container::Plain) {
        // The reader reports a file that cannot be read.
        _ = File::open(path).and_then(|file| file.take(START_BYTES).read_to_end(&mut start));
    }
    let text = start.trim_ascii_start();
    let is_json = text.strip_prefix(b"[").unwrap_or(text).trim_ascii_start().starts_with(b"{");
    Kind::Format(match (container, named) {
        (Some(Container::Workbook), _) => Format::Xlsx,
        _ if start.starts_with(b"PAR1") => Format::Parquet,
        _ if is_json && text_format != Format::Fixed => Format::Jsonl,
        (Some(Container::Plain), Format::Parquet | Format::Xlsx) | (_, Format::Csv) => text_format,
        (_, named) => named,
    })
}

/// Returns a mapping without what it says about the layout of the registered source, and with a folder's `pattern`.
fn for_any_format(mapping: &str, pattern: Option<String>) -> anyhow::Result<String> {
    let mut mapping: toml::Table = mapping.parse()?;
    let mut section = |name: &str| match mapping.remove(name) {
        Some(toml::Value::Table(section)) => section,
        _ => toml::Table::new(),
    };
    let (mut file, mut found) = (section("file"), section("found"));
    file.retain(|key, _| !LAYOUT_KEYS.contains(&key));
    file.extend(pattern.map(|pattern| ("pattern".to_owned(), pattern.into())));
    found.retain(|key, _| COMMON_FOUND_KEYS.contains(&key));
    let sections =
        [("file", file), ("found", found)].into_iter().filter(|(_, keys)| !keys.is_empty());
    mapping.extend(sections.map(|(name, keys)| (name.to_owned(), keys.into())));
    Ok(toml::to_string(&mapping)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_files_content_outweighs_its_name_and_the_datasets_format() {
        let folder = tempfile::tempdir().unwrap();
        let [csv, parquet, json, fixed] =
            [Format::Csv, Format::Parquet, Format::Jsonl, Format::Fixed].map(Kind::Format);
        for (name, content, registered, expected) in [
            ("today.csv", "a,b\n", parquet, csv),
            ("standard-input-stays.parquet", "a,b\n", parquet, csv),
            ("standard-input-stays.csv", "PAR1", csv, parquet),
            ("today.txt", " [ {\"a\": 1}]", csv, json),
            ("today.txt", "[id],b\n", csv, csv),
            ("today.txt", "", json, json),
            ("today.dat", "{012", fixed, fixed),
            ("today.csv", "a,b\n", fixed, csv),
            ("today.csv", "a,b\n", Kind::Postgres, csv),
            ("today.toml", "", parquet, Kind::Postgres),
        ] {
            let path = folder.path().join(name);
            std::fs::write(&path, content).unwrap();
            assert_eq!(kind_of_file(&path, registered), expected, "{name}: {content}");
        }
    }
}
