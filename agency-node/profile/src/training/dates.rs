//! Proposes a column of dates as the source of features.

use tributary_catalogue::{ColumnCard, DateCard};
use tributary_data::mapping::MissingOption;
use tributary_decisions::{Decision, Topic};
use tributary_value::calendar::Moment;

use super::cleaning::Cleaning;
use super::plan::Plan;
use crate::counts::Column;
use crate::rules::sentinels::find_placeholder_dates;
use crate::wording::quote_texts;

/// Maximum number of spellings of placeholders that a remedy declares missing.
const MAX_SUGGESTED_SPELLINGS: usize = 5;

/// Adds the mapping rule that reads the words among a column's dates as missing, and warns about them. `card` is the
/// column's proposal.
pub(super) fn clean(column: &Column, card: &ColumnCard, plan: &mut Plan<'_>) {
    if card.missing.is_empty() {
        return;
    }
    let (name, words) = (&column.name, quote_texts(card.missing.iter().map(String::as_str)));
    let text =
        format!("Column {name:?} has {words} among its dates; such a cell is read as missing.");
    plan.decisions.push(Decision::new(Topic::Words, name, text).warn_if(true));
    let mut cleaning = Cleaning::default();
    cleaning.missing.clone_from(&card.missing);
    plan.clean(name, &cleaning);
}

/// Narrows `bounds` so that they exclude placeholders such as 1900-01-01, and warns about those.
pub(super) fn trim_placeholders(column: &Column, bounds: &mut DateCard, plan: &mut Plan<'_>) {
    let Some(range) = bounds.days() else { return };
    let day_of = |text: &str| Moment::parse(text).map(|moment| Moment { seconds: None, ..moment });
    let mut days: Vec<Moment> = column.words().filter_map(|word| day_of(&word.text)).collect();
    days.extend([range.0, range.1]);
    days.sort_unstable();
    days.dedup();
    let placeholders = find_placeholder_dates(range, Some(&days));
    days.retain(|day| !placeholders.contains(day));
    let (false, Some(first), Some(last)) = (placeholders.is_empty(), days.first(), days.last())
    else {
        return;
    };
    (bounds.min, bounds.max) = (first.to_string(), last.to_string());
    let (name, texts) = (&column.name, Vec::from_iter(placeholders.iter().map(Moment::to_string)));
    let text = format!(
        "Column {name:?} has {}, probably a code for \"unknown\". Such a cell is used as a date, and its time is clamped \
         to the bounds, {first} to {last}.",
        texts.join(" and ")
    );
    let is_placeholder = |text: &&str| day_of(text).is_some_and(|day| placeholders.contains(&day));
    let spellings = column.words().flat_map(|word| word.all_spellings()).filter(is_placeholder);
    let spellings = Vec::from_iter(spellings.take(MAX_SUGGESTED_SPELLINGS).map(str::to_owned));
    let option =
        MissingOption::for_column(name, if spellings.is_empty() { texts } else { spellings });
    let decision = Decision::new(Topic::Bounds, name, text).with_option("--missing", &option);
    plan.decisions.push(decision.warn_if(true));
}
