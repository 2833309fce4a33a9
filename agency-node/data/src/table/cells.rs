//! A row after validation and conversion according to the job's specification.

use std::collections::BTreeSet;

use tributary_job::spec::{HashedText, RowOutcome};

/// The typed values of a validated row.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TypedRow {
    /// The class index; for a binary label, 1 is positive and 0 negative. It is 0 if there is no label or the label is
    /// numeric.
    pub label: u32,
    /// With several targets: each task's class index, or `None` where the label is missing.
    pub task_labels: Vec<Option<u32>>,
    /// The hashed words of each text feature.
    pub words: Vec<HashedText>,
    /// For a row with both features and a text: the encoder's text, which may be empty.
    pub text: String,
    /// Whether the model reads texts, and none of them has a word other than a marker for a missing value.
    pub lacks_text: bool,
    /// A numeric label as it was read, if it is beyond its bounds.
    pub unclamped_label: Option<f32>,
    /// The follow-up time, or 0 if the job has no duration column.
    pub duration: f32,
    /// The person identifier as it is written. It is empty only if the job has no person column.
    pub person: Vec<u8>,
    /// For a window of a person's joined texts, the other ways in which their rows write the identifier.
    pub other_spellings: BTreeSet<Vec<u8>>,
    /// A hash of the record's key or, for a text without one under a secret split, of its row's cells as they were read.
    pub cell_hash: u32,
    /// For text data, whether this token window continues the text of the previous one.
    pub continues: bool,
    /// For a window of a person's joined texts, the number of those texts.
    pub joined_rows: Option<u32>,
    /// The numeric features that will later be standardised, scaled to `[-1, 1]` by their bounds. `None` is a missing
    /// value. A numeric label follows the features, and then a count label's exposure (`data.label.exposure`), if any.
    pub numerics: Vec<Option<f32>>,
    /// Inputs that are scaled by public bounds alone, 0 where missing.
    pub plain: Vec<f32>,
    /// The elements of all arrays, not yet clamped, and NaN where missing.
    pub elements: Vec<f32>,
    /// For each categorical feature, the index of its value in the job's list of values, or `None` if the value is
    /// unlisted or missing.
    pub categories: Vec<Option<u32>>,
    /// The indices of the category features whose value is unlisted.
    pub unlisted: Vec<u32>,
    /// The feature index of each clamped cell. The label has the index after the last feature.
    pub clamped: Vec<u32>,
    /// The feature index of each empty numeric cell.
    pub missing: Vec<u32>,
    /// The changes to the row other than unlisted and clamped cells.
    pub changes: Vec<RowOutcome>,
    /// The row's group index for each sensitive attribute.
    pub groups: Vec<u8>,
}

/// The numeric cells of a row that are not finite numbers and are treated as missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BadNumbers<'a> {
    /// The number of such cells.
    pub count: u64,
    /// The column name of the first such cell, and whether that cell is computed from an invalid date.
    pub first: Option<(&'a str, bool)>,
}
