//! The header of an array in NumPy's format (NEP 1), and the conversion of its elements.
//!
//! The header is a Python literal, which is parsed and never evaluated. Arrays of Python objects are pickles, and are
//! refused.

use std::io::Read;

use half::f16;
use tributary_value::calendar::Moment;

use crate::Row;

/// The start of a `.npy` file.
pub(crate) const MAGIC: &[u8] = b"\x93NUMPY";

/// The limit that NumPy itself sets on the length of a header.
const MAX_HEADER_BYTES: u64 = 10_000;

/// The units of `datetime64` from seconds down, with their ticks per second.
const TIME_UNITS: [(&str, i64); 4] =
    [("[s]", 1), ("[ms]", 1000), ("[us]", 1_000_000), ("[ns]", 1_000_000_000)];

/// What a header states.
#[derive(Debug, Clone)]
pub(super) struct Header {
    pub element: Element,
    /// Whether the first index varies fastest.
    pub is_fortran: bool,
    pub shape: Vec<u64>,
    /// The length of the header, after which the elements begin.
    pub bytes: u64,
}

/// The type of an array's elements.
#[derive(Debug, Clone, Copy)]
pub(super) struct Element {
    kind: Kind,
    pub bytes: usize,
    is_big_endian: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Boolean,
    Signed,
    Unsigned,
    Float,
    /// Text in UTF-32, padded with zeros.
    Text,
    /// Bytes, padded with zeros.
    Bytes,
    /// Days since 1970-01-01.
    Days,
    /// Ticks since 1970-01-01, with this many per second.
    Ticks(i64),
}

impl Header {
    /// Reads a header. The error is a message for the user.
    pub(super) fn read(source: &mut dyn Read) -> Result<Self, String> {
        let damaged = || "is not a NumPy array, or is damaged: write it with numpy.save".to_owned();
        let mut take = |count: u64| {
            let mut bytes = Vec::new();
            let read = (&mut *source).take(count).read_to_end(&mut bytes);
            read.ok().filter(|read| *read as u64 == count).map(|_| bytes).ok_or_else(damaged)
        };
        let length_bytes = match take(8)?.strip_prefix(MAGIC) {
            Some([1, _]) => 2,
            Some([2 | 3, _]) => 4,
            _ => return Err(damaged()),
        };
        let length =
            take(length_bytes)?.iter().rev().fold(0_u64, |all, b| all << 8 | u64::from(*b));
        let text = take(length.min(MAX_HEADER_BYTES))?;
        let text = String::from_utf8_lossy(&text).replace('"', "'").replace(' ', "");
        let value = |key: &str| Some(text.split_once(&format!("'{key}':"))?.1);
        let element = Element::parse(value("descr").ok_or_else(damaged)?)?;
        let parse = || {
            let order = value("fortran_order").filter(|_| length <= MAX_HEADER_BYTES)?;
            let is_fortran = order.starts_with("True");
            let (sizes, _) = value("shape")?.strip_prefix('(')?.split_once(')')?;
            // Python 2 wrote an `L` after long integers.
            let sizes =
                sizes.split_terminator(',').map(|size| size.trim_end_matches('L').parse().ok());
            let (shape, bytes) = (sizes.collect::<Option<_>>()?, 8 + length_bytes + length);
            (is_fortran || order.starts_with("False")).then_some(Self {
                element,
                is_fortran,
                shape,
                bytes,
            })
        };
        parse().ok_or_else(damaged)
    }
}

impl Element {
    /// Parses a quoted type such as `'<f4'` at the start of a text.
    fn parse(text: &str) -> Result<Self, String> {
        let name =
            text.strip_prefix('\'').and_then(|rest| rest.split('\'').next()).unwrap_or_default();
        let (order, name) = name.split_at_checked(1).unwrap_or_default();
        let (letter, size) = name.split_at_checked(1).unwrap_or_default();
        let (size, unit) = size.split_at(size.find('[').unwrap_or(size.len()));
        let ticks = TIME_UNITS.iter().find(|(name, _)| *name == unit).map(|(_, ticks)| *ticks);
        let (kind, bytes) = match (letter, size.parse::<u16>().map_or(0, usize::from), ticks) {
            ("O", ..) => {
                return Err("holds pickled Python objects, which are never loaded because they can run code: save \
                    numbers of one shape, or texts with astype(str)"
                    .to_owned());
            }
            ("b", 1, _) => (Kind::Boolean, 1),
            ("i", size @ (1 | 2 | 4 | 8), _) => (Kind::Signed, size),
            ("u", size @ (1 | 2 | 4 | 8), _) => (Kind::Unsigned, size),
            ("f", size @ (2 | 4 | 8), _) => (Kind::Float, size),
            ("U", size @ 1.., _) => (Kind::Text, 4 * size),
            ("S", size @ 1.., _) => (Kind::Bytes, size),
            ("M", 8, Some(ticks)) => (Kind::Ticks(ticks), 8),
            ("M", 8, _) if unit == "[D]" => (Kind::Days, 8),
            _ => {
                return Err("has an unsupported type, such as complex numbers or named fields: save each part as an \
                    array of real numbers, and dates as datetime64[s]"
                    .to_owned());
            }
        };
        Ok(Self { kind, bytes, is_big_endian: order == ">" })
    }

    pub(super) fn is_number(self) -> bool {
        matches!(self.kind, Kind::Boolean | Kind::Signed | Kind::Unsigned | Kind::Float)
    }

    /// Appends the numbers in `bytes` to `out`.
    pub(super) fn convert(self, bytes: &[u8], out: &mut Vec<f32>) {
        macro_rules! convert {
            ($type:ty, $to_float:expr) => {{
                let from = |bytes: &[u8; size_of::<$type>()]| {
                    if self.is_big_endian {
                        <$type>::from_be_bytes(*bytes)
                    } else {
                        <$type>::from_le_bytes(*bytes)
                    }
                };
                out.extend(
                    bytes.as_chunks::<{ size_of::<$type>() }>().0.iter().map(from).map($to_float),
                )
            }};
        }
        match (self.kind, self.bytes) {
            (Kind::Boolean, _) => convert!(u8, |byte| f32::from(byte != 0)),
            (Kind::Unsigned, 1) => convert!(u8, f32::from),
            (Kind::Unsigned, 2) => convert!(u16, f32::from),
            (Kind::Unsigned, 4) => convert!(u32, |number| number as f32),
            (Kind::Unsigned, _) => convert!(u64, |number| number as f32),
            (Kind::Float, 2) => convert!(f16, f32::from),
            (Kind::Float, 4) => convert!(f32, |number| number),
            (Kind::Float, _) => convert!(f64, |number| number as f32),
            (_, 1) => convert!(i8, f32::from),
            (_, 2) => convert!(i16, f32::from),
            (_, 4) => convert!(i32, |number| number as f32),
            _ => convert!(i64, |number| number as f32),
        }
    }

    /// Writes one element to a cell, as the same value in a Parquet file is read.
    pub(super) fn put(self, bytes: &[u8], (row, cell): (&mut Row, usize)) {
        let word = |bytes: &[u8]| {
            let join = |all: u64, byte: &u8| all << 8 | u64::from(*byte);
            if self.is_big_endian {
                bytes.iter().fold(0, join)
            } else {
                bytes.iter().rev().fold(0, join)
            }
        };
        let unused_bits = 8 * 8_usize.saturating_sub(self.bytes);
        let signed = || (word(bytes) << unused_bits).cast_signed() >> unused_bits;
        let text = match self.kind {
            Kind::Boolean => (word(bytes) != 0).to_string(),
            Kind::Signed => return row.set_integer(cell, signed()),
            Kind::Unsigned => match i64::try_from(word(bytes)) {
                Ok(number) => return row.set_integer(cell, number),
                Err(_) => word(bytes).to_string(),
            },
            Kind::Float => {
                let number = match self.bytes {
                    2 => f16::from_bits(word(bytes) as u16).to_f64(),
                    4 => super::super::parquet::widen_f32(f32::from_bits(word(bytes) as u32)),
                    _ => f64::from_bits(word(bytes)),
                };
                return match self.bytes {
                    _ if number.is_nan() => {}
                    8 => row.set_real(cell, number),
                    _ => row.set_single(cell, number),
                };
            }
            Kind::Bytes => {
                let length = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
                return row.set_text(cell, &bytes[..length]);
            }
            Kind::Text => {
                let codes = bytes.chunks(4).map(|code| char::from_u32(word(code) as u32));
                let text: String =
                    codes.map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect();
                text.trim_end_matches('\0').to_owned()
            }
            // NumPy's "not a time" is the smallest integer.
            Kind::Days | Kind::Ticks(_) if signed() == i64::MIN => return,
            Kind::Days => {
                let days = signed().clamp(i32::MIN.into(), i32::MAX.into());
                Moment { days, seconds: None }.to_string()
            }
            Kind::Ticks(ticks) => Moment::from_seconds(signed().div_euclid(ticks)).to_string(),
        };
        row.set_text(cell, text.as_bytes());
    }
}
