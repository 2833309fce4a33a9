//! Converts values of Parquet's physical and logical types to cells.

use std::ops::Range;

use ::parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type};
use ::parquet::column::reader::ColumnReader;
use ::parquet::data_type::{ByteArray, FixedLenByteArray, Int96};
use ::parquet::errors::ParquetError;
use ::parquet::schema::types::ColumnDescriptor;

use super::lists::{list_path, object_list_path};
use crate::dictionary::Dictionary;
use crate::row::{Number, Row};
use crate::{ColumnType, Zone};
use tributary_value::calendar::{Moment, SECONDS_PER_DAY};

/// The logical interpretation of a column's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The physical type, with no further interpretation.
    Plain,
    /// An unsigned integer.
    Unsigned,
    /// A fixed-point decimal with this many digits after the decimal point.
    Decimal(u32),
    /// Days since 1970-01-01.
    Date,
    /// A time since midnight, with this many ticks per second.
    Time(i64),
    /// A timestamp without a time zone, counted from 1970-01-01T00:00:00, with this many ticks per second.
    Timestamp(i64),
    /// A UTC timestamp, with this many ticks per second.
    Instant(i64),
    /// A 16-byte UUID.
    Uuid,
    /// A floating-point number of 16 bits.
    Half,
}

impl Kind {
    /// Returns a column's interpretation, or a description of its type if that is unsupported.
    pub(super) fn from_descriptor(column: &ColumnDescriptor) -> Result<Self, String> {
        let is_field = object_list_path(column).is_some();
        if column.max_rep_level() > 0 && list_path(column).is_none() && !is_field {
            return Err("a list, but a cell must hold one value".into());
        }
        let physical = column.physical_type();
        let scale = || u32::try_from(column.type_scale()).unwrap_or(0);
        let kind = match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Decimal(_)), _) | (None, ConvertedType::DECIMAL) => {
                Self::Decimal(scale())
            }
            (Some(LogicalType::Date), _) | (None, ConvertedType::DATE) => Self::Date,
            (Some(LogicalType::Time(time)), _) => Self::Time(unit_ticks_per_second(time.unit)),
            (Some(LogicalType::Timestamp(time)), _) if time.is_adjusted_to_u_t_c => {
                Self::Instant(unit_ticks_per_second(time.unit))
            }
            (Some(LogicalType::Timestamp(time)), _) => {
                Self::Timestamp(unit_ticks_per_second(time.unit))
            }
            (None, ConvertedType::TIME_MILLIS) => Self::Time(1000),
            (None, ConvertedType::TIME_MICROS) => Self::Time(1_000_000),
            // The legacy converted types always denote UTC.
            (None, ConvertedType::TIMESTAMP_MILLIS) => Self::Instant(1000),
            (None, ConvertedType::TIMESTAMP_MICROS) => Self::Instant(1_000_000),
            (Some(LogicalType::Integer(int)), _) if !int.is_signed => Self::Unsigned,
            (
                None,
                ConvertedType::UINT_8
                | ConvertedType::UINT_16
                | ConvertedType::UINT_32
                | ConvertedType::UINT_64,
            ) => Self::Unsigned,
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Float16), _) => Self::Half,
            _ => Self::Plain,
        };
        match (physical, kind) {
            // One row can add a field to a list of structs, which must not make that list unreadable.
            (Type::FIXED_LEN_BYTE_ARRAY, _) if is_field && column.type_length() > 16 => {
                Ok(Self::Plain)
            }
            _ if is_field => Ok(kind),
            (Type::FIXED_LEN_BYTE_ARRAY, Self::Plain) => {
                Err("a binary type without a text form".into())
            }
            (Type::FIXED_LEN_BYTE_ARRAY, Self::Decimal(_)) if column.type_length() > 16 => {
                Err("a decimal of more than 38 digits".into())
            }
            _ => Ok(kind),
        }
    }
}

/// A column's type in one file, reduced to the distinctions that affect how cells are read. It is compared with the
/// column's type in the table's other files, and with the type that was stored for the column earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ColumnClass {
    /// The null type, which some writers use for a column without values.
    AllNull,
    /// A supported type, with its [`ColumnType`] if it holds dates or numbers.
    Cells(Option<ColumnType>),
    /// Raw bytes, or lists of anything but numbers, texts and structs, which cannot be cells.
    Unsupported,
}

impl ColumnClass {
    pub(super) fn from_descriptor(column: &ColumnDescriptor) -> Self {
        if matches!(column.logical_type_ref(), Some(LogicalType::Unknown)) {
            return Self::AllNull;
        }
        let Ok(kind) = Kind::from_descriptor(column) else { return Self::Unsupported };
        if column.max_rep_level() > 0 {
            return Self::Cells(None);
        }
        Self::Cells(match (kind, column.physical_type()) {
            (Kind::Date | Kind::Timestamp(_) | Kind::Instant(_), _)
            | (Kind::Plain, Type::INT96) => Some(ColumnType::Dates),
            (Kind::Unsigned | Kind::Decimal(0), _) | (Kind::Plain, Type::INT32 | Type::INT64) => {
                Some(ColumnType::Whole)
            }
            (Kind::Decimal(_) | Kind::Half, _) | (Kind::Plain, Type::FLOAT | Type::DOUBLE) => {
                Some(ColumnType::Numbers)
            }
            (Kind::Time(_) | Kind::Uuid | Kind::Plain, _) => None,
        })
    }
}

fn unit_ticks_per_second(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::MILLIS => 1000,
        TimeUnit::MICROS => 1_000_000,
        TimeUnit::NANOS => 1_000_000_000,
    }
}

/// The decoded non-null values of a batch.
pub(super) enum Values {
    Bool(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    Int96(Vec<Int96>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(Vec<ByteArray>),
    Fixed(Vec<FixedLenByteArray>),
}

impl Values {
    pub(super) fn new(physical: Type) -> Self {
        match physical {
            Type::BOOLEAN => Self::Bool(Vec::new()),
            Type::INT32 => Self::Int32(Vec::new()),
            Type::INT64 => Self::Int64(Vec::new()),
            Type::INT96 => Self::Int96(Vec::new()),
            Type::FLOAT => Self::Float(Vec::new()),
            Type::DOUBLE => Self::Double(Vec::new()),
            Type::BYTE_ARRAY => Self::Bytes(Vec::new()),
            Type::FIXED_LEN_BYTE_ARRAY => Self::Fixed(Vec::new()),
        }
    }

    /// Reads up to `wanted` records and their definition levels, and the repetition levels of a list. Returns the number read.
    pub(super) fn read(
        &mut self,
        from: &mut ColumnReader,
        wanted: usize,
        levels: &mut Vec<i16>,
        repetition_levels: Option<&mut Vec<i16>>,
    ) -> Result<usize, ParquetError> {
        macro_rules! read {
            ($reader:expr, $values:expr) => {{
                $values.clear();
                $reader.read_records(wanted, Some(levels), repetition_levels, $values)?
            }};
        }
        let (records, ..) = match (from, self) {
            (ColumnReader::BoolColumnReader(r), Self::Bool(v)) => read!(r, v),
            (ColumnReader::Int32ColumnReader(r), Self::Int32(v)) => read!(r, v),
            (ColumnReader::Int64ColumnReader(r), Self::Int64(v)) => read!(r, v),
            (ColumnReader::Int96ColumnReader(r), Self::Int96(v)) => read!(r, v),
            (ColumnReader::FloatColumnReader(r), Self::Float(v)) => read!(r, v),
            (ColumnReader::DoubleColumnReader(r), Self::Double(v)) => read!(r, v),
            (ColumnReader::ByteArrayColumnReader(r), Self::Bytes(v)) => read!(r, v),
            (ColumnReader::FixedLenByteArrayColumnReader(r), Self::Fixed(v)) => read!(r, v),
            _ => return Err(ParquetError::General("a column changes its type".into())),
        };
        Ok(records)
    }

    /// Returns the number of values.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Bool(values) => values.len(),
            Self::Int32(values) => values.len(),
            Self::Int64(values) => values.len(),
            Self::Int96(values) => values.len(),
            Self::Float(values) => values.len(),
            Self::Double(values) => values.len(),
            Self::Bytes(values) => values.len(),
            Self::Fixed(values) => values.len(),
        }
    }

    /// Calls `on_code` with the dictionary code of each value in this range. `put` converts a value to a cell.
    #[inline(never)]
    pub(super) fn codes(
        &self,
        indices: Range<usize>,
        (dictionary, new_cells): (&mut Dictionary, &mut Row),
        put: &impl Fn(&Self, usize, (&mut Row, usize)),
        mut on_code: impl FnMut(u32),
    ) {
        macro_rules! codes {
            ($values:expr, $code:ident, |$value:ident| $key:expr) => {
                for (at, $value) in indices.clone().zip($values.get(indices).unwrap_or_default()) {
                    on_code(
                        dictionary.$code($key, new_cells, |row, cell| put(self, at, (row, cell))),
                    );
                }
            };
        }
        // Identifiers are usually 64-bit integers.
        if let Self::Int64(values) = self {
            let values = values.get(indices.clone()).unwrap_or_default();
            dictionary.prefetch(values.iter().map(|value| value.cast_unsigned().into()));
        }
        let joined =
            |words: &[u32]| words.iter().fold(0, |all, word| all << 32 | u128::from(*word));
        match self {
            Self::Bool(values) => codes!(values, code, |value| u128::from(*value)),
            Self::Int32(values) => codes!(values, code, |value| value.cast_unsigned().into()),
            Self::Int64(values) => codes!(values, code, |value| value.cast_unsigned().into()),
            Self::Int96(values) => codes!(values, code, |value| joined(value.data())),
            Self::Float(values) => codes!(values, code, |value| value.to_bits().into()),
            Self::Double(values) => codes!(values, code, |value| value.to_bits().into()),
            Self::Bytes(values) => {
                codes!(values, code_of_text, |value| (value.data(), value.len()))
            }
            Self::Fixed(values) => {
                codes!(values, code_of_text, |value| (value.data(), value.len()))
            }
        }
    }

    /// Writes the value at index `at` to a row's cell. The cell stays missing if the index is out of range.
    pub(super) fn put(&self, at: usize, kind: Kind, (row, cell): (&mut Row, usize), zone: &Zone) {
        match self {
            Self::Bool(values) => {
                let text = |value: &bool| if *value { "true" } else { "false" };
                if let Some(value) = values.get(at) {
                    row.set_text(cell, text(value).as_bytes());
                }
            }
            Self::Int32(values) => {
                if let Some(value) = values.get(at) {
                    let unsigned = kind == Kind::Unsigned;
                    let value = if unsigned { i64::from(*value as u32) } else { i64::from(*value) };
                    put_integer(value, kind, (row, cell), zone);
                }
            }
            Self::Int64(values) => match values.get(at) {
                Some(value) if kind == Kind::Unsigned && *value < 0 => {
                    row.set_text(cell, (*value as u64).to_string().as_bytes());
                }
                Some(value) => put_integer(*value, kind, (row, cell), zone),
                None => {}
            },
            // INT96 is Parquet's legacy timestamp type, which is read as UTC.
            Self::Int96(values) => {
                if let Some(value) = values.get(at) {
                    put_moment(
                        Moment::from_seconds(zone.local_seconds(value.to_seconds())),
                        cell,
                        row,
                    );
                }
            }
            Self::Float(values) => {
                if let Some(value) = values.get(at).filter(|value| !value.is_nan()) {
                    row.set_single(cell, widen_f32(*value));
                }
            }
            Self::Double(values) => values.get(at).iter().for_each(|v| put_real(**v, cell, row)),
            Self::Bytes(values) => {
                values.get(at).iter().for_each(|v| put_bytes(v.data(), kind, cell, row));
            }
            Self::Fixed(values) => {
                values.get(at).iter().for_each(|v| put_bytes(v.data(), kind, cell, row));
            }
        }
    }
}

/// Writes a number to a cell. NaN leaves the cell missing, because pandas writes missing values that way.
fn put_real(value: f64, cell: usize, row: &mut Row) {
    if !value.is_nan() {
        row.set_real(cell, value);
    }
}

/// Widens an f32 through its shortest decimal form, so that 0.1 does not become 0.10000000149.
pub fn widen_f32(value: f32) -> f64 {
    value.to_string().parse().unwrap_or(f64::from(value))
}

/// Decodes a little-endian half-precision float (IEEE 754 binary16).
fn decode_f16(bytes: &[u8]) -> Option<f64> {
    let bits = u16::from_le_bytes(<[u8; 2]>::try_from(bytes).ok()?);
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff) / 1024.0);
    let magnitude = match exponent {
        0 => fraction * 2f64.powi(-14),
        0x1f if fraction > 0.0 => f64::NAN,
        0x1f => f64::INFINITY,
        _ => (1.0 + fraction) * 2f64.powi(exponent - 15),
    };
    Some(if bits >> 15 == 1 { -magnitude } else { magnitude })
}

fn put_integer(value: i64, kind: Kind, (row, cell): (&mut Row, usize), zone: &Zone) {
    match kind {
        Kind::Decimal(scale) => put_decimal(i128::from(value), scale, cell, row),
        Kind::Date => put_moment(Moment { days: value, seconds: None }, cell, row),
        Kind::Time(ticks_per_second) => {
            let s = value.div_euclid(ticks_per_second).rem_euclid(SECONDS_PER_DAY);
            let text = format!("{:02}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60);
            row.set_text(cell, text.as_bytes());
        }
        Kind::Timestamp(ticks_per_second) => {
            put_moment(Moment::from_seconds(value.div_euclid(ticks_per_second)), cell, row)
        }
        Kind::Instant(ticks_per_second) => {
            put_moment(
                Moment::from_seconds(zone.local_seconds(value.div_euclid(ticks_per_second))),
                cell,
                row,
            );
        }
        Kind::Plain | Kind::Unsigned | Kind::Uuid | Kind::Half => row.set_integer(cell, value),
    }
}

fn put_moment(moment: Moment, cell: usize, row: &mut Row) {
    row.set_text(cell, moment.to_string().as_bytes());
}

/// Number of significant decimal digits that an f64 preserves.
const EXACT_DIGITS: usize = 15;

/// Sets a decimal. One with more digits than an f64 preserves also keeps its exact text for comparisons.
fn put_decimal(value: i128, scale: u32, cell: usize, row: &mut Row) {
    if scale == 0 {
        return match i64::try_from(value) {
            Ok(value) => row.set_integer(cell, value),
            Err(_) => row.set_text(cell, value.to_string().as_bytes()),
        };
    }
    // A 128-bit decimal has at most 38 digits.
    let scale = scale.min(38) as usize;
    let digits = format!("{:0>width$}", value.unsigned_abs(), width = scale + 1);
    let (integer_part, fraction) = digits.split_at(digits.len() - scale);
    let sign = if value < 0 { "-" } else { "" };
    let text = format!("{sign}{integer_part}.{fraction}");
    let text = text.trim_end_matches('0').trim_end_matches('.');
    let Ok(number) = text.parse() else { return };
    if digits.trim_start_matches('0').len() <= EXACT_DIGITS {
        return row.set_real(cell, number);
    }
    row.set_text(cell, text.as_bytes());
    row.override_number(cell, Number::Finite(number));
}

fn put_bytes(bytes: &[u8], kind: Kind, cell: usize, row: &mut Row) {
    match kind {
        Kind::Decimal(scale) => match decode_signed(bytes) {
            Some(value) => put_decimal(value, scale, cell, row),
            None => row.set_real(cell, f64::NAN),
        },
        Kind::Uuid => {
            let mut text = String::with_capacity(36);
            for (i, byte) in bytes.iter().enumerate() {
                if matches!(i, 4 | 6 | 8 | 10) {
                    text.push('-');
                }
                text.push_str(&format!("{byte:02x}"));
            }
            row.set_text(cell, text.as_bytes());
        }
        Kind::Half => match decode_f16(bytes) {
            Some(value) => put_real(value, cell, row),
            None => row.set_real(cell, f64::NAN),
        },
        _ => row.set_text(cell, bytes),
    }
}

/// Decodes a big-endian two's complement integer of 1 to 16 bytes.
fn decode_signed(bytes: &[u8]) -> Option<i128> {
    let first = *bytes.first()?;
    let sign_extension = if first & 0x80 == 0 { 0i128 } else { -1 };
    (bytes.len() <= 16)
        .then(|| bytes.iter().fold(sign_extension, |v, byte| v << 8 | i128::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::column_format::ColumnFormat;
    use crate::row::Cell;

    fn text(put: impl Fn(&mut Row)) -> String {
        let mut row = Row::default();
        row.start(1, 1);
        put(&mut row);
        String::from_utf8(row.cell(0).text(&mut Vec::new()).to_vec()).unwrap()
    }

    #[test]
    fn decimals_keep_every_digit() {
        for (value, scale, expected) in [
            (12_345, 2, "123.45"),
            (-5, 3, "-0.005"),
            (1200, 2, "12"),
            (0, 2, "0"),
            (7, 0, "7"),
            (1, 9, "0.000000001"),
            (-123_456_789_012_345_678, 3, "-123456789012345.678"),
            (i128::MAX, 0, "170141183460469231731687303715884105727"),
        ] {
            assert_eq!(text(|row| put_decimal(value, scale, 0, row)), expected);
        }
        // Applying a decimal-comma format to the cell does not change its number, even if the cell keeps its exact
        // text.
        let comma = ColumnFormat { decimal: Some(','), ..ColumnFormat::default() };
        for (value, expected) in
            [(52_412, 52.412), (1_234_567_890_123_456_500, 1_234_567_890_123_456.5)]
        {
            let mut row = Row::default();
            row.start(1, 1);
            put_decimal(value, 3, 0, &mut row);
            comma.apply(&mut row, 0);
            assert_eq!(row.number(0), Number::Finite(expected));
        }
        assert_eq!(decode_signed(&[0xff, 0x38]), Some(-200));
        assert_eq!(decode_signed(&[0x7f; 16]).map(|v| v > 0), Some(true));
        assert_eq!((decode_signed(&[]), decode_signed(&[0; 17])), (None, None));
    }

    #[test]
    fn dates_times_and_uuids_are_formatted_as_text() {
        let zone = Zone::new("-05:00").unwrap();
        let formatted = |value, kind| text(|row| put_integer(value, kind, (row, 0), &zone));
        assert_eq!(formatted(19_000, Kind::Date), "2022-01-08");
        assert_eq!(formatted(-1, Kind::Timestamp(1000)), "1969-12-31T23:59:59");
        assert_eq!(formatted(0, Kind::Instant(1000)), "1969-12-31T19:00:00");
        assert_eq!(formatted(3_661_000_000, Kind::Time(1_000_000)), "01:01:01");
        let uuid = text(|row| put_bytes(&[0xab; 16], Kind::Uuid, 0, row));
        assert_eq!(uuid, "abababab-abab-abab-abab-abababababab");
    }

    #[test]
    fn f32_and_f16_values_widen_to_the_expected_numbers() {
        assert_eq!(
            (widen_f32(0.1), widen_f32(1e30), widen_f32(f32::INFINITY)),
            (0.1, 1e30, f64::INFINITY)
        );
        for (bits, expected) in
            [(0x3c00u16, 1.0), (0xc500, -5.0), (0x0001, 2f64.powi(-24)), (0x7c00, f64::INFINITY)]
        {
            assert_eq!(decode_f16(&bits.to_le_bytes()), Some(expected));
        }
        assert!(decode_f16(&[0, 0x7e]).unwrap().is_nan() && decode_f16(&[0]).is_none());
    }

    #[test]
    fn f16_nan_is_missing_as_in_wider_floats() {
        let mut row = Row::default();
        row.start(1, 2);
        put_bytes(&0x7e00_u16.to_le_bytes(), Kind::Half, 0, &mut row);
        put_bytes(&0x3e00_u16.to_le_bytes(), Kind::Half, 1, &mut row);
        assert_eq!([row.cell(0), row.cell(1)], [Cell::Missing, Cell::Real(1.5)]);
    }

    #[test]
    fn possibly_rounded_f32_is_not_a_valid_person_identifier() {
        let mut row = Row::default();
        row.start(1, 3);
        // From 2^24 = 16,777,216 on, different integers can round to the same f32.
        let values = Values::Float(vec![16_777_215.0, 16_777_216.0, f32::NAN]);
        (0..3).for_each(|at| values.put(at, Kind::Plain, (&mut row, at), &Zone::default()));
        let mut copy = Row::default();
        copy.start(1, 2);
        (0..2).for_each(|at| copy.copy(at, &row, at));
        assert_eq!(
            (row.is_valid_identifier(0), row.is_valid_identifier(1), row.cell(2)),
            (true, false, Cell::Missing)
        );
        assert_eq!((copy.is_valid_identifier(0), copy.is_valid_identifier(1)), (true, false));
    }

    #[test]
    fn out_of_range_index_gives_a_missing_cell() {
        let mut row = Row::default();
        row.start(1, 1);
        Values::Double(vec![]).put(0, Kind::Plain, (&mut row, 0), &Zone::default());
        assert_eq!(row.cell(0), Cell::Missing);
    }
}
