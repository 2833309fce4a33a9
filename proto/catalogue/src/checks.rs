//! Checks of single fields, which cards, codebooks and studies share.

use tributary_settings::validation::{ErrorCollector, check_line};
use tributary_value::calendar::Moment;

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
