//! Converts one worksheet cell to a value, using only that cell's type and number format.

use calamine::{DataRef, ExcelDateTime, ExcelDateTimeType};
use tributary_value::calendar::{Moment, SECONDS_PER_DAY};
use tributary_value::number::MAX_EXACT_INTEGER;

use crate::row::Row;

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
    /// A cell beyond the size limit of its row.
    TooLarge,
}

impl Value {
    /// The value of a cell; `None` if it is empty.
    pub(super) fn new(data: DataRef<'_>, has_formula: bool, is_1904: bool) -> Option<Self> {
        let text = |text: String| (!text.trim_ascii().is_empty()).then_some(Self::Text(text));
        match data {
            DataRef::Empty => has_formula.then_some(Self::Uncalculated),
            DataRef::Int(number) => Some(Self::Number(number as f64)),
            DataRef::Float(number) => Some(Self::Number(number)),
            DataRef::String(string) => text(string),
            DataRef::SharedString(shared) => text(shared.to_owned()),
            DataRef::Bool(truth) => text(truth.to_string()),
            DataRef::DateTime(serial) => Some(Self::from_serial(serial, is_1904)),
            DataRef::DateTimeIso(iso) | DataRef::DurationIso(iso) => Some(Self::from_iso(iso)),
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

    /// Converts a date, a time or a duration that is stored in ISO 8601, as in strict OOXML, like a serial number.
    fn from_iso(iso: String) -> Self {
        if let Some(days) = parse_iso_duration(&iso) {
            return Self::Number(days);
        }
        let Some(days) = parse_iso_serial(&iso) else { return Self::Date(iso) };
        Self::from_serial(ExcelDateTime::new(days, ExcelDateTimeType::DateTime, false), false)
    }

    /// Whether this is the result that libraries store for a formula that they cannot calculate.
    pub(super) fn is_zero(&self) -> bool {
        *self == Self::Number(0.0) || matches!(self, Self::Date(time) if time == "00:00:00")
    }

    /// Writes the value into cell `at` of a row.
    pub(super) fn put(&self, row: &mut Row, at: usize) {
        match self {
            Self::Text(text) | Self::Date(text) => row.set_text(at, text.as_bytes()),
            Self::Number(number) if number.fract() == 0.0 && number.abs() < MAX_EXACT_INTEGER => {
                row.set_integer(at, *number as i64);
            }
            Self::Number(number) => row.set_real(at, *number),
            Self::Error | Self::Uncalculated | Self::TooLarge => {}
        }
    }

    /// The name of the column that has this header cell.
    pub(super) fn to_name(&self) -> String {
        match self {
            Self::Text(text) | Self::Date(text) => text.trim_ascii().to_owned(),
            Self::Number(number) => number.to_string(),
            Self::Error | Self::Uncalculated | Self::TooLarge => String::new(),
        }
    }
}

/// Converts `2024-01-31T08:30:00.5`, or a date or time alone, to a serial number of the 1900 date system. Returns
/// `None` for other texts, for a time with an offset from UTC, and for dates that have no serial number.
pub(super) fn parse_iso_serial(iso: &str) -> Option<f64> {
    let iso = iso.trim_end_matches('Z');
    let alone = if iso.contains(':') { ("", iso) } else { (iso, "00:00:00") };
    let (date, time) = iso.split_once('T').unwrap_or(alone);
    let mut parts = time.split(':').map(|part| part.parse::<f64>().ok());
    let seconds =
        3600.0 * parts.next()?? + 60.0 * parts.next()?? + parts.next().unwrap_or(Some(0.0))?;
    let day = if date.is_empty() { 0 } else { Moment::parse(date)?.days - EPOCH_1900 };
    // The inverse of the correction for 29 February 1900.
    let day = if (1..=60).contains(&day) { day - 1 } else { day };
    (day >= 0 && parts.next().is_none()).then(|| day as f64 + seconds / SECONDS_PER_DAY as f64)
}

/// Converts a duration such as `PT36H` or `P1DT12H0M0.5S` to days.
fn parse_iso_duration(iso: &str) -> Option<f64> {
    let (mut days, mut rest) = (0.0, iso.strip_prefix('P')?);
    for (unit, per_day) in [('D', 1.0), ('H', 24.0), ('M', 1440.0), ('S', 86_400.0)] {
        // Without the `T` that begins the time, an `M` means months.
        if unit == 'H' && !rest.is_empty() {
            rest = rest.strip_prefix('T')?;
        }
        if let Some((number, after)) = rest.split_once(unit) {
            (days, rest) = (days + number.parse::<f64>().ok()? / per_day, after);
        }
    }
    rest.is_empty().then_some(days)
}
