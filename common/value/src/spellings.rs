//! Merges the category lists of several agencies' dataset cards or tables.
//!
//! `male`, `Male` and `MALE` are one value, as are `1`, `01` and `1.0`, unless the lists distinguish them by listing
//! several spellings side by side (see `are_distinct`). A list that merely spells the same values differently adds no
//! values to the result.

use std::collections::HashMap;

use crate::matching::{canonical_key, exact_number, is_yes_or_no, parse_bool};
use crate::normalization::look_alike;

/// The spellings of one value.
#[derive(Default)]
struct ValueSpellings<'a> {
    /// In order of appearance: each spelling, the number of lists that contain it, and the one-based index of the last
    /// such list.
    spellings: Vec<(&'a str, usize, usize)>,
    /// The number of lists that contain this value. `lists_with_several` counts those that contain several spellings of
    /// it.
    lists: usize,
    lists_with_several: usize,
    /// The one-based index of the last list that contained this value, and the number of its spellings in that list.
    last: (usize, usize),
}

impl<'a> ValueSpellings<'a> {
    fn add(&mut self, text: &'a str, list: usize) {
        // Unicode forms that look the same count as one spelling.
        match self.spellings.iter_mut().find(|(known, ..)| look_alike(known, text)) {
            Some((_, _, last)) if *last == list => return,
            Some((_, count, last)) => (*count, *last) = (*count + 1, list),
            None => self.spellings.push((text, 1, list)),
        }
        let spellings_seen = if self.last.0 == list { self.last.1 } else { 0 };
        self.last = (list, spellings_seen + 1);
        self.lists += usize::from(spellings_seen == 0);
        self.lists_with_several += usize::from(spellings_seen == 1);
    }

    /// Whether the spellings denote distinct values.
    fn are_distinct(&self) -> bool {
        match self.spellings.first() {
            // 01001 and 1001 in one list are different codes. People do mix `male` and `Male` in a column, so text
            // spellings are distinct only if every list that contains the value has several spellings of it.
            Some((text, ..)) if exact_number(text).is_some() => self.lists_with_several > 0,
            _ => self.lists_with_several == self.lists,
        }
    }
}

/// Returns a list's false and true values, if they are unambiguous. `all_boolean` means that every value in every list
/// parses as a boolean, in which case 1 is true even if no agency has a 0.
fn find_booleans<'a>(list: &[&'a str], all_boolean: bool) -> [Option<&'a str>; 2] {
    let is_pair = list.len() == 2;
    // `y` and `n` together are boolean even if the list has up to two other values, such as `unknown`. Both letters are
    // required, because a list of compass points has `n` too.
    let has_letter = |letter: &str| list.iter().any(|text| text.eq_ignore_ascii_case(letter));
    let has_y_and_n = list.len() <= 4 && has_letter("y") && has_letter("n");
    let denotes_boolean = |text: &str, wanted: bool| {
        // `f` and `t` count as booleans only in a list of two values, because `f` often means female.
        let is_boolean_without_pair = match text.len() {
            1 if matches!(text, "y" | "Y" | "n" | "N") => all_boolean || has_y_and_n,
            1 => all_boolean && !matches!(text, "f" | "F" | "t" | "T"),
            _ => is_yes_or_no(text.as_bytes()),
        };
        (is_boolean_without_pair || is_pair) && parse_bool(text.as_bytes()) == Some(wanted)
    };
    // A single letter is ambiguous: in a list with "S", "N" means north.
    let is_whole_word = |text: &str| text.len() > 1 && is_yes_or_no(text.as_bytes());
    let found = |wanted| list.iter().copied().filter(move |text| denotes_boolean(text, wanted));
    let [no, yes] = [false, true].map(|wanted| found(wanted).collect::<Vec<_>>());
    match (no.as_slice(), yes.as_slice()) {
        ([no], [yes]) => [Some(*no), Some(*yes)],
        // If a list has two values and only one parses as a boolean, that value counts as a boolean only if it is a
        // whole word, like "yes" in the list "yes", "maybe".
        ([], [yes]) if !is_pair || is_whole_word(yes) => [None, Some(*yes)],
        ([no], []) if !is_pair || is_whole_word(no) => [Some(*no), None],
        _ => [None; 2],
    }
}

/// Merges value lists in order of first appearance, using each value's most common spelling. Purely boolean lists that
/// use different words merge to `false` and `true`.
pub fn merge_value_lists<'a, L: IntoIterator<Item = &'a str>>(
    lists: impl IntoIterator<Item = L>,
) -> Vec<&'a str> {
    let lists: Vec<Vec<&str>> =
        lists.into_iter().map(|list| list.into_iter().map(str::trim).collect()).collect();
    let all_boolean = lists.iter().flatten().all(|text| parse_bool(text.as_bytes()).is_some());
    let booleans: Vec<_> = lists.iter().map(|list| find_booleans(list, all_boolean)).collect();
    // If no list spells a boolean as a word, 0 and 1 stay numbers.
    let has_words = booleans.iter().flatten().flatten().any(|text| exact_number(text).is_none());
    let (mut index_by_key, mut values) = (HashMap::new(), Vec::<ValueSpellings<'a>>::new());
    for (list_number, (list, booleans)) in (1..).zip(lists.iter().zip(&booleans)) {
        for text in list {
            // The NUL prefix keeps the keys of booleans distinct from those of ordinary text.
            let key = match booleans.iter().position(|found| has_words && *found == Some(*text)) {
                Some(0) => "\0no".to_owned(),
                Some(_) => "\0yes".to_owned(),
                None => canonical_key(text),
            };
            let index = *index_by_key.entry(key).or_insert_with(|| {
                values.push(ValueSpellings::default());
                values.len() - 1
            });
            if let Some(value) = values.get_mut(index) {
                value.add(text, list_number);
            }
        }
    }
    let has_different_words = |value: &ValueSpellings<'_>| {
        let first = value.spellings.first().map(|(text, ..)| canonical_key(text));
        value.spellings.iter().any(|(text, ..)| Some(canonical_key(text)) != first)
    };
    if values.len() == 2 && has_words && all_boolean && values.iter().any(has_different_words) {
        return vec!["false", "true"];
    }
    let mut merged = Vec::with_capacity(values.len());
    for value in &values {
        if value.are_distinct() {
            merged.extend(value.spellings.iter().map(|(text, ..)| *text))
        } else {
            // Ties go to the first spelling. Avoid forms like `1001.0`, which are artefacts of floating-point
            // columns.
            let rank = |(text, count, _): &&(&str, usize, usize)| (!text.ends_with(".0"), *count);
            let most_common = value.spellings.iter().rev().max_by_key(rank);
            merged.extend(most_common.map(|(text, ..)| *text));
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merge_lists(lists: &[&[&'static str]]) -> Vec<&'static str> {
        merge_value_lists(lists.iter().map(|list| list.iter().copied()))
    }

    #[test]
    fn spellings_of_one_value_are_merged() {
        for (lists, expected) in [
            (
                &[&["male", "female"][..], &["Male", "Female"], &["male"]][..],
                &["male", "female"][..],
            ),
            (&[&["1", "2"], &["01", "02"], &["1.0", "2"], &["1"]], &["1", "2"]),
            (&[&["Sa\u{303}o  Paulo"], &["São Paulo"]], &["Sa\u{303}o  Paulo"]),
            (&[&["São", "Sa\u{303}o", "Ｓão", "São\0"]], &["São"]),
            (&[&["1001.0"], &["01001"]], &["01001"]),
            (&[&["yes", "no"], &["TRUE", "FALSE"]], &["false", "true"]),
            (&[&["0.0", "1.0"], &["False", "True"]], &["false", "true"]),
            (&[&["yes", "no"], &["Yes", "No"], &["yes", "no"]], &["yes", "no"]),
            (&[&["no", "yes", "unknown"], &["yes", "no"]], &["no", "yes", "unknown"]),
            (
                &[&["no", "yes", "unknown"], &["TRUE", "FALSE"], &["0", "1"]],
                &["no", "yes", "unknown"],
            ),
            (&[&["0", "1"], &["1", "0"]], &["0", "1"]),
            // A list that has only a true value still merges with the other boolean lists.
            (&[&["TRUE", "FALSE"], &["yes"], &["1", "0"]], &["false", "true"]),
            (&[&["1"], &["yes", "no"], &["N"]], &["false", "true"]),
            (&[&["yes"], &["no", "yes", "unknown"], &["0", "1"]], &["yes", "no", "unknown"]),
            (&[&["yes"], &["yes"]], &["yes"]),
            (
                &[&["yes", "no", "unknown"], &["Y", "N", "unknown"], &["TRUE", "FALSE"]],
                &["yes", "no", "unknown"],
            ),
            (&[&["f"], &["m", "f"]], &["f", "m"]),
            (&[&["N", "S"], &["yes", "no"]], &["N", "S", "yes", "no"]),
            (&[&["2013-02-10", "unknown"], &["10.02.2013"]], &["2013-02-10", "unknown"]),
            (&[&["08:30", "9:00"], &["8:30:00"]], &["08:30", "9:00"]),
            (&[&[], &["a", "b"]], &["a", "b"]),
            (&[], &[]),
        ] {
            assert_eq!(merge_lists(lists), expected, "{lists:?}");
        }
    }

    #[test]
    fn mixed_case_in_one_list_does_not_split_a_value() {
        assert_eq!(merge_lists(&[&["male"], &["male", "Male"]]), ["male"]);
        assert_eq!(merge_lists(&[&["male", "Male"], &["Male", "male"], &["male"]]), ["male"]);
        assert_eq!(
            merge_lists(&[&["a", "A"], &["A", "a"]]),
            ["a", "A"],
            "every list contains both spellings, so they are distinct values"
        );
    }

    #[test]
    fn codes_that_share_a_list_stay_distinct() {
        assert_eq!(merge_lists(&[&["01001"], &["1001", "01001"]]), ["01001", "1001"]);
        assert_eq!(merge_lists(&[&["01001", "06037"], &["1001", "6037"]]), ["01001", "06037"]);
    }
}
