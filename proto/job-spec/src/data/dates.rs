//! Features that are parts of a date column, such as `month(admitted)`.
//!
//! A part is a function of one cell. It is then encoded like any other numeric or categorical column, with public bounds
//! or values, so it changes neither the sensitivity of a round nor any model family. Times are the agency's local
//! wall-clock times, as in queries.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use tributary_value::calendar::{CivilDate, Moment, SECONDS_PER_DAY};

use super::{DataSpec, FeatureSpec, Transform};
use crate::validation::{ErrorCollector, SpecError};

/// Maximum number of entries in `data.dates`.
const MAX_DATE_COLUMNS: usize = 500;

/// The bounds of a decimal year are rounded outwards to a multiple of one part in this many, which is about nine hours.
const BOUND_STEPS_PER_YEAR: f64 = 1000.0;

/// A part of a date or timestamp that a feature can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DatePart {
    /// The year plus the fraction of it that has passed: 2021.5 is noon on 2 July 2021.
    DecimalYear,
    /// The month, 1 to 12.
    Month,
    /// The day of the week, from 1 for Monday to 7 for Sunday.
    Weekday,
    /// The hour of the day, 0 to 23.
    Hour,
}

impl DatePart {
    /// Every part.
    pub const ALL: [Self; 4] = [Self::DecimalYear, Self::Month, Self::Weekday, Self::Hour];

    /// The part's name in job files.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DecimalYear => "decimal_year",
            Self::Month => "month",
            Self::Weekday => "weekday",
            Self::Hour => "hour",
        }
    }

    /// Describes the part for data stewards, as in "the month".
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::DecimalYear => "the date and time in years",
            Self::Month => "the month",
            Self::Weekday => "the day of the week",
            Self::Hour => "the hour of the day",
        }
    }

    /// Returns the name by which a feature reads this part of a column, such as `month(admitted)`.
    #[must_use]
    pub fn column_name(self, column: &str) -> String {
        format!("{}({column})", self.name())
    }

    /// Extracts this part. A date without a time counts as midnight.
    #[must_use]
    pub fn extract(self, moment: Moment) -> f64 {
        match self {
            Self::DecimalYear => decimal_year(moment),
            Self::Month => f64::from(moment.civil().month),
            Self::Weekday => moment.weekday() as f64,
            Self::Hour => f64::from(moment.hour().unwrap_or(0)),
        }
    }

    /// Returns the usual feature for this part of a column whose public bounds are the days `first` and `last`. The
    /// parts that repeat are categories, so that a linear model can also learn that winter differs from summer.
    #[must_use]
    pub fn feature(self, column: &str, first: Moment, last: Moment) -> FeatureSpec {
        let column = self.column_name(column);
        let values: RangeInclusive<u32> = match self {
            Self::DecimalYear => {
                let steps =
                    |days| BOUND_STEPS_PER_YEAR * decimal_year(Moment { days, seconds: None });
                let min = steps(first.days).floor() / BOUND_STEPS_PER_YEAR;
                let max = steps(last.days.saturating_add(1)).ceil() / BOUND_STEPS_PER_YEAR;
                return FeatureSpec::numeric(column, min, max, Transform::Identity);
            }
            Self::Month => 1..=12,
            Self::Weekday => 1..=7,
            Self::Hour => 0..=23,
        };
        FeatureSpec::Category { column, values: values.map(|value| value.to_string()).collect() }
    }

    /// Splits a name such as `month(admitted)` into the part and the column.
    fn parse(name: &str) -> Option<(Self, &str)> {
        let (part, column) = name.strip_suffix(')')?.split_once('(')?;
        Some((Self::ALL.into_iter().find(|known| known.name() == part)?, column))
    }
}

impl DataSpec {
    /// Returns the part and the date column that a feature's name stands for. Returns `None` for an ordinary column,
    /// which may itself have a name such as `month(admitted)` if `data.dates` does not list `admitted`.
    #[must_use]
    pub fn date_part<'a>(&self, name: &'a str) -> Option<(DatePart, &'a str)> {
        DatePart::parse(name).filter(|(_, column)| self.dates.iter().any(|date| date == column))
    }

    /// Returns the table's column from which the column of this name is read.
    #[must_use]
    pub fn source_column<'a>(&self, name: &'a str) -> &'a str {
        self.date_part(name).map_or(name, |(_, column)| column)
    }

    /// Checks that features read parts of every date column, and that nothing else does.
    pub(super) fn check_dates(&self) -> Result<(), SpecError> {
        let field = "data.dates";
        if self.dates.len() > MAX_DATE_COLUMNS {
            return Err(SpecError::new(
                field,
                format!("may list at most {MAX_DATE_COLUMNS} columns"),
            ));
        }
        let mut errors = ErrorCollector::default();
        let single = self
            .features
            .iter()
            .filter(|f| matches!(f, FeatureSpec::Numeric { .. } | FeatureSpec::Category { .. }));
        let parts = single.filter_map(|feature| self.date_part(feature.name()));
        let used: BTreeSet<&str> = parts.map(|(_, column)| column).collect();
        let roles =
            [Some(&self.label.column), self.label.auxiliary_column(), self.person_column.as_ref()];
        let mut seen = BTreeSet::new();
        for column in &self.dates {
            if !seen.insert(column) {
                errors.report(field, format!("{column} is listed twice"));
            } else if roles.contains(&Some(column)) || self.label.reads(column) {
                errors.report(field, format!("{column} is part of the label or identifies persons, and cannot be a feature"));
            } else if !used.contains(column.as_str()) {
                let names = DatePart::ALL.map(|part| part.column_name(column)).join(", ");
                errors.report(field, format!("no feature reads a part of {column}: remove it, or add a feature whose column is one of {names}"));
            }
        }
        let groups = self.groups.iter().map(|groups| &groups.column);
        for name in roles.into_iter().flatten().chain(groups) {
            if self.date_part(name).is_some() {
                errors.report(
                    field,
                    format!("{name} is a part of a date, which only a feature can read"),
                );
            }
        }
        errors.into_result()
    }
}

/// Uses only exactly rounded operations, so that all agencies encode a date alike.
fn decimal_year(moment: Moment) -> f64 {
    let year = moment.civil().year;
    let day = |month, day| CivilDate { year, month, day }.days();
    let Some((first, last)) = day(1, 1).zip(day(12, 31)) else { return year as f64 };
    let passed = (moment.days - first) * SECONDS_PER_DAY + i64::from(moment.seconds.unwrap_or(0));
    year as f64 + passed as f64 / ((last - first + 1) * SECONDS_PER_DAY) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::{GroupSpec, LabelSpec};

    fn moment(text: &str) -> Moment {
        Moment::parse(text).unwrap()
    }

    fn spec() -> DataSpec {
        let (first, last) = (moment("2020-01-01"), moment("2021-12-31"));
        let features = DatePart::ALL.map(|part| part.feature("day (local)", first, last));
        let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), features.into());
        DataSpec { dates: vec!["day (local)".into()], ..spec }
    }

    #[test]
    fn parts_of_known_moments() {
        let parts = |text| DatePart::ALL.map(|part| part.extract(moment(text)));
        assert_eq!(parts("2021-07-02T12:00:00"), [2021.5, 7.0, 5.0, 12.0]);
        assert_eq!(parts("2020-07-02"), [2020.5, 7.0, 4.0, 0.0]);
        assert_eq!(parts("1900-01-01"), [1900.0, 1.0, 1.0, 0.0]);
    }

    #[test]
    fn bounds_include_the_whole_last_day() {
        for (first, last, bounds) in [
            ("2020-01-01", "2021-12-31", (2020.0, 2022.0)),
            ("2021-07-02", "2021-07-02", (2021.498, 2021.502)),
            ("9999-01-01", "9999-12-31", (9999.0, 10_000.0)),
        ] {
            let feature = DatePart::DecimalYear.feature("d", moment(first), moment(last));
            let expected =
                FeatureSpec::numeric("decimal_year(d)", bounds.0, bounds.1, Transform::Identity);
            assert_eq!(feature, expected);
        }
    }

    #[test]
    fn only_listed_columns_have_parts() {
        let dated = spec();
        assert_eq!((dated.validate(), dated.input_width()), (Ok(()), 1 + 12 + 7 + 24));
        assert_eq!(dated.source_column("month(day (local))"), "day (local)");
        for name in ["month(other)", "year(day (local))", "day (local)"] {
            assert_eq!(dated.source_column(name), name);
        }
        let ordinary = DataSpec { dates: Vec::new(), ..dated };
        assert_eq!(ordinary.date_part("month(day (local))"), None);
    }

    #[test]
    fn misused_date_columns_are_refused() {
        let problem = |change: fn(&mut DataSpec)| {
            let mut spec = spec();
            change(&mut spec);
            let error = spec.validate().unwrap_err();
            assert_eq!(error.field, "data.dates");
            error.problem
        };
        assert!(problem(|spec| spec.dates.push("born".into())).contains("month(born)"));
        assert!(problem(|spec| spec.dates.push("day (local)".into())).contains("twice"));
        assert!(problem(|spec| spec.label.column = "day (local)".into()).contains("label"));
        assert!(
            problem(|spec| spec.person_column = Some("day (local)".into())).contains("persons")
        );
        let by_month = problem(|spec| {
            let (column, values) = ("month(day (local))".into(), vec!["1".into(), "2".into()]);
            spec.groups.push(GroupSpec { column, values, edges: Vec::new() });
        });
        assert!(by_month.contains("only a feature"), "{by_month}");
    }
}
