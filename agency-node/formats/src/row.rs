//! A format-independent row of the selected columns.
//!
//! A value reads the same from every format. A number can be read as text, which is how categories, labels and person
//! identifiers are compared, and a text can be read as a number.
//!
//! Loops in other crates call these methods for every cell, so they are marked `#[inline]`.

use std::io::Write;

use tributary_value::{matching, number};

/// The value of a cell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Cell<'a> {
    /// Null, or an empty text.
    Missing,
    /// Trimmed, non-empty text. It may be invalid UTF-8 if the file contains invalid UTF-8.
    Text(&'a [u8]),
    /// A whole number.
    Integer(i64),
    /// A floating-point number, possibly not finite.
    Real(f64),
}

/// A cell read as a number.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// The cell is missing.
    Missing,
    /// The cell is present but is not a finite number.
    Invalid,
    /// A finite number.
    Finite(f64),
}

/// The reason why a whole row is unusable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// The row has a different number of cells from the header.
    Ragged {
        /// Number of cells in the header.
        expected: u64,
        /// Number of cells in this row.
        found: u64,
    },
    /// The row cannot be parsed. The message states the expected form.
    Malformed(&'static str),
    /// The row is an unusable file of a folder, and has only the cells that come from its path. The message follows the
    /// file's name.
    File(&'static str),
}

/// A row. Its buffers are reused for the next row.
#[derive(Debug, Clone, Default)]
pub struct Row {
    line: u64,
    defect: Option<Defect>,
    cells: Vec<StoredCell>,
    bytes: Vec<u8>,
    /// The shapes and the elements of the arrays.
    shapes: Vec<u32>,
    elements: Vec<f32>,
}

#[derive(Debug, Clone, Copy)]
enum StoredCell {
    Missing,
    /// A text, as its untrimmed and trimmed ranges in `bytes`.
    Text {
        untrimmed: (usize, usize),
        trimmed: (usize, usize),
        /// The numeric value under the column's format, if parsing the text alone would not give it.
        number_override: Option<Number>,
    },
    Integer(i64),
    Real(f64),
    /// A number that the data source stores as a 32-bit float.
    Single(f64),
    /// A value derived from an invalid date. It reads as NaN.
    InvalidDate,
    /// A JSON array, at this range of `bytes`. As a cell it is missing; only [`Row::list`] returns it.
    List(usize, usize),
    /// An array of a typed format, at these ranges of `shapes` and `elements`. As a cell it is missing too.
    Array {
        shape: (usize, usize),
        elements: (usize, usize),
        /// The range of `bytes` with the list as JSON, if its numbers may be codes that a 32-bit float would round.
        exact: Option<(usize, usize)>,
    },
    /// A list without elements in a typed format. It lists no codes, and is missing for every other purpose.
    EmptyList,
}

impl Row {
    /// Resets the row to `width` missing cells. `line` is the 1-based line number, or the row number in formats without
    /// lines.
    #[inline]
    pub fn start(&mut self, line: u64, width: usize) {
        self.line = line;
        self.defect = None;
        self.truncate(0);
        self.cells.resize(width, StoredCell::Missing);
    }

    /// Adds to the line number.
    #[inline]
    pub(crate) fn shift_line(&mut self, lines: u64) {
        self.line += lines;
    }

    /// Appends a missing cell and returns its position.
    #[inline]
    pub fn push(&mut self) -> usize {
        self.cells.push(StoredCell::Missing);
        self.cells.len() - 1
    }

    /// Keeps only the first `width` cells.
    #[inline]
    pub fn truncate(&mut self, width: usize) {
        self.cells.truncate(width);
        if width == 0 {
            self.bytes.clear();
            self.shapes.clear();
            self.elements.clear();
        }
    }

    /// Sets a text cell. Surrounding white space is ignored, and a blank text is missing.
    #[inline]
    pub fn set_text(&mut self, at: usize, text: &[u8]) {
        let (start, trimmed) = (self.bytes.len(), text.trim_ascii());
        if trimmed.is_empty() {
            return self.set(at, StoredCell::Missing);
        }
        self.bytes.extend_from_slice(text);
        let first = start + (text.len() - text.trim_ascii_start().len());
        let (untrimmed, trimmed) = ((start, start + text.len()), (first, first + trimmed.len()));
        self.set(at, StoredCell::Text { untrimmed, trimmed, number_override: None });
    }

    /// Copies the cell at `position` of `from` to the cell `at`, including its white space.
    #[inline]
    pub fn copy(&mut self, at: usize, from: &Self, position: usize) {
        match from.cell(position) {
            Cell::Text(_) => {
                self.set_text(at, from.untrimmed_text(position));
                from.number_override(position)
                    .into_iter()
                    .for_each(|number| self.override_number(at, number));
            }
            cell => {
                self.set_cell(at, cell);
                self.keep_precision(at, from, position);
                self.copy_list(at, from, position);
            }
        }
    }

    /// Copies the cell at `position` of `from` to the cell `at` if it is a list.
    #[inline]
    pub fn copy_list(&mut self, at: usize, from: &Self, position: usize) {
        if let Some(json) = from.list(position) {
            self.set_list(at, json);
        } else if let Some((shape, elements)) = from.array(position) {
            self.set_array(at, shape, elements);
            from.exact_list(position).into_iter().for_each(|json| self.keep_exact_list(at, json));
        } else if from.is_empty_list(position) {
            self.set_empty_list(at);
        }
    }

    /// Sets a cell to an array with elements in C order. An array without elements stands for lists of unequal lengths.
    #[inline]
    pub fn set_array(&mut self, at: usize, shape: &[u32], elements: &[f32]) {
        let starts = (self.shapes.len(), self.elements.len());
        self.shapes.extend_from_slice(shape);
        self.elements.extend_from_slice(elements);
        let (shape, elements) = ((starts.0, self.shapes.len()), (starts.1, self.elements.len()));
        self.set(at, StoredCell::Array { shape, elements, exact: None });
    }

    /// Adds the unrounded numbers, as JSON, to a cell that [`Row::set_array`] has set.
    #[inline]
    pub(super) fn keep_exact_list(&mut self, at: usize, json: &[u8]) {
        if let Some(StoredCell::Array { exact, .. }) = self.cells.get_mut(at) {
            *exact = Some((self.bytes.len(), self.bytes.len() + json.len()));
            self.bytes.extend_from_slice(json);
        }
    }

    #[inline]
    fn exact_list(&self, at: usize) -> Option<&[u8]> {
        let StoredCell::Array { exact, .. } = self.cells.get(at)? else { return None };
        exact.and_then(|(start, end)| self.bytes.get(start..end))
    }

    /// Sets a cell to a list without elements.
    #[inline]
    pub(super) fn set_empty_list(&mut self, at: usize) {
        self.set(at, StoredCell::EmptyList);
    }

    #[inline]
    fn is_empty_list(&self, at: usize) -> bool {
        matches!(self.cells.get(at), Some(StoredCell::EmptyList))
    }

    /// Returns the shape and elements of a cell that [`Row::set_array`] has set.
    #[inline]
    pub(super) fn array(&self, at: usize) -> Option<(&[u32], &[f32])> {
        let StoredCell::Array { shape, elements, .. } = self.cells.get(at)? else { return None };
        self.shapes.get(shape.0..shape.1).zip(self.elements.get(elements.0..elements.1))
    }

    /// Whether a cell is a list or an array of the file format, and so reads as missing although it has content.
    #[inline]
    pub fn has_list(&self, at: usize) -> bool {
        matches!(self.cells.get(at), Some(StoredCell::List(..) | StoredCell::Array { .. }))
    }

    /// Sets a cell to an array, given as JSON text.
    #[inline]
    pub(crate) fn set_list(&mut self, at: usize, json: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(json);
        self.set(at, StoredCell::List(start, self.bytes.len()));
    }

    /// Returns the JSON text of a cell that holds an array of JSON lines, or a Parquet list of texts or structs.
    #[inline]
    pub fn list(&self, at: usize) -> Option<&[u8]> {
        match self.cells.get(at) {
            Some(StoredCell::List(start, end)) => self.bytes.get(*start..*end),
            _ => None,
        }
    }

    /// Returns the text of a cell that may list codes: a list or an array as JSON, and otherwise the cell's own text.
    #[inline]
    pub fn codes_text<'a>(&'a self, at: usize, scratch: &'a mut Vec<u8>) -> &'a [u8] {
        if let Some(list) = self.list(at).or_else(|| self.exact_list(at)) {
            return list;
        }
        if self.is_empty_list(at) {
            return b"[]";
        }
        let Some(array) = self.list_text(at) else { return self.cell(at).text(scratch) };
        *scratch = array.into_owned();
        scratch
    }

    /// Returns a cell's untrimmed text, which is empty if the cell is not a text.
    #[inline]
    pub fn untrimmed_text(&self, at: usize) -> &[u8] {
        match self.cells.get(at) {
            Some(StoredCell::Text { untrimmed: (start, end), .. }) => {
                self.bytes.get(*start..*end).unwrap_or_default()
            }
            _ => b"",
        }
    }

    /// Overrides the numeric value of a text cell. The text is kept for comparisons.
    #[inline]
    pub fn override_number(&mut self, at: usize, number: Number) {
        match self.cells.get_mut(at) {
            Some(StoredCell::Text { number_override, .. }) => *number_override = Some(number),
            // A non-text cell has no text to keep, so overriding it with `Number::Missing` makes the whole cell
            // missing.
            Some(cell) if number == Number::Missing => *cell = StoredCell::Missing,
            _ => {}
        }
    }

    /// Returns the overridden numeric value of a text cell, if one is set.
    #[inline]
    pub fn number_override(&self, at: usize) -> Option<Number> {
        match self.cells.get(at) {
            Some(StoredCell::Text { number_override: overridden, .. }) => *overridden,
            _ => None,
        }
    }

    /// A cell as a number.
    #[inline]
    pub fn number(&self, at: usize) -> Number {
        self.number_override(at).unwrap_or_else(|| self.cell(at).number())
    }

    /// Sets a whole number.
    #[inline]
    pub fn set_integer(&mut self, at: usize, value: i64) {
        self.set(at, StoredCell::Integer(value));
    }

    /// Sets a floating-point number, which may be non-finite.
    #[inline]
    pub fn set_real(&mut self, at: usize, value: f64) {
        self.set(at, StoredCell::Real(value));
    }

    /// Sets a number that the data source stores as a 32-bit float.
    #[inline]
    pub fn set_single(&mut self, at: usize, value: f64) {
        self.set(at, StoredCell::Single(value));
    }

    /// Marks a cell as derived from an invalid date. It reads as NaN, and reports can give the reason.
    #[inline]
    pub fn set_invalid_date(&mut self, at: usize) {
        self.set(at, StoredCell::InvalidDate);
    }

    /// Whether a cell comes from a date that cannot be read.
    #[inline]
    pub fn is_invalid_date(&self, at: usize) -> bool {
        matches!(self.cells.get(at), Some(StoredCell::InvalidDate))
    }

    /// Marks the cell `at` as a 32-bit float if its source, the cell `position` of `from`, is a 32-bit float with the
    /// same value.
    #[inline]
    pub fn keep_precision(&mut self, at: usize, from: &Self, position: usize) {
        if let (Some(StoredCell::Real(value)), Some(StoredCell::Single(source_value))) =
            (self.cells.get(at), from.cells.get(position))
            && value == source_value
        {
            self.set(at, StoredCell::Single(*source_value));
        }
    }

    /// Returns whether a cell is usable as a person identifier.
    #[inline]
    pub fn is_valid_identifier(&self, at: usize) -> bool {
        /// An f32 represents every integer up to this value exactly.
        const MAX_EXACT_INTEGER: f64 = 16_777_216.0;
        match self.cells.get(at) {
            Some(StoredCell::Single(value)) => value.abs() < MAX_EXACT_INTEGER,
            _ => self.cell(at).is_valid_identifier(),
        }
    }

    /// Sets a cell to the given value.
    #[inline]
    pub fn set_cell(&mut self, at: usize, cell: Cell<'_>) {
        match cell {
            Cell::Missing => self.set(at, StoredCell::Missing),
            Cell::Text(text) => self.set_text(at, text),
            Cell::Integer(value) => self.set_integer(at, value),
            Cell::Real(value) => self.set_real(at, value),
        }
    }

    #[inline]
    fn set(&mut self, at: usize, stored: StoredCell) {
        if let Some(cell) = self.cells.get_mut(at) {
            *cell = stored;
        }
    }

    /// Marks the whole row as unusable.
    #[inline]
    pub fn set_defect(&mut self, defect: Defect) {
        self.defect = Some(defect);
    }

    /// Returns the row's defect, if any.
    #[inline]
    pub fn defect(&self) -> Option<Defect> {
        self.defect
    }

    /// Returns the 1-based line number, or the row number in formats without lines.
    #[inline]
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Number of cells.
    #[inline]
    pub fn len(&self) -> usize {
        self.cells.len()
    }

    /// Whether there are no cells.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// Returns a cell. An out-of-range position reads as missing.
    #[inline]
    pub fn cell(&self, at: usize) -> Cell<'_> {
        match self.cells.get(at) {
            None
            | Some(
                StoredCell::Missing
                | StoredCell::List(..)
                | StoredCell::Array { .. }
                | StoredCell::EmptyList,
            ) => Cell::Missing,
            Some(StoredCell::Text { trimmed: (start, end), .. }) => {
                Cell::Text(self.bytes.get(*start..*end).unwrap_or_default())
            }
            Some(StoredCell::Integer(value)) => Cell::Integer(*value),
            Some(StoredCell::Real(value) | StoredCell::Single(value)) => Cell::Real(*value),
            Some(StoredCell::InvalidDate) => Cell::Real(f64::NAN),
        }
    }

    /// Whether every text is UTF-8.
    #[inline]
    pub fn is_utf8(&self) -> bool {
        self.bytes.is_ascii() || (0..self.len()).all(|at| self.is_utf8_at(at))
    }

    /// Returns whether a cell is valid UTF-8. A non-text cell always counts as valid.
    #[inline]
    pub fn is_utf8_at(&self, at: usize) -> bool {
        std::str::from_utf8(self.untrimmed_text(at)).is_ok()
    }
}

impl<'a> Cell<'a> {
    /// The cell as text, empty if missing. A number is written to `scratch` in its shortest form, without a decimal
    /// point if it is an integer.
    #[inline]
    pub fn text<'b>(self, scratch: &'b mut Vec<u8>) -> &'b [u8]
    where
        'a: 'b,
    {
        scratch.clear();
        // Writing into a vector does not fail.
        match self {
            Self::Missing => return b"",
            Self::Text(text) => return text,
            Self::Integer(value) => _ = write!(scratch, "{value}"),
            Self::Real(value) => _ = write!(scratch, "{value}"),
        }
        scratch
    }

    /// The cell as a number.
    #[inline]
    pub fn number(self) -> Number {
        match self {
            Self::Missing => Number::Missing,
            Self::Text(text) => match number::parse_amount(text) {
                Some(value) => Number::Finite(value),
                None if matching::is_missing(text) => Number::Missing,
                // A single letter may be a code: `f` can mean "female" as well as "false", so it is not read as a
                // boolean.
                None if text.len() == 1 => Number::Invalid,
                None => match matching::parse_bool(text) {
                    Some(truth) => Number::Finite(f64::from(u8::from(truth))),
                    None => Number::Invalid,
                },
            },
            Self::Integer(value) => Number::Finite(value as f64),
            Self::Real(value) if value.is_finite() => Number::Finite(value),
            Self::Real(_) => Number::Invalid,
        }
    }

    /// Returns whether the cell is a non-finite number, as it is when a mapping expression's value is undefined for
    /// this row.
    #[inline]
    pub fn is_invalid(self) -> bool {
        matches!(self, Self::Real(value) if !value.is_finite())
    }

    /// Returns whether the cell is usable as a person identifier. NaN and numbers that may have been rounded are not.
    #[inline]
    fn is_valid_identifier(self) -> bool {
        /// An f64 represents every integer up to this value exactly.
        const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;
        match self {
            Self::Missing => false,
            Self::Text(text) => !matching::is_missing(text) && !crate::identifier::is_rounded(text),
            Self::Integer(_) => true,
            Self::Real(value) => value.abs() < MAX_EXACT_INTEGER,
        }
    }
}
