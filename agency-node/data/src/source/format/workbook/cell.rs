//! Converts one worksheet cell to a value, using only that cell's type and number format.

use calamine::{DataRef, ExcelDateTime};
use tributary_value::calendar::{Moment, SECONDS_PER_DAY};
use tributary_value::number::MAX_EXACT_INTEGER;

use crate::source::row::Row;

/// Day 0 of the 1900 date system, 1899-12-30, in days since 1970-01-01. This origin is correct for dates from March
/// 1900 on.
const EPOCH_1900: i64 = -25_569;

/// Day 0 of the 1904 date system, 1904-01-01.
const EPOCH_1904: i64 = -24_107;

/// The dates from 0001-01-01 to 9999-12-31, in days since 1970-01-01.
const VALID_DAYS: std::ops::RangeInclusive<i64> = -719_162..=2_932_896;

/// A cell that is not empty.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Text(String),
    Number(f64),
    /// A date, a time of day or both, in ISO 8601.
    Date(String),
    /// `#N/A`, `#DIV/0!` and the like, or a date outside the years 1 to 9999. It is read as missing.
    Error,
    /// A formula without a stored result.
    Uncalculated,
}

impl Value {
    /// The value of a cell; `None` if it is empty.
    pub(super) fn new(data: DataRef<'_>, has_formula: bool, is_1904: bool) -> Option<Self> {
        let text = |text: String| (!text.trim_ascii().is_empty()).then_some(Self::Text(text));
        match data {
            DataRef::Empty => has_formula.then_some(Self::Uncalculated),
            DataRef::Int(number) => Some(Self::Number(number as f64)),
            DataRef::Float(number) => Some(Self::Number(number)),
            DataRef::String(string) | DataRef::DurationIso(string) => text(string),
            DataRef::SharedString(shared) => text(shared.to_owned()),
            DataRef::Bool(truth) => text(truth.to_string()),
            DataRef::DateTime(serial) => Some(Self::from_serial(serial, is_1904)),
            DataRef::DateTimeIso(date) => Some(Self::Date(date)),
            DataRef::Error(_) => Some(Self::Error),
        }
    }

    /// Converts an Excel serial number that has a date or time format. A duration (`[h]:mm`) stays a number of days.
    fn from_serial(serial: ExcelDateTime, is_1904: bool) -> Self {
        let days = serial.as_f64();
        if serial.is_duration() {
            return Self::Number(days);
        }
        // Ten million days is far beyond the year 9999. Rejecting larger values keeps the arithmetic below in range.
        if days.is_nan() || days.abs() > 1e7 {
            return Self::Error;
        }
        // A fraction of a day is inexact: round it to Excel's resolution of a millisecond before truncating it to whole
        // seconds.
        let seconds = ((days * SECONDS_PER_DAY as f64 * 1000.0).round() as i64).div_euclid(1000);
        let (day, time) =
            (seconds.div_euclid(SECONDS_PER_DAY), seconds.rem_euclid(SECONDS_PER_DAY));
        let days = match day {
            // A serial number on day 0 is a time of day without a date.
            0 => {
                let (hour, minute, second) = (time / 3600, time / 60 % 60, time % 60);
                return Self::Date(format!("{hour:02}:{minute:02}:{second:02}"));
            }
            _ if is_1904 => day + EPOCH_1904,
            // Excel counts a 29 February 1900, which did not exist.
            1..60 => day + EPOCH_1900 + 1,
            _ => day + EPOCH_1900,
        };
        if !VALID_DAYS.contains(&days) {
            return Self::Error;
        }
        Self::Date(Moment { days, seconds: (time > 0).then_some(time as u32) }.to_string())
    }

    /// Writes the value into cell `at` of a row.
    pub(super) fn put(&self, row: &mut Row, at: usize) {
        match self {
            Self::Text(text) | Self::Date(text) => row.set_text(at, text.as_bytes()),
            Self::Number(number) if number.fract() == 0.0 && number.abs() < MAX_EXACT_INTEGER => {
                row.set_integer(at, *number as i64);
            }
            Self::Number(number) => row.set_real(at, *number),
            Self::Error | Self::Uncalculated => {}
        }
    }

    /// The name of the column that has this header cell.
    pub(super) fn to_name(&self) -> String {
        match self {
            Self::Text(text) | Self::Date(text) => text.trim_ascii().to_owned(),
            Self::Number(number) => number.to_string(),
            Self::Error | Self::Uncalculated => String::new(),
        }
    }
}
