//! The records of a user's table, with what a local command has found out about them. [`Records`] reads the table.

use std::ops::Deref;
use std::path::Path;

use tributary_catalogue::Codebook;
use tributary_data::card_file::CardFile;
use tributary_data::records::Records;
use tributary_data::source::survey::{Ambiguity, Findings, Notation};
use tributary_data::source::{self, Container, Format, Table};
use tributary_data::{Assets, Dataset};
use tributary_job::spec::{DataSpec, LabelSpec};

use crate::error::SimulationError;

/// A table's records, its card, and the findings that a node would store or report at registration.
#[derive(Debug, Clone)]
pub struct LocalRecords {
    records: Records,
    pub(super) card: Option<CardFile>,
    is_plain: bool,
    /// Whether pictures have one column for each pixel, as jobs up to release 0.6.0 read them.
    pub(super) has_pixel_columns: bool,
    /// How the file writes the numbers and dates whose formats were detected.
    pub(crate) notation: Notation,
    /// The columns of dates that remain texts until a setting gives their format.
    pub unread_dates: Vec<Ambiguity>,
}

impl Deref for LocalRecords {
    type Target = Records;

    fn deref(&self) -> &Records {
        &self.records
    }
}

impl LocalRecords {
    /// Describes a file in the default format for its name.
    pub(crate) fn plain(path: &Path) -> Self {
        let records = Records::plain(path);
        let is_plain = records.read_options().format == Format::Csv
            && Container::detect(path).is_ok_and(|container| container == Container::Plain);
        Self { is_plain, ..Self::new(records) }
    }

    pub(super) fn new(records: Records) -> Self {
        Self {
            records,
            card: None,
            is_plain: false,
            has_pixel_columns: false,
            notation: Notation::default(),
            unread_dates: Vec::new(),
        }
    }

    /// Changes how the records are read, and keeps the findings.
    #[must_use]
    pub fn map(self, change: impl FnOnce(Records) -> Records) -> Self {
        let records = change(self.records);
        Self { is_plain: self.is_plain && !records.mapping().has_rules(), records, ..self }
    }

    /// Returns the card beside the file, if there is one.
    pub fn card(&self) -> Option<&CardFile> {
        self.card.as_ref()
    }

    /// Reads the cells by these column descriptions, in place of the card beside the file.
    #[must_use]
    pub fn with_codebook(self, codebook: &Codebook) -> Self {
        self.map(|records| records.with_codebook(codebook))
    }

    /// Returns whether the file is uncompressed CSV that can be read correctly without any setting.
    pub(crate) fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Describes each column that has numbers with a trailing minus, unless the card gives it a type. The card's bounds
    /// then either admit negative numbers, or have them reported.
    pub(crate) fn undeclared_signs(&self, found: &Findings) -> Vec<String> {
        let is_undeclared = |name: &&String| {
            let card = self.card().and_then(|card| card.codebook.column(name));
            card.is_none_or(|(_, card)| !card.has_type())
        };
        let describe = |name| {
            format!("{}: column {name:?} {}", self.path().display(), Findings::TRAILING_MINUS)
        };
        found.trailing_minus.iter().filter(is_undeclared).map(describe).collect()
    }

    /// Returns a warning for each column whose points may separate thousands.
    pub(crate) fn thousands_warnings(&self, found: &Findings) -> Vec<String> {
        let describe = |(name, doubt)| {
            format!("{}: column {name:?}: {doubt}, use --decimal ,", self.path().display())
        };
        found.possible_thousands.iter().map(describe).collect()
    }

    /// Checks every row against a job.
    ///
    /// # Errors
    /// If a row does not match the job's data specification.
    pub(crate) fn check(&self, spec: &DataSpec, assets: &Assets) -> Result<(), SimulationError> {
        // A test table needs no key.
        let spec = &DataSpec { key_column: None, ..spec.clone() };
        let read = |table: Box<dyn Table>| {
            let mut table =
                self.apply_mapping(table).with_person_column(spec.person_column.as_deref());
            Dataset::read_table(&mut table, spec, assets)
        };
        self.open().and_then(read).map(drop).map_err(|e| self.explain_error(&e))
    }

    /// Returns the line number and class of each labelled row. For a continuous or count target, the class is the
    /// value's decile, counted from 0.
    ///
    /// # Errors
    /// If the file cannot be read or has no such column.
    pub fn classes(&self, label: &LabelSpec) -> Result<Vec<(u64, u32)>, SimulationError> {
        let is_number = label.is_number();
        let label = LabelSpec { duration: None, exposure: None, ..label.clone() };
        let (spec, mut lines) = (DataSpec::new(label, Vec::new()), Vec::new());
        let read = self.open().and_then(|table| {
            let record_line = |row: &source::Row| lines.push(row.line());
            Dataset::read_table_with_extra_columns(
                &mut self.apply_mapping(table),
                &spec,
                &[],
                record_line,
            )
        });
        let (data, _) = read.map_err(|e| self.explain_error(&e))?;
        let labels = data.labels(&(0..data.len() as u32).collect::<Vec<_>>());
        let classes =
            if is_number { deciles(&labels) } else { labels.iter().map(|v| *v as u32).collect() };
        Ok(lines.into_iter().zip(classes).collect())
    }
}

/// Returns each value's decile, counted from 0. Equal values share a decile.
fn deciles(values: &[f32]) -> Vec<u32> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f32::total_cmp);
    let decile = |value: &f32| {
        let below = sorted.partition_point(|other| other < value);
        (below * 10 / sorted.len().max(1)) as u32
    };
    values.iter().map(decile).collect()
}

#[cfg(test)]
mod tests {
    use super::deciles;

    #[test]
    fn deciles_rank_values_and_keep_ties_together() {
        let values: Vec<f32> = (0..40).rev().map(|i| i as f32).collect();
        let found = deciles(&values);
        assert_eq!((found[0], found[39], found[20]), (9, 0, 4));
        assert_eq!(deciles(&[0.0, 0.0, 0.0, 5.0]), [0, 0, 0, 7]);
        assert!(deciles(&[]).is_empty());
    }
}
