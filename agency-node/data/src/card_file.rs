//! Finds and loads the dataset card that lies beside a table.
//!
//! Only local commands use such a card. A node applies the card that it has published.

use std::path::{Path, PathBuf};

use tributary_catalogue::{CARD_FILE_SUFFIX, Codebook, FROM_RECORDS_KEY, card_path};

use crate::source::{embedded_card, table_name};

/// The card of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct CardFile {
    /// The file that holds the card, which is the table itself if the card is embedded.
    pub path: PathBuf,
    /// The card's column descriptions.
    pub codebook: Codebook,
    /// Whether the card states, by `from_records = true`, that its bounds and values were read from the records. They
    /// are then not public.
    pub is_from_records: bool,
}

/// A card file that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {problem}\nCorrect the card, or remove it to read the table without one", path.display())]
pub struct CardFileError {
    path: PathBuf,
    problem: String,
}

/// Returns the card of the table at `table`: `TABLE.card.toml` in the table's folder, or else in the folder above, where
/// it serves all agencies, or else the card that `convert` embedded in the table.
///
/// # Errors
/// If that card cannot be read or is invalid.
pub fn find_card(table: &Path) -> Result<Option<CardFile>, CardFileError> {
    let folder = table.parent().unwrap_or(Path::new(""));
    let above = folder.file_name().and(folder.parent());
    let name = table_name(table);
    let mut paths = [Some(folder), above].into_iter().flatten().map(|at| card_path(at, &name));
    match paths.find(|path| path.is_file()) {
        Some(path) => parse(&path, std::fs::read_to_string(&path)).map(Some),
        None => embedded_card(table).map(|text| parse(table, Ok(text))).transpose(),
    }
}

/// Whether a path names a card, which is never a table.
pub fn is_card_file(path: &Path) -> bool {
    path.to_string_lossy().to_lowercase().ends_with(CARD_FILE_SUFFIX)
}

/// Whether the text of a card states that it was read from the records.
pub fn is_from_records(text: &str) -> bool {
    let keys = text.trim_start_matches('\u{feff}').parse::<toml::Table>().unwrap_or_default();
    keys.get(FROM_RECORDS_KEY).is_some_and(|value| value.as_bool() != Some(false))
}

fn parse(path: &Path, text: std::io::Result<String>) -> Result<CardFile, CardFileError> {
    let error = |problem: String| CardFileError { path: path.to_owned(), problem };
    let text = text.map_err(|cause| error(cause.to_string()))?;
    let codebook = Codebook::from_toml(&text).map_err(|cause| error(cause.to_string()))?;
    Ok(CardFile { path: path.to_owned(), codebook, is_from_records: is_from_records(&text) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_in_the_tables_folder_precedes_the_shared_one() {
        let root = tempfile::tempdir().unwrap();
        let (folder, write) = (root.path().join("north"), std::fs::write::<PathBuf, &str>);
        std::fs::create_dir(&folder).unwrap();
        let table = folder.join("visits.csv.gz");
        let person = || find_card(&table).map(|card| card.and_then(|card| card.codebook.person));
        assert_eq!(person(), Ok(None));
        write(root.path().join("visits.card.toml"), "person = \"shared\"").unwrap();
        assert_eq!(person(), Ok(Some("shared".to_owned())));
        write(folder.join("visits.card.toml"), "title = \"Visits\"\nperson = \"own\"").unwrap();
        assert_eq!(person(), Ok(Some("own".to_owned())));
        write(folder.join("visits.card.toml"), "persn = \"own\"").unwrap();
        let error = person().unwrap_err().to_string();
        assert!(error.contains("north/visits.card.toml") && error.contains("persn"), "{error}");
        assert!(is_card_file(&folder.join("visits.card.toml")) && !is_card_file(&table));
    }
}
