//! Merges several agencies' descriptions of one column into one description.

use std::collections::BTreeSet;

use tributary_catalogue::{ArrayCard, CategoryCard, CodesCard, ColumnCard, DateCard, NumberCard};
use tributary_job::spec::CodeSet;
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number};
use tributary_value::spellings::merge_value_lists;

use super::column_type::{
    ColumnType, find_days, has_time_of_day, list_numbers, list_values, min_max, sort_distinct,
};

/// One column, with each agency's description of it and the description that covers them all.
#[derive(Debug, Clone)]
pub struct MergedColumn {
    name: String,
    card: ColumnCard,
    /// The type that most cards give.
    pub(super) majority: ColumnType,
    /// The descriptions of the agencies that do not hide the column.
    pub(super) descriptions: Vec<Description>,
    hidden_by: Vec<String>,
    /// The agencies whose codebooks lack the column.
    absent_at: Vec<String>,
    is_proposed: bool,
    /// Whether one description was proposed for all agencies, which therefore all fit it.
    is_shared_proposal: bool,
    is_derived: bool,
}

/// One agency's description of a column.
#[derive(Debug, Clone)]
pub(super) struct Description {
    pub(super) agency: String,
    pub(super) card: ColumnCard,
    pub(super) column_type: ColumnType,
}

/// The levels of a merged category, which any agency's spelling of a value finds.
pub(super) struct Levels {
    values: Vec<String>,
    index: ValueIndex,
}

impl MergedColumn {
    /// Returns the name as the first codebook spells it.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the merged description: the widest bounds, or all levels. It has codes and an event only if no cards
    /// contradict each other about them. Cards that give the column another type than most do are ignored.
    #[must_use]
    pub fn card(&self) -> &ColumnCard {
        &self.card
    }

    /// Returns the merged description of a column that every agency must be able to read, as in a training job.
    ///
    /// # Errors
    /// The reason why some agency cannot, worded to follow the column's name and a colon.
    pub fn shared_card(&self) -> Result<&ColumnCard, String> {
        if let Some(reason) = self.unavailability() {
            return Err(reason);
        }
        if self.card.codes.is_some() {
            // A card without a type does not contradict the lists.
            let has_other_type =
                |own: &&Description| own.card.codes.is_none() && own.card.has_type();
            return self.descriptions.iter().find(has_other_type).map_or(Ok(&self.card), |own| {
                Err(format!("the card of {} does not describe lists of codes", own.agency))
            });
        }
        if self.card.is_wide() {
            let ColumnCard { array, vector, picture, .. } = &self.card;
            let differs = |own: &&Description| {
                own.card.array.as_ref().map(|own| &own.shape)
                    != array.as_ref().map(|all| &all.shape)
                    || own.card.vector != *vector
                    || own.card.picture != *picture
            };
            return self.descriptions.iter().find(differs).map_or(Ok(&self.card), |own| {
                Err(format!(
                    "the card of {} does not describe {}",
                    own.agency,
                    self.card.describe_range()
                ))
            });
        }
        for Description { agency, column_type, .. } in &self.descriptions {
            if *column_type == ColumnType::Unknown {
                return Err(format!("the card of {agency} has neither bounds nor values"));
            }
            if !column_type.fits(self.majority) {
                return Err(format!("its type at {agency} differs from that at other agencies"));
            }
        }
        Ok(&self.card)
    }

    /// Whether the description was proposed from the rows, because no card describes the column.
    #[must_use]
    pub fn is_proposed(&self) -> bool {
        self.is_proposed
    }

    /// Whether the column is a derived variable.
    #[must_use]
    pub fn is_derived(&self) -> bool {
        self.is_derived
    }

    /// Returns the description as it was written, if only one agency has one.
    #[must_use]
    pub fn only_card(&self) -> Option<&ColumnCard> {
        self.descriptions.first().filter(|_| self.descriptions.len() == 1).map(|own| &own.card)
    }

    /// Returns the reason, if any, why some agency does not offer the column in any form, not even as text.
    #[must_use]
    pub fn unavailability(&self) -> Option<String> {
        if self.absent_at.is_empty() {
            self.hidden_by.first().map(|agency| format!("hidden by {agency}"))
        } else {
            Some(format!("not on the card of {}", self.absent_at.join(", ")))
        }
    }

    /// Returns the agencies that offer the column.
    pub fn describing_agencies(&self) -> impl Iterator<Item = &str> {
        self.descriptions.iter().map(|own| own.agency.as_str())
    }

    /// Returns the column as if the agencies that lack it took no part, as for one of several targets.
    #[must_use]
    pub fn where_present(&self) -> Self {
        Self { absent_at: Vec::new(), ..self.clone() }
    }

    /// Whether every agency can answer a query on the column.
    #[must_use]
    pub fn is_available_everywhere(&self) -> bool {
        if self.is_shared_proposal {
            return true;
        }
        let levels = Levels::new(&self.card);
        self.absent_at.is_empty()
            && self.hidden_by.is_empty()
            && self.descriptions.iter().all(|own| self.find_misfit(own, &levels).is_none())
    }

    pub(super) fn new(name: String, descriptions: Vec<Description>, agencies: &[&str]) -> Self {
        let describing: BTreeSet<&str> =
            descriptions.iter().map(|own| own.agency.as_str()).collect();
        let absent_at = agencies.iter().filter(|agency| !describing.contains(*agency));
        let absent_at = absent_at.map(|agency| (*agency).to_owned()).collect();
        let (hidden, descriptions): (Vec<_>, Vec<_>) =
            descriptions.into_iter().partition(|own| own.card.hidden);
        let types: Vec<_> = descriptions.iter().map(|own| (own.column_type, &own.card)).collect();
        let mut column = Self {
            name,
            card: ColumnCard { hidden: true, ..ColumnCard::default() },
            majority: ColumnType::from_majority(&types),
            descriptions,
            hidden_by: hidden.into_iter().map(|own| own.agency).collect(),
            absent_at,
            is_proposed: false,
            is_shared_proposal: false,
            is_derived: false,
        };
        if !column.descriptions.is_empty() {
            let cards: Vec<&ColumnCard> = column.fitting().map(|own| &own.card).collect();
            column.card = merge_cards(&cards, column.majority);
            column.card.messages = column.descriptions.iter().any(|own| own.card.messages);
            if let Some(codes) =
                merge_code_lists(&column.descriptions).filter(|_| column.card.may_hold_texts())
            {
                let all: Vec<_> = column.descriptions.iter().map(|own| &own.card).collect();
                (column.card.codes, column.card.missing) = (Some(codes), shared_markers(&all));
            }
            let lengths = column.descriptions.iter().filter_map(|own| own.card.characters);
            column.card.characters = lengths.max().filter(|_| column.card.may_hold_texts());
            let mut cards = column.descriptions.iter().map(|own| &own.card);
            if let Some(wide) = cards.find(|card| card.is_wide()) {
                (column.card.vector, column.card.picture) = (wide.vector.clone(), wide.picture);
                let arrays = column.descriptions.iter().filter_map(|own| own.card.array.clone());
                column.card.array = arrays
                    .reduce(|all, own| ArrayCard {
                        min: all.min.min(own.min),
                        max: all.max.max(own.max),
                        ..all
                    })
                    .filter(|_| wide.array.is_some());
                let all: Vec<_> = column.descriptions.iter().map(|own| &own.card).collect();
                column.card.missing = shared_markers(&all);
            }
        }
        column
    }

    /// Creates a column from a description of all agencies' rows. `lists` has the values that each agency holds.
    pub(super) fn from_proposal(name: &str, card: ColumnCard, mut lists: Vec<Description>) -> Self {
        let majority = ColumnType::from_majority(&[(ColumnType::from_card(&card), &card)]);
        lists.iter_mut().for_each(|own| own.column_type = majority);
        Self {
            name: name.to_owned(),
            card,
            majority,
            descriptions: lists,
            hidden_by: Vec::new(),
            absent_at: Vec::new(),
            is_proposed: true,
            is_shared_proposal: true,
            is_derived: false,
        }
    }

    /// Creates a derived variable, which every agency that has its sources can compute.
    pub(super) fn from_expression(name: &str, card: ColumnCard, is_proposed: bool) -> Self {
        Self { is_proposed, is_derived: true, ..Self::from_proposal(name, card, Vec::new()) }
    }

    pub(super) fn mark_proposed(&mut self) {
        self.is_proposed = true;
        // Sorted lists stay sorted, so that the reference level does not depend on which agency has which rows.
        let is_sorted = |own: &Description| list_values(&own.card).is_sorted();
        if !self.is_shared_proposal
            && self.descriptions.iter().all(is_sorted)
            && let Some(category) = &mut self.card.category
            && category.codes.is_empty()
        {
            category.values.sort();
        }
    }

    /// Returns the descriptions that give the column a type, and one that fits the majority's.
    pub(super) fn fitting(&self) -> impl Iterator<Item = &Description> {
        self.descriptions.iter().filter(|own| {
            own.column_type != ColumnType::Unknown && own.column_type.fits(self.majority)
        })
    }

    pub(super) fn exclusion_reason(&self, agency: &str) -> Option<String> {
        if self.is_shared_proposal {
            return None;
        }
        match self.descriptions.iter().find(|own| own.agency == agency) {
            Some(own) => self.find_misfit(own, &Levels::new(&self.card)),
            None => Some(format!("its card has no column {}", self.name)),
        }
    }

    /// Returns the reason, if any, why an agency's column cannot be read as the merged column.
    fn find_misfit(&self, own: &Description, levels: &Levels) -> Option<String> {
        let name = &self.name;
        if !own.column_type.fits(self.majority) {
            let (on_card, majority) = (own.column_type.label(), self.majority.label());
            return Some(format!(
                "its column {name} holds {on_card}, but {majority} at other agencies"
            ));
        }
        if self.majority != ColumnType::Texts || own.card.category == self.card.category {
            return None;
        }
        // A value that matches several merged values could not be assigned to exactly one of them.
        let ambiguous =
            list_values(&own.card).into_iter().find(|value| levels.find(value).is_none())?;
        Some(format!(
            "its card lists {ambiguous:?} in {name}, which may match several values at other agencies"
        ))
    }
}

impl Description {
    pub(super) fn new(agency: &str, card: &ColumnCard) -> Self {
        Self {
            agency: agency.to_owned(),
            card: card.clone(),
            column_type: ColumnType::from_card(card),
        }
    }
}

impl Levels {
    pub(super) fn new(card: &ColumnCard) -> Self {
        Self::from_values(list_values(card))
    }

    fn from_values(values: Vec<String>) -> Self {
        let index = ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
        Self { values, index }
    }

    /// Returns the level that a value means.
    pub(super) fn find(&self, value: &str) -> Option<&str> {
        let position = self.index.find(value.trim().as_bytes())?;
        self.values.get(position as usize).map(String::as_str)
    }

    /// Returns a card's event in the spelling that all cards share.
    pub(super) fn find_event(&self, card: &ColumnCard) -> Option<String> {
        let event = card.event.as_deref()?;
        let number = || exact_number(event).map(|number| (number + 0.0).to_string());
        self.find(event).map(str::to_owned).or_else(number)
    }

    /// Returns the levels for which a card has codes, each with its code.
    pub(super) fn find_codes<'a>(&'a self, card: &'a ColumnCard) -> Vec<(&'a str, &'a str)> {
        let pairs = card.category.iter().flat_map(|own| own.values.iter().zip(&own.codes));
        pairs.filter_map(|(value, code)| Some((self.find(value)?, code.trim()))).collect()
    }
}

/// Merges cards whose types all fit `majority`.
fn merge_cards(cards: &[&ColumnCard], majority: ColumnType) -> ColumnCard {
    let Some(first) = cards.first() else { return ColumnCard::default() };
    if cards.iter().all(|card| card == first) {
        return (*first).clone();
    }
    let mut merged = ColumnCard::default();
    if cards.iter().all(|card| card.category.is_some()) {
        merged.category = Some(CategoryCard::from_values(merge_levels(cards, majority)));
        // Proposals for a column that mixes words with numbers or dates also have bounds.
        merged.number =
            cards.iter().all(|card| card.number.is_some()).then(|| merge_numbers(cards)).flatten();
        merged.date =
            cards.iter().all(|card| card.date.is_some()).then(|| merge_dates(cards)).flatten();
    } else if majority == ColumnType::Days {
        merged.date = merge_dates(cards);
    } else {
        merged.number = merge_numbers(cards);
    }
    let levels = Levels::new(&merged);
    if let Some(category) = &mut merged.category {
        category.codes = merge_codes(cards, &levels).unwrap_or_default();
        // Decimal commas and very long values matter only to queries, so a list that covers the others keeps them.
        if let Some(own) = &first.category
            && list_values(first) == category.values
            && (category.codes.is_empty() || own.values.len() == category.values.len())
        {
            category.values = own.values.iter().map(|value| value.trim().to_owned()).collect();
        }
    }
    let events: BTreeSet<String> =
        cards.iter().filter_map(|card| levels.find_event(card)).collect();
    merged.event = events.first().filter(|_| events.len() == 1).cloned();
    merged.missing = shared_markers(cards);
    let about = cards.iter().map(|card| &card.about).find(|about| !about.is_empty());
    ColumnCard { about: about.cloned().unwrap_or_default(), ..merged }
}

/// Merges the descriptions of lists of codes, if there are any. A code that one agency lists may occur.
fn merge_code_lists(descriptions: &[Description]) -> Option<CodesCard> {
    let cards = descriptions.iter().filter_map(|own| own.card.codes.clone());
    cards.reduce(|mut all, own| {
        let known = CodeSet::new(&all.values);
        all.values.extend(own.values.into_iter().filter(|code| known.find(code).is_none()));
        CodesCard {
            pattern: all.pattern.or(own.pattern),
            dots_matter: all.dots_matter || own.dots_matter,
            ..all
        }
    })
}

/// Returns the markers of missing values that every card lists.
fn shared_markers(cards: &[&ColumnCard]) -> Vec<String> {
    let is_shared = |marker: &&String| cards.iter().all(|card| card.missing.contains(marker));
    cards.iter().take(1).flat_map(|card| &card.missing).filter(is_shared).cloned().collect()
}

/// Returns all levels, in the order of the first card that lists them all, or else in order of first appearance.
fn merge_levels(cards: &[&ColumnCard], majority: ColumnType) -> Vec<String> {
    let list = |card: &&ColumnCard| -> Vec<String> {
        if majority == ColumnType::Numbers {
            list_numbers(card).iter().map(f64::to_string).collect()
        } else {
            list_values(card)
        }
    };
    // The lists stay separate, because `merge_value_lists` must know which spellings share a card: `male` on one card
    // and `Male` on another are one value.
    let lists: Vec<Vec<String>> = cards.iter().map(list).collect();
    let merged = merge_value_lists(lists.iter().map(|list| list.iter().map(String::as_str)));
    let levels = Levels::from_values(merged.into_iter().map(str::to_owned).collect());
    let complete_order = lists.iter().find_map(|list| {
        let mut seen = BTreeSet::new();
        let order = list.iter().filter_map(|value| levels.find(value));
        let order: Vec<String> =
            order.filter(|level| seen.insert(*level)).map(str::to_owned).collect();
        (order.len() == levels.values.len()).then_some(order)
    });
    complete_order.unwrap_or(levels.values)
}

/// Returns the code of each level, if one card has them all and no other card gives a level another code.
fn merge_codes(cards: &[&ColumnCard], levels: &Levels) -> Option<Vec<String>> {
    let lists: Vec<Vec<(&str, &str)>> = cards.iter().map(|card| levels.find_codes(card)).collect();
    let all: BTreeSet<&(&str, &str)> = lists.iter().flatten().collect();
    let complete = lists.iter().find(|list| list.len() == all.len())?;
    let code_of = |level: &String| {
        complete.iter().find(|(coded, _)| coded == level).map(|(_, code)| (*code).to_owned())
    };
    levels.values.iter().map(code_of).collect()
}

fn merge_dates(cards: &[&ColumnCard]) -> Option<DateCard> {
    let ends = cards.iter().filter_map(|card| find_days(card)).flat_map(<[Moment; 2]>::from);
    let (first, last) = min_max(ends)?;
    let day = |moment: Moment| Moment { seconds: None, ..moment }.to_string();
    let time = cards.iter().all(|card| has_time_of_day(card));
    Some(DateCard { min: day(first), max: day(last), time })
}

fn merge_numbers(cards: &[&ColumnCard]) -> Option<NumberCard> {
    let numbers: Vec<&NumberCard> = cards.iter().filter_map(|card| card.number.as_ref()).collect();
    let listed = sort_distinct(cards.iter().flat_map(|card| list_numbers(card)).collect());
    let bounds = numbers.iter().flat_map(|number| [number.min, number.max]);
    let (min, max) = min_max(bounds.chain(listed.iter().copied()))?;
    let unlisted: Vec<_> = numbers.iter().filter(|number| number.values.is_empty()).collect();
    // A list survives cards that give only bounds if more cards than those list the column as a category of codes.
    let has_list = unlisted.is_empty() || cards.len() - numbers.len() > unlisted.len();
    let whole = numbers.iter().any(|number| number.whole)
        && unlisted.iter().all(|number| number.whole)
        && listed.iter().all(|value| value.fract() == 0.0);
    let unit = numbers.iter().map(|number| number.unit.trim()).find(|unit| !unit.is_empty());
    Some(NumberCard {
        min,
        max,
        unit: unit.unwrap_or_default().to_owned(),
        whole,
        values: if has_list { listed } else { Vec::new() },
        coded: numbers.iter().rev().flat_map(|number| number.coded.clone()).collect(),
    })
}
