//! Generates the SQL for a researcher's query, wrapped around the agency's own query.
//!
//! The researcher's query contributes numbers to the SQL, but never text: the strings in an `IN` list are values read
//! from the database. Columns are named by position: `c0`, `c1`. A statement must not fail, whatever values the table's
//! cells hold. PostgreSQL raises errors where IEEE 754 overflows or underflows, so numbers are clamped before any
//! arithmetic. The arithmetic is the same as when the node sums the rows itself, in the same order and in `float8`, so
//! the results are bit-identical.

use tributary_data::query::pushdown::{
    Classes, FIXED_POINT_SCALE, Factor, Periods, ResultShape, Selection,
};
use tributary_job::query::TimeUnit;

use super::command::without_order;
use super::types::{Type, float_literal, string_literal, timestamp_literal};

/// The agency's query, which defines the dataset, as a single SQL statement, and the types of its columns.
pub(super) struct Source<'a> {
    pub(super) query: &'a str,
    pub(super) types: &'a [Type],
}

impl Source<'_> {
    /// Builds the statement that returns the selected rows, either individually or grouped and summed.
    pub(super) fn statement(&self, selection: &Selection, shape: &ResultShape) -> String {
        let condition = self.condition(selection);
        let (columns, products) = match shape {
            ResultShape::Groups { columns, products } => (columns, products),
            ResultShape::Rows(columns) => {
                let cells = list(columns.iter().map(|at| format!("c{at}")));
                return format!(
                    "SELECT {cells} FROM {} WHERE {condition}",
                    with_positional_columns(self.query, self.types.len())
                );
            }
        };
        // Give each column's numeric value an alias (`x0`, `x1`), because the summed products use it repeatedly. The
        // planner inlines the aliases.
        let mut inner_columns = vec!["*".to_owned()];
        let (mut keys, mut outputs) = (Vec::new(), Vec::new());
        for (at, classes) in columns {
            let number = format!("{} AS x{at}", self.type_of(*at).number(&format!("c{at}")));
            if matches!(classes, Classes::Numbers { .. }) && !inner_columns.contains(&number) {
                inner_columns.push(number);
            }
            let mut key = |key: String| {
                keys.push(key);
                format!("v{}", keys.len() - 1)
            };
            outputs.push(self.group_representative(*at, classes, &mut key));
        }
        let group_by = if keys.is_empty() { "()".to_owned() } else { list(1..=keys.len()) };
        let sums = products.iter().map(|factors| sum(factors));
        let values: Vec<String> = ["count(*)".to_owned()].into_iter().chain(sums).collect();
        outputs.extend((keys.len()..).take(values.len()).map(|at| format!("v{at}")));
        let values = keys
            .iter()
            .chain(&values)
            .zip(0..)
            .map(|(expression, at)| format!("{expression} AS v{at}"));
        format!(
            "SELECT {} FROM (SELECT {} FROM (SELECT {} FROM {} WHERE {condition}) AS r GROUP BY {group_by}) AS g",
            list(outputs),
            list(values),
            list(inner_columns),
            self.table(),
        )
    }

    /// Returns the agency's query as a subquery `q`. Its `ORDER BY` is removed unless the set of rows may depend on it,
    /// because a sort reads every row before it returns any.
    pub(super) fn table(&self) -> String {
        with_positional_columns(without_order(self.query), self.types.len())
    }

    fn type_of(&self, column: usize) -> Type {
        self.types.get(column).copied().unwrap_or(Type::Other(0))
    }

    /// Returns the expression for one value of column `at` that stands for all rows of a `GROUP BY` group, such as
    /// their bucket's lower edge. `key` registers each grouping expression and returns its alias.
    fn group_representative(
        &self,
        at: usize,
        classes: &Classes,
        key: &mut dyn FnMut(String) -> String,
    ) -> String {
        let (cell, column_type) = (format!("c{at}"), self.type_of(at));
        match classes {
            Classes::Texts => key(column_type.text_key(&cell)),
            Classes::Numbers { cuts: bucket_edges, exact_values } => {
                // PostgreSQL sorts NaN above all numbers.
                let bucket_edges = list(bucket_edges.iter().map(|cut| format!("{cut:e}")));
                let bucket_edges =
                    format!("('{{-Infinity, {bucket_edges}, Infinity, NaN}}'::float8[])");
                let cut = format!(
                    "{bucket_edges}[{}]",
                    key(format!("width_bucket(x{at}, {bucket_edges})"))
                );
                if exact_values.is_empty() {
                    return cut;
                }
                let exact_values = list(exact_values.iter().copied().map(float_literal));
                let exact_key = format!(
                    "CASE WHEN x{at} IN ({exact_values}) THEN concat({cell}) END COLLATE \"C\""
                );
                format!("coalesce({}, {cut}::text)", key(exact_key))
            }
            Classes::Moments { offsets, periods } => {
                let [from, before] = [Classes::YEARS.start, Classes::YEARS.end]
                    .map(|end| column_type.moment_constant(end));
                let in_supported_years = format!("{cell} >= {from} AND {cell} < {before}");
                let array = |seconds: &mut dyn Iterator<Item = i64>| {
                    format!("('{{{}}}'::timestamp[])", list(seconds.map(timestamp_literal)))
                };
                // Use the node's time zone table, and neither the database's nor the session's zone.
                let mut local_time = if column_type == Type::Instant {
                    format!("({cell} AT TIME ZONE 'UTC')")
                } else {
                    format!("{cell}::timestamp")
                };
                if !offsets.is_empty() {
                    let changes = array(&mut offsets.iter().map(|(from, _)| *from));
                    let utc_offset =
                        list(offsets.iter().map(|(_, utc_offset)| format!("{utc_offset} seconds")));
                    local_time = format!(
                        "{local_time} + ('{{{utc_offset}}}'::interval[])[width_bucket({local_time}, {changes})]"
                    );
                }
                let mut period = |expression: String| {
                    key(format!("CASE WHEN {in_supported_years} THEN {expression} END"))
                };
                let period_start = match periods {
                    Periods::From(seconds) => {
                        let bucket_edges = array(&mut seconds.iter().copied());
                        format!(
                            "{bucket_edges}[{}]",
                            period(format!("width_bucket({local_time}, {bucket_edges})"))
                        )
                    }
                    Periods::EveryUnit(unit) => {
                        period(format!("date_trunc('{}', {local_time})", unit_name(*unit)))
                    }
                };
                let exact_key =
                    key(format!("CASE WHEN NOT ({in_supported_years}) THEN {cell} END"));
                format!("coalesce({exact_key}::text, {period_start}::text)")
            }
        }
    }

    /// Builds a condition that compares bare columns with constants of their own types, so that indexes apply.
    fn condition(&self, selection: &Selection) -> String {
        let joined = |parts: Vec<String>, separator: &str, if_empty: &str| match parts.len() {
            0 => if_empty.to_owned(),
            _ => format!("({})", parts.join(separator)),
        };
        let conditions_of =
            |parts: &[Selection]| parts.iter().map(|part| self.condition(part)).collect();
        let range = |ends: [Option<String>; 2]| {
            joined(ends.into_iter().flatten().collect(), " AND ", "true")
        };
        match selection {
            Selection::All(parts) => joined(conditions_of(parts), " AND ", "true"),
            Selection::Any(parts) => joined(conditions_of(parts), " OR ", "false"),
            Selection::Null(at) => format!("c{at} IS NULL"),
            Selection::InList(at, values) => {
                format!("c{at} IN ({})", list(values.iter().map(|value| string_literal(value))))
            }
            Selection::Numbers(at, low, high) => {
                let column_type = self.type_of(*at);
                // Every numeric type is symmetric around zero, so the upper bound is the negated lower bound of
                // `-high`.
                let high = column_type
                    .lower_bound(-high)
                    .map(|bound| format!("c{at} <= {}", column_type.constant(-bound)));
                range([
                    column_type
                        .lower_bound(*low)
                        .map(|bound| format!("c{at} >= {}", column_type.constant(bound))),
                    high,
                ])
            }
            Selection::Moments(at, from, before) => {
                let end = |operator: &str, end: i64| {
                    format!("c{at} {operator} {}", self.type_of(*at).moment_constant(end))
                };
                range([from.map(|from| end(">=", from)), before.map(|before| end("<", before))])
            }
        }
    }
}

/// Wraps a query with `width` columns as the subquery `q`, with its columns renamed to `c0`, `c1` and so on.
pub(super) fn with_positional_columns(query: &str, width: usize) -> String {
    let names = list((0..width).map(|at| format!("c{at}")));
    if names.is_empty() {
        format!("({query}\n) AS q")
    } else {
        format!("({query}\n) AS q ({names})")
    }
}

/// Returns the SQL for the fixed-point sum of a product. `ceil(x - 0.5)` rounds each row's term to the nearest integer,
/// with ties rounded down. Adding the rounded terms causes no further error, because PostgreSQL sums `int8` values as
/// `numeric`.
fn sum(factors: &[Factor]) -> String {
    let powers = factors.iter().flat_map(|factor| vec![scaled(factor); usize::from(factor.power)]);
    let product = powers.collect::<Vec<_>>().join(" * ");
    format!(
        "sum(ceil({product} * {} - {})::int8)",
        float_literal(FIXED_POINT_SCALE as f64),
        float_literal(0.5)
    )
}

/// Returns the SQL that scales a number from its bounds to `[-1, 1]`. SQL's `LEAST` and `GREATEST` also turn NULL and
/// NaN into numbers.
fn scaled(Factor { column, middle, half_range, .. }: &Factor) -> String {
    let clamped = |expression: String, limit: f64| {
        format!(
            "least(greatest({expression}, {}), {})",
            float_literal(-limit),
            float_literal(limit)
        )
    };
    // Clamp to a range beyond every permitted bound first, so that the arithmetic below cannot overflow.
    let bounded = clamped(format!("x{column}"), 4.0 * Factor::MAX_BOUND);
    let distance = format!("({bounded} - {})", float_literal(*middle));
    let scaled = clamped(format!("{distance} / {}", float_literal(*half_range)), 1.0);
    // Treat a distance from the midpoint below `min_distance` as 0: it adds 0 to every fixed-point sum, and its square
    // may underflow. Such a distance can occur only if the midpoint is near 0.
    let min_distance = half_range * 1e-30;
    if middle.abs() < min_distance {
        format!(
            "CASE WHEN abs({distance}) < {} THEN 0 ELSE {scaled} END",
            float_literal(min_distance)
        )
    } else {
        scaled
    }
}

fn unit_name(unit: TimeUnit) -> &'static str {
    match unit {
        TimeUnit::Second => "second",
        TimeUnit::Minute => "minute",
        TimeUnit::Hour => "hour",
        // Weeks and longer units consist of whole days, so a resolution of one day is enough for them.
        _ => "day",
    }
}

/// Joins the items with commas.
fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
