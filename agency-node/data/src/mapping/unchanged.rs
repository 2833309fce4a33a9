//! What a mapping leaves as it is, for a database that works on cells before the mapping sees them.

use tributary_value::matching::fold;

use super::Mapping;
use super::expression::Expression;

impl Mapping {
    /// The texts that mean missing in a column of a job, if it is a column of the table and nothing else is done to it.
    pub(crate) fn codes_if_unchanged(&self, column: &str) -> Option<Vec<String>> {
        let rule = self.rule(column).map(|(_, rule)| rule);
        let inputs: Vec<String> = self.inputs(column).iter().map(|input| fold(input)).collect();
        let is_written = self.written.keys().any(|name| inputs.contains(&fold(name)));
        if is_written || rule.is_some_and(|rule| !rule.only_renames()) {
            return None;
        }
        let of_rule = rule.into_iter().flat_map(|rule| rule.missing());
        Some(self.missing.texts().iter().chain(of_rule).cloned().collect())
    }

    /// The same for every cell, and no row is dropped.
    pub(crate) fn unfiltered(&self) -> Self {
        Self { rows: self.rows.as_ref().map(Expression::always), ..self.clone() }
    }

    /// Columns of the table that say whether a row counts.
    pub(crate) fn filtered_by(&self) -> &[String] {
        self.rows.as_ref().map_or(&[], |rows| rows.columns())
    }
}
