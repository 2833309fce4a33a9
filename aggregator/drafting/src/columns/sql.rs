//! Derives a column's SQL type from its merged description.

use std::collections::BTreeSet;

use tributary_catalogue::ColumnCard;
use tributary_job::query::{MAX_VALUES, TimeUnit};
use tributary_sql::{Kind, TimeDomain, Word};
use tributary_value::calendar::Moment;
use tributary_value::matching::exact_number;

use super::column_type::{
    ColumnType, find_bounds, find_days, has_time_of_day, list_numbers, list_values, sort_distinct,
};

pub(super) fn derive_kind(card: &ColumnCard, is_proposed: bool) -> Kind {
    match ColumnType::from_card(card) {
        ColumnType::Numbers | ColumnType::Codes => {
            let (min, max) = find_bounds(card).unwrap_or((0.0, 1.0));
            let values = sort_distinct(list_numbers(card));
            let max = if max > min { max } else { min + 1.0 };
            Kind::Number { min, max, values: (!values.is_empty()).then_some(values) }
        }
        ColumnType::Days => derive_time_domain(card).map_or(Kind::texts(None), Kind::Time),
        ColumnType::Texts | ColumnType::ZeroPaddedCodes => {
            let values = list_values(card);
            let sorted: BTreeSet<&str> = values.iter().map(String::as_str).collect();
            if sorted.into_iter().eq(["false", "true"]) {
                return Kind::Boolean;
            }
            let numbers = card.number.as_ref().map(|number| (number.min, number.max));
            let days = card.date.as_ref().and_then(|_| derive_time_domain(card));
            let days = days.map(|days| TimeDomain { values: None, ..days });
            // Agencies accept at most `MAX_VALUES` values, but queries can still filter on a column without a list. An
            // empty list beside bounds stands for too many values.
            let is_listed = if values.is_empty() {
                is_proposed && numbers.is_none() && days.is_none()
            } else {
                is_proposed || values.len() <= MAX_VALUES
            };
            Kind::Text { values: is_listed.then_some(values), numbers, days }
        }
        ColumnType::Unknown => Kind::texts(None),
    }
}

/// Returns the words that a card reads as numbers or as missing.
pub(super) fn list_words(column: &str, card: &ColumnCard) -> Vec<Word> {
    let coded = card.number.iter().flat_map(|number| &number.coded);
    let is_word = |text: &&String| exact_number(text).is_none() && Moment::parse(text).is_none();
    let missing = card.missing.iter().filter(is_word).map(|text| (text, None));
    let words = coded.map(|(text, number)| (text, Some(*number))).chain(missing);
    words
        .map(|(text, number)| Word { column: column.to_owned(), text: text.clone(), number })
        .collect()
}

const LAST_SECOND_OF_DAY: u32 = 86_399;

fn derive_time_domain(card: &ColumnCard) -> Option<TimeDomain> {
    let (first, mut last) = find_days(card)?;
    let unit = if has_time_of_day(card) { TimeUnit::Second } else { TimeUnit::Day };
    // A card bounds timestamps by days, and the whole of its last day is valid.
    if card.date.as_ref().is_some_and(|date| date.time) {
        last.seconds = Some(LAST_SECOND_OF_DAY);
    }
    let listed: BTreeSet<Moment> =
        list_values(card).iter().filter_map(|value| Moment::parse(value)).collect();
    let values = (!listed.is_empty()).then(|| listed.into_iter().collect());
    Some(TimeDomain { first, last, unit, values })
}
