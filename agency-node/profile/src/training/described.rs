//! Examines the columns that a card describes. The card decides how they are read, so this module only warns about
//! cells that contradict it.

use tributary_catalogue::ColumnCard;
use tributary_decisions::{Decision, JobOptions, Kind, Reading, Topic};

use super::categories;
use super::cleaning::Cleaning;
use super::leaks::Outcomes;
use super::plan::Plan;
use crate::counts::{Column, Value, quote_values};
use crate::wording::count_of_rows;

/// Whether a card gives a column a type that suits the reading that the user wants.
pub(super) fn is_described(card: &ColumnCard, reading: Reading) -> bool {
    match reading {
        _ if card.hidden || card.messages || card.is_wide() => true,
        Reading::Category => card.levels().is_some(),
        Reading::Number => card.number.is_some(),
        Reading::Automatic | Reading::Keep => card.has_type(),
    }
}

/// Returns the target values of the sampled rows.
pub(super) fn outcomes(column: &Column, card: &ColumnCard, options: &JobOptions) -> Outcomes {
    let positive = options.positive_value().or(card.event.as_deref());
    let is_numeric = match options.target_kind() {
        Ok(Some(kind)) => kind != Kind::Classes,
        _ => card.number.is_some() && positive.is_none() && column.values().count() > 2,
    };
    let positive = positive.map(|value| categories::index(&[value.to_owned()]));
    let class = |value: &Value| match &positive {
        Some(index) => f64::from(u8::from(index.find(value.text.as_bytes()).is_some())),
        None => f64::from(value.code),
    };
    let values = column.sample.iter().map(|cell| {
        if is_numeric { cell.number } else { column.value_of(*cell).map_or(f64::NAN, class) }
    });
    Outcomes { values: values.collect(), is_numeric }
}

/// Removes the levels that no row of the target holds, such as a survey's unused "Refused", if at least two remain.
pub(super) fn drop_absent_levels(column: &Column, card: &mut ColumnCard) -> Option<Decision> {
    let category = card.category.as_mut()?;
    let index = categories::index(&category.values);
    let held = column.values().map(|value| &value.text).chain(&card.event);
    let held: Vec<u32> = held.filter_map(|text| index.find(text.as_bytes())).collect();
    let select = |list: &[String], is_held: bool| -> Vec<String> {
        let selected = (0..).zip(list).filter(|(at, _)| held.contains(at) == is_held);
        selected.map(|(_, text)| text.clone()).collect()
    };
    let absent = select(&category.values, false);
    if absent.is_empty() || category.values.len() < absent.len() + 2 {
        return None;
    }
    (category.values, category.codes) =
        (select(&category.values, true), select(&category.codes, true));
    let text = format!(
        "No row of column {:?} has {absent:?}, which its card lists, so the model has no such class.",
        column.name
    );
    Some(Decision::new(Topic::Classes, &column.name, text))
}

/// Warns about the cells of a feature that its card does not allow.
pub(super) fn check_cells(column: &mut Column, card: &ColumnCard, plan: &mut Plan<'_>) {
    let name = column.name.clone();
    let mut warn = |topic, text: String| {
        plan.decisions.push(Decision::new(topic, &name, text).warn_if(true));
    };
    if let Some(category) = &card.category {
        let index = categories::index(&category.values);
        let is_unlisted = |value: &&Value| index.find(value.text.as_bytes()).is_none();
        let unlisted: Vec<&Value> = column.by_frequency().into_iter().filter(is_unlisted).collect();
        if !unlisted.is_empty() {
            let rows = count_of_rows(unlisted.iter().map(|value| value.rows).sum());
            let text = format!(
                "Column {name:?} has {} in {rows}, which its card does not list; such a cell is read like an empty one.",
                quote_values(unlisted)
            );
            warn(Topic::Category, text);
        }
    }
    if let Some(decision) = check_bounds(column, card) {
        plan.decisions.push(decision);
    }
    if card.number.is_some() && column.texts > 0 {
        let cleaning = Cleaning::apply(column, ("--category", &name), &mut plan.decisions);
        plan.clean(&name, &cleaning);
    }
}

/// Returns a note if a column has numbers outside the bounds of its card. It is a warning if more than 1 % of the
/// numbers are.
pub(super) fn check_bounds(column: &Column, card: &ColumnCard) -> Option<Decision> {
    let (bounds, numbers) = (card.number.as_ref()?, &column.numbers);
    if numbers.min() >= bounds.min && numbers.max() <= bounds.max {
        return None;
    }
    let sampled = column.sample.iter().map(|cell| cell.number).filter(|number| !number.is_nan());
    let outside = sampled.clone().filter(|number| !bounds.contains(*number)).count();
    let text = format!(
        "Column {:?} has numbers from {} to {}. Those outside the bounds of its card, {} to {}, are clamped.",
        column.name,
        numbers.min(),
        numbers.max(),
        bounds.min,
        bounds.max
    );
    Some(Decision::new(Topic::Bounds, &column.name, text).warn_if(100 * outside > sampled.count()))
}
