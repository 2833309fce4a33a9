//! Resolves the columns that a query reads, and determines how nodes parse their cells.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use tributary_job::query::{Column, TimeField, TimePart, TimeUnit};
use tributary_value::calendar::{Moment, parse_time_of_day};
use tributary_value::matching::exact_number;

use crate::ast::ColumnRef;
use crate::refusal::{Refusal, refuse};
use crate::schema::{Kind, Schema, TimeDomain};

/// A column's name in the compiled query, and its type.
pub(crate) type ResolvedColumn<'a> = (String, Cow<'a, Kind>);

/// The columns used so far by the query being compiled.
pub(crate) struct Columns<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) used_columns: BTreeMap<String, Column>,
    /// The text columns whose values are all listed.
    pub(crate) complete_lists: BTreeSet<String>,
    /// The text columns that the query uses as text. `used_as_numbers` holds those that it uses as numbers.
    used_as_text: BTreeSet<String>,
    used_as_numbers: BTreeSet<String>,
}

impl<'a> Columns<'a> {
    pub(crate) fn new(schema: &'a Schema) -> Self {
        Self {
            schema,
            used_columns: BTreeMap::new(),
            complete_lists: BTreeSet::new(),
            used_as_text: BTreeSet::new(),
            used_as_numbers: BTreeSet::new(),
        }
    }

    /// Resolves a column or its date part, and adds it to the columns read.
    pub(crate) fn resolve(&mut self, name: &ColumnRef) -> Result<ResolvedColumn<'a>, Refusal> {
        let (column_name, kind) = self.schema.find(name)?;
        let is_date_only = |domain: &TimeDomain| TimePart::Unit(domain.unit).is_date_part();
        let domain = match kind {
            Kind::Time(domain) | Kind::Text { days: Some(domain), .. } => Some(domain),
            _ => None,
        };
        if name.part.is_some_and(|part| !part.is_date_part()) && domain.is_some_and(is_date_only) {
            return refuse(
                name.location,
                format!("{column_name} has dates only, without a time of day"),
            );
        }
        match (kind, name.part) {
            (Kind::Time(domain), part) => Ok(self.resolve_time_part(
                column_name,
                domain,
                part.unwrap_or(TimePart::Unit(domain.unit)),
            )),
            (Kind::Text { days: Some(domain), .. }, Some(part)) => {
                Ok(self.resolve_time_part(column_name, domain, part))
            }
            // Fields such as the hour can also be extracted from times of day.
            (Kind::Text { values: Some(values), .. }, Some(part))
                if !part.is_date_part()
                    && matches!(part, TimePart::Field(_))
                    && values.iter().any(|value| parse_time_of_day(value).is_some()) =>
            {
                let time_of_day = |seconds| Moment { days: 0, seconds: Some(seconds) };
                let (first, last) = (time_of_day(0), time_of_day(86_399));
                let domain = TimeDomain { first, last, unit: TimeUnit::Second, values: None };
                Ok(self.resolve_time_part(column_name, &domain, part))
            }
            (_, Some(_)) => refuse(
                name.location,
                format!("{column_name} is not known to hold dates, which this expression needs"),
            ),
            (kind, None) => {
                if matches!(kind, Kind::Boolean | Kind::Text { values: Some(_), .. }) {
                    self.complete_lists.insert(column_name.to_owned());
                }
                self.used_columns.entry(column_name.to_owned()).or_insert_with(|| match kind {
                    Kind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
                    Kind::Boolean => {
                        Column::Text { values: ["false", "true"].map(str::to_owned).into() }
                    }
                    Kind::Text { values, .. } => {
                        Column::Text { values: values.clone().unwrap_or_default() }
                    }
                    // Unreachable: the outer `match` has already handled `Kind::Time`.
                    Kind::Time(_) => Column::Text { values: Vec::new() },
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
        self.used_as_text.insert(column_name.to_owned());
        self.check_single_use(name, column_name)
    }

    /// Resolves a column whose values the query counts. Words count as values, so a column with words cannot be converted
    /// to numbers in the same query.
    pub(crate) fn resolve_counted(&mut self, name: &ColumnRef) -> Result<String, Refusal> {
        let (column, kind) = self.resolve(name)?;
        if let Kind::Text { values: Some(values), .. } = kind.as_ref()
            && values.iter().any(|value| exact_number(value).is_none())
        {
            self.use_as_text(name, &column)?;
        }
        Ok(column)
    }

    /// Records that the query uses a text column as numbers. Non-numeric cells count as missing.
    pub(crate) fn use_as_numbers(
        &mut self,
        name: &ColumnRef,
        column_name: &str,
        (min, max): (f64, f64),
    ) -> Result<(), Refusal> {
        self.used_as_numbers.insert(column_name.to_owned());
        self.used_columns.insert(
            column_name.to_owned(),
            Column::Number { min, max: distinct_upper_bound(min, max) },
        );
        self.check_single_use(name, column_name)
    }

    /// Rejects a column that one query uses as both text and numbers.
    fn check_single_use(&self, name: &ColumnRef, column_name: &str) -> Result<(), Refusal> {
        if self.used_as_text.contains(column_name) && self.used_as_numbers.contains(column_name) {
            let problem = "is used as both numbers and text in one query: run two queries, or declare its words missing";
            return refuse(name.location, format!("{} {problem}", name.text));
        }
        Ok(())
    }

    /// Adds a value to a text column's list of distinct values.
    pub(crate) fn add_value(&mut self, column_name: &str, value: &str) {
        if let Some(Column::Text { values }) = self.used_columns.get_mut(column_name)
            && !values.iter().any(|existing| existing == value)
        {
            values.push(value.to_owned());
        }
    }

    /// Adds a date column, or a part of it, to the columns read.
    pub(crate) fn resolve_time_part(
        &mut self,
        column_name: &str,
        domain: &TimeDomain,
        part: TimePart,
    ) -> ResolvedColumn<'a> {
        let (min, max) = part.bounds(domain.first, domain.last);
        let (min, max) = (min as f64, max as f64);
        let column = column_name.to_owned();
        let time_column = Column::Time { column, part, min, max: distinct_upper_bound(min, max) };
        // A date part gets a name such as `extract(year, birth_date)`, with apostrophes appended if that name is taken.
        let mut name = if part == TimePart::Unit(domain.unit) {
            column_name.to_owned()
        } else {
            derived_name(part, column_name)
        };
        while self.used_columns.get(&name).is_some_and(|existing| *existing != time_column) {
            name.push('\'');
        }
        self.used_columns.insert(name.clone(), time_column);
        let kind = match part {
            TimePart::Unit(unit) => {
                let values = domain.values.as_ref().map(|values| {
                    let mut values = values.clone();
                    values.dedup_by_key(|value| part.extract(*value));
                    values
                });
                Kind::Time(TimeDomain { unit, values, ..domain.clone() })
            }
            TimePart::Field(_) => {
                let values = (min as i64..=max as i64).map(|number| number as f64).collect();
                Kind::Number { min, max, values: Some(values) }
            }
        };
        (name, Cow::Owned(kind))
    }
}

/// Returns `max`, or `min + 1` if the range would otherwise have no width.
fn distinct_upper_bound(min: f64, max: f64) -> f64 {
    if max > min { max } else { min + 1.0 }
}

/// Returns the name of the derived column for a date part, such as `extract(year, birth_date)`.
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
