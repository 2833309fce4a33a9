//! Derives the label of a job from its targets: one target of any kind, or several that hold classes, yes or no, or lists of
//! codes. A public list, or else the cards, give the codes their titles.

use std::collections::BTreeMap;

use tributary_catalogue::{CategoryCard, ColumnCard};
use tributary_decisions::{Ask, Code, Decision, JobOptions, Kind, ListFormat, TableHints, Topic};
use tributary_job::spec::{MAX_CODES, TargetSpec, describe_unoffered};
use tributary_value::matching::ValueIndex;

use super::label::{self, Label};
use super::target::Target;
use super::{MAX_LISTED_COLUMNS, shared_card};
use crate::columns::{Columns, MergedColumn};
use crate::event::{Pair, find_value};

/// The most codes of a target that its decision names.
const MAX_NAMED_CODES: usize = 5;

/// Derives the label. `first` is the first target, and the options must be resolved.
///
/// # Errors
/// If a column cannot be such a target, or the user does not answer a prompt.
pub(super) fn derive(
    first: &str,
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
    ask: Ask<'_>,
) -> Result<Label, String> {
    if options.has_tasks() {
        return derive_several(columns, options, hints, ask);
    }
    let (column, listed) = (find(columns, first)?, options.codes.of_target(first));
    let mut label = if listed.is_empty() {
        label::derive(first, columns, options, hints, ask)?
    } else {
        check_classification(options, "--codes")?;
        if let Some(why) = column.unavailability() {
            return Err(format!("column {first:?}: {why}"));
        }
        derive_listed(column, &listed, options, ask)?
    };
    if options.uses_titles()
        && let Some(spec) = label.target.to_spec(first)
    {
        let spec = with_titles(spec, column.card(), &listed);
        if !spec.titles.is_empty() {
            label.target = Target::Titled(spec);
        }
    }
    Ok(label)
}

fn derive_several(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
    ask: Ask<'_>,
) -> Result<Label, String> {
    check_classification(options, "several targets or a list of codes")?;
    let (mut specs, mut warnings) = (Vec::new(), Vec::new());
    for name in options.targets() {
        let column = find(columns, name)?;
        let (spec, decisions) = derive_one(&column.where_present(), options, hints, ask)?;
        specs.push(spec);
        // The summary replaces the notes, but a doubtful choice keeps its warning and its option.
        let doubts = decisions.iter().filter(|decision| decision.warning);
        let option = decisions.iter().find(|each| each.topic == Topic::Positive);
        let option = option.and_then(|decision| decision.option.clone());
        warnings.extend(doubts.map(|doubt| Decision { option: option.clone(), ..doubt.clone() }));
    }
    if let Some(positive) = &options.positive
        && !specs.iter().flat_map(|spec| &spec.positive).any(|own| is_same_value(own, positive))
    {
        return Err(format!(
            "no yes-or-no target has the value {positive:?}, which --positive names: remove that option"
        ));
    }
    let mut decisions = describe_targets(&specs);
    specs.extend(options.unoffered.iter().map(|name| derive_unoffered(name, options)));
    let unoffered = describe_unoffered(&options.unoffered);
    decisions
        .extend(unoffered.map(|text| Decision::about_job(Topic::Suppliers, &text).warn_if(true)));
    decisions.extend(warnings);
    decisions.extend(describe_suppliers(options.targets(), columns));
    Ok(Label { target: Target::Several(specs), decisions })
}

/// Says which agencies' cards offer each target. A local table has one card for all agencies, and its hints say who has labels.
pub(super) fn describe_suppliers<'a>(
    targets: impl Iterator<Item = &'a String>,
    columns: &Columns,
) -> Vec<Decision> {
    let all = columns.iter().map(|column| column.describing_agencies().count()).max();
    let Some(all) = all.filter(|all| *all > 1) else { return Vec::new() };
    let suppliers = targets.map(|name| {
        let agencies = columns.find(name).into_iter().flat_map(MergedColumn::describing_agencies);
        (name.as_str(), agencies.collect())
    });
    Decision::about_suppliers(suppliers, all)
}

/// Derives a target that no card describes. Only a public list can give its values.
fn derive_unoffered(name: &str, options: &JobOptions) -> TargetSpec {
    let listed = options.codes.of_target(name);
    let values: Vec<String> = listed.iter().map(|code| code.code.clone()).collect();
    let named = TargetSpec { column: name.to_owned(), ..TargetSpec::default() };
    let spec = match &values[..] {
        [] => return TargetSpec::of_unknown_kind(name),
        _ if options.is_multilabel(name) => TargetSpec { codes: values, ..named },
        [positive] => TargetSpec { positive: Some(positive.clone()), ..named },
        _ => TargetSpec { classes: values, ..named },
    };
    with_titles(spec, &ColumnCard::default(), &listed)
}

/// Derives one of several targets.
fn derive_one(
    column: &MergedColumn,
    options: &JobOptions,
    hints: &TableHints,
    ask: Ask<'_>,
) -> Result<(TargetSpec, Vec<Decision>), String> {
    let (name, listed) = (column.name(), options.codes.of_target(column.name()));
    if let Some(why) = column.unavailability() {
        return Err(format!(
            "the target {name:?} is {why}: remove it from --target, or leave that agency out"
        ));
    }
    let card = if listed.is_empty() {
        let problem = |why| format!("the target {name:?}: {why}. List its values with --codes");
        shared_card(column, hints).map_err(problem)?.clone()
    } else {
        card_from_list(column, &listed)?
    };
    if options.is_multilabel(name) {
        let valid = card
            .codes
            .as_ref()
            .map(|codes| codes.values.clone())
            .filter(|values| !values.is_empty());
        let codes = valid.or_else(|| card.levels()).ok_or_else(|| {
            format!("the cards list no values for the target {name:?}: list its codes with --codes")
        })?;
        let spec = TargetSpec { column: name.to_owned(), codes, ..TargetSpec::default() };
        let spec = match options.lists.format(name) {
            Some(ListFormat::Flags) => TargetSpec { flags: true, ..spec },
            Some(ListFormat::Separator(separator)) => {
                TargetSpec { separator: Some(separator.into()), ..spec }
            }
            Some(ListFormat::Codes) | None => spec,
        };
        return Ok((with_titles(spec, column.card(), &listed), Vec::new()));
    }
    // `--positive` concerns the targets with two values that have this one.
    let has_value = |value: &&String| {
        Pair::from_card(name, &card)
            .is_some_and(|pair| pair.values().iter().any(|own| is_same_value(own, value)))
    };
    let positive = options.positive.as_ref().filter(has_value).cloned();
    let options = JobOptions { positive, ..options.for_target(name) };
    let is_number = options.named_kind() != Some(Kind::Classes)
        && label::default_kind(name, &card) != Kind::Classes;
    if is_number || card.is_wide() || card.messages || card.date.is_some() {
        return Err(format!(
            "the target {name:?} holds {}, but each of several targets holds classes, yes or no, or lists of codes. Predict \
             it in a job of its own, or read its values as classes with --category {name:?}",
            card.describe_range()
        ));
    }
    let Label { target, decisions } = if listed.is_empty() {
        label::derive_classes(name, &card, &options, hints.is_proposed(name), ask)?
    } else {
        derive_listed(column, &listed, &options, ask)?
    };
    let spec = target.to_spec(name).ok_or_else(|| format!("the target {name:?} has no classes"))?;
    Ok((with_titles(spec, column.card(), &listed), decisions))
}

/// Derives a target whose values a public list gives. A list of one code describes a yes-or-no target.
fn derive_listed(
    column: &MergedColumn,
    listed: &[&Code],
    options: &JobOptions,
    ask: Ask<'_>,
) -> Result<Label, String> {
    let (name, card) = (column.name(), card_from_list(column, listed)?);
    let Some([positive]) = card.levels().and_then(|levels| <[String; 1]>::try_from(levels).ok())
    else {
        return label::derive_classes(name, &card, options, false, ask);
    };
    if let Some(requested) = options.positive_value() {
        find_value(name, &[positive.as_str()], (options.positive_flag(), requested))?;
    }
    let target = Target::OneAgainstRest { positive };
    let mut decisions = target.decisions(name, None);
    decisions.iter_mut().for_each(|decision| decision.option = None);
    Ok(Label { target, decisions })
}

/// Describes a target by its public list. A code for which the cards have a value is named by it, because nodes read it so.
fn card_from_list(column: &MergedColumn, listed: &[&Code]) -> Result<ColumnCard, String> {
    if listed.len() > MAX_CODES {
        return Err(format!(
            "the list of --codes has {} codes for {:?}, but a target may have {MAX_CODES}: use a coarser level of the codes",
            listed.len(),
            column.name()
        ));
    }
    let own = column.card().category.clone().unwrap_or_default();
    let codes = index(own.codes.iter());
    let value = |code: &&Code| {
        let known = codes.find(code.code.as_bytes()).and_then(|at| own.values.get(at as usize));
        known.unwrap_or(&code.code).clone()
    };
    let values = listed.iter().map(value).collect();
    let codes = listed.iter().map(|code| code.code.clone()).collect();
    let event = column.card().event.clone().filter(|_| listed.len() == 2);
    Ok(ColumnCard {
        category: Some(CategoryCard { values, codes }),
        event,
        ..ColumnCard::default()
    })
}

/// Adds the titles. A value for which the card has a code becomes the title of that code, and nodes accept either.
fn with_titles(mut spec: TargetSpec, card: &ColumnCard, listed: &[&Code]) -> TargetSpec {
    let own = card.category.clone().unwrap_or_default();
    let (values, codes) = (index(own.values.iter()), index(listed.iter().map(|code| &code.code)));
    let code_on_card = |value: &str| own.codes.get(values.find(value.as_bytes())? as usize);
    let title_in_list =
        |code: &str| Some(&listed.get(codes.find(code.as_bytes())? as usize)?.title);
    if let Some(positive) = &spec.positive {
        let code = code_on_card(positive).unwrap_or(positive);
        spec.titles.extend(title_in_list(code).cloned());
    }
    for name in spec.classes.iter_mut().chain(&mut spec.codes) {
        spec.titles.push(match code_on_card(name) {
            Some(code) => std::mem::replace(name, code.trim().to_owned()),
            None => title_in_list(name).cloned().unwrap_or_default(),
        });
    }
    if spec.titles.iter().all(String::is_empty) {
        spec.titles.clear();
    }
    spec
}

/// Reports the kind of each target. Yes-or-no targets with the same positive value share a note.
fn describe_targets(specs: &[TargetSpec]) -> Vec<Decision> {
    let (mut decisions, mut answers) = (Vec::new(), BTreeMap::<&str, Vec<&str>>::new());
    for TargetSpec { column, positive, classes, codes, .. } in specs {
        let kind = match positive {
            Some(positive) => {
                answers.entry(positive).or_default().push(column);
                continue;
            }
            None if codes.is_empty() => format!("{} classes", classes.len()),
            None => {
                let first = codes.get(..MAX_NAMED_CODES).unwrap_or(codes);
                let (count, list) =
                    (codes.len(), if first.len() < codes.len() { ", such as" } else { ":" });
                format!("a list with any of {count} codes, each a yes-or-no task{list} {first:?}")
            }
        };
        let text = format!("The target {column:?} is learned as {kind}.");
        decisions.push(Decision::new(Topic::Kind, column, text));
    }
    for (positive, columns) in answers {
        let shown = columns.get(..MAX_LISTED_COLUMNS).unwrap_or(&columns);
        let more = match columns.len() - shown.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let text =
            format!("The yes-or-no targets {shown:?}{more} have the positive class {positive:?}.");
        decisions.push(Decision::about_job(Topic::Positive, &text));
    }
    decisions
}

/// Refuses the options of targets that are no classes. `subject` is what they cannot be combined with.
fn check_classification(options: &JobOptions, subject: &str) -> Result<(), String> {
    let conflicts = [
        ("--duration", options.duration.is_some()),
        ("--exposure", options.exposure.is_some()),
        ("--kind", options.kind.is_some_and(|kind| kind != Kind::Classes)),
        ("--number", options.targets().any(|name| options.number.contains(name))),
    ];
    conflicts.into_iter().find(|(_, applies)| *applies).map_or(Ok(()), |(option, _)| {
        Err(format!(
            "a job with {subject} learns classes, yes or no, and codes: remove {option}. A number, a count or a time to \
             an event needs a job of its own"
        ))
    })
}

fn find<'a>(columns: &'a Columns, name: &str) -> Result<&'a MergedColumn, String> {
    columns.find(name).ok_or_else(|| format!("no dataset card describes {name:?}"))
}

fn index<'a>(values: impl Iterator<Item = &'a String>) -> ValueIndex {
    ValueIndex::new((0..).zip(values.map(String::as_str)))
}

fn is_same_value(listed: &str, text: &str) -> bool {
    ValueIndex::new([(0, listed)]).find(text.trim().as_bytes()).is_some()
}
