//! A table adapter that adds a placeholder label to every row, because the dataset reader requires a label. The adapter
//! also records what a dataset does not keep: identifiers, exposures (the time or size to which a count is
//! proportional), unscaled numbers, and which cells are empty.

use std::collections::HashMap;

use tributary_data::source::{Cell, Number, Row, Table};
use tributary_data::{DataError, DatePartsTable};
use tributary_job::spec::DataSpec;

/// Name of the placeholder label column. The surrounding spaces ensure that no feature has the same name.
pub(super) const LABEL: &str = " label ";

/// A label that every row gets.
pub(super) const PLACEHOLDER_LABEL: &str = "1";

/// The data to retain for each row, besides the model's inputs.
#[derive(Debug, Clone, Copy)]
pub(super) struct RetainedColumns<'a> {
    /// The identifier column, whose cells are copied to the output.
    pub(super) id: Option<&'a str>,
    /// Whether [`TableObservations::numbers`] is filled.
    pub(super) numbers: bool,
}

/// The observations recorded while a table is read.
#[derive(Debug, Default)]
pub(super) struct TableObservations {
    /// Number of rows in the table.
    pub(super) rows: usize,
    /// The text of the identifier's column in each row.
    pub(super) ids: Vec<Vec<u8>>,
    /// The count and range of the numbers in each of the model's columns.
    pub(super) ranges: Vec<NumberRange>,
    /// The model's columns as numbers, row by row. A cell that is not a number gives NaN.
    pub(super) numbers: Vec<f64>,
    /// The number of rows in which all of the model's columns are empty, and the line of the first such row.
    pub(super) empty: Option<(usize, u64)>,
    /// Ascending indices of the rows without a text or a usable vector, which the model cannot read. The dataset omits
    /// these rows.
    pub(super) without_input: Vec<usize>,
    /// The exposure of each row, 1 where its cell is empty. The vector is empty if the table has no exposure column.
    pub(super) exposures: Vec<f64>,
    /// Number of rows whose exposure is read from the table instead of defaulting to 1.
    pub(super) given_exposures: usize,
    /// The first line whose exposure is negative or not a number.
    pub(super) bad_exposure: Option<u64>,
    /// The first cell that is derived from a date that cannot be read.
    pub(super) invalid_date: Option<InvalidDate>,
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
    /// The length of the vectors in each column that holds some.
    vector_lengths: HashMap<String, usize>,
    /// The label's index among the selected columns.
    label: Option<usize>,
    /// The current source row: the model's columns, then the exposure, then the identifier.
    /// The selected columns of the wrapped table.
    columns: Vec<String>,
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
        let (reads_text, row, observed) =
            (spec.text.is_some(), Row::default(), TableObservations::default());
        let vectors = spec.features.iter().filter(|feature| feature.is_vector());
        Self {
            table,
            exposure,
            extras,
            reads_text,
            vector_lengths: vectors
                .map(|vector| (vector.name().to_owned(), vector.width()))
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

    /// Adds the current row to the observations. Returns whether the model can read the row.
    fn record(&mut self) -> bool {
        let (observed, row) = (&mut self.observations, &self.row);
        let width = observed.ranges.len();
        observed.rows += 1;
        if self.extras.id.is_some() {
            observed.ids.push(row.cell(row.len() - 1).text(&mut Vec::new()).to_owned());
        }
        if self.reads_text {
            let lacks_text = (0..width).any(|at| row.cell(at) == Cell::Missing);
            observed.without_input.extend(lacks_text.then_some(observed.rows - 1));
            return !lacks_text;
        }
        let has_bad_vector = |(at, column): (usize, &String)| {
            let length = self.vector_lengths.get(column);
            length.is_some_and(|length| row.read_vector(at, &mut Vec::new()) != Ok(*length))
        };
        if !self.vector_lengths.is_empty() && self.columns.iter().enumerate().any(has_bad_vector) {
            observed.without_input.push(observed.rows - 1);
            return false;
        }
        if observed.invalid_date.is_none() {
            let invalid = (0..width).find(|at| row.is_invalid_date(*at));
            let column = invalid.and_then(|at| self.columns.get(at)).cloned();
            observed.invalid_date = column.map(|column| InvalidDate { line: row.line(), column });
        }
        if self.vector_lengths.is_empty() && (0..width).all(|at| row.cell(at) == Cell::Missing) {
            observed.empty.get_or_insert((0, row.line())).0 += 1;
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
        true
    }
}

impl Table for LabelledTable<'_> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.label = columns.iter().position(|column| column == LABEL);
        let mut source_columns: Vec<String> =
            columns.iter().filter(|name| *name != LABEL).cloned().collect();
        let empty_range = NumberRange { count: 0, min: f64::INFINITY, max: f64::NEG_INFINITY };
        self.observations.ranges = vec![empty_range; source_columns.len()];
        source_columns.extend(self.exposure.into_iter().chain(self.extras.id).map(str::to_owned));
        self.columns = source_columns;
        self.table.select(&self.columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let width = self.observations.ranges.len() + usize::from(self.label.is_some());
        while self.table.next(&mut self.row)? {
            row.start(self.row.line(), width);
            if let Some(defect) = self.row.defect() {
                row.set_defect(defect);
                return Ok(true);
            }
            if self.record() {
                let source_columns = (0..width).filter(|at| Some(*at) != self.label);
                source_columns.zip(0..).for_each(|(at, place)| row.copy(at, &self.row, place));
                self.label
                    .into_iter()
                    .for_each(|at| row.set_text(at, PLACEHOLDER_LABEL.as_bytes()));
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn names(&self) -> Option<Vec<String>> {
        self.table.names()
    }
}
