//! Bounds a query's sensitivity by finding which of its tables of sums one row can reach at once, using branch and
//! bound over their conditions. A row *reaches* a table if it satisfies the table's condition.
//!
//! The search fixes one column at a time to a class of values (`partial_evaluation.rs`) and treats the remaining
//! columns as unconstrained. Every partly fixed row therefore gives an upper bound, and the result is exact if
//! [`SEARCH_BUDGET`] suffices. Every combination of the columns' values is assumed possible, which can only
//! overestimate what a row reaches.
//!
//! All parties must get the same result, so the search order and the search budget are part of the definition of
//! manifest version 10, and must not change.

use std::cmp::Reverse;

use super::Filter;
use super::partial_evaluation::{Columns, Condition};

/// Maximum condition evaluations before the search settles for its upper bound. That many evaluations take a few
/// hundredths of a second.
const SEARCH_BUDGET: usize = 1 << 22;

/// Returns the largest total weight of the tables that one row can reach. Each table is given as its condition and its
/// weight, which is the maximum squared norm of one row's contribution to it. The row must also satisfy `common`.
pub(crate) fn max_weight(common: Option<&Filter>, tables: &[(Option<&Filter>, u64)]) -> u64 {
    max_weight_within(SEARCH_BUDGET, common, tables)
}

/// Whether the condition is satisfiable. Returns true if the search budget runs out.
pub fn is_possible(condition: Option<&Filter>) -> bool {
    max_weight(condition, &[(None, 1)]) > 0
}

fn max_weight_within(
    budget: usize,
    common: Option<&Filter>,
    tables: &[(Option<&Filter>, u64)],
) -> u64 {
    let filters = || common.into_iter().chain(tables.iter().filter_map(|(filter, _)| *filter));
    let mut columns = Columns::from_filters(filters());
    let common = Condition::compile(common, &mut columns);
    let tables =
        tables.iter().map(|(filter, weight)| (Condition::compile(*filter, &mut columns), *weight));
    let tables = tables.collect();
    let classes = columns.value_classes();
    let size = 1 + filters().map(Filter::size).sum::<usize>();
    let row = vec![None; classes.len()];
    let mut search = Search {
        common,
        tables,
        value_classes: classes,
        size,
        row,
        remaining_budget: budget,
        max_weight: 0,
    };
    let order = search.order();
    search.explore(&order, search.bound());
    search.max_weight
}

/// The search state: a row whose cells are fixed one by one.
struct Search {
    common: Condition,
    tables: Vec<(Condition, u64)>,
    /// The value classes of each column.
    value_classes: Vec<Vec<usize>>,
    /// One more than the total number of conditions, including nested ones. Each call of `bound` for a value class uses
    /// this much of the search budget.
    size: usize,
    /// The value class of each column, or `None` if the column is not fixed yet.
    row: Vec<Option<usize>>,
    remaining_budget: usize,
    /// The largest total weight found so far.
    max_weight: u64,
}

impl Search {
    /// Returns the total weight of all tables whose conditions the partial row may still satisfy.
    fn bound(&self) -> u64 {
        let may_hold = |condition: &Condition| condition.possible(&self.row).yes;
        if !may_hold(&self.common) {
            return 0;
        }
        let reachable = self.tables.iter().filter(|(condition, _)| may_hold(condition));
        reachable.fold(0, |sum, (_, weight)| sum.saturating_add(*weight))
    }

    /// Returns the bound for each value class of a column, largest first; `None` if the search budget is exhausted.
    fn bounds(&mut self, column: usize) -> Option<Vec<(u64, usize)>> {
        let classes = self.value_classes.get(column)?.clone();
        self.remaining_budget =
            self.remaining_budget.checked_sub(classes.len().saturating_mul(self.size))?;
        let mut bounds = Vec::with_capacity(classes.len());
        for class in classes {
            self.fix(column, Some(class));
            bounds.push((self.bound(), class));
        }
        self.fix(column, None);
        bounds.sort_by_key(|(bound, _)| Reverse(*bound));
        Some(bounds)
    }

    fn fix(&mut self, column: usize, class: Option<usize>) {
        if let Some(cell) = self.row.get_mut(column) {
            *cell = class;
        }
    }

    /// Orders the columns, most constraining first.
    fn order(&mut self) -> Vec<usize> {
        let largest = |bounds: Vec<(u64, usize)>| bounds.first().map_or(0, |(bound, _)| *bound);
        let columns = 0..self.value_classes.len();
        let bounds = columns.map(|column| (self.bounds(column).map_or(u64::MAX, largest), column));
        let mut order: Vec<(u64, usize)> = bounds.collect();
        order.sort_unstable();
        order.into_iter().map(|(_, column)| column).collect()
    }

    /// Searches the completions of the partial row, whose weights are at most `bound`.
    fn explore(&mut self, unfixed: &[usize], bound: u64) {
        if bound <= self.max_weight {
            return;
        }
        let next = unfixed.split_first().and_then(|(column, unfixed)| {
            let bounds = self.bounds(*column)?;
            Some((*column, unfixed, bounds))
        });
        // The search goes no deeper if all columns are fixed or the search budget is exhausted.
        let Some((column, unfixed, bounds)) = next else {
            self.max_weight = bound;
            return;
        };
        for (bound, class) in bounds {
            self.fix(column, Some(class));
            self.explore(unfixed, bound);
        }
        self.fix(column, None);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Comparison, SqlBool};
    use super::*;

    /// A row's cells in the text columns `port1` and `port2` and the numeric columns `x1` and `x2`; `None` is missing.
    type Row = ([Option<&'static str>; 2], [Option<f64>; 2]);

    const TEXT_VALUES: [&str; 3] = ["a", "b", "c"];

    /// A reference implementation of evaluating a condition on a row.
    fn holds(filter: &Filter, row: &Row) -> SqlBool {
        let column_index = |column: &str| usize::from(column.ends_with('2'));
        let text = |column: &str| row.0[column_index(column)];
        let number = |column: &str| row.1[column_index(column)];
        match filter {
            Filter::All(parts) => SqlBool::all(parts.iter().map(|part| holds(part, row))),
            Filter::Any(parts) => SqlBool::any(parts.iter().map(|part| holds(part, row))),
            Filter::Not(part) => !holds(part, row),
            Filter::Missing { column } if column.starts_with('x') => {
                SqlBool::from_bool(number(column).is_none())
            }
            Filter::Missing { column } => SqlBool::from_bool(text(column).is_none()),
            Filter::In { column, values } => text(column).map_or(SqlBool::Unknown, |text| {
                SqlBool::from_bool(values.iter().any(|value| value == text))
            }),
            Filter::Compare { column, is, to } => number(column)
                .map_or(SqlBool::Unknown, |number| SqlBool::from_bool(is.holds(number, *to))),
        }
    }

    fn every_row() -> Vec<Row> {
        let texts = [None, Some("other"), Some("a"), Some("b"), Some("c")];
        let numbers = [None, Some(-1.0), Some(0.0), Some(0.5), Some(1.0), Some(7.0)];
        let mut rows = Vec::new();
        for a in texts {
            for b in texts {
                for c in numbers {
                    rows.extend(numbers.map(|d| ([a, b], [c, d])));
                }
            }
        }
        rows
    }

    fn filters() -> impl Strategy<Value = Filter> {
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
        let column = |names: [&'static str; 2]| prop::sample::select(names.to_vec());
        let values = prop::sample::subsequence(TEXT_VALUES.to_vec(), 0..=2);
        let is = prop::sample::select(vec![Less, LessOrEqual, Equal, GreaterOrEqual, Greater]);
        let to = prop::sample::select(vec![-0.0, 0.0, 1.0]);
        let any = prop::sample::select(vec!["port1", "port2", "x1", "x2"]);
        let leaf = prop_oneof![
            (column(["port1", "port2"]), values).prop_map(|(column, values)| Filter::In {
                column: column.to_owned(),
                values: values.into_iter().map(str::to_owned).collect(),
            }),
            (column(["x1", "x2"]), is, to).prop_map(|(column, is, to)| Filter::Compare {
                column: column.to_owned(),
                is,
                to
            }),
            any.prop_map(|column| Filter::Missing { column: column.to_owned() }),
        ];
        leaf.prop_recursive(3, 8, 3, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..3).prop_map(Filter::All),
                prop::collection::vec(inner.clone(), 0..3).prop_map(Filter::Any),
                inner.prop_map(|part| Filter::Not(Box::new(part))),
            ]
        })
    }

    proptest! {
        /// The search finds the exact maximum, or an upper bound if its budget is small.
        #[test]
        fn row_norm_bound_holds_and_is_tight(
            common in prop::option::of(filters()),
            tables in prop::collection::vec((prop::option::of(filters()), 1..9_u64), 1..6),
            search_budget in 0..400_usize,
        ) {
            let weight = |row: &Row| {
                let satisfies = |filter: &Option<Filter>| {
                    filter.as_ref().is_none_or(|filter| holds(filter, row) == SqlBool::Yes)
                };
                let reached = tables.iter().filter(|(filter, _)| satisfies(&common) && satisfies(filter));
                reached.map(|(_, weight)| weight).sum::<u64>()
            };
            let heaviest = every_row().iter().map(weight).max().unwrap();
            let given: Vec<_> = tables.iter().map(|(filter, weight)| (filter.as_ref(), *weight)).collect();
            prop_assert_eq!(max_weight(common.as_ref(), &given), heaviest);
            let all: u64 = given.iter().map(|(_, weight)| weight).sum();
            let found = max_weight_within(search_budget, common.as_ref(), &given);
            prop_assert!((heaviest..=all).contains(&found), "{found}, not {heaviest} to {all}");
        }
    }

    /// The search ends quickly even for the largest accepted query.
    #[test]
    fn search_terminates_for_the_largest_query() {
        let above = |at: usize, to: usize| Filter::Compare {
            column: format!("x{}", at % 64),
            is: Comparison::Greater,
            to: to as f64,
        };
        let filters: Vec<Filter> = (0..16)
            .map(|table| {
                let parts = (0..60).map(|at| above(at * (table + 1), at ^ table));
                Filter::Any(parts.map(|part| Filter::Not(Box::new(part))).collect())
            })
            .collect();
        let tables: Vec<_> = filters.iter().map(|filter| (Some(filter), 1)).collect();
        assert_eq!(max_weight(None, &tables), 16);
    }
}
