//! The value labels of one variable, and the rule that decides whether they replace its codes.
//!
//! A file does not declare whether its labels name all values (1 = male, 2 = female) or only special ones (89 = "89 or
//! older"), so the rule counts the values that have no label. One row more or less never turns one answer into the
//! other, because [`Coverage::Unclear`] lies between them.

use std::collections::{BTreeMap, HashMap};

/// The number of distinct codes without a label that a short list of categories may have, such as 8 and 9 for "no
/// answer".
const MAX_STRAY_CODES: usize = 2;

/// A long list of categories may have one code without a label for this many labels.
const LABELS_PER_STRAY_CODE: usize = 10;

/// The maximum number of labels that a message quotes.
const MAX_QUOTED: usize = 5;

/// A stored code and the text that it stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Label {
    pub(crate) code: String,
    pub(crate) text: String,
}

/// The labels of a variable's non-missing codes, in the order of the codes.
#[derive(Debug, Default)]
pub(crate) struct ValueLabels {
    labels: Vec<Label>,
    index_by_code: HashMap<String, usize>,
}

/// How much of a numeric variable its labels cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// The labels name the variable's values, apart from a few stray codes.
    Categories,
    /// The labels name only some special values of a number.
    SpecialValues,
    /// A single cell would decide, so the user has to.
    Unclear,
}

impl ValueLabels {
    /// Orders the labels by code. If most labels only repeat their code, as in an age labelled "1" to "89", those are
    /// omitted.
    pub(crate) fn new(mut labels: Vec<Label>) -> Self {
        labels.retain(|label| !label.text.trim().is_empty());
        let repeats_code = |label: &Label| label.text.trim() == label.code;
        if 2 * labels.iter().filter(|label| repeats_code(label)).count() > labels.len() {
            labels.retain(|label| !repeats_code(label));
        }
        let number = |label: &Label| label.code.parse().unwrap_or(f64::INFINITY);
        labels.sort_by(|a, b| number(a).total_cmp(&number(b)).then_with(|| a.code.cmp(&b.code)));
        labels.dedup_by(|a, b| a.code == b.code);
        let index_by_code = labels.iter().map(|label| label.code.clone()).zip(0..).collect();
        Self { labels, index_by_code }
    }

    pub(crate) fn as_slice(&self) -> &[Label] {
        &self.labels
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// Returns the label of a code.
    pub(crate) fn find(&self, code: &str) -> Option<&str> {
        Some(&self.labels.get(*self.index_by_code.get(code)?)?.text)
    }

    /// Judges the labels by the variable's distinct codes, each with its number of cells.
    pub(crate) fn coverage(&self, counts: impl Iterator<Item = (String, usize)>) -> Coverage {
        let unlabelled = counts.filter(|(code, _)| self.find(code).is_none());
        // A code counts twice once it recurs. So a row changes the score by at most 1, and only a code that occurs in a
        // single cell can make it odd, as the unclear score is.
        let score: usize = unlabelled.map(|(_, cells)| cells.min(2)).sum();
        match score.checked_sub(2 * self.allowed_stray_codes()) {
            None | Some(0) => Coverage::Categories,
            Some(1) => Coverage::Unclear,
            Some(_) => Coverage::SpecialValues,
        }
    }

    /// Lists of categories usually start with the codes 0 and 1, or 1 and 2. Labels that do not, such as those of the
    /// two ends of a scale, have to cover nearly every value.
    fn allowed_stray_codes(&self) -> usize {
        let is_labelled = |code| self.find(code).is_some();
        let starts_a_list = is_labelled("1") && (is_labelled("0") || is_labelled("2"));
        let least = if starts_a_list { MAX_STRAY_CODES } else { 0 };
        least.max(self.labels.len() / LABELS_PER_STRAY_CODE)
    }

    /// Returns each label that several codes have, with these codes.
    pub(crate) fn repeated(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut codes_by_text = BTreeMap::<_, Vec<_>>::new();
        for Label { code, text } in &self.labels {
            codes_by_text.entry(text.trim()).or_default().push(code.as_str());
        }
        codes_by_text.retain(|_, codes| codes.len() > 1);
        codes_by_text
    }

    /// Returns whether a text is one of the labels.
    pub(crate) fn has_text(&self, text: &str) -> bool {
        self.labels.iter().any(|label| label.text.trim() == text)
    }

    /// Lists the first labels for a message, as in `0 = "None", 89 = "89 or older"`.
    pub(crate) fn quote(&self) -> String {
        join_first(self.labels.iter().map(|Label { code, text }| format!("{code} = {text:?}")))
    }
}

/// Joins the first few items with commas, and states how many are omitted.
pub(crate) fn join_first(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<String> = items.collect();
    let omitted = items.len().saturating_sub(MAX_QUOTED);
    items.truncate(MAX_QUOTED);
    let rest = if omitted == 0 { String::new() } else { format!(" and {omitted} more") };
    items.join(", ") + &rest
}

#[cfg(test)]
mod tests {
    use Coverage::{Categories, SpecialValues, Unclear};

    use super::*;

    fn coverage(labelled: &[i32], cells: &[i32]) -> Coverage {
        let label = |code: &i32| Label { code: code.to_string(), text: format!("label {code}") };
        let mut counts = BTreeMap::<String, usize>::new();
        for cell in cells {
            *counts.entry(cell.to_string()).or_default() += 1;
        }
        ValueLabels::new(labelled.iter().map(label).collect()).coverage(counts.into_iter())
    }

    #[test]
    fn labels_of_special_values_are_told_from_lists_of_categories() {
        for (labelled, values, expected) in [
            (&[1, 2][..], &[1, 2][..], Categories),
            (&[1, 2], &[1, 2, 8, 9], Categories),
            (&[1, 5], &[1, 5], Categories),
            (&[1], &[1], Categories),
            (&[0], &[0, 1], SpecialValues),
            (&[89], &[30, 40], SpecialValues),
            (&[0, 1], &[0, 1, 2, 3, 4], SpecialValues),
            (&[1, 4, 8, 9], &[1, 2, 3, 4, 9], SpecialValues),
            (&[-9, -8], &[-9, 1, 2], SpecialValues),
        ] {
            assert_eq!(coverage(labelled, &values.repeat(3)), expected, "{labelled:?} {values:?}");
        }
    }

    #[test]
    fn one_more_row_never_turns_categories_into_numbers() {
        for labelled in [&[0][..], &[0, 1], &[1, 5]] {
            for cells in [[2, 2, 3, 3, 4, 4, 6], [2, 3, 4, 6, 7, 8, 9]] {
                let mut answers: Vec<_> =
                    (0..=cells.len()).map(|rows| coverage(labelled, &cells[..rows])).collect();
                answers.dedup();
                assert_eq!(answers, [Categories, Unclear, SpecialValues]);
            }
        }
    }

    #[test]
    fn labels_are_ordered_by_number_and_omitted_if_most_repeat_their_code() {
        let label = |(code, text): (&str, &str)| Label { code: code.into(), text: text.into() };
        let labels = [("10", "a"), ("2", "b"), ("3", "3"), ("-1", "a"), ("4", " ")].map(label);
        let labels = ValueLabels::new(labels.into());
        assert_eq!(labels.quote(), r#"-1 = "a", 2 = "b", 3 = "3", 10 = "a""#);
        let ages = [("1", "1"), ("2", "2"), ("3", "3+")].map(label);
        assert_eq!(ValueLabels::new(ages.into()).quote(), r#"3 = "3+""#);
        assert_eq!(labels.repeated(), [("a", vec!["-1", "10"])].into());
    }
}
