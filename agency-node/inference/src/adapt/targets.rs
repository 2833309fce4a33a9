//! Finds an agency's own label: the shared model's targets with the agency's further classes, and the targets that the user adds.
//!
//! `tributary-profile` decides what kind of target a column is, as it does for a draft.

use std::path::Path;

use tributary_data::Classes;
use tributary_data::source::column_key;
use tributary_decisions::{Ask, Decision, ListAnswers, ListFormat, Question};
use tributary_job::spec::{CodeSet, DataSpec, LabelSpec, TargetSpec};
use tributary_profile::training::{TargetFacts, infer_classes};
use tributary_value::matching::{ValueIndex, parse_bool};

use super::request::Request;
use super::target_cells::{TargetCells, count_targets};
use crate::classifier::SharedModel;
use crate::error::InferenceError;
use crate::learning::input_spec;

/// What an agency's model learns.
pub(super) struct OwnTargets {
    /// The shared model's inputs with the agency's label.
    pub data: DataSpec,
    /// The targets whose empty cells mean that no code applies.
    pub empty_lists: Vec<String>,
    /// For each target, the codes in its cells that the model lacks, the commonest first.
    pub unlisted: Vec<Vec<String>>,
    pub warnings: Vec<String>,
}

/// Finds the targets that the `request` names or the shared model has, with the classes of the `tables`.
pub(super) fn find_own_targets(
    shared: SharedModel<'_>,
    request: &Request,
    tables: &[&Path],
) -> Result<OwnTargets, InferenceError> {
    let SharedModel { host, model, .. } = shared;
    let mut targets = model.data.label.targets().into_owned();
    let known = targets.len();
    request.target.iter().try_for_each(|text| add_target(&mut targets, known, text))?;
    if targets.is_empty() {
        let problem = "predicts no classes. To use its outputs for a column of classes, name that column with --target";
        return Err(InferenceError::file(shared.path, problem));
    }
    let mut answers = read_answers(request, &targets)?;
    // A new target's kind is not known yet, and any valid one lets the table be opened.
    let as_binary = |target: &TargetSpec| TargetSpec::of_unknown_kind(&target.column);
    let provisional =
        targets[..known].iter().cloned().chain(targets[known..].iter().map(as_binary));
    let spec = DataSpec { label: LabelSpec::several(provisional.collect()), ..input_spec(model) };
    let ask: Ask<'_> = &mut |question: &Question| host.ask(&question.text, &question.choices);
    let (own, unlisted, warnings) = loop {
        let (asked, mut own, mut warnings) = (answers.formats.len(), targets.clone(), Vec::new());
        let counted = count_targets(shared, &spec, tables, &answers, &request.category)?;
        let unlisted =
            counted.iter().map(|cells| cells.as_ref().map(|cells| cells.unlisted.clone()));
        let unlisted = Vec::from_iter(unlisted.map(Option::unwrap_or_default));
        for (at, (target, cells)) in own.iter_mut().zip(counted).enumerate() {
            let is_open = model.data.is_unoffered(&target.column)
                && *target == TargetSpec::of_unknown_kind(&target.column);
            let found = match cells.filter(TargetCells::has_labels) {
                Some(cells) => {
                    if is_open {
                        (target.positive, target.negative) = (None, None);
                    }
                    complete_target(target, cells, (request, &mut answers), ask)
                }
                None if at < known => Ok(Vec::new()),
                None => Err(format!(
                    "--target: the column {:?} is absent or empty: name a column that has labels",
                    target.column
                )),
            };
            warnings.extend(found.map_err(InferenceError::Settings)?.iter().map(describe));
        }
        // A newly named format changes the codes, so they are counted again.
        if answers.formats.len() == asked {
            break (own, unlisted, warnings);
        }
    };
    let targets = own;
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
    Ok(OwnTargets { data, empty_lists: answers.empty_means_none, unlisted, warnings })
}

/// Parses the options about lists, and spells their columns as the targets do. A target of the model keeps its own format.
fn read_answers(request: &Request, targets: &[TargetSpec]) -> Result<ListAnswers, InferenceError> {
    let given = ListAnswers::parse(&request.lists.list_format, &request.lists.empty_means_none)
        .map_err(InferenceError::Settings)?;
    let is_target = |name: &&String| {
        targets.iter().any(|target| column_key(&target.column) == column_key(name))
    };
    if let Some(name) = given
        .columns()
        .iter()
        .chain(&request.multilabel)
        .chain(&request.category)
        .find(|name| !is_target(name))
    {
        return Err(InferenceError::Settings(format!(
            "an option describes {name:?}, which is no target: add it with --target"
        )));
    }
    let mut answers = ListAnswers::default();
    for TargetSpec { column, separator, flags, .. } in targets {
        let separator =
            separator.as_ref().and_then(|text| text.chars().next()).map(ListFormat::Separator);
        let format = given.format(column).or(flags.then_some(ListFormat::Flags)).or(separator);
        answers.formats.extend(format.map(|format| (column.clone(), format)));
        answers.empty_means_none.extend(given.is_empty_none(column).then(|| column.clone()));
    }
    Ok(answers)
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

/// Sets the kind and the values of a new target from its cells, or adds the agency's further classes to one of the model's.
/// Returns the warnings.
fn complete_target(
    target: &mut TargetSpec,
    mut cells: TargetCells,
    (request, answers): (&Request, &mut ListAnswers),
    ask: Ask<'_>,
) -> Result<Vec<Decision>, String> {
    let name = target.column.clone();
    let is_named = |names: &[String]| names.iter().any(|own| column_key(own) == column_key(&name));
    if let Some(positive) = &target.positive {
        let index = ValueIndex::new([(1, positive.as_str())]);
        let is_requested = request.target.iter().any(|text| {
            text.split_once('=').is_some_and(|(column, _)| is_named(&[column.trim().to_owned()]))
        });
        if is_requested
            && !cells.values.values().any(|value| index.find(value.text.as_bytes()).is_some())
        {
            return Err(format!(
                "--target: the column {name:?} never has the value {positive:?}: name one that it has"
            ));
        }
        return Ok(Vec::new());
    }
    let is_category = is_named(&request.category) || !target.classes.is_empty();
    if !is_category {
        let facts = TargetFacts {
            is_list: !target.codes.is_empty()
                || is_named(&request.multilabel)
                || answers.is_empty_none(&name),
            listed: &CodeSet::new(&target.codes),
            empty_cells: cells.codes.empty_cells(),
            is_labelled_everywhere: true,
        };
        let reading = cells.codes.settle_target(facts, answers, ask)?;
        if reading.is_list {
            let format = answers.format(&name);
            let has_flags = format == Some(ListFormat::Flags);
            if has_flags && !target.flags && !target.codes.is_empty() {
                return Err(format!(
                    "the flags in the target {name:?} do not show which of the model's codes each position stands for: \
                     list the codes in the cells' order in a mapping, as in `columns.{name:?}.flags = [\"A\", \"B\"]`, and \
                     pass it with --mapping instead of --list-format"
                ));
            }
            target.flags = has_flags;
            target.separator = match format {
                Some(ListFormat::Separator(separator)) => Some(separator.into()),
                _ => None,
            };
            if target.codes.is_empty() {
                target.codes = cells.codes.all_codes();
            }
            return Ok(reading.warning.into_iter().chain(cells.codes.report_unread()).collect());
        }
    }
    let values = Vec::from_iter(cells.values.values().map(|value| value.text.clone()));
    if target.classes.is_empty()
        && values.iter().all(|value| parse_bool(value.as_bytes()).is_some())
    {
        let yes = values.iter().find(|value| parse_bool(value.as_bytes()) == Some(true));
        target.positive = Some(yes.map_or("1", String::as_str).to_owned());
        return Ok(Vec::new());
    }
    let (mut classes, warnings) = match target.to_label().filter(|_| !target.classes.is_empty()) {
        // An agency may have only one of the model's classes, which no draft would accept.
        Some(label) => {
            let listed = Classes::from_label(&label, false);
            (
                values
                    .into_iter()
                    .filter(|value| listed.find(value.as_bytes()).is_none())
                    .collect(),
                Vec::new(),
            )
        }
        None => infer_classes(&mut cells.values, is_category, ask)?,
    };
    classes.sort();
    target.classes.extend(classes);
    if !target.titles.is_empty() {
        target.titles.resize(target.classes.len(), String::new());
    }
    Ok(warnings)
}

/// Words a warning, with the option that changes it if `model adapt` has that option.
fn describe(decision: &Decision) -> String {
    let is_known = |option: &&String| {
        ["--empty-means-none ", "--multilabel ", "--category "]
            .iter()
            .any(|flag| option.starts_with(flag))
    };
    let option = decision.option.as_ref().filter(is_known).map(|option| format!(" [{option}]"));
    format!("{}{}", decision.text, option.unwrap_or_default())
}
