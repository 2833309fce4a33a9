//! Reduces the rows of a table in parts to hashes that survive sorting and saving in another program. [`super::sharing`]
//! judges them.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::super::twins::Name;
use super::sharing::{RowHash, find_sharing, pairs_among};
use super::{CopiedPair, hash, hash_elements, next_usable};
use crate::error::DataError;
use crate::reader::survey::{MAX_KEYS, select_all};
use crate::{Cell, Number, Row, Table, WholeRow, Zone};

/// Maximum number of rows from which the variety of the columns is estimated.
const MAX_SAMPLED_ROWS: usize = 4096;

/// Maximum number of cells in those rows.
const MAX_SAMPLED_CELLS: usize = 1 << 21;

/// The chance that the 32-bit hashes of different rows are equal.
const MIN_REST_CHANCE: f64 = 1.0 / u32::MAX as f64;

/// Two parts begin alike if they are equal until their rows have changed this often. Each change is a coincidence of at
/// least one bit, even in a table whose only column is yes or no.
const OPENING_CHANGES: u32 = 40;

/// Opens a table from its first row.
type Open<'a, 't> = &'a dyn Fn() -> Result<Box<dyn Table + 't>, DataError>;

/// Returns the columns of a table that can be read. Those of JSON lines are taken from the first rows.
pub fn list_columns(table: &mut dyn Table) -> Result<Vec<String>, DataError> {
    if let Some(names) = table.names() {
        return select_all(table, names);
    }
    let (mut names, mut whole) = (BTreeSet::new(), WholeRow::default());
    for _ in 0..MAX_SAMPLED_ROWS {
        if table.next_texts(&mut |name, _| _ = names.insert(name.to_owned()))?.is_none() {
            break;
        }
        whole.clear();
        table.whole_row(&mut whole);
        names.extend(whole.keys.drain(..));
    }
    Ok(names.into_iter().take(MAX_KEYS).collect())
}

/// Returns the parts that share more rows than chance explains. `open` selects the columns to compare.
pub fn find_shared_rows(open: Open<'_, '_>) -> Result<Vec<CopiedPair>, DataError> {
    let columns = Columns::choose(open()?.as_mut())?;
    let (mut reader, mut table) = (Reader::default(), open()?);
    let (mut rows, mut openings) = (Vec::new(), Vec::<Opening>::new());
    while reader.next(table.as_mut())? {
        let (varied, rest) = columns.split(&reader.cells);
        rows.push(RowHash { varied, rest, part: reader.parts.len() as u32 - 1 });
        openings.resize_with(reader.parts.len(), Opening::default);
        if let Some(opening) = openings.last_mut() {
            // The most varied column may be a serial number, whose changes are no coincidence.
            let changing = if columns.rest.is_empty() { varied } else { rest.into() };
            opening.add(hash((varied, rest)), changing);
        }
    }
    let mut pairs = find_sharing(rows, reader.parts.len(), columns.rest_chance);
    let mut first_parts = HashMap::new();
    for (at, (opening, path)) in openings.iter().zip(&reader.parts).enumerate() {
        // A shorter part is a copy if it is named like one, such as `b (1).csv`.
        let name = Name::new(path);
        let original = (name.folder.clone(), name.original_stem().to_owned());
        let key = (opening.hash, (opening.changes < OPENING_CHANGES).then_some(original));
        let first = *first_parts.entry(key).or_insert(at);
        pairs.extend((first != at).then_some([first, at]));
    }
    Ok(pairs.into_iter().map(|pair| pair.map(|at| reader.parts[at].clone())).collect())
}

/// Reads a table as the hashes of its cells.
#[derive(Default)]
struct Reader {
    row: Row,
    cells: Vec<u64>,
    /// The paths of the parts so far.
    parts: Vec<String>,
    /// The position of the row within its part, from 0.
    position: u64,
}

impl Reader {
    fn next(&mut self, table: &mut dyn Table) -> Result<bool, DataError> {
        if !next_usable(table, &mut self.row)? {
            return Ok(false);
        }
        let (path, zone) = (table.file_path().unwrap_or_default(), table.zone());
        self.position += 1;
        if self.parts.last().is_none_or(|last| last != path) {
            self.parts.push(path.to_owned());
            self.position = 0;
        }
        self.cells.clear();
        self.cells.extend((0..self.row.len()).map(|at| hash_cell(&self.row, at, &zone)));
        Ok(true)
    }
}

/// The columns by which rows are compared.
struct Columns {
    /// The column with the most values.
    varied: usize,
    rest: Vec<usize>,
    /// The probability that two different rows are equal in `rest`.
    rest_chance: f64,
}

impl Columns {
    /// Leaves out the columns that describe an export rather than a record: those that are constant within each part, such
    /// as the export's date, and those that number the rows of each part.
    fn choose(table: &mut dyn Table) -> Result<Self, DataError> {
        let (mut reader, mut sample) = (Reader::default(), Vec::new());
        let (mut first, mut constant, mut numbering) = (Vec::new(), Vec::new(), Vec::new());
        while reader.next(table)? {
            let Reader { row, cells, position, .. } = &reader;
            if sample.is_empty() {
                (constant, numbering) = ((0..cells.len()).collect(), (0..cells.len()).collect());
            }
            if *position == 0 {
                first.clone_from(cells);
            }
            constant.retain(|at: &usize| cells.get(*at) == first.get(*at));
            let numbers = [*position, position + 1].map(|number| Number::Finite(number as f64));
            numbering.retain(|at: &usize| numbers.contains(&row.number(*at)));
            if sample.len() < MAX_SAMPLED_ROWS && sample.len() * cells.len() < MAX_SAMPLED_CELLS {
                sample.push(cells.clone());
            } else if constant.is_empty() && numbering.is_empty() {
                break;
            }
        }
        let mut rest = Vec::from_iter(0..first.len());
        let describes_records = |at: &usize| !constant.contains(at) && !numbering.contains(at);
        if rest.iter().any(describes_records) {
            rest.retain(describes_records);
        }
        let variety = |at: &usize| -> usize {
            sample.iter().map(|cells| cells.get(*at)).collect::<HashSet<_>>().len()
        };
        let varied = rest.iter().copied().max_by_key(variety).unwrap_or_default();
        rest.retain(|at| *at != varied);
        let columns = Self { varied, rest, rest_chance: 1.0 };
        sample.sort_by_cached_key(|cells| columns.split(cells));
        sample.dedup_by_key(|cells| columns.split(cells));
        Ok(Self { rest_chance: columns.estimate_rest_chance(&sample), ..columns })
    }

    /// Estimates [`Self::rest_chance`] from distinct rows.
    fn estimate_rest_chance(&self, sample: &[Vec<u64>]) -> f64 {
        let equal_pairs = |key: &dyn Fn(&[u64]) -> u64| -> f64 {
            let mut counts = HashMap::new();
            sample.iter().for_each(|cells| *counts.entry(key(cells)).or_insert(0) += 1);
            counts.into_values().map(pairs_among).sum()
        };
        let chance = |pairs: f64| (pairs + 1.0) / (pairs_among(sample.len()) + 1.0);
        let pairs = equal_pairs(&|cells| self.split(cells).1.into());
        if pairs > 0.0 {
            return chance(pairs);
        }
        // The chance is too small for the sample to measure, so it is extrapolated from the single columns.
        let of_column = |at: &usize| chance(equal_pairs(&|cells| cells[*at]));
        self.rest.iter().map(of_column).product::<f64>().clamp(MIN_REST_CHANCE, chance(0.0))
    }

    /// Returns the hashes of the most varied column and of the rest.
    fn split(&self, cells: &[u64]) -> (u64, u32) {
        let rest = self.rest.iter().fold(0, |all, at| hash((all, cells.get(*at))));
        (cells.get(self.varied).copied().unwrap_or_default(), rest as u32)
    }
}

/// The first rows of a part, in their order.
#[derive(Default)]
struct Opening {
    hash: u64,
    changes: u32,
    previous: u64,
}

impl Opening {
    fn add(&mut self, row: u64, changing: u64) {
        if self.changes < OPENING_CHANGES {
            self.hash = hash((self.hash, row));
            self.changes += u32::from(changing != self.previous);
            self.previous = changing;
        }
    }
}

/// Hashes a cell by its value, so that `7` equals `7.0`, and a fraction equals its copy in single precision.
fn hash_cell(row: &Row, at: usize, zone: &Zone) -> u64 {
    if let Some((_, elements)) = row.array(at) {
        return hash_elements(elements);
    }
    match (row.number(at), row.cell(at)) {
        (Number::Finite(number), _) if number.fract() == 0.0 => hash((number + 0.0).to_bits()),
        (Number::Finite(number), _) => hash((number as f32).to_bits()),
        (Number::Invalid, Cell::Text(text)) => match zone.parse_moment(text) {
            Some(moment) => hash((moment.days, moment.seconds.unwrap_or(0))),
            None => hash(text),
        },
        _ => hash(row.list(at)),
    }
}
