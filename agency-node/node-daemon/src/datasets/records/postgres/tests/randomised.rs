//! Seeded random tables and queries, with cells and constants at the edges of every type.

use std::collections::BTreeMap;

use rand_core::RngCore;
use tributary_dp::SecretRng;
use tributary_job::query::{
    Column, Comparison, Filter, Formula, Key, Moments, Output, QuerySpec, Selection, Tally,
    TimeField, TimePart, TimeUnit,
};
use tributary_value::calendar::Moment;

use super::super::types::string_literal;

/// Half a step of the finest fixed-point grid. Its odd multiples are rounding ties.
const HALF_STEP: f64 = 1.0 / (1_u64 << 49) as f64;

const NUMBERS: &str = "0 -0 1 -1 0.1 0.3 0.30000000000000004 0.7 2.5 7 9 -99 65 16777217 9007199254740992 \
                       -9007199254740992 1e-30 1e-45 3.4028235e38";
const EXTREME: &str =
    "5e-324 -5e-324 1e-200 1e-160 1e100 -1e300 1.7976931348623157e308 -1.7976931348623157e308";
const DECIMALS: &str = "1e400 -1e400 1e-400 2.47e-324 2.48e-324 1.7976931348623158e308 1.7976931348623159e308 \
                        9.0 9.00 -99.0 9.00000000000000000001 0.29999999999999999 64.999999999999999999";
const INTEGERS: &str = "0 1 -1 7 9 -99 65 9007199254740991 9007199254740993 -9007199254740993 \
                     9223372036854775807 -9223372036854775808";
const TEXTS: &str = "heart|Heart| HEART |ｈｅａｒｔ|heart\u{a0}|lung|lung\t|São|Sa\u{303}o|it's|a\\|'); --|| |NA|n/a|1|1.0|01|\
                     yes|t|-99|9|1,5|$7|2020-03-08|8.3.2020|2020-03-08T07:00:00Z";
const CATEGORY_VALUES: &str = "heart|lung|São|it's|a\\|'); --|NA|1|9|0.1|true|false|2020-03-08|x";
const TIMESTAMPS: &str = "2020-03-08 06:59:59.999999|2020-03-08 07:00|2020-11-01 05:59:59|2020-11-01 06:00|2020-01-01|\
                       2019-12-31 23:59:59.999999|2020-01-01 04:59:59|2010-11-07 02:30:59|2010-11-07 02:31|\
                       1969-12-31 23:59:59.5|1900-01-01|1900-12-31 23:59:59|1901-01-01|2099-12-31 23:59:59|2100-01-01|\
                       2071-07-01 03:30|0001-01-01|9999-12-31 23:59:59|9999-12-31";
const INVALID_TIMESTAMPS: &str =
    "infinity|-infinity|0044-03-15 BC|4713-01-01 BC|10000-01-01|294276-12-31 23:59:59";

/// The columns of the table `t`, with their SQL types. `who` identifies the person. `CaseGenerator::table` defines the
/// types `years` and `organ` and the collation `loose`.
const COLUMNS: [(&str, &str); 16] = [
    ("who", "text"),
    ("i", "years"),
    ("b", "bigint"),
    ("f", "float8"),
    ("r", "real"),
    ("n", "numeric"),
    ("s", "varchar(40)"),
    ("u", "text COLLATE \"und-x-icu\""),
    ("ci", "text COLLATE loose"),
    ("ch", "char(30)"),
    ("e", "organ"),
    ("ok", "boolean"),
    ("span", "interval"),
    ("d", "date"),
    ("ts", "timestamp"),
    ("tz", "timestamptz"),
];

/// A seeded generator of test cases.
pub struct CaseGenerator(SecretRng);

impl CaseGenerator {
    pub fn new(seed: u8) -> Self {
        Self(SecretRng::danger_deterministic([seed; 32]))
    }

    pub fn random_below(&mut self, end: usize) -> usize {
        self.0.next_u32() as usize % end
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random_below(choices.len())].clone()
    }

    /// Splits each string in `lists` at `separator`, and returns one of the items at random.
    fn one_of(&mut self, lists: &[&str], separator: char) -> String {
        self.pick(&lists.iter().flat_map(|list| list.split(separator)).collect::<Vec<_>>())
            .to_owned()
    }

    /// Returns the statements that create and fill a random table `t`, with an index on each column.
    pub fn table(&mut self, rows: usize) -> Vec<String> {
        let columns = COLUMNS.map(|(name, sql_type)| format!("{name} {sql_type}")).join(", ");
        let indexes = COLUMNS.map(|(name, _)| format!("CREATE INDEX ON t ({name});")).concat();
        let mut statements = vec![format!(
            "CREATE DOMAIN years AS int; CREATE TYPE organ AS ENUM ('lung', 'Heart', 'heart', 'NA'); \
             CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level1-ka-shifted', deterministic = false); \
             CREATE TABLE t (id serial, {columns}); {indexes}"
        )];
        // Insert in batches, because each statement is passed as one command-line argument.
        for _ in 0..rows / 200 {
            let mut row = |_| format!("({})", COLUMNS.map(|(name, _)| self.cell(name)).join(", "));
            let rows = (0..200).map(&mut row).collect::<Vec<_>>().join(", ");
            let names = COLUMNS.map(|(name, _)| name).join(", ");
            statements.push(format!("SET timezone = 'UTC'; INSERT INTO t ({names}) VALUES {rows}"));
        }
        statements
    }

    /// Returns a random SQL literal for one of the `COLUMNS`: NULL, an edge case of its type, or an ordinary value.
    fn cell(&mut self, column: &str) -> String {
        let fraction = f64::from(self.0.next_u32()) / 2f64.powi(31) - 1.0;
        let cell = match (column, self.random_below(10)) {
            (_, 0) => return "NULL".to_owned(),
            ("who", 1) => self.one_of(&["NA| p1 |P1|-99"], '|'),
            ("who", _) => format!("p{}", self.random_below(60)),
            ("b", 1..6) => self.one_of(&[INTEGERS], ' '),
            ("i" | "b", _) => (self.random_below(110) as i64 - 10).to_string(),
            ("f" | "r" | "n", 1) => self.one_of(&["NaN Infinity -Infinity"], ' '),
            ("f" | "r" | "n", 2..4) => self.one_of(&[NUMBERS], ' '),
            ("f" | "n", 4) => self.one_of(&[EXTREME], ' '),
            ("f" | "n", 5) => {
                let tie = HALF_STEP * (2.0 * self.random_below(6) as f64 - 5.0);
                format!("{:e}", self.pick(&[tie.next_down(), tie, tie, tie.next_up()]))
            }
            ("n", 6..8) => self.one_of(&[DECIMALS], ' '),
            ("f" | "r" | "n", _) => (fraction * self.pick(&[1.0, 100.0])).to_string(),
            ("e", _) => self.one_of(&["lung Heart heart NA"], ' '),
            ("ok", _) => self.one_of(&["t f"], ' '),
            ("span", _) => self.one_of(&["1 day|24 hours|9:00"], '|'),
            ("d" | "ts" | "tz", 1) => self.one_of(&[INVALID_TIMESTAMPS], '|'),
            ("d" | "ts" | "tz", 2..6) => self.one_of(&[TIMESTAMPS], '|'),
            ("d" | "ts" | "tz", _) => {
                // An ordinary time lies within about a year of January 2020.
                Moment::from_seconds(1_580_000_000 + (fraction * 3e7) as i64).to_string()
            }
            _ => self.one_of(&[TEXTS], '|'),
        };
        string_literal(&cell)
    }

    /// Returns a random valid query over the table `t` and the `mapped` columns that a mapping adds.
    pub fn random_query(&mut self, mapped: &[&str]) -> QuerySpec {
        loop {
            let columns: BTreeMap<_, _> =
                (0..=self.random_below(4)).map(|_| self.column(mapped)).collect();
            let all_columns: Vec<_> = columns.clone().into_iter().collect();
            let filter = (self.random_below(4) > 0).then(|| self.filter(&all_columns, 2));
            let groups = (0..self.random_below(3)).map(|_| self.key(&all_columns)).collect();
            let tables = (0..=self.random_below(2)).map(|_| self.tally(&all_columns)).collect();
            let spec = row_count_query(columns, filter, groups, tables);
            if spec.validate().is_ok() {
                return spec;
            }
        }
    }

    fn column(&mut self, mapped: &[&str]) -> (String, Column) {
        // `kind` selects the type that the query declares: 0..5 is a number, 5..7 a text, and the rest a time.
        let (kind, column_names) = (self.random_below(10), COLUMNS.map(|(name, _)| name));
        let name = match (self.random_below(6), kind) {
            (0, _) => self.pick(&column_names),
            (1 | 2, _) if !mapped.is_empty() => self.pick(mapped),
            (_, 0..5) => self.pick(&["i", "b", "f", "f", "F", "r", "n", "n"]),
            (_, 5..7) => self.pick(&["s", "u", "ci", "ch", "e", "ok"]),
            _ => self.pick(&["d", "ts", "tz", "tz"]),
        };
        let column = match kind {
            0..5 => {
                let bounds = [
                    (-1.0, 1.0),
                    (-1.0, 1.0),
                    (0.0, 99.0),
                    (0.1, 0.7),
                    (-1e100, 1e100),
                    (0.0, 1e-99),
                ];
                // `bounds` is repeated so that the two most extreme ranges are picked less often.
                let (min, max) = self.pick(
                    &[&bounds[..], &bounds, &bounds, &[(-1e300, 1e300), (0.0, 1e-300)]].concat(),
                );
                Column::Number { min, max }
            }
            5..7 => {
                let listed = CATEGORY_VALUES.split('|').filter(|_| self.random_below(3) > 0);
                Column::Text { values: listed.map(str::to_owned).collect() }
            }
            _ => {
                use {TimeField as F, TimeUnit as U};
                let units =
                    [U::Second, U::Minute, U::Hour, U::Day, U::Week, U::Month, U::Quarter, U::Year];
                let fields =
                    [F::Year, F::Month, F::Week, F::Day, F::Weekday, F::Hour, F::Minute, F::Second];
                let parts =
                    [TimePart::Unit(self.pick(&units)), TimePart::Field(self.pick(&fields))];
                let part = self.pick(&parts);
                let [first, last] =
                    ["2019-06-01", "2020-12-31"].map(|day| Moment::parse(day).unwrap());
                let (min, max) = part.bounds(first, last);
                let column = Column::Time {
                    column: name.to_owned(),
                    part,
                    min: min as f64,
                    max: max as f64,
                };
                return (format!("{name} {part:?}"), column);
            }
        };
        (name.to_owned(), column)
    }

    fn constant(&mut self, column: &Column) -> f64 {
        let number = match column {
            Column::Time { part, .. } if self.random_below(8) > 0 => {
                part.extract(Moment::parse(&self.one_of(&[TIMESTAMPS], '|')).unwrap()) as f64
            }
            _ => self.one_of(&[NUMBERS, NUMBERS, EXTREME], ' ').parse().unwrap(),
        };
        self.pick(&[number, number, number, number.next_up(), number.next_down()])
    }

    fn filter(&mut self, all_columns: &[(String, Column)], depth: usize) -> Filter {
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
        let (column, column_spec) = self.pick(all_columns);
        match (self.random_below(12), &column_spec) {
            (0..2, _) if depth > 0 => Filter::All(vec![
                self.filter(all_columns, depth - 1),
                self.filter(all_columns, depth - 1),
            ]),
            (2..4, _) if depth > 0 => Filter::Any(vec![
                self.filter(all_columns, depth - 1),
                self.filter(all_columns, depth - 1),
            ]),
            (4..6, _) if depth > 0 => Filter::Not(Box::new(self.filter(all_columns, depth - 1))),
            (6, _) => Filter::Missing { column },
            (_, Column::Text { values }) => Filter::In {
                column,
                values: values.iter().filter(|_| self.random_below(2) > 0).cloned().collect(),
            },
            _ => {
                let is = self.pick(&[Less, LessOrEqual, Equal, GreaterOrEqual, Greater]);
                Filter::Compare { column, is, to: self.constant(&column_spec) }
            }
        }
    }

    fn key(&mut self, all_columns: &[(String, Column)]) -> Key {
        let (column, column_spec) = self.pick(all_columns);
        let Some((min, max)) = column_spec.bounds() else { return Key::Values { column } };
        if self.random_below(3) == 0 {
            let mut values: Vec<f64> = (0..4).map(|_| self.constant(&column_spec)).collect();
            values.sort_by(f64::total_cmp);
            values.dedup();
            return Key::Numbers { column, values };
        }
        let width = self.pick(&[0.1, 1.0, (max - min) / 7.0, (max - min) / 20.0]);
        Key::Bands { column, width, first: (min / width).floor() as i64, count: 21, times: width }
    }

    fn tally(&mut self, all_columns: &[(String, Column)]) -> Tally {
        let filter = (self.random_below(3) == 0).then(|| self.filter(all_columns, 1));
        let tally = Tally { filter, rows: true, ..Tally::default() };
        if self.random_below(5) == 0 {
            return Tally { bands: Some(self.key(all_columns)), ..tally };
        }
        let chosen = BTreeMap::from([self.pick(all_columns), self.pick(all_columns)]);
        // Each product lists the powers of the chosen columns: `[2, 0]` is the square of the first, and `[0, 0]` counts
        // rows.
        let products =
            match (chosen.values().all(|column_spec| column_spec.bounds().is_some()), chosen.len())
            {
                (false, _) => vec![[0, 0]],
                (true, 1) => vec![[0, 0], [1, 0], [2, 0]],
                (true, _) => vec![[0, 0], [1, 0], [0, 1], [2, 0], [0, 2], [1, 1]],
            };
        let products = products.into_iter().filter(|_| self.random_below(4) > 0).collect();
        Tally {
            moments: vec![Moments { columns: chosen.into_keys().collect(), products }],
            ..tally
        }
    }
}

/// Builds a query whose answer is the row count of the first tally in `tables`.
pub fn row_count_query(
    columns: BTreeMap<String, Column>,
    filter: Option<Filter>,
    groups: Vec<Key>,
    tables: Vec<Tally>,
) -> QuerySpec {
    let outputs = vec![Output { name: "n".into(), formula: Formula::Rows { table: 0 } }];
    let answer =
        Selection { columns: outputs, having: None, order: Vec::new(), limit: None, offset: 0 };
    QuerySpec {
        analysis: None,
        methods: Default::default(),
        complete_lists: Default::default(),
        derived: Default::default(),
        columns,
        filter,
        groups,
        tables,
        answer,
        person: None,
        noise_multiplier: 20.0,
    }
}

/// A random number generator with a constant output, which makes stochastic rounding go to the nearest point of the
/// fixed-point grid, and down at a tie, regardless of row order.
pub struct MidpointRng;

impl RngCore for MidpointRng {
    fn next_u32(&mut self) -> u32 {
        1 << 31
    }

    fn next_u64(&mut self) -> u64 {
        1 << 63 | 1 << 31
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        rand_core::impls::fill_bytes_via_next(self, bytes);
    }
}

impl rand_core::CryptoRng for MidpointRng {}
