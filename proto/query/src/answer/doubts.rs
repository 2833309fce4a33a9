//! Finds the reasons for which the answer to an SQL query must be withheld.

use tributary_analysis_rounds::account::{Change, Entry, Fate, Omission, RowAccount, Uncertainty};

use super::{Answer, AnswerRows, Group, Having};
use crate::{Filter, Key, QuerySpec};

/// Up to this share, the values beyond a column's bounds are a tail, whose ranks are right. More suggest another unit or a code.
const MAX_TAIL_SHARE: f64 = 0.05;

impl Answer {
    /// Returns the reasons for which this answer to `query` may be wrong, each with its remedy. `rows_per_person` is the largest
    /// number of a person's rows according to the dataset cards.
    pub fn doubts(&self, query: &QuerySpec, rows_per_person: Option<u32>) -> Vec<String> {
        let uncertainty = if self.noise > 0.0 {
            Uncertainty::Noise(self.noise)
        } else {
            Uncertainty::SamplingAndNoise(0.0)
        };
        let is_group = |name: &str| {
            let mut lists = query.groups.iter().filter(|key| !matches!(key, Key::Bands { .. }));
            lists.any(|key| key.column() == name)
        };
        let of_rows = self.row_account.iter().flat_map(|account| {
            account.doubts(uncertainty, |fate, column| match (fate, column) {
                // The row `(other)` shows them.
                (Fate::Changed(Change::Unlisted), Some(name)) => is_group(name),
                (Fate::Changed(Change::Clamped), Some(name))
                    if self.only_ranked.iter().any(|one| one == name) =>
                {
                    let is_clamped = |entry: &&Entry<Change>| {
                        (entry.reason, entry.column.as_deref()) == (Change::Clamped, column)
                    };
                    let clamped = account.changed.iter().find(is_clamped);
                    clamped
                        .is_none_or(|entry| entry.rows.count < MAX_TAIL_SHARE * account.used.count)
                }
                _ => query.has_asked_for(account, (fate, column), rows_per_person),
            })
        });
        of_rows.chain(self.method_doubts.iter().cloned()).collect()
    }
}

impl QuerySpec {
    /// Whether an entry of the query's `account` comes from a limit that its author has stated. `rows_per_person` is as for
    /// [`Answer::doubts`].
    pub fn has_asked_for(
        &self,
        account: &RowAccount,
        (fate, column): (Fate, Option<&str>),
        rows_per_person: Option<u32>,
    ) -> bool {
        match (fate, column, &self.person) {
            // Rows beyond the cards' limit contradict the cards. Any other limit is the author's.
            (Fate::LeftOut(Omission::PersonLimit), _, Some(person)) => {
                !self.depends_on_row_limit()
                    || rows_per_person.is_none_or(|most| person.records < most)
            }
            (
                Fate::LeftOut(Omission::Invalid | Omission::FilterUnparsable)
                | Fate::Changed(Change::Undefined),
                Some(name),
                _,
            ) => {
                let source = self.columns.get(name).map(|column| column.source(name));
                let program = self.compile_derived().unwrap_or_default();
                source
                    .and_then(|name| program.output(name))
                    .is_some_and(|output| output.has_stated_limits)
            }
            (Fate::LeftOut(Omission::FilterOutOfBounds), Some(name), _) => {
                let bounds = self.columns.get(name).and_then(|column| column.bounds());
                bounds.is_some_and(|bounds| {
                    self.conditions().all(|condition| only_tests_bounds(condition, name, bounds))
                })
            }
            // A derived variable has bounds for all inputs within theirs. With such inputs, only `clamp` can have changed it.
            (Fate::Changed(Change::Clamped), Some(name), _) if self.is_derived(name) => {
                let inputs = self.find_ancestors([name].into_iter());
                !account.changed.iter().any(|entry| {
                    let input = entry.column.as_ref().filter(|column| !self.is_derived(column));
                    matches!(entry.reason, Change::Clamped | Change::OutOfBounds)
                        && input.is_some_and(|input| inputs.contains(&input.to_lowercase()))
                        && account.is_detected(entry.rows)
                })
            }
            _ => false,
        }
    }

    /// Whether a limit on the rows of a person can change the result. It cannot change one count of all persons.
    pub fn depends_on_row_limit(&self) -> bool {
        self.analysis.is_some()
            || !self.groups.is_empty()
            || self.tables.iter().any(|tally| !tally.persons)
    }
}

/// Whether a condition compares the column `name` with nothing between its bounds, as `age >= 0` does to exclude a code of -9.
fn only_tests_bounds(condition: &Filter, name: &str, (min, max): (f64, f64)) -> bool {
    match condition {
        Filter::Compare { column, to, .. } => column != name || *to <= min || *to >= max,
        _ => condition.parts().iter().all(|part| only_tests_bounds(part, name, (min, max))),
    }
}

impl AnswerRows<'_> {
    /// Returns the columns whose clamping changes no figure: they serve only for quantiles, and in none of the `groups` does a
    /// quantile reach the first or the last cell of its histogram, which hold the clamped values.
    pub(super) fn list_only_ranked(&self, groups: &[Group]) -> Vec<String> {
        let QuerySpec { answer, tables, groups: keys, .. } = self.spec;
        let columns = answer.columns.iter().map(|output| &output.formula);
        let order = answer.order.iter().map(|order| &order.formula);
        let formulas = columns.chain(order).chain(answer.having.iter().flat_map(Having::formulas));
        let mut at_edge = Vec::new();
        for formula in formulas {
            let Ok(compiled) = self.compile(formula) else { continue };
            for group in groups.iter().filter(|group| self.value(formula, group).is_some()) {
                let bins = compiled.quantile_bins(&group.sums);
                at_edge.extend(bins.iter().filter(|bin| bin.is_at_edge).map(|bin| bin.column));
            }
        }
        let is_only_ranked = |name: &&str| {
            let mut summed =
                tables.iter().flat_map(|tally| &tally.moments).flat_map(|moments| &moments.columns);
            !at_edge.contains(name)
                && !summed.any(|column| column == name)
                && keys.iter().all(|key| key.column() != *name)
        };
        let ranked = tables.iter().filter_map(|tally| tally.bands.as_ref()).map(Key::column);
        ranked.filter(is_only_ranked).map(str::to_owned).collect()
    }
}
