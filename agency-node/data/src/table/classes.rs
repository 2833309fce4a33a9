//! Maps label cells to class indices.

use std::collections::HashMap;

use tributary_job::spec::{DataSpec, LabelSpec, LabelValues};

use tributary_value::matching::{ValueIndex, fold, is_missing};

use crate::holdout::ContentHash;

/// Number of class indices for the unlisted labels of a table that is scored. All indices are exact in f32.
pub(crate) const UNLISTED_INDICES: u32 = 1 << 23;

/// The values that a label may have.
#[derive(Debug)]
pub struct Classes {
    listed: ValueIndex,
    /// The classes by their titles.
    titles: ValueIndex,
    /// The class of all unlisted values. It is set only for a binary label without an explicit negative value.
    unlisted_class: Option<u32>,
    /// With [`DataSpec::score_unlisted`]: the lowest index that an unlisted label can get.
    first_unlisted: Option<u32>,
}

impl Classes {
    /// Builds the lookup of a job's label.
    #[must_use]
    pub fn new(spec: &DataSpec) -> Self {
        Self::from_label(&spec.label, spec.score_unlisted)
    }

    /// Builds the lookup of a label. With `score_unlisted`, unlisted labels get indices beyond the classes.
    #[must_use]
    pub fn from_label(label: &LabelSpec, score_unlisted: bool) -> Self {
        let count = label.class_count().filter(|_| score_unlisted);
        Self { first_unlisted: count.map(|count| count as u32), ..Self::from_spec(label) }
    }

    fn from_spec(label: &LabelSpec) -> Self {
        let (values, unlisted_class): (Vec<(u32, &str)>, _) = match &label.values {
            // If the positive and negative values differ only in white space, a matching cell is positive.
            LabelValues::Binary { positive, negative } => {
                let values = [(1, Some(positive)), (0, negative.as_ref())].into_iter();
                let values = values.filter_map(|(class, value)| Some((class, value?.as_str())));
                (values.collect(), negative.is_none().then_some(0))
            }
            LabelValues::Classes(values) => {
                let values = (0..).zip(values.iter().map(String::as_str));
                // The order is reversed so that, of two classes that differ only in white space, the later one matches.
                (values.collect::<Vec<_>>().into_iter().rev().collect(), None)
            }
            LabelValues::Number { .. }
            | LabelValues::Count { .. }
            | LabelValues::Targets(_)
            | LabelValues::NextToken => (Vec::new(), None),
        };
        let has_classes = matches!(label.values, LabelValues::Classes(_));
        let titles = index_titles(if has_classes { &label.titles } else { &[] });
        Self { listed: ValueIndex::new(values), titles, unlisted_class, first_unlisted: None }
    }

    /// Returns the class of a cell's text. Equivalent spellings match too: a positive value of `1` matches `TRUE`.
    #[must_use]
    pub fn find(&self, text: &[u8]) -> Option<u32> {
        // A hash keeps unlisted labels apart, as macro-F1 needs, and depends on no other row.
        let scored = || Some(self.first_unlisted? + ContentHash::digest(text) % UNLISTED_INDICES);
        let unlisted = || self.unlisted_class.or_else(scored).filter(|_| is_present(text));
        self.listed.find(text).or_else(|| self.titles.find(text)).or_else(unlisted)
    }

    /// Whether a cell has a label, but gets no class.
    #[must_use]
    pub fn is_unlisted(&self, text: &[u8]) -> bool {
        is_present(text) && self.find(text).is_none()
    }
}

/// Indexes the titles that only one class or code has. A cell may hold such a title, because a card's codes are read as
/// its values.
pub(crate) fn index_titles(titles: &[String]) -> ValueIndex {
    let mut counts = HashMap::<String, usize>::new();
    titles.iter().for_each(|title| *counts.entry(fold(title)).or_default() += 1);
    let is_unique = |title: &str| !title.is_empty() && counts.get(&fold(title)) == Some(&1);
    ValueIndex::new(
        (0..).zip(titles.iter().map(String::as_str)).filter(|(_, title)| is_unique(title)),
    )
}

fn is_present(text: &[u8]) -> bool {
    !text.is_empty() && !is_missing(text)
}

/// Describes why a label cell is invalid, as the end of an error message, such as `neither "yes" nor "no"`.
pub(crate) fn describe_expected_label(label: &LabelSpec) -> String {
    match &label.values {
        LabelValues::Binary { positive, negative: Some(negative) } => {
            format!("neither {positive:?} nor {negative:?}")
        }
        LabelValues::Binary { negative: None, .. } => {
            "empty, or a missing-value marker such as `none`: if that is a valid label, name it in the job, as in \
             negative = \"none\""
                .into()
        }
        LabelValues::Classes(classes) => format!("none of the {} classes", classes.len()),
        LabelValues::Number { .. } => "not a number, but every label must be numeric".into(),
        LabelValues::Count { .. } => "not a count: expected a non-negative integer".into(),
        LabelValues::Targets(_) => "none of the target's values".into(),
        LabelValues::NextToken => "not a label: this job has no label column".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scored_table_keeps_unlisted_labels_apart_and_skips_missing_ones() {
        for label in [LabelSpec::classes("y", ["a", "b"]), LabelSpec::binary("y", "b", "a")] {
            let spec = DataSpec::new(label, Vec::new());
            let table = "x,y\n1,b\n1,new\n1,NA\n1,\n1,newer\n1,new\n".as_bytes();
            let read = |spec: &DataSpec| crate::Dataset::read_tolerant(table, spec).unwrap().0;
            let scored = read(&spec.for_scoring());
            assert_eq!((read(&spec).len(), scored.len()), (1, 4));
            assert_eq!((scored.label(0), scored.label(1)), (1.0, scored.label(3)));
            assert_eq!(scored.classes().range(2..).count(), 2);
        }
    }

    #[test]
    fn unlisted_labels_are_negative_if_no_negative_value_is_set() {
        let mut label = LabelSpec::binary("y", "ill", "healthy");
        let find = |label: &LabelSpec, text: &str| Classes::from_spec(label).find(text.as_bytes());
        assert_eq!((find(&label, "ILL"), find(&label, "well")), (Some(1), None));
        label.values = LabelValues::Binary { positive: "ill".into(), negative: None };
        assert_eq!((find(&label, "ill"), find(&label, "well")), (Some(1), Some(0)));
        assert_eq!((find(&label, ""), find(&label, "NA")), (None, None));
        label.values = LabelValues::Binary { positive: "1".into(), negative: None };
        assert_eq!((find(&label, "TRUE"), find(&label, "FALSE")), (Some(1), Some(0)));
        label.values = LabelValues::Classes(vec!["a".into(), "b ".into(), "b".into()]);
        assert_eq!(
            (find(&label, "a"), find(&label, "b"), find(&label, "c")),
            (Some(0), Some(2), None)
        );
    }
}
