//! Decides whether a column with numbers and non-numeric cells ("words") holds numbers. In such a column a limit such
//! as `89+` is read as 89, and other words such as `#DIV/0!` or `unknown` as missing.

use tributary_value::number;

/// A column is categorical if it has at most this many distinct numbers and also has a common word (see
/// [`Mix::is_mostly_numeric`]), like the tumour stages 1, 2, 3 and 4a.
pub const FEW_NUMBERS: usize = 20;

/// A column with more than `FEW_NUMBERS` distinct numbers and at most this many distinct words is numeric, however many
/// rows the words fill, unless several of its common words are codes (see `is_code`).
pub const FEW_WORDS: usize = 5;

/// A column with at most this many distinct numbers is a scale of categories if a limit equals one of them, as in `<5`,
/// 5, 6. With more it holds counts, of which the small ones are suppressed.
const MAX_SCALE_NUMBERS: usize = 10;

/// What precedes the number in a limit.
const LIMIT_PREFIXES: [&str; 13] = [
    "<=",
    ">=",
    "=<",
    "=>",
    "<",
    ">",
    "\u{2264}",
    "\u{2265}",
    "under ",
    "over ",
    "less than ",
    "more than ",
    "greater than ",
];

/// What follows the number in a limit.
const LIMIT_SUFFIXES: [&str; 13] = [
    "+",
    " plus",
    " or more",
    " or older",
    " or over",
    " or above",
    " and over",
    " and older",
    " and above",
    " or less",
    " or fewer",
    " or younger",
    " and under",
];

/// The numbers and words of a column.
#[derive(Debug, Clone)]
pub struct Mix<'a> {
    /// The distinct numbers, or at least more than [`FEW_NUMBERS`] of them.
    pub numbers: Vec<f64>,
    /// Number of cells that are numbers.
    pub number_rows: u64,
    /// The distinct words that were counted.
    pub words: Vec<Word<'a>>,
    /// Number of cells with other words.
    pub uncounted_rows: u64,
}

/// A distinct non-numeric cell.
#[derive(Debug, Clone, Copy)]
pub struct Word<'a> {
    /// The text.
    pub text: &'a str,
    /// Number of cells.
    pub rows: u64,
    /// Whether it occurs often enough to be a category rather than a stray entry.
    pub is_common: bool,
}

impl Mix<'_> {
    /// Whether the column is better read as numbers than as a category.
    pub fn is_mostly_numeric(&self) -> bool {
        let words: Vec<&Word<'_>> =
            self.words.iter().filter(|word| parse_limit(word.text).is_none()).collect();
        let common = || words.iter().filter(|word| word.is_common);
        let word_rows = words.iter().map(|word| word.rows).sum::<u64>() + self.uncounted_rows;
        let has_few_words = words.len() <= FEW_WORDS && self.uncounted_rows == 0;
        match self.numbers.len() {
            0 => false,
            1..=MAX_SCALE_NUMBERS if self.has_ambiguous_limit() => false,
            1..=FEW_NUMBERS => common().next().is_none() && word_rows * 20 <= self.number_rows,
            _ if common().filter(|word| is_code(word.text)).count() > 1 => false,
            _ => has_few_words || word_rows * 10 <= self.number_rows,
        }
    }

    /// Whether reading a limit as its number would merge it with another value, as `<5` with `5`.
    fn has_ambiguous_limit(&self) -> bool {
        let limits = self.words.iter().filter_map(|word| parse_limit(word.text));
        let mut numbers: Vec<f64> = limits.chain(self.numbers.iter().copied()).collect();
        numbers.sort_by(f64::total_cmp);
        !numbers.is_sorted_by(|a, b| a < b)
    }
}

/// The number in a word that states a limit, such as `<6`, `>= 100`, `89+` or `90 or older`.
pub fn parse_limit(word: &str) -> Option<f64> {
    let word = word.to_lowercase();
    let word = word.strip_suffix(" years").unwrap_or(&word);
    let rest = LIMIT_PREFIXES.iter().find_map(|prefix| word.strip_prefix(prefix));
    let rest =
        rest.or_else(|| LIMIT_SUFFIXES.iter().find_map(|suffix| word.strip_suffix(suffix)))?;
    number::parse_amount(rest.strip_suffix(" years").unwrap_or(rest).trim().as_bytes())
}

/// Whether a word is a code of letters and digits, such as `V57` or `4a`.
pub fn is_code(word: &str) -> bool {
    word.starts_with(char::is_alphanumeric)
        && word.contains(char::is_alphabetic)
        && word.contains(|letter: char| letter.is_ascii_digit())
        && parse_limit(word).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_their_numbers() {
        for word in [
            "90+",
            ">90",
            "<= 90",
            "90 or older",
            "90 years and over",
            "Over 90 years",
            "90+ years",
        ] {
            assert_eq!(parse_limit(word), Some(90.0), "{word}");
        }
        for word in ["90", "90 years", "A+", "18-24", "<", "over"] {
            assert_eq!(parse_limit(word), None, "{word}");
        }
    }
}
