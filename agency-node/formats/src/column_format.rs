//! Column formats, which resolve ambiguous cells: `1,234` may mean 1234 or 1.234, `3/4/2020` may be in March or April,
//! and `f` may mean false or female.
//!
//! The format is declared, or inferred once at registration, and stored with the dataset. If it were inferred at every
//! reading, one more record could change how the cells of all other records are parsed, which would break the
//! sensitivity bound.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Zone;
use super::row::{Cell, Number, Row};
use tributary_value::calendar::Pattern;
use tributary_value::number::{parse_amount, parse_with_decimal_comma, parse_with_decimal_point};

/// The format of a column in the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ColumnFormat {
    /// The decimal mark, `.` or `,`. Whichever of the two is not the decimal mark is accepted as a thousands separator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decimal: Option<char>,
    /// The date pattern, such as `M/D/YYYY` or `D-MON-YY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub date: Option<String>,
    /// The first year of the 100-year window for two-digit years (`YY`): 1930 means 1930 to 2029.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_year: Option<u16>,
    /// Whether `t` and `f` mean true and false.
    #[serde(default)]
    pub truth: bool,
}

/// Validates a date pattern together with its `first_year`.
///
/// # Errors
/// A description of the invalid setting.
pub fn check_date(date: Option<&str>, first_year: Option<u16>) -> Result<(), String> {
    match date {
        Some(date) => match Pattern::new(date, first_year) {
            Ok(_) => Ok(()),
            Err(problem) => Err(format!("date = {date:?}: {problem}")),
        },
        None if first_year.is_some() => Err("`first_year` requires the `date` setting".into()),
        None => Ok(()),
    }
}

impl ColumnFormat {
    /// Validates the format.
    ///
    /// # Errors
    /// A description of the invalid setting.
    pub fn check(&self) -> Result<(), String> {
        if self.decimal.is_some_and(|mark| !matches!(mark, '.' | ',')) {
            return Err("decimal must be \".\" or \",\"".into());
        }
        check_date(self.date.as_deref(), self.first_year)
    }

    /// Returns whether the date pattern fixes the order of day and month in dates such as `3/4/2020`, which a survey would
    /// otherwise infer.
    pub fn orders_day_and_month(&self) -> bool {
        let Some(pattern) = &self.date else { return false };
        let has_order = pattern.starts_with(['D', 'M']) && pattern.contains(['/', '-']);
        has_order && pattern.contains("YYYY") && !pattern.contains("MON")
    }

    /// Interprets a cell according to this format. A cell that does not match is unchanged.
    pub fn apply(&self, row: &mut Row, at: usize) {
        self.apply_in_zone(row, at, &Zone::default());
    }

    /// Like [`ColumnFormat::apply`], and converts timestamps with a UTC offset to `zone`.
    pub fn apply_in_zone(&self, row: &mut Row, at: usize, zone: &Zone) {
        let date = |text: &str| {
            let pattern = Pattern::new(self.date.as_deref()?, self.first_year).ok()?;
            pattern.read(text).map(|(moment, offset)| zone.to_local(moment, offset).to_string())
        };
        if let (Cell::Integer(number), true) = (row.cell(at), self.date.is_some()) {
            let date = date(&number.to_string());
            return date.iter().for_each(|date| row.set_text(at, date.as_bytes()));
        }
        // If the file's reader has already attached a number to a text cell, that number takes precedence over the
        // column format.
        let (Cell::Text(text), None) = (row.cell(at), row.number_override(at)) else { return };
        let Ok(text) = std::str::from_utf8(text) else { return };
        // A cell that the format does not affect stays untouched, so that it is read exactly as without a format.
        let differs_from_default = |number: &f64| parse_amount(text.as_bytes()) != Some(*number);
        let number = match self.decimal {
            Some(',') if text.is_ascii() => {
                text.contains(['.', ',']).then(|| parse_with_decimal_comma(text))
            }
            Some(',') => Some(parse_with_decimal_comma(text).filter(differs_from_default)),
            Some(_) if text.is_ascii() && !text.contains(',') => None,
            Some(_) => Some(parse_with_decimal_point(text).filter(differs_from_default)),
            None => None,
        };
        // Keep the text, because a job may list it as a category.
        if let Some(number) = number.flatten() {
            return row.override_number(at, Number::Finite(number));
        }
        if let Some(date) = date(text) {
            return row.set_text(at, date.as_bytes());
        }
        match text {
            "t" | "T" if self.truth => row.override_number(at, Number::Finite(1.0)),
            "f" | "F" if self.truth => row.override_number(at, Number::Finite(0.0)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(column_format: &ColumnFormat, text: &str) -> (String, Number) {
        let mut row = Row::default();
        row.start(1, 1);
        row.set_text(0, text.as_bytes());
        column_format.apply_in_zone(&mut row, 0, &Zone::new("-05:00").unwrap());
        let text = row.cell(0).text(&mut Vec::new()).to_vec();
        (String::from_utf8(text).unwrap(), row.number(0))
    }

    #[test]
    fn format_sets_the_numeric_value_and_keeps_the_text() {
        let format_with =
            |decimal, truth| ColumnFormat { decimal, truth, ..ColumnFormat::default() };
        for (column_format, text, number) in [
            (format_with(Some(','), false), "1.234", 1234.0),
            (format_with(Some(','), false), "12,5", 12.5),
            (format_with(Some('.'), false), "1,234", 1234.0),
            (format_with(None, true), "t", 1.0),
        ] {
            assert_eq!(
                read(&column_format, text),
                (text.to_owned(), Number::Finite(number)),
                "{text}"
            );
        }
        assert_eq!(
            read(&format_with(None, true), "unknown"),
            ("unknown".to_owned(), Number::Invalid)
        );
        let date = ColumnFormat { date: Some("M/D/YYYY".into()), ..ColumnFormat::default() };
        assert_eq!(read(&date, "3/4/2020 9:00").0, "2020-03-04T09:00:00");
        assert_eq!(read(&date, "3/4/2020 9:00 UTC").0, "2020-03-04T04:00:00");
        // An integer cell from a typed file format can also be parsed as a date.
        let date = ColumnFormat { date: Some("YYYYMMDD".into()), ..ColumnFormat::default() };
        let mut row = Row::default();
        row.start(1, 1);
        row.set_integer(0, 20_240_310);
        date.apply(&mut row, 0);
        assert_eq!(row.cell(0), Cell::Text(b"2024-03-10"));
    }
}
