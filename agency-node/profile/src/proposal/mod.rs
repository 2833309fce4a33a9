//! Proposes the description of a column from its profile: its type, bounds, values, and how its cells are read.
//!
//! Every reading that the cells do not make obvious comes with a note.

mod notes;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;

use tributary_data::DataError;
use tributary_data::source::Table;
use tributary_job::catalogue::{
    ArrayCard, CategoryCard, Codebook, ColumnCard, DateCard, MAX_VALUES, NumberCard,
};
use tributary_value::calendar::Moment;

use self::notes::Notes;
pub use self::notes::{Note, NoteTopic};
use crate::rules::words::{FEW_NUMBERS, FEW_WORDS, parse_limit};
use crate::survey::{Dates, DistinctLimits, Profile, survey};

/// What a proposal is for. The rules are the same, but the purposes differ in what a description can express.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A valid description for a card file.
    Card,
    /// A variable of a statistical analysis on local tables. Its lists may be longer than those of a card.
    Analysis {
        /// The maximum number of levels for which codes such as `007` are a category.
        max_codes: usize,
    },
    /// A column of an SQL query or condition on local tables. SQL can use a mixed column both as text and as numbers or
    /// dates, so `category` may be set together with `number` or `date`; its list is empty if there are too many texts.
    /// A `category` alone without values stands for an empty column.
    Query,
}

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
        let proposal =
            profile.propose(name, Purpose::Card).completing(listed.map(|(_, card)| card));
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
            self.card.missing.splice(0..0, stated.missing.iter().cloned());
        }
        self
    }
}

impl Profile {
    /// Proposes the description of the column `name`.
    pub fn propose(&self, name: &str, purpose: Purpose) -> Proposal {
        let mut proposer = Proposer::new(self, name, purpose);
        let card = proposer.describe();
        proposer.finish(card)
    }

    /// Describes the column as numbers, whatever its other cells are. It has no type if it has no number.
    pub fn propose_numbers(&self, name: &str, purpose: Purpose) -> Proposal {
        let mut proposer = Proposer::new(self, name, purpose);
        let card = proposer.as_numbers();
        proposer.finish(card)
    }
}

/// Applies the rules to one column.
struct Proposer<'a> {
    profile: &'a Profile,
    purpose: Purpose,
    notes: Notes<'a>,
}

impl<'a> Proposer<'a> {
    fn new(profile: &'a Profile, name: &'a str, purpose: Purpose) -> Self {
        Self { profile, purpose, notes: Notes::new(name) }
    }

    fn finish(self, card: ColumnCard) -> Proposal {
        // A value with a line break, for example, cannot be written on a card.
        let is_valid = |card: &ColumnCard| {
            let columns = [("column".to_owned(), card.clone())].into();
            Codebook { columns, ..Codebook::default() }.check().is_ok()
        };
        let card = Some(card).filter(|card| self.purpose != Purpose::Card || is_valid(card));
        Proposal { card: card.unwrap_or_default(), notes: self.notes.finish() }
    }

    fn describe(&mut self) -> ColumnCard {
        let profile = self.profile;
        if self.purpose == Purpose::Card && profile.message_lists > profile.cells / 2 {
            return ColumnCard { messages: true, ..ColumnCard::default() };
        }
        if let Some(card) = profile.wide_card().filter(|_| self.purpose == Purpose::Card) {
            return card;
        }
        if profile.cells == 0 {
            self.notes.markers_read_as_missing(profile, &[]);
            let category = (self.purpose == Purpose::Query).then(CategoryCard::default);
            return ColumnCard { category, ..ColumnCard::default() };
        }
        if profile.currencies.len() > 1 {
            self.notes.several_currencies(&profile.currencies);
            return self.as_category();
        }
        let has_codes = profile.has_numeric_codes || profile.has_decimal_codes();
        if profile.numbers.count == profile.cells && !has_codes {
            return self.as_numbers();
        }
        let dates = profile.all_dates();
        if dates.count == profile.cells {
            return self.as_dates(&dates);
        }
        if profile.is_boolean() {
            self.notes.markers_read_as_missing(profile, &[]);
            return category(["false", "true"].map(str::to_owned).into());
        }
        match self.purpose {
            Purpose::Query => self.describe_for_sql(&dates),
            Purpose::Card => self.describe_mixed(&dates, MAX_VALUES),
            Purpose::Analysis { max_codes } => self.describe_mixed(&dates, max_codes),
        }
    }

    /// Chooses one type for a column that holds codes, or more than one kind of cell.
    fn describe_mixed(&mut self, dates: &Dates, max_codes: usize) -> ColumnCard {
        let profile = self.profile;
        let word_rows = profile.cells - dates.count;
        if dates.count > 0
            && profile.numbers.count == 0
            && (word_rows * 10 <= dates.count || profile.has_few_words_among_dates(dates))
        {
            return self.as_dates(dates);
        }
        if profile.has_date_only_table && word_rows == profile.numbers.count {
            self.notes.numbers_among_dates(word_rows);
            return self.as_dates(dates);
        }
        let values = profile.values().map(|values| values.len());
        let is_numeric =
            profile.numbers.count == profile.cells || profile.mix().is_mostly_numeric();
        let has_decimal_codes = profile.has_decimal_codes();
        if is_numeric && (profile.has_numeric_codes || has_decimal_codes) {
            let max_codes = if has_decimal_codes { MAX_VALUES } else { max_codes };
            if values.is_some_and(|values| values <= max_codes) {
                self.notes.codes_read_as_category();
                return self.as_category();
            }
            if self.purpose == Purpose::Card {
                return ColumnCard::default();
            }
            self.notes.codes_read_as_numbers();
            return self.as_numbers();
        }
        let has_most_numbers = 2 * profile.numbers.count > profile.cells;
        if is_numeric || (has_most_numbers && values.is_none() && self.purpose != Purpose::Card) {
            return self.as_numbers();
        }
        if has_most_numbers && profile.words.len() <= FEW_WORDS {
            self.notes.numbers_read_as_category(profile);
        }
        self.as_category()
    }

    /// Describes a mixed column as text, and also as numbers or dates if those prevail.
    fn describe_for_sql(&mut self, dates: &Dates) -> ColumnCard {
        let profile = self.profile;
        // The other agencies may write their dates in a format that was not recognised.
        let has_dates =
            dates.count > 0 && (profile.has_date_only_table || 2 * dates.count >= profile.cells);
        let is_numeric = profile.numbers.count > 0 && profile.mix().is_mostly_numeric();
        let has_numbers = is_numeric || 2 * profile.numbers.count > profile.cells;
        let mut card = self.as_category();
        if has_numbers {
            card.number = self.bounds(is_numeric);
        }
        if is_numeric && !profile.has_numeric_codes && !profile.has_decimal_codes() {
            self.notes.sentinels(profile);
            self.notes.words_read_both_ways(profile);
        }
        card.date = date_bounds(dates).filter(|_| has_dates);
        if has_numbers || has_dates {
            card.category.get_or_insert_default();
        }
        card
    }

    fn as_numbers(&mut self) -> ColumnCard {
        let profile = self.profile;
        let Some(number) = self.bounds(true) else { return ColumnCard::default() };
        let words = profile.words.keys().filter(|word| !number.coded.contains_key(*word));
        let missing = self.read_as_missing(words, "numbers");
        self.notes.markers_read_as_missing(profile, &[]);
        self.notes.sentinels(profile);
        self.notes.merged_spellings(profile);
        if self.purpose != Purpose::Query && profile.numeric_dates.count == profile.numbers.count {
            self.notes.numbers_like_dates(&profile.numeric_dates);
        }
        ColumnCard { number: Some(number), missing, ..ColumnCard::default() }
    }

    fn as_dates(&mut self, dates: &Dates) -> ColumnCard {
        let missing = self.read_as_missing(self.profile.words.keys(), "dates");
        self.notes.markers_read_as_missing(self.profile, &[]);
        self.notes.placeholder_dates(dates);
        let listed = if self.purpose == Purpose::Query { dates.sorted() } else { None };
        let listed = listed.map(|dates| dates.iter().map(Moment::to_string).collect());
        let category = listed.map(CategoryCard::from_values);
        ColumnCard { date: date_bounds(dates), category, missing, ..ColumnCard::default() }
    }

    fn as_category(&mut self) -> ColumnCard {
        let real_markers = self.profile.real_markers();
        self.notes.markers_read_as_missing(self.profile, &real_markers);
        self.notes.markers_read_as_values(self.profile, &real_markers);
        let Some(values) = self.profile.values() else { return ColumnCard::default() };
        self.notes.case_variants(&values);
        self.notes.variants(&values);
        if self.profile.numbers.count == 0 {
            self.notes.placeholder_signs(&values);
        }
        category(values)
    }

    /// Returns the bounds and values of the column's numbers, or `None` if it has none. With `reads_limits`, words such as
    /// `90+` count as numbers.
    fn bounds(&mut self, reads_limits: bool) -> Option<NumberCard> {
        let profile = self.profile;
        let words = profile.words.keys().filter(|_| reads_limits);
        let coded = words.filter_map(|word| Some((word.clone(), parse_limit(word)?)));
        let mut card = NumberCard { coded: coded.collect(), ..NumberCard::default() };
        self.notes.limits(profile, &card.coded);
        let mut values = profile.sorted_numbers();
        let is_complete = values.len() <= profile.limits.numbers;
        values.extend(card.coded.values());
        values.extend(
            profile
                .numbers
                .lowest
                .iter()
                .chain(&profile.numbers.highest)
                .map(|(number, _)| number + 0.0),
        );
        values.sort_by(f64::total_cmp);
        values.dedup();
        let (min, max) = (*values.first()?, *values.last()?);
        // Bounds must have a positive width.
        (card.min, card.max) =
            (min, if max > min { max } else { min + (min.abs() * 1e-6).max(1.0) });
        card.whole =
            profile.numbers.all_integers && card.coded.values().all(|number| number.fract() == 0.0);
        if is_complete && (self.purpose != Purpose::Card || values.len() <= FEW_NUMBERS) {
            card.values = values;
        }
        Some(card)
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
