//! Shortens a list of decisions to one line for each reason, so that output does not grow with a table's columns.

use std::collections::BTreeMap;

use crate::decision::Decision;

/// Fewer decisions with one reason are clearer on their own lines.
const MIN_GROUP_SIZE: usize = 3;

/// The most further columns that a line names.
const MAX_NAMED_COLUMNS: usize = 4;

/// Returns the text to show for each decision. The first of several decisions with one reason also names the others'
/// columns, and those others get `None`.
#[must_use]
pub fn summarise(decisions: &[Decision]) -> Vec<Option<String>> {
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (index, decision) in decisions.iter().enumerate() {
        if let Some(reason) = find_reason(decision) {
            groups.entry((reason, decision.warning)).or_default().push(index);
        }
    }
    let mut lines: Vec<_> = decisions.iter().map(|decision| Some(decision.text.clone())).collect();
    for group in groups.values().filter(|group| group.len() >= MIN_GROUP_SIZE) {
        let (first, others) = (group[0], &group[1..]);
        let named = others.iter().take(MAX_NAMED_COLUMNS);
        let names = named.filter_map(|index| decisions[*index].column.as_ref());
        let names: Vec<String> = names.map(|column| format!("{column:?}")).collect();
        let rest = if others.len() > names.len() { ", ..." } else { "" };
        let (text, count, names) = (&decisions[first].text, others.len(), names.join(", "));
        lines[first] = Some(format!("{text} Likewise for {count} more columns ({names}{rest})."));
        others.iter().for_each(|index| lines[*index] = None);
    }
    lines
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

/// Returns a decision's text without its column and its numbers, unless it concerns no single column.
fn find_reason(decision: &Decision) -> Option<String> {
    let text = decision.text.replace(&format!("{:?}", decision.column.as_ref()?), "");
    Some(text.replace(|c: char| c.is_ascii_digit() || ".,-".contains(c), ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decision::Topic;

    #[test]
    fn each_reason_keeps_one_line() {
        let left_out = |column: &str, reason: &str| {
            Decision::new(Topic::LeftOut, column, format!("Column {column:?} {reason}."))
        };
        let constant = (0..7).map(|at| left_out(&format!("x{at}"), &format!("is always {at}")));
        let others = [left_out("id", "identifies rows"), left_out("key", "identifies rows")];
        let lines = summarise(&Vec::from_iter(constant.chain(others)));
        let expected = [
            r#"Column "x0" is always 0. Likewise for 6 more columns ("x1", "x2", "x3", "x4", ...)."#,
            r#"Column "id" identifies rows."#,
            r#"Column "key" identifies rows."#,
        ];
        assert_eq!(Vec::from_iter(lines.into_iter().flatten()), expected);
    }
}
