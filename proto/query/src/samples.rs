//! Small queries for the tests of this crate and of `tributary-job`.

use std::collections::BTreeMap;

use crate::{Column, Formula, Key, Moments, Output, QuerySpec, Selection, Tally};

/// Returns the sums of `products` of powers of `columns`.
pub fn moments(columns: &[&str], products: &[[u8; 2]]) -> Moments {
    let columns = columns.iter().map(|column| (*column).to_owned()).collect();
    Moments { columns, products: products.to_vec() }
}

/// Returns an output column.
pub fn output(name: &str, formula: Formula) -> Output {
    Output { name: name.to_owned(), formula }
}

/// Returns an answer with these columns and all rows.
pub fn selection(columns: Vec<Output>) -> Selection {
    Selection { columns, having: None, order: Vec::new(), limit: None, offset: 0 }
}

/// Returns the query `SELECT COUNT(*) AS n, AVG(x) AS mean`. It declares the column `x` with bounds 0 and 10, and the
/// unused column `y` with bounds -1 and 1.
pub fn spec() -> QuerySpec {
    let columns = BTreeMap::from([
        ("x".to_owned(), Column::Number { min: 0.0, max: 10.0 }),
        ("y".to_owned(), Column::Number { min: -1.0, max: 1.0 }),
    ]);
    let n = output("n", Formula::Rows { table: 0 });
    let mean = output("mean", Formula::Mean { table: 0, column: "x".into() });
    let moments = vec![moments(&["x"], &[[1, 0]])];
    QuerySpec {
        columns,
        filter: None,
        groups: Vec::new(),
        tables: vec![Tally { rows: true, moments, ..Tally::default() }],
        answer: selection(vec![n, mean]),
        person: None,
        noise_multiplier: 20.0,
        analysis: None,
        methods: Default::default(),
        complete_lists: Default::default(),
        derived: Default::default(),
    }
}

/// The query of `spec`, grouped by a `port` column with three airports.
pub fn by_port() -> QuerySpec {
    let mut spec = spec();
    let values = ["EWR", "JFK", "LGA"].map(str::to_owned).to_vec();
    spec.columns.insert("port".into(), Column::Text { values });
    spec.groups = vec![Key::Values { column: "port".into() }];
    spec.answer.columns.insert(0, output("port", Formula::Group(0)));
    spec
}
