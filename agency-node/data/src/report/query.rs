//! The data quality report for a query, which shows the columns that the query cannot read.

use std::collections::BTreeSet;

use tributary_job::query::{Column, QuerySpec};
use tributary_job::spec::{FeatureSpec, Transform};

use super::{ColumnReport, Report, feature_counters};
use crate::error::DataError;
use crate::query::is_clamped;
use crate::source::{Cell, Number, Row, Table, Zone};
use crate::table::bad_rows::RowProblem;

impl Report {
    /// Scans a table and counts its rows and the cells of a query's columns.
    ///
    /// # Errors
    /// [`DataError`] if the file cannot be read or lacks a column; an invalid cell is never an error.
    pub fn from_query(table: &mut dyn Table, spec: &QuerySpec) -> Result<Self, DataError> {
        let columns: Vec<FeatureSpec> = spec.stored_columns().filter_map(as_feature).collect();
        let mut date_reports = date_columns(spec);
        let names =
            spec.stored_columns().filter(|(_, column)| !is_time(column)).map(|(name, _)| name);
        let date_column_names = date_reports.iter().map(|column| &column.column);
        let person = spec.person.iter().map(|person| &person.column);
        let wanted: Vec<String> = names.chain(date_column_names).chain(person).cloned().collect();
        table.select(&wanted)?;
        let zone = table.zone();
        let (mut features, mut report) = (feature_counters(&columns, 0), Self::default());
        let (mut row, mut scratch) = (Row::default(), Vec::new());
        while table.next(&mut row)? {
            report.rows += 1;
            if let Some(problem) = RowProblem::from_row(&row) {
                report.skipped.count(problem);
                continue;
            }
            features.iter_mut().for_each(|feature| feature.add(&row, &mut scratch));
            for (at, column) in (columns.len()..).zip(&mut date_reports) {
                count_date_cell(column, row.cell(at), &zone);
            }
        }
        report.non_records = table.notes().non_record_count();
        report.columns =
            features.into_iter().map(|feature| feature.report).chain(date_reports).collect();
        for column in &mut report.columns {
            // A query lists only the values that it refers to, so unlisted values are a problem only if no cell of the
            // column has a listed value.
            if !column.is_unmatched() {
                column.unlisted = 0;
            }
            if !is_clamped(spec, &column.column) {
                (column.below, column.above) = (0, 0);
            }
        }
        Ok(report)
    }
}

fn is_time(column: &Column) -> bool {
    matches!(column, Column::Time { .. })
}

/// Converts a numeric or text column to the equivalent feature of a training job.
fn as_feature((name, column): (&String, &Column)) -> Option<FeatureSpec> {
    match column {
        Column::Number { min, max } => {
            Some(FeatureSpec::numeric(name, *min, *max, Transform::Identity))
        }
        Column::Text { values } => {
            Some(FeatureSpec::Category { column: name.clone(), values: values.clone() })
        }
        Column::Time { .. } => None,
    }
}

/// Creates one report per source date column, however many of its parts (such as month or hour) the query uses.
fn date_columns(spec: &QuerySpec) -> Vec<ColumnReport> {
    let columns = spec.stored_columns().filter(|(_, column)| is_time(column));
    let names: BTreeSet<&str> = columns.map(|(name, column)| column.source(name)).collect();
    let report = |name: &str| ColumnReport { column: name.to_owned(), ..ColumnReport::default() };
    names.into_iter().map(report).collect()
}

fn count_date_cell(report: &mut ColumnReport, cell: Cell<'_>, zone: &Zone) {
    report.cells += 1;
    match zone.cell_seconds(cell) {
        Number::Finite(_) => {}
        Number::Missing => report.missing += 1,
        Number::Invalid => {
            (report.non_numeric, report.invalid_dates) =
                (report.non_numeric + 1, report.invalid_dates + 1)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tributary_job::query::{Moments, Selection, Tally, TimeField, TimePart, TimeUnit};

    use super::*;
    use crate::source::CsvTable;

    fn remarks(table: &str) -> Vec<String> {
        remarks_with_tallies(Vec::new(), table)
    }

    fn rows() -> Tally {
        Tally { rows: true, ..Tally::default() }
    }

    fn spec(tables: Vec<Tally>) -> QuerySpec {
        let port = Column::Text { values: vec!["JFK".into()] };
        let columns = [("port", port), ("weight", Column::Number { min: 0.0, max: 9.0 })];
        let answer = Selection {
            columns: Vec::new(),
            having: None,
            order: Vec::new(),
            limit: None,
            offset: 0,
        };
        QuerySpec {
            columns: BTreeMap::from(columns.map(|(name, column)| (name.to_owned(), column))),
            filter: None,
            groups: Vec::new(),
            tables,
            answer,
            person: None,
            noise_multiplier: 1.0,
            analysis: None,
            methods: Default::default(),
            complete_lists: Default::default(),
            derived: Default::default(),
        }
    }

    fn remarks_with_tallies(tables: Vec<Tally>, table: &str) -> Vec<String> {
        let spec = spec(tables);
        let mut table = CsvTable::new(table.as_bytes(), b';').unwrap();
        Report::from_query(&mut table, &spec).unwrap().remarks()
    }

    #[test]
    fn query_report_warns_about_unreadable_columns() {
        let decimal_comma = remarks("weight;port\n3,5;JFK\n4,5;LGA\n;EWR\n");
        assert_eq!(decimal_comma, ["weight: 100 % not numbers"]);
        let other_codes = remarks("weight;port\n3.5;1\n4.5;2\n");
        assert_eq!(other_codes, ["port: no cell matches any of the job's categories"]);
        assert!(remarks("weight;port\n3.5;JFK\n4.5;LGA\n12;EWR\n").is_empty());
    }

    #[test]
    fn invalid_dates_give_one_warning_per_source_column() {
        let day = |part| Column::Time { column: "day".into(), part, min: 0.0, max: 1e5 };
        let day_column = day(TimePart::Unit(TimeUnit::Day));
        let mut spec = spec(vec![rows()]);
        spec.columns.insert("day".into(), day_column);
        spec.columns.insert("month of day".into(), day(TimePart::Field(TimeField::Month)));
        let report = |text: &str| {
            let mut table = CsvTable::new(text.as_bytes(), b';').unwrap();
            Report::from_query(&mut table, &spec).unwrap().remarks()
        };
        // `3/4/2020` is invalid because its day and month are ambiguous. `NA` is a missing value and is left out of the
        // percentage.
        let found = report("weight;port;day\n3.5;JFK;3/4/2020\n3.5;JFK;2020-03-04\n1;JFK;NA\n");
        assert_eq!(found, ["day: 50 % derived from dates that cannot be read"]);
        assert!(report("weight;port;day\n3.5;JFK;31.1.2020\n3;JFK;\n").is_empty());
    }

    #[test]
    fn query_report_warns_about_clamped_numbers() {
        // The exponents `[1, 0]` request the plain sum of `weight`. Two of its three values are outside the bounds of 0
        // to 9.
        let moments = vec![Moments { columns: vec!["weight".into()], products: vec![[1, 0]] }];
        let mean = vec![Tally { moments, ..Tally::default() }];
        let found = remarks_with_tallies(mean, "weight;port\n3.5;JFK\n-1;LGA\n12;EWR\n;EWR\n");
        assert_eq!(found, ["weight: 67 % out of the job's bounds, and clamped to them"]);
    }
}
