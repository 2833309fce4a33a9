//! The L2 sensitivity of a query, which is always derived and never supplied by a user. "Table" here means one of the
//! query's tables of sums, and `records` is the limit on rows per person.
//!
//! **A row** falls into one cell of each table whose conditions it meets. There it adds 1 if rows are counted and, for
//! each of the table's `moments`, either the products of the row's scaled values (each in `[-1, 1]`) or, if a value is
//! missing, 1 to the missing count. Tables with mutually exclusive conditions never share a row, so the squared norm is
//! the largest total over tables that one row can reach at once (`overlap.rs`).
//!
//! **A person** may have arbitrary rows. Each table independently takes up to `records` of the person's rows, at worst
//! all in one cell, which gives `records` times a row's norm. Mutually exclusive conditions do not lower this bound,
//! because different rows can reach different tables. In a person count (a table that counts distinct persons), each
//! person adds 1 to at most `records` cells, and to no more cells than exist.
//!
//! If the query also has sums over rows, person counts are scaled up before the noise is added. Otherwise the noise
//! that hides a person's many rows would swamp a count that the person changes by only 1.
//!
//! Up to manifest version 9, every row was assumed to reach all tables, and every person to reach `records` cells. That
//! bound was conservative.

use super::{Person, QuerySpec, Tally, overlap};
use crate::Rules;

/// Maximum factor (the person weight) by which a person count is scaled up before the noise is added.
const MAX_PERSON_WEIGHT: u32 = 1 << 10;

impl Tally {
    /// Square of the largest L2 norm that one row adds.
    fn row_norm_squared(&self) -> u64 {
        let moments = self.moments.iter().map(|moments| moments.products.len().max(1) as u64);
        u64::from(self.rows) + moments.sum::<u64>()
    }
}

impl QuerySpec {
    /// Returns the L2 sensitivity of the sums and the row account together, in units of one count, rounded up.
    pub fn norm(&self, rules: impl Into<Rules>) -> f64 {
        let (sums, account) = (self.norm_squared(rules) as f64, self.account_weight());
        let squares = if account > 0.0 { (sums + account * account).next_up() } else { sums };
        squares.sqrt().next_up()
    }

    /// Returns the squared sensitivity of the sums alone, which is an integer.
    pub fn norm_squared(&self, rules: impl Into<Rules>) -> u64 {
        let rules = rules.into();
        let uses_tight_bound = rules.has_tight_sensitivity();
        let Some(person) = &self.person else {
            let weights = self.tables.iter().map(Tally::row_norm_squared);
            return if uses_tight_bound {
                let filters = self.tables.iter().map(|tally| tally.filter.as_ref());
                let tables: Vec<_> = filters.zip(weights).collect();
                // Keep the sensitivity positive, even if no row can satisfy the conditions.
                overlap::max_weight(self.filter.as_ref(), &tables).max(1)
            } else {
                weights.fold(0, u64::saturating_add)
            };
        };
        let (persons, rows) = self.squared_norm_parts(person, uses_tight_bound);
        let weight = u64::from(self.person_weight(rules));
        persons.saturating_mul(weight * weight).saturating_add(rows)
    }

    /// Returns the squared sensitivity of the tables that count persons, at weight 1, and that of all other tables.
    fn squared_norm_parts(&self, person: &Person, uses_tight_bound: bool) -> (u64, u64) {
        let records = u64::from(person.records);
        let norm_of = |tally: &Tally| {
            let multiplier = match (tally.persons, uses_tight_bound) {
                (true, true) => records.min(self.cells(tally)),
                (true, false) => records,
                (false, _) => records.saturating_mul(records),
            };
            tally.row_norm_squared().saturating_mul(multiplier)
        };
        let sum = |persons| {
            let tables = self.tables.iter().filter(|tally| tally.persons == persons);
            tables.map(norm_of).fold(0, u64::saturating_add)
        };
        (sum(true), sum(false))
    }

    /// Returns a person's weight in person counts: the largest `w` with `w^2 * persons <= rows / 4`, clamped to
    /// `1..=MAX_PERSON_WEIGHT`. `persons` and `rows` are the two results of `squared_norm_parts`.
    pub(crate) fn person_weight(&self, rules: Rules) -> u32 {
        let bounded = self.person.as_ref().filter(|person| person.records < u32::MAX);
        let Some(person) = bounded.filter(|_| rules.has_tight_sensitivity()) else {
            return 1;
        };
        let (persons, rows) = self.squared_norm_parts(person, true);
        let max_squared_weight = rows / persons.saturating_mul(4).max(1);
        u32::try_from(max_squared_weight.isqrt()).unwrap_or(u32::MAX).clamp(1, MAX_PERSON_WEIGHT)
    }

    /// Sets the person weights that these rules use for counting and for decoding the answer.
    #[must_use]
    pub fn with_person_weights(mut self, rules: impl Into<Rules>) -> Self {
        let weight = self.person_weight(rules.into());
        self.tables
            .iter_mut()
            .filter(|tally| tally.persons)
            .for_each(|tally| tally.weight = weight);
        self
    }

    /// Returns a table's number of cells over all groups.
    fn cells(&self, tally: &Tally) -> u64 {
        let keys = self.groups.iter().chain(&tally.bands);
        keys.map(|key| key.cells(&self.columns) as u64).fold(1, u64::saturating_mul)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{by_port, moments, spec};
    use super::super::{Filter, Person};
    use super::*;

    fn rows() -> Tally {
        Tally { rows: true, ..Tally::default() }
    }

    #[test]
    fn sensitivity_is_derived_from_the_requested_sums() {
        let squared_norm = |tables: &[Tally]| {
            let spec = QuerySpec { tables: tables.to_vec(), ..spec() };
            let squared_norm = spec.norm_squared(Rules::FromVersion10);
            assert_eq!(
                squared_norm,
                spec.norm_squared(Rules::UpToVersion9),
                "both versions must agree when one row can reach all tables"
            );
            squared_norm
        };
        assert_eq!(squared_norm(&[rows()]), 1);
        // A row adds either its value or 1 to the missing count, never both, so the two sums add only 1 to the squared
        // norm.
        let mean = Tally { moments: vec![moments(&["x"], &[[1, 0]])], ..rows() };
        assert_eq!(squared_norm(std::slice::from_ref(&mean)), 2);
        let non_missing_count =
            Tally { moments: vec![moments(&["x"], &[[0, 0]])], ..Tally::default() };
        assert_eq!(squared_norm(&[non_missing_count]), 1);
        // Each product is given by the powers of x and y: x, y, x^2, y^2 and xy.
        let all = [[1, 0], [0, 1], [2, 0], [0, 2], [1, 1]];
        let correlation = Tally { moments: vec![moments(&["x", "y"], &all)], ..rows() };
        assert_eq!(squared_norm(&[correlation, mean]), 6 + 2);
    }

    /// Three counts with exclusive conditions need only the noise of one.
    #[test]
    fn sensitivities_of_mutually_exclusive_conditions_do_not_add_up() {
        let port = |port: &str| Filter::In { column: "port".into(), values: vec![port.into()] };
        let tables = ["EWR", "JFK", "LGA"].map(|name| Tally { filter: Some(port(name)), ..rows() });
        let mut spec = QuerySpec { tables: tables.to_vec(), groups: Vec::new(), ..by_port() };
        let norms = |spec: &QuerySpec| {
            [Rules::FromVersion10, Rules::UpToVersion9].map(|v| spec.norm_squared(v))
        };
        assert_eq!(norms(&spec), [1, 3]);
        // A person may have rows that satisfy each of the conditions.
        spec.person = Some(Person { column: "who".into(), records: 1 });
        assert_eq!(norms(&spec), [3, 3]);
        spec.person = None;
        spec.filter = Some(Filter::Any(Vec::new()));
        assert_eq!(norms(&spec), [1, 3], "the sensitivity must stay positive");
    }

    #[test]
    fn cells_per_person_are_capped_at_the_cell_count() {
        let persons = Tally { persons: true, ..rows() };
        let norms = |spec: QuerySpec, records, tables: &[Tally]| {
            let person = Some(Person { column: "who".into(), records });
            let spec = QuerySpec { tables: tables.to_vec(), person, ..spec };
            [Rules::FromVersion10, Rules::UpToVersion9].map(|rules| spec.norm_squared(rules))
        };
        assert_eq!(norms(spec(), 16, std::slice::from_ref(&persons)), [1, 16]);
        // Three ports, one group for unlisted values and one for missing values.
        assert_eq!(norms(by_port(), 16, std::slice::from_ref(&persons)), [5, 16]);
        assert_eq!(norms(by_port(), 3, std::slice::from_ref(&persons)), [3, 3]);
        let mean = Tally { moments: vec![moments(&["x"], &[[1, 0]])], ..rows() };
        assert_eq!(norms(by_port(), 3, &[mean, persons]), [2 * 9 + 3; 2]);
    }

    /// With 16 rows per person, an unweighted person count would get noise that is calibrated to a sensitivity of
    /// about 16.
    #[test]
    fn person_counts_are_scaled_up_if_the_query_also_sums_rows() {
        let persons = Tally { persons: true, ..rows() };
        // Returns the last table's weight in the newest version and in version 9, and the squared norm in the newest
        // version.
        let weights_and_norm = |tables: &[Tally], records| {
            let person = Some(Person { column: "who".into(), records });
            let spec = QuerySpec { tables: tables.to_vec(), person, ..spec() };
            let weights =
                |rules| spec.clone().with_person_weights(rules).tables.last().unwrap().weight;
            (
                weights(Rules::FromVersion10),
                weights(Rules::UpToVersion9),
                spec.norm_squared(Rules::FromVersion10),
            )
        };
        assert_eq!(weights_and_norm(&[rows(), persons.clone()], 16), (8, 1, 256 + 64));
        assert_eq!(weights_and_norm(std::slice::from_ref(&persons), 16), (1, 1, 1));
        assert_eq!(weights_and_norm(&[rows(), persons.clone()], 1), (1, 1, 2));
        assert_eq!(
            weights_and_norm(&[rows(), persons], u32::MAX).0,
            1,
            "without a row limit, person counts are not weighted"
        );
    }
}
