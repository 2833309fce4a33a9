//! Dataset cards, which agencies publish in the catalogue, and studies, which request access to a dataset.
//!
//! A person writes the card, and the node adds the dataset's registration details. Nothing on a card is derived from
//! the contents of the dataset's records: bounds and categories are public knowledge, as in a job. This crate does no
//! I/O, and no job or plan depends on it.

mod calendar;
mod card;
mod card_text;
mod checks;
mod codebook;
mod codes_column;
mod column;
mod column_access;
mod column_names;
mod common_rules;
mod extension_fields;
mod fit;
mod limits;
mod own_rules;
mod peers;
pub mod purpose;
mod shared_codebook;
mod study;
mod terms;
#[cfg(test)]
mod tests;
mod wide_column;

use tributary_job::extensions::ExtensionError;
use tributary_settings::validation::ErrorCollector;
use tributary_settings::{SettingError, format_mistakes};

pub use calendar::{Calendar, PeriodLength};
pub use card::{Contact, DatasetCard, MAX_CARD_BYTES, RegistrationFacts, find_card_form};
pub use codebook::{CARD_FILE_SUFFIX, Codebook, FROM_RECORDS_KEY, card_path};
pub use codes_column::CodesCard;
pub use column::{CategoryCard, ColumnCard, DateCard, MAX_COLUMNS, MAX_VALUES, NumberCard};
pub use column_access::UnpublishedColumns;
pub use fit::{InheritedTerms, TermsMatch, fit};
pub use limits::{AutomaticLimits, Budget, Limits, Remaining, Violation, is_publishable_name};
pub use own_rules::ReadingRule;
pub use peers::{Peers, PublishedPolicy};
pub use purpose::Purpose;
pub use shared_codebook::SharedCodebook;
pub use study::review::{ReviewReason, review_reasons};
pub use study::{Research, Study, StudyRequester, study_digest};
pub use terms::{Terms, UseTerm};
pub use wide_column::{ArrayCard, VectorCard, pixel_feature, pixel_index};

pub use tributary_job::source::card_digest;
pub use tributary_job::spec::PICTURE;

/// All validation errors of a dataset card or study.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {}", format_mistakes(.mistakes))]
pub struct CardError {
    /// The document type: `card`, `codebook` or `study`.
    what: &'static str,
    /// The errors; never empty.
    pub mistakes: Vec<SettingError>,
}

impl CardError {
    fn new(what: &'static str, field: &str, problem: impl Into<String>) -> Self {
        Self::from_mistakes(
            what,
            vec![SettingError { field: field.to_owned(), problem: problem.into() }],
        )
    }

    /// Returns the conversion of an error in a document's extensions.
    fn in_extensions(what: &'static str) -> impl Fn(ExtensionError) -> Self {
        move |error| Self::new(what, "extensions", error.to_string())
    }

    /// Creates a dataset card error from at least one mistake.
    #[must_use]
    pub fn from_card_mistakes(mistakes: Vec<SettingError>) -> Self {
        Self::from_mistakes("card", mistakes)
    }

    fn from_mistakes(what: &'static str, mistakes: Vec<SettingError>) -> Self {
        Self { what, mistakes }
    }

    /// Returns an error if any mistake was collected.
    fn ensure_none(what: &'static str, mistakes: ErrorCollector) -> Result<(), Self> {
        mistakes.into_result().map_err(|error| Self::from_mistakes(what, error.mistakes()))
    }
}
