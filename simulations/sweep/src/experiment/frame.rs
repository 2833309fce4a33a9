//! A minimal data frame for machine-readable results: named, typed columns that are written as Parquet or CSV.

use std::str::FromStr;
use std::sync::Arc;

use parquet::basic::{Compression, LogicalType, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
pub use parquet::errors::ParquetError as Error;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};

use tributary_federation::tables::text_table::add_line;

/// A column of strings (`Text`), integers (`Integer`) or floats (`Real`). `None` is a missing value.
#[derive(Debug, Clone, PartialEq)]
pub enum Column {
    Text(Vec<Option<String>>),
    Integer(Vec<Option<i64>>),
    Real(Vec<Option<f64>>),
}

/// Columns of the same length.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Frame(Vec<(String, Column)>);

impl Column {
    /// Creates a column from texts. It is numeric if all texts that are not `None` parse as numbers.
    pub fn from_texts(texts: Vec<Option<String>>) -> Self {
        if let Some(integers) = parse_numbers(&texts) {
            return Self::Integer(integers);
        }
        match parse_numbers(&texts) {
            Some(real) => Self::Real(real),
            None => Self::Text(texts),
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Text(cells) => cells.len(),
            Self::Integer(cells) => cells.len(),
            Self::Real(cells) => cells.len(),
        }
    }

    /// Formats one value for CSV; a missing value is empty.
    fn cell(&self, row: usize) -> String {
        match self {
            Self::Text(cells) => cells.get(row).cloned().flatten(),
            Self::Integer(cells) => cells.get(row).copied().flatten().map(|n| n.to_string()),
            Self::Real(cells) => cells.get(row).copied().flatten().map(|x| x.to_string()),
        }
        .unwrap_or_default()
    }

    fn field(&self, name: &str) -> Result<TypePtr, Error> {
        let (physical, logical) = match self {
            Self::Text(_) => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
            Self::Integer(_) => (Physical::INT64, None),
            Self::Real(_) => (Physical::DOUBLE, None),
        };
        Type::primitive_type_builder(name, physical)
            .with_logical_type(logical)
            .build()
            .map(Arc::new)
    }

    fn write(&self, writer: &mut ColumnWriter<'_>) -> Result<(), Error> {
        match (self, writer) {
            (Self::Text(cells), ColumnWriter::ByteArrayColumnWriter(writer)) => {
                let texts: Vec<ByteArray> =
                    cells.iter().flatten().map(|text| ByteArray::from(text.as_str())).collect();
                writer.write_batch(&texts, Some(&definition_levels(cells)), None)?;
            }
            (Self::Integer(cells), ColumnWriter::Int64ColumnWriter(writer)) => {
                let numbers: Vec<i64> = cells.iter().copied().flatten().collect();
                writer.write_batch(&numbers, Some(&definition_levels(cells)), None)?;
            }
            (Self::Real(cells), ColumnWriter::DoubleColumnWriter(writer)) => {
                let numbers: Vec<f64> = cells.iter().copied().flatten().collect();
                writer.write_batch(&numbers, Some(&definition_levels(cells)), None)?;
            }
            _ => {
                return Err(Error::General(
                    "the column's type does not match its Parquet writer".to_owned(),
                ));
            }
        }
        Ok(())
    }
}

impl Frame {
    /// Replaces the column of this name, or appends it.
    pub fn set(&mut self, name: &str, column: Column) {
        match self.0.iter_mut().find(|(own, _)| own == name) {
            Some((_, own)) => *own = column,
            None => self.push(name, column),
        }
    }

    /// Appends a column.
    pub fn push(&mut self, name: &str, column: Column) {
        self.0.push((name.to_owned(), column));
    }

    /// Appends the columns of another frame.
    pub fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Number of rows.
    fn len(&self) -> usize {
        self.0.first().map_or(0, |(_, column)| column.len())
    }

    /// Encodes the frame as a Parquet file.
    pub fn parquet(&self) -> Result<Vec<u8>, Error> {
        let fields: Result<Vec<TypePtr>, _> =
            self.0.iter().map(|(name, column)| column.field(name)).collect();
        let schema = Type::group_type_builder("results").with_fields(fields?).build()?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let mut writer =
            SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties))?;
        if self.len() > 0 {
            let mut group = writer.next_row_group()?;
            for (_, column) in &self.0 {
                if let Some(mut writer) = group.next_column()? {
                    column.write(writer.untyped())?;
                    writer.close()?;
                }
            }
            group.close()?;
        }
        writer.into_inner()
    }

    /// Encodes the frame as CSV with a header line.
    pub fn csv(&self) -> String {
        let mut out = Vec::new();
        add_line(self.0.iter().map(|(name, _)| name), &mut out);
        for row in 0..self.len() {
            add_line(self.0.iter().map(|(_, column)| column.cell(row)), &mut out);
        }
        String::from_utf8_lossy(&out).into_owned()
    }
}

/// Parses all texts as `N`, or returns `None` if any fails.
fn parse_numbers<N: FromStr>(texts: &[Option<String>]) -> Option<Vec<Option<N>>> {
    let number = |text: &Option<String>| match text {
        Some(text) => text.parse().ok().map(Some),
        None => Some(None),
    };
    texts.iter().map(number).collect()
}

/// Returns Parquet's definition levels, which mark the cells that are present.
fn definition_levels<T>(cells: &[Option<T>]) -> Vec<i16> {
    cells.iter().map(|cell| i16::from(cell.is_some())).collect()
}

#[cfg(test)]
mod tests {
    use parquet::file::reader::{FileReader as _, SerializedFileReader};
    use parquet::record::Field;

    use super::*;

    fn frame() -> Frame {
        let text = |text: &str| Some(text.to_owned());
        let mut frame = Frame::default();
        frame.push("what", Column::from_texts(vec![text("a, \"b\""), None]));
        frame.push("partition.alpha", Column::from_texts(vec![text("0.1"), text("1")]));
        frame.push("agencies", Column::from_texts(vec![text("4"), None]));
        frame
    }

    #[test]
    fn csv_quotes_texts_and_a_column_without_values_has_integer_type() {
        let csv = "what,partition.alpha,agencies\n\"a, \"\"b\"\"\",0.1,4\n,1,\n";
        assert_eq!(frame().csv(), csv);
        assert_eq!(Column::from_texts(vec![None]), Column::Integer(vec![None]));
    }

    #[test]
    fn parquet_keeps_types_and_missing_cells() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.parquet");
        std::fs::write(&path, frame().parquet().unwrap()).unwrap();
        let reader = SerializedFileReader::new(std::fs::File::open(&path).unwrap()).unwrap();
        let row = |row: parquet::record::Row| {
            row.into_columns().into_iter().map(|(_, field)| field).collect::<Vec<_>>()
        };
        let rows: Vec<_> = reader.get_row_iter(None).unwrap().map(|r| row(r.unwrap())).collect();
        let first = [Field::Str("a, \"b\"".into()), Field::Double(0.1), Field::Long(4)];
        assert_eq!(rows, [first, [Field::Null, Field::Double(1.0), Field::Null]]);
    }
}
