//! Decides whether the target holds classes, numbers or counts, and chooses the bounds of a numeric target.
//!
//! A *word* is a non-numeric cell, a *limit* is a censored value such as `<6`, and a *sentinel* is a placeholder number
//! such as -999.

use tributary_catalogue::{ColumnCard, NumberCard};
use tributary_data::mapping::MissingOption;
use tributary_decisions::{Ask, Decision, JobOptions, Kind, Question, Topic};
use tributary_job::spec::DEFAULT_SEPARATORS;

use super::bounds::rounded_outwards;
use super::categories::Threshold;
use super::classes::{self, MAX_AUTOMATIC_CLASSES};
use super::cleaning::Cleaning;
use super::leaks::Outcomes;
use super::plan::{Plan, is_one_of, reference};
use super::target_bounds;
use crate::counts::{Column, Measurements, quote_values};
use crate::rules::sentinels::TARGET_STRICTNESS;
use crate::rules::words::{self, FEW_NUMBERS};
use crate::wording::count_of_rows;

/// Non-negative integers are inferred to be counts only if the largest is at least this many times the mean. Grades and
/// categorical codes have no such tail.
const COUNT_TAIL: f64 = 3.0;

/// A target is inferred to be counts only if its maximum is at least this.
const MIN_LARGEST_COUNT: f64 = 6.0;

/// A target is inferred to be counts only if its mean is below this. Larger integers could equally be amounts of money.
const MAX_MEAN_COUNT: f64 = 100.0;

/// A note to the user lists the target's classes only if there are at most this many.
const MAX_NAMED_CLASSES: usize = 8;

/// The inputs of the proposal, apart from the column.
#[derive(Debug, Clone, Copy)]
pub(super) struct Request<'a> {
    pub options: &'a JobOptions,
    /// The kind that the options or the card demand.
    pub kind: Option<Kind>,
    pub epsilon: Option<f64>,
    /// Whether the job reads texts or has several targets, so that a target may well have hundreds of classes.
    pub expects_codes: bool,
    /// Whether the job has other targets.
    pub is_one_of_several: bool,
    /// How many persons must share a class before the job lists it.
    pub threshold: Threshold,
}

/// The proposal for a target.
#[derive(Debug)]
pub(super) struct Proposed {
    pub card: ColumnCard,
    pub kind: Kind,
    /// The target values of the sampled rows.
    pub outcomes: Outcomes,
}

impl Request<'_> {
    /// Whether rare classes are kept.
    pub fn keeps_classes(&self, column: &Column) -> bool {
        self.options.keep_all || self.options.keeps(&column.name)
    }
}

/// Proposes the description of the target `column`.
///
/// # Errors
/// If the column cannot be a target, or the user does not answer a prompt.
pub(super) fn propose(
    column: &mut Column,
    request: Request<'_>,
    plan: &mut Plan<'_>,
    ask: Ask<'_>,
) -> Result<Proposed, String> {
    if column.present() == 0 {
        return Err(format!(
            "column {:?} is empty. If it holds lists of codes, name it with --multilabel; for lists of messages, name a \
             language model with --base",
            column.name
        ));
    }
    let kind = match request.kind {
        Some(kind) => kind,
        None => guess_kind(column, request, ask)?,
    };
    let (card, outcomes) = match kind {
        Kind::Classes => classes::propose(column, request, plan, ask)?,
        Kind::Number | Kind::Count => numeric_target(column, kind, request, plan)?,
    };
    let classes = card.category.as_ref().map(|category| &category.values);
    if let Some(classes) = classes.filter(|all| (3..=MAX_NAMED_CLASSES).contains(&all.len())) {
        let text = format!(
            "The target's classes are {classes:?}. A class that means \"unknown\" can be declared missing."
        );
        let option = MissingOption::for_column(&column.name, ["VALUE"]);
        let note = Decision::new(Topic::Kind, &column.name, text).with_option("--missing", &option);
        plan.decisions.insert(0, note);
    }
    Ok(Proposed { card, kind, outcomes })
}

/// Returns the kind to suggest in case the proposed one is not what the user wants.
pub(super) fn other_kind(column: &Column, proposed: &Proposed) -> Option<Kind> {
    let has_few_values = column.has_all_values && column.values().count() <= MAX_AUTOMATIC_CLASSES;
    let is_non_negative = proposed.card.number.as_ref().is_some_and(|number| number.min >= 0.0);
    match proposed.kind {
        Kind::Classes => (column.numbers.count > 0).then_some(Kind::Number),
        Kind::Count => Some(Kind::Number),
        Kind::Number if has_few_values => Some(Kind::Classes),
        Kind::Number => (column.numbers.all_integers && is_non_negative).then_some(Kind::Count),
    }
}

/// Returns a description that has only bounds.
pub(super) fn number_card(min: f64, max: f64) -> ColumnCard {
    ColumnCard { number: Some(NumberCard::from_bounds(min, max)), ..ColumnCard::default() }
}

/// Infers the kind of target from its values, and prompts the user if they are ambiguous.
pub(super) fn guess_kind(
    column: &Column,
    request: Request<'_>,
    ask: Ask<'_>,
) -> Result<Kind, String> {
    let threshold = request.threshold;
    let (name, distinct_number_count) = (&column.name, column.distinct_numbers());
    let value_count = column.values().count();
    if value_count <= 2
        || 2 * distinct_number_count < value_count
        || ((column.profile.has_numeric_codes || column.profile.has_section_numbers())
            && (value_count <= MAX_AUTOMATIC_CLASSES || request.expects_codes))
    {
        return Ok(Kind::Classes);
    }
    let numbers = Measurements::new(column, Some(TARGET_STRICTNESS));
    let numeric_kind = if are_counts(column, &numbers) { Kind::Count } else { Kind::Number };
    let is_quantity = numeric_kind == Kind::Count
        || !column.numbers.all_integers
        || distinct_number_count > FEW_NUMBERS;
    let has_limit = column.words().any(|word| words::parse_limit(&word.text).is_some());
    // A stray word, such as a row of units or a spreadsheet error, is no evidence for the kind of target.
    let has_words = has_limit || column.words().any(|word| threshold.admits(word));
    let ambiguity =
        if has_words && (is_quantity || (has_limit && distinct_number_count > FEW_NUMBERS / 2)) {
            format!("Column {name:?} has {} among its numbers.", quote_values(column.words()))
        } else if !is_quantity {
            return Ok(Kind::Classes);
        } else if value_count <= MAX_AUTOMATIC_CLASSES && column.profile.has_irregular_numbers() {
            let examples = quote_values(column.by_frequency());
            format!("Column {name:?} has irregularly spaced numbers that may be codes: {examples}.")
        } else {
            return Ok(numeric_kind);
        };
    let has_lists = column.words().any(|word| word.text.contains(DEFAULT_SEPARATORS));
    let advice =
        if has_lists { " If its cells list several codes, name it with --multilabel." } else { "" };
    let text = format!(
        "{ambiguity}{advice} Is it a continuous target, or are its {value_count} values classes?"
    );
    let choices = ["number", "classes"].map(str::to_owned).to_vec();
    let answer = Question { text, flag: "--kind", choices }.answer(ask)?;
    Ok(if answer == 0 { Kind::Number } else { Kind::Classes })
}

/// Returns whether the numbers look like counts: small integers that start at 0 and have a long right tail.
fn are_counts(column: &Column, numbers: &Measurements) -> bool {
    let mean = numbers.mean();
    let contains_number = |number: f64| column.values().any(|value| value.number() == Some(number));
    column.numbers.all_integers
        && numbers.min == 0.0
        && numbers.max >= (COUNT_TAIL * mean).max(MIN_LARGEST_COUNT)
        && mean < MAX_MEAN_COUNT
        // A column of counts contains each of 1, 2 and 3, whereas categorical codes often have gaps.
        && [1.0, 2.0, 3.0].into_iter().all(contains_number)
}

fn numeric_target(
    column: &mut Column,
    kind: Kind,
    request: Request<'_>,
    plan: &mut Plan<'_>,
) -> Result<(ColumnCard, Outcomes), String> {
    let name = column.name.clone();
    let keeps_extremes = request.options.keeps(&name);
    if column.numbers.count == 0 {
        let words = quote_values(column.words().take(1));
        return Err(format!(
            "column {name:?} contains no numbers: it has {words}, which is not a number"
        ));
    }
    if column.texts == 0 && column.values().count() == 1 && !request.keeps_classes(column) {
        let only = quote_values(column.values());
        return Err(format!(
            "column {name:?} is {only} in every row: a target needs at least two values"
        ));
    }
    let numbers = usable_numbers(column, keeps_extremes, ("--kind", "classes"), plan);
    let (min, max) = rounded_outwards(numbers.min, numbers.max);
    let card = match kind {
        Kind::Count if !column.numbers.all_integers || numbers.min < 0.0 => {
            return Err(format!(
                "column {name:?} has numbers that are not counts: counts are non-negative integers"
            ));
        }
        Kind::Count => number_card(0.0, max.max(1.0)),
        _ => {
            let epsilon = request.epsilon.filter(|_| !keeps_extremes);
            let narrowed = epsilon.and_then(|epsilon| {
                target_bounds::narrow_bounds(&numbers, column.numbers.count, epsilon)
            });
            let (min, max) =
                narrowed.map_or((min, max), |(low, high, _)| rounded_outwards(low, high));
            if let Some((.., share)) = narrowed {
                let text = format!(
                    "The target {name:?} has a heavy tail, and at this epsilon the noise for its full range would \
                     swamp the signal. About {} are clamped to the range {min} to {max}, which shifts the average \
                     prediction slightly: by at most a tenth of a value's average distance from the median.",
                    count_of_rows((share * column.numbers.count as f64).ceil().max(1.0) as u64)
                );
                plan.decisions
                    .push(Decision::new(Topic::Bounds, &name, text).with_option("--keep", &name));
            }
            number_card(min, max)
        }
    };
    let usable =
        |number: f64| if (numbers.min..=numbers.max).contains(&number) { number } else { f64::NAN };
    let values = column.sample.iter().map(|cell| usable(cell.number)).collect();
    Ok((card, Outcomes { values, is_numeric: true }))
}

/// Prepares a numeric part of the label (target, duration or exposure): rows with a missing value, a word or a sentinel
/// are left out, because clamping them to a bound would still give a wrong label. `option` is the flag and value that
/// the warning about words suggests to a user who wants to keep the rows with words.
pub(super) fn usable_numbers(
    column: &mut Column,
    keeps_sentinels: bool,
    option: (&str, &str),
    plan: &mut Plan<'_>,
) -> Measurements {
    let name = column.name.clone();
    let cleaning = Cleaning::apply(column, option, &mut plan.decisions);
    plan.clean(&name, &cleaning);
    let has_words = !cleaning.missing.is_empty();
    if has_words {
        // The condition `x * 0 == 0` holds only for numbers, so the words need not be listed. Limits such as "<6" are
        // not numbers in the file and must be admitted explicitly.
        let limits: Vec<_> =
            column.values().filter(|value| words::parse_limit(&value.text).is_some()).collect();
        let is_number = format!("{} * 0 == 0", reference(&name));
        plan.conditions.push(if limits.is_empty() {
            is_number
        } else {
            format!("({is_number} or {})", is_one_of(&name, limits))
        });
        plan.report_missing(column);
    } else {
        plan.require_value(column);
    }
    let numbers = Measurements::new(column, (!keeps_sentinels).then_some(TARGET_STRICTNESS));
    if !numbers.sentinels.is_empty() {
        let sentinels: Vec<String> =
            numbers.sentinels.iter().map(|(number, _)| number.to_string()).collect();
        plan.conditions.push(format!("not in({}, {})", reference(&name), sentinels.join(", ")));
        let text = format!("{}. Such rows are not used.", numbers.describe_sentinels(&name));
        plan.decisions.push(
            Decision::new(Topic::Bounds, &name, text).with_option("--keep", &name).warn_if(true),
        );
    }
    numbers
}
