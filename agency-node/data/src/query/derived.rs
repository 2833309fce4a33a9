//! Computes a query's derived columns from the interpreted cells of one row.

use tributary_job::analyses::derived::{
    OVERLAP_WEIGHT, OverlapReader, Program, State, Type, Value,
};
use tributary_job::query::{Column, QuerySpec, TimePart};
use tributary_job::spec::SpecError;
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number};

use super::cell_value::CellValue;
use super::condition::{column_index, value_at};
use crate::error::DataError;

/// The derived columns of a query, with their values in the last row.
pub(super) struct DerivedCells {
    program: Program,
    inputs: Vec<InputColumn>,
    outputs: Vec<OutputColumn>,
    weights: Option<Weights>,
    input_values: Vec<Value>,
    results: Vec<Value>,
    /// For each query column, the value from which its cell was made; missing for a stored column.
    values: Vec<Value>,
}

/// A query column that an expression or the propensity model reads.
struct InputColumn {
    position: usize,
    column: Column,
    /// The number of its units in a day, if it is a date of which expressions see only the day.
    whole_day: Option<f64>,
    /// See [`QuerySpec::cell_divisor`].
    divisor: f64,
}

/// A query column that holds a derived variable.
struct OutputColumn {
    position: usize,
    /// The variable's index among the program's results.
    result: usize,
    conversion: Conversion,
}

enum Conversion {
    Number,
    Date(TimePart),
    Timestamp(TimePart),
    /// The cell for each level, and then for an unlisted value.
    Levels(Vec<CellValue>),
}

/// The column of overlap weights.
struct Weights {
    position: usize,
    reader: OverlapReader,
    inputs: Vec<InputColumn>,
    row: Vec<f64>,
}

impl DerivedCells {
    /// Returns `None` for a query that reads only stored columns.
    pub(super) fn new(spec: &QuerySpec) -> Result<Option<Self>, DataError> {
        if spec.derived.is_empty() {
            return Ok(None);
        }
        let malformed = |error: SpecError| DataError::Malformed(error.to_string());
        let program = spec.compile_derived().map_err(malformed)?;
        let input = |(name, column): (&String, &Column)| InputColumn {
            position: column_index(name, spec),
            column: column.clone(),
            whole_day: column.units_per_day().filter(|_| !spec.methods.keeps_time_of_day()),
            divisor: spec.cell_divisor(column),
        };
        let inputs =
            program.inputs.iter().filter_map(|name| spec.find_input(name)).map(input).collect();
        let derived =
            spec.columns.iter().enumerate().filter(|(_, (name, _))| spec.is_derived(name));
        let outputs = derived.filter_map(|(position, (name, column))| {
            let output = program.output(column.source(name))?;
            Some(OutputColumn {
                position,
                result: output.position,
                conversion: Conversion::new(&output.kind, column),
            })
        });
        let outputs = outputs.collect();
        let reader = spec.overlap_reader().map_err(malformed)?;
        let weights = reader.zip(spec.derived.overlap.as_ref()).map(|(reader, overlap)| Weights {
            position: column_index(OVERLAP_WEIGHT, spec),
            reader,
            inputs: overlap
                .columns()
                .iter()
                .filter_map(|name| spec.columns.get_key_value(name))
                .map(input)
                .collect(),
            row: Vec::new(),
        });
        let (input_values, results) = Default::default();
        let values = vec![Value::MISSING; spec.columns.len()];
        Ok(Some(Self { program, inputs, outputs, weights, input_values, results, values }))
    }

    /// Sets the derived cells of a row from its stored cells. `is_unparsable` tells those from missing ones.
    pub(super) fn compute(
        &mut self,
        cells: &mut [CellValue],
        is_unparsable: impl Fn(usize) -> bool,
    ) {
        let read = |input: &InputColumn| match input.number(cells) {
            Some(number) => Value::from_number(
                input.whole_day.map_or(number / input.divisor, |units| (number / units).floor()),
            ),
            None if is_unparsable(input.position) => Value::UNDEFINED,
            None => Value::MISSING,
        };
        self.input_values.clear();
        self.input_values.extend(self.inputs.iter().map(read));
        self.program.run(&self.input_values, &mut self.results);
        let mut set = |cells: &mut [CellValue],
                       position: usize,
                       value: Value,
                       conversion: &Conversion| {
            if let Some((cell, slot)) = cells.get_mut(position).zip(self.values.get_mut(position)) {
                (*cell, *slot) = (conversion.apply(value), value);
            }
        };
        for OutputColumn { position, result, conversion } in &self.outputs {
            set(
                cells,
                *position,
                self.results.get(*result).copied().unwrap_or(Value::UNDEFINED),
                conversion,
            );
        }
        if let Some(Weights { position, reader, inputs, row }) = &mut self.weights {
            // The model was fitted to clamped values.
            let encode = |input: &InputColumn| match (input.number(cells), input.column.bounds()) {
                (Some(number), Some((min, max))) => number.max(min).min(max) / input.divisor,
                (number, _) => number.unwrap_or(f64::NAN),
            };
            row.clear();
            row.extend(inputs.iter().map(encode));
            set(cells, *position, reader.weight(row), &Conversion::Number);
        }
    }

    /// Whether a column's expression had no value in the last row, although no cell was missing.
    pub(super) fn is_undefined(&self, column: usize) -> bool {
        self.values.get(column).is_some_and(|value| value.state == State::Undefined)
    }

    /// Whether a column's expression clamped a number in the last row.
    pub(super) fn is_clamped(&self, column: usize) -> bool {
        self.values
            .get(column)
            .is_some_and(|value| value.is_clamped & (value.state == State::Present))
    }
}

impl InputColumn {
    /// Returns the cell's number, or its level's index.
    fn number(&self, cells: &[CellValue]) -> Option<f64> {
        match value_at(cells, self.position) {
            CellValue::Missing => None,
            CellValue::Number(number) => Some(number),
            CellValue::Listed(index) => Some(index as f64),
            CellValue::Other => Some(self.column.values().len() as f64),
        }
    }
}

impl Conversion {
    fn new(kind: &Type, column: &Column) -> Self {
        let levels = match (kind, column) {
            (Type::Category(levels), _) => levels,
            (Type::Timestamp(_), Column::Time { part, .. }) => return Self::Timestamp(*part),
            (_, Column::Time { part, .. }) => return Self::Date(*part),
            _ => return Self::Number,
        };
        // Levels such as '1' and '2' make a numeric column, as they do on a card.
        let listed = ValueIndex::new((0..).zip(column.values().iter().map(String::as_str)));
        let cell = |level: &String| match column {
            Column::Text { .. } => {
                listed.find(level.as_bytes()).map(|index| CellValue::Listed(index as usize))
            }
            Column::Number { .. } => exact_number(level)
                .or_else(|| level.parse().ok())
                .filter(|number| number.is_finite())
                .map(CellValue::Number),
            Column::Time { part, .. } => {
                Moment::parse(level).map(|date| CellValue::Number(part.extract(date) as f64))
            }
        };
        let unlisted =
            if column.bounds().is_some() { CellValue::Missing } else { CellValue::Other };
        Self::Levels(
            levels.iter().map(|level| cell(level).unwrap_or(unlisted)).chain([unlisted]).collect(),
        )
    }

    fn apply(&self, value: Value) -> CellValue {
        let cell = match self {
            Self::Number => CellValue::Number(value.number),
            Self::Date(part) => {
                CellValue::Number(part.extract(Moment { seconds: None, ..value.to_date() }) as f64)
            }
            Self::Timestamp(part) => CellValue::Number(part.extract(value.to_date()) as f64),
            Self::Levels(cells) => value_at(cells, value.number as usize),
        };
        std::hint::select_unpredictable(value.state == State::Present, cell, CellValue::Missing)
    }
}
