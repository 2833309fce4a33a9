//! Checks of single fields, which cards, codebooks and studies share.

use std::collections::BTreeSet;

use tributary_settings::validation::{ErrorCollector, check_line};
use tributary_value::calendar::Moment;

/// Maximum characters in a column name or category value.
pub(crate) const MAX_NAME_CHARS: usize = 256;

/// Checks that a text is a non-empty printable line within the length limit.
pub(crate) fn check_required_line(
    collected_mistakes: &mut ErrorCollector,
    field: &str,
    text: &str,
    limit: usize,
) {
    if collected_mistakes.check(check_line(field, text, limit)) {
        collected_mistakes.require(!text.trim().is_empty(), field, "is empty");
    }
}

/// Whether a text is a valid date in the form `YYYY-MM-DD`.
pub(crate) fn is_iso_date(text: &str) -> bool {
    let is_valid_byte = |(index, byte): (usize, u8)| match index {
        4 | 7 => byte == b'-',
        _ => byte.is_ascii_digit(),
    };
    text.len() == 10 && text.bytes().enumerate().all(is_valid_byte) && Moment::parse(text).is_some()
}

/// Checks that a list has at most `limit` values, which are distinct printable lines.
pub(crate) fn check_list(
    field: &str,
    values: &[String],
    limit: usize,
    mistakes: &mut ErrorCollector,
) {
    let is_valid = (1..=limit).contains(&values.len());
    mistakes.require(is_valid, field, &format!("must list between 1 and {limit} values"));
    for value in values.iter().take(limit) {
        check_required_line(mistakes, field, value, MAX_NAME_CHARS);
    }
    let distinct: BTreeSet<&str> = values.iter().map(|value| value.trim()).collect();
    mistakes.require(distinct.len() == values.len(), field, "values must be distinct");
}
