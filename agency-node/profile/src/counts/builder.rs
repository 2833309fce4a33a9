//! Collects the counts and the sample of every column from a table's rows.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore as _, SeedableRng as _};
use tributary_catalogue::Codebook;
use tributary_data::source::{Row, Table};
use tributary_value::matching::canonical_key;

use super::{Column, Columns};
use crate::survey::{DistinctLimits, Profiler};

/// Maximum total number of sampled cells across all columns. A separate limit of the same size applies to the distinct
/// values that are counted across all columns.
const CELL_BUDGET: usize = 4_000_000;

/// Minimum and maximum sample size in rows, whatever the width of the table.
const SAMPLE_ROWS: (usize, usize) = (2_000, 50_000);

/// Lower and upper bound of the per-column limit on distinct values, whatever the width of the table.
const COUNTED_VALUES: (usize, usize) = (2_000, 100_000);

/// A fixed seed, so that the same table always gives the same sample and the same job.
const SAMPLE_SEED: [u8; 32] = [
    134, 197, 5, 218, 41, 177, 19, 8, 42, 241, 69, 137, 55, 64, 60, 167, 216, 223, 214, 218, 93,
    27, 108, 152, 232, 155, 117, 139, 12, 72, 21, 24,
];

/// Builds [`Columns`] from rows.
#[derive(Debug)]
pub struct ColumnsBuilder {
    columns: Vec<(Column, Profiler)>,
    person: Option<usize>,
    rows: usize,
    sample_rows: usize,
    rng: ChaCha20Rng,
    hasher: RandomState,
    scratch: Vec<u8>,
}

impl ColumnsBuilder {
    /// Prepares for the rows of `table`, whose selected columns are `names`. `person` is the index of the person column,
    /// and `categories` has the indexes of the columns to treat as categorical.
    pub fn new(
        names: &[String],
        person: Option<usize>,
        categories: &[usize],
        table: &dyn Table,
    ) -> Self {
        let cells_per_column = CELL_BUDGET / names.len().max(1);
        let max_values = cells_per_column.clamp(COUNTED_VALUES.0, COUNTED_VALUES.1);
        let column = |(index, name): (usize, &String)| {
            let profiler = Profiler::new(DistinctLimits::CARD, names.len(), table);
            (Column::new(name, max_values, categories.contains(&index)), profiler)
        };
        Self {
            columns: names.iter().enumerate().map(column).collect(),
            person,
            rows: 0,
            sample_rows: cells_per_column.clamp(SAMPLE_ROWS.0, SAMPLE_ROWS.1),
            rng: ChaCha20Rng::from_seed(SAMPLE_SEED),
            hasher: RandomState::new(),
            scratch: Vec::new(),
        }
    }

    /// Counts the values that a card lists as different ones even if they are the same number, as `345.1` and `345.10` are.
    #[must_use]
    pub fn with_card(mut self, card: &Codebook) -> Self {
        for (column, _) in &mut self.columns {
            let category = card.columns.get(&column.name).and_then(|card| card.category.as_ref());
            let mut values_by_key: HashMap<String, Vec<&String>> = HashMap::new();
            for value in category.iter().flat_map(|category| &category.values) {
                values_by_key.entry(canonical_key(value)).or_default().push(value);
            }
            let alike = values_by_key.into_values().filter(|values| values.len() > 1).flatten();
            column.distinct_spellings =
                alike.map(|value| (value.as_bytes().into(), None)).collect();
        }
        self
    }

    /// Counts these spellings of numbers as different values of the column `name`.
    #[must_use]
    pub fn with_codes(mut self, name: &str, codes: &[String]) -> Self {
        for (column, _) in self.columns.iter_mut().filter(|(column, _)| column.name == name) {
            column
                .distinct_spellings
                .extend(codes.iter().map(|code| (code.as_bytes().into(), None)));
        }
        self
    }

    /// Adds a row.
    pub fn add(&mut self, row: &Row) {
        let Self { columns, rows, sample_rows, hasher, scratch, .. } = self;
        let is_filling = *rows < *sample_rows;
        // Reservoir sampling (Vitter 1985, algorithm R).
        let slot = if is_filling {
            *rows
        } else {
            let uniform = (self.rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64;
            (uniform * (*rows + 1) as f64) as usize
        };
        let person = self.person.map(|index| hasher.hash_one(row.cell(index).text(scratch)));
        for (index, (column, profiler)) in columns.iter_mut().enumerate() {
            profiler.observe(row, index);
            let cell = column.add(row, index, person, scratch);
            match column.sample.get_mut(slot) {
                Some(replaced) => *replaced = cell,
                None if is_filling => column.sample.push(cell),
                None => {}
            }
        }
        *rows += 1;
    }

    /// Returns the columns.
    pub fn finish(self) -> Columns {
        let finish = |(mut column, profiler): (Column, Profiler)| {
            column.finish(profiler.finish());
            column
        };
        Columns { rows: self.rows as u64, all: self.columns.into_iter().map(finish).collect() }
    }
}
