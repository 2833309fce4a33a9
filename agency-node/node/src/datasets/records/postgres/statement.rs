//! Generates the SQL for a researcher's query, wrapped around the agency's own query.
//!
//! Only numbers from the researcher's query reach this module, and columns are named by position: `c0`, `c1`. No cell
//! may make a statement fail. PostgreSQL raises errors where IEEE 754 overflows or underflows, so numbers are clamped
//! before any arithmetic. The operations match the node's, in the same order and in `float8`, so the results are
//! bit-identical.

use tributary_data::query::pushdown::{
    Classes, FIXED_POINT_SCALE, Factor, Periods, ResultShape, Selection,
};
use tributary_job::query::TimeUnit;

use super::command::without_order;
use super::types::{Type, float, moment, text};

/// The agency's query as one command, and the types of its columns.
pub(super) struct Source<'a> {
    pub(super) query: &'a str,
    pub(super) types: &'a [Type],
}

impl Source<'_> {
    /// The statement for a request.
    pub(super) fn statement(&self, selection: &Selection, wanted: &ResultShape) -> String {
        let condition = self.condition(selection);
        let (columns, products) = match wanted {
            ResultShape::Groups { columns, products } => (columns, products),
            ResultShape::Rows(columns) => {
                let cells = list(columns.iter().map(|at| format!("c{at}")));
                return format!(
                    "SELECT {cells} FROM {} WHERE {condition}",
                    self.with_positional_columns(self.query)
                );
            }
        };
        // Name each number once, since products repeat them. The planner inlines them.
        let mut numbers = vec!["*".to_owned()];
        let (mut keys, mut outputs) = (Vec::new(), Vec::new());
        for (at, classes) in columns {
            let number = format!("{} AS x{at}", self.type_of(*at).number(&format!("c{at}")));
            if matches!(classes, Classes::Numbers { .. }) && !numbers.contains(&number) {
                numbers.push(number);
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
        let values = keys.iter().chain(&values).zip(0..).map(|(of, at)| format!("{of} AS v{at}"));
        format!(
            "SELECT {} FROM (SELECT {} FROM (SELECT {} FROM {} WHERE {condition}) AS r GROUP BY {group_by}) AS g",
            list(outputs),
            list(values),
            list(numbers),
            self.table(),
        )
    }

    /// The query as a table `q`, in any order: a sort would read every row first.
    pub(super) fn table(&self) -> String {
        self.with_positional_columns(without_order(self.query))
    }

    fn with_positional_columns(&self, query: &str) -> String {
        let names = list((0..self.types.len()).map(|at| format!("c{at}")));
        if names.is_empty() {
            format!("({query}\n) AS q")
        } else {
            format!("({query}\n) AS q ({names})")
        }
    }

    fn type_of(&self, column: usize) -> Type {
        self.types.get(column).copied().unwrap_or(Type::Other(0))
    }

    /// Returns the expression for a group's representative cell. `key` registers each grouping expression and returns
    /// its alias.
    fn group_representative(
        &self,
        at: usize,
        classes: &Classes,
        key: &mut dyn FnMut(String) -> String,
    ) -> String {
        let (cell, of) = (format!("c{at}"), self.type_of(at));
        match classes {
            Classes::Texts => key(of.text_key(&cell)),
            Classes::Numbers { cuts, exact_values: apart } => {
                // PostgreSQL sorts NaN above all numbers.
                let cuts = list(cuts.iter().map(|cut| format!("{cut:e}")));
                let cuts = format!("('{{-Infinity, {cuts}, Infinity, NaN}}'::float8[])");
                let cut = format!("{cuts}[{}]", key(format!("width_bucket(x{at}, {cuts})")));
                if apart.is_empty() {
                    return cut;
                }
                let apart = list(apart.iter().copied().map(float));
                let exact_key =
                    format!("CASE WHEN x{at} IN ({apart}) THEN concat({cell}) END COLLATE \"C\"");
                format!("coalesce({}, {cut}::text)", key(exact_key))
            }
            Classes::Moments { offsets, periods } => {
                let clock = of.timestamp_type();
                let [from, before] = [Classes::YEARS.start, Classes::YEARS.end].map(moment);
                let within =
                    format!("{cell} >= '{from}'::{clock} AND {cell} < '{before}'::{clock}");
                let array = |seconds: &mut dyn Iterator<Item = i64>| {
                    format!("('{{{}}}'::{clock}[])", list(seconds.map(moment)))
                };
                // Use the node's time zone table, not the database's. The session's time zone is UTC.
                let mut local_time = format!("{cell}::{clock}");
                if !offsets.is_empty() {
                    let changes = array(&mut offsets.iter().map(|(from, _)| *from));
                    let ahead = list(offsets.iter().map(|(_, ahead)| format!("{ahead} seconds")));
                    local_time = format!(
                        "{cell} + ('{{{ahead}}}'::interval[])[width_bucket({cell}, {changes})]"
                    );
                }
                let mut period = |of: String| key(format!("CASE WHEN {within} THEN {of} END"));
                let beginning = match periods {
                    Periods::From(seconds) => {
                        let cuts = array(&mut seconds.iter().copied());
                        format!("{cuts}[{}]", period(format!("width_bucket({local_time}, {cuts})")))
                    }
                    Periods::Every(unit) => {
                        period(format!("date_trunc('{}', {local_time})", unit_name(*unit)))
                    }
                };
                let exact_key = key(format!("CASE WHEN NOT ({within}) THEN {cell} END"));
                format!("coalesce({exact_key}::text, {beginning}::timestamp::text)")
            }
        }
    }

    /// Builds a condition that compares bare columns with constants of their own types, so that indexes apply.
    fn condition(&self, selection: &Selection) -> String {
        let joined = |parts: Vec<String>, word: &str, if_empty: &str| match parts.len() {
            0 => if_empty.to_owned(),
            _ => format!("({})", parts.join(word)),
        };
        let each = |parts: &[Selection]| parts.iter().map(|part| self.condition(part)).collect();
        let range = |ends: [Option<String>; 2]| {
            joined(ends.into_iter().flatten().collect(), " AND ", "true")
        };
        match selection {
            Selection::All(parts) => joined(each(parts), " AND ", "true"),
            Selection::Any(parts) => joined(each(parts), " OR ", "false"),
            Selection::Null(at) => format!("c{at} IS NULL"),
            Selection::Among(at, values) => {
                format!("c{at} IN ({})", list(values.iter().map(|value| text(value))))
            }
            Selection::Numbers(at, low, high) => {
                let of = self.type_of(*at);
                // Every numeric type is symmetric around zero.
                let high =
                    of.lower_bound(-high).map(|bound| format!("c{at} <= {}", of.constant(-bound)));
                range([
                    of.lower_bound(*low).map(|bound| format!("c{at} >= {}", of.constant(bound))),
                    high,
                ])
            }
            Selection::Moments(at, from, before) => {
                let clock = self.type_of(*at).timestamp_type();
                let end = |operator: &str, end: i64| {
                    format!("c{at} {operator} '{}'::{clock}", moment(end))
                };
                range([from.map(|from| end(">=", from)), before.map(|before| end("<", before))])
            }
        }
    }
}

/// The sum of a product, exact: `sum` of `int8` is a `numeric`.
fn sum(factors: &[Factor]) -> String {
    let powers = factors.iter().flat_map(|of| vec![scaled(of); usize::from(of.power)]);
    let product = powers.collect::<Vec<_>>().join(" * ");
    format!("sum(ceil({product} * {} - {})::int8)", float(FIXED_POINT_SCALE as f64), float(0.5))
}

/// Scales a number from its bounds to `[-1, 1]`. `min_distance` and `greatest` also turn NULL and NaN into numbers.
fn scaled(Factor { column, middle, half_range: half, .. }: &Factor) -> String {
    let clamped = |of: String, limit: f64| {
        format!("least(greatest({of}, {}), {})", float(-limit), float(limit))
    };
    let bounded = clamped(format!("x{column}"), 4.0 * Factor::MAX_BOUND);
    let distance = format!("({bounded} - {})", float(*middle));
    let scaled = clamped(format!("{distance} / {}", float(*half)), 1.0);
    // A smaller distance adds 0 to every sum, and its square may underflow. It can occur only if the midpoint is
    // near 0.
    let min_distance = half * 1e-30;
    if middle.abs() < min_distance {
        format!("CASE WHEN abs({distance}) < {} THEN 0 ELSE {scaled} END", float(min_distance))
    } else {
        scaled
    }
}

fn unit_name(unit: TimeUnit) -> &'static str {
    match unit {
        TimeUnit::Second => "second",
        TimeUnit::Minute => "minute",
        TimeUnit::Hour => "hour",
        // Every longer unit is made of days.
        _ => "day",
    }
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
