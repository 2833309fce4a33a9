//! Proposes the classes of a target. Two classes are listed with the commoner one first, because a draft takes the
//! second for the positive class if nothing else decides.

use std::collections::{HashMap, HashSet};

use tributary_catalogue::ColumnCard;
use tributary_decisions::{Ask, Decision, Question, Topic};
use tributary_job::spec::MAX_CLASSES;
use tributary_value::matching::parse_bool;

use super::categories;
use super::code_lists::looks_like_list;
use super::label::Request;
use super::leaks::Outcomes;
use super::plan::{Plan, has_value, is_one_of, literal, reference};
use crate::counts::{Column, Value, quote_values};
use crate::wording::count_of_rows;

/// Maximum number of classes unless the user passes `--kind classes`.
pub(super) const MAX_AUTOMATIC_CLASSES: usize = 100;

/// The values that make up one class. The text of the first value is the class's name.
type Class<'a> = Vec<&'a Value>;

/// The classes of `column`, and the class of each sampled row.
///
/// # Errors
/// If there are too few or too many classes, or the user does not answer a prompt.
pub(super) fn propose(
    column: &Column,
    request: Request<'_>,
    plan: &mut Plan<'_>,
    ask: Ask<'_>,
) -> Result<(ColumnCard, Outcomes), String> {
    let (name, values) = (&column.name, column.by_frequency());
    if let [only_value] = values.as_slice() {
        return marked_or_empty(column, only_value, request, plan, ask);
    }
    let has_named_kind = request.options.named_kind().is_some();
    let max =
        if has_named_kind || request.expects_codes { MAX_CLASSES } else { MAX_AUTOMATIC_CLASSES };
    let too_many = || {
        format!(
            "column {name:?} has more than {max} different values. A model learns up to {MAX_CLASSES} classes with --kind \
             classes, more with a public list (--codes), lists of codes with --multilabel, and numbers with --kind number. To \
             tune a language model on texts, name the model with --base"
        )
    };
    // A value is common if enough persons share it. A column with more than `max` distinct values passes this check if
    // at least half of them are common, because dropping the rare ones below may leave few enough classes.
    let common = values.iter().filter(|value| request.threshold.admits(value));
    if !column.has_all_values || (values.len() > max && common.count() * 2 < values.len()) {
        return Err(too_many());
    }
    plan.require_value(column);
    let texts: HashSet<&str> = values.iter().map(|value| value.text.as_str()).collect();
    let is_list = |value: &&Value| looks_like_list(&value.text, |part| texts.contains(part));
    let lists: Vec<&Value> = values.iter().copied().filter(is_list).collect();
    // `--category` already says that they are classes, and `--positive` that one of them matters.
    if !lists.is_empty()
        && !request.options.category.contains(name)
        && request.options.positive_value().is_none()
    {
        let text = format!(
            "Column {name:?} has {}, which may list several codes, but each is read as a class of its own.",
            quote_values(lists)
        );
        let decision = Decision::new(Topic::Classes, name, text);
        plan.decisions.push(decision.with_option("--multilabel", name).warn_if(true));
    }
    let merged = merge_boolean_spellings(
        name,
        &values,
        plan,
        !has_named_kind && !request.keeps_classes(column),
    );
    let classes = merged.unwrap_or_else(|| values.iter().map(|value| vec![*value]).collect());
    let rare_decision = plan.decisions.len();
    let classes = drop_rare_classes(column, classes, request, plan)?;
    let spelled: Vec<&Value> = column.values().filter(|value| value.is_known_by_spelling).collect();
    if !spelled.is_empty() {
        let text = format!(
            "Column {name:?} has the codes {}, some of which are equal as numbers. They are different classes; if that is \
             not meant, write them alike in the table.",
            quote_values(spelled)
        );
        plan.decisions.push(Decision::new(Topic::Classes, name, text).warn_if(true));
    }
    let mut names: Vec<String> = classes.iter().map(|class| class[0].text.clone()).collect();
    let requested = request.options.positive_value().filter(|_| names.len() > 2);
    // The draft refuses a requested value that is none of the classes.
    let find = |value: &str| categories::index(&names).find(value.trim().as_bytes());
    if let Some(positive) = requested.and_then(find).and_then(|at| classes.get(at as usize)) {
        // Rare classes are part of the rest, which names none of them.
        if plan.common_classes.take().is_some() {
            plan.decisions.remove(rare_decision);
        }
        return Ok(one_against_rest(column, positive, "other", plan));
    }
    if names.len() > max {
        return Err(too_many());
    }
    if names.len() > 2 {
        let number =
            |text: &str| text.parse().ok().filter(|n: &f64| n.is_finite()).unwrap_or(f64::INFINITY);
        let all_numbers = names.iter().all(|name| number(name).is_finite());
        names.sort_by(|a, b| if all_numbers { number(a).total_cmp(&number(b)) } else { a.cmp(b) });
    }
    let mut class_of_code = HashMap::new();
    for (index, class) in classes.iter().enumerate() {
        class_of_code.extend(class.iter().map(|value| (value.code, index as f64)));
    }
    let values =
        column.sample.iter().map(|cell| class_of_code.get(&cell.code).copied().unwrap_or(f64::NAN));
    Ok((categories::card(names), Outcomes { values: values.collect(), is_numeric: false }))
}

/// Merges several spellings of yes and no into two classes, because a job parses them as the same Boolean. Returns
/// `None` if there is nothing to merge.
fn merge_boolean_spellings<'a>(
    column: &str,
    values: &[&'a Value],
    plan: &mut Plan<'_>,
    may_merge: bool,
) -> Option<Vec<Class<'a>>> {
    let meaning = |value: &Value| parse_bool(value.text.as_bytes());
    if !may_merge || values.len() < 3 || !values.iter().all(|value| meaning(value).is_some()) {
        return None;
    }
    let (yes, no): (Class<'a>, Class<'a>) =
        values.iter().partition(|value| meaning(value) == Some(true));
    let (first_yes, first_no) = (yes.first()?, no.first()?);
    let text = format!(
        "In column {column:?}, the values {} are read as {:?}, and {} as {:?}.",
        quote_values(yes.iter().copied()),
        first_yes.text,
        quote_values(no.iter().copied()),
        first_no.text
    );
    plan.decisions
        .push(Decision::new(Topic::Classes, column, text).with_option("--kind", "classes"));
    // The last class becomes the positive class, so "yes" goes last for any mix of spellings.
    Some(vec![no, yes])
}

/// Leaves out the classes that too few persons have: the name of such a class in the model would expose those
/// persons.
fn drop_rare_classes<'a>(
    column: &Column,
    classes: Vec<Class<'a>>,
    request: Request<'_>,
    plan: &mut Plan<'_>,
) -> Result<Vec<Class<'a>>, String> {
    let (name, threshold) = (&column.name, request.threshold);
    let is_common = |class: &Class<'a>| class.iter().any(|value| threshold.admits(value));
    let (common, rare): (Vec<Class<'a>>, Vec<Class<'a>>) =
        classes.iter().cloned().partition(is_common);
    // Boolean class names (yes and no, or 0 and 1) reveal nothing about the table, even if one is rare.
    let is_boolean = |class: &Class<'a>| parse_bool(class[0].text.as_bytes()).is_some();
    if rare.is_empty() || (classes.len() == 2 && classes.iter().all(is_boolean)) {
        return Ok(classes);
    }
    let (common_values, rare) = (common.concat(), rare.concat());
    let rare_description = format!(
        "fewer than {threshold} have {} in column {name:?}",
        quote_values(rare.iter().copied())
    );
    if common.len() < 2 && !request.keeps_classes(column) && request.epsilon.is_some() {
        return Err(format!(
            "{rare_description}, and fewer than two other classes exist. The model would reveal these rare class \
             names, which differential privacy does not protect. Use --keep {name:?} to learn them anyway"
        ));
    }
    if common.len() < 2 || request.keeps_classes(column) {
        let text = format!("Although {rare_description}, the job and the model name every class.");
        plan.decisions
            .push(Decision::new(Topic::Classes, name, text).warn_if(request.epsilon.is_some()));
        return Ok(classes);
    }
    let fate = if request.is_one_of_several {
        "train only the other targets,"
    } else {
        "are not trained on"
    };
    let text = format!(
        "Because {rare_description}, such rows ({}) {fate} and the model never predicts these classes.",
        count_of_rows(rare.iter().map(|value| value.rows).sum())
    );
    plan.decisions
        .push(Decision::new(Topic::Classes, name, text).with_option("--keep", name).warn_if(true));
    // A job would read the rare code `1.10` as the class `1.1`, so such rows cannot be scored either.
    let listed =
        categories::index(&Vec::from_iter(common.iter().map(|class| class[0].text.clone())));
    let is_misread = |value: &&Value| listed.find(value.text.as_bytes()).is_some();
    let misread: Vec<&Value> = rare.iter().copied().filter(is_misread).collect();
    if !misread.is_empty() {
        plan.conditions.push(format!("not {}", is_one_of(name, misread)));
    }
    // Filter by the rare classes or by the common ones, whichever list is shorter, because the length of an expression
    // is limited.
    plan.common_classes = Some(if rare.len() < common_values.len() {
        format!("not {}", is_one_of(name, rare))
    } else {
        is_one_of(name, common_values)
    });
    Ok(common)
}

/// Handles a target with a single distinct value. If other cells are empty, the value (such as `X`) may mark the
/// positive class. Otherwise there is nothing to learn.
fn marked_or_empty(
    column: &Column,
    only_value: &Value,
    request: Request<'_>,
    plan: &mut Plan<'_>,
    ask: Ask<'_>,
) -> Result<(ColumnCard, Outcomes), String> {
    let (name, text, flag) = (&column.name, &only_value.text, request.options.positive_flag());
    if column.missing == 0 {
        return Err(format!(
            "column {name:?} is {text:?} in every row: a target needs at least two values"
        ));
    }
    if request.options.positive_value().is_none() {
        let text = format!(
            "Column {name:?} is {text:?} in {} and empty in {}. Does an empty cell mean \"no\", rather than \"unknown\"?",
            count_of_rows(only_value.rows),
            count_of_rows(column.missing)
        );
        Question { text, flag, choices: vec![only_value.text.clone()] }.answer(ask)?;
    }
    Ok(one_against_rest(column, &[only_value], "empty", plan))
}

/// Builds a one-vs-rest binary target: the `positive` values, and a class named `rest` for all other rows that pass the
/// row filter.
fn one_against_rest(
    column: &Column,
    positive: &[&Value],
    rest: &str,
    plan: &mut Plan<'_>,
) -> (ColumnCard, Outcomes) {
    let (name, text) = (&column.name, &positive[0].text);
    // If every non-empty value of the column belongs to the positive class, the rows with an empty cell form the other
    // class.
    let includes_empty = column.values().count() == positive.len();
    let rest =
        if text.eq_ignore_ascii_case(rest) { format!("not {rest}") } else { rest.to_owned() };
    let is_positive =
        if includes_empty { has_value(column) } else { is_one_of(name, positive.iter().copied()) };
    plan.compute(name, format!("if({is_positive}, {}, {})", reference(name), literal(&rest)));
    let report = format!(
        "The scenario reads every cell of column {name:?} other than {text:?} as {rest:?}. Real agencies need the same rule in \
         their mappings."
    );
    plan.decisions.push(Decision::new(Topic::Classes, name, report));
    let values = column.sample.iter().map(|cell| {
        if includes_empty || column.is_present(*cell) {
            f64::from(u8::from(positive.iter().any(|value| value.code == cell.code)))
        } else {
            f64::NAN
        }
    });
    let outcomes = Outcomes { values: values.collect(), is_numeric: false };
    let card = categories::card(vec![rest, text.clone()]);
    (ColumnCard { event: Some(text.clone()), ..card }, outcomes)
}
