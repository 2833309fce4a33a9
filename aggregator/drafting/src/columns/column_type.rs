//! The type that one card gives a column, and the type that several cards give it together.

use std::collections::BTreeSet;

use tributary_catalogue::ColumnCard;
use tributary_value::calendar::Moment;
use tributary_value::matching::exact_number;
use tributary_value::number::{NumberFormat, detect_format};

/// Maximum length in bytes of a category value that a query can distinguish.
const MAX_VALUE_BYTES: usize = 256;

/// A column's type according to one card.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ColumnType {
    Numbers,
    Texts,
    Days,
    /// A list of numeric codes, which is compatible with both numbers and text.
    Codes,
    /// Numeric codes that are not written as plain numbers, such as `007` or `345.10`. They are text unless other cards
    /// describe them as numbers.
    ZeroPaddedCodes,
    /// The card gives no type.
    Unknown,
}

/// Returns a column's minimum and maximum according to one card, if the column holds numbers or dates. Dates are given
/// in days since 1970-01-01.
#[must_use]
pub fn find_bounds(card: &ColumnCard) -> Option<(f64, f64)> {
    match (ColumnType::from_card(card), &card.number) {
        (ColumnType::Numbers, Some(number)) => Some((number.min, number.max)),
        (ColumnType::Codes, _) => min_max(list_numbers(card).into_iter()),
        (ColumnType::Days, _) => {
            find_days(card).map(|(first, last)| (first.days as f64, last.days as f64))
        }
        _ => None,
    }
}

impl ColumnType {
    pub(super) fn from_card(card: &ColumnCard) -> Self {
        match (&card.category, &card.number, &card.date) {
            (None, Some(_), _) => return Self::Numbers,
            (None, None, Some(_)) => return Self::Days,
            (None, None, None) => return Self::Unknown,
            // A proposal gives a column that mixes words with numbers both a list and bounds.
            (Some(_), Some(_), _) => return Self::Texts,
            (Some(_), None, _) => {}
        }
        let values = list_values(card);
        let all_values = |predicate: fn(&str) -> bool| {
            !values.is_empty() && values.iter().all(|value| predicate(value))
        };
        match () {
            () if card.date.is_some() && !all_values(|value| Moment::parse(value).is_some()) => {
                Self::Texts
            }
            () if card.date.is_some() => Self::Days,
            () if all_values(is_plain_number) => Self::Codes,
            () if all_values(|value| exact_number(value).is_some()) => Self::ZeroPaddedCodes,
            () if all_values(|value| Moment::parse(value).is_some()) => Self::Days,
            () => Self::Texts,
        }
    }

    /// Returns the type that most cards give: numbers, days or texts. Numeric codes count as numbers, unless leading
    /// zeros, different codes with the same numeric value, or other cards that list text suggest a text column.
    pub(super) fn from_majority(cards: &[(Self, &ColumnCard)]) -> Self {
        let count = |wanted| cards.iter().filter(|(on_card, _)| *on_card == wanted).count();
        let (numbers, texts, days) = (count(Self::Numbers), count(Self::Texts), count(Self::Days));
        let (codes, padded) = (count(Self::Codes), count(Self::ZeroPaddedCodes));
        let has_equal_codes = || cards.iter().any(|(_, card)| lists_equal_codes(card));
        match () {
            () if days > numbers.max(texts).max(codes + padded) => Self::Days,
            // The column is text if more cards list zero-padded codes than give numbers or unpadded codes.
            () if texts == 0 && padded > numbers + codes => Self::Texts,
            () if numbers < codes + padded && has_equal_codes() => Self::Texts,
            () if texts > numbers => Self::Texts,
            () if numbers + codes > 0 => Self::Numbers,
            () => Self::Texts,
        }
    }

    /// Whether a column of this type can be read as the type that most cards give.
    pub(super) fn fits(self, majority: Self) -> bool {
        match self {
            Self::Unknown => true,
            Self::Codes | Self::ZeroPaddedCodes => majority != Self::Days,
            Self::Numbers | Self::Texts | Self::Days => self == majority,
        }
    }

    /// Returns the type's name for messages.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Numbers | Self::Codes => "numbers",
            Self::Days => "dates",
            Self::Texts | Self::ZeroPaddedCodes | Self::Unknown => "text",
        }
    }
}

/// Returns the values of a category that a query can distinguish. Decimal commas, as in `0,5`, become points if the
/// list uses them consistently.
pub(super) fn list_values(card: &ColumnCard) -> Vec<String> {
    let values = card.category.iter().flat_map(|category| &category.values);
    let values: Vec<&str> =
        values.map(|value| value.trim()).filter(|value| value.len() <= MAX_VALUE_BYTES).collect();
    let formats = || values.iter().map(|value| detect_format(value.as_bytes()));
    let is_number = |number_format: NumberFormat| {
        matches!(number_format, NumberFormat::Comma | NumberFormat::Ambiguous | NumberFormat::Plain)
    };
    let have_commas = formats().any(|number_format| number_format == NumberFormat::Comma)
        && formats().all(is_number)
        && !values.iter().any(|value| value.contains('.'));
    let value = |value: &str| if have_commas { value.replace(',', ".") } else { value.to_owned() };
    values.into_iter().map(value).collect()
}

/// Returns the numbers that a card lists, in its order: the values of a numeric column, or a category's numeric codes.
pub(super) fn list_numbers(card: &ColumnCard) -> Vec<f64> {
    let parse = |value: &String| exact_number(value).or_else(|| value.parse().ok());
    let numbers: Vec<f64> = match &card.number {
        Some(number) => number.values.clone(),
        None => list_values(card).iter().filter_map(parse).collect(),
    };
    // Adding 0.0 turns -0.0 into 0.0.
    numbers.into_iter().filter(|number| number.is_finite()).map(|number| number + 0.0).collect()
}

/// Returns the earliest and latest date of a column according to its card.
pub(super) fn find_days(card: &ColumnCard) -> Option<(Moment, Moment)> {
    match &card.date {
        Some(date) => date.days(),
        None => min_max(list_values(card).iter().filter_map(|value| Moment::parse(value))),
    }
}

/// Whether the dates of a column have a time of day according to its card.
pub(super) fn has_time_of_day(card: &ColumnCard) -> bool {
    let has_time = |value: &String| {
        Moment::parse(value).is_some_and(|moment| moment.seconds.is_some_and(|seconds| seconds > 0))
    };
    card.date.as_ref().map_or_else(|| list_values(card).iter().any(has_time), |date| date.time)
}

pub(super) fn min_max<T: PartialOrd + Copy>(values: impl Iterator<Item = T>) -> Option<(T, T)> {
    values.map(|value| (value, value)).reduce(|(low, high), (value, _)| {
        (if value < low { value } else { low }, if value > high { value } else { high })
    })
}

/// Sorts numbers and removes repeated ones.
pub(super) fn sort_distinct(mut numbers: Vec<f64>) -> Vec<f64> {
    numbers.sort_by(f64::total_cmp);
    numbers.dedup();
    numbers
}

/// Whether a value is a number in canonical form, which `007` and `345.10` are not.
fn is_plain_number(value: &str) -> bool {
    value.parse().is_ok_and(|number: f64| number.is_finite() && number.to_string() == value)
}

/// Whether a card lists different codes with the same numeric value, such as 01001 and 1001.
fn lists_equal_codes(card: &ColumnCard) -> bool {
    let values = list_values(card);
    let numbers = values.iter().filter_map(|value| exact_number(value)).map(f64::to_bits);
    numbers.clone().collect::<BTreeSet<u64>>().len() < numbers.count()
}
