//! Finds the quantiles that their histogram's bins cannot resolve, and says how to get narrower bins.
//!
//! Wide bounds put most values of a skewed column into the first bin. A quantile in that bin is only an interpolation,
//! which can be many times the true value.

use super::{AnswerRows, Group};
use crate::formula::QuantileBin;
use crate::{Formula, Having};

/// A quantile is unresolved if it is within this many bins of 0, so that it may be wrong by a factor of 2 or more, and
/// its bin holds more than `MAX_SHARE` of the values. The second condition exempts a column that is spread around 0.
const MIN_BINS_FROM_ZERO: i64 = 2;
const MAX_SHARE: f64 = 0.1;

/// A bin with most of the values is wider than their spread, so it must be this many bins from 0, where its width is
/// only a few per cent of the quantile.
const MIN_CROWDED_BINS_FROM_ZERO: i64 = 16;

/// With more bins than this below 0, a cap above 0 hardly narrows the bins.
const MAX_NEGATIVE_BINS: i64 = 32;

impl AnswerRows<'_> {
    /// Returns the bin of a quantile in `formula` that is unresolved in `group`, unless the group has too few rows for
    /// a value in any case.
    pub(super) fn unresolved_bin(
        &self,
        formula: &Formula,
        group: &Group,
    ) -> Option<QuantileBin<'_>> {
        let bins = self.compile(formula).ok()?.quantile_bins(&group.sums);
        let is_unresolved = |bin: &QuantileBin<'_>| {
            let limit =
                if bin.share > 0.5 { MIN_CROWDED_BINS_FROM_ZERO } else { MIN_BINS_FROM_ZERO };
            (-limit..limit).contains(&bin.index) && bin.share > MAX_SHARE
        };
        bins.into_iter().find(is_unresolved).filter(|_| self.value(formula, group).is_some())
    }

    /// Whether unresolved quantiles are withheld. In an answer of an earlier version, or without noise, they keep
    /// their values, and the whole answer is withheld instead.
    pub(super) fn withholds_unresolved(&self) -> bool {
        self.spec.methods.withholds_unresolved() && self.accuracy.deviation > 0.0
    }

    /// Returns a warning for each column that depends on an unresolved quantile in one of the `groups`.
    pub(super) fn warn_about_columns(&self, groups: &[Group]) -> Vec<String> {
        let verdict = if self.withholds_unresolved() { "withheld" } else { "unreliable" };
        let columns = self.spec.answer.columns.iter();
        let warnings = columns.filter_map(|output| {
            self.warn(&format!("{} is {verdict}", output.name), &output.formula, groups)
        });
        warnings.collect()
    }

    /// Returns a warning if an unresolved quantile selects or sorts the `groups`.
    pub(super) fn warn_about_selection(&self, groups: &[Group]) -> Option<String> {
        let selection = &self.spec.answer;
        let conditions = selection.having.iter().flat_map(Having::formulas);
        let mut formulas = conditions.chain(selection.order.iter().map(|order| &order.formula));
        formulas.find_map(|formula| self.warn("HAVING or ORDER BY is unreliable", formula, groups))
    }

    fn warn(&self, statement: &str, formula: &Formula, groups: &[Group]) -> Option<String> {
        let bins: Vec<QuantileBin<'_>> =
            groups.iter().filter_map(|group| self.unresolved_bin(formula, group)).collect();
        let QuantileBin { column, width, first_index, .. } = *bins.first()?;
        let indices = || bins.iter().filter(|bin| bin.column == column).map(|bin| bin.index);
        let [low, high] =
            [indices().min()?, indices().max()? + 1].map(|index| round(index as f64 * width, 3));
        let remedy = if first_index >= -MAX_NEGATIVE_BINS {
            let cap = round(2.0 * high.max(MIN_BINS_FROM_ZERO as f64 * width), 1);
            format!(
                "write LEAST({column}, {cap}) in place of {column}, which changes no quantile below {cap}"
            )
        } else if self.spec.is_derived(column) {
            format!(
                "use --derive 'NAME = clamp({column}, LOW, HIGH)' with limits around that range, and write NAME in \
                 place of {column}"
            )
        } else {
            format!("ask the agencies for closer bounds of {column} on their cards")
        };
        let scope = if groups.len() > 1 {
            format!(" for {} of {} groups", bins.len(), groups.len())
        } else {
            String::new()
        };
        // No bin is narrow enough for a quantile that is exactly 0.
        let zeros = if bins.iter().any(|bin| bin.column == column && bin.index == 0) {
            format!(
                ". If many values are exactly 0, the quantile may be 0: count them with COUNT(*) FILTER (WHERE {column} = 0)"
            )
        } else {
            String::new()
        };
        Some(format!(
            "{statement}{scope}: the quantile of {column} lies between {low} and {high}, where the histogram's bins are \
             too wide to locate it. For narrower bins, {remedy}{zeros}"
        ))
    }
}

/// Rounds to a number of significant digits.
fn round(value: f64, digits: usize) -> f64 {
    format!("{value:.*e}", digits - 1).parse().unwrap_or(value)
}
