//! Selections of a table's records: plain rows, and the rows of a sum, grouped into the privacy units that are clipped.

use tributary_data::dataset::Dataset;

/// Some records of one dataset.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    /// The dataset.
    pub dataset: &'a Dataset,
    /// The selected row indices.
    pub rows: &'a [u32],
}

/// Selected privacy units of a table, as row indices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SelectedUnits {
    rows: Vec<u32>,
    /// End offset of each unit in `rows`; `None` if each record is its own unit.
    ends: Option<Vec<usize>>,
}

impl SelectedUnits {
    /// Appends units. `lengths` gives each unit's record count, or is `None` if each record is its own unit. Either all
    /// calls pass lengths, or none does.
    pub fn append(&mut self, rows: &[u32], lengths: Option<&[u32]>) {
        let mut end = self.rows.len();
        self.rows.extend_from_slice(rows);
        if let Some(lengths) = lengths {
            self.ends.get_or_insert_default().extend(lengths.iter().map(|length| {
                end += *length as usize;
                end
            }));
        }
    }

    /// Number of units.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.as_ref().map_or(self.rows.len(), Vec::len)
    }

    /// Whether no unit is selected.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of records.
    #[must_use]
    pub fn records(&self) -> usize {
        self.rows.len()
    }

    /// Returns the row indices of all units, in order.
    #[must_use]
    pub fn all_rows(&self) -> &[u32] {
        &self.rows
    }

    /// Returns the number of records of each unit.
    #[must_use]
    pub fn lengths(&self) -> Vec<u32> {
        (0..self.len()).map(|unit| self.rows(unit).len() as u32).collect()
    }

    /// Returns the row indices of a unit, or an empty slice if there is no such unit.
    #[must_use]
    pub fn rows(&self, unit: usize) -> &[u32] {
        let range = match &self.ends {
            None => unit..unit + 1,
            Some(ends) => {
                let start = unit.checked_sub(1).and_then(|before| ends.get(before));
                start.copied().unwrap_or(0)..ends.get(unit).copied().unwrap_or(0)
            }
        };
        self.rows.get(range).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_returns_the_records_of_each_unit() {
        let mut single_records = SelectedUnits::default();
        single_records.append(&[5, 3], None);
        single_records.append(&[8], None);
        assert_eq!(
            (single_records.len(), single_records.rows(1), single_records.rows(2)),
            (3, &[3][..], &[8][..])
        );
        let mut persons = SelectedUnits::default();
        persons.append(&[5, 3, 4], Some(&[2, 1]));
        persons.append(&[7, 9], Some(&[2]));
        assert_eq!((persons.len(), persons.records()), (3, 5));
        assert_eq!([0, 1, 2].map(|unit| persons.rows(unit)), [&[5, 3][..], &[4], &[7, 9]]);
        assert!(persons.rows(3).is_empty() && single_records.rows(3).is_empty());
    }
}
