//! Tests of the SQL statements that the node sends to its database for a researcher's query, and of the fallback when
//! they fail.

use std::collections::BTreeMap;

use tributary_data::query::pushdown::QueryOutcome;
use tributary_dp::SecretRng;
use tributary_job::query::{
    Accuracy, AnswerValue, Column, Comparison, Filter, Formula, Grid, Moments, Person, QuerySpec,
    Tally, TimePart, TimeUnit,
};

use super::randomised::{MidpointRng, row_count_query};
use super::server::Server;
use crate::datasets::records::SelectedRecords;

const STAYS: &str = "CREATE TABLE stays AS SELECT i AS id, i % 1000 AS age, i / 7.0::float8 AS cost, \
                     (i % 1000)::numeric AS dose, timestamptz '2020-01-01 00:00Z' + i * interval '1 hour' AS at, \
                     CASE i WHEN 1 THEN ' Heart' WHEN 2 THEN 'heart' ELSE 'ward ' || i % 50 END AS ward \
                     FROM generate_series(1, 10000) AS i";
const QUERY: &str = "SELECT * FROM stays ORDER BY id";
const SUMS: &str = "questions = 'sums'";
const INDEXED: &str = "questions = 'indexed'";
const SQL_INJECTION: &str = "x'); DROP TABLE stays; --";

/// Builds a query for the row count and the sum of the column `cost`.
fn cost_query(filter: Option<Filter>) -> QuerySpec {
    let number = |max| Column::Number { min: 0.0, max };
    let day = TimePart::Unit(TimeUnit::Day);
    let columns = BTreeMap::from([
        ("age".to_owned(), number(1000.0)),
        ("cost".to_owned(), number(2000.0)),
        ("dose".to_owned(), number(1000.0)),
        ("day".to_owned(), Column::Time { column: "at".into(), part: day, min: 0.0, max: 1e5 }),
        ("ward".to_owned(), Column::Text { values: vec!["heart".into(), SQL_INJECTION.into()] }),
    ]);
    let moments = vec![Moments { columns: vec!["cost".into()], products: vec![[1, 0]] }];
    row_count_query(
        columns,
        filter,
        Vec::new(),
        vec![Tally { rows: true, moments, ..Tally::default() }],
    )
}

fn heart_ward_filter() -> Filter {
    Filter::In { column: "ward".into(), values: vec!["heart".into(), SQL_INJECTION.into()] }
}

/// Computes a query's sums in the database, and asserts that they equal those that the node computes from
/// `local_snapshot`. The outcome's `received` is the number of groups or rows that the database returned, or `None` if
/// the table was scanned without pushdown.
fn checked_sums(
    records: &SelectedRecords,
    local_snapshot: &SelectedRecords,
    spec: &QuerySpec,
) -> QueryOutcome {
    let grid = Grid::finest(10_000);
    let outcome = records.compute_sums_at_source(spec, &[], grid, &mut MidpointRng).unwrap();
    assert_eq!(
        outcome.sums.sums,
        local_snapshot.compute_sums(spec, &[], grid, &mut MidpointRng).unwrap().sums
    );
    outcome
}

#[test]
fn indexed_mode_uses_indexes_and_text_constants_of_a_query_never_reach_sql() {
    let Some(server) = Server::start() else { return };
    server.sql(None, STAYS);
    let local_snapshot = server.records_with(None, QUERY, "", "").snapshot().unwrap();
    // The database returns one row of sums for each of the 52 distinct values of `ward`.
    let full_scan = checked_sums(
        &server.records_with(None, QUERY, "", SUMS),
        &local_snapshot,
        &cost_query(Some(heart_ward_filter())),
    );
    assert_eq!(
        (full_scan.sums.rows, full_scan.covers_all_rows, full_scan.received),
        (10_000, true, Some(52))
    );
    for no_pushdown in ["", "questions = 'rows'"] {
        let rows = server.records_with(None, QUERY, "", no_pushdown);
        assert_eq!(checked_sums(&rows, &local_snapshot, &cost_query(None)).received, None);
    }
    let _pool = server.pool("transaction");
    let records = server.records_with(Some("transaction"), QUERY, "", INDEXED);
    // To filter by `ward`, the node first looks up that column's distinct values to find the matching spellings.
    // Without an index, this lookup would scan the table, so the database sums all rows instead.
    assert!(
        checked_sums(&records, &local_snapshot, &cost_query(Some(heart_ward_filter())))
            .covers_all_rows
    );
    let indexes = ["age", "cost", "dose", "at", "ward"]
        .map(|on| format!("CREATE INDEX {on} ON stays ({on});"));
    server.sql(None, &format!("{} ANALYZE stays", indexes.concat()));
    let compare = |column: &str, is, to| Filter::Compare { column: column.into(), is, to };
    for (index, filter, rows) in [
        ("ward", heart_ward_filter(), 2),
        ("age", Filter::Not(Box::new(compare("age", Comparison::Less, 998.5))), 10),
        ("cost", compare("cost", Comparison::Less, 0.5), 3),
        ("dose", compare("dose", Comparison::Equal, 5.0), 10),
        // Day 18,263 since 1970 is 2020-01-02.
        ("at", compare("day", Comparison::Equal, 18_263.0), 24),
    ] {
        let mut spec = cost_query(Some(filter));
        assert_eq!(checked_sums(&records, &local_snapshot, &spec).sums.rows, rows, "{index}");
        let log = server.log();
        let last = log.rsplit("statement: ").find(|logged| logged.contains("GROUP BY")).unwrap();
        let statement = last.split_inclusive(" AS g").next().unwrap();
        // This statement fails unless PostgreSQL's execution plan uses the index.
        server.sql(
            None,
            &format!(
                "DO $do$ DECLARE plan text; BEGIN EXECUTE $q$EXPLAIN (FORMAT YAML) {statement}$q$ INTO plan; \
                 ASSERT plan LIKE '%Index Name: \"{index}\"%Index Cond%', plan; END $do$"
            ),
        );
        spec.person = Some(Person { column: "id".into(), records: 1 });
        assert_eq!(checked_sums(&records, &local_snapshot, &spec).received, Some(rows), "{index}");
    }
    assert!(!server.log().contains("DROP TABLE"));
}

#[test]
fn derived_columns_are_computed_at_the_node_from_the_selected_rows() {
    let Some(server) = Server::start() else { return };
    server.sql(None, &format!("{STAYS}; CREATE INDEX age ON stays (age); ANALYZE stays"));
    let local_snapshot = server.records_with(None, QUERY, "", "").snapshot().unwrap();
    let above =
        |column: &str, to| Filter::Compare { column: column.into(), is: Comparison::Greater, to };
    let mut spec = cost_query(Some(Filter::All(vec![above("age", 989.5), above("both", 0.5)])));
    spec.columns.insert("both".into(), Column::Number { min: 0.0, max: 1.0 });
    let variables = [
        serde_json::json!({ "name": "both", "expression": "as.numeric(age > 994 & !is.na(cost))" }),
    ];
    spec.derived = serde_json::from_value(serde_json::json!({ "variables": variables })).unwrap();
    for (mode, received) in [(SUMS, 10_000), (INDEXED, 100)] {
        let outcome =
            checked_sums(&server.records_with(None, QUERY, "", mode), &local_snapshot, &spec);
        let rows = outcome.sums.sums[0] / Grid::finest(10_000).steps();
        assert_eq!((outcome.received, rows), (Some(received), 50), "{mode}");
    }
}

#[test]
fn coarse_grid_keeps_counts_exact_and_rounds_sums_to_a_neighbour() {
    let Some(server) = Server::start() else { return };
    server.sql(None, STAYS);
    let (records, spec) = (server.records_with(None, QUERY, "", SUMS), cost_query(None));
    let (grid, mut rng) = (Grid::finest(1 << 61), SecretRng::danger_deterministic([1; 32]));
    // Costs are scaled from 0..2000 to -1..1, and this grid has two steps per unit. The exact sum in steps is
    // therefore 2 * (50,005,000 / 7000 - 10,000) = -5712.86.
    let mut sums =
        |_| records.compute_sums_at_source(&spec, &[], grid, &mut rng).unwrap().sums.sums;
    let found: std::collections::BTreeSet<_> = (0..30).map(&mut sums).collect();
    assert_eq!(found, [vec![20_000, 0, -5713], vec![20_000, 0, -5712]].into());
    // A query must not read a column that the agency hides, whatever the letter case of its name.
    let hidden = records.compute_sums_at_source(&spec, &["Cost".into()], grid, &mut MidpointRng);
    assert!(hidden.unwrap_err().to_string().contains("cost"));
}

#[test]
fn pushed_down_weighted_mean_matches_plain_sql() {
    let Some(server) = Server::start() else { return };
    server.sql(None, STAYS);
    let (mut spec, column, weight) = (cost_query(None), "cost".to_owned(), "dose".to_owned());
    let products = vec![[1, 0], [0, 1], [1, 1]];
    spec.tables[0].moments =
        vec![Moments { columns: vec![column.clone(), weight.clone()], products }];
    spec.answer.columns[0].formula = Formula::WeightedMean { table: 0, column, weight };
    let local_snapshot = server.records_with(None, QUERY, "", "").snapshot().unwrap();
    let outcome = checked_sums(&server.records_with(None, QUERY, "", SUMS), &local_snapshot, &spec);
    assert_eq!(outcome.received, Some(52), "expected one row of sums per ward");
    let answer = spec.answer(&outcome.sums.sums, Accuracy::exact(Grid::finest(10_000))).unwrap();
    let AnswerValue::Figure(figure) = answer.rows[0][0] else { panic!("{answer:?}") };
    let error =
        format!("(SELECT SUM(dose * cost) / SUM(dose) - {} FROM stays)", figure.value.unwrap());
    server.sql(None, &format!("DO $$ BEGIN ASSERT abs({error}) < 1e-8; END $$"));
}

#[test]
fn query_with_too_many_products_is_summed_at_the_node() {
    let Some(server) = Server::start() else { return };
    let names: Vec<String> = (0..17).map(|at| format!("x{at}")).collect();
    let cells: Vec<String> = names.iter().map(|name| format!("i / 3.0 AS {name}")).collect();
    let query = format!("SELECT {} FROM generate_series(1, 20) AS i", cells.join(", "));
    let records = server.records_with(None, &query, "", SUMS);
    // Each summed column needs two products, and the database sums at most 32 (`MAX_PRODUCTS`).
    for (summed, received) in [(16, 1), (17, 20)] {
        let number = |name: &String| (name.clone(), Column::Number { min: 0.0, max: 9.0 });
        let moments_of =
            |name: &String| Moments { columns: vec![name.clone()], products: vec![[1, 0], [2, 0]] };
        let moments = names[..summed].iter().map(moments_of).collect();
        let tables = vec![Tally { rows: true, moments, ..Tally::default() }];
        let spec = row_count_query(names.iter().map(number).collect(), None, Vec::new(), tables);
        assert_eq!(checked_sums(&records, &records, &spec).received, Some(received));
    }
}

#[test]
fn failed_pushdown_falls_back_to_rows_unless_cancelled() {
    let Some(server) = Server::start() else { return };
    server.sql(None, &STAYS.replace("10000", "12"));
    let local_snapshot = server.records_with(None, QUERY, "", "").snapshot().unwrap();
    // This SQL function aborts aggregating statements, but not row fetches. With `room` it raises `disk_full`, with
    // `cancel` it cancels the statement, and otherwise it sleeps until the statement times out.
    server.sql(
        None,
        "CREATE FUNCTION ends(how text) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN \
         IF current_query() NOT LIKE 'FETCH%' THEN \
         IF how = 'room' THEN RAISE disk_full; END IF; \
         IF how = 'cancel' THEN PERFORM pg_cancel_backend(pg_backend_pid()); END IF; \
         PERFORM pg_sleep(600); END IF; RETURN true; END $$",
    );
    let _pool = server.pool("transaction");
    let records = |failure_kind: &str, seconds: u32| {
        let query = format!("SELECT * FROM stays WHERE ends('{failure_kind}')");
        let limit = format!("{SUMS}\nstatement_timeout_seconds = {seconds}");
        server.records_with(Some("transaction"), &query, "", &limit)
    };
    assert_eq!(
        checked_sums(&records("room", 600), &local_snapshot, &cost_query(None)).received,
        None
    );
    assert_eq!(
        checked_sums(&records("time", 2), &local_snapshot, &cost_query(None)).received,
        None
    );
    let cancelled = records("cancel", 600).compute_sums_at_source(
        &cost_query(None),
        &[],
        Grid::finest(12),
        &mut MidpointRng,
    );
    // 57014 is PostgreSQL's error code `query_canceled`.
    assert!(cancelled.unwrap_err().to_string().contains("57014"));
}

#[test]
fn card_rules_give_the_same_sums_in_the_database_as_at_the_node() {
    let Some(server) = Server::start() else { return };
    server
        .sql(None, &format!("{STAYS}; CREATE INDEX ON stays (age); CREATE INDEX ON stays (ward)"));
    let card = "[columns.age]\nmissing = [\"5.0\", \"999\"]\n\
                [columns.dose]\nnumber = { min = 0, max = 1000, coded = { \"7\" = 900 } }\n\
                [columns.cost]\nmissing = [\"1\", \"unknown\"]\n\
                [columns.ward]\ncategory = { values = [\"heart\"], codes = [\"WARD 3\"] }";
    let codebook = tributary_catalogue::Codebook::from_toml(card).unwrap();
    let plain = server.records_with(None, QUERY, "", "").snapshot().unwrap();
    let local_snapshot = plain.clone().with_codebook(&codebook);
    let is_large = |column: &str| Filter::Compare {
        column: column.into(),
        is: Comparison::Greater,
        to: 899.5,
    };
    let is_missing = Filter::Missing { column: "age".into() };
    for filter in [
        None,
        Some(is_large("age")),
        Some(is_large("dose")),
        Some(is_missing),
        Some(heart_ward_filter()),
    ] {
        let spec = cost_query(filter);
        let without_card = checked_sums(&plain, &plain, &spec).sums.sums;
        for mode in [SUMS, INDEXED] {
            let records = server.records_with(None, QUERY, "", mode).with_codebook(&codebook);
            let outcome = checked_sums(&records, &local_snapshot, &spec);
            assert!(
                outcome.received.is_some() && outcome.sums.sums != without_card,
                "{:?}",
                spec.filter
            );
        }
    }
}
