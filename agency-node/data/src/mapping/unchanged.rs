//! Identifies the columns that a mapping leaves unchanged. Query pushdown needs this, because the database processes
//! cells before the mapping is applied.

use tributary_value::matching::fold;

use super::expression::Expression;
use super::{Mapping, Unmapped};

impl Mapping {
    /// Returns a column's missing-value codes if the mapping and the card do nothing to the column except rename it
    /// and apply those codes.
    pub(crate) fn codes_if_unchanged(&self, column: &str) -> Option<Vec<String>> {
        let rule = self.rule(column).map(|(_, rule)| rule);
        let inputs: Vec<String> = self.inputs(column).iter().map(|input| fold(input)).collect();
        let has_declared_format =
            self.column_formats.keys().any(|name| inputs.contains(&fold(name)));
        let has_own_codes = inputs.iter().any(|name| !self.missing.of_column(name, &[]).is_empty());
        if has_declared_format || has_own_codes || rule.is_some_and(|rule| !rule.only_renames()) {
            return None;
        }
        let rule_codes = rule.into_iter().flat_map(|rule| rule.missing());
        let card_rule = self.card_rules.rule(column);
        let markers = card_rule.map_or(Some(Vec::new()), |(_, rule)| rule.plain_markers())?;
        Some(self.missing.texts().iter().chain(rule_codes).cloned().chain(markers).collect())
    }

    /// Returns whether the mapping or the card changes a cell, hides a column or filters rows.
    pub fn has_rules(&self) -> bool {
        !self.column_formats.is_empty()
            || !self.columns.is_empty()
            || self.unmapped == Unmapped::Hide
            || self.has_row_filter()
            || self.has_time_zone()
            || !self.card_rules.is_empty()
            || !self.missing().is_empty()
    }

    /// Returns a copy of the mapping whose row filter accepts every row.
    pub(crate) fn unfiltered(&self) -> Self {
        Self { row_filter: self.row_filter.as_ref().map(Expression::always_true), ..self.clone() }
    }

    /// Returns the source columns that the row filter reads.
    pub fn filter_columns(&self) -> &[String] {
        self.row_filter.as_ref().map_or(&[], |rows| rows.columns())
    }
}
