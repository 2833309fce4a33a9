//! Applies [the rule for periods](crate::mapping::periods) to a mapped table whose rows are each judged by their own date.

use super::MappedTable;
use crate::error::DataError;
use crate::mapping::periods::{PeriodFilter, month_of_cell};
use crate::source::{Batch, Row, Table as _};

impl<'a> MappedTable<'a> {
    /// Returns the date's column, which is selected after a reader's own.
    pub(super) fn date_column(&self) -> Option<&'a str> {
        self.mapping.periods.as_ref()?.rule.column()
    }

    /// Ensures that neither a card nor a job's choice of identifier changes how the date's column is read.
    pub(super) fn isolate_date(&mut self) {
        let Some((date, others)) = self.date_column().and(self.sources.split_last()) else {
            return;
        };
        self.card_columns.retain(|column| column.position < others.len());
        self.person_inputs.retain(|input| !date.positions.contains(input));
    }

    /// Reads the next row of the periods. A reader does not even see the other rows, because its noisy row account would
    /// count them, and no budget is charged for them. That includes malformed rows, which have no date.
    pub(super) fn next_in_periods(
        &mut self,
        filter: &PeriodFilter,
        row: &mut Row,
    ) -> Result<bool, DataError> {
        while self.next_mapped(row)? {
            let month = filter.rule.read(row, self.file_path(), &self.zone);
            row.truncate(row.len().saturating_sub(usize::from(self.date_column().is_some())));
            if month.and_then(|month| filter.period_of(month)).is_some() {
                return Ok(true);
            }
            self.filtered_rows += 1;
        }
        Ok(false)
    }

    /// Like [`Self::next_in_periods`]. There are batches only if one cell decides.
    pub(super) fn next_batch_in_periods(
        &mut self,
        filter: &PeriodFilter,
        batch: &mut Batch,
    ) -> Result<bool, DataError> {
        if self.date_column().is_none() || !self.map_batch(batch)? {
            return Ok(false);
        }
        let dates = batch.columns.pop().unwrap_or_default();
        dates.update(&mut self.is_in_periods, |at| {
            month_of_cell(dates.new_cells.cell(at), &self.zone)
                .and_then(|month| filter.period_of(month))
                .is_some()
        });
        let keep: Vec<bool> = dates.lookup_rows(&self.is_in_periods, false).collect();
        batch.retain(&keep);
        self.filtered_rows +=
            (keep.len() - batch.rows) as u64 + std::mem::take(&mut batch.defective);
        Ok(true)
    }
}
