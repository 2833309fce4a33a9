//! Decides which of a column's two values is the positive class, or the event of a time-to-event target.

use tributary_value::matching::ValueIndex;

use super::target::{Target, means_yes};
use crate::decision::{Ask, Question, split_words};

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

/// The index of the value that `requested` means, under the spelling rules of a job (`1.0` is `1`, `YES` is `yes`).
///
/// # Errors
/// If it is none of `values`. The message names `flag` and lists the first ten of `values`.
pub fn find_value(
    column: &str,
    values: &[&str],
    (flag, requested): (&str, &str),
) -> Result<usize, String> {
    let index = ValueIndex::new((0..).zip(values.iter().copied()));
    index.find(requested.trim().as_bytes()).map(|position| position as usize).ok_or_else(|| {
        let shown = values.get(..10).unwrap_or(values);
        format!("{flag} {requested:?} is not a value of column {column:?}, which has {shown:?}")
    })
}

/// The two-class target whose positive value is the event. `requested` is the user's `--event`.
///
/// The event is inferred from the values' wording if that is unambiguous. Their frequency is never used, because the
/// event is the more frequent of the two values in many datasets.
///
/// # Errors
/// If `requested` is neither value, or the meaning is unclear and the user gives no answer.
pub fn event_pair(
    column: &str,
    values: [&str; 2],
    requested: Option<&str>,
    ask: Ask<'_>,
) -> Result<Target, String> {
    let event = match (requested, infer_event_index(column, values)) {
        (Some(requested), _) => find_value(column, &values, ("--event", requested))?,
        (None, Some(event)) => event,
        (None, None) => {
            let [first, second] = values;
            let text = format!(
                "Column {column:?} has the values {first:?} and {second:?}. Which of them means that the event happened?"
            );
            let choices = values.map(str::to_owned).to_vec();
            Question { text, flag: "--event", choices }.answer(ask)?
        }
    };
    Ok(with_positive(values, event))
}

/// The two-class target for a classifier. `requested` is the user's `--positive`; the default is
/// [`Target::from_two_values`].
///
/// # Errors
/// If `requested` is neither value.
pub fn class_pair(
    column: &str,
    values: [&str; 2],
    requested: Option<&str>,
) -> Result<Target, String> {
    let Some(requested) = requested else {
        return Ok(Target::from_two_values(values[0], values[1]));
    };
    Ok(with_positive(values, find_value(column, &values, ("--positive", requested))?))
}

fn with_positive([first, second]: [&str; 2], index: usize) -> Target {
    let (positive, negative) = if index == 0 { (first, second) } else { (second, first) };
    Target::Pair { positive: positive.to_owned(), negative: negative.to_owned() }
}

/// Infers from the wording of the values and the column name which value is the event, or returns `None` if unclear.
fn infer_event_index(column: &str, [first, second]: [&str; 2]) -> Option<usize> {
    let yes_index =
        [means_yes(first, second), means_yes(second, first)].iter().position(|is_yes| *is_yes);
    let scores = [event_score(first, second)?, event_score(second, first)?];
    let has_outcome_word =
        |value: &str| split_words(value).iter().any(|word| word_score(word) != 0);
    if yes_index.is_some() && !has_outcome_word(first) && !has_outcome_word(second) {
        // In a column called "censored" or "alive", 1 usually means no event, but not in every dataset, so nothing is
        // inferred for such a column.
        let words = split_words(column);
        let is_inverted = |word: &String| {
            word_score(word) < 0 || word.contains("censor") || NEGATIONS.contains(&word.as_str())
        };
        return yes_index.filter(|_| !words.iter().any(is_inverted));
    }
    (scores[0] != scores[1]).then(|| usize::from(scores[1] > scores[0]))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn event(column: &str, values: [&str; 2], requested: Option<&str>) -> Result<String, String> {
        match event_pair(column, values, requested, &mut |_| None)? {
            Target::Pair { positive, .. } => Ok(positive),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_event_follows_from_the_meaning_of_the_values_in_either_order() {
        for (happened, other) in [
            ("Dead", "Censored"),
            ("died", "alive"),
            ("1:DECEASED", "0:LIVING"),
            ("readmitted", "not readmitted"),
            ("uncensored", "censored"),
            ("not censored", "censored"),
            ("Recurred", "DiseaseFree"),
            ("relapse", "relapse-free"),
            ("event", "no event"),
            ("1", "0"),
            ("1.0", "0.0"),
            // `pandas.read_sas` returns this tiny number for 0.
            ("1.0", "5.397605346934028e-79"),
            ("Yes", "no"),
        ] {
            for values in [[happened, other], [other, happened]] {
                assert_eq!(event("status", values, None).unwrap(), happened);
            }
        }
        assert_eq!(event("censored", ["dead", "alive"], None).unwrap(), "dead");
    }

    #[test]
    fn ambiguous_event_value_prompts_the_user() {
        for (column, values) in [
            ("status", ["2", "1"]),
            ("status", ["A", "D"]),
            ("status", ["alive", "censored"]),
            ("CNSR", ["0", "1"]),
            ("isCensored", ["yes", "no"]),
            ("alive", ["true", "false"]),
            ("event_free", ["1", "0"]),
        ] {
            let refusal = event(column, values, None).unwrap_err();
            let options = format!("--event {} or --event {}", values[0], values[1]);
            assert!(refusal.contains(&options), "{refusal}");
            assert_eq!(event(column, values, Some(values[1])).unwrap(), values[1]);
            let answered = event_pair(column, values, None, &mut |_| Some(0)).unwrap();
            assert_eq!(answered, with_positive(values, 0));
        }
    }

    #[test]
    fn negation_of_an_unrelated_word_does_not_decide_the_event() {
        for [first, second] in [
            ["alive, not readmitted", "readmitted"],
            ["alive without disease", "alive with disease"],
            ["alive, no relapse", "alive with disease"],
            ["died, not in hospital", "discharged"],
            ["non-fatal stroke", "healthy"],
        ] {
            for values in [[first, second], [second, first]] {
                assert!(event("status", values, None).unwrap_err().contains("--event"));
            }
        }
    }

    #[test]
    fn a_named_value_is_found_in_any_spelling_or_refused() {
        assert_eq!(class_pair("y", ["0", "1"], Some("0.0")), Ok(with_positive(["0", "1"], 0)));
        let refusal = class_pair("y", ["a", "b"], Some("c")).unwrap_err();
        assert!(refusal.contains("--positive \"c\"") && refusal.contains("[\"a\", \"b\"]"));
    }
}
