//! Counts the cells of an agency's targets, as a draft counts those of its table.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use tributary_data::missing_markers::is_real_value;
use tributary_data::source::{Row, Table as _, column_key};
use tributary_data::{CodeIndex, CodeLabel};
use tributary_decisions::ListAnswers;
use tributary_job::spec::{DataSpec, TargetSpec};
use tributary_profile::counts::{Column, ColumnsBuilder};
use tributary_profile::training::CodeCounts;

use crate::classifier::SharedModel;
use crate::error::InferenceError;
use crate::host::read_table;
use crate::source::Source;

/// The cells of one target, counted both as whole values and as lists of codes.
pub(super) struct TargetCells {
    pub values: Column,
    pub codes: CodeCounts,
    /// For one of the model's lists, the codes that it lacks, the commonest first.
    pub unlisted: Vec<String>,
}

impl TargetCells {
    /// Whether any cell has a label.
    pub(super) fn has_labels(&self) -> bool {
        self.values.present() > 0 || self.codes.has_labels()
    }
}

/// Counts each target of `spec` in all `tables` together. A target that no table has is `None`.
pub(super) fn count_targets(
    shared: SharedModel<'_>,
    spec: &DataSpec,
    tables: &[&Path],
    answers: &ListAnswers,
    categories: &[String],
) -> Result<Vec<Option<TargetCells>>, InferenceError> {
    let SharedModel { host, model, file, .. } = shared;
    let names = Vec::from_iter(spec.label.columns().cloned());
    let is_category =
        |at: &usize| categories.iter().any(|name| column_key(name) == column_key(&names[*at]));
    let categories = Vec::from_iter((0..names.len()).filter(is_category));
    let (start, mut rows, mut is_present) =
        (RefCell::new(None), Vec::new(), vec![false; names.len()]);
    for path in tables {
        let (present, own) =
            read_table(host, path, (&model.model, spec), &file.metadata, |source| {
                let table = source.open_for(spec).map_err(|error| source.explain(error))?;
                let new = || ColumnsBuilder::new(&names, None, &categories, &table);
                start.replace(Some([new(), new()]));
                read_rows(source, spec, &names)
            })?;
        is_present.iter_mut().zip(present).for_each(|(all, own)| *all |= own);
        rows.extend(own);
    }
    let Some([first, second]) = start.into_inner() else { return Ok(Vec::new()) };
    let count = |mut builder: ColumnsBuilder| {
        rows.iter().for_each(|row| builder.add(row));
        builder.finish().all
    };
    // Codes that are equal as numbers, such as 4.1 and 4.10, show only after the last row.
    let with_codes = |builder: ColumnsBuilder, column: &Column| {
        builder.with_codes(&column.name, &column.profile.numerically_equal_codes(false))
    };
    let columns = count(count(first).iter().fold(second, with_codes));
    let targets = spec.label.targets();
    let to_cells = |(at, mut values): (usize, Column)| {
        let texts = Vec::from_iter(values.words().map(|word| word.text.clone()));
        values.read_markers_as_values(|marker| {
            is_real_value(marker, texts.iter().map(String::as_str))
        });
        let mut codes = CodeCounts::new(&values.name, answers.format(&values.name));
        (0..).zip(&rows).for_each(|(person, row)| _ = codes.add(row, at, person));
        let unlisted = find_unlisted(&targets[at], &rows, at);
        is_present[at].then_some(TargetCells { values, codes, unlisted })
    };
    Ok(columns.into_iter().enumerate().map(to_cells).collect())
}

/// Returns the codes in the cells `at` of the rows that a list of codes lacks, the commonest first.
fn find_unlisted(target: &TargetSpec, rows: &[Row], at: usize) -> Vec<String> {
    if target.codes.is_empty() {
        return Vec::new();
    }
    let (index, mut counts) = (CodeIndex::new(target), BTreeMap::<String, usize>::new());
    for row in rows {
        if let CodeLabel::Listed { others, .. } = index.read(row, at) {
            others.into_iter().for_each(|code| *counts.entry(code).or_default() += 1);
        }
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.into_iter().map(|(code, _)| code).collect()
}

/// Returns which of the columns a table has, and its rows with a cell for each. An absent column's cells are missing labels.
fn read_rows(
    source: &dyn Source,
    spec: &DataSpec,
    names: &[String],
) -> Result<(Vec<bool>, Vec<Row>), InferenceError> {
    let explain = |error| source.explain(error);
    let mut table = source.open_for(spec).map_err(explain)?;
    let header = table.names();
    let exists = |column: &String| {
        header
            .as_ref()
            .is_none_or(|all| all.iter().any(|name| column_key(name) == column_key(column)))
    };
    let is_present = Vec::from_iter(names.iter().map(exists));
    let positions = Vec::from_iter((0..names.len()).filter(|at| is_present[*at]));
    let (mut read, mut rows) = (Row::default(), Vec::new());
    if !positions.is_empty() {
        table
            .select(&Vec::from_iter(positions.iter().map(|at| names[*at].clone())))
            .map_err(explain)?;
        while table.next(&mut read).map_err(explain)? {
            let mut row = Row::default();
            row.start(read.line(), names.len());
            (0..names.len()).filter(|at| !is_present[*at]).for_each(|at| row.set_text(at, b"NA"));
            positions.iter().enumerate().for_each(|(from, at)| row.copy(*at, &read, from));
            rows.extend(read.defect().is_none().then_some(row));
        }
    }
    Ok((is_present, rows))
}
