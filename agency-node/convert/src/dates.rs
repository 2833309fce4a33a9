//! Dates and times of SAS, Stata and SPSS. They are stored as numbers, and only the display format determines the unit.

use tributary_data::source::signature::StatisticalFormat;
use tributary_value::calendar::{CivilDate, Moment, SECONDS_PER_DAY};

use crate::cells::{Cells, Type};

/// 1960-01-01, the origin of SAS and Stata, in days since 1970-01-01.
const ORIGIN_1960: i64 = -3653;

/// 1582-10-14, the origin of SPSS.
const ORIGIN_SPSS: i64 = -141_428;

const MILLIS_PER_DAY: i64 = SECONDS_PER_DAY * 1000;

/// The dates from 0001-01-01 to 9999-12-31, in days since 1970-01-01.
const VALID_DAYS: std::ops::RangeInclusive<i64> = -719_162..=2_932_896;

/// Year and month of each day that followed a leap second. Stata's `%tC` counts leap seconds.
#[rustfmt::skip]
const AFTER_LEAP_SECONDS: [(i64, u32); 27] = [
    (1972, 7), (1973, 1), (1974, 1), (1975, 1), (1976, 1), (1977, 1), (1978, 1), (1979, 1), (1980, 1), (1981, 7), (1982, 7),
    (1983, 7), (1985, 7), (1988, 1), (1990, 1), (1991, 1), (1992, 7), (1993, 7), (1994, 7), (1996, 1), (1997, 7), (1999, 1),
    (2006, 1), (2009, 1), (2012, 7), (2015, 7), (2017, 1),
];

/// SAS date formats that also have variants with a trailing letter for the separator, such as `MMDDYYS`. `SAS_DATES`
/// lists the other date formats.
const SAS_SEPARATED_DATES: &str = "DDMMYY MMDDYY YYMMDD MMYY YYMM YYQ YYQR";
const SAS_DATES: &str = "DATE DAY DOWNAME JULDAY JULIAN MONNAME MONTH MONYY QTR QTRR WEEKDATE WEEKDATX WEEKDAY WEEKU WEEKV \
                         WEEKW WORDDATE WORDDATX YEAR YYMON B8601DA E8601DA IS8601DA EURDFDD EURDFDE EURDFMY EURDFWDX \
                         EURDFWKX MINGUO NENGO";
const SAS_DATETIMES: &str = "DATETIME DATEAMPM MDYAMPM DTDATE DTMONYY DTWKDATX DTYEAR DTYYQC EURDFDT B8601DN B8601DT B8601DX \
                             B8601DZ B8601LX E8601DN E8601DT E8601DX E8601DZ E8601LX IS8601DN IS8601DT IS8601DZ";
/// These formats show the time of day of a timestamp as well as that of a time.
const SAS_TIMES_OF_DAY: &str = "TOD TIMEAMPM NLTIME NLTIMAP";
const SAS_TIMES: &str = "TIME HHMM HOUR MMSS B8601LZ B8601TM B8601TZ E8601LZ E8601TM E8601TZ \
                         IS8601LZ IS8601TM IS8601TZ";

/// The unit and origin of a temporal column. Origins are days since 1970-01-01.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Temporal {
    /// A date, counted in `per_day` units per day.
    Date { origin: i64, per_day: i64 },
    /// A date and time, in units of `millis` milliseconds.
    Timestamp { origin: i64, millis: i64 },
    /// Stata's `%tC`: milliseconds since 1960, including leap seconds.
    LeapTimestamp,
    /// Weeks, months, quarters or half-years since 1960. Each period is converted to its first day.
    Period { per_year: i64 },
    /// A time of day or a duration in seconds. It becomes the text `hh:mm:ss`.
    Time,
    /// Like `Time`, but whole days are dropped.
    TimeOfDay,
}

impl Temporal {
    /// Returns the temporal type that a display format implies, or `None` for plain numbers.
    pub(crate) fn from_format(file: StatisticalFormat, format: &str) -> Option<Self> {
        let name = format_name(format);
        let is_in = |list: &str, name: &str| list.split_whitespace().any(|known| known == name);
        match file {
            StatisticalFormat::Stata => Self::from_stata_format(format),
            StatisticalFormat::SasDataSet | StatisticalFormat::SasTransport => {
                let base = name.strip_suffix(['B', 'C', 'D', 'N', 'P', 'S']).unwrap_or(&name);
                let is_separated =
                    is_in(SAS_SEPARATED_DATES, &name) || is_in(SAS_SEPARATED_DATES, base);
                if is_separated || is_in(SAS_DATES, &name) || name.starts_with("NLDATE") {
                    Some(Self::Date { origin: ORIGIN_1960, per_day: 1 })
                } else if is_in(SAS_DATETIMES, &name) || name.starts_with("NLDATM") {
                    Some(Self::Timestamp { origin: ORIGIN_1960, millis: 1000 })
                } else if is_in(SAS_TIMES_OF_DAY, &name) {
                    Some(Self::TimeOfDay)
                } else {
                    is_in(SAS_TIMES, &name).then_some(Self::Time)
                }
            }
            // The remaining arms handle SPSS, which counts both dates and times in seconds.
            _ if is_in("DATE ADATE EDATE JDATE SDATE QYR MOYR WKYR", &name) => {
                Some(Self::Date { origin: ORIGIN_SPSS, per_day: SECONDS_PER_DAY })
            }
            _ if is_in("DATETIME YMDHMS", &name) => {
                Some(Self::Timestamp { origin: ORIGIN_SPSS, millis: 1000 })
            }
            _ => is_in("TIME DTIME MTIME", &name).then_some(Self::Time),
        }
    }

    /// Parses a Stata display format. `%ty` (the year itself) and `%tb` (which needs a business calendar) remain plain
    /// numbers.
    fn from_stata_format(format: &str) -> Option<Self> {
        let format = format.strip_prefix('%')?.trim_start_matches('-');
        match format.as_bytes() {
            [b't', b'd', ..] | [b'd', ..] => Some(Self::Date { origin: ORIGIN_1960, per_day: 1 }),
            [b't', b'c', ..] => Some(Self::Timestamp { origin: ORIGIN_1960, millis: 1 }),
            [b't', b'C', ..] => Some(Self::LeapTimestamp),
            [b't', b'w', ..] => Some(Self::Period { per_year: 52 }),
            [b't', b'm', ..] => Some(Self::Period { per_year: 12 }),
            [b't', b'q', ..] => Some(Self::Period { per_year: 4 }),
            [b't', b'h', ..] => Some(Self::Period { per_year: 2 }),
            _ => None,
        }
    }

    pub(crate) fn output_type(self) -> Type {
        match self {
            Self::Date { .. } | Self::Period { .. } => Type::Date,
            Self::Timestamp { .. } | Self::LeapTimestamp => Type::Timestamp,
            Self::Time | Self::TimeOfDay => Type::Text,
        }
    }

    /// Returns whether a number has a date that the conversion drops.
    pub(crate) fn drops_date_of(self, number: f64) -> bool {
        self == Self::TimeOfDay && !(0.0..SECONDS_PER_DAY as f64).contains(&number)
    }

    /// Returns the converted cells, and the number of cells that became missing because they are outside the years 1
    /// to 9999.
    pub(crate) fn convert(self, numbers: impl Iterator<Item = Option<f64>>) -> (Cells, u64) {
        let mut invalid = 0;
        let millis = numbers.map(|number| {
            let millis = self.millis(number?);
            invalid += u64::from(millis.is_none());
            millis
        });
        let day = |millis: i64| millis.div_euclid(MILLIS_PER_DAY) as i32;
        let cells = match self.output_type() {
            Type::Date => Cells::Dates(millis.map(|millis| millis.map(day)).collect()),
            Type::Timestamp => Cells::Timestamps(millis.collect()),
            _ => Cells::Texts(millis.map(|millis| millis.map(clock_text)).collect()),
        };
        (cells, invalid)
    }

    /// Converts `number` to milliseconds since 1970-01-01 (since midnight for a time of day). Returns `None` outside
    /// the years 1 to 9999.
    fn millis(self, number: f64) -> Option<i64> {
        // A huge number saturates when it is cast to an integer. The checked arithmetic or the final range check then
        // gives `None`.
        let to_unix_millis =
            |origin: i64, millis: f64| (millis.round() as i64).checked_add(origin * MILLIS_PER_DAY);
        let millis = match self {
            Self::Date { origin, per_day } => {
                to_unix_millis(origin, (number / per_day as f64).floor() * MILLIS_PER_DAY as f64)?
            }
            Self::Timestamp { origin, millis } => to_unix_millis(origin, number * millis as f64)?,
            Self::LeapTimestamp => without_leap_seconds(to_unix_millis(ORIGIN_1960, number)?),
            Self::Period { per_year } => {
                first_day(number.floor() as i32, per_year)?.checked_mul(MILLIS_PER_DAY)?
            }
            Self::Time => to_unix_millis(0, number * 1000.0)?,
            Self::TimeOfDay => to_unix_millis(0, number * 1000.0)?.rem_euclid(MILLIS_PER_DAY),
        };
        VALID_DAYS.contains(&millis.div_euclid(MILLIS_PER_DAY)).then_some(millis)
    }
}

/// The name of a SAS or SPSS format in upper case, without width and decimals: `DATETIME` for `datetime20.3`.
pub(crate) fn format_name(format: &str) -> String {
    format.trim().trim_end_matches(|c: char| c.is_ascii_digit() || c == '.').to_uppercase()
}

/// The first day of a Stata period. Week 1 starts on 1 January, and week 52 has the remaining days of the year.
fn first_day(period: i32, per_year: i64) -> Option<i64> {
    let period = i64::from(period);
    let (year, period_in_year) = (1960 + period.div_euclid(per_year), period.rem_euclid(per_year));
    let (month, days) = if per_year == 52 {
        (1, 7 * period_in_year)
    } else {
        (1 + period_in_year * 12 / per_year, 0)
    };
    Some(CivilDate { year, month: month as u32, day: 1 }.days()? + days)
}

/// Subtracts the elapsed leap seconds from a timestamp. A leap second itself maps to the preceding second.
fn without_leap_seconds(millis: i64) -> i64 {
    AFTER_LEAP_SECONDS.iter().fold(millis, |millis, &(year, month)| {
        let midnight = CivilDate { year, month, day: 1 }.days().map(|days| days * MILLIS_PER_DAY);
        if midnight.is_some_and(|midnight| millis >= midnight) { millis - 1000 } else { millis }
    })
}

/// Formats milliseconds since 1970-01-01 in ISO 8601, with a fraction of a second if there is one.
pub(crate) fn timestamp_text(millis: i64) -> String {
    let whole_seconds = Moment::from_seconds(millis.div_euclid(1000));
    format!("{whole_seconds}{}", fraction_text(millis.rem_euclid(1000)))
}

/// Formats 1 to 999 milliseconds as a decimal fraction such as `.050`, and 0 as an empty string.
fn fraction_text(millis: i64) -> String {
    if millis == 0 { String::new() } else { format!(".{millis:03}") }
}

/// Formats a duration as `hh:mm:ss`, with a fraction of a second if there is one. The hours may exceed 23.
fn clock_text(millis: i64) -> String {
    let (sign, seconds) = (if millis < 0 { "-" } else { "" }, millis.unsigned_abs() / 1000);
    let fraction = fraction_text((millis % 1000).abs());
    format!("{sign}{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use StatisticalFormat::{SasDataSet as Sas, Spss, Stata};

    use super::*;

    #[test]
    fn numbers_become_the_dates_that_their_programs_show() {
        for (file, format, number, expected) in [
            (Sas, "DATE9", 0.0, "1960-01-01T00:00:00"),
            (Sas, "mmddyys10.", -1.0, "1959-12-31T00:00:00"),
            (Sas, "YYMMDD10", 23_435.0, "2024-02-29T00:00:00"),
            (Sas, "MONYY7", 31.0, "1960-02-01T00:00:00"),
            (Sas, "DTDATE9", 86_461.0, "1960-01-02T00:01:01"),
            (Sas, "E8601DT19.3", 61.0, "1960-01-01T00:01:01"),
            (Spss, "ADATE10", 86_400.0, "1582-10-15T00:00:00"),
            (Spss, "DATETIME20", 12_219_379_261.0, "1970-01-01T00:01:01"),
            (Stata, "%-tdDD/NN/CCYY", 366.0, "1961-01-01T00:00:00"),
            (Stata, "%tm", -1.0, "1959-12-01T00:00:00"),
            (Stata, "%tq", 5.0, "1961-04-01T00:00:00"),
            (Stata, "%th", 3.0, "1961-07-01T00:00:00"),
            (Stata, "%tw", 53.0, "1961-01-08T00:00:00"),
            (Stata, "%tc", 1_893_456_000_000.0, "2020-01-01T00:00:00"),
            (Stata, "%tC", 1_893_456_027_000.0, "2020-01-01T00:00:00"),
        ] {
            let millis = Temporal::from_format(file, format).unwrap().millis(number).unwrap();
            assert_eq!(timestamp_text(millis), expected, "{format}");
        }
        for (file, format) in
            [(Sas, "BEST12"), (Sas, "DAYFMT"), (Spss, "F8.2"), (Stata, "%ty"), (Stata, "%9.0g")]
        {
            assert_eq!(Temporal::from_format(file, format), None, "{format}");
        }
    }

    #[test]
    fn milliseconds_are_kept_in_text_that_nodes_can_parse() {
        for (millis, text) in [(1050, "1970-01-01T00:00:01.050"), (-1, "1969-12-31T23:59:59.999")] {
            assert_eq!(timestamp_text(millis), text);
            assert_eq!(Moment::parse(text), Some(Moment::from_seconds(millis.div_euclid(1000))));
        }
        assert_eq!([61_250, -500].map(clock_text), ["00:01:01.250", "-00:00:00.500"]);
        assert_eq!(tributary_value::calendar::parse_time_of_day("00:01:01.250"), Some(61));
    }

    #[test]
    fn out_of_range_date_becomes_missing_without_affecting_others() {
        for format in ["%td", "%tc", "%tC", "%tm", "%tw"] {
            let temporal = Temporal::from_format(Stata, format).unwrap();
            assert_eq!(
                temporal.convert([Some(1e300), Some(-1e300), None, Some(1.0)].into_iter()).1,
                2,
                "{format}"
            );
        }
        let (times, _) = Temporal::Time.convert([Some(93_784.0)].into_iter());
        assert_eq!(times, Cells::Texts(vec![Some("26:03:04".into())]));
    }

    #[test]
    fn timestamp_with_the_format_tod_is_its_time_of_day() {
        let format = Temporal::from_format(Sas, "TOD12.3").unwrap();
        let numbers = [1_805_125_016.546, 61.0, -1.0];
        let texts = ["15:36:56.546", "00:01:01", "23:59:59"].map(|text| Some(text.to_owned()));
        assert_eq!(format.convert(numbers.map(Some).into_iter()).0, Cells::Texts(texts.into()));
        assert_eq!(numbers.map(|number| format.drops_date_of(number)), [true, false, true]);
    }
}
