//! The reader of NumPy's `.npy` and `.npz` files. Each array is a column, whose first dimension counts the records.
//!
//! An array of one dimension has ordinary cells, and any other has an array in each cell. Whether a file can be opened
//! depends only on its headers and its length.

mod header;
mod stored;

use std::io::{self, Read as _};
use std::path::Path;

use tributary_value::array::{MAX_ARRAY_DIMENSIONS, MAX_ARRAY_ELEMENTS, count_elements};

use self::header::Header;
pub(crate) use self::header::MAGIC;
use self::stored::{StoredArray, Stream};
use super::container::io_error;
use crate::array::transpose;
use crate::error::DataError;
use crate::{Names, Row, Table};

/// In Fortran order every record is spread over the whole array. Such an array is read in at most this many passes,
/// each of which holds its share of the records in memory, and at least [`MIN_PASS_BYTES`].
const MAX_PASSES: u64 = 8;
const MIN_PASS_BYTES: u64 = 16 << 20;

/// A `.npy` or `.npz` file.
pub(crate) struct NumpyTable {
    arrays: Vec<Array>,
    selected: Vec<Column>,
    rows: u64,
    /// Number of rows returned so far.
    row: u64,
}

/// An array whose header agrees with its length.
#[derive(Clone)]
struct Array {
    stored: StoredArray,
    header: Header,
    rows: u64,
    /// The shape of one record.
    shape: Vec<u32>,
}

/// A selected array.
struct Column {
    array: Array,
    /// The open stream of an array in C order.
    stream: Option<Stream>,
    /// For Fortran order, the records of the current pass, one after another.
    pass: Vec<u8>,
    record: Vec<u8>,
    elements: Vec<f32>,
}

impl NumpyTable {
    /// Reads the headers.
    pub(crate) fn new(path: &Path) -> Result<Self, DataError> {
        let arrays = StoredArray::list(path)?.into_iter().map(Array::new);
        let arrays = arrays.collect::<Result<Vec<_>, _>>()?;
        let first = arrays.first().ok_or(DataError::Empty)?;
        if let Some(other) = arrays.iter().find(|array| array.rows != first.rows) {
            return Err(DataError::Malformed(format!(
                "the array {:?} has {} records, but {:?} has {}: save only arrays whose first dimension counts the \
                 same records",
                first.stored.name, first.rows, other.stored.name, other.rows
            )));
        }
        Ok(Self { rows: first.rows, arrays, selected: Vec::new(), row: 0 })
    }
}

impl Table for NumpyTable {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::new(self.arrays.iter().map(|array| array.stored.name.as_bytes()));
        let select = |name: &String| {
            let (array, (pass, record, elements)) =
                (self.arrays[names.find(name)?].clone(), Default::default());
            Ok(Column { array, stream: None, pass, record, elements })
        };
        self.selected = columns.iter().map(select).collect::<Result<_, DataError>>()?;
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if self.row == self.rows {
            return Ok(false);
        }
        row.start(self.row + 1, self.selected.len());
        for (cell, column) in self.selected.iter_mut().enumerate() {
            column.read(self.row).map_err(|error| column.array.explain(error))?;
            column.put((&mut *row, cell));
        }
        self.row += 1;
        Ok(true)
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.arrays.iter().map(|array| array.stored.name.clone()).collect())
    }

    fn has_typed_texts(&self) -> bool {
        true
    }
}

impl Array {
    fn new(stored: StoredArray) -> Result<Self, DataError> {
        let refusal = |problem: &str| {
            DataError::Unsupported(format!("the array {:?} {problem}", stored.name))
        };
        let mut stream = stored.open().map_err(io_error(&stored.path))?;
        let header = Header::read(&mut stream).map_err(|problem| refusal(&problem))?;
        let Some((&rows, sizes)) = header.shape.split_first() else {
            return Err(refusal(
                "is a single value, but its first dimension must count the records: remove it",
            ));
        };
        let shape: Vec<u32> =
            sizes.iter().map(|size| u32::try_from(*size).unwrap_or(u32::MAX)).collect();
        let elements = count_elements(&shape);
        if shape.len() > MAX_ARRAY_DIMENSIONS || !(1..=MAX_ARRAY_ELEMENTS).contains(&elements) {
            return Err(refusal(&format!(
                "has records of the shape {sizes:?}, but a record must have 1 to {MAX_ARRAY_ELEMENTS} elements in at \
                 most {MAX_ARRAY_DIMENSIONS} dimensions: crop, resample or tile it"
            )));
        }
        if !shape.is_empty() && !header.element.is_number() {
            return Err(refusal(
                "has several texts or dates in each record: save each column as an array",
            ));
        }
        let bytes = rows.checked_mul((elements * header.element.bytes) as u64);
        if bytes.and_then(|bytes| bytes.checked_add(header.bytes)) != Some(stored.bytes) {
            return Err(refusal(
                "does not have the length that its header states: copy or save the file again",
            ));
        }
        Ok(Self { stored, header, rows, shape })
    }

    fn is_fortran(&self) -> bool {
        self.header.is_fortran && !self.shape.is_empty()
    }

    /// Opens the array at its first element.
    fn open(&self) -> io::Result<Stream> {
        let mut stream = self.stored.open()?;
        skip(&mut stream, self.header.bytes)?;
        Ok(stream)
    }

    fn explain(&self, error: io::Error) -> DataError {
        if error.raw_os_error().is_some() {
            return io_error(&self.stored.path)(error);
        }
        DataError::Malformed(format!(
            "the array {:?} is damaged ({error}): copy or save the file again",
            self.stored.name
        ))
    }
}

impl Column {
    /// Reads the bytes of the record with this index, which must follow the last one.
    fn read(&mut self, row: u64) -> io::Result<()> {
        let array = &self.array;
        let record_bytes = count_elements(&array.shape) * array.header.element.bytes;
        self.record.resize(record_bytes, 0);
        if array.is_fortran() {
            let per_pass =
                array.rows.div_ceil(MAX_PASSES).max(MIN_PASS_BYTES / record_bytes as u64);
            if row.is_multiple_of(per_pass) {
                self.read_pass(row, per_pass.min(array.rows - row))?;
            }
            let start = (row % per_pass) as usize * record_bytes;
            self.record.copy_from_slice(&self.pass[start..start + record_bytes]);
            return Ok(());
        }
        let stream = match &mut self.stream {
            Some(stream) => stream,
            unopened => unopened.insert(array.open()?),
        };
        stream.read_exact(&mut self.record)?;
        if row + 1 == array.rows { array.stored.verify(stream) } else { Ok(()) }
    }

    /// Collects `count` records from `first` on, from an array in Fortran order.
    fn read_pass(&mut self, first: u64, count: u64) -> io::Result<()> {
        let (array, record_bytes) = (&self.array, self.record.len());
        let (size, mut stream) = (array.header.element.bytes, array.open()?);
        let mut run = vec![0; count as usize * size];
        self.pass.resize(count as usize * record_bytes, 0);
        for offset in (0..record_bytes).step_by(size) {
            skip(&mut stream, first * size as u64)?;
            stream.read_exact(&mut run)?;
            skip(&mut stream, (array.rows - first - count) * size as u64)?;
            for (record, element) in self.pass.chunks_mut(record_bytes).zip(run.chunks(size)) {
                record[offset..offset + size].copy_from_slice(element);
            }
        }
        array.stored.verify(&stream)
    }

    fn put(&mut self, (row, cell): (&mut Row, usize)) {
        let (shape, element) = (&self.array.shape, self.array.header.element);
        if shape.is_empty() {
            return element.put(&self.record, (row, cell));
        }
        self.elements.clear();
        element.convert(&self.record, &mut self.elements);
        if !self.array.is_fortran() {
            return row.set_array(cell, shape, &self.elements);
        }
        let (stored, mut ordered) = (Vec::from_iter(shape.iter().rev().copied()), Vec::new());
        transpose((&stored, &self.elements), &Vec::from_iter((0..shape.len()).rev()), &mut ordered);
        row.set_array(cell, shape, &ordered);
    }
}

/// Reads past `count` bytes. If the stream ends first, the next read or the checksum fails.
fn skip(stream: &mut Stream, count: u64) -> io::Result<()> {
    io::copy(&mut stream.by_ref().take(count), &mut io::sink()).map(drop)
}
