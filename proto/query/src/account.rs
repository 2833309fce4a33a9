//! The row account that follows the sums of a query or an analysis in its vector, from manifest version 14 on.
//!
//! A privacy unit adds at most [`QuerySpec::account_weight`] to the account's part of the vector in L2 norm. The two
//! parts have no coordinate in common, so their squared sensitivities add up, and the result gets at most
//! sqrt(1 + [`WEIGHT`]^2) times the noise that it would get alone.

use std::collections::BTreeSet;

use tributary_analysis_rounds::PublishedSum;
use tributary_analysis_rounds::account::{
    AccountLayout, Change, Counted, Fate, Item, Omission, RowAccount, WEIGHT, unchecked_sampling,
};

use super::{Column, Filter, Key, Moments, QuerySpec, Tally};
use crate::Rules;

/// Maximum number of an SQL query's checks, which are the bits of one word.
const MAX_CHECKS: usize = 64;

/// A way in which an SQL query, or an analysis' condition, may change or misread the cells of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnCheck {
    /// The column's index in [`QuerySpec::columns`].
    pub column: usize,
    /// The change.
    pub change: Change,
    /// The account's item for it.
    pub item: Item,
    /// For each table of sums, whether it makes the change.
    pub tables: Vec<bool>,
    /// The item for a row that meets no condition, if a condition tests such a cell.
    pub omission: Option<Item>,
}

impl QuerySpec {
    /// Returns the checks of an SQL query, or of an analysis' condition. A query over dozens of columns keeps the most
    /// important checks.
    pub fn column_checks(&self) -> Vec<ColumnCheck> {
        use Change::{Clamped, OutOfBounds, Skipped, Unlisted, Unparsable};
        let mut checks: Vec<ColumnCheck> = Vec::new();
        let inputs = self.find_ancestors(self.columns.keys().map(String::as_str));
        let tested_inputs = self.find_ancestors(self.conditions().flat_map(Filter::columns));
        let covariates =
            self.derived.overlap.as_ref().map(|overlap| overlap.columns()).unwrap_or_default();
        for change in [Clamped, Unlisted, Unparsable, OutOfBounds, Skipped] {
            for (column, (name, kind)) in self.columns.iter().enumerate() {
                let fault = if change == Clamped { OutOfBounds } else { change };
                // A derived variable uses a number outside the bounds as it is, and an unlisted value as "other".
                let is_among = |inputs: &BTreeSet<String>| {
                    fault == if kind.bounds().is_some() { OutOfBounds } else { Unlisted }
                        && inputs.contains(&name.to_lowercase())
                };
                let is_input = is_among(&inputs);
                let is_tested = is_among(&tested_inputs)
                    || self.conditions().any(|test| self.may_misread(test, name, fault));
                let tables = self.tables.iter().map(|tally| {
                    // A row that fails one aggregate's condition is still used if another aggregate has no condition.
                    self.may_change(tally, name, change)
                        || (is_tested && fault != OutOfBounds)
                        || (is_input && change != Clamped && !self.may_change(tally, name, Clamped))
                });
                let tables: Vec<bool> = tables.collect();
                let is_in_analysis = self.analysis.as_ref().is_some_and(|analysis| {
                    // An analysis clamps only its own columns.
                    let clamps =
                        analysis.method().columns().contains(name) || covariates.contains(name);
                    (is_tested || is_input)
                        && (fault != OutOfBounds || clamps == (change == Clamped))
                });
                let reported =
                    if change == Unparsable { self.change_of_invalid_cell(name) } else { change };
                let item = |name: &str| Item::new(Fate::Changed(reported), Some(name));
                // Two parts of one date are unparsable or missing together, but have their own bounds.
                let is_repeated = checks.iter().any(|check| check.item == item(kind.source(name)));
                let is_about_cell = matches!(change, Unparsable | Skipped);
                if (tables.contains(&true) || is_in_analysis) && !(is_repeated && is_about_cell) {
                    let name = if is_repeated { name.as_str() } else { kind.source(name) };
                    let omission = is_tested.then_some(match change {
                        Unlisted => Omission::FilterUnlisted,
                        Unparsable => Omission::FilterUnparsable,
                        _ => Omission::FilterOutOfBounds,
                    });
                    let omission = omission.map(|why| Item::new(Fate::LeftOut(why), Some(name)));
                    checks.push(ColumnCheck { column, change, item: item(name), tables, omission });
                }
            }
        }
        checks.truncate(MAX_CHECKS);
        checks
    }

    /// Returns the change under which a column's cell is counted if it is neither missing nor a value.
    pub fn change_of_invalid_cell(&self, name: &str) -> Change {
        if self.is_derived(name) { Change::Undefined } else { Change::Unparsable }
    }

    /// Returns the counts that follow the sums. There are none before version 14.
    pub fn account_layout(&self) -> AccountLayout {
        if !self.methods.has_row_account() {
            return AccountLayout::default();
        }
        let left_out = |reason, column| Item::new(Fate::LeftOut(reason), column);
        let mut items = vec![Item::new(Fate::Used, None), left_out(Omission::Filter, None)];
        let is_exact = self.is_exact_analysis();
        // A malformed row, or one without an identifier, may belong to any person. Noise could not hide a person in a
        // count of such rows.
        if is_exact || self.person.is_none() {
            items.push(left_out(Omission::Unreadable, None));
        }
        if let Some(person) = &self.person {
            items.push(left_out(Omission::PersonLimit, None));
            items.extend(is_exact.then(|| left_out(Omission::NoPerson, Some(&person.column))));
            let changed = |change| Item::new(Fate::Changed(change), Some(&person.column));
            items.extend(self.averages_persons().then(|| changed(Change::Averaged)));
            items.extend(is_exact.then(|| changed(Change::Placeholder)));
        }
        items.extend(is_exact.then(|| left_out(Omission::RowLimit, None)));
        for name in self.analysis.iter().flat_map(|analysis| analysis.method().columns()) {
            let mut fates = vec![
                Fate::LeftOut(Omission::Missing),
                Fate::LeftOut(Omission::Unlisted),
                Fate::LeftOut(Omission::Invalid),
                Fate::Changed(Change::Unlisted),
            ];
            if self.columns.get(&name).and_then(Column::bounds).is_some() {
                fates.extend(
                    [Change::Clamped, self.change_of_invalid_cell(&name)].map(Fate::Changed),
                );
            } else if self.is_derived(&name) {
                fates.extend([Change::Clamped, Change::Undefined].map(Fate::Changed));
            }
            items.extend(fates.into_iter().map(|fate| Item::new(fate, Some(&name))));
        }
        items.extend(self.analysis.as_ref().and_then(|analysis| analysis.follow_up_item()));
        for check in self.column_checks() {
            if self.analysis.is_none() || !items.contains(&check.item) {
                items.push(check.item);
            }
            items.extend(check.omission.filter(|omission| !items.contains(omission)));
        }
        // This item must be the last: see `capping.rs`.
        items
            .extend(self.reports_capping().then(|| Item::new(Fate::Changed(Change::Capped), None)));
        let unit =
            if self.person.is_some() && !is_exact { Counted::Persons } else { Counted::Rows };
        AccountLayout { unit, items }
    }

    /// Sets [`Self::complete_lists`], given all text columns whose lists are complete.
    #[must_use]
    pub fn with_complete_lists(mut self, columns: BTreeSet<String>) -> Self {
        self.complete_lists = columns;
        let is_tested = |name: &&String| {
            self.methods.has_row_account()
                && self.conditions().any(|test| self.may_misread(test, name, Change::Unlisted))
        };
        self.complete_lists = self.complete_lists.iter().filter(is_tested).cloned().collect();
        self
    }

    /// Returns the warning for an answer that has no account to say whether the sampling of persons' rows removed any.
    pub(crate) fn unchecked_sampling_warning(&self) -> Option<String> {
        unchecked_sampling(self.person.as_ref().filter(|_| self.depends_on_row_limit())?.records)
    }

    /// Whether this is an analysis that averages several rows of a person.
    pub fn averages_persons(&self) -> bool {
        self.person.as_ref().is_some_and(|person| person.records > 1)
            && self.analysis.as_ref().is_some_and(|analysis| analysis.method().averages_persons())
    }

    /// Returns what one privacy unit adds to the account, in the units of the other sums. In SQL it is at most 1, so
    /// that the account fits into the vector whenever a count of all rows does.
    pub fn account_weight(&self) -> f64 {
        match &self.analysis {
            _ if !self.methods.has_row_account() => 0.0,
            Some(_) if self.is_exact_analysis() => 1.0,
            Some(_) => WEIGHT,
            None => (WEIGHT * (self.norm_squared(Rules::FromVersion10) as f64).sqrt()).min(1.0),
        }
    }

    /// Returns [`Self::account_weight`] in whole steps of a grid on which 1 has `steps` steps, rounded down.
    pub fn account_steps(&self, steps: f64) -> i64 {
        (self.account_weight() * steps) as i64
    }

    /// Returns the number of sums in an SQL query's vector, or 0 if the query has no valid layout.
    pub fn vector_length(&self) -> usize {
        self.layout().map_or(0, |layout| layout.len() + self.account_layout().items.len())
    }

    /// Removes the account from the published sums of an analysis, which leaves what its method computed. Every round
    /// repeats the account, so the returned mean over the rounds has less noise than one of them.
    pub fn take_account(&self, sums: &mut [PublishedSum]) -> Option<RowAccount> {
        let layout = self.account_layout();
        let rounds = sums.len() as f64;
        let (mut totals, mut variance) = (vec![0.0; layout.items.len()], 0.0);
        for PublishedSum { values, noise } in sums {
            let account = values.split_off(values.len().saturating_sub(totals.len()));
            totals.iter_mut().zip(account).for_each(|(total, value)| *total += value);
            variance += *noise * *noise;
        }
        let scale = rounds * self.account_weight();
        totals.iter_mut().for_each(|total| *total /= scale);
        (scale > 0.0).then(|| self.decode_account(&totals, variance.sqrt() / scale))
    }

    /// Returns the account from its sums and their noise, both divided by [`Self::account_weight`].
    pub(crate) fn decode_account(&self, counts: &[f64], sd: f64) -> RowAccount {
        let mut account = self.account_layout().decode(counts, sd);
        // The amount that was capped has the weight of the result's sums.
        for entry in account.changed.iter_mut().filter(|entry| entry.reason == Change::Capped) {
            entry.rows.count *= self.account_weight();
            entry.rows.sd *= self.account_weight();
        }
        account
    }

    /// Whether a table of sums can change a column's cells in this way.
    fn may_change(&self, tally: &Tally, name: &str, change: Change) -> bool {
        let mut keys = self.groups.iter().chain(&tally.bands).filter(|key| key.column() == name);
        let is_summed = |Moments { columns, products }: &Moments| {
            let mut powers = products.iter().flat_map(|powers| columns.iter().zip(powers));
            powers.any(|(column, power)| column == name && *power > 0)
        };
        let is_summed = tally.moments.iter().any(is_summed);
        match change {
            Change::Clamped => is_summed || keys.any(|key| matches!(key, Key::Bands { .. })),
            Change::Unlisted => keys.any(|key| !matches!(key, Key::Bands { .. })),
            Change::Unparsable => {
                let mut counted = tally.moments.iter().flat_map(|moments| &moments.columns);
                (self.columns.get(name).and_then(Column::bounds).is_some() || self.is_derived(name))
                    && (keys.next().is_some() || counted.any(|column| column == name))
            }
            Change::Skipped => is_summed || tally.bands.iter().any(|key| key.column() == name),
            Change::OutOfBounds => {
                // A value that is reported as clamped needs no second entry.
                let mut covering =
                    self.tables.iter().filter(|other| other.filter.is_none()).chain([tally]);
                let mut conditions = self.filter.iter().chain(&tally.filter);
                conditions.any(|test| self.may_misread(test, name, change))
                    && !covering.any(|other| self.may_change(other, name, Change::Clamped))
            }
            _ => false,
        }
    }

    /// Whether a condition or a derived variable reads this column.
    pub fn tests_column(&self, name: &str) -> bool {
        let inputs = self.find_ancestors(self.columns.keys().map(String::as_str));
        inputs.contains(&name.to_lowercase())
            || self.conditions().flat_map(Filter::columns).any(|tested| tested == name)
    }

    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Filter> {
        self.filter.iter().chain(self.tables.iter().filter_map(|tally| tally.filter.as_ref()))
    }

    /// Whether a condition can give the wrong answer for such a cell of a column.
    fn may_misread(&self, condition: &Filter, name: &str, change: Change) -> bool {
        let number_source = |name: &str| {
            let (name, column) = self.columns.get_key_value(name)?;
            column.bounds().map(|_| column.source(name))
        };
        match (condition, change) {
            (Filter::In { column, .. }, Change::Unlisted) => {
                column == name && self.complete_lists.contains(name)
            }
            (Filter::Compare { column, .. }, Change::OutOfBounds) => column == name,
            (Filter::In { column, .. } | Filter::Missing { column }, Change::Unparsable)
                if column == name && self.is_derived(name) =>
            {
                true
            }
            (Filter::Compare { column, .. } | Filter::Missing { column }, Change::Unparsable) => {
                number_source(name).is_some() && number_source(name) == number_source(column)
            }
            _ => condition.parts().iter().any(|part| self.may_misread(part, name, change)),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Methods;
    use tributary_dp::Release;
    use tributary_secagg::Thresholds;

    use super::super::tests::{by_port, spec};
    use super::super::{Accuracy, Person};
    use super::*;

    #[test]
    fn the_account_adds_at_most_three_percent_of_noise() {
        let thresholds = Thresholds::solve(10, 0.2, 0.2, 3).unwrap();
        let deviation = |spec: &QuerySpec| {
            let parameters = spec.release(&thresholds, 20_000, Rules::FromVersion10);
            Accuracy::from_release(&Release::derive(&parameters).unwrap(), 10).deviation()
        };
        let by_person = |records| Some(Person { column: "who".into(), records });
        for before in [spec(), by_port()] {
            for person in [None, by_person(1), by_person(16)] {
                let before = QuerySpec { person, ..before.clone() };
                let after = QuerySpec { methods: Methods::Version14, ..before.clone() };
                let ratio = deviation(&after) / deviation(&before);
                assert!(ratio > 1.0 && ratio < 1.03, "{ratio}");
                assert_eq!(before.vector_length(), before.layout().unwrap().len());
            }
        }
    }

    #[test]
    fn noisy_counts_of_persons_omit_rows_whose_person_is_unknown() {
        let person = Some(Person { column: "who".into(), records: 1 });
        let layout = QuerySpec { person, methods: Methods::Version14, ..spec() }.account_layout();
        let is_unattributed = |item: &Item| {
            matches!(item.fate, Fate::LeftOut(Omission::NoPerson | Omission::Unreadable))
        };
        assert!(layout.unit == Counted::Persons && !layout.items.iter().any(is_unattributed));
    }
}
