//! Tests that a table which is reloaded in one transaction is read whole, whenever the reading begins.

use tributary_data::query::pushdown::{Database as _, ResultShape, Selection};
use tributary_data::source::Row;
use tributary_job::query::{Column, Filter, Grid, Tally};

use super::super::{Config, PushdownSession};
use super::randomised::{MidpointRng, row_count_query};
use super::server::Server;
use crate::datasets::records::SelectedRecords;

const ROWS: &str = "SELECT i AS id, 'heart'::text AS ward FROM generate_series(1, 20) i";

fn wait_for_lock(condition: &str) -> String {
    format!(
        "SET statement_timeout = '60s'; DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM pg_locks WHERE {condition}) \
         LOOP PERFORM pg_sleep(0.005); END LOOP; END $$"
    )
}

fn count_hearts(records: &SelectedRecords) -> i64 {
    let (column, values) = ("ward".to_owned(), vec!["heart".to_owned()]);
    let spec = row_count_query(
        [(column.clone(), Column::Text { values: values.clone() })].into(),
        Some(Filter::In { column, values }),
        Vec::new(),
        vec![Tally { rows: true, ..Tally::default() }],
    );
    let grid = Grid::finest(100);
    let outcome = records.compute_sums_at_source(&spec, &[], grid, &mut MidpointRng).unwrap();
    outcome.sums.sums[0] / grid.steps()
}

#[test]
fn a_table_that_is_being_reloaded_is_read_whole() {
    let Some(server) = Server::start() else { return };
    let view = "CREATE VIEW v AS TABLE t";
    server.sql(
        None,
        &format!(
            "CREATE TABLE t AS {ROWS}; CREATE INDEX ON t (ward); {view}; CREATE MATERIALIZED VIEW m AS {ROWS}; \
             CREATE TABLE p (LIKE t) PARTITION BY RANGE (id); CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (1) TO (11); \
             CREATE TABLE p2 PARTITION OF p DEFAULT; INSERT INTO p {ROWS}; CREATE TABLE u AS {ROWS}; \
             CREATE FUNCTION f() RETURNS TABLE (id int, ward text) STABLE LANGUAGE plpgsql AS 'BEGIN RETURN QUERY TABLE t; END'"
        ),
    );
    let refill = format!("TRUNCATE t; INSERT INTO t {ROWS}");
    let swap = format!(
        "CREATE TABLE n AS {ROWS}; ALTER TABLE u RENAME TO o; ALTER TABLE n RENAME TO u; DROP TABLE o"
    );
    // The last part of each reload runs once the node waits. In the last case it needs the view, which the node has locked.
    for (source, first, last) in [
        ("t", &*refill, ""),
        ("v", &refill, ""),
        (
            "(TABLE u EXCEPT TABLE m UNION ALL SELECT 0, 'lung' UNION ALL SELECT * FROM f()) q",
            &refill,
            "",
        ),
        ("m", "REFRESH MATERIALIZED VIEW m", ""),
        ("p", "TRUNCATE p2", &*format!("INSERT INTO p {ROWS} WHERE i > 10")),
        ("u", "DROP TABLE u", &format!("CREATE TABLE u AS {ROWS}")),
        ("u", &swap, ""),
        ("v", "LOCK t", &format!("DROP TABLE t CASCADE; CREATE TABLE t AS {ROWS}; {view}")),
    ] {
        for mode in ["rows", "sums", "indexed", "snapshot"] {
            let setting = format!("questions = '{}'", mode.replace("snapshot", "rows"));
            let records =
                server.records_with(None, &format!("SELECT * FROM {source}"), "", &setting);
            let reload = format!(
                "{first}; SELECT pg_advisory_xact_lock(1); {}; {last}",
                wait_for_lock("NOT granted")
            );
            std::thread::scope(|scope| {
                scope.spawn(|| server.sql(None, &reload));
                server.sql(None, &wait_for_lock("locktype = 'advisory'"));
                let records =
                    if mode == "snapshot" { records.snapshot().unwrap() } else { records };
                assert_eq!(count_hearts(&records), 20, "{mode} from {source} during {first}");
            });
        }
    }
    assert!(!server.errors().contains("deadlock"), "{}", server.errors());
}

#[test]
fn an_index_lookup_is_aborted_if_the_spellings_have_changed_since_they_were_listed() {
    let Some(server) = Server::start() else { return };
    server.sql(None, &format!("CREATE TABLE t AS {ROWS}; CREATE INDEX ON t (ward)"));
    let records = server.records_with(None, "SELECT * FROM t", "", "questions = 'indexed'");
    let groups = || ResultShape::Groups { columns: Vec::new(), products: Vec::new() };
    for (shape, change) in [
        (groups(), ""),
        (ResultShape::Rows(vec![0]), ""),
        (groups(), " || ' '"),
        (ResultShape::Rows(vec![0]), " || ' '"),
    ] {
        let mut session = PushdownSession::open(Config::load(records.path()).unwrap()).unwrap();
        let spellings = session.distinct_values(1).unwrap().unwrap();
        server.sql(None, &format!("UPDATE t SET ward = ward{change}"));
        session.begin(&Selection::InList(1, spellings), &shape).unwrap();
        let has_rows = session.next(&mut Row::default()).unwrap_or(false);
        assert_eq!(
            (has_rows, session.is_request_aborted()),
            (change.is_empty(), !change.is_empty())
        );
    }
}
