//! Scans the needed columns of one agency's table. A column that the table's card describes is compared with that
//! description, and any other column is profiled, so that a description can be proposed.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use tributary_catalogue::ColumnCard;
use tributary_data::DataError;
use tributary_data::source::{Number, Row, Table};
use tributary_profile::conformance::{ColumnCounter, ColumnCounts};
use tributary_profile::{DistinctLimits, Profile, Profiler};

use crate::tables::site_differences::MAX_SAMPLE;

/// What a scan has found in a table.
#[derive(Debug)]
pub(super) struct TableSurvey {
    pub(super) rows: u64,
    /// The requested columns, in order.
    pub(super) columns: Vec<ColumnSurvey>,
    /// The cells of each column in a uniform sample of rows. A missing cell is NaN, and a text is infinite.
    pub(super) samples: Vec<Vec<f32>>,
}

/// What a scan has found in a column.
#[derive(Debug)]
pub(super) enum ColumnSurvey {
    Described(ColumnCounts),
    Undescribed(Box<Profile>),
}

impl ColumnSurvey {
    /// Whether a column of dates has values, and none of them has a time of day.
    pub(super) fn lacks_times(&self) -> bool {
        match self {
            Self::Described(counts) => counts.range.is_some() && !counts.has_times,
            Self::Undescribed(profile) => profile.lacks_times(),
        }
    }
}

enum Observer {
    Counter(Box<ColumnCounter>),
    Profiler(Box<Profiler>),
}

/// Reads the whole table. `cards` has the description of each of `columns`, if the card gives the column a type.
pub(super) fn survey_table(
    table: &mut dyn Table,
    columns: &[String],
    cards: &[Option<&ColumnCard>],
    limits: DistinctLimits,
) -> Result<TableSurvey, DataError> {
    table.select(columns)?;
    let observer = |(name, card): (&String, &Option<&ColumnCard>)| match card {
        Some(card) => Observer::Counter(Box::new(ColumnCounter::new(name, card))),
        None => Observer::Profiler(Box::new(Profiler::new(limits, columns.len(), table))),
    };
    let mut observers: Vec<Observer> = columns.iter().zip(cards).map(observer).collect();
    let (mut rows, mut row, zone) = (0, Row::default(), table.zone());
    let mut samples = vec![Vec::new(); columns.len()];
    while table.next(&mut row)? {
        rows += 1;
        if row.defect().is_some() || !row.is_utf8() {
            continue;
        }
        if let Some(slot) = sample_slot(rows) {
            for (at, sample) in samples.iter_mut().enumerate() {
                let cell = match row.number(at) {
                    Number::Missing => f32::NAN,
                    Number::Invalid => f32::INFINITY,
                    Number::Finite(number) => number as f32,
                };
                match sample.get_mut(slot) {
                    Some(kept) => *kept = cell,
                    None => sample.push(cell),
                }
            }
        }
        for (at, observer) in observers.iter_mut().enumerate() {
            match observer {
                Observer::Counter(counter) => counter.observe(&row, at, &zone),
                Observer::Profiler(profiler) => profiler.observe(&row, at),
            }
        }
    }
    let finish = |observer| match observer {
        Observer::Counter(counter) => ColumnSurvey::Described(counter.finish()),
        Observer::Profiler(profiler) => ColumnSurvey::Undescribed(Box::new(profiler.finish())),
    };
    Ok(TableSurvey { rows, columns: observers.into_iter().map(finish).collect(), samples })
}

/// Returns the place in the sample that the row with this number, from 1, takes (reservoir sampling). A hash
/// replaces the random draw, so that a table always gives the same sample.
fn sample_slot(number: u64) -> Option<usize> {
    if number <= MAX_SAMPLE as u64 {
        return Some(number as usize - 1);
    }
    let draw = u128::from(BuildHasherDefault::<DefaultHasher>::default().hash_one(number));
    let slot = ((draw * u128::from(number)) >> 64) as usize;
    (slot < MAX_SAMPLE).then_some(slot)
}
