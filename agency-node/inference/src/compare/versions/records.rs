//! Reads a table once for each version, and keeps the rows that all of them can score and none has trained on.

use std::collections::BTreeSet;
use std::path::Path;

use tributary_data::dataset::RowNumbers;
use tributary_data::{Assets, Dataset};
use tributary_training::local::Source;

use super::{Version, targets};
use crate::classifier::{SharedModel, Table};
use crate::compare::rows::find_copied;
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::Host;
use crate::learning::{hash_content, local_spec};

/// The records on which versions are compared.
#[derive(Clone, Copy)]
pub struct Test<'a> {
    /// The table.
    pub table: &'a Path,
    /// For each version, the part of the table that its jobs held out. Without any, the whole table is scored.
    pub held_out: &'a [HeldOut<'a>],
    /// Another table, on which the versions may have trained.
    pub trained_on: Option<&'a Path>,
    /// Which records these are, as words that can follow "records".
    pub origin: &'a str,
}

/// The table as one version reads it.
pub(super) struct Reading {
    pub assets: Assets,
    pub table: Table,
    /// The test records. The same position is the same row of the table in all readings.
    pub rows: Vec<u32>,
    numbers: RowNumbers,
}

/// Reads the table for each version, and adds the warnings about it.
pub(super) fn read(
    versions: &[Version<'_>],
    hosts: &[&dyn Host],
    test: &Test<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Reading>, InferenceError> {
    let (mut readings, mut found) = (Vec::new(), Vec::new());
    for (index, (version, host)) in versions.iter().zip(hosts).enumerate() {
        readings.push(version.read(*host, test, test.held_out.get(index), &mut found)?);
    }
    for warning in found {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    let Some(first) = readings.first() else { return Ok(readings) };
    if readings.iter().any(|reading| reading.numbers.total != first.numbers.total) {
        let problem = "has changed while it was read, or the versions read it in different formats: try again";
        return Err(InferenceError::file(test.table, problem));
    }
    for (version, reading) in versions.iter().zip(&readings).skip(1) {
        if version.data().is_language_model() && !have_same_tokens(first, reading) {
            let reason = "they divide the texts into different tokens or windows, so their perplexities are not comparable";
            return Err(targets::refuse(&versions[0], version, reason));
        }
    }
    let unreadable = keep_common_rows(&mut readings);
    warnings.extend((unreadable > 0).then(|| {
        format!("{unreadable} rows of the table are left out for all versions, because one of them cannot read these rows.")
    }));
    for (version, reading) in versions.iter().zip(&readings).skip(1) {
        targets::check_labels((&versions[0], readings[0].source()), (version, reading.source()))?;
    }
    Ok(readings)
}

impl Reading {
    pub fn source(&self) -> Source<'_> {
        Source { dataset: &self.table.dataset, rows: &self.rows }
    }

    /// Counts the persons among the test records' `units`, if the table has a person column.
    pub fn count_persons(&self, units: &[u32]) -> Option<usize> {
        self.table.dataset.persons().map(|_| BTreeSet::from_iter(units).len())
    }
}

impl Version<'_> {
    pub(super) fn shared<'a>(&'a self, host: &'a dyn Host, assets: &'a Assets) -> SharedModel<'a> {
        SharedModel {
            host,
            path: self.path,
            model: &self.model,
            file: &self.file,
            assets,
            empty_lists: &[],
        }
    }

    /// Reads the table, and selects the records on which this version has not trained.
    fn read(
        &self,
        host: &dyn Host,
        test: &Test<'_>,
        rule: Option<&HeldOut<'_>>,
        warnings: &mut Vec<String>,
    ) -> Result<Reading, InferenceError> {
        let assets = host.find_assets(&self.model)?;
        let shared = self.shared(host, &assets);
        warnings.extend(rule.iter().flat_map(|rule| &rule.warnings).cloned());
        let rule = rule.filter(|rule| !rule.has_all());
        let spec = rule.map_or_else(|| local_spec(self.data()), |rule| rule.data().clone());
        let spec = spec.for_scoring();
        let (mut table, mut numbers) = shared.read_numbered(test.table, &spec, warnings)?;
        if let Some(path) = test.trained_on {
            // A dataset that this version cannot read now is no reason to refuse a separate table.
            if let Ok(own) = shared.read(path, &spec, &mut Vec::new()) {
                warnings.extend(describe_copies(own.widest(), (test.table, table.widest()))?);
            }
        }
        let mut rows = table.all_rows();
        if let Some(rule) = rule {
            let (dataset, is_held_out) = rule.select(table.dataset);
            rows.retain(|row| is_held_out[*row as usize]);
            table.dataset = dataset;
        }
        // The split may depend on the clamped values.
        table.dataset.use_real_targets(&spec, &self.model.model);
        if spec.is_language_model() {
            numbers.of_records = (0..table.dataset.len() as u64).collect();
        }
        Ok(Reading { assets, table, rows, numbers })
    }
}

/// Returns a warning if a separate table repeats records of the dataset, and refuses the dataset itself.
fn describe_copies(
    own: &Dataset,
    (path, test): (&Path, &Dataset),
) -> Result<Option<String>, InferenceError> {
    let copies = find_copied(own, test, &mut Vec::new()).iter().filter(|copied| **copied).count();
    if copies == own.len() {
        let problem = "has all records of the dataset, on which the versions have trained: omit --test, or name other records";
        return Err(InferenceError::file(path, problem));
    }
    Ok((copies > 0).then(|| {
        format!("{copies} test records are also in the dataset. If a version has trained on them, its scores are too good.")
    }))
}

fn have_same_tokens(one: &Reading, other: &Reading) -> bool {
    let hashes = |Reading { table, .. }: &Reading| {
        Vec::from_iter(table.all_rows().into_iter().map(|row| hash_content(&table.dataset, &[row])))
    };
    hashes(one) == hashes(other)
}

/// Keeps the rows that all readings have selected. Returns the number of the table's rows that only some of them have read.
fn keep_common_rows(readings: &mut [Reading]) -> usize {
    let last = readings.iter().filter_map(|reading| reading.numbers.of_records.last()).max();
    let length = last.map_or(0, |last| *last as usize + 1);
    let (mut read, mut selected) = (vec![0; length], vec![0; length]);
    for Reading { rows, numbers, .. } in &*readings {
        numbers.of_records.iter().for_each(|number| read[*number as usize] += 1);
        rows.iter().for_each(|row| selected[numbers.of_records[*row as usize] as usize] += 1);
    }
    let all = readings.len();
    for Reading { rows, numbers, .. } in readings {
        rows.retain(|row| selected[numbers.of_records[*row as usize] as usize] == all);
    }
    read.iter().filter(|count| (1..all).contains(*count)).count()
}
