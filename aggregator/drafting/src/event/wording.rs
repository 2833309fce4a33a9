//! Reads from the words of two values, and of their column's name, which value says that something happened.

use tributary_decisions::split_words;

/// Words in a value that mean that the event happened.
const EVENT_WORDS: [&str; 14] = [
    "dead",
    "died",
    "death",
    "deceased",
    "expired",
    "event",
    "failed",
    "failure",
    "relapse",
    "relapsed",
    "recurred",
    "recurrence",
    "progressed",
    "progression",
];

/// Words in a value or a column name that mean that the event did not happen.
const NO_EVENT_WORDS: [&str; 9] =
    ["alive", "living", "survived", "survivor", "cens", "cnsr", "censor", "censored", "censoring"];

/// Words that negate a neighbouring word.
const NEGATIONS: [&str; 7] = ["no", "not", "non", "none", "never", "without", "free"];

/// Names of 0/1 columns in which 1 means censored in some well-known datasets and the event in others.
const AMBIGUOUS_NAMES: [&str; 3] = ["cens", "censor", "censoring"];

/// Pairs of label values: the one for the positive class, then the one for the negative class.
const YES_NO_PAIRS: [(&str, &str); 17] = [
    ("yes", "no"),
    ("true", "false"),
    ("y", "n"),
    ("t", "f"),
    ("1", "0"),
    ("1", "-1"),
    ("one", "zero"),
    ("positive", "negative"),
    ("pos", "neg"),
    ("dead", "alive"),
    ("bad", "good"),
    ("ja", "nein"),
    ("j", "n"),
    ("oui", "non"),
    ("si", "no"),
    ("s\u{ed}", "no"),
    ("sim", "n\u{e3}o"),
];

/// What a column's name says about the value that means yes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NameMeaning {
    /// Nothing suggests that yes is not the event, as in `died` or `status`.
    Event,
    /// Yes means that the event did not happen, as in `CNSR`, `alive` or `event_free`.
    NoEvent,
    /// Yes may mean either, as in `cens`.
    Unclear,
}

impl NameMeaning {
    /// `has_codes` says whether yes is written as the code 1, to which conventions give either meaning.
    pub(super) fn from_name(column: &str, has_codes: bool) -> Self {
        let words = split_words(column);
        let is_ambiguous = |word: &String| has_codes && AMBIGUOUS_NAMES.contains(&word.as_str());
        let is_inverting = |word: &String| {
            word_score(word) < 0 || word.contains("censor") || NEGATIONS.contains(&word.as_str())
        };
        if !words.iter().any(is_inverting) {
            // Cancer registries code the vital status as 0 for dead and 1 for alive, and many studies the other way.
            if words.iter().any(|word| word.starts_with("vital")) {
                Self::Unclear
            } else {
                Self::Event
            }
        } else if event_score(column, "") == Some(-1) && !words.iter().any(is_ambiguous) {
            Self::NoEvent
        } else {
            Self::Unclear
        }
    }
}

/// Returns the index of the value that means yes, if the values are a bare yes and no in any language or notation.
pub(super) fn find_yes([first, second]: [&str; 2]) -> Option<usize> {
    let has_outcome_word =
        |value: &str| split_words(value).iter().any(|word| word_score(word) != 0);
    let yes =
        [means_yes(first, second), means_yes(second, first)].iter().position(|is_yes| *is_yes);
    yes.filter(|_| !has_outcome_word(first) && !has_outcome_word(second))
}

/// Returns the index of the value whose own words say that the event happened, as `Died` does beside `Survived`.
pub(super) fn find_worded_event([first, second]: [&str; 2]) -> Option<usize> {
    let scores = [event_score(first, second)?, event_score(second, first)?];
    (scores[0] != scores[1]).then(|| usize::from(scores[1] > scores[0]))
}

/// Whether a value's own words say that an event happened, as those of `Dead` do.
pub(super) fn names_event(value: &str) -> bool {
    event_score(value, "") == Some(1)
}

/// Returns the index of the value after which the column is named, as `Died` in the column `died`.
pub(super) fn find_namesake(column: &str, values: [&str; 2]) -> Option<usize> {
    let name = split_words(column);
    values.iter().position(|value| !name.is_empty() && split_words(value) == name)
}

/// Whether a text is the tiny number that `pandas.read_sas` returns for 0 (5.4e-79).
fn is_sas_zero(text: &str) -> bool {
    text.parse().is_ok_and(|number: f64| number > 0.0 && number < 1e-70)
}

/// Whether `value` means yes and `other` means no. Numbers are compared by value.
pub(crate) fn means_yes(value: &str, other: &str) -> bool {
    let normalise = |text: &str| match text.parse::<f64>() {
        _ if is_sas_zero(text) => "0".to_owned(),
        Ok(number) => number.to_string(),
        Err(_) => text.to_lowercase(),
    };
    YES_NO_PAIRS.contains(&(normalise(value).as_str(), normalise(other).as_str()))
}

/// Returns 1 if a value says that the event happened, -1 if it says that it did not, and 0 if it says neither. Returns
/// `None` if the answer depends on which event is studied, as for "alive, not readmitted" or "dead without relapse".
/// `other` is the column's other value.
fn event_score(value: &str, other: &str) -> Option<i32> {
    let words = split_words(value);
    let score = words.iter().map(|word| word_score(word)).sum::<i32>().signum();
    let is_negation = |word: &String| NEGATIONS.contains(&word.as_str());
    if !words.iter().any(is_negation) {
        return Some(score);
    }
    // "free" negates the word before it, and every other negation the word after it.
    let negates_outcome = words.windows(2).any(|pair| match pair {
        [word, next] if next == "free" => word_score(word) != 0,
        [word, next] => word != "free" && is_negation(word) && word_score(next) != 0,
        _ => false,
    });
    match words.iter().filter(|word| word_score(word) != 0).count() {
        // "not readmitted" means no event beside "readmitted" or "died", but "non-fatal stroke" beside "healthy" does not.
        0 => {
            let other_words = split_words(other);
            let negates_other =
                words.iter().all(|word| is_negation(word) || other_words.contains(word));
            (negates_other || other_words.iter().any(|word| word_score(word) > 0)).then_some(-1)
        }
        // For example "not censored" or "relapse-free".
        1 if negates_outcome => Some(-score),
        _ => None,
    }
}

/// Returns 1 for a word that denotes the event, -1 for one that denotes its absence, and 0 otherwise.
fn word_score(word: &str) -> i32 {
    let is_event = EVENT_WORDS.contains(&word) || word == "uncensored";
    i32::from(is_event) - i32::from(NO_EVENT_WORDS.contains(&word))
}
