//! The catalogue's cards: what an agency publishes about a dataset, so that others can find it. And studies, by which
//! somebody asks for access to it.
//!
//! A person writes a card, and the agency's program adds what it knows of the dataset by its registration. Nothing of
//! a card is read from records: bounds and categories are public knowledge, as in a job. Knows no file, store or wire.

mod card;
mod card_text;
mod column;
mod column_names;
mod fit;
mod limits;
mod shown;
mod study;
mod terms;
#[cfg(test)]
mod tests;

use crate::spec::Mistakes;
use tributary_settings::{Mistake, lines};

pub use card::{Contact, DatasetCard, Facts, MAX_CARD_BYTES, card_digest};
pub use column::{CategoryCard, ColumnCard, DateCard, MAX_COLUMNS, MAX_VALUES, NumberCard};
pub use fit::{Fit, InheritedTerms, fit};
pub use limits::{Budget, Limits, Remaining, Violation, is_word};
pub use shown::Unshown;
pub use study::{Asked, Research, Study, study_digest};
pub use terms::{Terms, Use};

/// Why a card or a study is refused: everything that is wrong with it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {}", lines(.mistakes))]
pub struct CardError {
    /// Which of the two.
    what: &'static str,
    /// At least one.
    pub mistakes: Vec<Mistake>,
}

impl CardError {
    fn new(what: &'static str, field: &str, problem: impl Into<String>) -> Self {
        Self::of(what, vec![Mistake { field: field.to_owned(), problem: problem.into() }])
    }

    /// What is wrong with a card, at least one.
    #[must_use]
    pub fn of_card(mistakes: Vec<Mistake>) -> Self {
        Self::of("card", mistakes)
    }

    fn of(what: &'static str, mistakes: Vec<Mistake>) -> Self {
        Self { what, mistakes }
    }

    /// An error, if anything was found.
    fn end(what: &'static str, found: Mistakes) -> Result<(), Self> {
        found.end().map_err(|error| Self::of(what, error.mistakes()))
    }
}
