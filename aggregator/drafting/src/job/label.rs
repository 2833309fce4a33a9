//! Derives the target of a job from the cards' description of its column and from the options.

use tributary_catalogue::{ColumnCard, NumberCard};
use tributary_decisions::{Ask, Decision, JobOptions, Kind, TableHints, Topic};
use tributary_value::matching::ValueIndex;

use super::intervals::{intervals_from_events, intervals_up_to};
use super::shared_card;
use super::target::Target;
use crate::columns::Columns;
use crate::event::{Choice, Chosen, Pair, Purpose, find_value};

/// Maximum number of a column's values that an error quotes.
const MAX_QUOTED_VALUES: usize = 5;

/// A target with the decisions that report it.
pub(super) struct Label {
    pub target: Target,
    pub decisions: Vec<Decision>,
}

/// Derives the target in `column`. The options must be resolved.
///
/// # Errors
/// If the column cannot be the requested kind of target, or the user does not answer a prompt.
pub(super) fn derive(
    column: &str,
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
    ask: Ask<'_>,
) -> Result<Label, String> {
    let card = described(columns, column, hints)?;
    let kind = options.target_kind()?.or(hints.kind).unwrap_or_else(|| default_kind(column, card));
    let refuse = |why: &str| Err(format!("the target {column:?} {why}"));
    let mut warning = None;
    let mut target = match (kind, &card.number) {
        (Kind::Classes, _) => classes(column, card, options, ask, &mut warning)?,
        (_, None) => {
            return refuse("has a list of values on its cards, but regression needs bounds");
        }
        (Kind::Number, Some(NumberCard { min, max, .. })) => {
            Target::Number { min: *min, max: *max }
        }
        (Kind::Count, Some(number)) if number.min < 0.0 => {
            return refuse("can be negative, so it cannot be a count");
        }
        (Kind::Count, Some(number)) => {
            if let Some(exposure) = &options.exposure {
                positive_maximum(columns, exposure, "--exposure", hints)?;
            }
            Target::Count { max: number.max.ceil().max(1.0), exposure: options.exposure.clone() }
        }
    };
    if let Some(duration) = &options.duration {
        let max = positive_maximum(columns, duration, "--duration", hints)?;
        let intervals = if hints.is_proposed(duration) {
            observed_intervals(column, duration, &target, hints)?
        } else {
            intervals_up_to(max)
        };
        target =
            target.with_duration(duration, intervals).map_err(|why| format!("{column:?} {why}"))?;
    }
    let is_proposed = hints.is_proposed(column);
    let other_kind = if is_proposed { hints.other_kind } else { other_kind(card, &target) };
    let other_kind = other_kind.filter(|_| options.duration.is_none());
    let mut decisions = target.decisions(column, other_kind);
    decisions.extend(report_assumption(column, card, options, is_proposed, warning));
    Ok(Label { target, decisions })
}

/// Derives a target of classes, or of yes or no, that `card` describes.
///
/// # Errors
/// If the card lists no values, or the user does not answer a prompt.
pub(super) fn derive_classes(
    column: &str,
    card: &ColumnCard,
    options: &JobOptions,
    is_proposed: bool,
    ask: Ask<'_>,
) -> Result<Label, String> {
    let mut warning = None;
    let target = classes(column, card, options, ask, &mut warning)?;
    let mut decisions = target.decisions(column, None);
    decisions.extend(report_assumption(column, card, options, is_proposed, warning));
    Ok(Label { target, decisions })
}

/// Returns the warning that the positive class is only assumed, unless the table gives a reason for it.
fn report_assumption(
    column: &str,
    card: &ColumnCard,
    options: &JobOptions,
    is_proposed: bool,
    warning: Option<String>,
) -> Option<Decision> {
    // The order of a card's values is no evidence for the positive class. A proposal lists the rarer value second,
    // which is a reason unless the wording suggests the other value.
    let has_wording = Pair::from_card(column, card)
        .is_some_and(|pair| pair.choose(Purpose::Probability, None) != Choice::Unknown);
    let text = warning.filter(|_| !is_proposed || has_wording)?;
    let topic = if options.duration.is_some() { Topic::Event } else { Topic::Positive };
    Some(Decision::new(topic, column, text).warn_if(true))
}

/// Returns the cards' common description of a column of numbers or categories.
fn described<'a>(
    columns: &'a Columns,
    column: &str,
    hints: &TableHints,
) -> Result<&'a ColumnCard, String> {
    let merged =
        columns.find(column).ok_or_else(|| format!("no dataset card describes {column:?}"))?;
    if merged.card().messages {
        return Err(format!(
            "column {column:?} holds lists of messages: name a language model with --base"
        ));
    }
    if merged.card().is_wide() {
        return Err(format!(
            "column {column:?} holds {}, which only features may",
            merged.card().describe_range()
        ));
    }
    let card = shared_card(merged, hints).map_err(|why| format!("column {column:?}: {why}"))?;
    if card.date.is_some() {
        Err(format!("column {column:?} holds dates, which only features may"))
    } else {
        Ok(card)
    }
}

/// Returns the upper bound of the column that `flag` names.
fn positive_maximum(
    columns: &Columns,
    column: &str,
    flag: &str,
    hints: &TableHints,
) -> Result<f64, String> {
    let is_number = columns.find(column).is_some_and(|merged| merged.card().number.is_some());
    let number = if is_number { described(columns, column, hints)?.number.as_ref() } else { None };
    number.map(|number| number.max).filter(|max| *max > 0.0).ok_or_else(|| {
        format!("column {column:?} is not numeric or has no numbers above 0, which {flag} needs")
    })
}

/// The kind of target when nothing but the card decides.
pub(super) fn default_kind(column: &str, card: &ColumnCard) -> Kind {
    let Some(number) = card.number.as_ref().filter(|_| card.event.is_none()) else {
        return Kind::Classes;
    };
    // Binary labels are often described only by the bounds 0 and 1.
    let is_binary = (number.min, number.max) == (0.0, 1.0) || card.levels().is_some();
    if is_binary && Pair::from_card(column, card).is_some() { Kind::Classes } else { Kind::Number }
}

/// Returns another kind of target that the card allows, if there is one.
fn other_kind(card: &ColumnCard, target: &Target) -> Option<Kind> {
    let number = card.number.as_ref()?;
    match target {
        Target::Number { .. } if !number.values.is_empty() => Some(Kind::Classes),
        Target::Number { .. } => (number.min >= 0.0).then_some(Kind::Count),
        _ => Some(Kind::Number),
    }
}

/// Derives a target of classes. `warning` is set if nothing states which of two classes is the positive one.
fn classes(
    column: &str,
    card: &ColumnCard,
    options: &JobOptions,
    ask: Ask<'_>,
    warning: &mut Option<String>,
) -> Result<Target, String> {
    let (requested, is_survival) = (options.positive_value(), options.duration.is_some());
    if let Some(pair) = Pair::from_card(column, card) {
        let chosen = if is_survival {
            pair.event(requested, ask)?
        } else {
            pair.positive_class(requested, 1, ask)?
        };
        let Chosen { event, other, .. } = chosen;
        *warning = chosen.warning;
        return Ok(Target::Pair { positive: event, negative: other });
    }
    let wants_all_classes = options.named_kind() == Some(Kind::Classes) && !is_survival;
    let stated = card.event.as_deref().filter(|_| !wants_all_classes);
    let refuse = |why: &str| Err(format!("the target {column:?} {why}"));
    let Some(levels) = card.levels() else {
        return match stated.filter(|_| requested.is_none()) {
            Some(event) => Ok(Target::OneAgainstRest { positive: event.to_owned() }),
            None if is_survival => refuse(
                "has only bounds on its cards, but with --duration the target must have two values",
            ),
            None => refuse("has bounds on its cards, but classification needs a list of values"),
        };
    };
    let values: Vec<&str> = levels.iter().map(String::as_str).collect();
    match (values.as_slice(), requested.or(stated)) {
        ([only], _) => {
            refuse(&format!("has only one value, {only:?}: classification needs at least two"))
        }
        (_, Some(positive)) => {
            let index = find_value(column, &values, (options.positive_flag(), positive))?;
            Ok(Target::OneAgainstRest { positive: values[index].to_owned() })
        }
        _ if is_survival => refuse(&format!(
            "has {} values, such as {:?}, but with --duration the target must have two values. Specify the event \
             value with --event; all other values are treated as censored",
            values.len(),
            values.get(..MAX_QUOTED_VALUES).unwrap_or(&values)
        )),
        _ => Ok(Target::Classes(levels)),
    }
}

/// Returns interval ends at quantiles of the local table's event times.
fn observed_intervals(
    column: &str,
    duration: &str,
    target: &Target,
    hints: &TableHints,
) -> Result<Vec<f64>, String> {
    let (positive, negative) = match target {
        Target::Pair { positive, negative } => (positive, Some(negative.as_str())),
        Target::OneAgainstRest { positive } => (positive, None),
        _ => return Ok(Vec::new()),
    };
    // Compare values as a job does: 1 equals 1.0, and Yes equals yes.
    let index = ValueIndex::new((0..).zip([positive.as_str()].into_iter().chain(negative)));
    let events = hints.durations.iter().filter(|(text, _)| index.find(text.as_bytes()) == Some(0));
    let intervals = intervals_from_events(events.flat_map(|(_, times)| times).copied().collect());
    if intervals.is_empty() {
        return Err(format!(
            "column {duration:?} has no number above 0 in any row where {column:?} is {positive:?}: {duration:?} must \
             hold the time until the event"
        ));
    }
    Ok(intervals)
}
