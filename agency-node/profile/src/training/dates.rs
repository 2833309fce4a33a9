//! Proposes a column of dates as the source of features.

use tributary_decisions::{Decision, Topic};
use tributary_job::catalogue::ColumnCard;

use super::cleaning::Cleaning;
use super::plan::Plan;
use crate::Purpose;
use crate::counts::Column;
use crate::wording::quote_texts;

/// Returns the description of a column if it holds dates.
pub(super) fn propose(column: &Column) -> Option<ColumnCard> {
    let card = column.profile.propose(&column.name, Purpose::Card).card;
    card.date.is_some().then_some(card)
}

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
