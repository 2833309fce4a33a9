//! Finds an agency's own label: the shared model's targets with the agency's further classes, and the targets that the user adds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use tributary_data::missing_markers::is_real_value;
use tributary_data::source::{Row, Table as _, column_key};
use tributary_data::{Classes, split_codes};
use tributary_job::spec::{DEFAULT_SEPARATORS, DataSpec, LabelSpec, TargetSpec};
use tributary_value::matching::{ValueIndex, canonical_key, is_missing, parse_bool};

use crate::classifier::SharedModel;
use crate::error::InferenceError;
use crate::host::read_table;
use crate::learning::input_spec;
use crate::source::Source;

/// The distinct cells of a column, or `None` if no table has that column.
type Cells = Option<BTreeSet<String>>;

/// Returns the shared model's inputs with the agency's label. `requested` has the values of `--target`, and the classes are
/// those of the `tables`.
pub(super) fn find_own_spec(
    shared: SharedModel<'_>,
    requested: &[String],
    tables: &[&Path],
) -> Result<DataSpec, InferenceError> {
    let SharedModel { host, model, file, .. } = shared;
    let mut targets = model.data.label.targets().into_owned();
    let known = targets.len();
    requested.iter().try_for_each(|request| add_target(&mut targets, known, request))?;
    if targets.is_empty() {
        let problem = "predicts no classes. To use its outputs for a column of classes, name that column with --target";
        return Err(InferenceError::file(shared.path, problem));
    }
    // A new target's kind is not known yet, and any valid one lets the table be opened.
    let as_binary = |target: &TargetSpec| TargetSpec {
        positive: Some("1".to_owned()),
        column: target.column.clone(),
        ..TargetSpec::default()
    };
    let provisional =
        targets[..known].iter().cloned().chain(targets[known..].iter().map(as_binary));
    let spec = DataSpec { label: LabelSpec::several(provisional.collect()), ..input_spec(model) };
    let is_open = |target: &TargetSpec| {
        model.data.is_unoffered(&target.column)
            && *target == TargetSpec::of_unknown_kind(&target.column)
    };
    let is_read =
        |at: &usize| *at >= known || !targets[*at].classes.is_empty() || is_open(&targets[*at]);
    let read: Vec<usize> = (0..targets.len()).filter(is_read).collect();
    let columns: Vec<String> = read.iter().map(|at| targets[*at].column.clone()).collect();
    let mut cells: Vec<Cells> = vec![None; read.len()];
    for path in tables.iter().filter(|_| !read.is_empty()) {
        let found = read_table(host, path, (&model.model, &spec), &file.metadata, |source| {
            read_cells(source, &spec, &columns)
        })?;
        for (all, found) in cells.iter_mut().zip(found) {
            found.into_iter().for_each(|found| all.get_or_insert_default().extend(found));
        }
    }
    for (at, cells) in read.into_iter().zip(cells) {
        let cells: Vec<String> = cells.into_iter().flatten().collect();
        let target = &mut targets[at];
        if at >= known {
            complete_target(target, &cells)?;
        } else if !is_open(target) {
            add_classes(target, &cells);
        } else if cells.iter().any(|cell| !is_missing(cell.as_bytes())) {
            (target.positive, target.negative) = (None, None);
            complete_target(target, &cells)?;
        }
    }
    let single =
        targets[0].to_label().filter(|_| model.data.class_count().is_some() && targets.len() == 1);
    let label = match single {
        Some(label) => LabelSpec { class_weights: model.data.label.class_weights.clone(), ..label },
        None => LabelSpec::several(targets),
    };
    let data = DataSpec { label, ..spec };
    data.validate().map_err(|error| {
        InferenceError::Settings(format!(
            "your targets and their classes do not make a valid model: {error}"
        ))
    })?;
    Ok(data)
}

/// Adds `COLUMN` or `COLUMN=VALUE` to the targets, of which the first `known` are the shared model's.
fn add_target(
    targets: &mut Vec<TargetSpec>,
    known: usize,
    request: &str,
) -> Result<(), InferenceError> {
    let (column, value) = match request.split_once('=') {
        Some((column, value)) => (column.trim(), Some(value.trim().to_owned())),
        None => (request.trim(), None),
    };
    let same = targets.iter().position(|target| column_key(&target.column) == column_key(column));
    match (same, value) {
        (None, positive) => {
            targets.push(TargetSpec {
                column: column.to_owned(),
                positive,
                ..TargetSpec::default()
            });
        }
        (Some(at), Some(code)) if !targets[at].codes.is_empty() => {
            let target = &mut targets[at];
            target.titles.extend((!target.titles.is_empty()).then(String::new));
            target.codes.push(code);
        }
        (Some(at), _) => {
            let problem =
                if at < known { "is already a target of the model" } else { "is named twice" };
            return Err(InferenceError::Settings(format!(
                "--target: {column} {problem}: leave it out"
            )));
        }
    }
    Ok(())
}

fn read_cells(
    source: &dyn Source,
    spec: &DataSpec,
    columns: &[String],
) -> Result<Vec<Cells>, InferenceError> {
    let explain = |error| source.explain(error);
    let mut table = source.open_for(spec).map_err(explain)?;
    let header = table.names();
    let exists = |column: &String| {
        header
            .as_ref()
            .is_none_or(|all| all.iter().any(|name| column_key(name) == column_key(column)))
    };
    let mut cells: Vec<Cells> =
        columns.iter().map(|column| exists(column).then(Default::default)).collect();
    let present: Vec<String> = columns.iter().filter(|column| exists(column)).cloned().collect();
    if present.is_empty() {
        return Ok(cells);
    }
    table.select(&present).map_err(explain)?;
    let (mut row, mut scratch) = (Row::default(), Vec::new());
    while table.next(&mut row).map_err(explain)? {
        for (at, cells) in cells.iter_mut().flatten().enumerate().filter(|_| row.defect().is_none())
        {
            let text = row.list(at).unwrap_or_else(|| row.cell(at).text(&mut scratch));
            if let Ok(text) = std::str::from_utf8(text)
                && !text.is_empty()
                && !cells.contains(text)
            {
                cells.insert(text.to_owned());
            }
        }
    }
    Ok(cells)
}

/// Appends the labels among `cells` that are none of a target's classes.
fn add_classes(target: &mut TargetSpec, cells: &[String]) {
    let Some(label) = target.to_label() else { return };
    let listed = Classes::from_label(&label, false);
    let is_own = |cell: &&String| is_label(cell, cells) && listed.find(cell.as_bytes()).is_none();
    target.classes.extend(one_spelling_each(cells.iter().filter(is_own).cloned()));
    if !target.titles.is_empty() {
        target.titles.resize(target.classes.len(), String::new());
    }
}

/// Whether one of a column's `cells` is a label, as `None` is beside `Mild` and `Severe`.
fn is_label(cell: &str, cells: &[String]) -> bool {
    !is_missing(cell.as_bytes()) || is_real_value(cell, cells.iter().map(String::as_str))
}

/// Sets the kind and the values of a new target from its cells.
fn complete_target(target: &mut TargetSpec, cells: &[String]) -> Result<(), InferenceError> {
    let labels = || cells.iter().filter(|cell| !is_missing(cell.as_bytes()));
    let refuse = |column: &str, problem: &str| {
        Err(InferenceError::Settings(format!("--target: the column {column:?} {problem}")))
    };
    if labels().next().is_none() {
        return refuse(&target.column, "is absent or empty: name a column that has labels");
    }
    if let Some(positive) = &target.positive {
        let index = ValueIndex::new([(1, positive.as_str())]);
        if !cells.iter().any(|cell| index.find(cell.as_bytes()).is_some()) {
            return refuse(
                &target.column,
                &format!("never has the value {positive:?}: name one that it has"),
            );
        }
    } else if labels().all(|cell| parse_bool(cell.as_bytes()).is_some()) {
        let yes = labels().find(|cell| parse_bool(cell.as_bytes()) == Some(true));
        target.positive = Some(yes.map_or("1", String::as_str).to_owned());
    } else if labels().any(|cell| cell.contains(DEFAULT_SEPARATORS) || cell.starts_with('[')) {
        let codes = cells.iter().filter_map(|cell| split_codes(target, cell.as_bytes())).flatten();
        target.codes = one_spelling_each(codes);
    } else {
        add_classes(target, cells);
    }
    Ok(())
}

/// Sorts values, and keeps one of those that the reader of a table takes for the same.
fn one_spelling_each(values: impl Iterator<Item = String>) -> Vec<String> {
    let by_key: BTreeMap<String, String> =
        values.map(|value| (canonical_key(&value), value)).collect();
    by_key.into_values().collect()
}
