//! Proposes the targets whose rows no filter removes: those of a job with several tasks, where a record may lack any label,
//! and those whose codes a public list gives.

use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::mapping::Mapping;
use tributary_data::missing_markers::is_doubtful_as_missing;
use tributary_decisions::{Ask, Decision, JobOptions, Kind, Topic};
use tributary_value::matching::ValueIndex;

use super::categories::Threshold;
use super::leaks::Outcomes;
use super::plan::Plan;
use super::{categories, label};
use crate::counts::{Column, Value, quote_values};
use crate::wording::count_of_rows;

/// Returns the texts that stand for a target's classes or codes according to its public list, or else its card.
#[must_use]
pub fn listed_values(column: &str, card: &Codebook, options: &JobOptions) -> Vec<String> {
    let card = card.columns.get(column).cloned().unwrap_or_default();
    let (own, listed) = (card.category.unwrap_or_default(), options.codes.of_target(column));
    if listed.is_empty() {
        return [own.values, own.codes, card.codes.unwrap_or_default().values].concat();
    }
    let mut texts: Vec<String> = listed.iter().map(|code| code.code.clone()).collect();
    // A cell that holds one of the card's codes is read as that code's value.
    let codes = categories::index(&texts);
    let is_listed = |(_, code): &(String, String)| codes.find(code.as_bytes()).is_some();
    texts.extend(own.values.into_iter().zip(own.codes).filter(is_listed).map(|(value, _)| value));
    texts
}

/// Returns a warning about the cells of one of several targets that hold none of its listed classes.
pub(super) fn report_unlisted(column: &Column, listed: &ValueIndex) -> Option<Decision> {
    let is_unlisted = |value: &&Value| listed.find(value.text.as_bytes()).is_none();
    let unlisted: Vec<&Value> = column.by_frequency().into_iter().filter(is_unlisted).collect();
    let text = format!(
        "Column {:?} has the unlisted values {} in {}, which train only the other targets.",
        column.name,
        quote_values(unlisted.iter().copied()),
        count_of_rows(unlisted.iter().map(|value| value.rows).sum())
    );
    (!unlisted.is_empty()).then(|| Decision::new(Topic::Classes, &column.name, text).warn_if(true))
}

/// Returns a warning about the cells of one of several targets that are read as missing labels, although a word such as `None`
/// may be a class. In a list of codes, `None` means that no code applies, although Python writes it for a missing value.
pub(super) fn report_markers(column: &Column, is_list: bool) -> Option<Decision> {
    let is_doubtful = |value: &&Value| {
        if is_list {
            return value.text == "None";
        }
        let words = column.words().map(|word| word.text.as_str());
        is_doubtful_as_missing(&value.text, words, false)
    };
    let listed = column.words().filter(|_| is_list);
    let markers: Vec<&Value> = column.missing_markers().chain(listed).filter(is_doubtful).collect();
    let reading = if is_list {
        "which means that no code applies. If the label is unknown there, leave the cell empty"
    } else {
        "which is read as a missing label. If it is a class, list it under category.values on a card beside the table"
    };
    let text = format!(
        "The target {:?} has {} in {}, {reading}.",
        column.name,
        quote_values(markers.iter().copied()),
        count_of_rows(markers.iter().map(|value| value.rows).sum())
    );
    (!markers.is_empty()).then(|| Decision::new(Topic::Classes, &column.name, text).warn_if(true))
}

/// Returns the classes of a further target that an agency learns by itself, and the warnings about them. They are those that a
/// draft proposes, with the rare ones too.
///
/// # Errors
/// As `propose_classes`. `is_category` says that the user has declared the values to be classes.
pub fn infer_classes(
    column: &mut Column,
    is_category: bool,
    ask: Ask<'_>,
) -> Result<(Vec<String>, Vec<Decision>), String> {
    let options = JobOptions { keep_all: true, ..JobOptions::default() }
        .with_targets(vec![column.name.clone()]);
    let request = label::Request {
        options: &options,
        kind: is_category.then_some(Kind::Classes),
        epsilon: None,
        expects_codes: true,
        is_one_of_several: true,
        threshold: Threshold { min_persons: 1, counts_persons: false },
    };
    let (card, _, mut decisions) =
        propose_classes(column, request, Plan::new(&Mapping::default()), ask)?;
    decisions.extend(report_markers(column, false));
    decisions.retain(|decision| decision.warning);
    Ok((card.category.unwrap_or_default().values, decisions))
}

/// Proposes the classes of one of several targets, and returns the decisions about them. `plan` must be empty.
///
/// # Errors
/// If the column has no labels or holds numbers, or the user does not answer a prompt.
pub(super) fn propose_classes(
    column: &mut Column,
    request: label::Request<'_>,
    mut plan: Plan<'_>,
    ask: Ask<'_>,
) -> Result<(ColumnCard, Outcomes, Vec<Decision>), String> {
    let name = column.name.clone();
    // An empty cell is a missing label here, so it cannot be the second class.
    match column.by_frequency()[..] {
        [] => return Err(format!("the target {name:?} is empty in every row: remove it")),
        [only] => {
            return Err(format!(
                "the target {name:?} has only the value {:?}, and its empty cells are missing labels: write a value for \
                 \"no\" where that is meant, or remove the target",
                only.text
            ));
        }
        _ => {}
    }
    // The question whether numbers are classes has no answer for a single target among several.
    let kind = request.kind.or_else(|| label::guess_kind(column, request, &mut |_| None).ok());
    if kind != Some(Kind::Classes) {
        return Err(format!(
            "the target {name:?} holds numbers, but each of several targets holds classes, yes or no, or lists of codes. \
             Predict it in a job of its own, or read its values as classes with --category {name:?}"
        ));
    }
    let proposed = label::propose(column, label::Request { kind, ..request }, &mut plan, ask)?;
    plan.decisions.retain(|decision| decision.topic != Topic::Rows);
    Ok((proposed.card, proposed.outcomes, plan.decisions))
}
