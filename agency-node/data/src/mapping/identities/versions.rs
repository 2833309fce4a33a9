//! The order of a record's versions. It compares only rows with the same key.

use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use tributary_value::calendar::{Moment, SECONDS_PER_DAY};

use super::census::Tagged;
use super::scanned::ScannedRow;
use super::{KeyRule, UnitSource};
use crate::error::DataError;
use crate::holdout::ContentHash;
use crate::source::{Names, Number, Row};

/// What a cell of the order's column holds. Unreadable cells come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scale {
    Unreadable,
    Number,
    Time,
}

/// A row's place in the order.
#[derive(Clone, Copy)]
struct Place {
    scale: Scale,
    /// A number, or seconds since 1970.
    value: f64,
    /// Decides between equal values: the rank of the row's file or, in a database, a hash of its cells.
    tie: u32,
    /// A hash of the key as it is written.
    spelling: u16,
}

/// The places of all rows of a table.
pub(super) struct Versions {
    has_column: bool,
    is_ordered: bool,
    places: Vec<Place>,
    locations: Vec<u32>,
    /// The table's files, in the order of reading.
    paths: Vec<String>,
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
        }
    }

    /// Takes note of the next row.
    pub(super) fn observe(&mut self, row: &ScannedRow<'_>) {
        if let Some(path) =
            row.path.filter(|path| self.paths.last().is_none_or(|last| last != path))
        {
            self.paths.push(path.to_owned());
        }
        let (scale, value) = row.order.and_then(read_order).unwrap_or((Scale::Unreadable, 0.0));
        let spelling = ContentHash::digest(row.identifier.unwrap_or_default()) as u16;
        self.locations.push(row.location);
        let tie = self.paths.len().saturating_sub(1) as u32;
        self.places.push(Place { scale, value, tie, spelling });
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

    /// Whether the stated order does not say which of a record's rows is the last.
    pub(super) fn is_unordered(&self, group: &[Tagged]) -> bool {
        let Some(last) = self.places_of(group).nth(self.find_last(group)) else { return false };
        let is_unreadable = self.has_column && last.scale == Scale::Unreadable;
        let is_rival = |other: Place| {
            let is_tied = other.compare_values(&last).is_eq() && other.tie != last.tie;
            is_unreadable || other.scale != last.scale || (is_tied && !self.is_ordered)
        };
        group.len() > 1 && self.places_of(group).any(is_rival)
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
    fn compare_values(&self, other: &Self) -> Ordering {
        self.scale.cmp(&other.scale).then(self.value.total_cmp(&other.value))
    }
}

/// Reads the cell at a position as a number or an instant. A number comes first, because a counter may look like `20270301`.
fn read_order((row, at): (&Row, usize)) -> Option<(Scale, f64)> {
    if let Number::Finite(number) = row.number(at) {
        return Some((Scale::Number, number));
    }
    let text = std::str::from_utf8(row.untrimmed_text(at)).ok()?;
    let (moment, offset) = Moment::parse_date_with_offset(text)?;
    let seconds = moment.days * SECONDS_PER_DAY + i64::from(moment.seconds.unwrap_or(0))
        - i64::from(offset.unwrap_or(0));
    Some((Scale::Time, seconds as f64 + read_fraction(text).unwrap_or(0.0)))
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
