//! Writes the converted table as Parquet or CSV. The file is renamed into place when complete, so a node never reads a
//! partial table.

use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parquet::basic::{
    Compression, ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical,
};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type as Schema;
use tempfile::NamedTempFile;
use tributary_data::source::EMBEDDED_CARD_KEY;
use tributary_value::calendar::Moment;

use crate::cells::{Cells, Type};
use crate::column::Column;
use crate::dates::timestamp_text;
use crate::{ConvertError, Options, temporary_beside};

/// The file being written.
pub(crate) struct Output {
    path: PathBuf,
    temporary: NamedTempFile,
    writer: Writer,
}

enum Writer {
    Parquet(Box<SerializedFileWriter<File>>),
    Csv(Box<csv::Writer<File>>),
}

/// Checks, before any work is done, that `out` may be written.
pub(crate) fn check_target(out: &Path, options: &Options) -> Result<(), ConvertError> {
    let problem = if !has_extension(out, "parquet") && !has_extension(out, "csv") {
        "the output file name must end in .parquet or .csv"
    } else if !out.exists() {
        return Ok(());
    } else if out.canonicalize().ok() == options.file.canonicalize().ok() {
        "the output would overwrite the input file: choose another --out"
    } else if !options.replace {
        "the file already exists: choose another --out, or pass --replace"
    } else {
        return Ok(());
    };
    Err(ConvertError::for_path(out, problem))
}

impl Output {
    /// Starts the file. A Parquet file carries the text of its `card`, unless that is empty.
    pub(crate) fn create(
        path: &Path,
        columns: &[Column],
        card: String,
    ) -> Result<Self, ConvertError> {
        let temporary = temporary_beside(path)?;
        let start = || -> Result<Writer, Box<dyn Error>> {
            let file = temporary.as_file().try_clone()?;
            if has_extension(path, "csv") {
                let mut writer = csv::Writer::from_writer(file);
                writer.write_record(columns.iter().map(|column| &column.name))?;
                return Ok(Writer::Csv(Box::new(writer)));
            }
            let fields = columns.iter().map(parquet_field).collect::<Result<_, _>>()?;
            let schema = Schema::group_type_builder("table").with_fields(fields).build()?;
            let metadata =
                (!card.is_empty()).then(|| vec![KeyValue::new(EMBEDDED_CARD_KEY.to_owned(), card)]);
            let properties = WriterProperties::builder()
                .set_compression(Compression::SNAPPY)
                .set_key_value_metadata(metadata)
                .build();
            Ok(Writer::Parquet(Box::new(SerializedFileWriter::new(
                file,
                schema.into(),
                properties.into(),
            )?)))
        };
        let writer = start().map_err(|error| ConvertError::for_path(path, error))?;
        Ok(Self { path: path.to_owned(), temporary, writer })
    }

    /// Appends a chunk of rows, given as the same number of cells for each column.
    pub(crate) fn write(&mut self, chunk: &[Cells]) -> Result<(), ConvertError> {
        match &mut self.writer {
            Writer::Parquet(writer) => {
                write_row_group(writer, chunk).map_err(|e| ConvertError::for_path(&self.path, e))
            }
            Writer::Csv(writer) => (0..)
                .map_while(|row| {
                    chunk.iter().map(|cells| csv_cell(cells, row)).collect::<Option<Vec<_>>>()
                })
                .try_for_each(|record| writer.write_record(record))
                .map_err(|error| ConvertError::for_path(&self.path, error)),
        }
    }

    /// Completes the file, which was converted from `original`, and renames it into place.
    pub(crate) fn finish(self, original: &Path) -> Result<(), ConvertError> {
        let Self { path, temporary, writer } = self;
        let finish = || -> Result<(), Box<dyn Error>> {
            match writer {
                Writer::Parquet(writer) => drop(writer.close()?),
                Writer::Csv(mut writer) => writer.flush()?,
            }
            Ok(put_in_place(temporary, &path, original)?)
        };
        finish().map_err(|error| ConvertError::for_path(&path, error))
    }
}

/// Renames a file to `path`, with the group and mode of the file that it replaces. If it replaces no file, it gets
/// those of `original`.
pub(crate) fn put_in_place(
    temporary: NamedTempFile,
    path: &Path,
    original: &Path,
) -> io::Result<()> {
    let permission_source = fs::metadata(path).or_else(|_| fs::metadata(original))?;
    // If the group cannot be set, clear the group permissions so that they do not apply to another group.
    let has_group = fchown(temporary.as_file(), None, Some(permission_source.gid())).is_ok();
    let mask = if has_group { 0o666 } else { 0o606 };
    let mode = permission_source.mode() & mask | 0o600;
    temporary.as_file().set_permissions(fs::Permissions::from_mode(mode))?;
    temporary.as_file().sync_all()?;
    temporary.persist(path)?;
    Ok(())
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case(wanted))
}

fn parquet_field(column: &Column) -> Result<Arc<Schema>, ParquetError> {
    let plain = |physical| Schema::primitive_type_builder(&column.name, physical);
    let builder = match column.output_type() {
        Type::Integer => plain(Physical::INT64),
        Type::Single => plain(Physical::FLOAT),
        Type::Double => plain(Physical::DOUBLE),
        Type::Text => plain(Physical::BYTE_ARRAY).with_converted_type(ConvertedType::UTF8),
        Type::Date => plain(Physical::INT32).with_converted_type(ConvertedType::DATE),
        // Not adjusted to UTC: none of the input formats stores a time zone.
        Type::Timestamp => plain(Physical::INT64)
            .with_logical_type(Some(LogicalType::timestamp(false, TimeUnit::MILLIS))),
    };
    builder.with_repetition(Repetition::OPTIONAL).build().map(Arc::new)
}

fn write_row_group(
    writer: &mut SerializedFileWriter<File>,
    chunk: &[Cells],
) -> Result<(), ParquetError> {
    let mismatch = || ParquetError::General("a column does not match its type".into());
    let mut group = writer.next_row_group()?;
    for cells in chunk {
        let mut column = group.next_column()?.ok_or_else(mismatch)?;
        match (column.untyped(), cells) {
            (
                ColumnWriter::Int64ColumnWriter(column_writer),
                Cells::Integers(cells) | Cells::Timestamps(cells),
            ) => write_cells(column_writer, cells, |value| *value),
            (ColumnWriter::Int32ColumnWriter(column_writer), Cells::Dates(cells)) => {
                write_cells(column_writer, cells, |value| *value)
            }
            (ColumnWriter::FloatColumnWriter(column_writer), Cells::Singles(cells)) => {
                write_cells(column_writer, cells, |value| *value)
            }
            (ColumnWriter::DoubleColumnWriter(column_writer), Cells::Doubles(cells)) => {
                write_cells(column_writer, cells, |value| *value)
            }
            (ColumnWriter::ByteArrayColumnWriter(column_writer), Cells::Texts(cells)) => {
                write_cells(column_writer, cells, |text| ByteArray::from(text.as_str()))
            }
            _ => Err(mismatch()),
        }?;
        column.close()?;
    }
    group.close().map(drop)
}

fn write_cells<P: DataType, T>(
    writer: &mut ColumnWriterImpl<'_, P>,
    cells: &[Option<T>],
    physical: impl Fn(&T) -> P::T,
) -> Result<(), ParquetError> {
    let values: Vec<P::T> = cells.iter().flatten().map(physical).collect();
    // Parquet definition levels: 1 for a present value, 0 for a missing one.
    let levels: Vec<i16> = cells.iter().map(|cell| i16::from(cell.is_some())).collect();
    writer.write_batch(&values, Some(&levels), None).map(drop)
}

/// The text of a cell, empty if it is missing; `None` after the last row.
fn csv_cell(cells: &Cells, row: usize) -> Option<String> {
    let text = match cells {
        Cells::Integers(cells) => cells.get(row)?.map(|value| value.to_string()),
        Cells::Singles(cells) => cells.get(row)?.map(|value| value.to_string()),
        Cells::Doubles(cells) => cells.get(row)?.map(|value| value.to_string()),
        Cells::Texts(cells) => cells.get(row)?.clone(),
        Cells::Dates(cells) => {
            cells.get(row)?.map(|days| Moment { days: days.into(), seconds: None }.to_string())
        }
        Cells::Timestamps(cells) => cells.get(row)?.map(timestamp_text),
    };
    Some(text.unwrap_or_default())
}
