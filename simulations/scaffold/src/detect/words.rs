//! Handles non-numeric cells ("words") in numeric columns. A limit such as `89+` is read as 89, and other words such as
//! `#DIV/0!` or `unknown` as missing.

use toml::{Table, Value as Toml};
use tributary_drafting::{Decision, Topic};
use tributary_value::number::{self, NumberFormat};

use super::leaks::sorted_runs;
use super::sentinels::count_of_rows;
use crate::profile::columns::{Column, Value};

/// A column is categorical if it has at most this many distinct numbers and also has a common word (see
/// `is_mostly_numeric`), like the tumour stages 1, 2, 3 and 4a.
pub(crate) const FEW_NUMBERS: usize = 20;

/// A column with more than `FEW_NUMBERS` distinct numbers and at most this many distinct words is numeric, however many
/// rows the words fill, unless several of its common words are codes (see `is_code`).
const FEW_WORDS: usize = 5;

/// Maximum number of words quoted in a message.
const SHOWN_WORDS: usize = 5;

/// The number in a word that states a limit, such as `<6`, `>= 100`, `89+` or `90 or older`.
pub(crate) fn parse_limit(word: &str) -> Option<f64> {
    let word = word.to_lowercase();
    let prefixes = [
        "<=",
        ">=",
        "<",
        ">",
        "\u{2264}",
        "\u{2265}",
        "under ",
        "over ",
        "less than ",
        "more than ",
    ];
    let suffixes = ["+", " or more", " or older", " or over", " and over", " or less"];
    let rest = prefixes.iter().find_map(|prefix| word.strip_prefix(prefix));
    let rest = rest.or_else(|| suffixes.iter().find_map(|suffix| word.strip_suffix(suffix)))?;
    number::parse_amount(rest.trim().as_bytes())
}

/// Whether a word is a code of letters and digits, such as `V57` or `4a`.
pub(crate) fn is_code(word: &str) -> bool {
    word.starts_with(char::is_alphanumeric)
        && word.contains(char::is_alphabetic)
        && word.contains(|letter: char| letter.is_ascii_digit())
        && parse_limit(word).is_none()
}

/// Returns how many distinct numeric values the column's profile records.
pub(crate) fn distinct_numbers(column: &Column) -> usize {
    column.values().filter_map(Value::number).count()
}

/// Whether a column with numbers and words is better read as numbers than as a category. A word is common if at least
/// `min_persons` persons have it.
pub(crate) fn is_mostly_numeric(column: &Column, min_persons: u64) -> bool {
    let words: Vec<&Value> =
        column.words().filter(|word| parse_limit(&word.text).is_none()).collect();
    let common: Vec<&&Value> = words.iter().filter(|word| word.persons >= min_persons).collect();
    let word_rows: u64 = words.iter().map(|word| word.rows).sum();
    match distinct_numbers(column) {
        0 => false,
        1..=FEW_NUMBERS if has_ambiguous_limit(column) => false,
        1..=FEW_NUMBERS => common.is_empty() && word_rows * 20 <= column.numbers.count,
        _ if common.iter().filter(|word| is_code(&word.text)).count() > 1 => false,
        _ => words.len() <= FEW_WORDS || word_rows * 10 <= column.numbers.count,
    }
}

/// Whether reading a limit as its number would merge it with another value, as `<5` with `5`.
fn has_ambiguous_limit(column: &Column) -> bool {
    let number_of = |value: &Value| value.number().or_else(|| parse_limit(&value.text));
    let numbers: Vec<f64> = column.values().filter_map(number_of).collect();
    sorted_runs(numbers).iter().any(|(_, count)| *count > 1)
}

/// Returns the most frequent word that prevented the detection of decimal commas, if most of the column's distinct
/// words are numbers with a decimal comma.
pub(crate) fn word_among_decimal_commas(column: &Column) -> Option<&Value> {
    let has_comma =
        |word: &&Value| number::detect_format(word.text.as_bytes()) == NumberFormat::Comma;
    let commas = column.words().filter(has_comma).count();
    let others = column.words().filter(|word| !has_comma(word));
    others
        .max_by_key(|word| word.rows)
        .filter(|_| commas > FEW_NUMBERS && 2 * commas > column.words().count())
}

/// Formats the first `SHOWN_WORDS` values in quotes for a message, followed by the number of remaining values.
pub(crate) fn quote_values<'a>(values: impl IntoIterator<Item = &'a Value>) -> String {
    let mut values = values.into_iter();
    let quoted = |value: &Value| format!("{:?}", value.text.chars().take(40).collect::<String>());
    let shown: Vec<String> = values.by_ref().take(SHOWN_WORDS).map(quoted).collect();
    match values.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// How the words of a numeric column are read.
#[derive(Debug, Default)]
pub(crate) struct Cleaning {
    /// Texts that mean that a cell is missing.
    pub missing: Vec<String>,
    /// Limits such as `89+`, each with the number that it is read as.
    limits: Vec<(String, f64)>,
}

impl Cleaning {
    /// Replaces the words in the profile of `column` by numbers or missing values, and adds a warning to `decisions`.
    /// `option` is the flag and value that the warning suggests as an alternative, such as `--category` and the name of
    /// the column.
    pub fn apply(column: &mut Column, option: (&str, &str), decisions: &mut Vec<Decision>) -> Self {
        let (limits, others): (Vec<&Value>, Vec<&Value>) =
            column.words().partition(|word| parse_limit(&word.text).is_some());
        for (words, meaning) in [(&limits, "the number in it"), (&others, "missing")] {
            if words.is_empty() {
                continue;
            }
            let text = format!(
                "Column {:?} is read as numbers. It has {} in {}; such a cell is read as {meaning}.",
                column.name,
                quote_values(words.iter().copied()),
                count_of_rows(words.iter().map(|word| word.rows).sum()),
            );
            let decision = Decision::new(Topic::Words, &column.name, text);
            decisions.push(decision.with_option(option.0, option.1).warn_if(true));
        }
        let spellings = |words: &[&Value]| -> Vec<String> {
            words.iter().flat_map(|word| word.all_spellings()).map(str::to_owned).collect()
        };
        let with_number = |text: String| parse_limit(&text).map(|number| (text, number));
        let cleaning = Self {
            missing: spellings(&others),
            limits: spellings(&limits).into_iter().filter_map(with_number).collect(),
        };
        column.replace_words(parse_limit);
        cleaning
    }

    /// The mapping rule that cleans the column, if it needs one. `decimal` is the column's decimal mark, if it is known.
    pub fn rule(&self, decimal: Option<char>) -> Option<Table> {
        let mut rule = Table::new();
        if !self.missing.is_empty() {
            rule.insert("missing".to_owned(), Toml::from(self.missing.clone()));
        }
        if !self.limits.is_empty() {
            // A `values` rule passes other cells through as text and loses the detected number format, so the rule
            // must state the decimal mark.
            let mark = decimal.unwrap_or('.').to_string();
            let entry = |(text, number): &(String, f64)| {
                (text.clone(), Toml::from(number.to_string().replace('.', &mark)))
            };
            rule.insert("values".to_owned(), Toml::Table(self.limits.iter().map(entry).collect()));
            rule.insert("keep_others".to_owned(), Toml::from(true));
            rule.extend(decimal.map(|_| ("decimal".to_owned(), Toml::from(mark))));
        }
        (!rule.is_empty()).then_some(rule)
    }
}
