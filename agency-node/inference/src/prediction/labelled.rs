//! A table adapter that adds a placeholder label to every row, because the dataset reader requires a label, and that ends
//! after each batch. The adapter also records what a dataset does not keep: identifiers, exposures (the time or size to which
//! a count is proportional), unscaled numbers, and the rows that the model cannot read.

use std::collections::{BTreeMap, HashMap};

use tributary_data::source::survey::is_placeholder;
use tributary_data::source::{ArrayProblem, Cell, Defect, Notes, Number, Row, Table};
use tributary_data::{DataError, DatePartsTable};
use tributary_job::account::{Change, Omission, RowAccount, RowCounter};
use tributary_job::spec::{DataSpec, FeatureSpec};

/// Name of the placeholder label column. The surrounding spaces ensure that no feature has the same name.
pub(super) const LABEL: &str = " label ";

/// A label that every row gets.
pub(super) const PLACEHOLDER_LABEL: &str = "1";

/// Maximum number of distinct texts that are counted in a column of categories.
const MAX_COUNTED_TEXTS: usize = 10_000;

/// Maximum number of rows in a batch, including those that the model cannot read.
const MAX_BATCH_ROWS: usize = 1 << 16;

/// Maximum number of invalid rows that a warning describes.
const MAX_DESCRIBED_ROWS: usize = 5;

/// The number of cells with each text.
pub(super) type TextCounts = HashMap<Vec<u8>, u64>;

/// The data to retain for each row, besides the model's inputs.
#[derive(Debug, Clone, Copy)]
pub(super) struct RetainedColumns<'a> {
    /// The identifier columns, whose cells are copied to the output.
    pub(super) ids: &'a [String],
    /// Whether the rows are read as jobs read them: each is identified by its line too, and an invalid one is no error.
    pub(super) are_records: bool,
    /// Whether [`BatchRows::numbers`] is filled.
    pub(super) numbers: bool,
}

/// What is kept of the rows of one batch.
#[derive(Debug, Default)]
pub(super) struct BatchRows {
    /// The state of each row.
    pub(super) states: Vec<RowState>,
    /// The identifiers of each row, row by row.
    pub(super) ids: Vec<Vec<u8>>,
    /// Number of records, which are the rows that the model can read.
    pub(super) records: usize,
    /// The model's columns as numbers, record by record. A cell that is not a number gives NaN.
    pub(super) numbers: Vec<f64>,
    /// The exposure of each record, 1 where its cell is empty. The vector is empty if the table has no exposure column.
    pub(super) exposures: Vec<f64>,
    /// Whether the batch was read to its end.
    pub(super) is_complete: bool,
}

/// Whether the model can read a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowState {
    Scored,
    /// It gets a prediction, although all of the model's columns are empty.
    Empty,
    /// The dataset omits it.
    Unscored(RowProblem),
}

/// The observations about all rows so far. Their size does not grow with the rows.
#[derive(Debug, Default)]
pub(super) struct TableObservations {
    /// The error for the first array whose shape is not the model's.
    pub(super) wrong_shape: Option<DataError>,
    /// Number of rows in the table.
    pub(super) rows: usize,
    /// Number of those that the model can read.
    pub(super) records: usize,
    /// The count and range of the numbers in each of the model's columns.
    pub(super) ranges: Vec<NumberRange>,
    /// The texts in each column of categories.
    pub(super) categories: HashMap<String, TextCounts>,
    /// The number of rows in which all of the model's columns are empty, and the line of the first such row.
    pub(super) empty: Option<(usize, u64)>,
    /// The number of rows without a text, a vector or an array, and the position of the first, from 1.
    pub(super) without_input: Option<(usize, usize)>,
    /// The lines and the problems of the first few other rows that the model cannot read.
    pub(super) invalid_rows: Vec<(u64, RowProblem)>,
    /// Number of rows whose exposure is read from the table instead of defaulting to 1.
    pub(super) given_exposures: usize,
    /// The first line whose exposure is negative or not a number.
    pub(super) bad_exposure: Option<u64>,
    /// The first cell that is derived from a date that cannot be read.
    pub(super) invalid_date: Option<InvalidDate>,
}

/// Why a row has no prediction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowProblem {
    /// The selected column `at` has no text, or no usable vector or array.
    NoInput { at: usize, is_invalid: bool },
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
    /// Those that exceed a bound of the model by more than the distance between its bounds.
    pub(super) far: u64,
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
    /// The columns of the numeric features, with their bounds.
    numeric_columns: HashMap<String, (f64, f64)>,
    /// Those bounds by selected column.
    bounds: Vec<Option<(f64, f64)>>,
    /// The number of placeholders that were read as missing numbers, by selected column.
    placeholders: BTreeMap<usize, u64>,
    /// The label's index among the selected columns.
    label: Option<usize>,
    /// The selected columns of the wrapped table.
    columns: Vec<String>,
    /// The current source row: the model's columns, then the exposure, then the identifiers.
    row: Row,
    observations: TableObservations,
    /// The number of rows without a prediction, by reason and selected column.
    unscored: BTreeMap<(Omission, Option<usize>), u64>,
    batch: BatchRows,
    /// The number of records after which the batch ends.
    batch_records: usize,
    is_finished: bool,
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
        let numeric = spec.features.iter().filter_map(|feature| match *feature {
            FeatureSpec::Numeric { min, max, .. } | FeatureSpec::Block { min, max, .. } => {
                Some((feature, (min, max)))
            }
            _ => None,
        });
        Self {
            table,
            exposure,
            extras,
            reads_text,
            wide_features: wide
                .map(|feature| (feature.name().to_owned(), feature.clone()))
                .collect(),
            numeric_columns: numeric
                .flat_map(|(feature, bounds)| {
                    feature.columns().map(move |name| (name.to_string(), bounds))
                })
                .collect(),
            bounds: Vec::new(),
            placeholders: BTreeMap::new(),
            label: None,
            columns: Vec::new(),
            row,
            observations: observed,
            unscored: BTreeMap::new(),
            batch: BatchRows::default(),
            batch_records: 0,
            is_finished: false,
        }
    }

    /// Lets the table go on for this many records. Returns false if it has ended.
    pub(super) fn begin_batch(&mut self, records: usize) -> bool {
        self.batch_records = records;
        !self.is_finished
    }

    pub(super) fn take_batch(&mut self) -> BatchRows {
        std::mem::take(&mut self.batch)
    }

    pub(super) fn observations(&self) -> &TableObservations {
        &self.observations
    }

    /// Returns the account of the rows that the model cannot read, and of the cells that the dataset has not seen.
    pub(super) fn account(&self) -> RowAccount {
        let mut counter = RowCounter::new(self.columns.clone());
        for (&(reason, column), &rows) in &self.unscored {
            counter.count_read(rows);
            counter.count_left_out(reason, column, rows);
        }
        for (&column, &cells) in &self.placeholders {
            counter.count_changed(Change::Unparsable, Some(column), cells);
        }
        counter.account()
    }

    pub(super) fn into_observations(self) -> TableObservations {
        self.observations
    }

    /// Empties the current row's numeric cells that hold a spreadsheet error or a dash, and returns their positions. Any other
    /// text still stops a strict reading, because it may be a number in another format.
    fn clear_placeholders(&mut self) -> Vec<usize> {
        if self.extras.are_records || self.row.defect().is_some() {
            return Vec::new();
        }
        let has_placeholder = |at: &usize| {
            matches!(self.row.cell(*at), Cell::Text(text) if is_placeholder(text))
                && self.numeric_columns.contains_key(&self.columns[*at])
                && matches!(self.row.number(*at), Number::Invalid)
        };
        let positions = Vec::from_iter((0..self.observations.ranges.len()).filter(has_placeholder));
        positions.iter().for_each(|at| self.row.set_cell(*at, Cell::Missing));
        positions
    }

    /// Counts the current row, and keeps its identifiers.
    fn record_identifiers(&mut self) {
        let (ids, row) = (&mut self.batch.ids, &self.row);
        self.observations.rows += 1;
        let positions = self.columns.len() - self.extras.ids.len()..self.columns.len();
        ids.extend(positions.map(|at| row.cell(at).text(&mut Vec::new()).to_owned()));
        ids.extend(self.extras.are_records.then(|| row.line().to_string().into_bytes()));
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
        let find_lack = |(at, column): (usize, &String)| {
            let problem = match self.wide_features.get(column) {
                Some(FeatureSpec::Array { shape, .. }) => {
                    row.read_shaped(at, shape, &mut Vec::new()).err()?
                }
                Some(vector) => match row.read_vector(at, &mut Vec::new()) {
                    Ok(length) if length == vector.width() => return None,
                    read => read.err().unwrap_or(ArrayProblem::Invalid),
                },
                None if self.reads_text && is_blank(row.cell(at)) => ArrayProblem::Missing,
                None => return None,
            };
            Some(RowProblem::NoInput { at, is_invalid: problem == ArrayProblem::Invalid })
        };
        let may_lack_input = self.reads_text || !self.wide_features.is_empty();
        self.columns
            .iter()
            .enumerate()
            .take(if may_lack_input { width } else { 0 })
            .find_map(find_lack)
    }

    /// Notes why the current row has no prediction.
    fn record_problem(&mut self, problem: RowProblem) {
        let cause = match problem {
            RowProblem::NoInput { at, is_invalid: false } => (Omission::Missing, Some(at)),
            RowProblem::NoInput { at, is_invalid: true } => (Omission::Invalid, Some(at)),
            RowProblem::Defect(Defect::File(_)) => (Omission::UnusableFile, None),
            RowProblem::Defect(_) => (Omission::Unreadable, None),
            RowProblem::Exposure => (Omission::Invalid, Some(self.observations.ranges.len())),
        };
        *self.unscored.entry(cause).or_default() += 1;
        self.batch.states.push(RowState::Unscored(problem));
        if self.observations.wrong_shape.is_none() {
            self.observations.wrong_shape = self.find_wrong_shape();
        }
        let observed = &mut self.observations;
        if matches!(problem, RowProblem::NoInput { .. }) {
            observed.without_input.get_or_insert((0, observed.rows)).0 += 1;
        } else if observed.invalid_rows.len() < MAX_DESCRIBED_ROWS {
            observed.invalid_rows.push((self.row.line(), problem));
        }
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
    fn record_features(&mut self) -> RowState {
        let (observed, batch, row) = (&mut self.observations, &mut self.batch, &self.row);
        let width = observed.ranges.len();
        if observed.invalid_date.is_none() {
            let invalid = (0..width).find(|at| row.is_invalid_date(*at));
            let column = invalid.and_then(|at| self.columns.get(at)).cloned();
            observed.invalid_date = column.map(|column| InvalidDate { line: row.line(), column });
        }
        let is_missing = |at| row.codes_text(at, &mut Vec::new()).is_empty();
        let is_empty = self.wide_features.is_empty() && (0..width).all(is_missing);
        if is_empty {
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
            let is_far = |(min, max): (f64, f64)| (min - number).max(number - max) > max - min;
            range.far += u64::from(self.bounds[at].is_some_and(is_far));
            (range.min, range.max) = (range.min.min(number), range.max.max(number));
            batch.numbers.extend(self.extras.numbers.then_some(number));
        }
        match self.exposure.map(|_| row.number(width)) {
            None => {}
            Some(Number::Missing) => batch.exposures.push(1.0),
            Some(Number::Finite(exposure)) if exposure >= 0.0 => {
                batch.exposures.push(exposure);
                observed.given_exposures += 1;
            }
            Some(_) => _ = observed.bad_exposure.get_or_insert(row.line()),
        }
        if is_empty { RowState::Empty } else { RowState::Scored }
    }
}

/// Whether a cell has only white space, which may be of another kind than that which reading trims.
fn is_blank(cell: Cell<'_>) -> bool {
    std::str::from_utf8(cell.text(&mut Vec::new())).is_ok_and(|text| text.trim().is_empty())
}

impl Table for LabelledTable<'_> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        if self.label.is_some() {
            // Every batch selects the same columns.
            return Ok(());
        }
        self.label = columns.iter().position(|column| column == LABEL);
        let mut source_columns: Vec<String> =
            columns.iter().filter(|name| *name != LABEL).cloned().collect();
        let empty_range =
            NumberRange { count: 0, far: 0, min: f64::INFINITY, max: f64::NEG_INFINITY };
        self.observations.ranges = vec![empty_range; source_columns.len()];
        self.bounds =
            source_columns.iter().map(|name| self.numeric_columns.get(name).copied()).collect();
        source_columns.extend(self.exposure.map(str::to_owned));
        source_columns.extend_from_slice(self.extras.ids);
        self.columns = source_columns;
        self.table.select(&self.columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let width = self.observations.ranges.len() + usize::from(self.label.is_some());
        while self.batch.records < self.batch_records && self.batch.states.len() < MAX_BATCH_ROWS {
            if !self.table.next(&mut self.row)? {
                self.is_finished = true;
                break;
            }
            let cleared = self.clear_placeholders();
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
                self.record_problem(problem);
                continue;
            }
            cleared.into_iter().for_each(|at| *self.placeholders.entry(at).or_default() += 1);
            let state = if self.reads_text { RowState::Scored } else { self.record_features() };
            self.batch.states.push(state);
            self.batch.records += 1;
            self.observations.records += 1;
            self.label.into_iter().for_each(|at| row.set_text(at, PLACEHOLDER_LABEL.as_bytes()));
            return Ok(true);
        }
        self.batch.is_complete = true;
        Ok(false)
    }

    fn notes(&self) -> Notes {
        self.table.notes()
    }

    fn names(&self) -> Option<Vec<String>> {
        self.table.names()
    }
}
