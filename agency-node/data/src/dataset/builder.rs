//! Incremental construction of a [`Dataset`]. Each row is appended to the columns and then discarded.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use tributary_job::LabelRange;
use tributary_job::account::{Change, Omission};
use tributary_job::plan::{MAX_RECORDS_PER_NODE, MAX_WINDOWS_PER_NODE};
use tributary_job::spec::{
    DataSpec, FeatureSpec, ImageShape, RowCause, RowOutcome, Scaling, Words,
};

use super::arrays::Arrays;
use super::codes::Codes;
use super::inputs::Inputs;
use super::real_targets::UnclampedLabels;
use super::row_log::{Origin, RowLog};
use super::stored::{MemoryRows, StoreFactory, StoredRows};
use super::tasks::TaskLabels;
use super::words::pack_words;
use super::{CategoryCoverage, Dataset, Feature, TableId};
use crate::chunked::ChunkedRows;
use crate::holdout::{IdentityHash, SplitSecret};
use crate::identifier::IdentifierRule;
use crate::persons::{Grouping, Groups, WindowGrouping};
use crate::table::cells::TypedRow;
use crate::table::classes::UNLISTED_INDICES;
use crate::table::omissions::Omissions;

/// Builds a dataset row by row.
pub(super) struct Builder {
    dataset: Dataset,
    /// Groups the records by person, if there is a person column.
    grouping: Option<Grouping>,
    identity_hash: IdentityHash,
    /// Groups the token windows by source text, for a language model without a person column.
    texts: Option<WindowGrouping>,
    /// The index of each distinct origin in the row log.
    origin_indices: BTreeMap<Origin, u32>,
    /// The index among all features of each category feature.
    category_features: Vec<u32>,
    feature_count: u32,
    /// The outcomes of the features whose missing cells become the lower bound.
    filled: Vec<RowOutcome>,
    /// Whether a round samples the records of a large person or document.
    samples_large_units: bool,
    /// The number of windows that a round samples from a large document.
    windows_per_text: usize,
}

/// A finished dataset.
pub(super) struct Built {
    pub dataset: Dataset,
    /// Whether each row that [`Builder::push`] accepted is a record; `None` if all are.
    pub is_retained: Option<Vec<bool>>,
    /// Number of records that exceed the limit per person.
    pub over_person_limit: u64,
}

impl Builder {
    /// Creates an empty builder for a table whose persons are compared by `rule`.
    pub(super) fn new(spec: &DataSpec, rule: IdentifierRule) -> Self {
        let feature = |f: &FeatureSpec| match f {
            FeatureSpec::Numeric { scaling: Scaling::Standard, .. } => Feature::Numeric,
            FeatureSpec::Numeric { scaling: Scaling::Unit, .. } => Feature::Plain(1),
            FeatureSpec::Block { .. } | FeatureSpec::Vector { .. } => Feature::Plain(f.width()),
            FeatureSpec::Category { values, .. } => Feature::Category(values.len()),
            FeatureSpec::Array { .. } => Feature::Array,
            &FeatureSpec::Words { buckets, max_words, norm, terms, .. } => {
                Feature::Words(Words { buckets, max_words, norm, terms })
            }
        };
        let arrays = spec.features.iter().filter_map(|f| match *f {
            FeatureSpec::Array { min, max, .. } => {
                let pictures = ImageShape::of_feature(f).filter(|_| spec.arrays_as_pixels);
                let channels = pictures.map(|shape| shape.channels as usize);
                Some(Arrays::new(f.width(), (min as f32, max as f32), channels))
            }
            _ => None,
        });
        let mut features = Vec::new();
        for feature in spec.features.iter().map(feature) {
            match (features.last_mut(), feature) {
                // Adjacent inputs that need no standardisation are merged so that they can be copied as one slice.
                (Some(Feature::Plain(width)), Feature::Plain(added_width)) => *width += added_width,
                _ => features.push(feature),
            }
        }
        if spec.text.is_some() {
            features.push(Feature::Plain(spec.token_width()));
        }
        let count = |measure: fn(&Feature) -> usize| features.iter().map(measure).sum();
        let widest =
            |measure: fn(&Feature) -> usize| features.iter().map(measure).max().unwrap_or(0);
        let max_categories = widest(|f| if let Feature::Category(width) = f { *width } else { 0 });
        let plain_width = count(|f| if let Feature::Plain(width) = f { *width } else { 0 });
        let category_count = count(|f| usize::from(matches!(f, Feature::Category(_))));
        let times_to_event = spec.label.duration.is_some();
        let has_key = spec.key_column.is_some();
        let hashes_cells =
            has_key || spec.person_column.is_some() || (spec.secret_split && spec.text.is_some());
        let unlisted_indices = if spec.score_unlisted { UNLISTED_INDICES as usize } else { 0 };
        let mut plain = Inputs::new(plain_width);
        if spec.text.is_some() {
            plain.stored = Some(StoredRows::new(plain_width, Box::new(MemoryRows::default())));
        }
        let words_width = spec.words().map(|(_, words)| words.stored_len()).sum();
        let dataset = Dataset {
            id: TableId::next(),
            input_width: spec.input_width(),
            numeric_count: spec.numeric_count(),
            category_count,
            features,
            labels: Codes::new(spec.output_width().max(2) + unlisted_indices),
            task_labels: TaskLabels::new(spec, unlisted_indices),
            unclamped_labels: UnclampedLabels::default(),
            durations: ChunkedRows::new(usize::from(times_to_event)),
            numerics: ChunkedRows::new(spec.numeric_count()),
            categories: Codes::new(max_categories),
            plain,
            words: spec
                .has_words()
                .then(|| StoredRows::new(words_width, Box::new(MemoryRows::default()))),
            frozen: None,
            window_hashes: OnceLock::new(),
            source_rows: None,
            arrays: arrays.collect(),
            // A language model's token windows belong to no fairness group.
            groups: ChunkedRows::new(if spec.is_language_model() { 0 } else { spec.groups.len() }),
            persons: None,
            texts: None,
            category_coverage: vec![CategoryCoverage::default(); category_count],
            clamped: vec![0; spec.features.len() + usize::from(spec.label.is_number())],
            missing: vec![0; spec.features.len()],
            cell_hashes: ChunkedRows::new(usize::from(hashes_cells)),
            split_secret: spec.secret_split.then(SplitSecret::for_simulation),
            has_key,
            split_keys: OnceLock::new(),
            log: RowLog {
                read: 0,
                labelled_blanks: 0,
                origins: Vec::new(),
                origin_of: ChunkedRows::new(1),
                left_out_by_person: BTreeMap::new(),
                left_out: BTreeMap::new(),
                has_joined_texts: spec.has_documents() && spec.person_column.is_some(),
                unit_cause: spec.unit_cause(),
            },
            missing_input: spec.missing_input(),
            has_labels: spec.has_label(),
            is_language_model: spec.is_language_model(),
            has_durations: times_to_event,
            label_range: LabelRange::from_data(spec),
            max_records: if spec.text.is_some() {
                MAX_WINDOWS_PER_NODE
            } else {
                MAX_RECORDS_PER_NODE
            },
        };
        let grouping = Grouping::from_spec(spec, rule);
        let texts = (spec.is_language_model() && grouping.is_none()).then(WindowGrouping::default);
        let indexed = (0..).zip(&spec.features);
        let categories = indexed.filter(|(_, f)| matches!(f, FeatureSpec::Category { .. }));
        Self {
            dataset,
            grouping,
            identity_hash: IdentityHash::from_spec(spec),
            texts,
            origin_indices: BTreeMap::new(),
            category_features: categories.map(|(index, _)| index).collect(),
            filled: spec.filled_outcomes().collect(),
            feature_count: spec.features.len() as u32,
            samples_large_units: spec.row_account || spec.max_windows_per_text.is_some(),
            windows_per_text: spec.windows_per_text() as usize,
        }
    }

    /// Keeps the tokens, words, pixels and arrays of all rows in new stores.
    pub(super) fn use_stores(&mut self, create: StoreFactory<'_>) -> std::io::Result<()> {
        let Dataset { plain, arrays, words, .. } = &mut self.dataset;
        if let Some(words) = words {
            *words = StoredRows::new(words.width(), create()?);
        }
        if plain.width() > 0 {
            plain.stored = Some(StoredRows::new(plain.width(), create()?));
        }
        for column in arrays {
            column.stored = Some(StoredRows::new(column.width(), create()?));
        }
        Ok(())
    }

    /// Adds a row unless the limit per person excludes it. Returns whether the row was added. A later row of the same
    /// person may replace it.
    pub(super) fn push(&mut self, cells: &TypedRow) -> bool {
        if let Some(grouping) = &mut self.grouping {
            if !grouping.admit(&cells.person) {
                return false;
            }
            for spelling in &cells.other_spellings {
                grouping.register(spelling);
            }
            self.dataset.cell_hashes.push([self.identity_hash.digest(&cells.person)]);
        } else {
            self.dataset.cell_hashes.push([cells.cell_hash]);
        }
        let origin = self.index_of_origin(cells);
        let data = &mut self.dataset;
        data.log.origin_of.push([origin]);
        if let Some(texts) = &mut self.texts {
            texts.push(cells.continues);
        }
        let row = data.len() as u32;
        data.unclamped_labels.values.extend(cells.unclamped_label.map(|label| (row, label)));
        data.labels.push(Some(cells.label));
        data.task_labels.iter_mut().for_each(|labels| labels.push(&cells.task_labels));
        data.words.iter_mut().for_each(|words| words.push(&pack_words(&cells.words)));
        data.durations.push([cells.duration]);
        data.numerics.push(cells.numerics.iter().map(|cell| cell.unwrap_or(f32::NAN)));
        cells.categories.iter().for_each(|code| data.categories.push(*code));
        let coverage_and_codes = data.category_coverage.iter_mut().zip(&cells.categories);
        coverage_and_codes
            .for_each(|(coverage, code)| coverage.listed += u64::from(code.is_some()));
        for column_index in &cells.unlisted {
            if let Some(coverage) = data.category_coverage.get_mut(*column_index as usize) {
                coverage.unlisted += 1;
            }
        }
        for column_index in &cells.clamped {
            if let Some(count) = data.clamped.get_mut(*column_index as usize) {
                *count += 1;
            }
        }
        for feature in &cells.missing {
            if let Some(count) = data.missing.get_mut(*feature as usize) {
                *count += 1;
            }
        }
        data.plain.push(&cells.plain);
        let mut start = 0;
        for arrays in &mut data.arrays {
            arrays.push(&cells.elements[start..][..arrays.width()]);
            start += arrays.width();
        }
        data.groups.push(cells.groups.iter().copied());
        true
    }

    /// Returns the index of a record's origin in the row log, and adds the origin if it is new.
    fn index_of_origin(&mut self, cells: &TypedRow) -> u32 {
        let cause = |feature: u32| {
            if feature < self.feature_count { RowCause::Feature(feature) } else { RowCause::Label }
        };
        let clamped =
            cells.clamped.iter().map(|at| RowOutcome::changed(Change::Clamped, cause(*at)));
        let unlisted =
            cells.unlisted.iter().filter_map(|at| self.category_features.get(*at as usize));
        let unlisted = unlisted.map(|at| RowOutcome::changed(Change::Unlisted, cause(*at)));
        let mut changes: Vec<_> =
            clamped.chain(unlisted).chain(cells.changes.iter().copied()).collect();
        let has_gap =
            |outcome: &&RowOutcome| cells.missing.iter().any(|at| cause(*at) == outcome.cause);
        changes.extend(self.filled.iter().filter(has_gap));
        changes.sort_unstable();
        changes.dedup();
        let rows = cells.joined_rows.unwrap_or(u32::from(!cells.continues));
        let origins = &mut self.dataset.log.origins;
        let origin = Origin { rows, changes, lacks_text: cells.lacks_text };
        *self.origin_indices.entry(origin).or_insert_with_key(|origin| {
            origins.push(origin.clone());
            origins.len() as u32 - 1
        })
    }

    /// Completes the dataset after the last row. `omissions` are the reader's counts.
    pub(super) fn finish(self, omissions: Omissions) -> Built {
        let Self { mut dataset, grouping, texts, samples_large_units, windows_per_text, .. } = self;
        dataset.log.add_omissions(omissions, grouping.as_ref());
        let (mut is_retained, mut over_person_limit) = (None, 0);
        if let Some(Groups { mut persons, is_retained: retained, excess }) =
            grouping.map(Grouping::finish)
        {
            if let Some(retained) = &retained {
                dataset.retain(retained);
            }
            (is_retained, over_person_limit) =
                (retained, excess.iter().copied().map(u64::from).sum());
            dataset.log.add_excess(&excess);
            if samples_large_units {
                persons.choose_samples(windows_per_text, |row| {
                    dataset.cell_hashes.row(row as usize)[0]
                });
            }
            dataset.persons = Some(persons);
        }
        dataset.texts = texts.map(WindowGrouping::finish);
        if let Some(texts) = dataset.texts.as_mut().filter(|_| samples_large_units) {
            texts.choose_samples(windows_per_text, |_| 0);
        }
        dataset.cell_hashes.shrink();
        dataset.labels.shrink();
        dataset.durations.shrink();
        dataset.numerics.shrink();
        dataset.categories.shrink();
        dataset.plain.finish();
        dataset.words.iter_mut().for_each(StoredRows::finish);
        dataset
            .arrays
            .iter_mut()
            .filter_map(|arrays| arrays.stored.as_mut())
            .for_each(StoredRows::finish);
        dataset.groups.shrink();
        dataset.log.origin_of.shrink();
        Built { dataset, is_retained, over_person_limit }
    }
}

impl Dataset {
    /// Removes the records that later rows of their persons have replaced.
    fn retain(&mut self, is_retained: &[bool]) {
        let (by_record, categories) = (|| is_retained.iter().copied(), self.category_count);
        self.cell_hashes.retain(by_record());
        self.labels.retain(by_record());
        self.unclamped_labels.retain(is_retained);
        self.durations.retain(by_record());
        self.numerics.retain(by_record());
        self.categories
            .retain(by_record().flat_map(|is_kept| std::iter::repeat_n(is_kept, categories)));
        self.plain.retain(is_retained);
        self.words.iter_mut().for_each(|words| words.retain(is_retained));
        self.task_labels.iter_mut().for_each(|labels| labels.retain(is_retained));
        self.arrays.iter_mut().for_each(|arrays| arrays.retain(is_retained));
        self.groups.retain(by_record());
        self.log.origin_of.retain(by_record());
    }
}

impl RowLog {
    /// Stores the rows that the reader has left out, by the index of their person.
    fn add_omissions(&mut self, omissions: Omissions, grouping: Option<&Grouping>) {
        self.read = omissions.read;
        self.labelled_blanks = omissions.labelled_blanks;
        let mut persons_without_records = BTreeMap::new();
        for ((person, outcome), rows) in omissions.counts {
            let counts = match person.zip(grouping) {
                None => &mut self.left_out,
                Some((person, grouping)) => {
                    let next = (grouping.len() + persons_without_records.len()) as u32;
                    let new_index = || *persons_without_records.entry(person).or_insert(next);
                    let index = grouping.index_of(&person).unwrap_or_else(new_index);
                    self.left_out_by_person.entry(index).or_default()
                }
            };
            *counts.entry(outcome).or_default() += rows;
        }
    }

    /// Stores each person's rows beyond the limit. For joined texts the limit counts windows, and the reader marks the
    /// texts as cut.
    fn add_excess(&mut self, excess: &[u32]) {
        let outcome = RowOutcome::left_out(Omission::PersonLimit, RowCause::Person);
        for (person, rows) in
            (0..).zip(excess).filter(|(_, rows)| **rows > 0 && !self.has_joined_texts)
        {
            self.left_out_by_person.entry(person).or_default().insert(outcome, u64::from(*rows));
        }
    }
}
