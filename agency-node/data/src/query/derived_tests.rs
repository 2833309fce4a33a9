//! Tests of derived columns as a node computes them: their sums, the row account, and their agreement with a mapping's
//! expressions.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;
use serde_json::{Value, json};
use tributary_job::account::RowAccount;
use tributary_job::query::{Grid, QuerySpec};

use super::{check_hidden, compute_sums, read_analysis_table};
use crate::mapping::{MappedTable, Mapping};
use crate::source::{CsvDialect, CsvTable, Table};

const ROWS: &str = "id,a,b,born,seen\n\
    p,6,2,1950-06-15,2020-06-14\n\
    p,3,0,1960-01-01,2020-01-01\n\
    q,,1,,2020-01-01\n\
    r,12,4,1970-01-01,2020-01-02\n\
    s,1,oops,1980-02-29,2021-02-28\n";

fn table() -> impl Table {
    CsvTable::with_dialect(ROWS.as_bytes(), CsvDialect::default(), None).unwrap()
}

/// Returns a Table 1 of `v`, which is read from the table if there is no expression.
fn summary(expression: Option<&str>) -> Value {
    let number = |min: f64, max: f64| json!({ "number": { "min": min, "max": max } });
    let date = |name: &str| json!({ "time": { "column": name, "part": { "unit": "day" }, "min": -9e3, "max": 2e4 } });
    let mut spec = json!({
        "columns": { "v": number(-1e5, 1e5) }, "tables": [], "answer": { "columns": [] },
        "noise_multiplier": 0.0, "methods": "version14",
        "analysis": { "summary": { "characteristics": [{ "number": { "column": "v", "min": -1e5, "max": 1e5 } }] } },
    });
    if let Some(expression) = expression {
        spec["derived"] = json!({ "variables": [{ "name": "v", "expression": expression }] });
        spec["columns"] = json!({
            "v": number(-1e5, 1e5), "a": number(0.0, 10.0), "b": number(0.0, 10.0), "born": date("born"), "seen": date("seen"),
        });
    }
    spec
}

fn parse(spec: Value) -> QuerySpec {
    let spec: QuerySpec = serde_json::from_value(spec).unwrap();
    spec.validate().unwrap();
    spec
}

/// Returns the cells of the rows that an analysis reads, as text so that NaN equals NaN, and its account.
fn read(table: &mut dyn Table, spec: Value) -> (String, RowAccount) {
    let (units, sums) =
        read_analysis_table(table, &parse(spec), &mut ChaCha20Rng::seed_from_u64(1)).unwrap();
    let cells: Vec<f64> = units.units().flat_map(|unit| unit.rows().flatten().copied()).collect();
    (format!("{cells:?}"), sums.account)
}

#[test]
fn an_expression_gives_what_it_gives_in_a_mapping() {
    for expression in [
        "a / b",
        "round(sqrt(a) * -b + ln(a), 2)",
        "if(a > 3 or b < 2, min(a, 5), floor(a / 2))",
        "if(missing(a) and not b < 1, 7, coalesce(a, 0))",
        "if(in(a, 1, 6), days(born, seen), years(born, seen))",
        "year(born) + month(born) * day(born) + weekday(seen)",
    ] {
        let mapping = Mapping::parse(&format!("[columns.v]\nexpr = \"{expression}\"")).unwrap();
        let mapped = read(&mut MappedTable::new(Box::new(table()), &mapping), summary(None)).0;
        assert_eq!(read(&mut table(), summary(Some(expression))).0, mapped, "{expression}");
    }
}

#[test]
fn undefined_values_and_sources_outside_their_bounds_are_counted() {
    let (cells, account) = read(&mut table(), summary(Some("clamp(a / b, 0, 2.5)")));
    assert_eq!(cells, "[2.5, NaN, NaN, 2.5, NaN]");
    assert_eq!(
        account.summary(),
        "Rows: 5 read, 5 used; changed: 2 (v clamped), 1 (a out of bounds, not clamped), 2 (v undefined)."
    );
    // At real agencies, only the entries of the public layout leave a node.
    let layout = parse(summary(Some("clamp(a / b, 0, 2.5)"))).account_layout();
    assert_eq!(layout.decode(&layout.encode_exact(&account), 0.0).changed.len(), 3);
}

#[test]
fn sql_groups_and_filters_by_derived_columns_with_persons_as_the_unit() {
    let mut spec = json!({
        "columns": {
            "a": { "number": { "min": 0.0, "max": 10.0 } }, "band": { "text": { "values": ["(0,5]", "(5,10]"] } },
            "twice": { "number": { "min": 0.0, "max": 20.0 } },
        },
        "derived": { "variables": [
            { "name": "twice", "expression": "2 * A" }, { "name": "band", "expression": "cut(twice / 2, c(0, 5, 10))" },
        ] },
        "filter": { "compare": { "column": "twice", "is": "greater", "to": 2.0 } },
        "groups": [{ "values": { "column": "band" } }], "tables": [{ "rows": true }],
        "answer": { "columns": [{ "name": "n", "formula": { "rows": { "table": 0 } } }] },
        "noise_multiplier": 1.0, "methods": "version14",
    });
    for person in [Value::Null, json!({ "column": "id", "records": 2 })] {
        spec["person"] = person;
        let (spec, grid) = (parse(spec.clone()), Grid::finest(1 << 40));
        let counted =
            compute_sums(&mut table(), &spec, grid, &mut ChaCha20Rng::seed_from_u64(1)).unwrap();
        let rows: Vec<i64> = counted.sums[..4].iter().map(|sum| sum / grid.steps()).collect();
        assert_eq!(rows, [1, 1, 0, 1]);
        let summary = counted.account.summary();
        assert!(
            summary.contains("1 (band undefined)") && summary.contains("1 (a out of bounds"),
            "{summary}"
        );
        assert!(check_hidden(&spec, &["a".to_owned()]).is_err());
        assert!(check_hidden(&spec, &["band".to_owned()]).is_ok());
    }
}
