//! Determines the equivalence classes by which a database may group each column for a query, and the numbers that the
//! database may sum. An equivalence class is a set of values that the query's filters and groups cannot distinguish.
//!
//! The fallback is to group by exact text, which is always correct but gives more groups.

use std::collections::BTreeSet;

use tributary_job::query::{Column, Measure, QuerySpec, Tally, TimeField, TimePart, TimeUnit};
use tributary_value::calendar::SECONDS_PER_DAY;

use super::cut_points;
use super::reader::{Reader, Source, TypedColumn};
use super::request::{CellType, Classes, Factor, Periods};
use crate::query::condition::column_index;

/// Returns the equivalence classes of each database column that is read for the query.
pub(super) fn column_classes(reader: &Reader<'_>, spec: &QuerySpec) -> Vec<(usize, Classes)> {
    let products = products(spec);
    let by_text = columns_grouped_by_text(reader, spec, &products);
    let classes = |column: usize| {
        let direct = spec.columns.iter().zip(&reader.sources).enumerate();
        let direct = direct.filter_map(|(at, ((name, direct), source))| {
            let typed = source.typed.as_ref().filter(|typed| typed.column == column)?;
            let is_summed = products.iter().flatten().any(|factor| *factor == at);
            Some(DirectColumn { name, column: direct, typed, is_summed })
        });
        let direct: Vec<DirectColumn<'_>> = direct.filter(|_| !by_text.contains(&column)).collect();
        match direct.first().map(|direct| direct.typed.cell_type) {
            Some(CellType::Integer | CellType::Real) => number_classes(&direct, spec),
            Some(CellType::Moment) => time_classes(&direct, spec, Vec::new()),
            Some(CellType::Instant) => {
                time_classes(&direct, spec, reader.zone.offsets(Classes::YEARS))
            }
            Some(CellType::Other) | None => Classes::Texts,
        }
    };
    reader.selected.iter().map(|column| (*column, classes(*column))).collect()
}

/// Returns, for each query column, the index of its database column if that is grouped by numeric ranges. The values of
/// such a column vary within a group, so only the database can sum them.
pub(super) fn summed_columns(
    reader: &Reader<'_>,
    classes: &[(usize, Classes)],
) -> Vec<Option<usize>> {
    let varies_within_group = |column: &usize| {
        classes.iter().any(|(at, class)| at == column && matches!(class, Classes::Numbers { .. }))
    };
    let column = |source: &Source| {
        source.typed.as_ref().map(|typed| typed.column).filter(varies_within_group)
    };
    reader.sources.iter().map(column).collect()
}

/// A query column that corresponds directly to a database column.
struct DirectColumn<'a> {
    name: &'a str,
    column: &'a Column,
    typed: &'a TypedColumn,
    is_summed: bool,
}

/// Returns, for each measure of the query, the indices of the query columns that it multiplies. A count has none.
fn products(spec: &QuerySpec) -> Vec<Vec<usize>> {
    let factors = |measure| match measure {
        Measure::Product(columns, powers) => {
            let factors = columns.iter().zip(powers).filter(|(_, power)| *power > 0);
            factors.map(|(name, _)| column_index(name, spec)).collect()
        }
        Measure::Rows | Measure::Missing(_) => Vec::new(),
    };
    spec.tables.iter().flat_map(Tally::measures).map(factors).collect()
}

/// Returns the database columns that must be grouped by exact text.
fn columns_grouped_by_text(
    reader: &Reader<'_>,
    spec: &QuerySpec,
    products: &[Vec<usize>],
) -> BTreeSet<usize> {
    let mut by_text: BTreeSet<usize> = reader.filter_columns.iter().copied().collect();
    for (column, source) in spec.columns.values().zip(&reader.sources) {
        if !source.typed.as_ref().is_some_and(|typed| has_classes(column, typed)) {
            by_text.extend(&source.inputs);
        }
    }
    // A product is computed either wholly by the database or wholly by the node. If any factor can be evaluated only by
    // the node, all factors must be grouped by text.
    let numeric_column = |at: &usize| {
        let typed = reader.sources.get(*at)?.typed.as_ref()?;
        matches!(typed.cell_type, CellType::Integer | CellType::Real).then_some(typed.column)
    };
    loop {
        let previous_count = by_text.len();
        for factors in products {
            if factors
                .iter()
                .any(|at| numeric_column(at).is_none_or(|column| by_text.contains(&column)))
            {
                by_text.extend(factors.iter().filter_map(numeric_column));
            }
        }
        if by_text.len() == previous_count {
            return by_text;
        }
    }
}

/// Returns whether the database may group this column by value ranges instead of by exact text.
fn has_classes(column: &Column, typed: &TypedColumn) -> bool {
    match column {
        Column::Number { min, max } => {
            // These limits keep the database's intermediate results from overflowing.
            min.abs().max(max.abs()) <= Factor::MAX_BOUND && max - min >= 2.0 / Factor::MAX_BOUND
        }
        // A date that is a missing-value code must neither fall within a grouped time period nor be a period's
        // representative value.
        Column::Time { .. } => typed.codes.iter().all(|code| {
            let padded_years = Classes::YEARS.start - 7 * SECONDS_PER_DAY
                ..Classes::YEARS.end + 7 * SECONDS_PER_DAY;
            !padded_years.contains(&(*code as i64))
        }),
        Column::Text { .. } => false,
    }
}

/// Returns the value ranges within which the query cannot distinguish a column's numbers.
fn number_classes(direct: &[DirectColumn<'_>], spec: &QuerySpec) -> Classes {
    // Each missing-value code, such as -99, forms a class of its own.
    let exact_values =
        cut_points::ordered(direct.iter().flat_map(|direct| direct.typed.codes.clone()).collect());
    let cuts = direct.iter().flat_map(|direct| cut_points::for_column(direct.name, spec));
    let cuts = cuts.chain(exact_values.iter().copied().flat_map(cut_points::around)).collect();
    Classes::Numbers { cuts: cut_points::ordered(cuts), exact_values }
}

/// Returns the periods within which the query cannot distinguish a column's timestamps. `offsets` lists the time zone's
/// UTC offsets, and is empty for a column without a time zone.
fn time_classes(
    direct: &[DirectColumn<'_>],
    spec: &QuerySpec,
    offsets: Vec<(i64, i64)>,
) -> Classes {
    let parts = direct.iter().filter_map(|direct| match direct.column {
        Column::Time { part, .. } => Some((direct, *part)),
        Column::Number { .. } | Column::Text { .. } => None,
    });
    if parts.clone().any(|(direct, part)| direct.is_summed || !cut_points::is_monotonic(part)) {
        let finest = parts.map(|(_, part)| constant_unit(part)).min_by_key(|(seconds, _)| *seconds);
        let periods = Periods::EveryUnit(finest.map_or(TimeUnit::Second, |(_, unit)| unit));
        return Classes::Moments { offsets, periods };
    }
    let mut period_starts = BTreeSet::new();
    for (direct, part) in parts {
        let cuts = cut_points::for_column(direct.name, spec).into_iter();
        period_starts.extend(cuts.map(|cut| cut_points::first_second(part, cut)));
    }
    // Every UTC offset is less than a week. Cut points more than a week outside `Classes::YEARS` separate nothing, and
    // could collide with missing-value codes.
    let first = Classes::YEARS.start - 7 * SECONDS_PER_DAY;
    let starts_in_range =
        period_starts.range(first + 1..Classes::YEARS.end + 7 * SECONDS_PER_DAY).copied();
    let periods = Periods::From(std::iter::once(first).chain(starts_in_range).collect());
    Classes::Moments { offsets, periods }
}

/// Finds the longest unit (day, hour, minute or second) within which `part` is constant, and returns (its length in
/// seconds, the unit).
fn constant_unit(part: TimePart) -> (i64, TimeUnit) {
    match part {
        _ if part.is_date_part() => (SECONDS_PER_DAY, TimeUnit::Day),
        TimePart::Unit(TimeUnit::Hour) | TimePart::Field(TimeField::Hour) => (3600, TimeUnit::Hour),
        TimePart::Unit(TimeUnit::Minute) | TimePart::Field(TimeField::Minute) => {
            (60, TimeUnit::Minute)
        }
        _ => (1, TimeUnit::Second),
    }
}
