//! Collects the notes for the user, and the row filters and mapping rules (per-column conversions) with which a table
//! fits its proposed card.

use toml::Table;
use tributary_data::mapping::Mapping;
use tributary_decisions::{Decision, Topic};

use super::cleaning::Cleaning;
use crate::counts::{Column, Value};
use crate::wording::count_of_rows;

/// The results so far that are not part of the proposed card.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub decisions: Vec<Decision>,
    /// Expressions that must all be true for a row to be used.
    pub conditions: Vec<String>,
    /// An expression that is false for the rows of the target's rare classes, if it has any.
    pub common_classes: Option<String>,
    /// Mapping rules by column.
    pub rules: Table,
    mapping: &'a Mapping,
}

impl<'a> Plan<'a> {
    /// `mapping` is the one with which the table was read.
    pub fn new(mapping: &'a Mapping) -> Self {
        Self {
            decisions: Vec::new(),
            conditions: Vec::new(),
            common_classes: None,
            rules: Table::new(),
            mapping,
        }
    }

    /// Adds the mapping rule that applies `cleaning` (the handling of non-numeric cells and placeholder numbers) to a
    /// column.
    pub fn clean(&mut self, column: &str, cleaning: &Cleaning) {
        let column_format = self.mapping.column_formats().get(column);
        if let Some(rule) = cleaning.rule(column_format.and_then(|format| format.decimal)) {
            self.rules.insert(column.to_owned(), rule.into());
        }
    }

    /// Adds the mapping rule that computes the values of `column` from `expression`.
    pub fn compute(&mut self, column: &str, expression: String) {
        let rule = Table::from_iter([("expr".to_owned(), expression.into())]);
        self.rules.insert(column.to_owned(), rule.into());
    }

    /// Leaves out the rows in which `column` has no value.
    pub fn require_value(&mut self, column: &Column) {
        if column.missing > 0 {
            self.conditions.push(has_value(column));
            self.report_missing(column);
        }
    }

    /// Reports that the rows in which `column` has no value are not used.
    pub fn report_missing(&mut self, column: &Column) {
        self.report_rows(&column.name, &format!("is missing in {}", count_of_rows(column.missing)));
    }

    /// Reports that rows are not used. `reason` continues the sentence "Column x ...".
    pub fn report_rows(&mut self, column: &str, reason: &str) {
        let text = format!("Column {column:?} {reason}; such rows are not used.");
        self.decisions.push(Decision::new(Topic::Rows, column, text));
    }
}

/// Quotes a column name for use in a filter or mapping expression.
#[must_use]
pub fn reference(column: &str) -> String {
    format!("`{}`", column.replace('`', "``"))
}

/// Quotes a string literal for use in a filter or mapping expression.
#[must_use]
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The expression that is true if a cell of `column` is one of `values`, in any of their spellings.
pub(super) fn is_one_of<'a>(column: &str, values: impl IntoIterator<Item = &'a Value>) -> String {
    let (spelled, others): (Vec<&Value>, Vec<&Value>) =
        values.into_iter().partition(|value| value.is_known_by_spelling);
    let is_in = |cell: String, prefix: &str, values: &[&Value]| {
        let spellings = values.iter().flat_map(|value| value.all_spellings());
        let literals: Vec<String> =
            spellings.map(|text| literal(&format!("{prefix}{text}"))).collect();
        format!("in({cell}, {})", literals.join(", "))
    };
    let by_value = || is_in(reference(column), "", &others);
    // `in` compares numbers by their value, and a prefix makes them texts.
    let by_spelling = || is_in(format!("concat('#', {})", reference(column)), "#", &spelled);
    match (spelled.is_empty(), others.is_empty()) {
        (true, _) => by_value(),
        (false, true) => by_spelling(),
        (false, false) => format!("({} or {})", by_value(), by_spelling()),
    }
}

/// The expression that is true if a cell of `column` has a value.
pub(super) fn has_value(column: &Column) -> String {
    let not_empty = format!("not missing({})", reference(&column.name));
    match column.missing_markers().next() {
        None => not_empty,
        Some(_) => {
            format!("{not_empty} and not {}", is_one_of(&column.name, column.missing_markers()))
        }
    }
}
