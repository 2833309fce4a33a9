//! Shortens decisions and warnings to one line for each reason, so that output does not grow with a table's columns.

use std::collections::BTreeMap;

use crate::decision::{Decision, Topic};

/// Fewer messages with one reason are clearer on their own lines.
const MIN_GROUP_SIZE: usize = 3;

/// The most further columns that a line names.
const MAX_NAMED_COLUMNS: usize = 4;

/// A message that may share its reason with others.
#[derive(Debug)]
pub struct Reasoned<'a, R> {
    /// The whole message.
    pub text: &'a str,
    /// The column that it concerns, if there is one.
    pub column: Option<&'a str>,
    /// A value that is equal for all messages with the same reason.
    pub reason: R,
}

/// Returns the text to show for each message. The first of several messages with one reason also names the others'
/// columns, and those others get `None`.
#[must_use]
pub fn shorten<R: Ord>(messages: &[Reasoned<'_, R>]) -> Vec<Option<String>> {
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (index, message) in messages.iter().enumerate() {
        groups.entry(&message.reason).or_default().push(index);
    }
    let mut lines: Vec<_> = messages.iter().map(|message| Some(message.text.to_owned())).collect();
    for group in groups.values().filter(|group| group.len() >= MIN_GROUP_SIZE) {
        let (first, others) = (group[0], &group[1..]);
        let named = others.iter().take(MAX_NAMED_COLUMNS);
        let names = named.filter_map(|index| messages[*index].column);
        let names: Vec<String> = names.map(|column| format!("{column:?}")).collect();
        let (text, count) = (messages[first].text.trim_end_matches('.'), others.len());
        lines[first] = Some(if names.is_empty() {
            format!("{text}. Verbose output has {count} more such notes.")
        } else {
            let rest = if count > names.len() { ", ..." } else { "" };
            format!(
                "{text}. Verbose output has similar lines for {count} more columns ({}{rest}).",
                names.join(", ")
            )
        });
        others.iter().for_each(|index| lines[*index] = None);
    }
    lines
}

/// Applies [`shorten`] to decisions.
#[must_use]
pub fn summarise(decisions: &[Decision]) -> Vec<Option<String>> {
    let messages = decisions.iter().map(|decision| Reasoned {
        text: decision.short_text.as_ref().unwrap_or(&decision.text),
        column: decision.column.as_deref(),
        reason: (find_reason(decision), decision.warning),
    });
    shorten(&Vec::from_iter(messages))
}

impl Decision {
    /// Returns the decisions to show, with the texts of [`summarise`].
    #[must_use]
    pub fn one_per_reason(decisions: &[Self]) -> Vec<Self> {
        let lines = decisions.iter().zip(summarise(decisions));
        lines
            .filter_map(|(decision, text)| Some(Self { text: text?, ..decision.clone() }))
            .collect()
    }
}

/// Returns the part of a decision's text that does not depend on its column: the text without quotations and numbers.
fn find_reason(decision: &Decision) -> String {
    if decision.topic == Topic::Suppliers {
        return String::new();
    }
    if decision.column.is_none() {
        return decision.text.clone();
    }
    let unescaped = decision.text.replace("\\\\", "").replace("\\\"", "");
    let outside_quotes = unescaped.split('"').step_by(2).flat_map(str::chars);
    outside_quotes.filter(|letter| letter.is_alphabetic()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_keeps_one_line() {
        let left_out = |column: &str, reason: &str| {
            Decision::new(Topic::LeftOut, column, format!("Column {column:?} {reason}."))
        };
        let constant = (0..7).map(|at| left_out(&format!("x{at}"), &format!("is always {at}")));
        let others = [left_out("id", "identifies rows"), left_out("key", "identifies rows")];
        let lines = summarise(&Vec::from_iter(constant.chain(others)));
        let expected = [
            r#"Column "x0" is always 0. Verbose output has similar lines for 6 more columns ("x1", "x2", "x3", "x4", ...)."#,
            r#"Column "id" identifies rows."#,
            r#"Column "key" identifies rows."#,
        ];
        assert_eq!(Vec::from_iter(lines.into_iter().flatten()), expected);
    }

    #[test]
    fn quoted_values_do_not_make_a_new_reason_but_other_words_do() {
        let decide = |(column, value, effect): (&str, &str, &str)| {
            Decision::new(Topic::Words, column, format!("{column:?} has {value:?}, {effect}."))
        };
        let cases = [
            ("a", "n/a", "a gap"),
            ("b", "5\" \\", "a gap"),
            ("c", "?", "a gap"),
            ("d", "90+", "a number"),
        ];
        let expected = [
            r#""a" has "n/a", a gap. Verbose output has similar lines for 2 more columns ("b", "c")."#,
            r#""d" has "90+", a number."#,
        ];
        assert_eq!(Vec::from_iter(summarise(&cases.map(decide)).into_iter().flatten()), expected);
    }
}
