//! Incremental construction of a [`Dataset`]. Each row is appended to the columns and then discarded.

use std::sync::OnceLock;

use tributary_job::LabelRange;
use tributary_job::plan::{MAX_RECORDS_PER_NODE, MAX_WINDOWS_PER_NODE};
use tributary_job::spec::{DataSpec, FeatureSpec, Scaling};

use super::chunked::ChunkedRows;
use super::codes::Codes;
use super::inputs::Inputs;
use super::{CategoryCoverage, Dataset, Feature, TableId};
use crate::holdout::ContentHash;
use crate::persons::{Grouping, WindowGrouping};
use crate::table::cells::TypedRow;

/// Builds a dataset row by row.
pub(super) struct Builder {
    dataset: Dataset,
    /// Groups the records by person, if there is a person column.
    grouping: Option<Grouping>,
    /// Groups the token windows by source text, for a language model without a person column.
    texts: Option<WindowGrouping>,
    /// The holdout split key of each record, if there is a person column. It is computed here because person
    /// identifiers are not retained.
    split_keys: ChunkedRows<u32>,
}

impl Builder {
    /// Creates an empty builder.
    pub(super) fn new(spec: &DataSpec) -> Self {
        let feature = |f: &FeatureSpec| match f {
            FeatureSpec::Numeric { scaling: Scaling::Standard, .. } => Feature::Numeric,
            FeatureSpec::Numeric { scaling: Scaling::Unit, .. } => Feature::Plain(1),
            FeatureSpec::Block { count, .. } => Feature::Plain(*count as usize),
            FeatureSpec::Category { values, .. } => Feature::Category(values.len()),
        };
        let mut features = Vec::new();
        for feature in spec.features.iter().map(feature) {
            match (features.last_mut(), feature) {
                // Adjacent inputs that need no standardisation are merged so that they can be copied as one slice.
                (Some(Feature::Plain(width)), Feature::Plain(added_width)) => *width += added_width,
                _ => features.push(feature),
            }
        }
        if spec.text.is_some() {
            features.push(Feature::Plain(spec.input_width()));
        }
        let count = |measure: fn(&Feature) -> usize| features.iter().map(measure).sum();
        let widest =
            |measure: fn(&Feature) -> usize| features.iter().map(measure).max().unwrap_or(0);
        let max_categories = widest(|f| if let Feature::Category(width) = f { *width } else { 0 });
        let plain_width = count(|f| if let Feature::Plain(width) = f { *width } else { 0 });
        let category_count = count(|f| usize::from(matches!(f, Feature::Category(_))));
        let times_to_event = spec.label.duration.is_some();
        let dataset = Dataset {
            id: TableId::next(),
            input_width: spec.input_width(),
            numeric_count: spec.numeric_count(),
            category_count,
            features,
            labels: Codes::new(spec.output_width().max(2)),
            durations: ChunkedRows::new(usize::from(times_to_event)),
            numerics: ChunkedRows::new(spec.numeric_count()),
            categories: Codes::new(max_categories),
            plain: Inputs::new(plain_width),
            // A language model's token windows belong to no fairness group.
            groups: ChunkedRows::new(if spec.is_language_model() { 0 } else { spec.groups.len() }),
            persons: None,
            texts: None,
            category_coverage: vec![CategoryCoverage::default(); category_count],
            clamped: vec![0; spec.features.len() + usize::from(spec.label.is_number())],
            split_keys: OnceLock::new(),
            has_labels: spec.has_label(),
            is_language_model: spec.is_language_model(),
            has_durations: times_to_event,
            label_range: LabelRange::from_label(&spec.label),
            max_records: if spec.text.is_some() {
                MAX_WINDOWS_PER_NODE
            } else {
                MAX_RECORDS_PER_NODE
            },
        };
        let has_person_column = spec.person_column.is_some();
        let grouping = has_person_column.then(|| Grouping::new(spec.records_per_person()));
        let texts = (spec.is_language_model() && !has_person_column).then(WindowGrouping::default);
        Self { dataset, grouping, texts, split_keys: ChunkedRows::new(1) }
    }

    /// Adds a row unless its person has reached the per-person record limit. Returns whether the row was added.
    pub(super) fn push(&mut self, cells: &TypedRow) -> bool {
        if let Some(grouping) = &mut self.grouping {
            if !grouping.admit(&cells.person) {
                return false;
            }
            self.split_keys.push([ContentHash::digest(&cells.person)]);
        }
        let data = &mut self.dataset;
        if let Some(texts) = &mut self.texts {
            texts.push(data.labels.len() as u32, cells.continues);
        }
        data.labels.push(Some(cells.label));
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
        data.plain.push(&cells.plain);
        data.groups.push(cells.groups.iter().copied());
        true
    }

    /// Completes the dataset after the last row.
    pub(super) fn finish(self) -> Dataset {
        let Self { mut dataset, grouping, texts, split_keys: mut person_split_keys } = self;
        dataset.labels.shrink();
        dataset.durations.shrink();
        dataset.numerics.shrink();
        dataset.categories.shrink();
        dataset.plain.finish();
        dataset.groups.shrink();
        if grouping.is_some() {
            person_split_keys.shrink();
            dataset.split_keys = OnceLock::from(person_split_keys);
        }
        dataset.persons = grouping.map(Grouping::finish);
        dataset.texts = texts.map(WindowGrouping::finish);
        dataset
    }
}
