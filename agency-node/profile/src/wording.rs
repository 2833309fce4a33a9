//! Formats counts, numbers and cells for notes.

use tributary_data::mapping::MissingOption;
use tributary_value::number::format_thousands;
use tributary_value::terminal::{printable, shell_word};

/// Maximum number of texts quoted in a message.
const SHOWN_TEXTS: usize = 5;

/// Maximum number of texts in an advised option.
const ADVISED_TEXTS: usize = 20;

/// Maximum number of characters quoted from a text.
const SHOWN_CHARS: usize = 40;

/// Formats a row count, as in "1 row" or "1,200 rows".
pub fn count_of_rows(rows: u64) -> String {
    format!("{} {}", format_thousands(rows), if rows == 1 { "row" } else { "rows" })
}

/// Formats the first few texts in quotes, followed by the number of remaining ones.
pub fn quote_texts<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    let mut texts = texts.into_iter();
    let quoted = |text: &str| format!("{:?}", text.chars().take(SHOWN_CHARS).collect::<String>());
    let shown: Vec<String> = texts.by_ref().take(SHOWN_TEXTS).map(quoted).collect();
    match texts.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Formats the option that makes the first few `texts` missing in one column, quoted for a shell.
pub fn missing_option<T: AsRef<str>>(column: &str, texts: impl IntoIterator<Item = T>) -> String {
    let value = MissingOption::for_column(column, texts.into_iter().take(ADVISED_TEXTS));
    printable(&format!("--missing {}", shell_word(&value)))
}

/// Formats a number in decimal notation, or in scientific notation if the decimal form would be too long.
pub fn format_number(number: f64) -> String {
    let plain = number.to_string();
    if plain.len() > 24 { format!("{number:e}") } else { plain }
}
