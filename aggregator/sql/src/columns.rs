//! Resolves the columns that a query reads, and determines how nodes parse their cells.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use tributary_job::query::{Column, TimeField, TimePart, TimeUnit};
use tributary_value::calendar::{Moment, time_of_day};

use crate::question::Name;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Days, Kind, Schema};

/// A column's name in the compiled query, and its type.
pub(crate) type Known<'a> = (String, Cow<'a, Kind>);

/// The columns used so far by the query being compiled.
pub(crate) struct Columns<'a> {
    schema: &'a Schema,
    pub(crate) read: BTreeMap<String, Column>,
    /// Text columns used as text; `numbers` has those used as numbers.
    texts: BTreeSet<String>,
    numbers: BTreeSet<String>,
}

impl<'a> Columns<'a> {
    pub(crate) fn of(schema: &'a Schema) -> Self {
        Self { schema, read: BTreeMap::new(), texts: BTreeSet::new(), numbers: BTreeSet::new() }
    }

    /// Resolves a column or its date part, and adds it to the columns read.
    pub(crate) fn find(&mut self, name: &Name) -> Result<Known<'a>, Refusal> {
        let (own, kind) = self.schema.find(name)?;
        let lacks_times = |days: &Days| TimePart::Unit(days.unit).is_of_days();
        let days = match kind {
            Kind::Days(days) | Kind::Text { days: Some(days), .. } => Some(days),
            _ => None,
        };
        if name.part.is_some_and(|part| !part.is_of_days()) && days.is_some_and(lacks_times) {
            return refuse(name.at, format!("{own} has dates only, without a time of day"));
        }
        match (kind, name.part) {
            (Kind::Days(days), part) => {
                Ok(self.time(own, days, part.unwrap_or(TimePart::Unit(days.unit))))
            }
            (Kind::Text { days: Some(days), .. }, Some(part)) => Ok(self.time(own, days, part)),
            // Fields such as the hour can also be extracted from times of day.
            (Kind::Text { values: Some(values), .. }, Some(part))
                if !part.is_of_days()
                    && matches!(part, TimePart::Field(_))
                    && values.iter().any(|value| time_of_day(value).is_some()) =>
            {
                let at = |seconds| Moment { days: 0, seconds: Some(seconds) };
                let (first, last) = (at(0), at(86_399));
                let days = Days { first, last, unit: TimeUnit::Second, values: None };
                Ok(self.time(own, &days, part))
            }
            (_, Some(_)) => refuse(
                name.at,
                format!("{own} is not known to hold dates, which this expression needs"),
            ),
            (kind, None) => {
                self.read.entry(own.to_owned()).or_insert_with(|| match kind {
                    Kind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
                    Kind::Truth => {
                        Column::Text { values: ["false", "true"].map(str::to_owned).into() }
                    }
                    Kind::Text { values, .. } => {
                        Column::Text { values: values.clone().unwrap_or_default() }
                    }
                    // Handled by the first arm.
                    Kind::Days(_) => Column::Text { values: Vec::new() },
                });
                Ok((own.to_owned(), Cow::Borrowed(kind)))
            }
        }
    }

    /// Marks a column as used as text.
    pub(crate) fn take_texts(&mut self, name: &Name, own: &str) -> Result<(), Refusal> {
        self.texts.insert(own.to_owned());
        self.check_taken(name, own)
    }

    /// Marks a text column as numeric. Non-numeric cells count as missing.
    pub(crate) fn take_numbers(
        &mut self,
        name: &Name,
        own: &str,
        (min, max): (f64, f64),
    ) -> Result<(), Refusal> {
        self.numbers.insert(own.to_owned());
        self.read.insert(own.to_owned(), Column::Number { min, max: above(min, max) });
        self.check_taken(name, own)
    }

    /// Rejects a column that one query uses as both text and numbers.
    fn check_taken(&self, name: &Name, own: &str) -> Result<(), Refusal> {
        if self.texts.contains(own) && self.numbers.contains(own) {
            let problem = "is used as both numbers and text in one query: run two queries";
            return refuse(name.at, format!("{} {problem}", name.text));
        }
        Ok(())
    }

    /// Adds a value to a text column's list of distinct values.
    pub(crate) fn list(&mut self, own: &str, value: &str) {
        if let Some(Column::Text { values }) = self.read.get_mut(own)
            && !values.iter().any(|known| known == value)
        {
            values.push(value.to_owned());
        }
    }

    /// Adds a date column, or a part of it, to the columns read.
    pub(crate) fn time(&mut self, own: &str, days: &Days, part: TimePart) -> Known<'a> {
        let (min, max) = part.bounds(days.first, days.last);
        let (min, max) = (min as f64, max as f64);
        let column = own.to_owned();
        let read = Column::Time { column, part, min, max: above(min, max) };
        // A date part gets a derived name, with primes appended if that name is taken.
        let mut name =
            if part == TimePart::Unit(days.unit) { own.to_owned() } else { called(part, own) };
        while self.read.get(&name).is_some_and(|known| *known != read) {
            name.push('\'');
        }
        self.read.insert(name.clone(), read);
        let kind = match part {
            TimePart::Unit(unit) => {
                let values = days.values.as_ref().map(|values| {
                    let mut values = values.clone();
                    values.dedup_by_key(|value| part.of(*value));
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
fn above(min: f64, max: f64) -> f64 {
    if max > min { max } else { min + 1.0 }
}

fn called(part: TimePart, column: &str) -> String {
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
