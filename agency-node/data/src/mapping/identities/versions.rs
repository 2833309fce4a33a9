//! The order of a record's versions. It compares only rows with the same key.

use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use tributary_value::calendar::{Moment, SECONDS_PER_DAY};

use super::census::Tagged;
use super::scanned::ScannedRow;
use super::{KeyRule, UnitSource};
use crate::error::DataError;
use crate::holdout::ContentHash;
use crate::source::{Cell, Names, Number, Row};

/// How a cell of the order's column is written.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Notation {
    #[default]
    Unreadable,
    Number,
    /// A number with one decimal. Beside `1.10`, `1.9` may be a release number.
    Tenths,
    Day,
    LocalTime,
    /// A timestamp with a UTC offset.
    Instant,
}

/// A row's place in the order.
#[derive(Clone, Copy, Default)]
struct Place {
    notation: Notation,
    /// A number, or seconds since 1970.
    value: f64,
    /// What `value` has lost of a 64-bit integer.
    remainder: i16,
    /// Decides between equal values: the rank of the row's file or, in a database, a hash of its cells.
    tie: u32,
    /// A hash of the key as it is written.
    spelling: u8,
}

/// The places of all rows of a table.
pub(super) struct Versions {
    has_column: bool,
    is_ordered: bool,
    places: Vec<Place>,
    locations: Vec<u32>,
    /// The table's files, in the order of reading.
    paths: Vec<String>,
    /// The file whose rows win a tie.
    pub(super) last_file: Option<String>,
}

impl Versions {
    pub(super) fn new(rule: &KeyRule) -> Self {
        let has_column = rule.order.is_some();
        Self {
            has_column,
            is_ordered: true,
            places: Vec::new(),
            locations: Vec::new(),
            paths: Vec::new(),
            last_file: None,
        }
    }

    /// Takes note of the next row.
    pub(super) fn observe(&mut self, row: &ScannedRow<'_>) {
        if let Some(path) =
            row.path.filter(|path| self.paths.last().is_none_or(|last| last != path))
        {
            self.paths.push(path.to_owned());
        }
        let place = row.order.and_then(read_order).unwrap_or_default();
        let spelling = ContentHash::digest(row.identifier.unwrap_or_default()) as u8;
        self.locations.push(row.location);
        let tie = self.paths.len().saturating_sub(1) as u32;
        self.places.push(Place { tie, spelling, ..place });
    }

    /// Completes the order after the last row.
    pub(super) fn break_ties(&mut self, source: UnitSource<'_>) -> Result<(), DataError> {
        self.is_ordered = source.is_ordered;
        if source.is_ordered {
            self.rank_files();
            return Ok(());
        }
        let (mut table, mut row, mut scratch) = ((source.open)()?, Row::default(), Vec::new());
        let all = table.names().unwrap_or_default();
        let names = Names::new(all.iter().map(String::as_bytes));
        // No job can read a column whose name occurs twice.
        table
            .select(&Vec::from_iter(all.iter().filter(|name| names.find(name).is_ok()).cloned()))?;
        for place in &mut self.places {
            if table.next(&mut row)? {
                let mut hasher = DefaultHasher::new();
                (0..row.len()).for_each(|at| row.cell(at).text(&mut scratch).hash(&mut hasher));
                place.tie = hasher.finish() as u32;
            }
        }
        Ok(())
    }

    /// Returns the position of the last version among a record's rows.
    pub(super) fn find_last(&self, group: &[Tagged]) -> usize {
        // Of several greatest elements, `max_by` returns the last.
        let last = self
            .places_of(group)
            .enumerate()
            .max_by(|(_, a), (_, b)| a.compare_values(b).then(a.tie.cmp(&b.tie)));
        last.map_or(0, |(at, _)| at)
    }

    /// Returns the location of the last version.
    pub(super) fn locate_last(&self, group: &[Tagged]) -> u32 {
        let last = group.get(self.find_last(group));
        last.and_then(|row| self.locations.get(row.number() as usize)).copied().unwrap_or(0)
    }

    /// Compares a record's last version with its last version in another table, if the stated order applies to both.
    pub(super) fn compare_last(
        &self,
        group: &[Tagged],
        (other, other_group): (&Self, &[Tagged]),
    ) -> Option<Ordering> {
        let own = self.places_of(group).nth(self.find_last(group))?;
        let theirs = other.places_of(other_group).nth(other.find_last(other_group))?;
        let is_ordered = own.notation != Notation::Unreadable && own.is_comparable(&theirs);
        is_ordered.then(|| own.compare_values(&theirs))
    }

    /// Whether the stated order does not say which of a record's rows is the last.
    pub(super) fn is_unordered(&self, group: &[Tagged]) -> bool {
        let Some(last) = self.places_of(group).nth(self.find_last(group)) else { return false };
        let is_unreadable = self.has_column && last.notation == Notation::Unreadable;
        let is_rival = |other: Place| {
            let is_tied = other.compare_values(&last).is_eq() && other.tie != last.tie;
            is_unreadable || !other.is_comparable(&last) || (is_tied && !self.is_ordered)
        };
        group.len() > 1 && self.places_of(group).any(is_rival)
    }

    /// Whether one file has several rows with a record's greatest value. They may be copies, or be sorted newest first.
    pub(super) fn is_tied_in_file(&self, group: &[Tagged]) -> bool {
        let Some(last) = self.places_of(group).nth(self.find_last(group)) else { return false };
        let is_tied = |other: &Place| other.compare_values(&last).is_eq() && other.tie == last.tie;
        self.has_column && self.is_ordered && self.places_of(group).filter(is_tied).count() > 1
    }

    /// Whether a record's rows write its key differently.
    pub(super) fn is_respelled(&self, group: &[Tagged]) -> bool {
        let mut spellings = self.places_of(group).map(|place| place.spelling);
        spellings.next().is_some_and(|first| spellings.any(|other| other != first))
    }

    fn places_of(&self, group: &[Tagged]) -> impl Iterator<Item = Place> {
        group.iter().filter_map(|row| self.places.get(row.number() as usize).copied())
    }

    /// Orders the files by path, with numbers by their value, so that `night-10.csv` follows `night-9.csv`.
    fn rank_files(&mut self) {
        let paths = std::mem::take(&mut self.paths);
        let mut sorted: Vec<(usize, &String)> = paths.iter().enumerate().collect();
        sorted.sort_by_cached_key(|(_, path)| pad_numbers(path));
        self.last_file = sorted.last().map(|(_, path)| (*path).clone());
        let mut ranks = vec![0; paths.len()];
        for (rank, (file, _)) in (0..).zip(sorted) {
            ranks[file] = rank;
        }
        for place in &mut self.places {
            place.tie = ranks.get(place.tie as usize).copied().unwrap_or(0);
        }
    }
}

impl Place {
    /// Orders unreadable cells before numbers, and those before times.
    fn rank(&self) -> u8 {
        match self.notation {
            Notation::Unreadable => 0,
            Notation::Number | Notation::Tenths => 1,
            Notation::Day | Notation::LocalTime | Notation::Instant => 2,
        }
    }

    fn compare_values(&self, other: &Self) -> Ordering {
        let values = self.value.total_cmp(&other.value).then(self.remainder.cmp(&other.remainder));
        self.rank().cmp(&other.rank()).then(values)
    }

    /// Whether the order of two values holds, whatever their different notations mean.
    fn is_comparable(&self, other: &Self) -> bool {
        match (self.rank(), other.rank()) {
            _ if self.notation == other.notation => true,
            (1, 1) => {
                self.value.trunc() != other.value.trunc()
                    || self.value.fract() * other.value.fract() == 0.0
            }
            (2, 2) => (self.value - other.value).abs() >= SECONDS_PER_DAY as f64,
            _ => false,
        }
    }
}

/// Reads the cell at a position as a number or a time. A number comes first, because a counter may look like `20270301`.
fn read_order((row, at): (&Row, usize)) -> Option<Place> {
    let text = std::str::from_utf8(row.untrimmed_text(at)).ok()?.trim();
    if let Number::Finite(value) = row.number(at) {
        let exact =
            if let Cell::Integer(exact) = row.cell(at) { Some(exact) } else { text.parse().ok() };
        let remainder = exact.map_or(0, |exact: i64| (i128::from(exact) - value as i128) as i16);
        let has_tenths = text.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 1);
        let notation = if has_tenths { Notation::Tenths } else { Notation::Number };
        return Some(Place { notation, value, remainder, ..Place::default() });
    }
    let (moment, offset) = Moment::parse_date_with_offset(text)?;
    let notation = match (moment.seconds, offset) {
        (None, _) => Notation::Day,
        (_, None) => Notation::LocalTime,
        _ => Notation::Instant,
    };
    let seconds = moment.days * SECONDS_PER_DAY + i64::from(moment.seconds.unwrap_or(0))
        - i64::from(offset.unwrap_or(0));
    Some(Place {
        notation,
        value: seconds as f64 + read_fraction(text).unwrap_or(0.0),
        ..Place::default()
    })
}

/// Reads the fraction of a second in a timestamp, which a [`Moment`] drops.
fn read_fraction(timestamp: &str) -> Option<f64> {
    let seconds = timestamp.split(':').nth(2)?;
    let digits = seconds.get(2..)?.strip_prefix(['.', ','])?;
    format!("0.{}", digits.split(|letter: char| !letter.is_ascii_digit()).next()?).parse().ok()
}

fn pad_numbers(path: &str) -> Vec<u8> {
    /// The digits of the longest number whose value decides.
    const WIDTH: usize = 24;
    let mut padded = Vec::new();
    for run in path.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if run.iter().all(u8::is_ascii_digit) {
            padded.resize(padded.len() + WIDTH.saturating_sub(run.len()), b'0');
        }
        padded.extend(run);
    }
    padded
}
