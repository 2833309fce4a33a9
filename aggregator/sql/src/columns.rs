//! Resolves the columns that a query reads, and determines how nodes parse their cells.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use tributary_job::query::{Column, TimeField, TimePart, TimeUnit};
use tributary_value::calendar::{Moment, parse_time_of_day};

use crate::ast::ColumnRef;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Days, Kind, Schema};

/// A column's name in the compiled query, and its type.
pub(crate) type ResolvedColumn<'a> = (String, Cow<'a, Kind>);

/// The columns used so far by the query being compiled.
pub(crate) struct Columns<'a> {
    schema: &'a Schema,
    pub(crate) read: BTreeMap<String, Column>,
    /// Text columns used as text; `numbers` has those used as numbers.
    texts: BTreeSet<String>,
    numbers: BTreeSet<String>,
}

impl<'a> Columns<'a> {
    pub(crate) fn new(schema: &'a Schema) -> Self {
        Self { schema, read: BTreeMap::new(), texts: BTreeSet::new(), numbers: BTreeSet::new() }
    }

    /// Resolves a column or its date part, and adds it to the columns read.
    pub(crate) fn resolve(&mut self, name: &ColumnRef) -> Result<ResolvedColumn<'a>, Refusal> {
        let (column_name, kind) = self.schema.find(name)?;
        let lacks_times = |days: &Days| TimePart::Unit(days.unit).is_date_part();
        let days = match kind {
            Kind::Days(days) | Kind::Text { days: Some(days), .. } => Some(days),
            _ => None,
        };
        if name.part.is_some_and(|part| !part.is_date_part()) && days.is_some_and(lacks_times) {
            return refuse(name.at, format!("{column_name} has dates only, without a time of day"));
        }
        match (kind, name.part) {
            (Kind::Days(days), part) => Ok(self.resolve_time_part(
                column_name,
                days,
                part.unwrap_or(TimePart::Unit(days.unit)),
            )),
            (Kind::Text { days: Some(days), .. }, Some(part)) => {
                Ok(self.resolve_time_part(column_name, days, part))
            }
            // Fields such as the hour can also be extracted from times of day.
            (Kind::Text { values: Some(values), .. }, Some(part))
                if !part.is_date_part()
                    && matches!(part, TimePart::Field(_))
                    && values.iter().any(|value| parse_time_of_day(value).is_some()) =>
            {
                let at = |seconds| Moment { days: 0, seconds: Some(seconds) };
                let (first, last) = (at(0), at(86_399));
                let days = Days { first, last, unit: TimeUnit::Second, values: None };
                Ok(self.resolve_time_part(column_name, &days, part))
            }
            (_, Some(_)) => refuse(
                name.at,
                format!("{column_name} is not known to hold dates, which this expression needs"),
            ),
            (kind, None) => {
                self.read.entry(column_name.to_owned()).or_insert_with(|| match kind {
                    Kind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
                    Kind::Boolean => {
                        Column::Text { values: ["false", "true"].map(str::to_owned).into() }
                    }
                    Kind::Text { values, .. } => {
                        Column::Text { values: values.clone().unwrap_or_default() }
                    }
                    // Handled by the first arm.
                    Kind::Days(_) => Column::Text { values: Vec::new() },
                });
                Ok((column_name.to_owned(), Cow::Borrowed(kind)))
            }
        }
    }

    /// Marks a column as used as text.
    pub(crate) fn use_as_text(
        &mut self,
        name: &ColumnRef,
        column_name: &str,
    ) -> Result<(), Refusal> {
        self.texts.insert(column_name.to_owned());
        self.check_single_use(name, column_name)
    }

    /// Marks a text column as numeric. Non-numeric cells count as missing.
    pub(crate) fn use_as_numbers(
        &mut self,
        name: &ColumnRef,
        column_name: &str,
        (min, max): (f64, f64),
    ) -> Result<(), Refusal> {
        self.numbers.insert(column_name.to_owned());
        self.read.insert(
            column_name.to_owned(),
            Column::Number { min, max: distinct_upper_bound(min, max) },
        );
        self.check_single_use(name, column_name)
    }

    /// Rejects a column that one query uses as both text and numbers.
    fn check_single_use(&self, name: &ColumnRef, column_name: &str) -> Result<(), Refusal> {
        if self.texts.contains(column_name) && self.numbers.contains(column_name) {
            let problem = "is used as both numbers and text in one query: run two queries";
            return refuse(name.at, format!("{} {problem}", name.text));
        }
        Ok(())
    }

    /// Adds a value to a text column's list of distinct values.
    pub(crate) fn add_value(&mut self, column_name: &str, value: &str) {
        if let Some(Column::Text { values }) = self.read.get_mut(column_name)
            && !values.iter().any(|known| known == value)
        {
            values.push(value.to_owned());
        }
    }

    /// Adds a date column, or a part of it, to the columns read.
    pub(crate) fn resolve_time_part(
        &mut self,
        column_name: &str,
        days: &Days,
        part: TimePart,
    ) -> ResolvedColumn<'a> {
        let (min, max) = part.bounds(days.first, days.last);
        let (min, max) = (min as f64, max as f64);
        let column = column_name.to_owned();
        let read = Column::Time { column, part, min, max: distinct_upper_bound(min, max) };
        // A date part gets a derived name, with primes appended if that name is taken.
        let mut name = if part == TimePart::Unit(days.unit) {
            column_name.to_owned()
        } else {
            derived_name(part, column_name)
        };
        while self.read.get(&name).is_some_and(|known| *known != read) {
            name.push('\'');
        }
        self.read.insert(name.clone(), read);
        let kind = match part {
            TimePart::Unit(unit) => {
                let values = days.values.as_ref().map(|values| {
                    let mut values = values.clone();
                    values.dedup_by_key(|value| part.extract(*value));
                    values
                });
                Kind::Days(Days { unit, values, ..days.clone() })
            }
            TimePart::Field(_) => {
                let values = (min as i64..=max as i64).map(|number| number as f64).collect();
                Kind::Number { min, max, values: Some(values) }
            }
        };
        (name, Cow::Owned(kind))
    }
}

/// An upper bound that differs from the lower one.
fn distinct_upper_bound(min: f64, max: f64) -> f64 {
    if max > min { max } else { min + 1.0 }
}

fn derived_name(part: TimePart, column: &str) -> String {
    match part {
        TimePart::Unit(unit) => {
            let unit = match unit {
                TimeUnit::Second => "second",
                TimeUnit::Minute => "minute",
                TimeUnit::Hour => "hour",
                TimeUnit::Day => "day",
                TimeUnit::Week => "week",
                TimeUnit::Month => "month",
                TimeUnit::Quarter => "quarter",
                TimeUnit::Year => "year",
            };
            format!("date_trunc({unit}, {column})")
        }
        TimePart::Field(field) => {
            let field = match field {
                TimeField::Year => "year",
                TimeField::Quarter => "quarter",
                TimeField::Month => "month",
                TimeField::Week => "week",
                TimeField::Day => "day",
                TimeField::DayOfYear => "doy",
                TimeField::DayOfWeek => "dow",
                TimeField::Weekday => "isodow",
                TimeField::Hour => "hour",
                TimeField::Minute => "minute",
                TimeField::Second => "second",
            };
            format!("extract({field}, {column})")
        }
    }
}
