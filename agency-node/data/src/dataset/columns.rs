//! Column-wise access to a [`Dataset`] for tree models, which need numbers, category indices and missing values.

use std::sync::atomic::{AtomicU64, Ordering};

use super::inputs::Row;
use super::{Dataset, Feature};

/// An identifier of a loaded table, unique within this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TableId(u64);

/// The columns of a dataset in specification order. A block feature (a run of numbered columns, such as pixels) is
/// expanded to its individual columns. Arrays and words are omitted.
pub struct Columns<'a> {
    data: &'a Dataset,
    locations: Vec<ColumnLocation>,
}

/// The storage location of a column.
#[derive(Debug, Clone, Copy)]
enum ColumnLocation {
    /// An index into the numeric features that need standardisation. [`Columns::cell`] returns them unstandardised.
    Number(usize),
    /// An index into the inputs that need no standardisation.
    Plain(usize),
    /// An index into the category features.
    Category(usize),
}

impl TableId {
    pub(super) fn next() -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        Self(COUNT.fetch_add(1, Ordering::Relaxed))
    }
}

impl Dataset {
    /// Returns an identifier that distinguishes this table from every other load, even of the same dataset.
    pub fn id(&self) -> TableId {
        self.id
    }

    /// Returns a column-wise view.
    pub fn columns(&self) -> Columns<'_> {
        let (mut numbers, mut plain, mut categories) = (0.., 0.., 0..);
        let mut positions = Vec::new();
        for feature in &self.features {
            match feature {
                Feature::Numeric => positions.extend(numbers.next().map(ColumnLocation::Number)),
                Feature::Plain(width) => {
                    positions.extend(plain.by_ref().take(*width).map(ColumnLocation::Plain));
                }
                Feature::Array | Feature::Words(_) => {}
                Feature::Category(_) => {
                    positions.extend(categories.next().map(ColumnLocation::Category))
                }
            }
        }
        Columns { data: self, locations: positions }
    }
}

impl Columns<'_> {
    /// Number of columns.
    pub fn len(&self) -> usize {
        self.locations.len()
    }

    /// Returns whether there are no columns.
    pub fn is_empty(&self) -> bool {
        self.locations.is_empty()
    }

    /// Returns a number scaled by its public bounds, or a category's index in the job's list. Returns NaN if the value
    /// is missing or unlisted, or the column does not exist. As an exception, a missing value is 0 in a numeric column
    /// that needs no standardisation.
    ///
    /// # Panics
    /// If there is no such record.
    pub fn cell(&self, row: u32, column: usize) -> f32 {
        let row = row as usize;
        match self.locations.get(column) {
            Some(ColumnLocation::Number(at)) => self.data.numerics.row(row)[*at],
            Some(ColumnLocation::Plain(at)) => self.data.plain.row(row, &mut Vec::new()).at(*at),
            Some(ColumnLocation::Category(at)) => {
                let code = self.data.categories.get(row * self.data.category_count + at);
                code.map_or(f32::NAN, |code| code as f32)
            }
            None => f32::NAN,
        }
    }
}

impl Row<'_> {
    /// Returns the input at this index.
    fn at(self, index: usize) -> f32 {
        match self {
            Self::Dense(all) => all[index],
            Self::Sparse((positions, values)) => {
                positions.binary_search(&(index as u32)).map_or(0.0, |at| values[at])
            }
        }
    }
}
