//! The card of a synthetic table, with which local commands read its columns as they would at the real agencies.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{CategoryCard, Codebook, ColumnCard, MAX_VALUES, NumberCard};
use tributary_value::spreadsheet::{escape_formula, is_formula};

use super::measurement::{MAX_LOCAL_LIST, Measurement};
use crate::{ColumnInfo, ColumnKind};

/// The first lines of the card file.
const HEADING: &str =
    "# Written by `tributary synthesize`: the description of the real table's columns.\n";

/// The key that marks a card whose bounds and values are not public.
const FROM_RECORDS: &str = "from_records = true\n";

/// Returns the description of a column for the card, or `None` if a card cannot hold it.
pub(super) fn describe_column(column: &ColumnInfo) -> Option<ColumnCard> {
    let mut card = column.card.clone();
    if column.is_proposed {
        // These are stray texts from the records, which no synthetic row has.
        card.missing.clear();
        card.number.iter_mut().for_each(|number| number.coded.clear());
    }
    // A proposal can have several types and very long lists. The card gets the type that was synthesised.
    match &column.kind {
        ColumnKind::Number { min, max, is_whole, .. } if card.number.is_some() => {
            let number = card.number.take().unwrap_or_default();
            // The rows keep to a proposed list only if its numbers were counted individually.
            let max_listed = if column.is_proposed { MAX_LOCAL_LIST } else { MAX_VALUES };
            let values = if number.values.len() <= max_listed { number.values } else { Vec::new() };
            let whole = number.whole || (values.is_empty() && *is_whole == Some(true));
            card.number = Some(NumberCard { min: *min, max: *max, whole, values, ..number });
            card.category = None;
        }
        ColumnKind::Date { .. } if card.date.is_some() => card.category = None,
        ColumnKind::Category { .. } => (card.number, card.date) = (None, None),
        ColumnKind::Number { .. } | ColumnKind::Date { .. } => {}
    }
    is_valid(&column.name, &card).then_some(card)
}

/// The card of a synthetic table, and the text with which its file has to spell each category.
pub(super) struct SyntheticCard {
    codebook: Codebook,
    is_from_records: bool,
    /// For each column of the measurement, the cell of each of its categories.
    pub(super) cells: Vec<Vec<String>>,
}

impl SyntheticCard {
    /// Builds the card. A category that a spreadsheet would run as a formula is written as a code, which the card
    /// translates back.
    pub(super) fn new(measurement: &Measurement) -> Self {
        let (mut columns, mut cells) = (BTreeMap::new(), Vec::new());
        for column in &measurement.columns {
            let mut card = column.card.clone().unwrap_or_default();
            let levels = &column.categories;
            let listed = card.category.iter().flat_map(|category| &category.values);
            let listed: BTreeSet<&str> = listed.map(|value| value.trim()).collect();
            // A measurement of format 1 has no cards, but its categories are in the cards' order.
            if levels.iter().any(|level| !listed.contains(level.as_str())) {
                card = ColumnCard {
                    category: Some(CategoryCard::from_values(levels.clone())),
                    ..ColumnCard::default()
                };
            }
            cells.push(match &mut card.category {
                Some(category) if levels.iter().any(|level| is_formula(level)) => {
                    encode_formulas(category, levels)
                }
                _ => levels.clone(),
            });
            if card != ColumnCard::default() && is_valid(&column.name, &card) {
                columns.insert(column.name.clone(), card);
            }
        }
        let person = measurement.person_column.clone();
        let codebook = Codebook { person, columns, ..Codebook::default() };
        Self { codebook, is_from_records: measurement.is_local, cells }
    }

    pub(super) fn to_toml(&self) -> anyhow::Result<String> {
        let marker = if self.is_from_records { FROM_RECORDS } else { "" };
        Ok(format!("{HEADING}{marker}{}", self.codebook.to_toml()?))
    }
}

/// Gives a category codes that are no formulas, and returns the cell of each level. Existing codes are kept if they are
/// safe, because the codes 0 and 1 say which value is the event.
fn encode_formulas(category: &mut CategoryCard, levels: &[String]) -> Vec<String> {
    if category.codes.len() != category.values.len()
        || category.codes.iter().any(|code| is_formula(code.trim()))
    {
        let escape = |value: &String| {
            let mut code = escape_formula(value.trim());
            while code != value.trim() && levels.contains(&code) {
                code.insert(0, '\'');
            }
            code
        };
        category.codes = category.values.iter().map(escape).collect();
    }
    let cell = |level: &String| {
        let mut pairs = category.values.iter().zip(&category.codes);
        let code = pairs.find(|(value, _)| is_formula(level) && value.trim() == level);
        code.map_or(level.as_str(), |(_, code)| code.trim()).to_owned()
    };
    levels.iter().map(cell).collect()
}

fn is_valid(name: &str, card: &ColumnCard) -> bool {
    Codebook { columns: BTreeMap::from([(name.to_owned(), card.clone())]), ..Codebook::default() }
        .check()
        .is_ok()
}
