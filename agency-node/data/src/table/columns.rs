//! Resolves a specification's columns to positions within a row, and converts their cells.
//!
//! This module is independent of the file format. The caller decides how to handle an invalid row.

use std::borrow::Cow;
use std::cmp::Ordering;

use tributary_job::account::Change;
use tributary_job::spec::{
    DataSpec, FeatureSpec, RowCause, RowOutcome, Scale, Words, count_elements, scale_to_norm,
};

use crate::error::DataError;
use crate::holdout::{ContentHash, IdentityHash};
use crate::source::names::{push_column, push_unique_column};
use crate::source::{ArrayProblem, Number, Row, Table};
use crate::table::bad_rows::RowProblem;
use crate::table::cells::{BadNumbers, TypedRow};
use crate::table::classes::Classes;
use crate::table::groups::GroupColumns;
use crate::table::numeric_label::{NumericLabel, ScaledLabel};
use crate::table::omissions::KeyColumns;
use crate::table::targets::TargetColumns;
use tributary_value::matching::{ValueIndex, is_missing};

/// A specification's columns in one table.
pub(crate) struct Columns<'a> {
    spec: &'a DataSpec,
    /// The label's position, or `None` if the job has no label column.
    label: Option<usize>,
    classes: Classes,
    targets: TargetColumns,
    /// The position, the feature index and the settings of each column of words.
    words: Vec<(usize, u32, Words)>,
    /// The position of `data.text.column`, if the job has one beside its features.
    text: Option<usize>,
    /// Set if the label is a number or count.
    numeric_label: Option<NumericLabel>,
    person: Option<usize>,
    key: Option<usize>,
    /// The position of the follow-up time, if the label has one.
    duration: Option<usize>,
    /// The position of the exposure, if the label has one.
    exposure: Option<usize>,
    /// The columns of the numeric features that are standardised.
    numerics: Vec<NumericColumn>,
    unstandardised: Vec<PlainColumn>,
    arrays: Vec<ArrayColumn<'a>>,
    /// The position and the listed values of each categorical column.
    categories: Vec<(usize, ValueIndex)>,
    groups: GroupColumns<'a>,
}

/// Returns a cell as a text, which is empty if the cell is missing.
fn read_text<'a>(row: &'a Row, at: usize, scratch: &'a mut Vec<u8>) -> Cow<'a, str> {
    let text = row.list(at).unwrap_or_else(|| row.cell(at).text(scratch));
    String::from_utf8_lossy(if is_missing(text) { &[] } else { text })
}

/// Maximum valid follow-up time, equal to the largest allowed end point of a survival model's intervals.
const MAX_DURATION: f64 = 1e30;

/// A column of numbers.
struct NumericColumn {
    name: String,
    /// The column's position in a row.
    at: usize,
    /// The index of the column's feature in the specification's `features`.
    feature: u32,
    scale: Scale,
}

/// A column whose inputs need no standardisation.
enum PlainColumn {
    Number(NumericColumn),
    Vector(VectorColumn),
}

/// A column of vectors.
struct VectorColumn {
    /// The column's position in a row.
    at: usize,
    /// The index of the column's feature in the specification's `features`.
    feature: u32,
    length: usize,
    norm: f64,
}

impl VectorColumn {
    /// Appends a row's scaled vector to `out`.
    fn read(&self, row: &Row, out: &mut Vec<f32>) -> Result<(), RowProblem> {
        let (start, feature) = (out.len(), self.feature);
        let problem = match row.read_vector(self.at, out) {
            Ok(length) if length == self.length => {
                scale_to_norm(out.get_mut(start..).unwrap_or_default(), self.norm);
                return Ok(());
            }
            Ok(_) => ArrayProblem::Invalid,
            Err(problem) => problem,
        };
        Err(RowProblem::Array { feature, problem })
    }
}

/// A column of arrays.
struct ArrayColumn<'a> {
    name: &'a str,
    /// The column's position in a row.
    at: usize,
    /// The index of the column's feature in the specification's `features`.
    feature: u32,
    shape: &'a [u32],
    bounds: (f32, f32),
    /// The names that stand for the numbers from 0, if the cells are classes.
    classes: Option<ValueIndex>,
    is_pixels: bool,
    /// Whether a missing cell is an array of missing elements. Otherwise its row is unusable.
    is_optional: bool,
}

impl<'a> ArrayColumn<'a> {
    /// Appends a row's elements to `out`, and notes the changes. An infinite element counts as missing.
    fn read(
        &self,
        row: &Row,
        out: &mut TypedRow,
        bad: &mut BadNumbers<'a>,
    ) -> Result<(), RowProblem> {
        let (start, feature, (min, max)) = (out.elements.len(), self.feature, self.bounds);
        if let Some(classes) = &self.classes {
            let mut scratch = Vec::new();
            let text = row.cell(self.at).text(&mut scratch);
            out.elements.push(match classes.find(text) {
                Some(index) => index as f32,
                None if text.is_empty() || is_missing(text) => f32::NAN,
                None => return Err(RowProblem::Array { feature, problem: ArrayProblem::Invalid }),
            });
            return Ok(());
        }
        match row.read_shaped(self.at, self.shape, &mut out.elements) {
            Err(ArrayProblem::Missing) if self.is_optional => {
                out.elements.resize(start + count_elements(self.shape), f32::NAN);
            }
            read => read.map_err(|problem| RowProblem::Array { feature, problem })?,
        }
        let elements = &out.elements[start..];
        if elements.iter().all(|element| (min <= *element) & (*element <= max)) {
            return Ok(());
        }
        if self.is_pixels && elements.iter().any(|element| element.is_nan()) {
            out.missing.push(feature);
        }
        let (mut is_clamped, mut is_unparsable) = (false, false);
        for element in &mut out.elements[start..] {
            is_unparsable |= element.is_infinite();
            *element = if element.is_finite() { *element } else { f32::NAN };
            is_clamped |= (*element < min) | (*element > max);
        }
        out.clamped.extend(is_clamped.then_some(feature));
        if is_unparsable {
            out.changes.push(RowOutcome::changed(Change::Unparsable, RowCause::Feature(feature)));
            bad.count += 1;
            bad.first.get_or_insert((self.name, false));
        }
        Ok(())
    }
}

impl<'a> Columns<'a> {
    /// Selects all columns of the specification from a table.
    ///
    /// # Errors
    /// [`DataError::Bounds`], or as [`Table::select`].
    pub(crate) fn resolve(table: &mut dyn Table, spec: &'a DataSpec) -> Result<Self, DataError> {
        let mut selected = Vec::new();
        let label = spec.has_single_label().then(|| push_column(&mut selected, &spec.label.column));
        let person = spec.person_column.as_ref().map(|column| push_column(&mut selected, column));
        let (mut numerics, mut unstandardised, mut categories) =
            (Vec::new(), Vec::new(), Vec::new());
        let (mut arrays, mut words) = (Vec::new(), Vec::new());
        for (feature_index, feature) in (0..).zip(&spec.features) {
            if let FeatureSpec::Array { column: name, shape, min, max } = feature {
                let (at, bounds) = (push_column(&mut selected, name), (*min as f32, *max as f32));
                if bounds.0.partial_cmp(&bounds.1).is_none_or(Ordering::is_ge) {
                    return Err(DataError::Bounds { column: name.clone() });
                }
                let classes = spec
                    .class_names
                    .get(name)
                    .map(|names| ValueIndex::new((0..).zip(names.iter().map(String::as_str))));
                arrays.push(ArrayColumn {
                    name,
                    at,
                    feature: feature_index,
                    shape,
                    bounds,
                    classes,
                    is_pixels: spec.arrays_as_pixels,
                    is_optional: spec.optional_targets.contains(name),
                });
                continue;
            }
            for column in feature.columns() {
                let (at, name) = (push_column(&mut selected, &column), column.into_owned());
                if let FeatureSpec::Category { values, .. } = feature {
                    let values = (0..).zip(values.iter().map(String::as_str));
                    categories.push((at, ValueIndex::new(values)));
                    continue;
                }
                if let Some(settings) = feature.words() {
                    words.push((at, feature_index, settings));
                    continue;
                }
                if let FeatureSpec::Vector { length, norm, .. } = *feature {
                    let vector =
                        VectorColumn { at, feature: feature_index, length: length as usize, norm };
                    unstandardised.push(PlainColumn::Vector(vector));
                    continue;
                }
                let Some(scale) = Scale::from_feature(feature) else {
                    return Err(DataError::Bounds { column: name });
                };
                let column = NumericColumn { name, at, feature: feature_index, scale };
                if feature.is_standardised() {
                    numerics.push(column);
                } else {
                    unstandardised.push(PlainColumn::Number(column));
                }
            }
        }
        let duration =
            spec.label.duration.as_ref().map(|column| push_column(&mut selected, column));
        let exposure =
            spec.label.exposure.as_ref().map(|column| push_column(&mut selected, column));
        let (classes, numeric_label) =
            (Classes::new(spec), NumericLabel::from_spec(&spec.label, exposure));
        let groups = GroupColumns::new(&spec.groups, &mut selected);
        let key = spec.record_key().map(|column| push_column(&mut selected, column));
        let targets = TargetColumns::new(spec, &mut selected);
        let text = spec.text.as_ref().map(|text| push_unique_column(&mut selected, &text.column));
        table.select(&selected)?;
        Ok(Self {
            spec,
            label,
            classes,
            targets,
            words,
            text,
            numeric_label,
            person,
            key,
            duration,
            exposure,
            numerics,
            unstandardised,
            arrays,
            categories,
            groups,
        })
    }

    /// Reads a row. A numeric cell that is not a finite number is treated as a missing value.
    ///
    /// # Errors
    /// The reason why the row is unusable.
    pub(crate) fn fill(&self, row: &Row, out: &mut TypedRow) -> Result<BadNumbers<'_>, RowProblem> {
        if let Some(problem) = RowProblem::from_row(row) {
            return Err(problem);
        }
        let mut scratch = Vec::new();
        let numeric_label = self
            .numeric_label
            .zip(self.label)
            .map(|(numeric_label, at)| numeric_label.read(row, at));
        let numeric_label = numeric_label.transpose()?;
        out.label = match self.label.filter(|_| numeric_label.is_none()) {
            None => 0,
            Some(at) => {
                let class = self.classes.find(row.cell(at).text(&mut scratch));
                class.ok_or(RowProblem::UnknownLabel)?
            }
        };
        out.duration = 0.0;
        if let Some(at) = self.duration {
            match row.number(at) {
                Number::Finite(value) if (0.0..=MAX_DURATION).contains(&value) => {
                    // Adding 0 turns -0 into 0, because the sign later encodes censoring: see `Dataset::label`.
                    out.duration = value as f32 + 0.0;
                }
                _ => {
                    return Err(RowProblem::NoDuration {
                        is_invalid_date: row.is_invalid_date(at),
                    });
                }
            }
        }
        if let Some(at) = self.key {
            out.cell_hash = IdentityHash::from_spec(self.spec)
                .digest_at(row, at)
                .ok_or(RowProblem::MissingKey)?;
        }
        out.person.clear();
        if let Some(at) = self.person {
            // Reject a missing or possibly rounded identifier, because several people could share it and would then be
            // treated as one privacy unit.
            if !row.is_valid_identifier(at) {
                return Err(RowProblem::MissingPersonId);
            }
            out.person.extend_from_slice(row.cell(at).text(&mut scratch));
        }
        let (clamped, mut bad_numbers) = (&mut out.clamped, BadNumbers::default());
        let (changes, missing) = (&mut out.changes, &mut out.missing);
        clamped.clear();
        missing.clear();
        changes.clear();
        let mut number =
            |numeric_column: &NumericColumn, column| match row.number(numeric_column.at) {
                Number::Missing => {
                    missing.push(numeric_column.feature);
                    None
                }
                Number::Finite(value) => {
                    if !numeric_column.scale.contains(value) {
                        clamped.push(numeric_column.feature);
                    }
                    Some(numeric_column.scale.apply(value))
                }
                Number::Invalid => {
                    let cause = RowCause::Feature(numeric_column.feature);
                    changes.push(RowOutcome::changed(Change::Unparsable, cause));
                    bad_numbers.count += 1;
                    bad_numbers.first = bad_numbers
                        .first
                        .or_else(|| Some((column, row.is_invalid_date(numeric_column.at))));
                    None
                }
            };
        out.numerics.clear();
        out.numerics
            .extend(self.numerics.iter().map(|numeric| number(numeric, numeric.name.as_str())));
        if let Some(ScaledLabel { scaled_label, exposure, .. }) = numeric_label {
            out.numerics.extend([Some(scaled_label), exposure].into_iter().filter(Option::is_some));
        }
        out.plain.clear();
        for column in &self.unstandardised {
            match column {
                PlainColumn::Number(numeric) => {
                    out.plain.push(
                        number(numeric, numeric.name.as_str()).unwrap_or(self.spec.missing_input()),
                    );
                }
                PlainColumn::Vector(vector) => vector.read(row, &mut out.plain)?,
            }
        }
        out.elements.clear();
        for array in &self.arrays {
            array.read(row, out, &mut bad_numbers)?;
        }
        out.categories.clear();
        out.unlisted.clear();
        for (category_feature_index, (at, listed)) in (0..).zip(&self.categories) {
            // An empty cell is missing even where a specification lists the empty string as a category value.
            let text = row.cell(*at).text(&mut scratch);
            let index = if text.is_empty() { None } else { listed.find(text) };
            if index.is_none()
                && !text.is_empty()
                && (!is_missing(text) || row.cell(*at).is_invalid())
            {
                out.unlisted.push(category_feature_index);
            }
            out.categories.push(index);
        }
        out.words.clear();
        out.lacks_text = self.words.iter().any(|(.., words)| !words.terms.are_codes());
        for (at, feature, words) in &self.words {
            // An array of numbers may hold codes, but is no text.
            let is_unread =
                !words.terms.are_codes() && row.list(*at).is_none() && row.has_list(*at);
            let cell = if is_unread { &[] } else { row.codes_text(*at, &mut scratch) };
            let (hashed, is_missing) = words.encode_cell(cell);
            let changes =
                [(hashed.is_cut, Change::Cut), (hashed.is_unreadable, Change::Unparsable)];
            for (_, change) in changes.into_iter().filter(|(applies, _)| *applies) {
                out.changes.push(RowOutcome::changed(change, RowCause::Feature(*feature)));
            }
            out.missing.extend(is_missing.then_some(*feature));
            out.lacks_text &= hashed.buckets.is_empty();
            out.words.push(hashed);
        }
        self.fill_text(row, out);
        self.targets.fill(row, out);
        out.unclamped_label = numeric_label.and_then(|label| label.unclamped);
        if out.unclamped_label.is_some() {
            // The label's index follows those of the features.
            out.clamped.push(self.spec.features.len() as u32);
        }
        self.groups.fill(row, &mut out.groups);
        Ok(bad_numbers)
    }

    /// Joins the text that an encoder reads: its own column and then the other columns of words, one line for each that
    /// is not empty.
    fn fill_text(&self, row: &Row, out: &mut TypedRow) {
        let Some(first) = self.text else { return };
        if self.spec.secret_split && self.spec.key_column.is_none() {
            out.cell_hash = ContentHash::digest_row(row);
        }
        let others = self.words.iter().map(|(at, ..)| *at).filter(|at| *at != first);
        let read = |at| read_text(row, at, &mut Vec::new()).into_owned();
        let mut texts = Vec::from_iter(std::iter::once(first).chain(others).map(read));
        texts.retain(|text| !text.is_empty());
        out.text = texts.join("\n");
    }

    /// Returns the error that strict mode reports for a row, if any.
    pub(crate) fn error(
        &self,
        row: &Row,
        fill_result: &Result<BadNumbers<'_>, RowProblem>,
    ) -> Option<DataError> {
        let line = row.line();
        match fill_result {
            // An encoder may fail on a few records, and a table cannot be filtered by the length of its vectors.
            Err(RowProblem::Array { feature, problem }) => {
                let array = self.arrays.iter().find(|array| array.feature == *feature);
                let array = array.filter(|_| *problem == ArrayProblem::Invalid)?;
                let (column, shape) = (array.name.to_owned(), array.shape.to_vec());
                if array.classes.is_some() {
                    let problem =
                        "none of the classes in data.class_names: correct it, or list it there"
                            .to_owned();
                    return Some(DataError::Label { line, column, problem });
                }
                let found = row.read_array(array.at, &mut Vec::new()).ok();
                Some(DataError::Array { line, column, shape, found })
            }
            Err(RowProblem::MissingKey) => None,
            Err(problem) => Some(problem.error(line, self.spec)),
            Ok(bad_numbers) => bad_numbers.first.map(|(column, is_invalid_date)| {
                if is_invalid_date {
                    DataError::Date { line, column: column.to_owned() }
                } else {
                    DataError::Number { line, column: column.to_owned() }
                }
            }),
        }
    }

    /// Returns the positions of the columns that can cause a row to be left out.
    pub(crate) fn key_columns(&self) -> KeyColumns {
        KeyColumns {
            person: self.person,
            label: self.label,
            label_time: self.duration.or(self.exposure),
        }
    }

    /// Returns the columns of the sensitive attributes.
    pub(crate) fn groups(&self) -> &GroupColumns<'a> {
        &self.groups
    }
}
