//! The output columns of a version, and how they differ from those of another.
//!
//! A batch reads a column by its name or by its position, so both must stay. This module reads no job.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_job::spec::printable;

use crate::provenance::sha256;

/// Larger lists of columns, such as a network's pixels, are kept only as a digest.
const MAX_LISTED_BYTES: usize = 1 << 19;

/// The columns of a model's predictions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outputs {
    count: usize,
    digest: String,
    /// The columns in order. They are left out where a list of many releases is sent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    listed: Vec<Column>,
}

/// A column's name, and a text that identifies what it predicts. A column whose cells are all empty has no such text.
pub type Column = (String, Option<String>);

/// What a batch loses when one version replaces another. Added classes and codes are no loss if they come last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// These columns no longer exist.
    Removed(Vec<String>),
    /// These columns have another position.
    Moved(Vec<String>),
    /// These columns have no values, because no agency offered their target.
    Emptied(Vec<String>),
    /// A target or a positive class differs, although the columns may have the same names.
    Meaning,
    /// There are further targets. `predict --code` writes columns for each target before all probabilities.
    AddedTarget,
    /// The columns differ, but their names are not at hand.
    Unlisted,
}

impl Outputs {
    /// Describes these columns.
    #[must_use]
    pub fn new(columns: Vec<Column>) -> Self {
        let text = to_text(&columns);
        let (count, digest) = (columns.len(), sha256(text.as_bytes()));
        let listed = if text.len() <= MAX_LISTED_BYTES { columns } else { Vec::new() };
        Self { count, digest, listed }
    }

    /// Whether there are no columns, as for a language model.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Keeps only the number and the digest of the columns.
    pub fn omit_names(&mut self) {
        self.listed = Vec::new();
    }

    /// Returns what a reader of `earlier` loses.
    pub(super) fn find_changes(&self, earlier: &Self) -> Vec<Change> {
        if self.begins_with(earlier) {
            return Vec::new();
        }
        if self.listed.is_empty() || earlier.listed.is_empty() {
            return vec![Change::Unlisted];
        }
        let by_name: BTreeMap<&String, &Column> =
            self.listed.iter().map(|column| (&column.0, column)).collect();
        let (mut removed, mut moved, mut emptied) = (Vec::new(), Vec::new(), Vec::new());
        let mut has_other_meaning = false;
        for (position, (name, meaning)) in earlier.listed.iter().enumerate() {
            let in_place = self.listed.get(position).filter(|column| column.0 == *name);
            let Some((_, own)) = in_place.or_else(|| by_name.get(name).copied()) else {
                removed.push(name.clone());
                continue;
            };
            moved.extend(in_place.is_none().then(|| name.clone()));
            emptied.extend((meaning.is_some() && own.is_none()).then(|| name.clone()));
            has_other_meaning |= meaning.is_some() && own.is_some() && meaning != own;
        }
        let changes = [
            (!removed.is_empty(), Change::Removed(removed)),
            (!moved.is_empty(), Change::Moved(moved)),
            (!emptied.is_empty(), Change::Emptied(emptied)),
            (has_other_meaning, Change::Meaning),
        ];
        changes.into_iter().filter_map(|(applies, change)| applies.then_some(change)).collect()
    }

    /// Whether these columns are those of `other`, followed by any others.
    fn begins_with(&self, other: &Self) -> bool {
        let has_digest = |start: &[Column]| sha256(to_text(start).as_bytes()) == other.digest;
        self.digest == other.digest || self.listed.get(..other.count).is_some_and(has_digest)
    }
}

impl Change {
    /// Describes the change in a clause that names at most `limit` columns.
    #[must_use]
    pub fn describe(&self, limit: usize) -> String {
        let (names, change) = match self {
            Self::Removed(names) => (names, "disappear"),
            Self::Moved(names) => (names, "move"),
            Self::Emptied(names) => (names, "become empty"),
            Self::Meaning => {
                return "the target or the positive class differs, so the predictions change their meaning".to_owned();
            }
            Self::AddedTarget => {
                return "targets are added, so the probabilities move in the output of `predict --code`".to_owned();
            }
            Self::Unlisted => return "the output columns differ".to_owned(),
        };
        let shown = Vec::from_iter(names.iter().take(limit).map(|name| printable(name))).join(", ");
        match names.len().saturating_sub(limit) {
            0 => format!("these output columns {change}: {shown}"),
            more => format!("these output columns {change}: {shown} and {more} more"),
        }
    }
}

fn to_text(columns: &[Column]) -> String {
    serde_json::json!(columns).to_string()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns a column for each letter. A capital is that column with another meaning.
    pub fn outputs(letters: &str) -> Outputs {
        let column = |letter: char| (letter.to_lowercase().to_string(), Some(letter.to_string()));
        Outputs::new(letters.chars().map(column).collect())
    }

    fn describe(later: &Outputs, earlier: &Outputs) -> String {
        let changes = later.find_changes(earlier);
        Vec::from_iter(changes.iter().map(|change| change.describe(2))).join("; ")
    }

    #[test]
    fn changes_name_the_columns_and_only_another_meaning_is_called_one() {
        for (later, expected) in [
            ("abc", ""),
            ("abcd", ""),
            ("ab", "these output columns disappear: c"),
            ("xabc", "these output columns move: a, b and 1 more"),
            ("ac", "these output columns disappear: b; these output columns move: c"),
            ("aBcd", &Change::Meaning.describe(0)),
        ] {
            assert_eq!(describe(&outputs(later), &outputs("abc")), expected, "{later}");
        }
        let empty = Outputs::new(vec![("a".to_owned(), None)]);
        assert_eq!(describe(&empty, &outputs("a")), "these output columns become empty: a");
        assert_eq!(describe(&outputs("a"), &empty), "");
    }

    #[test]
    fn a_digest_suffices_to_decide() {
        let mut earlier = outputs("ab");
        earlier.omit_names();
        assert_eq!(outputs("abc").find_changes(&earlier), []);
        assert_eq!(outputs("ba").find_changes(&earlier), [Change::Unlisted]);
        let pixels = Outputs::new((0..40_000).map(|at| (format!("output[{at}]"), None)).collect());
        assert!(pixels.listed.is_empty() && pixels.find_changes(&pixels).is_empty());
    }
}
