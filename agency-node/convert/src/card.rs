//! The card file beside the converted table. A checksum in its first lines shows whether someone has edited it, and
//! only an unedited card is replaced.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use tributary_catalogue::{Codebook, ColumnCard, FROM_RECORDS_KEY, card_digest, card_path};
use tributary_data::card_file::{find_card, is_card_file};
use tributary_data::source::table_name;

use crate::labels::join_first;
use crate::output::put_in_place;
use crate::{ConvertError, temporary_beside};

const HEADER: &str = "\
# The meaning of the columns, as the converted file declares it. You may edit this card: a later
# conversion replaces it only while it is unedited.
";

/// The number of hexadecimal digits in the checksum.
const CHECKSUM_DIGITS: usize = 16;

/// The card of the output table, as it is before the conversion.
pub(crate) struct Card {
    path: PathBuf,
    /// Empty if there is no card yet.
    codebook: Codebook,
    /// Whether a person wrote or edited the card, or several agencies' folders share it.
    is_kept: bool,
}

impl Card {
    /// Finds the card that commands would read with the table `out`.
    pub(crate) fn find(out: &Path) -> Result<Self, ConvertError> {
        let own_path = card_path(out.parent().unwrap_or(Path::new("")), &table_name(out));
        let found = find_card(out).map_err(|error| ConvertError(error.to_string()))?;
        let Some(found) = found.filter(|card| is_card_file(&card.path)) else {
            return Ok(Self { path: own_path, codebook: Codebook::default(), is_kept: false });
        };
        let is_kept = !fs::read_to_string(&own_path).is_ok_and(|text| is_unedited(&text));
        Ok(Self { path: found.path, codebook: found.codebook, is_kept })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the card's description of a column.
    pub(crate) fn column(&self, name: &str) -> Option<&ColumnCard> {
        self.codebook.column(name).map(|(_, column)| column)
    }

    /// Writes the card with the permissions of `table`, unless it is kept or would be empty. Returns a line for the
    /// summary.
    pub(crate) fn update(
        &self,
        declared: &Codebook,
        table: &Path,
    ) -> Result<Option<String>, ConvertError> {
        let path = self.path.display();
        if self.is_kept {
            return Ok(Some(format!("{path}: left unchanged, because it was edited or is shared")));
        }
        if declared.columns.is_empty() && !self.path.exists() {
            return Ok(None);
        }
        let text = with_header(&to_toml(declared)?);
        let mut temporary = temporary_beside(&self.path)?;
        let written = temporary.write_all(text.as_bytes());
        written
            .and_then(|()| put_in_place(temporary, &self.path, table))
            .map_err(|error| ConvertError::for_path(&self.path, error))?;
        Ok(Some(format!("{path}: describes {} of the columns", declared.columns.len())))
    }

    /// Returns a warning if the card is kept although the file declares levels that it lacks, or if the card would
    /// read codes differently than the conversion writes them.
    pub(crate) fn warning(&self, declared: &Codebook) -> Option<String> {
        let is_outdated = |(name, column): &(&String, &ColumnCard)| {
            let kept = self.column(name);
            match (&column.category, kept.and_then(|kept| kept.category.as_ref())) {
                (Some(new), Some(old)) => {
                    !new.values.iter().all(|value| old.values.contains(value))
                }
                (Some(_), None) => !kept.is_some_and(|kept| kept.hidden),
                (None, old) => old.is_some_and(|old| !old.codes.is_empty()),
            }
        };
        let outdated: Vec<_> = declared.columns.iter().filter(is_outdated).collect();
        (self.is_kept && !outdated.is_empty()).then(|| {
            format!(
                "{} does not match the value labels of {}. Correct it, or remove it and convert again",
                self.path.display(),
                join_first(outdated.iter().map(|(name, _)| format!("{name:?}")))
            )
        })
    }
}

/// Serialises a codebook, which gives an empty text if it is empty. The card counts as read from the records, because
/// labels can be records: Stata's `encode` creates one for each text in a column.
pub(crate) fn to_toml(codebook: &Codebook) -> Result<String, ConvertError> {
    if codebook.columns.is_empty() {
        return Ok(String::new());
    }
    let columns = codebook.to_toml().map_err(|error| ConvertError(error.to_string()))?;
    Ok(format!(
        "# Some programs create labels from the records. Delete the next line if all labels are public.\n\
         {FROM_RECORDS_KEY} = true\n\n{columns}"
    ))
}

fn with_header(body: &str) -> String {
    let checksum: String =
        card_digest(body.as_bytes()).to_string().chars().take(CHECKSUM_DIGITS).collect();
    format!("{HEADER}# Checksum: {checksum}\n\n{body}")
}

fn is_unedited(text: &str) -> bool {
    text.split_once("\n\n").is_some_and(|(_, body)| with_header(body) == text)
}
