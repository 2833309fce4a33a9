//! The cells of a row as a question understands them.

use std::collections::HashMap;

use tributary_job::query::{Column, QuerySpec, TimePart};
use tributary_value::matching::{ValueIndex, is_missing};

use super::is_bounded;
use crate::report::NOTABLE;
use crate::source::batch::BATCH;
use crate::source::{Cell, Number, Row, Zone};

/// Distinct texts of a column that are remembered with what they are.
const KNOWN: usize = 10_000;

/// Longest text that is remembered, bytes: notes and reports would fill the memory.
const LONGEST: usize = 256;

/// A cell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum CellValue {
    /// The cell is missing, or in a column of numbers or days none of these.
    Missing,
    /// A number, or what is taken of a day.
    Number(f64),
    /// A text that the question lists, by its number.
    Listed(usize),
    /// Another text.
    Other,
}

/// What is counted of some cells of one column, fewer than 2^16: four numbers of 16 bits, which one addition adds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counts(u64);

/// Reads the columns of a question, which are in a row in their order.
pub(super) struct Cells {
    columns: Vec<Cast>,
    seen: Vec<CellValue>,
    /// Cells so far that should be numbers or days and are none.
    pub(super) bad_numbers: u64,
    zone: Zone,
    scratch: Vec<u8>,
}

/// What the cells of a column are taken for.
enum Cast {
    Numbers(Numbers),
    Texts(Texts),
    Times(Times),
}

/// A column of numbers.
struct Numbers {
    min: f64,
    max: f64,
    /// Numbers so far.
    read: u64,
    /// Of these, beyond the bounds.
    beyond: u64,
}

/// A column of days or moments.
struct Times {
    part: TimePart,
    numbers: Numbers,
    known: HashMap<Box<[u8]>, Number>,
}

/// A column of texts.
struct Texts {
    listed: ValueIndex,
    known: HashMap<Box<[u8]>, CellValue>,
}

impl Cells {
    /// `zone` has the clock by which moments are told that say how far theirs is from UTC.
    pub(super) fn of(spec: &QuerySpec, zone: Zone) -> Self {
        let numbers = |min: &f64, max: &f64| Numbers { min: *min, max: *max, read: 0, beyond: 0 };
        let cast = |column: &Column| match column {
            Column::Number { min, max } => Cast::Numbers(numbers(min, max)),
            Column::Time { part, min, max, .. } => {
                let (part, numbers, known) = (*part, numbers(min, max), HashMap::new());
                Cast::Times(Times { part, numbers, known })
            }
            Column::Text { values } => {
                let listed = ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
                Cast::Texts(Texts { listed, known: HashMap::new() })
            }
        };
        let columns = spec.columns.values().map(cast).collect();
        Self { columns, seen: Vec::new(), bad_numbers: 0, zone, scratch: Vec::new() }
    }

    /// Number of columns.
    pub(super) fn len(&self) -> usize {
        self.columns.len()
    }

    /// The row's cells, which are counted.
    pub(super) fn read(&mut self, row: &Row) -> &[CellValue] {
        self.seen.clear();
        for at in 0..self.columns.len() {
            let (seen, counts) = self.cell(at, row, at);
            self.seen.push(seen);
            self.count(at, counts);
        }
        &self.seen
    }

    /// What the cell at a place of a row is in a column, and what is to be counted for each row that has it.
    #[inline(always)]
    pub(super) fn cell(&mut self, column: usize, row: &Row, at: usize) -> (CellValue, Counts) {
        let Self { columns, zone, scratch, .. } = self;
        match columns.get_mut(column) {
            None => (CellValue::Missing, Counts::NONE),
            Some(Cast::Texts(texts)) => {
                let cell = row.cell(at);
                let seen = match (texts.find(cell.text(scratch), cell.is_bad()), row.meaning(at)) {
                    // `1,5` where a comma stands before decimals.
                    (CellValue::Other, Some(Number::Finite(number))) => {
                        texts.find(Cell::Real(number).text(scratch), false)
                    }
                    (seen, _) => seen,
                };
                (seen, Counts::NONE)
            }
            Some(Cast::Numbers(column)) => column.take(row.number(at)),
            Some(Cast::Times(column)) => {
                let cell = row.cell(at);
                let number = match cell.is_bad() {
                    true => Number::Bad,
                    false => column.find(cell.text(scratch), zone),
                };
                column.numbers.take(number)
            }
        }
    }

    /// Counts cells of a column.
    #[inline]
    pub(super) fn count(&mut self, column: usize, counts: Counts) {
        self.bad_numbers += counts.of(Counts::BAD);
        if let Some(Cast::Numbers(numbers) | Cast::Times(Times { numbers, .. })) =
            self.columns.get_mut(column)
        {
            numbers.read += counts.of(Counts::NUMBER);
            numbers.beyond += counts.of(Counts::BEYOND);
        }
    }

    /// Columns of whose numbers a notable share counts as a bound that it is beyond, with that share in percent.
    pub(super) fn beyond(&self, spec: &QuerySpec) -> Vec<(String, u64)> {
        let share = |(name, column): (&String, &Cast)| match column {
            Cast::Numbers(Numbers { read, beyond, .. })
            | Cast::Times(Times { numbers: Numbers { read, beyond, .. }, .. })
                if is_bounded(spec, name) =>
            {
                let share = *beyond as f64 / (*read).max(1) as f64;
                (share >= NOTABLE).then(|| (name.clone(), (100.0 * share).round() as u64))
            }
            _ => None,
        };
        spec.columns.keys().zip(&self.columns).filter_map(share).collect()
    }
}

impl Counts {
    pub(super) const NONE: Self = Self(0);
    const NUMBER: Self = Self(1);
    /// A number beyond the bounds.
    const BEYOND: Self = Self(1 << 16);
    /// What should be a number or day and is none.
    const BAD: Self = Self(1 << 32);
    /// A text that is not UTF-8.
    pub(super) const FOREIGN: Self = Self(1 << 48);

    /// Of the cells of both.
    #[inline]
    pub(super) fn plus(self, other: Self) -> Self {
        const { assert!(BATCH < 1 << 16) };
        Self(self.0.wrapping_add(other.0))
    }

    /// Whether some cell is not UTF-8.
    #[inline]
    pub(super) fn has_foreign(self) -> bool {
        self.of(Self::FOREIGN) > 0
    }

    /// The cells of one kind.
    #[inline]
    fn of(self, kind: Self) -> u64 {
        (self.0 / kind.0) & 0xffff
    }
}

impl Numbers {
    #[inline]
    fn take(&self, number: Number) -> (CellValue, Counts) {
        match number {
            Number::Finite(number) => {
                let is_beyond = !(self.min..=self.max).contains(&number);
                let beyond = Counts(Counts::BEYOND.0 * u64::from(is_beyond));
                (CellValue::Number(number), Counts::NUMBER.plus(beyond))
            }
            Number::Missing => (CellValue::Missing, Counts::NONE),
            Number::Bad => (CellValue::Missing, Counts::BAD),
        }
    }
}

impl Times {
    fn find(&mut self, text: &[u8], zone: &Zone) -> Number {
        if let Some(number) = self.known.get(text) {
            return *number;
        }
        let is_time = matches!(self.part, TimePart::Field(_)) && !self.part.is_of_days();
        let moment = if is_time { zone.moment_or_time(text) } else { zone.moment(text) };
        let number = match moment {
            Some(moment) => Number::Finite(self.part.of(moment) as f64),
            None if text.is_empty() || is_missing(text) => Number::Missing,
            None => Number::Bad,
        };
        if text.len() <= LONGEST && self.known.len() < KNOWN {
            self.known.insert(text.into(), number);
        }
        number
    }
}

impl Texts {
    fn find(&mut self, text: &[u8], is_bad: bool) -> CellValue {
        if text.is_empty() {
            return CellValue::Missing;
        }
        // What could not be worked out is written like a text that says so and is not the same. If one were remembered
        // for the other, a row would decide what others are.
        let remembers = !is_bad && text.len() <= LONGEST;
        if let Some(seen) = self.known.get(text).filter(|_| remembers) {
            return *seen;
        }
        // What looks like no value is one where it is listed.
        let seen = match self.listed.find(text) {
            Some(number) => CellValue::Listed(number as usize),
            None if is_missing(text) && !is_bad => CellValue::Missing,
            None => CellValue::Other,
        };
        if remembers && self.known.len() < KNOWN {
            self.known.insert(text.into(), seen);
        }
        seen
    }
}
