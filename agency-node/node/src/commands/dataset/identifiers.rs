//! Warns the agency of person identifiers that differ only in spelling, each of which a job counts as a person.

use tributary_messages::warning;
use tributary_profile::conformance::{self, Finding};

use crate::state::storage::DatasetRow;

/// Looks for several spellings of an identifier in a person column. Other checks report an unreadable table.
fn find_person_variants(row: &DatasetRow, person: &str) -> Option<Finding> {
    conformance::count_persons(&row.records().ok()?, person).ok()?.find_variants(person)
}

/// Prints the result of [`find_person_variants`].
pub(crate) fn warn_of_person_variants(row: &DatasetRow, person: Option<&str>) {
    if let Some(finding) = person.and_then(|person| find_person_variants(row, person)) {
        warning!("identifier_column", "{}", finding.text).emit();
    }
}
