//! Checks that a dataset's file, which may have been replaced since registration, still has the columns named in its
//! mapping and card. The check reads only the header, or the first rows if there is no header, so it is cheap enough to
//! run in every CLI command and for every page of the stewards' web interface. It is independent of jobs.

use std::fs::File;
use std::path::Path;

use tributary_catalogue::DatasetCard;
use tributary_data::DataError;
use tributary_data::mapping::{MappedTable, Mapping};
use tributary_data::source::{Cell, Format, Row, Table};

use crate::datasets::records::Kind;
use crate::state::storage::DatasetRow;

/// Number of rows that are examined in a table without a header.
const FIRST_ROWS: usize = 1000;

/// How a file differs from its registration, with a description.
pub enum Mismatch {
    /// It cannot be opened with the stored settings.
    Settings(String),
    /// It lacks a column of its mapping or its card.
    Columns(String),
}

/// Returns a message with the path and the cause if a registered file or folder cannot be opened.
pub fn unreadable(row: &DatasetRow) -> Option<String> {
    File::open(&row.path).err().map(|error| format!("{} cannot be read: {error}", row.path))
}

/// Returns whether a job could read these columns. Unlike the other checks, this one reads the whole table.
pub fn can_read(row: &DatasetRow, columns: &[String]) -> bool {
    let read = || {
        let mapping = row.source.mapping.as_deref().map(Mapping::parse).transpose().ok()?;
        let (mapping, records) = (mapping.unwrap_or_default(), row.records().ok()?);
        let mut table = MappedTable::new(records.open().ok()?, &mapping);
        table.select(columns).ok()?;
        let mut cells = Row::default();
        while table.next(&mut cells).ok()? {}
        Some(())
    };
    read().is_some()
}

/// Finds a mismatch between the table and its mapping or dataset card. `card` is the published card's canonical text.
/// Missing files, folders of texts or images, and databases are not checked.
pub fn find_mismatch(row: &DatasetRow, card: Option<&str>) -> Option<Mismatch> {
    let kind = Kind::parse(&row.source.kind).ok()?;
    let is_file = !Path::new(&row.path).is_dir();
    let may_be_table_folder = !matches!(kind, Kind::Format(Format::Texts | Format::Images));
    if kind == Kind::Postgres || !(is_file || may_be_table_folder) {
        return None;
    }
    let records = row.records().ok()?;
    let mapping = row.source.mapping.as_deref().map(Mapping::parse).transpose().ok()?;
    let mapping = mapping.unwrap_or_default();
    let missing_columns_problem = |columns: &[String]| -> Option<String> {
        let table = records.open().ok()?;
        let has_header = table.names().is_some();
        let mut table = MappedTable::new(table, &mapping);
        match table.select(columns) {
            Err(error) => Some(error.to_string()),
            Ok(()) if has_header => None,
            Ok(()) => empty_columns_problem(&mut table, columns),
        }
    };
    if let Err(problem @ (DataError::Unsupported(_) | DataError::Unconverted(_))) = records.open() {
        return Some(Mismatch::Settings(format!("the file cannot be read any more: {problem}")));
    }
    let mapped: Vec<String> = mapping.columns().map(str::to_owned).collect();
    if let Some(problem) = missing_columns_problem(&mapped) {
        return Some(Mismatch::Columns(format!("the file no longer fits its mapping: {problem}")));
    }
    let card = DatasetCard::from_canonical(card?).ok()?;
    let columns: Vec<String> = card.columns.keys().cloned().collect();
    let problem = missing_columns_problem(&columns)?;
    let hidden = card.columns.into_iter().filter(|(_, column)| column.hidden);
    let missing_hidden = hidden
        .map(|(name, _)| name)
        .filter(|name| missing_columns_problem(std::slice::from_ref(name)).is_some());
    let missing_hidden: Vec<String> = missing_hidden.collect();
    let exposure_note = if missing_hidden.is_empty() {
        String::new()
    } else {
        format!(
            ". The card hides {}: if such a column was renamed, the card must also hide its new name",
            missing_hidden.join(", ")
        )
    };
    Some(Mismatch::Columns(format!("the file does not match its card: {problem}{exposure_note}")))
}

/// Reports the columns whose value is missing in all of the first `FIRST_ROWS` rows.
fn empty_columns_problem(table: &mut dyn Table, columns: &[String]) -> Option<String> {
    let (mut row, mut rows, mut seen) = (Row::default(), 0, vec![false; columns.len()]);
    while rows < FIRST_ROWS && !seen.iter().all(|seen| *seen) && table.next(&mut row).ok()? {
        rows += 1;
        for (at, seen) in seen.iter_mut().enumerate() {
            *seen |= row.cell(at) != Cell::Missing || row.has_list(at);
        }
    }
    let empty_columns = columns.iter().zip(seen).filter(|(_, seen)| !seen);
    let empty_columns: Vec<String> = empty_columns.map(|(name, _)| format!("{name:?}")).collect();
    (rows > 0 && !empty_columns.is_empty()).then(|| {
        format!("none of the first {rows} rows has a value for {}", empty_columns.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::storage::Source;
    use tributary_catalogue::RegistrationFacts;

    const MAPPING: &str = "[columns.back]\nfrom = \"Readmit 30d\"\n";

    fn card() -> String {
        let facts = RegistrationFacts {
            agency: "nih".into(),
            dataset: "d".into(),
            records: 100,
            unit: "record".into(),
            version: 1,
            date: "2026-01-01".into(),
        };
        let text = "title = \"Visits\"\ndescription = \"Visits of patients\"\n\
                    contact = { name = \"Office\", email = \"data@nih.example\" }\n\
                    terms = { permission = \"GRU\" }\n\
                    [columns.ward]\ncategory = { values = [\"a\", \"b\"] }\n";
        DatasetCard::from_toml(text, facts).unwrap().to_canonical().unwrap()
    }

    #[test]
    fn renamed_column_is_detected_from_the_header() {
        let (dir, card) = (tempfile::tempdir().unwrap(), card());
        let problem_for = |file: &str, text: &str, mapping: Option<&str>| {
            let path = dir.path().join(file);
            std::fs::write(&path, text).unwrap();
            let source = Source { mapping: mapping.map(str::to_owned), ..Source::default() };
            let path = path.to_str().unwrap().to_owned();
            let row =
                DatasetRow { name: "d".into(), path, declared_records: 100, content: None, source };
            let (Mismatch::Settings(text) | Mismatch::Columns(text)) =
                find_mismatch(&row, Some(&card))?;
            Some(text)
        };
        assert_eq!(problem_for("t.csv", "ward,Readmit 30d\na,1\n", Some(MAPPING)), None);
        // The rows below the header do not matter.
        assert_eq!(problem_for("t.csv", "ward,Readmit 30d\n\"a,1,,,,\n", Some(MAPPING)), None);
        let mapped = problem_for("t.csv", "ward,Readmitted 30d\na,1\n", Some(MAPPING)).unwrap();
        assert!(mapped.contains("columns.back") && mapped.contains("Readmitted 30d"), "{mapped}");
        let card_problem = problem_for("t.csv", "wards,x\na,1\n", None).unwrap();
        assert!(
            card_problem.contains("card") && card_problem.contains("\"wards\""),
            "{card_problem}"
        );
        // Each JSON line may have different columns, so the first lines are examined.
        let lines = "{\"x\": 1}\n{\"ward\": \"a\"}\n";
        assert_eq!(problem_for("t.jsonl", lines, None), None);
        assert_eq!(problem_for("t.jsonl", "{\"ward\": [{\"role\": \"user\"}]}\n", None), None);
        let renamed = problem_for("t.jsonl", "{\"wards\": \"a\"}\n", None).unwrap();
        assert!(renamed.contains("none of the first 1 rows has a value for \"ward\""), "{renamed}");
        assert_eq!(problem_for("t.csv", "", None), None);
        let broken = problem_for("t.zip", "PK\x03\x04", None).unwrap();
        assert!(broken.contains("truncated"), "{broken}");
    }

    #[test]
    fn missing_file_is_reported_with_its_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.csv").to_str().unwrap().to_owned();
        let row = DatasetRow {
            name: "d".into(),
            path: path.clone(),
            declared_records: 1,
            content: None,
            source: Default::default(),
        };
        assert!(unreadable(&row).unwrap().contains("t.csv cannot be read"));
        std::fs::write(&path, "x\n1\n").unwrap();
        assert_eq!(unreadable(&row), None);
    }
}
