//! A table adapter that adds a placeholder label to every row, because the dataset reader requires a label. The adapter
//! also records what a dataset does not keep: identifiers, exposures (the time or size to which a count is
//! proportional), unscaled numbers, and which cells are empty.

use std::collections::HashMap;

use tributary_data::source::{Cell, Defect, Number, Row, Table};
use tributary_data::{DataError, DatePartsTable};
use tributary_job::spec::{DataSpec, FeatureSpec};

/// Name of the placeholder label column. The surrounding spaces ensure that no feature has the same name.
pub(super) const LABEL: &str = " label ";

/// A label that every row gets.
pub(super) const PLACEHOLDER_LABEL: &str = "1";

/// Maximum number of distinct texts that are counted in a column of categories.
const MAX_COUNTED_TEXTS: usize = 10_000;

/// The number of cells with each text.
pub(super) type TextCounts = HashMap<Vec<u8>, u64>;

/// The data to retain for each row, besides the model's inputs.
#[derive(Debug, Clone, Copy)]
pub(super) struct RetainedColumns<'a> {
    /// The identifier columns, whose cells are copied to the output.
    pub(super) ids: &'a [String],
    /// Whether the rows are read as jobs read them: each is identified by its line too, and an invalid one is no error.
    pub(super) are_records: bool,
    /// Whether [`TableObservations::numbers`] is filled.
    pub(super) numbers: bool,
}

/// The observations recorded while a table is read.
#[derive(Debug, Default)]
pub(super) struct TableObservations {
    /// The error for the first array whose shape is not the model's.
    pub(super) wrong_shape: Option<DataError>,
    /// Number of rows in the table.
    pub(super) rows: usize,
    /// The identifiers of each row, row by row.
    pub(super) ids: Vec<Vec<u8>>,
    /// The count and range of the numbers in each of the model's columns.
    pub(super) ranges: Vec<NumberRange>,
    /// The texts in each column of categories.
    pub(super) categories: HashMap<String, TextCounts>,
    /// The model's columns as numbers, row by row. A cell that is not a number gives NaN.
    pub(super) numbers: Vec<f64>,
    /// The number of rows in which all of the model's columns are empty, and the line of the first such row.
    pub(super) empty: Option<(usize, u64)>,
    /// The rows that the model cannot read, in ascending order. The dataset omits these rows.
    pub(super) unscored: Vec<UnscoredRow>,
    /// The exposure of each row, 1 where its cell is empty. The vector is empty if the table has no exposure column.
    pub(super) exposures: Vec<f64>,
    /// Number of rows whose exposure is read from the table instead of defaulting to 1.
    pub(super) given_exposures: usize,
    /// The first line whose exposure is negative or not a number.
    pub(super) bad_exposure: Option<u64>,
    /// The first cell that is derived from a date that cannot be read.
    pub(super) invalid_date: Option<InvalidDate>,
}

/// A row without a prediction.
#[derive(Debug)]
pub(super) struct UnscoredRow {
    /// The row's index among all rows.
    pub(super) index: usize,
    pub(super) line: u64,
    pub(super) problem: RowProblem,
}

/// Why a row has no prediction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowProblem {
    /// The row has no text or no usable vector or array.
    NoInput,
    /// The row is not valid in its file format.
    Defect(Defect),
    /// The exposure is negative or not a number.
    Exposure,
}

/// The location of a date that cannot be read.
#[derive(Debug)]
pub(super) struct InvalidDate {
    pub(super) line: u64,
    /// The column as the model names it, such as `month(admitted)`.
    pub(super) column: String,
}

/// How many numbers a column has, and their extremes.
#[derive(Debug, Clone, Copy)]
pub(super) struct NumberRange {
    pub(super) count: u64,
    pub(super) min: f64,
    pub(super) max: f64,
}

/// A table with a placeholder label in every row.
pub(super) struct LabelledTable<'a> {
    table: DatePartsTable<'a>,
    exposure: Option<&'a str>,
    extras: RetainedColumns<'a>,
    /// Whether the model's input is text instead of numeric or categorical features.
    reads_text: bool,
    /// The features that are vectors or arrays, by column.
    wide_features: HashMap<String, FeatureSpec>,
    /// The label's index among the selected columns.
    label: Option<usize>,
    /// The selected columns of the wrapped table.
    columns: Vec<String>,
    /// The current source row: the model's columns, then the exposure, then the identifiers.
    row: Row,
    observations: TableObservations,
}

impl<'a> LabelledTable<'a> {
    pub(super) fn new(
        table: DatePartsTable<'a>,
        spec: &DataSpec,
        exposure: Option<&'a str>,
        extras: RetainedColumns<'a>,
    ) -> Self {
        let (reads_text, row) = (spec.text.is_some() && spec.features.is_empty(), Row::default());
        let categories = spec.features.iter().filter_map(|feature| match feature {
            FeatureSpec::Category { column, .. } => Some((column.clone(), TextCounts::new())),
            _ => None,
        });
        let observed =
            TableObservations { categories: categories.collect(), ..TableObservations::default() };
        let wide = spec.features.iter().filter(|feature| feature.is_vector() || feature.is_array());
        Self {
            table,
            exposure,
            extras,
            reads_text,
            wide_features: wide
                .map(|feature| (feature.name().to_owned(), feature.clone()))
                .collect(),
            label: None,
            columns: Vec::new(),
            row,
            observations: observed,
        }
    }

    pub(super) fn into_observations(self) -> TableObservations {
        self.observations
    }

    /// Counts the current row, and keeps its identifiers.
    fn record_identifiers(&mut self) {
        let (observed, row) = (&mut self.observations, &self.row);
        observed.rows += 1;
        let positions = self.columns.len() - self.extras.ids.len()..self.columns.len();
        observed.ids.extend(positions.map(|at| row.cell(at).text(&mut Vec::new()).to_owned()));
        observed.ids.extend(self.extras.are_records.then(|| row.line().to_string().into_bytes()));
    }

    /// Returns why the model cannot read the current row, of which `inputs` has the model's columns.
    fn find_problem(&self, inputs: &Row) -> Option<RowProblem> {
        let (row, width) = (&self.row, self.observations.ranges.len());
        if self.extras.are_records || row.defect().is_some() {
            let not_utf8 = || (!inputs.is_utf8()).then_some(Defect::Malformed("is not UTF-8"));
            if let Some(defect) = row.defect().or_else(not_utf8) {
                return Some(RowProblem::Defect(defect));
            }
            match self.exposure.map(|_| row.number(width)) {
                None | Some(Number::Missing) => {}
                Some(Number::Finite(exposure)) if exposure >= 0.0 => {}
                Some(_) => return Some(RowProblem::Exposure),
            }
        }
        let has_bad_vector = |(at, column): (usize, &String)| match self.wide_features.get(column) {
            Some(FeatureSpec::Array { shape, .. }) => {
                row.read_shaped(at, shape, &mut Vec::new()).is_err()
            }
            Some(vector) => row.read_vector(at, &mut Vec::new()) != Ok(vector.width()),
            None => false,
        };
        let lacks_input = if self.reads_text {
            (0..width).any(|at| row.cell(at) == Cell::Missing)
        } else {
            !self.wide_features.is_empty() && self.columns.iter().enumerate().any(has_bad_vector)
        };
        lacks_input.then_some(RowProblem::NoInput)
    }

    /// Returns the error for an array of the current row that has another shape than the model's.
    fn find_wrong_shape(&self) -> Option<DataError> {
        self.columns.iter().enumerate().find_map(|(at, column)| {
            let FeatureSpec::Array { shape, .. } = self.wide_features.get(column)? else {
                return None;
            };
            self.row.read_shaped(at, shape, &mut Vec::new()).err()?;
            let found = Some(self.row.read_array(at, &mut Vec::new()).ok()?);
            Some(DataError::Array {
                line: self.row.line(),
                column: column.clone(),
                shape: shape.clone(),
                found,
            })
        })
    }

    /// Adds the cells of the current row, which the model can read, to the observations.
    fn record_features(&mut self) {
        let (observed, row) = (&mut self.observations, &self.row);
        let width = observed.ranges.len();
        if observed.invalid_date.is_none() {
            let invalid = (0..width).find(|at| row.is_invalid_date(*at));
            let column = invalid.and_then(|at| self.columns.get(at)).cloned();
            observed.invalid_date = column.map(|column| InvalidDate { line: row.line(), column });
        }
        if self.wide_features.is_empty() && (0..width).all(|at| row.cell(at) == Cell::Missing) {
            observed.empty.get_or_insert((0, row.line())).0 += 1;
        }
        let mut scratch = Vec::new();
        for (at, column) in self.columns.iter().enumerate().take(width) {
            let Some(counts) = observed.categories.get_mut(column) else { continue };
            let text = row.cell(at).text(&mut scratch);
            if let Some(cells) = counts.get_mut(text) {
                *cells += 1;
            } else if !text.is_empty() && counts.len() < MAX_COUNTED_TEXTS {
                counts.insert(text.to_vec(), 1);
            }
        }
        for (at, range) in observed.ranges.iter_mut().enumerate() {
            let number =
                if let Number::Finite(number) = row.number(at) { number } else { f64::NAN };
            range.count += u64::from(!number.is_nan());
            (range.min, range.max) = (range.min.min(number), range.max.max(number));
            observed.numbers.extend(self.extras.numbers.then_some(number));
        }
        match self.exposure.map(|_| row.number(width)) {
            None => {}
            Some(Number::Missing) => observed.exposures.push(1.0),
            Some(Number::Finite(exposure)) if exposure >= 0.0 => {
                observed.exposures.push(exposure);
                observed.given_exposures += 1;
            }
            Some(_) => _ = observed.bad_exposure.get_or_insert(row.line()),
        }
    }
}

impl Table for LabelledTable<'_> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.label = columns.iter().position(|column| column == LABEL);
        let mut source_columns: Vec<String> =
            columns.iter().filter(|name| *name != LABEL).cloned().collect();
        let empty_range = NumberRange { count: 0, min: f64::INFINITY, max: f64::NEG_INFINITY };
        self.observations.ranges = vec![empty_range; source_columns.len()];
        source_columns.extend(self.exposure.map(str::to_owned));
        source_columns.extend_from_slice(self.extras.ids);
        self.columns = source_columns;
        self.table.select(&self.columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let width = self.observations.ranges.len() + usize::from(self.label.is_some());
        while self.table.next(&mut self.row)? {
            row.start(self.row.line(), width);
            match self.row.defect() {
                Some(defect) if !self.extras.are_records && !matches!(defect, Defect::File(_)) => {
                    row.set_defect(defect);
                    return Ok(true);
                }
                Some(_) => {}
                None => {
                    let source_columns = (0..width).filter(|at| Some(*at) != self.label);
                    source_columns.zip(0..).for_each(|(at, place)| row.copy(at, &self.row, place));
                }
            }
            self.record_identifiers();
            if let Some(problem) = self.find_problem(row) {
                let (index, line) = (self.observations.rows - 1, self.row.line());
                self.observations.unscored.push(UnscoredRow { index, line, problem });
                self.observations.wrong_shape =
                    self.observations.wrong_shape.take().or_else(|| self.find_wrong_shape());
                continue;
            }
            if !self.reads_text {
                self.record_features();
            }
            self.label.into_iter().for_each(|at| row.set_text(at, PLACEHOLDER_LABEL.as_bytes()));
            return Ok(true);
        }
        Ok(false)
    }

    fn names(&self) -> Option<Vec<String>> {
        self.table.names()
    }
}
