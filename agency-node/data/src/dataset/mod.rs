//! An agency's dataset: labels, scaled numeric features, category indices, *plain* inputs (which need no
//! standardisation), and the grouping of records by person.
//!
//! This module turns records into model inputs and into contributions to the statistics round. It must not depend on
//! trainers, noise or peers, and its data must never leave the node.

mod arrays;
mod builder;
mod codes;
mod columns;
mod extra_columns;
mod features;
mod inputs;
mod local;
mod moments;
mod numbered;
mod reading;
mod real_targets;
mod row_log;
mod size;
mod split;
mod stored;
mod tasks;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::OnceLock;

use tributary_job::spec::Words;
use tributary_job::{LabelRange, LabelScale, Normalisation};

use crate::chunked::ChunkedRows;
pub use crate::error::DataError;
use crate::holdout::{ContentHash, SplitSecret};
use crate::person_sample::splitmix;
use crate::persons::Persons;
use arrays::Arrays;
use codes::Codes;
use inputs::Inputs;
use real_targets::UnclampedLabels;
use row_log::RowLog;
use stored::{FrozenFeatures, StoredRows};
use tasks::TaskLabels;

pub use columns::{Columns, TableId};
pub use features::STANDARDISED_LIMIT;
pub use numbered::RowNumbers;
pub use row_log::TextProblem;
pub use stored::{Encode, FeatureCounts, MemoryRows, RowStore, StoreFactory};

/// The records of one dataset, in file order.
pub struct Dataset {
    id: TableId,
    features: Vec<Feature>,
    input_width: usize,
    numeric_count: usize,
    category_count: usize,
    /// Class per record.
    labels: Codes,
    /// The labels that take the place of `labels` if there are several targets.
    task_labels: Option<TaskLabels>,
    unclamped_labels: UnclampedLabels,
    /// The follow-up time of each record. Empty unless the label is a time to an event.
    durations: ChunkedRows<f32>,
    /// `numeric_count` cells per record, scaled by their columns' public bounds; NaN where missing.
    numerics: ChunkedRows<f32>,
    /// `category_count` indices per record.
    categories: Codes,
    /// The inputs that need no standardisation.
    plain: Inputs,
    /// The hashed words of each record. Each text has its number of inputs, their buckets, and their values.
    words: Option<StoredRows>,
    /// The features that take the place of the tokens in `plain`.
    frozen: Option<FrozenFeatures>,
    /// The hash of each window's tokens. It is computed on first use, and for all windows, because a read of the sampled
    /// ones alone would show the sample's size in a round's duration.
    window_hashes: OnceLock<Vec<u32>>,
    /// The columns of arrays.
    arrays: Vec<Arrays>,
    /// One group index per record and sensitive attribute.
    groups: ChunkedRows<u8>,
    persons: Option<Persons>,
    /// The token windows grouped by source text, for a language model without a person column.
    texts: Option<Persons>,
    category_coverage: Vec<CategoryCoverage>,
    /// The number of out-of-bounds cells of each feature, followed by that of the label if the label is numeric.
    clamped: Vec<u64>,
    /// Number of empty cells for each numeric feature and block.
    missing: Vec<u64>,
    /// For each record, a hash of cells that are not retained: its key, its person's identifier or, for a text under
    /// a secret split, its whole row. Other records have none.
    cell_hashes: ChunkedRows<u32>,
    /// Whether the job has `data.key_column`.
    has_key: bool,
    /// The key of a secret split; `None` if the job's split is public.
    split_secret: Option<SplitSecret>,
    /// The holdout split key of each record. The keys are computed on first use, because many jobs have no holdout set.
    split_keys: OnceLock<Vec<u32>>,
    log: RowLog,
    /// The input that a missing cell of `numerics` becomes.
    missing_input: f32,
    has_labels: bool,
    is_language_model: bool,
    has_durations: bool,
    /// The range of a numeric or count label. The label's value is stored at the end of the record's row in `numerics`.
    label_range: Option<LabelRange>,
    max_records: u64,
    /// In a simulation, the row of each record in the table from which it was partitioned, if that is known.
    pub source_rows: Option<Vec<u32>>,
}

/// Counts of how a category column matches the job's list of values. Missing cells are not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CategoryCoverage {
    /// Number of cells whose value is listed.
    pub listed: u64,
    /// Number of cells with an unlisted value, which is encoded as all zeros.
    pub unlisted: u64,
}

/// The encoding of one column of the specification.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Feature {
    /// A standardised numeric feature, which produces one input.
    Numeric,
    /// This many plain inputs, copied unchanged.
    Plain(usize),
    /// A categorical feature, one-hot encoded with this many inputs.
    Category(usize),
    /// The next text.
    Words(Words),
    /// The next column of arrays.
    Array,
}

impl Dataset {
    /// Number of records.
    pub fn len(&self) -> usize {
        self.labels.len()
    }

    /// Returns the limit on the number of privacy units in a sum over this dataset. Records beyond the limit were not
    /// read, except the windows of documents in a job that [keeps all](tributary_job::spec::DataSpec::keeps_all_windows).
    pub fn max_records(&self) -> u64 {
        self.max_records
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of model inputs.
    pub fn input_width(&self) -> usize {
        self.input_width
    }

    /// Returns the number of standardised numeric features, written `F` in formulas.
    pub fn numeric_count(&self) -> usize {
        self.numeric_count
    }

    /// Returns whether records have labels. Without labels, a text model predicts the next or a masked token, and a
    /// tabular model predicts some of its features.
    pub fn has_labels(&self) -> bool {
        self.has_labels
    }

    /// Returns whether each record is a token window for a language model.
    pub fn is_language_model(&self) -> bool {
        self.is_language_model
    }

    /// Whether a record's label is a time to an event.
    pub fn has_durations(&self) -> bool {
        self.has_durations
    }

    /// Returns the counts of listed and unlisted values for each category column, in specification order.
    pub fn category_coverage(&self) -> &[CategoryCoverage] {
        &self.category_coverage
    }

    /// Returns the number of clamped cells for each feature in specification order. If the label is numeric, the number
    /// of clamped labels comes last.
    pub fn clamped(&self) -> &[u64] {
        &self.clamped
    }

    /// Returns the number of empty cells that were replaced by a number, for each feature in specification order.
    pub fn missing(&self) -> &[u64] {
        &self.missing
    }

    /// Returns the grouping of records by person, or `None` if the job's data specification has no person column.
    pub fn persons(&self) -> Option<&Persons> {
        self.persons.as_ref()
    }

    /// Returns the token windows of each text. Returns `None` unless the job trains a language model without a person
    /// column.
    pub fn texts(&self) -> Option<&Persons> {
        self.texts.as_ref()
    }

    /// Returns the pseudorandom numbers with which a round draws the windows of the text that contains the record `window`.
    /// They depend only on the round's random `key` and on that window's tokens, and so on no other text.
    ///
    /// # Panics
    /// If there is no such record.
    pub fn window_draws(&self, window: u32, key: u64) -> impl FnMut() -> u64 + use<> {
        let (seed, mut draws) = (splitmix(key, self.window_hashes()[window as usize].into()), 0);
        move || {
            draws += 1;
            splitmix(seed, draws)
        }
    }

    fn window_hashes(&self) -> &[u32] {
        let hash = |window| {
            let mut tokens = Vec::new();
            self.plain.add_bytes(window, &mut tokens);
            ContentHash::digest(&tokens)
        };
        self.window_hashes.get_or_init(|| (0..self.len()).map(hash).collect())
    }

    /// Computes now what the first round would otherwise derive from all records, so that it reads only its sample.
    pub fn precompute_hashes(&self, has_holdout: bool) {
        if self.is_language_model {
            self.window_hashes();
        }
        if has_holdout && !self.is_empty() {
            // The first call computes the keys of all records.
            self.is_held_out(0, 0.0);
        }
    }

    /// Returns the labels of the given records: 1.0 for positive, 0.0 for negative, or the class index; 0.0 if there
    /// are no labels. For a time to an event, the label is the follow-up time if the event occurred, and the negated
    /// time (possibly -0.0) if the record is censored. Numbers and counts are in the table's units, clamped to their
    /// bounds until [`Dataset::use_real_targets`].
    pub fn labels(&self, rows: &[u32]) -> Vec<f32> {
        rows.iter().map(|row| self.label(*row)).collect()
    }

    /// Returns one record's label, encoded as in [`Dataset::labels`].
    pub fn label(&self, row: u32) -> f32 {
        if let Some(label) = self.unclamped_labels.get(row) {
            return label;
        }
        let row = row as usize;
        if let Some(range) = self.label_range {
            return self
                .scaled_label(row, range)
                .first()
                .map_or(f32::NAN, |cell| range.value(*cell) as f32);
        }
        let class = self.labels.get(row).unwrap_or_default();
        if !self.has_durations {
            return class as f32;
        }
        let duration = self.durations.row(row).first().copied().unwrap_or_default();
        if class == 1 { duration } else { -duration }
    }

    /// Returns the training targets of the given records, row major. They equal [`Dataset::labels`], except that
    /// numbers and counts are in the units of [`LabelScale`] and each count is followed by its exposure offset. Several targets give
    /// [`Dataset::task_labels`].
    #[must_use]
    pub fn training_targets(&self, rows: &[u32], norm: &Normalisation) -> Vec<f32> {
        let mut out =
            Vec::with_capacity(rows.len() * self.label_range.map_or(1, LabelRange::labels));
        self.append_training_targets(rows, norm, &mut out);
        out
    }

    /// Like [`Dataset::training_targets`], but appends to `out`.
    pub fn append_training_targets(&self, rows: &[u32], norm: &Normalisation, out: &mut Vec<f32>) {
        if let Some(labels) = &self.task_labels {
            return labels.append(rows, out);
        }
        let Some(range) = self.label_range else {
            return out.extend(rows.iter().map(|row| self.label(*row)));
        };
        let scale = range.scale(norm);
        rows.iter()
            .for_each(|row| scale.append_targets(self.scaled_label(*row as usize, range), out));
    }

    /// Returns the exposure of each given record, or `None` if the label has no exposure column.
    #[must_use]
    pub fn exposures(&self, rows: &[u32]) -> Option<Vec<f64>> {
        let range = self.label_range.filter(|range| range.cells() > 1)?;
        let exposure_of = |row: &u32| {
            let cell = self.scaled_label(*row as usize, range).get(1).copied();
            cell.map_or(f64::NAN, LabelRange::exposure)
        };
        Some(rows.iter().map(exposure_of).collect())
    }

    /// Returns a record's numeric or count label, scaled by the public bounds, followed by the scaled exposure if the
    /// label has one. The slice is empty for other labels.
    #[must_use]
    pub fn label_cells(&self, row: u32) -> &[f32] {
        self.label_range.map_or(&[], |range| self.scaled_label(row as usize, range))
    }

    /// The scaled cells of a record's label.
    fn scaled_label(&self, row: usize, range: LabelRange) -> &[f32] {
        let cells = self.numerics.row(row);
        cells.get(cells.len().saturating_sub(range.cells())..).unwrap_or_default()
    }

    /// Returns the training scale of a numeric or count label, or `None` for other labels.
    #[must_use]
    pub fn label_scale(&self, norm: &Normalisation) -> Option<LabelScale> {
        self.label_range.map(|range| range.scale(norm))
    }

    /// Whether labels are numbers or counts.
    #[must_use]
    pub fn has_numeric_label(&self) -> bool {
        self.label_range.is_some()
    }

    /// Returns the number of records of each class that occurs.
    pub fn class_counts(&self) -> BTreeMap<u32, u64> {
        let mut counts = BTreeMap::new();
        for class in (0..self.len()).filter_map(|row| self.labels.get(row)) {
            *counts.entry(class).or_default() += 1;
        }
        counts
    }

    /// Returns the number of records that have a number, for each standardised numeric feature.
    pub fn number_counts(&self) -> Vec<u64> {
        let mut counts = vec![0; self.numeric_count];
        for row in 0..self.len() {
            for (count, cell) in counts.iter_mut().zip(self.numerics.row(row)) {
                *count += u64::from(!cell.is_nan());
            }
        }
        counts
    }

    /// Returns the classes that occur in the dataset. For a binary label, 1 is the positive class.
    pub fn classes(&self) -> BTreeSet<u32> {
        (0..self.len()).filter_map(|row| self.labels.get(row)).collect()
    }

    /// Returns a record's group index for each sensitive attribute, in specification order. A record in none of the
    /// listed groups gets an index equal to the number of groups. The slice is empty if the job has no sensitive
    /// attribute.
    ///
    /// # Panics
    /// If there is no such record.
    pub fn groups(&self, row: u32) -> &[u8] {
        self.groups.row(row as usize)
    }
}

impl fmt::Debug for Dataset {
    /// Prints only the shape, because records must not appear in logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dataset")
            .field("features", &self.features.len())
            .field("input_width", &self.input_width)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
