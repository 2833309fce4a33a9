//! The Apache Parquet reader. It reads one row group at a time, and holds a few thousand rows of the selected columns
//! in memory.
//!
//! Only scalar columns and lists of numbers, texts or structs can be read. A field of a struct is named `struct.field`. Unselected columns are not read from
//! disk.

mod arrow_schema;
mod card;
mod chunk;
mod lists;
mod objects;
mod parts;
mod runs;
mod schema;
mod tensors;
mod timedeltas;
mod values;

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use ::parquet::basic::Compression;
use ::parquet::column::reader::ColumnReader;
use ::parquet::errors::ParquetError;
use ::parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};

use self::arrow_schema::ArrowSchema;
pub use self::card::{EMBEDDED_CARD_KEY, embedded_card};
use self::chunk::Chunk;
pub use self::lists::list_of_field;
use self::lists::{ListReader, column_name, first_leaves};
use self::objects::{Field, put_objects};
pub use self::parts::{ParquetFolder, parquet_parts};
use self::tensors::TensorType;
pub use self::timedeltas::{SpanUnits, Timedeltas, timedelta_columns};
pub use self::values::widen_f32;
use self::values::{ColumnClass, Kind, Values};
use crate::Format;
use crate::batch::{Batch, MAX_BATCH_ROWS};
use crate::column_format::ColumnFormat;
use crate::dictionary::{Dictionary, MISSING};
use crate::error::DataError;
use crate::names::Names;
use crate::row::{Cell, Number, Row};
use crate::{ColumnType, ColumnTypes, Notes, Table, Zone};

/// A Parquet file.
pub struct ParquetTable {
    reader: SerializedFileReader<File>,
    /// The index of the first leaf of each of the file's columns.
    first_leaves: Vec<usize>,
    /// The first leaf of each of the `width` selected columns, followed by the other leaves of their lists of structs.
    columns: Vec<Column>,
    width: usize,
    /// The column readers of the open row group for row-wise reading. `batch_chunks` has those for batches.
    chunks: Vec<ColumnReader>,
    batch_chunks: Vec<Chunk>,
    dictionaries: Vec<Dictionary>,
    /// The index of the next row group. `remaining_rows` counts the undecoded rows of the open one.
    group: usize,
    remaining_rows: usize,
    /// The number of rows that the latest call of `decode` buffered. `at` is the index of the next buffered row to
    /// return, and `row` counts all rows returned so far.
    decoded_rows: usize,
    at: usize,
    row: u64,
    zone: Zone,
    /// The column types that were stored when the dataset was registered.
    stored_types: ColumnTypes,
    /// The columns of time spans that are converted, each with the number of ticks in its unit.
    timedeltas: Vec<(String, i64)>,
}

/// A selected column.
struct Column {
    leaf_index: usize,
    /// The Parquet definition level of a cell that has a value. A lower level marks a null.
    max_definition_level: i16,
    kind: Kind,
    definition_levels: Vec<i16>,
    values: Values,
    /// The index of the next value to return from `values`, which omits nulls.
    next_value: usize,
    conversion: Option<Conversion>,
    /// Set if the column holds lists.
    list: Option<ListReader>,
    /// Set if the leaf is a field in a list of structs.
    field: Option<Field>,
}

/// How typed cells are converted: back to the type that their column had at registration, or to another unit.
enum Conversion {
    /// Floating point to whole numbers: pandas writes an integer column as floating point if any of its values is
    /// missing.
    ToWhole,
    /// Integers to dates, parsed with this format.
    ToDates(ColumnFormat),
    /// Time spans to a unit that has this many ticks.
    TicksToUnit(f64),
}

/// 2^63, the smallest positive floating-point number that does not fit in an `i64`.
const MAX_WHOLE: f64 = 9_223_372_036_854_775_808.0;

impl Column {
    /// Returns whether the values are UTC timestamps, which must be converted to the dataset's time zone.
    fn is_instant(&self) -> bool {
        matches!(self.kind, Kind::Instant(_)) || matches!(self.values, Values::Int96(_))
    }

    /// Writes one of this column's values to a cell, and applies the column's type conversion.
    #[inline]
    fn put(&self, (values, at): (&Values, usize), (row, cell): (&mut Row, usize), zone: &Zone) {
        values.put(at, self.kind, (&mut *row, cell), zone);
        match &self.conversion {
            None => {}
            Some(Conversion::ToDates(format)) => format.apply_in_zone(row, cell, zone),
            Some(Conversion::TicksToUnit(ticks_per_unit)) => {
                if let Number::Finite(ticks) = row.number(cell) {
                    row.set_real(cell, ticks / ticks_per_unit);
                }
            }
            Some(Conversion::ToWhole) => {
                if let Cell::Real(number) = row.cell(cell)
                    && number.fract() == 0.0
                    && number.abs() < MAX_WHOLE
                {
                    row.set_integer(cell, number as i64);
                }
            }
        }
    }
}

impl ParquetTable {
    /// Reads the schema.
    ///
    /// # Errors
    /// [`DataError::Malformed`] if the file is not Parquet.
    pub fn new(file: File) -> Result<Self, DataError> {
        let reader = catch_decoder_panic(|| SerializedFileReader::new(file))?;
        let (columns, chunks, batch_chunks, dictionaries) = Default::default();
        let (zone, stored_types) = (Zone::default(), ColumnTypes::default());
        let (group, remaining_rows, decoded_rows, at, row) = (0, 0, 0, 0, 0);
        Ok(Self {
            first_leaves: first_leaves(reader.metadata().file_metadata().schema_descr()),
            reader,
            columns,
            width: 0,
            chunks,
            batch_chunks,
            dictionaries,
            group,
            remaining_rows,
            decoded_rows,
            at,
            row,
            zone,
            stored_types,
            timedeltas: Vec::new(),
        })
    }

    /// Opens a file for its metadata. Returns `None` if it has another format or is unreadable.
    fn open_if_parquet(path: &Path) -> Option<Self> {
        if Format::from_path(path) != Format::Parquet || !path.is_file() {
            return None;
        }
        Self::new(File::open(path).ok()?).ok()
    }

    /// Sets the time zone to which UTC timestamps are converted.
    pub fn in_zone(self, zone: Zone) -> Self {
        Self { zone, ..self }
    }

    /// Sets the units in which time spans are read.
    pub fn with_timedeltas(self, units: &SpanUnits) -> Self {
        if *units == SpanUnits::default() {
            return self;
        }
        let durations =
            ArrowSchema::from_metadata(self.reader.metadata().file_metadata()).durations();
        let in_unit = |(name, ticks): (String, i64)| {
            let ticks_per_unit = ticks * i64::from(units.seconds_of(&name)?);
            Some((name, ticks_per_unit))
        };
        Self { timedeltas: durations.into_iter().filter_map(in_unit).collect(), ..self }
    }

    /// Sets the column types that were stored at registration.
    pub fn with_stored_types(self, stored_types: ColumnTypes) -> Self {
        Self { stored_types, ..self }
    }

    fn column_names(&self) -> Vec<String> {
        let schema = self.reader.metadata().file_metadata().schema_descr();
        self.first_leaves.iter().map(|leaf| column_name(&schema.column(*leaf))).collect()
    }

    /// Removes from `columns` those that this file lacks or that cannot be read as cells, such as raw bytes. Returns one
    /// flag per original column, which is true if the column was kept.
    fn retain_available(&self, columns: &mut Vec<String>) -> Vec<bool> {
        let leaves = self.column_names();
        let leaves = Names::new(leaves.iter().map(String::as_bytes));
        let schema = self.reader.metadata().file_metadata().schema_descr();
        let is_available = |column: &String| match leaves.find(column) {
            Ok(at) => {
                let leaf_index = self.first_leaves[at];
                ColumnClass::from_descriptor(&schema.column(leaf_index)) != ColumnClass::Unsupported
            }
            // An ambiguous name is reported when the column is selected.
            Err(error) => !matches!(error, DataError::MissingColumn { .. }),
        };
        let available: Vec<bool> = columns.iter().map(is_available).collect();
        let mut kept = available.iter();
        columns.retain(|_| kept.next().is_some_and(|available| *available));
        available
    }

    /// Prepares to read a leaf of the column `name` into the cell at this position.
    fn column(&self, name: &str, leaf: usize, cell: usize) -> Result<Column, DataError> {
        let column = || name.to_owned();
        let groups = self.reader.metadata().row_groups();
        if let Some(found) = groups
            .iter()
            .find_map(|group| unsupported_compression(group.column(leaf).compression()))
        {
            return Err(DataError::ColumnType { column: column(), found });
        }
        let descriptor = self.reader.metadata().file_metadata().schema_descr().column(leaf);
        let kind = Kind::from_descriptor(&descriptor)
            .map_err(|found| DataError::ColumnType { column: column(), found })?;
        let values = Values::new(descriptor.physical_type());
        let max_level = descriptor.max_def_level();
        let stored = self.stored_types.get(&descriptor.path().string());
        let field = Field::new(self.reader.metadata().file_metadata().schema_descr(), leaf, cell);
        let timedelta = self.timedeltas.iter().find(|(own, _)| *own == column_name(&descriptor));
        let to_unit = timedelta.map(|(_, ticks)| Conversion::TicksToUnit(*ticks as f64));
        let conversion = match (stored, ColumnClass::from_descriptor(&descriptor)) {
            _ if to_unit.is_some() => to_unit,
            _ if field.is_some() => Some(Conversion::ToWhole),
            (Some(ColumnType::Whole), ColumnClass::Cells(Some(ColumnType::Numbers))) => {
                Some(Conversion::ToWhole)
            }
            (Some(ColumnType::Dates), ColumnClass::Cells(Some(ColumnType::Whole))) => {
                let date = Some("YYYYMMDD".to_owned());
                Some(Conversion::ToDates(ColumnFormat { date, ..ColumnFormat::default() }))
            }
            _ => None,
        };
        Ok(Column {
            leaf_index: leaf,
            max_definition_level: max_level,
            kind,
            definition_levels: Vec::new(),
            values,
            next_value: 0,
            conversion,
            field,
            list: (descriptor.max_rep_level() > 0).then(|| {
                let metadata = self.reader.metadata().file_metadata();
                ListReader::new(
                    &descriptor,
                    TensorType::from_metadata(metadata, &column_name(&descriptor)),
                )
            }),
        })
    }

    /// If the open row group is exhausted, advances to the next non-empty one and returns the result of `open` for each
    /// selected column.
    fn next_group<T>(
        &mut self,
        open: impl Fn(&dyn RowGroupReader, usize) -> Result<T, ParquetError>,
    ) -> Result<Option<Vec<T>>, DataError> {
        let mut chunks = None;
        while self.remaining_rows == 0 && self.group < self.reader.num_row_groups() {
            (self.remaining_rows, chunks) = catch_decoder_panic(|| {
                let group = self.reader.get_row_group(self.group)?;
                let open = |column: &Column| open(group.as_ref(), column.leaf_index);
                let chunks = self.columns.iter().map(open).collect::<Result<_, _>>()?;
                Ok((usize::try_from(group.metadata().num_rows()).unwrap_or(0), Some(chunks)))
            })?;
            self.group += 1;
        }
        Ok(chunks)
    }

    /// Advances row-wise reading to the last `rows` rows of the last row group, unless it has passed that point. Whole
    /// pages are skipped without being decompressed. Row numbers then no longer count from the start of the file.
    pub(crate) fn skip_to_last(&mut self, rows: usize) -> Result<(), DataError> {
        let groups = self.reader.num_row_groups();
        if self.group < groups {
            (self.group, self.remaining_rows) = (groups - 1, 0);
            let chunks = self.next_group(|group, leaf| group.get_column_reader(leaf))?;
            self.chunks = chunks.unwrap_or_default();
        }
        let skipped = self.remaining_rows.saturating_sub(rows);
        for chunk in &mut self.chunks {
            let skip = || match chunk {
                ColumnReader::BoolColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::Int32ColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::Int64ColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::Int96ColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::FloatColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::DoubleColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::ByteArrayColumnReader(reader) => reader.skip_records(skipped),
                ColumnReader::FixedLenByteArrayColumnReader(reader) => reader.skip_records(skipped),
            };
            check_length(catch_decoder_panic(skip)?, skipped)?;
        }
        self.remaining_rows -= skipped;
        if skipped > 0 {
            self.at = self.decoded_rows;
        }
        Ok(())
    }

    /// Decodes the next rows; `false` if there are none.
    fn decode(&mut self) -> Result<bool, DataError> {
        if let Some(chunks) = self.next_group(|group, leaf| group.get_column_reader(leaf))? {
            self.chunks = chunks;
        }
        // One list can have millions of elements.
        let has_lists = self.columns.iter().any(|column| column.list.is_some());
        let requested_rows = self.remaining_rows.min(if has_lists { 1 } else { MAX_BATCH_ROWS });
        if requested_rows == 0 {
            return Ok(false);
        }
        for (column, chunk) in self.columns.iter_mut().zip(&mut self.chunks) {
            column.definition_levels.clear();
            column.next_value = 0;
            let Column { values, definition_levels: levels, list, .. } = column;
            let repetitions = list.as_mut().map(|list| {
                list.repetition_levels.clear();
                &mut list.repetition_levels
            });
            check_length(
                catch_decoder_panic(|| values.read(chunk, requested_rows, levels, repetitions))?,
                requested_rows,
            )?;
        }
        (self.decoded_rows, self.at) = (requested_rows, 0);
        self.remaining_rows -= requested_rows;
        Ok(true)
    }
}

impl Table for ParquetTable {
    fn has_typed_texts(&self) -> bool {
        true
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let leaves = self.column_names();
        let leaves = Names::new(leaves.iter().map(String::as_bytes));
        let leaf_count = self.reader.metadata().file_metadata().schema_descr().num_columns();
        let (mut found, mut other_fields) = (Vec::new(), Vec::new());
        for (cell, name) in columns.iter().enumerate() {
            let at = leaves.find(name)?;
            let first = self.first_leaves[at];
            found.push(self.column(name, first, cell)?);
            for leaf in first + 1..self.first_leaves.get(at + 1).copied().unwrap_or(leaf_count) {
                other_fields.push(self.column(name, leaf, cell)?);
            }
        }
        found.append(&mut other_fields);
        (self.columns, self.width) = (found, columns.len());
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if self.at == self.decoded_rows && !self.decode()? {
            return Ok(false);
        }
        self.row += 1;
        row.start(self.row, self.width);
        for i in 0..self.width {
            let column = &mut self.columns[i];
            if column.field.is_some() {
                put_objects(&self.columns, (&mut *row, i), &self.zone);
                continue;
            }
            if column.list.is_some() {
                column.put_list((&mut *row, i), &self.zone);
                continue;
            }
            let level = column.definition_levels.get(self.at).copied();
            if column.max_definition_level > 0 && level != Some(column.max_definition_level) {
                continue;
            }
            column.put((&column.values, column.next_value), (&mut *row, i), &self.zone);
            column.next_value += 1;
        }
        self.at += 1;
        Ok(true)
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        let open = |group: &dyn RowGroupReader, leaf| {
            let column = group.metadata().schema_descr().column(leaf);
            Ok(Chunk::new(column, group.get_column_page_reader(leaf)?))
        };
        if let Some(chunks) = self.next_group(open)? {
            self.batch_chunks = chunks;
        }
        let (requested_rows, width) = (self.remaining_rows.min(MAX_BATCH_ROWS), self.width);
        if requested_rows == 0 {
            return Ok(false);
        }
        batch.start(width);
        self.dictionaries.resize_with(width, || Dictionary::new(width));
        let encoded = self.dictionaries.iter_mut().zip(&mut batch.columns);
        for ((column, chunk), (dictionary, encoded)) in
            self.columns.iter().zip(&mut self.batch_chunks).zip(encoded)
        {
            dictionary.start(encoded, false);
            if column.list.is_some() {
                encoded.codes.resize(requested_rows, MISSING);
                continue;
            }
            let put = |values: &Values, at, cell: (&mut Row, usize)| {
                column.put((values, at), cell, &self.zone)
            };
            catch_decoder_panic(|| chunk.read(requested_rows, (dictionary, encoded), put))?;
            check_length(encoded.codes.len(), requested_rows)?;
        }
        batch.rows = requested_rows;
        self.remaining_rows -= requested_rows;
        Ok(true)
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.column_names())
    }

    fn notes(&self) -> Notes {
        let schema = self.reader.metadata().file_metadata().schema_descr();
        let name = |column: &Column| column_name(&schema.column(column.leaf_index));
        let instants =
            self.columns.iter().filter(|column| column.is_instant() && column.field.is_none());
        let instants = instants.map(name).collect();
        let types = self.columns.iter().filter_map(|column| {
            let ColumnClass::Cells(found) =
                ColumnClass::from_descriptor(&schema.column(column.leaf_index))
            else {
                return None;
            };
            Some((name(column), found?))
        });
        Notes { instants, types: types.collect(), ..Notes::default() }
    }
}

/// Checks that a column has as many rows as its row group declares.
fn check_length(read: usize, requested_rows: usize) -> Result<(), DataError> {
    if read == requested_rows {
        return Ok(());
    }
    let problem = "columns of different lengths; was the file written completely?";
    Err(DataError::Malformed(format!("not a readable Parquet file: {problem}")))
}

/// Opens one file of a Parquet folder.
fn open_part(path: &Path) -> Result<ParquetTable, DataError> {
    let file =
        File::open(path).map_err(|source| DataError::Io { path: path.to_owned(), source })?;
    ParquetTable::new(file).map_err(|error| with_part_path(error, path))
}

/// Adds `path`, one file of a Parquet folder, to an error.
fn with_part_path(error: DataError, path: &Path) -> DataError {
    match error {
        error @ DataError::Io { .. } => error.with_file(path),
        error => DataError::Malformed(format!("{}: {error}", path.display())),
    }
}

/// Returns the error message for an unsupported compression codec.
fn unsupported_compression(compression: Compression) -> Option<String> {
    let name = match compression {
        Compression::BROTLI(_) => "Brotli",
        Compression::LZO => "LZO",
        _ => return None,
    };
    Some(format!(
        "compressed with {name}, which is not supported: write the file with Zstandard or Snappy"
    ))
}

/// Runs a step of the decoder. The `parquet` crate returns an error for most corrupt files but panics on some, such as
/// those with negative offsets in the metadata. Both become a `DataError`, so that a corrupt file cannot stop a node.
fn catch_decoder_panic<T>(step: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, DataError> {
    let text = match catch_unwind(AssertUnwindSafe(step)) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "its metadata is inconsistent".to_owned(),
    };
    Err(DataError::Malformed(format!("not a readable Parquet file: {text}")))
}
