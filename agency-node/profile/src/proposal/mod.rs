//! Proposes the description of a column from its profile: its type, bounds, values, and how its cells are read.
//!
//! A proposal depends only on the column, never on the command that needs it. Every reading that the cells do not make
//! obvious comes with a note.

pub(crate) mod codes;
mod notes;
mod observed;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;

use tributary_catalogue::{ArrayCard, CategoryCard, Codebook, ColumnCard, DateCard, MAX_VALUES};
use tributary_data::DataError;
use tributary_data::source::Table;
use tributary_job::spec::text_length::TextKind;
use tributary_value::calendar::Moment;

use self::notes::Notes;
pub use self::notes::{Note, NoteTopic};
use crate::rules::words::{FEW_WORDS, is_code, parse_limit};
use crate::survey::{Dates, DistinctLimits, Profile, survey};

/// The proposed description of a column.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Proposal {
    /// The description, with the exact bounds and values of the records.
    pub card: ColumnCard,
    /// The readings that the table's owner should check.
    pub notes: Vec<Note>,
}

/// The proposed descriptions of a table's columns.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Proposals {
    /// The given descriptions, completed by the proposed ones.
    pub codebook: Codebook,
    /// The readings that the table's owner should check.
    pub notes: Vec<Note>,
    /// The proposed columns of lists as a network reads them, also those that `codebook` describes as vectors.
    pub arrays: BTreeMap<String, ArrayCard>,
}

/// Completes `described` by a proposal for each of `columns` to which it gives no type. `table` must apply `described`.
///
/// # Errors
/// If the table cannot be read or lacks one of the columns.
pub fn propose_codebook(
    table: &mut dyn Table,
    described: &Codebook,
    columns: &[String],
) -> Result<Proposals, DataError> {
    let is_open = |name: &&String| described.column(name).is_none_or(|(_, card)| !card.has_type());
    let names: Vec<String> = columns.iter().filter(is_open).cloned().collect();
    let mut proposals =
        Proposals { codebook: described.clone(), notes: Vec::new(), arrays: BTreeMap::new() };
    for (name, profile) in names.iter().zip(survey(table, &names, DistinctLimits::CARD)?.columns) {
        let listed = described.column(name);
        let proposal = profile.propose(name).completing(listed.map(|(_, card)| card));
        let name = listed.map_or(name.as_str(), |(listed, _)| listed);
        proposals.codebook.columns.insert(name.to_owned(), proposal.card);
        proposals.arrays.extend(profile.array().map(|array| (name.to_owned(), array)));
        proposals.notes.extend(proposal.notes);
    }
    Ok(proposals)
}

impl Proposal {
    /// Adds what a description without a type states, such as markers of missing values.
    #[must_use]
    pub fn completing(mut self, stated: Option<&ColumnCard>) -> Self {
        if let Some(stated) = stated {
            self.card.about.clone_from(&stated.about);
            self.card.event.clone_from(&stated.event);
            self.card.characters =
                stated.characters.or(self.card.characters).filter(|_| self.card.may_hold_texts());
            self.card.missing.splice(0..0, stated.missing.iter().cloned());
        }
        self
    }

    /// Whether `card` states all of this proposal, as it does if the proposal was written to a file and not edited. It may
    /// also declare further cells missing.
    #[must_use]
    pub fn is_stated_by(&self, card: &ColumnCard) -> bool {
        let own = &self.card;
        let has_same_numbers = match (&own.number, &card.number) {
            (Some(own), Some(stated)) => {
                (own.min, own.max, &own.values) == (stated.min, stated.max, &stated.values)
                    && own.coded.iter().all(|(text, number)| stated.coded.get(text) == Some(number))
            }
            (own, stated) => own == stated,
        };
        has_same_numbers
            && (&own.category, &own.date) == (&card.category, &card.date)
            && own.missing.iter().all(|text| card.missing.contains(text))
    }
}

impl Profile {
    /// Proposes the description of the column `name`.
    pub fn propose(&self, name: &str) -> Proposal {
        let mut proposer = Proposer { profile: self, name, notes: Notes::new(name) };
        let mut card = proposer.describe();
        if card.may_hold_texts() {
            card.characters =
                Some(self.lengths.propose()).filter(|length| TextKind::Document.is_long(*length));
        }
        // A value with a line break, for example, cannot be written on a card.
        let columns = [("column".to_owned(), card.clone())].into();
        let is_valid = Codebook { columns, ..Codebook::default() }.check().is_ok();
        Proposal {
            card: if is_valid { card } else { ColumnCard::default() },
            notes: proposer.notes.finish(),
        }
    }
}

/// Applies the rules to one column.
struct Proposer<'a> {
    profile: &'a Profile,
    name: &'a str,
    notes: Notes<'a>,
}

impl Proposer<'_> {
    fn describe(&mut self) -> ColumnCard {
        let profile = self.profile;
        if profile.message_lists > profile.cells / 2 {
            return ColumnCard { messages: true, ..ColumnCard::default() };
        }
        if let Some(card) = profile.wide_card() {
            return card;
        }
        if profile.cells == 0 {
            self.notes.markers_read_as_missing(profile, &[]);
            return ColumnCard::default();
        }
        if profile.currencies.len() > 1 {
            self.notes.several_currencies(&profile.currencies);
            return self.as_category();
        }
        let (dates, numbers) = (profile.all_dates(), profile.numbers.count);
        if dates.count == profile.cells || profile.has_mostly_dates(&dates) {
            return self.as_dates(&dates);
        }
        if profile.has_date_only_table && dates.count + numbers == profile.cells {
            self.notes.numbers_among_dates(numbers);
            return self.as_dates(&dates);
        }
        if profile.is_boolean() {
            self.notes.markers_read_as_missing(profile, &[]);
            return category(["false", "true"].map(str::to_owned).into());
        }
        let is_numeric = numbers == profile.cells || profile.mix().is_mostly_numeric();
        if is_numeric && profile.has_spelled_codes() {
            let card = self.as_category();
            self.notes.spelled_codes(card.has_type());
            return card;
        }
        let has_most_numbers = 2 * numbers > profile.cells;
        // Too many texts for a category are numbers with remarks among them, unless they are codes such as V57.
        let has_remarks = || {
            profile.listed_values().is_none()
                && !profile.has_spelled_codes()
                && !profile.mix().words.iter().any(|word| word.is_common && is_code(word.text))
        };
        if is_numeric || (has_most_numbers && has_remarks()) {
            return self.as_numbers();
        }
        if has_most_numbers && profile.words.len() <= FEW_WORDS {
            self.notes.numbers_read_as_category(profile);
        }
        self.as_category()
    }

    fn as_numbers(&mut self) -> ColumnCard {
        let profile = self.profile;
        let coded =
            profile.words.keys().filter_map(|word| Some((word.clone(), parse_limit(word)?)));
        let Some(number) = profile.number_card(coded.collect()) else {
            return ColumnCard::default();
        };
        self.notes.limits(profile, &number.coded);
        let words = profile.words.keys().filter(|word| !number.coded.contains_key(*word));
        let missing = self.read_as_missing(words, "numbers");
        self.notes.markers_read_as_missing(profile, &[]);
        // Among codes, a large one is nothing special.
        if !number.whole || codes::Name::new(self.name) == codes::Name::Neutral {
            self.notes.sentinels(profile);
        }
        self.notes.merged_spellings(profile);
        if profile.numeric_dates.count == profile.numbers.count {
            self.notes.numbers_like_dates(&profile.numeric_dates);
        } else if number.coded.is_empty()
            && !profile.has_coded_numbers
            && let Some(evidence) = codes::find_evidence(self.name, profile)
        {
            self.notes.plain_codes(evidence);
            if let Some(levels) = codes::list(profile) {
                return ColumnCard { missing, ..category(levels) };
            }
        }
        ColumnCard { number: Some(number), missing, ..ColumnCard::default() }
    }

    fn as_dates(&mut self, dates: &Dates) -> ColumnCard {
        let missing = self.read_as_missing(self.profile.words.keys(), "dates");
        self.notes.markers_read_as_missing(self.profile, &[]);
        self.notes.placeholder_dates(dates);
        ColumnCard { date: date_bounds(dates), missing, ..ColumnCard::default() }
    }

    fn as_category(&mut self) -> ColumnCard {
        let real_markers = self.profile.real_markers();
        self.notes.markers_read_as_missing(self.profile, &real_markers);
        self.notes.markers_read_as_values(self.profile, &real_markers);
        let Some(values) = self.profile.listed_values() else { return ColumnCard::default() };
        self.notes.case_variants(&values);
        self.notes.variants(&values);
        if self.profile.numbers.count == 0 {
            self.notes.placeholder_signs(&values);
        }
        category(values)
    }

    /// Returns the words that mean "missing" in a column of `kind`, and notes them.
    fn read_as_missing<'w>(
        &mut self,
        words: impl Iterator<Item = &'w String>,
        kind: &str,
    ) -> Vec<String> {
        let words: Vec<&String> = words.collect();
        self.notes.words_read_as_missing(self.profile, &words, kind);
        // The other words are missing too, because they are invalid, but a card cannot list them.
        let listable = words.into_iter().filter(|word| !word.contains(char::is_control));
        listable.take(MAX_VALUES).cloned().collect()
    }
}

fn category(values: Vec<String>) -> ColumnCard {
    ColumnCard { category: Some(CategoryCard::from_values(values)), ..ColumnCard::default() }
}

fn date_bounds(dates: &Dates) -> Option<DateCard> {
    let day = |moment: Moment| Moment { seconds: None, ..moment }.to_string();
    dates.range.map(|(first, last)| DateCard {
        min: day(first),
        max: day(last),
        time: dates.has_times,
    })
}
