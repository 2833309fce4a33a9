//! Determines the equivalence classes by which a database may group each column for a query, and the numbers that it
//! may sum.
//!
//! The fallback is to group by exact text, which is always correct but gives more groups.

use std::collections::BTreeSet;

use tributary_job::query::{Column, Measure, QuerySpec, Tally, TimeField, TimePart, TimeUnit};
use tributary_value::calendar::DAY;

use super::cuts;
use super::reader::{Reader, Source, Typed};
use super::request::{CellType, Classes, Factor, Periods};
use crate::query::condition::place;

/// Returns the equivalence classes of each selected column.
pub(super) fn of(reader: &Reader<'_>, spec: &QuerySpec) -> Vec<(usize, Classes)> {
    let products = products(spec);
    let by_text = by_text(reader, spec, &products);
    let classes = |column: usize| {
        let asked = spec.columns.iter().zip(&reader.sources).enumerate();
        let asked = asked.filter_map(|(at, ((name, asked), source))| {
            let typed = source.typed.as_ref().filter(|typed| typed.column == column)?;
            let is_summed = products.iter().flatten().any(|factor| *factor == at);
            Some(Asked { name, column: asked, typed, is_summed })
        });
        let asked: Vec<Asked<'_>> = asked.filter(|_| !by_text.contains(&column)).collect();
        match asked.first().map(|asked| asked.typed.cell_type) {
            Some(CellType::Integer | CellType::Real) => numbers(&asked, spec),
            Some(CellType::Moment) => moments(&asked, spec, Vec::new()),
            Some(CellType::Instant) => moments(&asked, spec, reader.zone.offsets(Classes::YEARS)),
            Some(CellType::Other) | None => Classes::Texts,
        }
    };
    reader.chosen.iter().map(|column| (*column, classes(*column))).collect()
}

/// Returns, for each query column, the database column that is summed because its values vary within a group.
pub(super) fn summed(reader: &Reader<'_>, classes: &[(usize, Classes)]) -> Vec<Option<usize>> {
    let differs = |column: &usize| {
        classes.iter().any(|(at, of)| at == column && matches!(of, Classes::Numbers { .. }))
    };
    let column = |source: &Source| source.typed.as_ref().map(|typed| typed.column).filter(differs);
    reader.sources.iter().map(column).collect()
}

/// A query column that corresponds directly to a database column.
struct Asked<'a> {
    name: &'a str,
    column: &'a Column,
    typed: &'a Typed,
    is_summed: bool,
}

/// Returns the query columns that are the factors of each product.
fn products(spec: &QuerySpec) -> Vec<Vec<usize>> {
    let factors = |measure| match measure {
        Measure::Product(columns, powers) => {
            let factors = columns.iter().zip(powers).filter(|(_, power)| *power > 0);
            factors.map(|(name, _)| place(name, spec)).collect()
        }
        Measure::Rows | Measure::Missing(_) => Vec::new(),
    };
    spec.tables.iter().flat_map(Tally::measures).map(factors).collect()
}

/// Returns the database columns that must be grouped by exact text.
fn by_text(reader: &Reader<'_>, spec: &QuerySpec, products: &[Vec<usize>]) -> BTreeSet<usize> {
    let mut by_text: BTreeSet<usize> = reader.filtered_by.iter().copied().collect();
    for (column, source) in spec.columns.values().zip(&reader.sources) {
        if !source.typed.as_ref().is_some_and(|typed| has_classes(column, typed)) {
            by_text.extend(&source.inputs);
        }
    }
    // A product is computed in one place. If only the node can evaluate one factor, it needs all of them.
    let number = |at: &usize| {
        let typed = reader.sources.get(*at)?.typed.as_ref()?;
        matches!(typed.cell_type, CellType::Integer | CellType::Real).then_some(typed.column)
    };
    loop {
        let before = by_text.len();
        for factors in products {
            if factors.iter().any(|at| number(at).is_none_or(|column| by_text.contains(&column))) {
                by_text.extend(factors.iter().filter_map(number));
            }
        }
        if by_text.len() == before {
            return by_text;
        }
    }
}

fn has_classes(column: &Column, typed: &Typed) -> bool {
    match column {
        Column::Number { min, max } => {
            min.abs().max(max.abs()) <= Factor::LARGEST && max - min >= 2.0 / Factor::LARGEST
        }
        // A missing-value code must neither fall within a period nor represent one.
        Column::Time { .. } => typed.codes.iter().all(|code| {
            let near = Classes::YEARS.start - 7 * DAY..Classes::YEARS.end + 7 * DAY;
            !near.contains(&(*code as i64))
        }),
        Column::Text { .. } => false,
    }
}

fn numbers(asked: &[Asked<'_>], spec: &QuerySpec) -> Classes {
    let apart = cuts::ordered(asked.iter().flat_map(|asked| asked.typed.codes.clone()).collect());
    let cuts = asked.iter().flat_map(|asked| cuts::of_column(asked.name, spec));
    let cuts = cuts.chain(apart.iter().copied().flat_map(cuts::around)).collect();
    Classes::Numbers { cuts: cuts::ordered(cuts), apart }
}

fn moments(asked: &[Asked<'_>], spec: &QuerySpec, offsets: Vec<(i64, i64)>) -> Classes {
    let parts = asked.iter().filter_map(|asked| match asked.column {
        Column::Time { part, .. } => Some((asked, *part)),
        Column::Number { .. } | Column::Text { .. } => None,
    });
    if parts.clone().any(|(asked, part)| asked.is_summed || !cuts::grows(part)) {
        let finest = parts.map(|(_, part)| unit(part)).min_by_key(|(seconds, _)| *seconds);
        let periods = Periods::Every(finest.map_or(TimeUnit::Second, |(_, unit)| unit));
        return Classes::Moments { offsets, periods };
    }
    let mut from = BTreeSet::new();
    for (asked, part) in parts {
        let cuts = cuts::of_column(asked.name, spec).into_iter();
        from.extend(cuts.map(|cut| cuts::first_second(part, cut)));
    }
    // No time zone is a week from UTC. Cut points further out separate nothing, and could collide with missing-value
    // codes.
    let first = Classes::YEARS.start - 7 * DAY;
    let within = from.range(first + 1..Classes::YEARS.end + 7 * DAY).copied();
    let periods = Periods::From(std::iter::once(first).chain(within).collect());
    Classes::Moments { offsets, periods }
}

/// Returns the longest unit (day, hour, minute or second) within which `part` is constant, with its length in seconds.
fn unit(part: TimePart) -> (i64, TimeUnit) {
    match part {
        _ if part.is_of_days() => (DAY, TimeUnit::Day),
        TimePart::Unit(TimeUnit::Hour) | TimePart::Field(TimeField::Hour) => (3600, TimeUnit::Hour),
        TimePart::Unit(TimeUnit::Minute) | TimePart::Field(TimeField::Minute) => {
            (60, TimeUnit::Minute)
        }
        _ => (1, TimeUnit::Second),
    }
}
