//! Applies [the rule for periods](crate::mapping::periods) to a mapped table, whatever its source and its reader.

use std::sync::Arc;

use super::MappedTable;
use crate::error::{DataError, MappingError};
use crate::mapping::Mapping;
use crate::mapping::periods::{
    Dating, Month, PeriodCounts, PeriodFilter, Selection, month_of_cell,
};
use crate::source::{Batch, Row, Table};

impl Mapping {
    /// Returns the mapping that passes on only the rows of a filter's periods. If the rule has persons, this calls `open`
    /// and reads that table without any row filter, so the result is valid for one version of one table.
    ///
    /// # Errors
    /// If the table cannot be read or lacks a column of the rule. No error depends on a cell.
    pub fn in_periods(
        &self,
        filter: &PeriodFilter,
        open: impl FnOnce() -> Result<Box<dyn Table>, DataError>,
    ) -> Result<Self, DataError> {
        let mut selection = Selection::new(filter);
        if let Some(person) = &filter.rule.person {
            self.check_person(person)?;
            self.unfiltered().scan_dates(filter, open()?, &mut |_, dating| {
                dating.into_iter().for_each(|dating| selection.observe(dating));
            })?;
        }
        Ok(Self { periods: Some(Arc::new(selection)), ..self.clone() })
    }

    /// Whether the mapping comes from [`Mapping::in_periods`].
    pub fn has_periods(&self) -> bool {
        self.periods.is_some()
    }

    /// Counts a table's rows by what the mapping's periods do with them.
    pub(crate) fn count_periods(&self, table: Box<dyn Table>) -> Result<PeriodCounts, DataError> {
        let mut counts = PeriodCounts::default();
        let Some(selection) = &self.periods else { return Ok(counts) };
        counts.used.extend(selection.filter.periods.iter().map(|period| (*period, 0)));
        self.scan_dates(&selection.filter, table, &mut |_, dating| {
            let count =
                match dating.map(|dating| (dating, selection.filter.period_of(dating.month))) {
                    None => &mut counts.undated,
                    Some((dating, None)) => counts.unopened.entry(dating.month).or_default(),
                    Some((dating, Some(period))) if selection.admits(dating) => {
                        counts.used.entry(period).or_default()
                    }
                    Some(_) => &mut counts.conflicting,
                };
            *count += 1;
        })?;
        Ok(counts)
    }

    /// Returns the line and the month of each dated row, without any row filter.
    pub(crate) fn months(
        &self,
        filter: &PeriodFilter,
        table: Box<dyn Table>,
    ) -> Result<Vec<(u64, Month)>, DataError> {
        let mut months = Vec::new();
        self.unfiltered().scan_dates(filter, table, &mut |line, dating| {
            months.extend(dating.map(|dating| (line, dating.month)));
        })?;
        Ok(months)
    }

    /// Visits the line and the date of each row, in any period.
    fn scan_dates(
        &self,
        filter: &PeriodFilter,
        table: Box<dyn Table>,
        visit: &mut dyn FnMut(u64, Option<Dating>),
    ) -> Result<(), DataError> {
        let mapping = Self { periods: Some(Arc::new(Selection::new(filter))), ..self.clone() };
        let (mut table, mut row) = (MappedTable::new(table, &mapping), Row::default());
        table.select(&[])?;
        while table.next_mapped(&mut row)? {
            visit(row.line(), filter.rule.take(&mut row, table.file_path(), &table.zone));
        }
        Ok(())
    }
}

impl MappedTable<'_> {
    /// Returns a reader's columns followed by those that decide the period.
    pub(super) fn add_period_columns(
        &mut self,
        columns: &[String],
    ) -> Result<Vec<String>, DataError> {
        let Some(selection) = &self.mapping.periods else { return Ok(columns.to_vec()) };
        let rule = &selection.filter.rule;
        if let Some(person) = rule.person.as_deref().map(str::trim)
            && *self.person_column.get_or_insert_with(|| person.to_owned()) != person
        {
            let problem =
                "the dataset's periods identify persons by this column, so a job must use it too";
            return Err(MappingError::new(format!("columns.{person}"), problem).into());
        }
        Ok(columns.iter().chain(rule.columns()).cloned().collect())
    }

    /// Ensures that neither a card nor a job's choice of identifier changes how the date's column is read.
    pub(super) fn isolate_date(&mut self) {
        let rule = self.mapping.periods.as_ref().map(|selection| &selection.filter.rule);
        let Some(rule) = rule.filter(|rule| rule.column().is_some()) else { return };
        let Some((date, others)) = self.sources.split_last() else { return };
        self.card_columns.retain(|column| column.position < others.len());
        if let (None, Some(inputs)) = (&rule.person, &mut self.person_inputs) {
            inputs.retain(|input| !date.positions.contains(input));
        }
    }

    /// Reads the next row of the periods. A reader does not even see the other rows, because its noisy row account would
    /// count them, and no budget is charged for them. That includes malformed rows, which have no date.
    pub(super) fn next_in_periods(
        &mut self,
        selection: &Selection,
        row: &mut Row,
    ) -> Result<bool, DataError> {
        while self.next_mapped(row)? {
            let dating = selection.filter.rule.take(row, self.file_path(), &self.zone);
            if dating.is_some_and(|dating| selection.admits(dating)) {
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
        if filter.rule.person.is_some()
            || filter.rule.column().is_none()
            || !self.map_batch(batch)?
        {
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
