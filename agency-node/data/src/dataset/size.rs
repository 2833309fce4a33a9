//! Measures a table for estimates of time and memory. The result is exact, so it must stay at the agency.

use tributary_job::plan::TableSize;
use tributary_job::spec::DataSpec;

use super::Dataset;
use crate::PADDING;

/// The number of a table's rows from which the mean length of its rows is estimated.
const MEASURED_ROWS: usize = 2000;

impl Dataset {
    /// Returns the size of this table, which was read with `spec`, at an agency with `declared` records.
    #[must_use]
    pub fn table_size(&self, spec: &DataSpec, declared: u64) -> TableSize {
        let tokens = spec.text.as_ref().map(|text| self.mean_tokens().min(text.context.into()));
        match self.persons().or(self.texts()) {
            Some(units) => {
                let rows = (0..units.len() as u32).map(|unit| units.all_rows_of(unit).len());
                TableSize::measured(declared, rows, tokens)
            }
            None => TableSize::measured(declared, std::iter::repeat_n(1, self.len()), tokens),
        }
    }

    /// Returns the mean number of tokens in evenly spaced rows of a table of texts.
    fn mean_tokens(&self) -> f64 {
        let step = self.len().div_ceil(MEASURED_ROWS).max(1);
        let rows = Vec::from_iter((0..self.len() as u32).step_by(step));
        let tokens = self.tokens(&rows);
        tokens.iter().filter(|token| **token != PADDING).count() as f64 / rows.len().max(1) as f64
    }
}
