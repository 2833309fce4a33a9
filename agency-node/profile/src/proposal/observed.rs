//! Adds to a card the lists and bounds that a local query needs and a card cannot hold.
//!
//! The card alone decides which cells are missing and what the others mean, so nothing here changes a count.

use std::collections::BTreeMap;

use tributary_catalogue::{CategoryCard, ColumnCard};
use tributary_value::calendar::Moment;

use super::date_bounds;
use crate::rules::words::FEW_NUMBERS;
use crate::survey::Profile;

impl Profile {
    /// Returns the smallest and the largest value as `card` reads them, unless the column holds mostly words. Dates are days
    /// since 1970-01-01.
    pub fn range(&self, card: &ColumnCard) -> Option<(f64, f64)> {
        if card.array.is_some() {
            let (min, max) = self.element_range;
            return (min <= max).then_some((f64::from(min), f64::from(max)));
        }
        if card.date.is_some() {
            return self
                .all_dates()
                .range
                .map(|(first, last)| (first.days as f64, last.days as f64));
        }
        let coded = self.words.keys().filter_map(|word| card.number.as_ref()?.coded.get(word));
        let extremes = self.numbers.lowest.iter().chain(&self.numbers.highest);
        let ends = extremes.map(|(number, _)| number).chain(coded).map(|end| (*end, *end));
        let range = ends.reduce(|all, own| (all.0.min(own.0), all.1.max(own.1)));
        range.filter(|_| card.number.is_some() || 2 * self.numbers.count > self.cells)
    }

    /// Returns `card` with the values that occur, within the profile's limits, for grouping and exact quantiles. A category
    /// of mostly numbers or dates also gets their bounds, with which SQL can convert its values.
    pub fn add_observations(&self, mut card: ColumnCard) -> ColumnCard {
        if let Some(number) = &mut card.number {
            let numbers = self.sorted_numbers().into_iter().chain(number.coded.values().copied());
            let mut values: Vec<f64> =
                numbers.map(|value| value.max(number.min).min(number.max)).collect();
            values.sort_by(f64::total_cmp);
            values.dedup();
            let is_complete = self.distinct_numbers.len() <= self.limits.numbers;
            if is_complete && number.values.is_empty() && values.len() > FEW_NUMBERS {
                number.values = values;
            }
        } else if card.date.is_some() {
            let dates = self.all_dates().sorted();
            let dates = dates.map(|dates| dates.iter().map(Moment::to_string).collect());
            card.category = dates.map(CategoryCard::from_values);
        } else {
            card.category = card.category.or_else(|| self.values().map(CategoryCard::from_values));
            let are_all_numbers = self.numbers.count == self.cells;
            let is_listed = card.category.is_some();
            // Plain numbers need no conversion, and neither do the values that `missing` has removed.
            let has_words = self.words.keys().any(|word| !card.missing.contains(word));
            let needs_numbers = (has_words && is_listed)
                || (self.has_spelled_codes() && (is_listed || are_all_numbers));
            if needs_numbers && 2 * self.numbers.count > self.cells && self.currencies.len() <= 1 {
                card.number = self.number_card(BTreeMap::new());
            }
            // The other agencies may write their dates in a format that was not recognised.
            if self.has_date_only_table || 2 * self.dates.count >= self.cells {
                card.date = date_bounds(&self.all_dates());
            }
            if card.number.is_some() || card.date.is_some() {
                card.category.get_or_insert_default();
            }
        }
        card
    }

    /// Removes the listed values that fewer than `min_cells` cells have from a proposed card, because such a value may
    /// name a person. Only words are counted, so a numeric code stays if three tables have it.
    #[must_use]
    pub fn without_rare_values(&self, mut card: ColumnCard, min_cells: u64) -> ColumnCard {
        const MIN_TABLES: usize = 3;
        card.number.iter_mut().for_each(|number| number.values.clear());
        let Some(category) = card.category.take() else { return card };
        let tables = self.texts_by_table().unwrap_or_default();
        let is_common = |value: &&String| match self.words.get(*value) {
            Some(cells) => *cells >= min_cells,
            None => tables.iter().filter(|texts| texts.contains(value)).count() >= MIN_TABLES,
        };
        let mut common = Vec::from_iter(category.values.iter().filter(is_common).cloned());
        if common.len() == category.values.len() {
            return ColumnCard { category: Some(category), ..card };
        }
        common.push("(other)".to_owned());
        ColumnCard { category: Some(CategoryCard::from_values(common)), event: None, ..card }
    }
}
