//! Describes the converted columns in a codebook, from the file's metadata: variable labels, value labels in the order
//! of their codes, and the codes that are declared missing.
//!
//! Bounds, and all else that only the records show, are left to `tributary-profile`. This module does no IO.

use std::collections::HashSet;

use tributary_catalogue::{CategoryCard, Codebook, ColumnCard, MAX_COLUMNS, MAX_VALUES};
use tributary_value::matching::{exact_number, is_numeric_code};
use tributary_value::terminal::printable;

use crate::column::Column;
use crate::labels::{Label, ValueLabels, join_first};

/// The maximum length of a column's description in a card, in characters.
const MAX_ABOUT_CHARS: usize = 500;

/// A file's codebook, with a warning for each part of the metadata that a card cannot hold.
#[derive(Debug, Default)]
pub(crate) struct Declared {
    pub(crate) codebook: Codebook,
    pub(crate) warnings: Vec<String>,
}

/// Describes each column about which the file declares something.
pub(crate) fn describe(columns: &[Column]) -> Declared {
    let (mut described, mut warnings) = (Vec::new(), Vec::new());
    for column in columns {
        let mut card = column_card(column);
        if !is_valid(&column.name, &card)
            && let Some(category) = &mut card.category
        {
            // The cells hold the labels, so they are read correctly without the codes. A card refuses codes that are
            // also labels, as in 1 = "2" and 2 = "3 or more".
            category.codes.clear();
        }
        if !is_valid(&column.name, &card) {
            warnings.push(format!(
                "column {:?} has more or longer value labels than a card can list, so the card omits their order",
                column.name
            ));
            card = ColumnCard { about: card.about, ..ColumnCard::default() };
        }
        if card != ColumnCard::default() && is_valid(&column.name, &card) {
            described.push((column.name.clone(), card));
        }
    }
    // Levels affect results and descriptions do not, so columns with levels come first if not all fit.
    described.sort_by_key(|(_, card)| card.category.is_none());
    let omitted = described.split_off(described.len().min(MAX_COLUMNS));
    let omitted: Vec<_> = omitted.iter().filter(|(_, card)| card.category.is_some()).collect();
    if !omitted.is_empty() {
        warnings.push(format!(
            "a card describes at most {MAX_COLUMNS} columns, so it omits the order of the value labels of {}. To \
             keep it, export fewer variables",
            join_first(omitted.iter().map(|(name, _)| format!("{name:?}")))
        ));
    }
    let codebook = Codebook { columns: described.into_iter().collect(), ..Codebook::default() };
    Declared { codebook, warnings }
}

fn column_card(column: &Column) -> ColumnCard {
    let labels = column.labels();
    let mut about = column.about.trim().to_owned();
    if !column.writes_labels() && !labels.is_empty() {
        let pair = |Label { code, text }: &Label| format!("{code} = {}", text.trim());
        let pairs = labels.as_slice().iter().map(pair).collect::<Vec<_>>().join(", ");
        about = if about.is_empty() { pairs } else { format!("{about} ({pairs})") };
    }
    let mut missing = column.missing_codes();
    missing.retain(|code| !labels.has_text(code));
    missing.truncate(MAX_VALUES);
    ColumnCard {
        about: printable(&about).chars().take(MAX_ABOUT_CHARS).collect(),
        category: column.writes_labels().then(|| category(labels)).flatten(),
        missing,
        ..ColumnCard::default()
    }
}

/// Lists the labels as levels. Labels that are all numbers, such as years, are not listed, because the converted
/// column can be used as a number.
fn category(labels: &ValueLabels) -> Option<CategoryCard> {
    let mut category = CategoryCard::default();
    let mut seen = HashSet::new();
    for Label { code, text } in labels.as_slice() {
        let value = printable(text).trim().to_owned();
        if seen.insert(value.clone()) {
            category.values.push(value);
            category.codes.push(code.clone());
        }
    }
    // A level has one code, so a card cannot state that several codes share a label.
    if category.values.len() < labels.as_slice().len() {
        category.codes.clear();
    }
    let is_number = |value: &String| exact_number(value).is_some() && !is_numeric_code(value);
    (!category.values.iter().all(is_number)).then_some(category)
}

fn is_valid(name: &str, card: &ColumnCard) -> bool {
    let columns = [(name.to_owned(), card.clone())].into();
    Codebook { columns, ..Codebook::default() }.check().is_ok()
}
